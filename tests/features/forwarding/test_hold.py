"""--hold-feature-level. prove_way_back.py goes back to the previous release's real program."""

import unittest

from harness.http_client import get_json
from harness.waiting import wait_for

from fixture import HOLD, Site, until_equal

PRESENT = 16


def levels(node):
    status = get_json(node.http, "/cluster/status")
    return status["feature_level"], sorted(member["feature_level"] for member in status["nodes"])


class Hold(unittest.TestCase):
    def setUp(self):
        self.site = self.enterContext(Site())

    def join(self, first, *flags):
        second = self.site.node("second")
        second.serve(f"--join={first.peer}", *flags)
        return second

    def test_the_level_rises_only_without_the_flag_and_a_late_hold_says_so(self):
        node = self.site.cluster(HOLD)
        wait_for("the advice", lambda: "level 14 is held" in node.advice().get("level_held", ""))
        self.assertNotIn("too late", node.advice()["level_held"])
        self.assertEqual(levels(node), (14, [14]))
        node.ask("status", "--strict")
        self.assertIn("--hold-feature-level", node.ask("pub", "t", "body", "--header=a=b", code=1).stderr)
        for flags in ([], [HOLD]):
            node.kill()
            node.serve(*flags)
            self.assertEqual(levels(node), (PRESENT, [PRESENT]))
        wait_for("the advice", lambda: "has no effect" in node.advice().get("level_held", ""))
        self.assertEqual(levels(self.join(node, HOLD)), (PRESENT, [PRESENT, PRESENT]))

    def test_a_hold_below_the_level_of_the_data_keeps_that_level(self):
        previous = PRESENT - 1
        first = self.site.cluster(f"--hold-feature-level={previous}")
        first.kill()
        first.serve(HOLD)
        self.assertEqual(levels(first), (previous, [previous]))
        wait_for("the advice", lambda: f"level {previous} is held" in first.advice().get("level_held", ""))
        self.assertIn(f"too late: a release below level {previous} cannot open the data", first.advice()["level_held"])
        self.assertEqual(levels(self.join(first, HOLD)), (previous, [previous, previous]))

    def test_a_restore_keeps_the_level_also_from_a_node_that_does_not_hold_it(self):
        first = self.site.cluster(HOLD)
        second = self.join(first, HOLD)
        first.kill()
        first.serve()
        until_equal(lambda: levels(first), (14, [14, PRESENT]))
        first.ask("backup", f"--to={self.site.folder / 'vault'}")
        second.kill()
        first.flags = [HOLD]
        first.restore(self.site.folder / "vault")
        self.assertEqual(levels(first), (14, [14]))

    def test_a_topic_of_a_later_level_is_not_restored_under_the_hold(self):
        later = self.site.node("later")
        later.serve()
        later.publish("invoices", ["one"])
        later.ask("backup", f"--to={self.site.folder / 'vault'}")
        held = self.site.cluster(f"--hold-feature-level={PRESENT - 1}")
        for flags in ([], ["--dry-run"]):
            refused = held.ask("restore", f"--from={self.site.folder / 'vault'}", "--topic=invoices", *flags, code=1)
            self.assertIn("--hold-feature-level", refused.stderr)
        self.assertIsNone(held.stats("invoices"))
