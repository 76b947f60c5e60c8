"""Backups in S3."""

import logging
import os
import pathlib
import re
import subprocess
import sys
import tempfile

import boto3
from harness.checks import Failed, check, print_repeat
from harness.http_client import call, get_json
from harness.nodes import Node
from harness.processes import stop_all
from moto.server import ThreadedMotoServer

BUCKET = "bucket"
PLACE = f"s3://{BUCKET}/backups/orders"
# Several parts of an upload, and files that a second backup need not send again.
BODY = b"." * 100_000
MESSAGES = 400


def run(binary, *arguments):
    done = subprocess.run([binary, *map(str, arguments)], capture_output=True, text=True)
    if done.returncode:
        raise Failed(f"nsquorum {arguments[0]} has ended with {done.returncode}: {done.stdout}{done.stderr}")
    print(done.stdout.strip())
    return done.stdout


def start(binary, folder, name):
    node = Node(binary, folder, name)
    node.start()
    node.until_serving()
    return node


def stop(node):
    check(node.stop() == 0, f"{node.name} did not end well: {node.process.last_line()}")


def post(node, path, body=None):
    status, answer = call(node.http, "POST", path, body)
    check(status == 200, f"POST {path}: {status} {answer}")


def publish(node, count):
    for _ in range(count):
        post(node, "/pub?topic=orders", BODY)


def back_up(binary, node):
    """The bytes that were sent and those that were there, in MiB."""
    said = run(binary, "backup", "--to", PLACE, "--http-address", node.http, "--rate", "1GiB")
    return [float(figure) for figure in re.search(r"([\d.]+) MiB sent, ([\d.]+) MiB there before", said).groups()]


def test(binary, bucket, folder):
    restored = folder / "restored"
    node = start(binary, folder, "data")
    post(node, "/topic/create?topic=orders")
    post(node, "/channel/create?topic=orders&channel=ledger")
    publish(node, MESSAGES)
    sent, _ = back_up(binary, node)
    check(sent > MESSAGES * len(BODY) / 2**20, "the first backup lacks messages")
    publish(node, 1)
    again, known = back_up(binary, node)
    check(again < sent / 2 < known, "the second one sends again what is there")
    files = list(bucket.objects.filter(Prefix="backups/orders/"))
    newest = max(file.key.split("/")[2] for file in files)
    max((file for file in files if f"/{newest}/" in file.key), key=lambda file: file.size).delete()
    repaired, _ = back_up(binary, node)
    check(repaired > again, "what somebody has deleted is not sent again")
    stop(node)
    run(binary, "verify", PLACE)
    run(binary, "restore", "--from", PLACE, "--data-path", restored)
    check(not (restored / "nsquorum-download").exists(), "the copy of the backup is left on the disk")
    run(binary, "verify", restored)
    copy = start(binary, folder, restored.name)
    [topic] = get_json(copy.http, "/stats?format=json&topic=orders&channel=ledger")["topics"]
    depth = topic["channels"][0]["depth"]
    check(depth == MESSAGES + 1, f"{depth} messages are restored, not {MESSAGES + 1}")
    stop(copy)


def main():
    logging.getLogger("werkzeug").setLevel(logging.ERROR)  # it has a line for each request
    server = ThreadedMotoServer(ip_address="127.0.0.1", port=0, verbose=False)
    server.start()
    host, port = server.get_host_and_port()
    keys = {"AWS_ACCESS_KEY_ID": "somebody", "AWS_SECRET_ACCESS_KEY": "secret", "AWS_REGION": "eu-central-1"}
    os.environ.update(keys, AWS_ENDPOINT_URL=f"http://{host}:{port}", AWS_DEFAULT_REGION=keys["AWS_REGION"])
    bucket = boto3.resource("s3").Bucket(BUCKET)
    bucket.create(CreateBucketConfiguration={"LocationConstraint": keys["AWS_REGION"]})
    try:
        with tempfile.TemporaryDirectory() as folder:
            test(os.environ["NSQUORUM_BIN"], bucket, pathlib.Path(folder))
    except Failed as failed:
        print_repeat("tests/run", "tests/features/s3/driver.py")
        sys.exit(f"FAILED: {failed}")
    finally:
        stop_all()
        server.stop()
    print("backups in S3: ok")


if __name__ == "__main__":
    main()
