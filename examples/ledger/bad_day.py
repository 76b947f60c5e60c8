"""Takes two workers through an outage of their provider, a poisonous invoice and node kills. Started by `run`."""

import base64
import contextlib
import itertools
import json
import os
import random
import signal
import subprocess
import sys
import tempfile
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any

import psycopg
from harness.nodes import Up
from harness.waiting import wait_for

import billing
import postgres
from charging import CHANNEL, WORKERS, Nodes
from example import HERE, PATIENCE_S, running
from provider import CRASH_EXIT_CODE, POISONOUS_CURRENCY, Provider

UNLUCKY_CUSTOMER = 0


def until(holds: Callable[[], Any], what: str) -> Any:
    """Returns the first true value. Fails at once if a server has exited."""
    return wait_for(f"the moment when {what}", holds, PATIENCE_S, pause_s=0.1)


def expect(what: str, found: object, expected: object) -> None:
    if found != expected:
        sys.exit(f"error: {what}: expected {expected}, found {found}")


class Workers:
    """Keeps both workers running, as a service manager would."""

    def __init__(self, *arguments: str | Path) -> None:
        self.arguments = arguments
        self.processes = {name: self.start(name) for name in WORKERS}
        self.crashes = 0

    def start(self, name: str) -> subprocess.Popen[bytes]:
        return subprocess.Popen([sys.executable, HERE / "charging.py", name, *self.arguments])

    def restart_crashed(self) -> None:
        for name, process in self.processes.items():
            if process.poll() is not None:
                expect(f"the exit code of the {name} worker", process.returncode, CRASH_EXIT_CODE)
                print(f"The {name} worker has crashed, and starts again.")
                self.crashes += 1
                self.processes[name] = self.start(name)

    def close(self) -> None:
        for process in self.processes.values():
            process.kill()
            process.wait()


class Cluster(Nodes):
    """Three nodes under `nsquorum up`, which restarts a node that dies."""

    def __init__(self, binary: str, up: Up) -> None:
        super().__init__(up.directory / "cluster.json")
        self.binary, self.up, self.folder = binary, up, up.directory

    def command(self, line: str) -> None:
        print(f"$ nsquorum {line}")
        subprocess.run([self.binary, *line.split(), "--dir", self.folder], check=True)

    def unfinished(self, state: str = "") -> dict[str, Any]:
        """The channel's messages, by the numbers of their invoices."""
        lines = self.request(f"/messages?{CHANNEL}&count=1000" + (state and f"&state={state}")).splitlines()
        return {json.loads(base64.b64decode(message["body"]))["number"]: message for message in map(json.loads, lines)}

    def kill_leader(self) -> None:
        """Returns when the killed node serves again."""

        def restarts() -> int:
            return self.up.text().count("serves again")

        path, before = "/api/v1/topic?topic=invoices", restarts()
        leader = until(lambda: json.loads(self.request(path))["topic"].get("leader"), "the topic has a leader")["name"]
        [pid] = [node["pid"] for node in self.up.nodes() if f"node-{node['id']}" == leader]
        os.kill(pid, signal.SIGKILL)
        print(f"The topic's leader, {leader}, is killed.")
        until(lambda: restarts() > before, f"{leader} serves again")


class Day:
    def __init__(self, cluster: Cluster, db: psycopg.Connection, provider: Provider, workers: Workers) -> None:
        self.cluster, self.db, self.provider, self.workers = cluster, db, provider, workers
        self.customers = (customer for customer in itertools.count(UNLUCKY_CUSTOMER + 1) for _ in range(3))
        self.dice = random.Random(1)

    def issue(self, customer: int, currency: str = "EUR") -> str:
        return billing.issue(self.db, customer, currency, self.dice.randrange(100, 500_000))

    def work_until(self, holds: Callable[[], object], what: str, issuing: bool = True) -> None:
        def step() -> object:
            self.workers.restart_crashed()
            if issuing:
                self.issue(next(self.customers))
            return holds()

        until(step, what)

    def outage(self) -> None:
        def waiting_an_hour() -> dict[str, str]:
            deferred = self.cluster.unfinished("deferred").items()
            return {number: m["failure"]["reason"] for number, m in deferred if m["attempts"] == 2 and "failure" in m}

        print("\n1. The provider is down. Each invoice fails twice, and then waits for an hour.")
        self.provider.is_down = True
        reasons = {f"{name}: HTTP Error 503: the provider is down" for name in WORKERS}
        self.work_until(lambda: reasons <= set(waiting_an_hour().values()), "both workers have given reasons")
        waiting = waiting_an_hour().keys()
        self.cluster.kill_leader()
        expect("retries that the next leader has forgotten", waiting - waiting_an_hour().keys(), set())
        self.cluster.command("peek invoices ledger --state deferred --count 3")

        print("\n2. The provider is back.")
        self.provider.is_down = False
        self.cluster.command("channel set invoices ledger retry=1s")
        self.cluster.command("channel retry invoices ledger --all")
        self.work_until(lambda: self.provider.served_workers == set(WORKERS), "both workers have charged invoices")

    def poison(self) -> str:
        print("\n3. One invoice crashes each worker that gets it.")
        with self.db.transaction():  # published together, so that a worker holds good invoices when it crashes
            poisonous, behind = self.issue(UNLUCKY_CUSTOMER, POISONOUS_CURRENCY), self.issue(UNLUCKY_CUSTOMER)
            for customer in itertools.islice(self.customers, 90):
                self.issue(customer)
        self.work_until(lambda: self.workers.crashes, "a worker crashes")
        self.cluster.kill_leader()
        self.work_until(lambda: self.cluster.unfinished("dead"), "there is a dead letter")

        def only_one_customer_waits() -> bool:
            expect("dead letters", list(self.cluster.unfinished("dead")), [poisonous])
            unsent = self.db.execute("SELECT id FROM billing.outbox WHERE NOT sent").fetchall()
            return not unsent and list(self.cluster.unfinished()) == [poisonous, behind]

        self.work_until(only_one_customer_waits, "all other customers are served", issuing=False)
        self.cluster.command("dead list invoices ledger")

        print("\n4. An operator discards the dead letter, and its customer goes on.")
        self.cluster.command(f"dead discard invoices ledger --id {self.cluster.unfinished()[poisonous]['id']} --yes")
        self.work_until(lambda: not self.cluster.unfinished(), "the channel is empty", issuing=False)
        return poisonous

    def compare(self, poisonous: str) -> None:
        columns = "SELECT number, customer, currency, cents"
        issued = self.db.execute(f"{columns} FROM billing.invoices ORDER BY customer, position")
        good = [invoice for invoice in issued if invoice[0] != poisonous]
        posted = self.db.execute(f"{columns} FROM ledger.postings ORDER BY customer, id")
        for posting, invoice in itertools.zip_longest(posted, good):
            expect("the next posting", posting, invoice)
        expect("the provider's charges", self.provider.cents, {number: cents for number, *_, cents in good})
        total = f"EUR {sum(self.provider.cents.values()) / 100:.2f}"
        print(f"\n{poisonous} was the only dead letter. {len(good)} invoices are charged and posted once: {total}")


def main(binary: str, postgres_programs: str) -> None:
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="ledger-")))
        up = Up(binary, folder)
        stack.callback(up.stop)
        cluster = Cluster(binary, up)
        cluster.command("topic set invoices dedup_key=given order_key=given")
        cluster.command("channel set invoices ledger order=on max_attempts=5 retry=1s,1h")
        database = stack.enter_context(postgres.server(Path(postgres_programs), folder / "postgres.log"))
        db = stack.enter_context(psycopg.connect(database, autocommit=True))
        provider = Provider()
        threading.Thread(target=provider.serve_forever, daemon=True).start()
        stack.enter_context(running(sys.executable, HERE / "relay.py", database, *cluster.http))
        workers = Workers(database, provider.url, cluster.folder / "cluster.json")
        stack.callback(workers.close)
        day = Day(cluster, db, provider, workers)
        day.outage()
        day.compare(day.poison())


if __name__ == "__main__":
    # An exit by exception, so that what was started is stopped.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    main(*sys.argv[1:])
