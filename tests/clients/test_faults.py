"""Producers and workers go on through the faults of a cluster. All libraries share each fault and its topic."""

import functools
import json
import unittest

from harness.waiting import wait_for

from cluster import SLOW_RETRIES, Cluster
from drivers import LIBRARIES, expect, shared_drivers

NUMBERS = range(4)


@functools.cache
def own_cluster():
    """Leaders keep moving after a fault, which would disturb the tests of the shared cluster."""
    cluster = Cluster()
    unittest.addModuleCleanup(cluster.close)
    return cluster


def invoice(customer, number):
    return json.dumps({"customer": customer, "number": number})


class Faults(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = own_cluster()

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

    def test_a_leader_that_drains(self):
        with self.cluster.draining(self.leader):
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
        # A retry is answered only when no worker on this machine holds its original.
        retries = [shop.begin_publish(self.topic, invoice(name, 1)) for name, shop in self.shops.items()]
        self.book_until("the retried invoices", lambda: all(1 in numbers for numbers in self.booked.values()))
        for retry in retries:
            expect(retry.take(), outcome="ok")
        self.expect_service()
        self.assertEqual(self.cluster.unfinished(self.topic), [])


class OneAddress(unittest.TestCase):
    def test_a_node_that_drains_takes_publishes_and_results_and_the_workers_wait_for_its_return(self):
        cluster = own_cluster()
        node = cluster.nodes[0]
        only_node = {"servers": cluster.urls(node)[:1]}
        scenes = []
        for driver in shared_drivers(False).values():
            # With one place, the result travels with the next poll. With two, a poll waits beside the handler.
            for concurrency in (1, 2):
                topic = cluster.new_topic(SLOW_RETRIES)
                cluster.publish(topic, "a")
                shop = driver.client(**cluster.settings("shop") | only_node)
                worker = driver.client(**cluster.settings("billing") | only_node).worker(topic, concurrency=concurrency)
                scenes.append((topic, shop, worker, worker.take()))
        with cluster.draining(node):
            for topic, shop, worker, message in scenes:
                worker.settle(message)
                cluster.until_states(topic)
                expect(shop.publish(topic, "b"), outcome="ok")
        for topic, _, worker, _ in scenes:
            worker.stop_after(expect(worker.take(), body="b", attempts=1))
            self.assertEqual(cluster.unfinished(topic), [])
