"""While nodes stop and crash, no customer has two handlers at once, and no handler runs twice.

Each library books all invoices on a channel of its own, with three workers. NSQUORUM_INVOICES sets the number of
invoices. The programs in billing/ and go/billing/ append a line to one file when a handler starts and ends, so no clock
is compared.
"""

import contextlib
import json
import os
import shutil
import unittest
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from functools import partial

import nsquorum
from harness.nodes import Node
from harness.processes import PATIENCE_S, Server
from harness.waiting import until

import installed
from cluster import BINARY, Cluster, new_folder, run
from drivers import HERE

INVOICES = int(os.environ.get("NSQUORUM_INVOICES", "10000"))
WORKERS = 3
# Fewer than the workers have places, so a message that is delivered too early starts at once.
CUSTOMERS = 20
# Has no divisor in common with CUSTOMERS, so all customers have slow invoices.
SLOW_EVERY = 19
SLOW_MS = 3000
# The settings of docs/operating/production.md, with order.
TOPIC = ["dedup_key=json:/seller,json:/number", "order_key=json:/customer", "max_bytes=40GiB", "compression=on"]
CHANNEL = ["order=on", "max_attempts=8", "retry=1m,10m,1h,6h", "http_receive=on"]

Fault = Callable[[], AbstractContextManager[None]]


def invoice(number: int) -> str:
    handler_ms = SLOW_MS if number % SLOW_EVERY == 0 else 0
    return json.dumps({"seller": "S1", "number": number, "customer": number % CUSTOMERS, "handler_ms": handler_ms})


@dataclass
class Handlers:
    """What the handlers of one channel have done, by the numbers of their invoices."""

    running: list[int] = field(default_factory=list)
    ended: set[int] = field(default_factory=set)
    violations: list[str] = field(default_factory=list)

    def start(self, number: int) -> None:
        beside = [other for other in self.running if other % CUSTOMERS == number % CUSTOMERS]
        if beside:
            self.violations.append(f"{number} started while {beside} of its customer ran")
        elif number in self.ended:
            self.violations.append(f"{number} ran twice")
        elif number >= CUSTOMERS and number - CUSTOMERS not in self.ended:
            self.violations.append(f"{number} overtook {number - CUSTOMERS}")
        self.running.append(number)

    def end(self, number: int) -> None:
        self.running.remove(number)
        self.ended.add(number)

    def has_slow_one(self) -> bool:
        return any(number % SLOW_EVERY == 0 for number in self.running)


class Workers(unittest.TestCase):
    def setUp(self) -> None:
        installed.hide_checkout()
        self.folder = new_folder()
        self.ledger = self.enterContext((self.folder / "ledger").open("a"))
        self.unread = self.enterContext((self.folder / "ledger").open())
        self.partial_line = ""

    def start_all(self, commands: dict[str, list]) -> None:
        """`commands` has the worker of each channel."""
        self.commands = commands
        self.handlers = {channel: Handlers() for channel in commands}
        self.cluster = Cluster()
        self.addCleanup(self.cluster.close)
        self.operate("topic", "set", "invoices", *TOPIC)
        for channel in commands:
            self.operate("channel", "set", "invoices", channel, *CHANNEL)
        self.operate("topic", "set", "invoices", "protect=on")
        self.workers = [self.start_one_of_each(node) for node in self.cluster.nodes[:WORKERS]]

    def operate(self, *arguments: str) -> None:
        run(BINARY, *arguments, env=self.cluster.environment("ops"))

    def start_one_of_each(self, first: Node) -> list[Server]:
        environment = self.cluster.environment("ledger", first) | {"SSL_CERT_FILE": self.cluster.ca_file}
        workers = []
        for channel, command in self.commands.items():
            log = self.folder / f"{channel}.log"
            workers.append(Server(channel, command, log, cwd=self.folder, env=environment, stdout=self.ledger))
            self.addCleanup(workers[-1].kill)
        return workers

    def stop(self, workers: list[Server]) -> None:
        for worker in workers:
            worker.terminate()
        for worker in workers:
            self.assertEqual(worker.wait(PATIENCE_S), 143 if worker.name == "java" else 0)

    def read_ledger(self) -> list[Handlers]:
        *lines, self.partial_line = (self.partial_line + self.unread.read()).split("\n")
        for line in lines:
            channel, event, number = line.split()
            if event == "start":
                self.handlers[channel].start(int(number))
            else:
                self.handlers[channel].end(int(number))
        return list(self.handlers.values())

    def until_booked(self, count: int) -> None:
        def are_booked() -> bool | list[int]:
            counts = [len(handlers.ended) for handlers in self.read_ledger()]
            return min(counts) == count or counts

        until(are_booked, f"each of {list(self.handlers)} has booked {count}", 5 * PATIENCE_S)

    def expect_no_violation(self, when: str) -> None:
        self.read_ledger()
        for channel, handlers in self.handlers.items():
            with self.subTest(channel, when=when):
                self.assertEqual(handlers.violations, [])
            handlers.violations = []

    def book_through(self, faults: dict[str, Fault]) -> None:
        """Each fault has its part of the invoices, and begins while a slow handler runs."""
        shop = self.enterContext(nsquorum.Client(**self.cluster.settings("shop")))
        # The first invoice shows that each channel has a worker, so all channels begin each part together.
        shop.publish("invoices", invoice(0))
        self.until_booked(1)
        bounds = [1 + part * (INVOICES - 1) // len(faults) for part in range(len(faults) + 1)]
        for part, (name, fault) in enumerate(faults.items()):
            numbers = range(bounds[part], bounds[part + 1])
            self.assertGreaterEqual(len(numbers), SLOW_EVERY, "each part needs a slow invoice")
            shop.publish_batch("invoices", [invoice(number) for number in numbers])
            until(lambda: all(handlers.has_slow_one() for handlers in self.read_ledger()), "slow handlers run")
            with fault():
                self.until_booked(numbers.stop)
            self.expect_no_violation(name)
            print(f"{numbers.stop} invoices after {name}", flush=True)
        # A repeat may come late, so the workers run until the channels are empty.
        for channel in self.handlers:
            until(partial(self.is_empty, channel), f"{channel} is empty", 5 * PATIENCE_S)
        for workers in self.workers:
            self.stop(workers)
        self.expect_no_violation("the end")
        print(f"figure: {INVOICES} invoices on each of {', '.join(self.handlers)}, {len(faults)} faults", flush=True)

    def is_empty(self, channel: str) -> bool:
        return not self.cluster.request("GET", "/messages", topic="invoices", channel=channel)

    @contextlib.contextmanager
    def restarted(self, node: Node) -> Iterator[None]:
        self.assertEqual(node.process.stop(), 0)
        self.cluster.start(node)
        self.cluster.until_healthy()
        yield

    @contextlib.contextmanager
    def deployed(self, number: int) -> Iterator[None]:
        old = self.workers[number]
        self.workers[number] = self.start_one_of_each(self.cluster.nodes[number])
        self.stop(old)
        yield

    def rolling_restarts(self) -> dict[str, Fault]:
        return {
            f"restart {turn} of {node.name}": partial(self.restarted, node)
            for turn in (1, 2)
            for node in self.cluster.nodes
        }

    def test_the_libraries_through_restarts_kills_a_frozen_node_and_a_deployment(self) -> None:
        for name in ("billing.py", "Billing.java"):
            shutil.copy(HERE / "billing" / name, self.folder)
        python = [installed.python_with_wheel(), "billing.py"]
        java = [*installed.compile_with_jar(self.folder), "Billing"]
        go = [installed.build_with_go((HERE / "go/billing/main.go").read_text())]
        self.start_all({"python": [*python, "python"], "asyncio": [*python, "asyncio"], "java": java, "go": go})
        faults = self.rolling_restarts()
        for turn in range(1, 6):
            faults[f"killed leader {turn}"] = lambda: self.cluster.killed(self.cluster.leader("invoices"))
        faults["a frozen leader"] = lambda: self.cluster.frozen(self.cluster.leader("invoices"))
        for number in range(WORKERS):
            faults[f"the deployment of worker {number}"] = partial(self.deployed, number)
        self.book_through(faults)

    def test_go_nsq_through_restarts(self) -> None:
        self.start_all({"go-nsq": [os.environ["GO_NSQ_WORKER"], "go-nsq"]})
        self.book_through(self.rolling_restarts())
