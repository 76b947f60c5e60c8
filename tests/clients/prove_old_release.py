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

    def test_a_publish_asks_for_an_upgrade(self) -> None:
        def scene(driver: Driver) -> None:
            topic = self.cluster.new_topic()
            published = driver.client(**self.cluster.settings("shop")).publish(topic, "a", timeout=5)
            self.assertIn("upgrade the cluster", expect(published, code="NOT_FOUND").detail)
            self.assertEqual(self.cluster.unfinished(topic), [])

        play(self, scene)

    def test_a_worker_gets_messages_and_their_headers_and_later_is_a_retry(self) -> None:
        def scene(driver: Driver) -> None:
            topic = self.cluster.new_topic({"max_attempts": "3", "retry": "1s"})
            self.cluster.request("POST", "/pub", body=b"a", topic=topic, **{"header.type": "invoice"})
            worker = driver.client(**self.cluster.settings("billing")).worker(topic)
            worker.settle(expect(worker.take(), body="a", headers={"type": "invoice"}), "retry", delay=1)
            worker.settle(expect(worker.take(), attempts=2), "later", delay=1)
            worker.stop_after(expect(worker.take(), attempts=3))
            self.assertEqual(self.cluster.unfinished(topic), [])

        play(self, scene)
