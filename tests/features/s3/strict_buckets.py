"""Buckets with Object Lock, archived objects, outages and a slow line."""

import logging
import os
import pathlib
import sys
import tempfile
import threading
import time

import boto3
from harness.checks import Failed, check, print_repeat
from harness.processes import stop_all
from moto.server import DomainDispatcherApplication, create_backend_app
from werkzeug.serving import make_server
from werkzeug.wrappers import Request, Response

from driver import BUCKET, PLACE, back_up, publish, run, start, stop

# One more than the S3 library's own ten retries.
BUSY_ANSWERS = 11
# Longer than the 30 s that the S3 library gives a request, as a part takes on a slow uplink.
SLOW_UPLOAD_SECONDS = 32


class StrictFront:
    """Refuses what S3 refuses and moto lets pass."""

    def __init__(self):
        self.moto = DomainDispatcherApplication(create_backend_app)
        self.busy_answers = 0
        self.is_archived = False
        self.refused = set()
        self.slow_uploads = []

    def refusal(self, request):
        if request.method != "PUT" or request.path == f"/{BUCKET}":
            return None
        if "x-amz-copy-source" in request.headers:
            return (403, "InvalidObjectState", "the object is archived") if self.is_archived else None
        if not any(name.lower().startswith(("x-amz-checksum-", "content-md5")) for name, _ in request.headers):
            return 400, "InvalidRequest", "Object Lock needs Content-MD5 or an x-amz-checksum- header"
        if self.busy_answers:
            self.busy_answers -= 1
            return 503, "SlowDown", "try again"
        return None

    def __call__(self, environ, respond):
        request = Request(environ)
        refusal = self.refusal(request)
        if refusal is None:
            if request.method == "PUT" and request.path.endswith(".sst") and self.slow_uploads in ([], [request.path]):
                self.slow_uploads.append(request.path)
                time.sleep(SLOW_UPLOAD_SECONDS)
            return self.moto(environ, respond)
        status, code, message = refusal
        self.refused.add(code)
        request.get_data()
        body = f"<Error><Code>{code}</Code><Message>{message}</Message></Error>"
        return Response(body, status)(environ, respond)


def test(binary, front, bucket, folder):
    node = start(binary, folder, "data")
    publish(node, 20)
    front.busy_answers = BUSY_ANSWERS
    back_up(binary, node)
    check(len(front.slow_uploads) == 1, f"a slow upload is waited for, and not begun again: {front.slow_uploads}")
    front.is_archived = True
    _, known = back_up(binary, node)
    check(known == 0, "archived objects count as copied")
    check(front.refused == {"InvalidRequest", "SlowDown", "InvalidObjectState"}, f"refused only: {front.refused}")
    run(binary, "backup", "--to", PLACE, "--http-address", node.http, "--keep", 1)
    stop(node)
    names = {file.key.split("/")[2] for file in bucket.objects.all()}
    check(len(names) == 1, f"--keep 1 has left {names}")
    run(binary, "verify", PLACE)


def main():
    logging.getLogger("werkzeug").setLevel(logging.ERROR)
    front = StrictFront()
    server = make_server("127.0.0.1", 0, front, threaded=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    os.environ.update(AWS_ACCESS_KEY_ID="somebody", AWS_SECRET_ACCESS_KEY="secret", AWS_REGION="us-east-1")
    os.environ.update(AWS_ENDPOINT_URL=f"http://127.0.0.1:{server.port}", AWS_DEFAULT_REGION="us-east-1")
    bucket = boto3.resource("s3").create_bucket(Bucket=BUCKET)
    try:
        with tempfile.TemporaryDirectory() as folder:
            test(os.environ["NSQUORUM_BIN"], front, bucket, pathlib.Path(folder))
    except Failed as failed:
        print_repeat("tests/run", "tests/features/s3/strict_buckets.py")
        sys.exit(f"FAILED: {failed}")
    finally:
        stop_all()
        server.shutdown()
    print("backups in strict buckets: ok")


if __name__ == "__main__":
    main()
