"""--hold-feature-level. prove_way_back.py goes back to the previous release's real program."""

import unittest

from harness.http_client import get_json
from harness.waiting import wait_for

from fixture import Site, until_equal

PREVIOUS = 17
PRESENT = 18
HOLD = f"--hold-feature-level={PREVIOUS}"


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
        wait_for("the advice", lambda: f"level {PREVIOUS} is held" in node.advice().get("level_held", ""))
        self.assertNotIn("too late", node.advice()["level_held"])
        self.assertEqual(levels(node), (PREVIOUS, [PREVIOUS]))
        node.ask("status", "--strict")
        for flags in ([], [HOLD]):
            node.kill()
            node.serve(*flags)
            self.assertEqual(levels(node), (PRESENT, [PRESENT]))
        wait_for("the advice", lambda: "has no effect" in node.advice().get("level_held", ""))
        self.assertEqual(levels(self.join(node, HOLD)), (PRESENT, [PRESENT, PRESENT]))

    def test_a_restore_keeps_the_level_also_from_a_node_that_does_not_hold_it(self):
        first = self.site.cluster(HOLD)
        second = self.join(first, HOLD)
        first.kill()
        first.serve()
        until_equal(lambda: levels(first), (PREVIOUS, [PREVIOUS, PRESENT]))
        first.ask("backup", f"--to={self.site.folder / 'vault'}")
        second.kill()
        first.flags = [HOLD]
        first.restore(self.site.folder / "vault")
        self.assertEqual(levels(first), (PREVIOUS, [PREVIOUS]))
