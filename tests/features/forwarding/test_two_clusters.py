"""Hosts that reach production and a restore of it."""

import unittest

from harness.waiting import wait_for

from fixture import KEEP, Site, nsquorum, until_equal


class TwoClusters(unittest.TestCase):
    def begin(self, *restore_flags):
        self.site = self.enterContext(Site())
        self.production = self.site.cluster()
        self.production.create("invoices")
        vault = self.site.folder / "vault"
        self.production.ask("backup", f"--to={vault}")
        self.spare = self.site.node("spare")
        self.both = f"http://{self.production.http},http://{self.spare.http}"
        return nsquorum("restore", f"--from={vault}", f"--data-path={self.spare.data}", *restore_flags)

    def forward(self, host, body):
        host.publish("invoices", [body])
        host.until_forwarded("invoices")

    def test_all_three_report_the_second_cluster_and_a_restart_moves_no_host(self):
        said = self.begin("--until=2200-01-01 09:41:00")
        self.assertIn("--no-resend", said.stdout)
        self.assertRegex(said.stderr, "in the future.*UTC")
        host = self.site.host(self.both)
        self.forward(host, "first")
        self.spare.serve()
        nodes = (host, self.production, self.spare)
        wait_for("the warnings", lambda: all("second_cluster" in node.advice() for node in nodes))
        self.production.kill()
        host.publish("invoices", ["second"])
        wait_for("a try at each address", lambda: "takes no messages" in host.process.text())
        self.production.restart()
        until_equal(lambda: self.production.bodies("invoices"), ["first", "second"])
        self.assertEqual(self.spare.bodies("invoices"), [])

    def test_a_drill_takes_a_host_only_after_an_adoption_and_its_backup_is_not_chosen(self):
        self.begin("--drill")
        self.spare.serve()
        host = self.site.host(f"http://{self.spare.http}")
        host.publish("invoices", ["test"])
        waiting = host.id_to_adopt("a drill")
        self.assertEqual(self.spare.bodies("invoices"), [])
        self.spare.ask("hosts", "adopt", waiting)
        until_equal(lambda: self.spare.bodies("invoices"), ["test"])
        self.spare.ask("backup", f"--to={self.site.folder / 'vault'}")
        self.production.restore(self.site.folder / "vault")
        self.assertEqual(self.production.bodies("invoices"), [])

    def test_what_a_restore_has_taken_reaches_production_only_on_request(self):
        self.begin()
        self.spare.serve()
        host = self.site.host(f"http://{self.spare.http}", KEEP)
        self.forward(host, "elsewhere")
        host.process.stop()
        host.serve(f"--forward-to=http://{self.production.http}", KEEP, "--node-name=web")
        self.production.ask("hosts", "adopt", host.id_to_adopt("have replaced"))
        self.forward(host, "new")
        until_equal(self.production.hosts, {"web": "backlog"})
        self.assertEqual(self.production.bodies("invoices"), ["new"])
        self.assertFalse(host.may_retire())
        self.production.ask("hosts", "adopt", self.production.id_to_adopt("Another cluster"), "--resend")
        until_equal(self.production.hosts, {"web": "ok"})
        self.assertEqual(self.production.bodies("invoices"), ["new", "elsewhere"])
