"""Stock clients at every node, on one topic for each node to lead.

A topic has a producer at each node, a channel for each node's consumer alone, and a channel that consumers at all nodes
share. Producers and unshared channels are named like their nodes.
"""

import os

from harness.checks import check
from harness.processes import Server
from harness.waiting import attempts, wait_for

from journal import Journal

PERIOD_S = 0.4
SHARED = "shared"
# Longer than the message timeout, which a delivery on a broken connection may have to wait for.
DELIVERY_PATIENCE_S = 120


class Traffic:
    def __init__(self, scene, nodes, size=3000):
        self.scene = scene
        self.journal_path = scene.folder / "journal"
        self.topics = [f"led-by-{node.name}" for node in nodes]
        self.channels = {}
        self.producers = []
        for leader, topic in zip(nodes, self.topics, strict=True):
            self.create_topic(leader, topic, [SHARED, *(node.name for node in nodes)])
            for node in nodes:
                self.start("consume", node, topic, channel=node.name)
                self.start("consume", node, topic, channel=SHARED)
                producer = self.start("produce", node, topic, name=node.name, size=size, period=f"{PERIOD_S}s")
                self.producers.append(producer)
        wait_for("ten deliveries from each producer on each channel", self.is_warm, pause_s=0.25)

    def create_topic(self, leader, topic, channels):
        leader.create_topic(topic)
        leader.post(f"/topic/configure?topic={topic}&dedup_key=json:/producer,json:/number&order_key=json:/producer")
        for channel in channels:
            leader.post(f"/channel/configure?topic={topic}&channel={channel}&order=on")
        self.channels[topic] = channels

    def start(self, role, node, topic, **flags):
        """Starts a client. clients/main.go has the roles and flags."""
        arguments = [f"-{flag}={value}" for flag, value in flags.items()]
        command = [os.environ["SICK_CLIENTS"], f"-address={node.tcp}", f"-topic={topic}", *arguments, role]
        log = self.scene.folder / f"clients-of-{node.name}.log"
        with self.journal_path.open("ab") as journal:
            return Server(f"`{role}` of {topic} at {node.name}", command, log, stdout=journal)

    def fill(self, role, node, topic, count, **flags):
        """Runs a producer until `count` publishes are acknowledged."""
        producer = self.start(role, node, topic, count=count, **flags)
        producer.may_exit = True
        wait_for(f"{topic} to be filled", lambda: producer.poll() is not None, patience_s=60 + count)
        check(producer.returncode == 0, producer.last_line())

    def journal(self):
        return Journal(self.journal_path.read_text())

    def is_warm(self):
        tenth_deliveries = sum(invoice.number == 9 for invoice, _ in self.journal().delivered)
        return tenth_deliveries == len(self.producers) * len(self.channels[self.topics[0]])

    def audit(self):
        """Stops the producers, and expects every acknowledged invoice on every channel."""
        for producer in self.producers:
            producer.stop()
        for _ in attempts(DELIVERY_PATIENCE_S, pause_s=1):
            journal = self.journal()
            lost = journal.undelivered(self.channels)
            if not lost:
                break
        harms = {"lost": lost, "doubled": journal.doubled(), "reordered": journal.reordered()}
        counts = ", ".join(f"{len(invoices)} {harm}" for harm, invoices in harms.items())
        self.scene.figure(f"{len(journal.acknowledged)} invoices acknowledged, {counts}")
        for harm, invoices in harms.items():
            self.scene.expect(not invoices, f"{harm}, among others: {invoices[:3]}")
