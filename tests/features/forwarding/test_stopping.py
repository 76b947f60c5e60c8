"""What a forwarding node gets to the cluster when it stops, and what its exit code says."""

import threading

from harness.processes import PATIENCE_S
from harness.waiting import wait_for

from fixture import SharedNodesTest, nsquorum, numbered, until_equal


class Stopping(SharedNodesTest):
    CLUSTER_FLAGS = ("--max-msg-size=1000",)

    def test_an_address_that_hangs_does_not_take_the_whole_time(self):
        links = [self.site.link(self.cluster) for _ in range(3)]
        is_over = threading.Event()
        self.addCleanup(is_over.set)
        asked = []

        def hang_at_the_first_two(link):
            def rule(request):
                if link not in asked:
                    asked.append(link)
                if link in asked[:2]:
                    is_over.wait(PATIENCE_S)
                    return None
                return link.deliver(request)

            return rule

        for link in links:
            link.rules[self.topic] = hang_at_the_first_two(link)
        # Without a share for each address, the first two would take 10 s each.
        host = self.site.host(",".join(link.url for link in links), "--forward-drain=12s")
        host.publish(self.topic, numbered(100))
        wait_for("a request", lambda: asked)
        self.assertEqual(host.process.stop(), 0)
        self.assertEqual(self.cluster.bodies(self.topic), numbered(100))

    def test_a_drain_that_leaves_messages_exits_with_1_and_keeps_them(self):
        host = self.site.host(self.link.url, "--forward-drain=1s")
        self.link.cut(self.topic)
        host.publish(self.topic, numbered(3))
        self.assertEqual(host.process.stop(), 1)
        self.assertIn("3 waiting, 0 dead", host.process.text())
        self.link.restore(self.topic)
        host.restart()
        self.assert_stored(numbered(3), host)

    def test_a_drain_that_leaves_a_dead_letter_exits_with_1(self):
        host = self.site.host(self.link.url, "--forward-drain=1h")
        host.publish(self.topic, ["x" * 2000, "small"])
        until_equal(lambda: self.cluster.bodies(self.topic), ["small"])
        self.assertEqual(host.process.stop(), 1)
        self.assertIn("0 waiting, 1 dead", host.process.text())

    def test_a_drain_needs_a_cluster_and_a_second(self):
        node = self.site.node("host")
        for flags, complaint in [
            (["--forward-drain=15s"], "needs --forward-to"),
            (["--forward-drain=0s", f"--forward-to={self.link.url}"], "at least 1s"),
        ]:
            with self.subTest(complaint):
                self.assertIn(complaint, nsquorum(*node.arguments(["--check", *flags]), code=2).stderr)
