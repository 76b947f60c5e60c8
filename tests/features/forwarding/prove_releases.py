"""Hosts and clusters of this release and of one at feature level 13.

`./dev prove upgrade` builds that release and runs this file. Its name keeps it out of unittest's discovery.
"""

import os
import unittest

from harness.waiting import wait_for

from fixture import BINARY, KEEP, Site, numbered, until_equal


class Releases(unittest.TestCase):
    def setUp(self):
        self.site = self.enterContext(Site())
        self.earlier = self.site.node("earlier", os.environ["NSQUORUM_OTHER_BINARY"])

    def test_an_earlier_host_forwards_to_this_cluster(self):
        cluster = self.site.cluster()
        cluster.create("invoices")
        self.earlier.serve(f"--forward-to=http://{cluster.http}")
        self.earlier.publish("invoices", numbered(5))
        self.earlier.until_forwarded("invoices")
        self.assertEqual(cluster.bodies("invoices"), numbered(5))

    def test_this_host_forwards_to_an_earlier_cluster_and_keeps_copies_after_its_upgrade(self):
        cluster = self.earlier
        cluster.serve()
        cluster.create("invoices")
        host = self.site.host(f"http://{cluster.http}", KEEP)
        host.publish("invoices", numbered(5))
        host.until_forwarded("invoices")
        wait_for("the warning", lambda: "not_reporting" in host.advice())
        vault = self.site.folder / "vault"
        cluster.ask("backup", f"--to={vault}")

        cluster.process.stop()
        cluster.binary = BINARY
        cluster.restart()
        host.publish("invoices", ["late"])
        host.until_forwarded("invoices")
        cluster.restore(vault)
        until_equal(lambda: cluster.bodies("invoices"), [*numbered(5), "late"])
