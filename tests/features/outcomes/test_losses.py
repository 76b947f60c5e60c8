"""No command loses messages unless it is told to."""

from harness.http_client import call
from harness.waiting import until

from one_node import OneNode


class Losses(OneNode):
    def fill(self, count):
        self.ask("topic set invoices keep=1h")
        self.ask("channel set invoices/billing max_attempts=1")
        for number in range(count):
            self.ask(f"pub invoices RE-{number}")

    def expect_dead(self, count):
        def dead():
            return self.ask("dead list invoices/billing --json").stdout.splitlines()

        until(lambda: len(dead()) == count or [dead()], f"{count} dead letters")

    def test_a_discard_that_names_no_message_needs_a_word(self):
        self.fill(3)
        self.ask("tail invoices/billing --requeue -n 3")
        self.expect_dead(3)
        for selection in ("--all", "-n 1"):
            self.assertIn("--yes", self.ask(f"dead discard invoices/billing {selection}", code=1).stderr)
        discard = "/channel/discard?topic=invoices&channel=billing"
        for query in ("", "&all=true&count=1"):
            self.assertEqual(call(self.node.http, "POST", discard + query)[0], 400)
        self.expect_dead(3)
        self.ask("dead discard invoices/billing -n 1 --yes")
        self.expect_dead(2)
        self.assertEqual(call(self.node.http, "POST", f"{discard}&all=true")[0], 200)
        self.expect_dead(0)

    def test_kept_messages_are_given_up_only_with_yes(self):
        self.fill(1)
        self.ask("tail invoices/billing --consume -n 1")
        self.ask("topic set invoices keep=2h")
        self.assertIn("--yes", self.ask("topic set invoices keep=", code=1).stderr)
        self.assertIn('keep = "2h"', self.ask("topic export invoices").stdout)
        self.ask("topic set invoices keep= --yes")
        self.assertNotIn("keep", self.ask("topic export invoices").stdout)
