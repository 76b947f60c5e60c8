"""Receipts of HTTP workers count across an upgrade.

`./dev prove upgrade` builds the previous release and runs this file. Its name keeps it out of unittest's discovery.
"""

import base64
import concurrent.futures
import itertools
import os
import threading

from harness.waiting import until

from fixture import ACCOUNTS, BINARY, NODES
from test_receipts import TOPICS, ReceiptsTest

ITEMS_MAX = 100


class Traffic:
    """On `orders`: a producer, and at each node a worker that settles at the next node."""

    def __init__(self, test):
        self.test = test
        self.acknowledged, self.finished, self.receipts = set(), set(), []
        self.finished_by_worker = [0 for _ in NODES]
        self.stop_producing, self.stop_working = threading.Event(), threading.Event()

    def __enter__(self):
        self.pool = concurrent.futures.ThreadPoolExecutor(1 + len(NODES))
        self.producer = self.pool.submit(self.produce)
        self.tasks = [self.producer, *(self.pool.submit(self.work, node) for node in NODES)]
        return self

    def __exit__(self, failure, *_):
        self.stop_producing.set()
        try:
            if not failure:
                self.producer.result()
                self.until(lambda: self.acknowledged <= self.finished, "every acknowledged message is finished")
        finally:
            self.stop_working.set()
            self.pool.shutdown()
        self.raise_failures()

    def raise_failures(self):
        for task in self.tasks:
            if task.done():
                task.result()

    def until(self, holds, what):
        until(lambda: self.raise_failures() or holds(), what)

    def until_progress(self):
        before = list(self.finished_by_worker)
        self.until(lambda: all(self.finished_by_worker[node] > before[node] for node in NODES), "all workers go on")

    def produce(self):
        for number in itertools.count():
            if self.stop_producing.wait(0.02):
                return
            self.test.publish("orders", f"ORD-{number}", number % len(NODES))
            self.acknowledged.add(f"ORD-{number}")

    def work(self, node):
        while not self.stop_working.is_set():
            # A message whose delivery was cut off by a restart comes again after its lease.
            for message in self.test.receive("orders", node, "count=10&wait=1s&lease=5s"):
                results = self.test.finish("orders", [message["receipt"]], (node + 1) % len(NODES))
                self.test.assertEqual(results, ["done"], f"{message} from node {node}")
                self.finished.add(base64.b64decode(message["body"]).decode())
                self.receipts.append(message["receipt"])
                self.finished_by_worker[node] += 1


class Upgrade(ReceiptsTest):
    """A change of the leader ends all leases, so it may legitimately lose a `retry` or an `extend`. A `finish` counts
    after its lease and may be repeated, so here only a signature that a node does not accept can make it `lost`."""

    def assert_all_count_at_every_node(self, topic, receipts):
        for node, first in itertools.product(NODES, range(0, len(receipts), ITEMS_MAX)):
            results = self.finish(topic, receipts[first : first + ITEMS_MAX], node)
            self.assertEqual(set(results), {"done"}, f"{topic} at node {node}")

    def roll(self, traffic, flags, secret):
        """Each restart has a receipt from before it and one from its middle, whose messages stay unfinished."""
        for node in NODES:
            traffic.until_progress()
            self.held.append(self.take_receipt(node))
            self.stop(node)
            self.held.append(self.take_receipt((node + 1) % len(NODES)))
            self.start_member(node, flags, secret)
            self.until_healthy()
            self.assert_all_count_at_every_node("invoices", self.held)
            self.assert_all_count_at_every_node("orders", traffic.receipts[::10])

    def test_no_receipt_is_lost_while_a_cluster_is_upgraded_and_its_secret_is_changed(self):
        earlier = os.environ["NSQUORUM_OTHER_BINARY"]
        self.assertNotEqual(earlier, BINARY, "NSQUORUM_OTHER_BINARY must name the previous release")
        self.start_cluster(ACCOUNTS, binary=earlier)
        self.write("topics.toml", TOPICS)
        self.ask("apply topics.toml", binary=earlier)
        self.held = []
        with Traffic(self) as traffic:
            self.roll(traffic, ACCOUNTS, "secret")
            self.roll(traffic, f"{ACCOUNTS} --cluster-other-secret-file new-secret", "secret")
            self.roll(traffic, f"{ACCOUNTS} --cluster-other-secret-file secret", "new-secret")
            self.roll(traffic, ACCOUNTS, "new-secret")
            traffic.until_progress()
        self.assert_all_count_at_every_node("orders", traffic.receipts)
        self.until_equal(lambda: self.unfinished("orders"), 0)
