"""The libraries against the previous release, which NSQUORUM_OTHER_BINARY names."""

import os
import unittest

from cluster import Cluster
from drivers import Driver, expect, play


class OldRelease(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster(os.environ["NSQUORUM_OTHER_BINARY"])
        cls.addClassCleanup(cls.cluster.close)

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
