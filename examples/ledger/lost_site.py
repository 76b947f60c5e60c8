"""Loses all nodes under load, restores the queue from a bucket, and compares both sides. Started by `run`."""

import contextlib
import json
import os
import random
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import urllib.request
from collections.abc import Callable, Iterator
from datetime import datetime, timedelta, timezone
from pathlib import Path
from typing import Any

import psycopg
from harness import nodes
from harness.processes import Server

import billing
import postgres
from bad_day import Cluster, expect, until
from charging import CHANNEL
from example import CUSTOMERS, HERE, SET_UP_CONFIRMATIONS, UNLUCKY_CUSTOMER, Node, compare, running

PLACE = "s3://vault/queue"
LOSS_MAX = timedelta(seconds=30)
POSTED = "SELECT number FROM ledger.postings"
OUTBOX = "SELECT dedup_key FROM billing.outbox"


@contextlib.contextmanager
def bucket(moto: str, log: Path) -> Iterator[None]:
    """A private S3 server. It replaces the user's own account for all programs that start from now on."""
    server = Server("the S3 server", [moto, "--host=127.0.0.1", "--port=0"], log)
    try:
        url = until(lambda: re.search(r"http://127\.0\.0\.1:\d+", log.read_text()), "the S3 server listens")[0]
        for name in [name for name in os.environ if name.startswith("AWS_")]:
            del os.environ[name]
        os.environ.update(AWS_ENDPOINT_URL=url, AWS_ACCESS_KEY_ID="example", AWS_SECRET_ACCESS_KEY="example")
        urllib.request.urlopen(urllib.request.Request(f"{url}/vault", method="PUT")).close()
        yield
    finally:
        server.stop()


@contextlib.contextmanager
def serving(binary: str, data: Path) -> Iterator[Node]:
    ports = data.with_suffix(".ports")
    node = nodes.Node(binary, data.parent, data.name)
    try:
        node.start([f"--ports-file={ports}", "--lookup-tcp-address=", "--lookup-http-address=", "--peer-address="])
        node.until_serving()
        yield Node(binary, ports)
    finally:
        node.stop()


def messages(node: Node, query: str) -> dict[str, Any]:
    """By their dedup keys."""
    return {message["dedup_key"]: message for message in node.messages(query)}


class Drill:
    def __init__(self, binary: str, folder: Path, database: str, db: psycopg.Connection) -> None:
        self.binary, self.folder, self.database, self.db = binary, folder, database, db
        self.dice = random.Random(1)

    def numbers(self, query: str, *parameters: object) -> set[str]:
        return {number for (number,) in self.db.execute(query, parameters)}

    def issue_until(self, holds: Callable[[], Any], what: str) -> Any:
        def step() -> Any:
            for customer in range(CUSTOMERS):
                billing.issue(self.db, customer, "EUR", self.dice.randrange(100, 500_000))
            return holds()

        return until(step, what)

    def points(self) -> list[datetime]:
        lines = (self.folder / "points.jsonl").read_text().split("\n")[:-1]
        return [datetime.fromisoformat(point["time"]) for point in map(json.loads, lines) if point["cut"]]

    def issue_until_next_point(self) -> None:
        now = datetime.now(timezone.utc)
        self.issue_until(lambda: any(point > now for point in self.points()), "there is a new restore point")
        print(f"A restore point is made. {len(self.numbers(POSTED))} invoices are posted.")

    @contextlib.contextmanager
    def services(self, *addresses: str) -> Iterator[None]:
        with (
            running(sys.executable, HERE / "relay.py", self.database, *addresses),
            running(sys.executable, HERE / "ledger.py", self.database, *addresses),
        ):
            yield

    def work_and_lose(self, cluster: Cluster) -> None:
        print("\n1. Billing and the ledger are at work. An invoice in CHF becomes a dead letter.")
        follow = f"backup --follow --every 10s --to {PLACE} --json"
        print(f"$ nsquorum {follow}")
        with (
            self.services(*cluster.http),
            (self.folder / "points.jsonl").open("wb") as points,
            running(self.binary, *follow.split(), "--dir", cluster.folder, stdout=points) as backup,
        ):
            self.issue_until_next_point()
            billing.issue(self.db, UNLUCKY_CUSTOMER, "CHF", 100)
            self.dead = self.issue_until(lambda: cluster.unfinished("dead"), "there is a dead letter")
            self.finished = self.issue_until(lambda: cluster.unfinished("finished"), "invoices are finished")
            # As if the day had begun an hour ago, so that only the restore can bring these back.
            self.db.execute("UPDATE billing.outbox SET sent_at = sent_at - interval '1 hour' WHERE sent")
            self.issue_until_next_point()

            print("\n2. An operator deletes the wrong topic.")
            self.mistake = datetime.now(timezone.utc)
            cluster.command("topic delete reminders --yes")
            self.issue_until_next_point()
            goal = len(self.numbers(POSTED)) + 300
            self.issue_until(lambda: len(self.numbers(POSTED)) >= goal, "more invoices are posted")

            print("\n3. The site is lost, with all nodes, their disks, and the backup command.")
            backup.kill()
            # So that the restore loses a confirmation even if a point was made a moment ago.
            posted = self.numbers(POSTED)
            self.issue_until(lambda: self.numbers(POSTED) - posted, "an invoice is posted after the last point")
            for node in cluster.up.nodes():
                os.kill(node["pid"], signal.SIGKILL)
            self.loss = datetime.now(timezone.utc)

    def restore(self, data: str, *flags: str) -> str:
        """Returns the time of the restored point."""
        arguments = ["restore", "--from", PLACE, "--data-path", data, *flags, "--json"]
        print("$ nsquorum", *arguments)
        return json.loads(subprocess.check_output([self.binary, *arguments], cwd=self.folder))["time"]

    def check_restored(self, node: Node, point: datetime) -> None:
        stored = messages(node, "topic=invoices")
        safe = max(self.loss - LOSS_MAX, *(earlier for earlier in self.points() if earlier < point))
        expect("lost invoices", self.numbers(f"{OUTBOX} WHERE sent_at < %s", safe) - stored.keys(), set())
        keys = set(self.db.execute("SELECT dedup_key, order_key::text FROM billing.outbox"))
        expect("wrong keys", {(number, message["order_key"]) for number, message in stored.items()} - keys, set())
        unfinished = messages(node, CHANNEL).keys()
        expect("finished invoices that come again", unfinished & self.finished.keys(), set())
        expect("invoices that the channel skips", stored.keys() - unfinished - self.numbers(POSTED), set())
        expect("dead letters", messages(node, f"{CHANNEL}&state=dead").keys(), self.dead.keys())
        lost = self.numbers(f"{OUTBOX} WHERE sent") - stored.keys()
        print(f"{len(stored)} invoices are back, with their keys, the channel's cursor and the dead letter.")
        print(f"The last {(self.loss - point).total_seconds():.1f} s are lost: {len(lost)} acknowledged invoices.")
        print(f"The ledger has not posted {len(lost - self.numbers(POSTED))} of them.")

        confirmed = messages(node, "topic=confirmations").keys()
        expect("finished invoices without a confirmation", stored.keys() - unfinished - confirmed, set())
        unconfirmed = self.numbers(POSTED) - confirmed
        expect("the restore has lost confirmations", bool(unconfirmed), True)
        print(f"{len(unconfirmed)} invoices are in the inbox, but their confirmations are lost.")

    def recover(self) -> None:
        point = self.restore("restored")
        with serving(self.binary, self.folder / "restored") as node:
            self.check_restored(node, datetime.fromisoformat(point))
            with urllib.request.urlopen(f"http://{node.http}/stats?format=json") as answer:
                topics = {topic["topic_name"] for topic in json.load(answer)["topics"]}
            expect("topics", topics, {"invoices", "confirmations"})

            print(f"\n4. The outbox fills the gap, and the ledger learns CHF.\n$ resend.py DATABASE {point}")
            subprocess.run([sys.executable, HERE / "resend.py", self.database, point], check=True)
            self.db.execute("INSERT INTO ledger.currencies VALUES ('CHF')")
            node.command("dead redrive invoices ledger")
            with self.services(node.http):
                until(lambda: not self.numbers(f"{OUTBOX} WHERE NOT sent"), "the outbox is sent")
                until(lambda: not messages(node, CHANNEL), "the channel is empty")
            compare(node, self.db)

        print("\n5. The deleted topic comes back, in a cluster of its own.")
        self.restore("earlier", "--until", f"{self.mistake:%Y-%m-%dT%H:%M:%S.%fZ}")
        with serving(self.binary, self.folder / "earlier") as node:
            expect("reminders", list(messages(node, "topic=reminders")), ["MA-1"])
            node.command("peek reminders")


def main(binary: str, postgres_programs: str, moto: str) -> None:
    binary = os.path.abspath(binary)
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="ledger-")))
        stack.enter_context(bucket(moto, folder / "s3.log"))
        database = stack.enter_context(postgres.server(Path(postgres_programs), folder / "postgres.log"))
        drill = Drill(binary, folder, database, stack.enter_context(psycopg.connect(database, autocommit=True)))
        with contextlib.ExitStack() as site:
            up = nodes.Up(binary, folder)
            site.callback(up.stop)
            cluster = Cluster(binary, up)
            cluster.command("topic set invoices dedup_key=given order_key=given")
            cluster.command("channel set invoices ledger order=on max_attempts=3 retry=1s")
            cluster.command(SET_UP_CONFIRMATIONS)
            cluster.command("topic set reminders dedup_key=given")
            cluster.command("pub reminders overdue --key MA-1")
            drill.work_and_lose(cluster)
        shutil.rmtree(cluster.folder)
        drill.recover()


if __name__ == "__main__":
    # An exit by exception, so that what was started is stopped.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    main(*sys.argv[1:])
