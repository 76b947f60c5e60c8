"""Receipts of HTTP workers count at every node of their cluster, and cannot be made up."""

import base64
import hashlib
import http.client
import itertools
import struct

from harness.waiting import wait_for

from fixture import ACCOUNTS, NODES, NodesTest

# An export, which shows the cluster's id, needs `keep`.
TOPICS = """
topics.invoices.keep = "1h"
topics.invoices.channels.work.http_receive = true
topics.orders.channels.work.http_receive = true
"""
NUMBERS_BYTES, SIGNATURE_BYTES = 40, 16
UNAVAILABLE = 503


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = (crc >> 1) ^ (0x82F63B78 * (crc & 1))
    return crc ^ 0xFFFFFFFF


def signed_with_id(receipt, cluster_id):
    """The receipt for the same delivery of invoices/work, signed with the cluster's id instead of its key."""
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
