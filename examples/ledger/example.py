"""Takes the outbox and the inbox through four mishaps and compares both sides. Started by `run`."""

import base64
import contextlib
import json
import random
import signal
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import psycopg

import billing
import postgres

HERE = Path(__file__).parent
INVOICES = 300
CUSTOMERS = 10
UNLUCKY_CUSTOMER = 7
PATIENCE_S = 120
SET_UP_CONFIRMATIONS = "topic set confirmations dedup_key=json:/number order_key=json:/customer"


def until(holds: Callable[[], Any], what: str) -> Any:
    deadline = time.monotonic() + PATIENCE_S
    while not (found := holds()):
        if time.monotonic() > deadline:
            sys.exit(f"error: waited {PATIENCE_S} s in vain until {what}")
        time.sleep(0.1)
    return found


@contextlib.contextmanager
def running(*command: str | Path, **options: Any) -> Iterator[subprocess.Popen[bytes]]:
    process = subprocess.Popen(command, stdin=subprocess.DEVNULL, **options)
    try:
        yield process
    finally:
        process.kill()  # A ledger that stops cleanly would first wait for a lost site.
        process.wait()


class Node:
    """What an operator does with the queue."""

    def __init__(self, binary: str, ports: Path) -> None:
        until(ports.exists, "the node serves")
        self.binary = binary
        self.http = json.loads(ports.read_text())["http"]

    def command(self, line: str) -> None:
        print(f"$ nsquorum {line}")
        subprocess.run([self.binary, *line.split(), "--http-address", self.http], check=True)

    def topic(self) -> dict[str, Any]:
        with urllib.request.urlopen(f"http://{self.http}/stats?format=json&topic=invoices") as answer:
            return json.load(answer)["topics"][0]

    def messages(self, query: str) -> list[dict[str, Any]]:
        """In the order of storing."""
        found: list[dict[str, Any]] = []
        start = ""
        while True:
            with urllib.request.urlopen(f"http://{self.http}/messages?{query}&count=1000{start}") as answer:
                page = [json.loads(line) for line in answer]
            if not page:
                return found
            found += page
            start = f"&from={int(page[-1]['id'], 16) + 1:016x}"

    def unfinished(self, name: str) -> int:
        [channel] = [channel for channel in self.topic()["channels"] if channel["channel_name"] == name]
        return channel["depth"] + channel["in_flight_count"] + channel["deferred_count"]


@contextlib.contextmanager
def serving(binary: str, data: Path) -> Iterator[Node]:
    ports = data.with_suffix(".ports")
    flags = [f"--data-path={data}", f"--ports-file={ports}", "--log-level=error"]
    flags += ["--tcp-address=127.0.0.1:0", "--http-address=127.0.0.1:0"]
    flags += ["--lookup-tcp-address=", "--lookup-http-address=", "--peer-address="]
    with running(binary, "serve", *flags):
        yield Node(binary, ports)


def show(node: Node, database: str, db: psycopg.Connection) -> None:
    def count(rows: str) -> int:
        [(found,)] = db.execute(f"SELECT count(*) FROM {rows}")
        return found

    node.command("topic set invoices dedup_key=given order_key=given")
    node.command("channel set invoices ledger order=on max_attempts=3 retry=1s")
    node.command(SET_UP_CONFIRMATIONS)

    print(f"\n1. Billing issues {INVOICES} invoices. One is in CHF, which the ledger does not know.")
    dice = random.Random(1)
    for index in range(INVOICES):
        earlier, customer = divmod(index, CUSTOMERS)
        currency = "CHF" if (customer, earlier) == (UNLUCKY_CUSTOMER, 24) else "EUR"
        billing.issue(db, customer, currency, dice.randrange(100, 500_000))
    with running(sys.executable, HERE / "ledger.py", database, node.http):
        until(lambda: node.unfinished("ledger.dead") == 1, "the invoice in CHF is a dead letter")
        others = f"WHERE customer <> {UNLUCKY_CUSTOMER}"
        until(lambda: count(f"ledger.postings {others}") == count(f"billing.invoices {others}"), "others are posted")
        node.command("dead list invoices ledger")
        print(f"{count('ledger.postings')} are posted; {node.unfinished('ledger')} wait behind the dead letter.")

        print("\n2. The ledger learns CHF.")
        db.execute("INSERT INTO ledger.currencies VALUES ('CHF')")
        node.command("dead redrive invoices ledger")
        until(lambda: count("ledger.postings") >= INVOICES, "all invoices are posted")
        print(f"{count('ledger.postings')} are posted.")

    print("\n3. The outbox forgets what was sent, so the relay publishes everything again.")
    db.execute("UPDATE billing.outbox SET sent = false")
    until(lambda: count("billing.outbox WHERE NOT sent") == 0, "the outbox is sent again")
    print(f"The topic has stored {node.topic()['message_count']} messages.")

    print("\n4. An operator replays the channel, so the ledger gets everything again.")
    node.command("channel seek invoices ledger --to begin")
    with running(sys.executable, HERE / "ledger.py", database, node.http):
        until(lambda: node.unfinished("ledger") == 0, "the replay is finished")
    print(f"{count('ledger.postings')} are posted, and {len(node.messages('topic=confirmations'))} are confirmed.")

    print("\n5. The relay publishes everything again, but one row was edited. The topic refuses that row.")
    [(edited,)] = db.execute("SELECT min(id) FROM billing.outbox WHERE order_key = %s", [UNLUCKY_CUSTOMER])
    db.execute("UPDATE billing.outbox SET body = body || ' ' WHERE id = %s", [edited])
    db.execute("UPDATE billing.outbox SET sent = false")
    wrong = f"billing.outbox WHERE sent = (order_key = {UNLUCKY_CUSTOMER})"
    until(lambda: count(wrong) == 0, "only the rows of the edited row's customer are unsent")
    print(f"{count('billing.outbox WHERE NOT sent')} rows of one customer stay in the outbox.")
    db.execute("UPDATE billing.outbox SET body = rtrim(body) WHERE id = %s", [edited])
    until(lambda: count("billing.outbox WHERE NOT sent") == 0, "the relay sends the corrected row")
    print("The row is corrected, and the relay has sent them.\n")


def compare_confirmations(node: Node, numbers: list[str]) -> None:
    """`numbers` has the invoices' numbers, sorted by customer and then by position."""
    bodies = [json.loads(base64.b64decode(message["body"])) for message in node.messages("topic=confirmations")]
    bodies.sort(key=lambda body: body["customer"])  # keeps each customer's order
    confirmed = [body["number"] for body in bodies]
    if confirmed != numbers:
        missing = len(set(numbers) - set(confirmed))
        repeated = len(confirmed) - len(set(confirmed))
        sys.exit(f"error: the confirmations are wrong or out of order: {missing} missing, {repeated} twice")


def compare(node: Node, db: psycopg.Connection) -> None:
    columns = "SELECT number, customer, currency, cents"
    issued = db.execute(f"{columns} FROM billing.invoices ORDER BY customer, position").fetchall()
    posted = db.execute(f"{columns} FROM ledger.postings ORDER BY customer, id").fetchall()
    stored = node.topic()["message_count"]
    if posted != issued or stored != len(issued):
        sys.exit(f"error: the two sides differ: {len(issued)} invoices, {stored} messages, {len(posted)} postings")
    compare_confirmations(node, [number for number, *_ in issued])
    sums = db.execute("SELECT currency, sum(cents) FROM ledger.postings GROUP BY currency ORDER BY currency")
    total = ", ".join(f"{currency} {cents / 100:.2f}" for currency, cents in sums)
    print(f"{len(issued)} invoices, each stored, posted and confirmed once, every customer in order: {total}")


def main(binary: str, postgres_programs: str) -> None:
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="ledger-")))
        node = stack.enter_context(serving(binary, folder / "node"))
        database = stack.enter_context(postgres.server(Path(postgres_programs), folder / "postgres.log"))
        db = stack.enter_context(psycopg.connect(database, autocommit=True))
        stack.enter_context(running(sys.executable, HERE / "relay.py", database, node.http))
        show(node, database, db)
        compare(node, db)


if __name__ == "__main__":
    # An exit by exception, so that what was started is stopped.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    main(*sys.argv[1:])
