"""The backups of `driver`, and an export, in SeaweedFS. It checks signatures, which moto does not."""

import json
import os
import pathlib
import shutil
import sys
import tempfile

import boto3
import botocore.exceptions
from harness.checks import Failed, check, print_repeat
from harness.ports import Ports
from harness.processes import Server, stop_all
from harness.waiting import until

from driver import BUCKET, PLACE, post, run, start, stop, test

KEYS = {"AWS_ACCESS_KEY_ID": "somebody", "AWS_SECRET_ACCESS_KEY": "secret"}
PORT_FLAGS = [f"{part}.port{kind}" for part in ("s3", "master", "volume", "filer") for kind in ("", ".grpc")]


def start_seaweed(folder, ports):
    credentials = [{"accessKey": KEYS["AWS_ACCESS_KEY_ID"], "secretKey": KEYS["AWS_SECRET_ACCESS_KEY"]}]
    identity = {"name": "somebody", "credentials": credentials, "actions": ["Admin", "Read", "Write", "List"]}
    (folder / "s3.json").write_text(json.dumps({"identities": [identity]}))
    flags = [f"-{flag}={ports.base + offset}" for offset, flag in enumerate(PORT_FLAGS)]
    flags += ["-ip=127.0.0.1", "-master.telemetry=false", "-master.volumeSizeLimitMB=256", "-volume.max=30"]
    flags += ["-volume.minFreeSpace=100MiB", "-s3", "-s3.config=s3.json", "-s3.port.iceberg=0", "-dir=."]
    flags += ["-s3.localSocket=s3.sock", "-filer.localSocket=filer.sock"]
    return Server("SeaweedFS", ["weed", "server", *flags], folder / "seaweed.log", cwd=folder)


def takes_objects(bucket):
    try:
        if bucket.creation_date is None:
            bucket.create()
        bucket.put_object(Key="probe", Body=b"probe")
    except (botocore.exceptions.BotoCoreError, botocore.exceptions.ClientError) as error:
        return error
    return True


def test_one_topic_and_export(binary, folder):
    node = start(binary, folder, "second")
    server = ["--server", node.http]
    run(binary, "restore", "--from", PLACE, "--topic", "orders", *server)
    run(binary, "topic", "set", "orders", "keep=1h", *server)
    for _ in range(2):
        post(node, "/pub?topic=orders", b"one more")
        exported = json.loads(run(binary, "export", "orders", "--to", f"s3://{BUCKET}/export", "--json", *server))
    check(exported["files"] == 2, f"the export was not continued: {exported}")
    run(binary, "verify", f"s3://{BUCKET}/export", "--digest", exported["digest"])
    stop(node)


def main():
    if not shutil.which("weed"):
        print("NOT RUN: a real S3 server: needs SeaweedFS, or micromamba to install it")
        return
    with tempfile.TemporaryDirectory() as name, Ports() as ports:
        folder = pathlib.Path(name)
        os.environ.update(KEYS, AWS_ENDPOINT_URL_S3=f"http://127.0.0.1:{ports.base}", AWS_REGION="us-east-1")
        try:
            seaweed = start_seaweed(folder, ports)
            bucket = boto3.resource("s3", region_name="us-east-1").Bucket(BUCKET)
            until(lambda: takes_objects(bucket), "SeaweedFS takes objects")
            test(os.environ["NSQUORUM_BIN"], bucket, folder)
            test_one_topic_and_export(os.environ["NSQUORUM_BIN"], folder)
            # It would wait ten seconds for its clients.
            seaweed.kill()
        except Failed as failed:
            print_repeat("tests/run", "tests/features/s3/real_server.py")
            sys.exit(f"FAILED: {failed}")
        finally:
            stop_all()
    print("backups in a real S3 server: ok")


if __name__ == "__main__":
    main()
