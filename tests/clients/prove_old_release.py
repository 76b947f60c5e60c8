"""The libraries against an earlier release, which NSQUORUM_OTHER_BINARY names. Name the class that fits it."""

import os
import unittest

from cluster import Cluster
from drivers import Driver, expect, play
from proxy import Proxy, node_error
from without_headers import headers_are_refused_and_the_rest_works


class OldRelease(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster(os.environ["NSQUORUM_OTHER_BINARY"])
        cls.addClassCleanup(cls.cluster.close)


class WithHeaders(OldRelease):
    """For a release at feature level 15 or above."""

    def test_messages_and_their_headers_reach_a_worker(self) -> None:
        def scene(driver: Driver) -> None:
            topic = self.cluster.new_topic({"max_attempts": "3"}, dedup_key="body")
            headers = {"type": "invoice"}
            shop = driver.client(**self.cluster.settings("shop"))
            published = expect(shop.publish(topic, "a", headers=headers), is_duplicate=False)
            expect(shop.publish_batch(topic, ["a"], headers=headers), duplicates=1)
            worker = driver.client(**self.cluster.settings("billing")).worker(topic)
            worker.settle(expect(worker.take(), id=published.id, body="a", headers=headers), "retry", delay=1)
            worker.stop_after(expect(worker.take(), attempts=2, headers=headers))
            self.assertEqual(self.cluster.unfinished(topic), [])

        play(self, scene)


class WithoutHeaders(OldRelease):
    """For release 0.4.0, which drops headers without a word."""

    def test_headers_are_refused_and_the_rest_works(self):
        play(self, lambda driver: headers_are_refused_and_the_rest_works(driver, self.cluster), is_traced=True)

    def test_a_caller_that_may_not_read_the_status_learns_of_dropped_headers(self):
        def scene(driver):
            topic = self.cluster.new_topic()
            proxy = Proxy(self.cluster, "/cluster/status", [node_error(401, "UNAUTHORIZED")])
            shop = driver.client(**proxy.settings("shop"))
            expect(shop.publish(topic, "a"), outcome="ok", id=None)
            expect(shop.publish(topic, "b", headers={"a": "1"}), outcome="unknown", code="HEADERS_NOT_CONFIRMED")

        play(self, scene, is_traced=True)
