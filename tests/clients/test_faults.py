"""Producers and workers go on through the faults of a cluster. All libraries share each fault and its topic."""

import json
import unittest

from harness.waiting import wait_for

from cluster import Cluster
from drivers import LIBRARIES, expect, shared_drivers

NUMBERS = range(4)


def invoice(customer, number):
    return json.dumps({"customer": customer, "number": number})


class Faults(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        # Leaders keep moving after a fault, which would disturb other tests.
        cls.cluster = Cluster()
        cls.addClassCleanup(cls.cluster.close)

    def setUp(self):
        """Each library begins at the leader, publishes as one customer, and holds a message in a handler."""
        self.topic = self.cluster.new_topic({"order": "on"}, dedup_key="body", order_key="json:/customer")
        self.leader = self.cluster.leader(self.topic)
        self.shops = {}
        self.workers = []
        self.booked = {name: [] for name in LIBRARIES}
        for name, driver in shared_drivers(False).items():
            self.shops[name] = driver.client(**self.cluster.settings("shop", self.leader))
            self.workers.append(driver.client(**self.cluster.settings("billing", self.leader)).worker(self.topic))
        self.publish(0)
        self.until_all_hold_one()

    def until_all_hold_one(self):
        wait_for("a message at each worker", lambda: all(worker.qsize() for worker in self.workers))

    def publish(self, number, outcome="ok", **options):
        calls = [shop.begin_publish(self.topic, invoice(name, number), **options) for name, shop in self.shops.items()]
        for call in calls:
            expect(call.take(), outcome=outcome)

    def book(self):
        for worker in self.workers:
            if not worker.empty():
                message = worker.take()
                fields = json.loads(message.body)
                self.booked[fields["customer"]].append(fields["number"])
                worker.settle(message)

    def book_until(self, what, holds):
        wait_for(what, lambda: self.book() or holds())

    def expect_service(self):
        self.book()
        for number in NUMBERS[1:]:
            self.publish(number)
        self.until_all_hold_one()
        self.book_until("all invoices", lambda: all(NUMBERS[-1] in numbers for numbers in self.booked.values()))
        for worker in self.workers:
            worker.ask_to_stop()
        self.book_until("the workers' ends", lambda: all(worker.end.qsize() for worker in self.workers))
        for worker in self.workers:
            expect(worker.end.take(), outcome="ok")
        for numbers in self.booked.values():
            self.assertEqual(numbers, list(NUMBERS))

    def test_a_killed_leader(self):
        with self.cluster.killed(self.leader):
            self.expect_service()
        self.assertEqual(self.cluster.unfinished(self.topic), [])

    def test_a_frozen_node(self):
        with self.cluster.frozen(self.leader):
            self.expect_service()
        self.assertEqual(self.cluster.unfinished(self.topic), [])

    def test_a_stall_of_all_disks(self):
        with self.cluster.stalled_disks():
            self.book()
            self.publish(1, outcome="unknown", timeout=7)
        self.expect_service()
        self.assertEqual(self.cluster.unfinished(self.topic), [])
