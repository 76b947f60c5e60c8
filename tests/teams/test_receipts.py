"""Receipts of HTTP workers count at every node of their cluster, also across an upgrade, and cannot be made up."""

import base64
import concurrent.futures
import hashlib
import http.client
import itertools
import os
import struct
import threading

from harness.waiting import until, wait_for

from fixture import ACCOUNTS, BINARY, NODES, NodesTest

# An export, which shows the cluster's id, needs `keep`.
TOPICS = """
topics.invoices.keep = "1h"
topics.invoices.channels.work.http_receive = true
topics.orders.channels.work.http_receive = true
"""
NUMBERS_BYTES, SIGNATURE_BYTES = 40, 16
ITEMS_MAX = 100
UNAVAILABLE = 503


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = (crc >> 1) ^ (0x82F63B78 * (crc & 1))
    return crc ^ 0xFFFFFFFF


def signed_with_id(receipt, cluster_id):
    """The receipt for the same delivery of invoices/work, as releases below feature level 13 sign it."""
    numbers = base64.urlsafe_b64decode(receipt)[:NUMBERS_BYTES]
    signed = numbers + hashlib.sha256(bytes.fromhex(cluster_id) + numbers).digest()[:SIGNATURE_BYTES]
    return base64.urlsafe_b64encode(signed + struct.pack("<I", crc32c(signed + b"invoices/work"))).decode()


class ReceiptsTest(NodesTest):
    def setUp(self):
        super().setUp()
        self.account("worker", "--publish '*' --consume '*/work'")

    def post(self, path, node, body=""):
        """Asks the next node after a 503 or without an answer, as the manual tells workers to."""
        nodes = itertools.cycle([*NODES[node:], *NODES[:node]])

        def answer():
            try:
                answer = self.request(f"POST {path}", "worker", body, next(nodes))
            except (OSError, http.client.HTTPException):
                return None
            return answer.status != UNAVAILABLE and answer

        return wait_for(f"an answer to {path}", answer)

    def publish(self, topic, body, node=0):
        answer = self.post(f"/pub?topic={topic}", node, body)
        self.assertEqual(answer.status, 200, answer)

    def receive(self, topic, node, options):
        return self.post(f"/receive?topic={topic}&channel=work&{options}", node).json()["messages"]

    def finish(self, topic, receipts, node):
        items = [{"receipt": receipt, "action": "finish"} for receipt in receipts]
        return self.post(f"/settle?topic={topic}&channel=work", node, {"items": items}).json()["results"]

    def take_receipt(self, node=0):
        """Publishes a message to `invoices`, and receives it."""
        self.publish("invoices", "INV", node)
        return wait_for("a message", lambda: self.receive("invoices", node, "lease=10m"))[0]["receipt"]

    def unfinished(self, topic="invoices"):
        return len(self.rows(f"peek {topic} work"))

    def cluster_id(self):
        return self.request("GET /messages/export?topic=invoices", "ops").json()["cluster"]


class Receipts(ReceiptsTest):
    def test_a_receipt_counts_at_every_node_but_not_if_it_is_made_up_or_from_before_a_restore(self):
        self.start_cluster(ACCOUNTS)
        self.apply(TOPICS)
        for node in NODES:
            receipt = self.take_receipt(node)
            self.assertEqual(self.finish("invoices", [signed_with_id(receipt, self.cluster_id())], node), ["lost"])
            self.assertEqual(self.unfinished(), 1)
            self.assertEqual(self.finish("invoices", [receipt], (node + 1) % len(NODES)), ["done"])
            self.assertEqual(self.unfinished(), 0)

        before_restore = self.take_receipt()
        self.ask("backup --to backups")
        for node in NODES:
            self.processes[node].kill()
            self.processes.pop(node).wait()
        self.nsquorum("restore --from backups --data-path restored")
        self.start_alone(ACCOUNTS, "restored")
        (message,) = self.receive("invoices", 0, "lease=10m")
        made_up = signed_with_id(message["receipt"], self.cluster_id())
        self.assertEqual(self.finish("invoices", [before_restore, made_up], 0), ["lost", "lost"])
        self.assertEqual(self.unfinished(), 1)
        self.assertEqual(self.finish("invoices", [message["receipt"]], 0), ["done"])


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

    def signs_with_the_id(self, node):
        receipt = self.take_receipt(node)
        self.assertEqual(self.finish("invoices", [receipt], (node + 1) % len(NODES)), ["done"])
        return receipt == signed_with_id(receipt, self.cluster_id())

    def test_no_receipt_is_lost_while_a_cluster_is_upgraded_and_its_secret_is_changed(self):
        earlier = os.environ["NSQUORUM_OTHER_BINARY"]
        if earlier == BINARY:
            self.skipTest("NSQUORUM_OTHER_BINARY is not set")
        self.start_cluster(ACCOUNTS, binary=earlier)
        self.write("topics.toml", TOPICS)
        self.ask("apply topics.toml", binary=earlier)
        self.held = []
        with Traffic(self) as traffic:
            self.roll(traffic, ACCOUNTS, "secret")
            until(lambda: not any(self.signs_with_the_id(node) for node in NODES), "all nodes sign with the key")
            self.roll(traffic, f"{ACCOUNTS} --cluster-other-secret-file new-secret", "secret")
            self.roll(traffic, f"{ACCOUNTS} --cluster-other-secret-file secret", "new-secret")
            self.roll(traffic, ACCOUNTS, "new-secret")
            traffic.until_progress()
        self.assert_all_count_at_every_node("orders", traffic.receipts)
        self.until_equal(lambda: self.unfinished("orders"), 0)
