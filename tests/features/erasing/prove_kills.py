"""SIGKILL at the steps of a rewrite. A step ends when the database creates or deletes a file."""

import os

from fixture import nsquorum
from harness.waiting import attempts

from scene import Scene, create, restart_overdue, rewrites, settle

KILLS = int(os.environ.get("NSQUORUM_KILLS", "20"))
# Small memtables give many files, and several collections in one rewrite.
BUDGET = "--memory-budget=32MiB"


class Kills(Scene):
    def publish_more(self, count):
        self.waiting += self.publish(self.node, "backlog", "waiting", [100, 500_000] * count)
        self.publish(self.node, "invoices", "paid")
        settle(self.node, "invoices")

    def rewrite(self, kill_at_step=None):
        """Returns the number of steps if the rewrite has ended, and None if the kill came first."""
        node = self.node
        node.kill()
        before = rewrites(node)
        restart_overdue(node, BUDGET)
        first = set(os.listdir(node.data / "db"))
        seen = set(first)
        self.publish_more(1)
        for _ in attempts(pause_s=0.005):
            present = set(os.listdir(node.data / "db"))
            # A rewrite begins with a flush, which opens another write-ahead log.
            if not any(name.endswith(".log") for name in present - first):
                first = present
                seen = set(present)
            seen |= present
            steps = len(seen - first) + len(seen - present)
            is_killed = kill_at_step is not None and steps >= kill_at_step
            if is_killed:
                node.kill()
            if rewrites(node) > before:
                return steps
            if is_killed:
                return None
        self.fail(f"the rewrite has not ended: {node.process.last_line()}")

    def test_no_kill_loses_a_message_or_leaves_a_finished_one(self):
        self.node = self.site.cluster(BUDGET)
        self.waiting = []
        create(self.node, "backlog")
        create(self.node, "invoices")
        for _ in range(20):
            self.publish_more(10)
        steps = self.rewrite()
        interrupted = []
        for number in range(KILLS):
            step = 1 + number * steps // KILLS
            if counted := self.rewrite(step):
                steps = counted
            else:
                interrupted.append(step)
        print(f"\nfigure: {len(interrupted)} rewrites of about {steps} steps were killed, at the steps {interrupted}")
        self.assertGreaterEqual(len(interrupted), KILLS / 2)
        self.node.kill()
        nsquorum("verify", self.node.data)
        self.rewrite()
        self.until_erased(self.node, but=["waiting"])
        for body in self.waiting:
            self.assertEqual(settle(self.node, "backlog", 1), [body])
        self.assertEqual(self.node.process.stop(), 0)
        nsquorum("verify", self.node.data)
