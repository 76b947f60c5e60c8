"""A stall lets calls pile up, but causes no burst of handshakes."""

import unittest

from harness.waiting import wait_for

from cluster import Cluster
from drivers import Driver, expect, with_each_library
from relay import HeldHandshakes

CONNECTING_MAX = 4
CALLS = 20


class Connections(unittest.TestCase):
    @with_each_library
    def test_few_are_opened_at_once_and_waiting_calls_take_a_free_one(self, driver: Driver, cluster: Cluster) -> None:
        topic = cluster.new_topic()
        network = HeldHandshakes(cluster.nodes[0])
        shop = driver.client(**cluster.settings("shop") | {"servers": network.urls})
        calls = [shop.begin_publish(topic, "x") for _ in range(CALLS)]
        wait_for("the first handshakes", lambda: len(network.held) >= CONNECTING_MAX)
        expect(shop.publish(topic, "impatient", timeout=0.5), outcome="not stored", code="NO_ANSWER")
        self.assertEqual(len(network.held), CONNECTING_MAX)

        # The next call gets the slot, and all calls without a slot share the one connection.
        network.release(0)
        wait_for("the waiting calls", lambda: sum(not call.empty() for call in calls) >= CALLS - CONNECTING_MAX)
        self.assertEqual(len(network.held), CONNECTING_MAX + 1)

        for number in range(len(network.held)):
            network.release(number)
        for call in calls:
            expect(call.take(), outcome="ok")
        self.assertEqual(len(cluster.unfinished(topic)), CALLS)
