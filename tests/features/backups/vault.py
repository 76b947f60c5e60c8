"""Nodes, a bucket whose requests a test can intercept, and `backup --follow`."""

import json
import logging
import secrets
import threading
from datetime import datetime, timedelta, timezone

import boto3
from fixture import BINARY, ENVIRONMENT, NodesTest
from harness.http_client import call
from harness.processes import Server
from harness.waiting import until
from moto.server import create_backend_app
from werkzeug.serving import make_server
from werkzeug.wrappers import Request

WARNED, DAMAGED = 3, 72
MS = timedelta(milliseconds=1)
logging.getLogger("werkzeug").setLevel(logging.ERROR)


def time_of(point):
    return datetime.fromisoformat(point["time"])


def backup_of(point):
    return point["path"].split("/points/")[0]


class Follower:
    def __init__(self, test, place, flags="--every 10s", **variables):
        self.test = test
        self.out, self.errors = (test.folder / f"follow-{secrets.token_hex(4)}.log" for _ in range(2))
        command = [BINARY, *f"backup --follow --to {place} --server {test.address(0)} {flags}".split()]
        options = test.options | {"env": ENVIRONMENT | variables}
        with self.out.open("wb") as out:
            self.process = Server("`backup --follow`", [*command, "--json"], self.errors, stdout=out, **options)
        test.kill_at_end(self.process)

    def points(self):
        return [json.loads(line) for line in self.out.read_text().split("\n")[:-1] if "/points/" in line]

    def until(self, holds, what):
        until(lambda: bool(holds()) or self.out.read_text() + self.errors.read_text(), what)

    def point(self, fits=lambda point: point["cut"]):
        self.until(lambda: any(map(fits, self.points())), "a restore point")
        return next(filter(fits, self.points()))

    def next_point(self, after=None):
        """The first cut that began later. A cut has the time of its end, and its duration is rounded down."""
        after = after or datetime.now(timezone.utc)
        return self.point(lambda point: point["cut"] and time_of(point) - (point["held_ms"] + 1) * MS > after)

    def until_said(self, text):
        self.until(lambda: text in self.errors.read_text(), text)

    def stop(self):
        self.test.assertEqual(self.process.stop(), 0, self.errors.read_text())


class VaultTest(NodesTest):
    """`self.s3` is a place in `self.bucket`. `self.intercept` sees each request first, and may return an answer."""

    def setUp(self):
        super().setUp()
        self.published, self.intercept, moto = [], lambda _: None, create_backend_app("s3")
        url = self.listen(lambda environ, respond: (self.intercept(Request(environ)) or moto)(environ, respond))
        for name in [name for name in ENVIRONMENT if name.startswith("AWS_")]:
            del ENVIRONMENT[name]
        ENVIRONMENT.update(AWS_ENDPOINT_URL=url, AWS_ACCESS_KEY_ID="somebody", AWS_SECRET_ACCESS_KEY="secret")
        s3 = boto3.Session("somebody", "secret", region_name="us-east-1").resource("s3", endpoint_url=url)
        self.bucket = s3.create_bucket(Bucket=f"vault-{secrets.token_hex(4)}")
        self.s3 = f"s3://{self.bucket.name}/queue"

    def listen(self, application):
        server = make_server("127.0.0.1", 0, application, threaded=True)
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        self.addCleanup(server.shutdown)
        return f"http://127.0.0.1:{server.port}"

    def stall_uploads(self):
        """Returns two events: that an upload hangs, and one to set, which ends that."""
        hangs, goes_on = threading.Event(), threading.Event()

        def stall(request):
            if request.method == "PUT":
                hangs.set()
                goes_on.wait()

        self.intercept = stall
        self.addCleanup(goes_on.set)
        return hangs, goes_on

    def post(self, path, body, node=0):
        self.assertEqual(call(self.address(node), "POST", path, body), (200, b"OK"))

    def publish(self, count=3, size=16, node=0):
        bodies = [secrets.token_hex(size // 2) for _ in range(count)]
        self.post("/mpub?topic=orders", "\n".join(bodies), node)
        self.published += bodies

    def one_point(self, place):
        follower = Follower(self, place, "--every 1h")
        point = follower.point()
        follower.stop()
        return point

    def listed(self, place, flags=""):
        return [json.loads(line) for line in self.nsquorum(f"backups {place} {flags} --json").stdout.splitlines()]

    def backups(self, place):
        return [row["path"] for row in self.listed(place) if row["points"] is not None]

    def kill(self, *nodes):
        for node in nodes:
            self.processes[node].kill()
            self.processes.pop(node).wait()

    def restore(self, source, key="", code=0):
        """The restored node takes the place of all others. Returns what `restore` says."""
        self.kill(*self.processes)
        data = f"restored-{secrets.token_hex(4)}"
        said = self.nsquorum(f"restore --from {source} --data-path {data} {key} --json", code=code).stdout
        self.start_alone(key, data)
        return json.loads(said)

    def bodies(self, of="orders"):
        return self.ask(f"peek {of} --count 1000 --raw").stdout.split()

    def assert_restores_all(self, source, key="", code=0):
        said = self.restore(source, key, code)
        self.assertEqual(self.bodies(), self.published)
        return said

    def id_of(self, node):
        return self.status(node)["asked"]["node"]

    def topic(self, name, node=0):
        return next(topic for topic in self.status(node)["topics"] if topic["name"] == name)
