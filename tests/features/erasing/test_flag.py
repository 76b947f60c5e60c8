"""What --erase-within refuses and shows."""

from fixture import nsquorum, until_equal
from harness.http_client import get_json

from scene import Scene, create

DAY_S = 24 * 3600


class Flag(Scene):
    def test_a_time_under_a_minute_is_refused_with_the_cause(self):
        refused = nsquorum(*self.site.node("node").arguments(["--erase-within=59s"]), code=None)
        self.assertNotEqual(refused.returncode, 0)
        self.assertIn("at least 1m, because all files are rewritten", refused.stderr)

    def test_topic_show_adds_the_retention_period(self):
        def seconds(topic, field):
            return get_json(node.http, f"/api/v1/topic?topic={topic}").get(field)

        node = self.site.cluster("--erase-within=7d")
        create(node, "plain")
        create(node, "invoices", "dedup_key=json:/number")
        until_equal(lambda: seconds("plain", "erased_within_seconds"), 7 * DAY_S)
        until_equal(lambda: seconds("invoices", "erased_within_seconds"), 15.75 * DAY_S)
        shown = node.ask("topic", "show", "invoices").stdout
        self.assertRegex(shown, "erased within +16 days once finished")
