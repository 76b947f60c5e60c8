"""A job outlasts the 15 minutes that NSQ's clients get. This run takes that long, and mostly waits."""

import time
import unittest

from harness.waiting import wait_for

from cluster import SLOW_RETRIES, Cluster
from drivers import Driver, expect, with_each_library

HUNG_AFTER_S = 15 * 60
LEASE_S = 30


class LongJob(unittest.TestCase):
    @with_each_library
    def test_it_keeps_its_lease_and_is_stuck_only_without_a_timeout(self, driver: Driver, cluster: Cluster) -> None:
        topic = cluster.new_topic(SLOW_RETRIES)
        cluster.publish(topic, "a", "b")
        billing = driver.client(**cluster.settings("billing"))
        began_at = time.monotonic()
        bounded = billing.worker(topic, lease=LEASE_S, handler_timeout=3600)
        first = bounded.take()
        unbounded = billing.worker(topic, lease=LEASE_S)
        second = unbounded.take()
        wait_for("the state stuck", lambda: unbounded.health().state == "stuck", HUNG_AFTER_S + 60, pause_s=2)
        self.assertGreater(time.monotonic() - began_at, HUNG_AFTER_S)
        expect(bounded.health(), state="working")
        self.assertEqual(cluster.states(topic), ["in_flight"] * 2)
        self.assertFalse(unbounded.is_lease_lost(second))
        bounded.stop_after(first)
        unbounded.stop_after(second)
        self.assertEqual(cluster.unfinished(topic), [])
