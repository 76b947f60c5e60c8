"""One rewrite, without waiting for a deadline."""

from harness.http_client import call

from scene import Scene, create, restart_overdue, settle


class Rewrite(Scene):
    def test_a_node_that_starts_overdue_erases_what_has_ended_and_keeps_the_rest(self):
        node = self.site.cluster()
        self.pay(node)
        create(node, "backlog")
        waiting = self.publish(node, "backlog", "waiting")
        restart_overdue(node)
        self.until_erased(node, but=["waiting"])
        self.assertEqual(settle(node, "backlog"), waiting)
        _, metrics = call(node.http, "GET", "/metrics")
        self.assertIn(b"\nnsquorum_erasure_age_seconds ", metrics)
