"""Hosts and clusters of this release and of an earlier one.

`./dev prove upgrade` builds that release and runs this file. Its name keeps it out of unittest's discovery.
"""

import os
import unittest

from harness.waiting import wait_for

from fixture import BINARY, KEEP, Site, invoice, numbered, until_equal


class Releases(unittest.TestCase):
    """For a release at feature level 13."""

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


class Resends(unittest.TestCase):
    """For a release at feature level 14 or above."""

    def test_hosts_of_either_release_resend_to_a_cluster_of_the_other(self):
        binaries = [BINARY, os.environ["NSQUORUM_OTHER_BINARY"]]
        for of_cluster, of_host in (binaries, reversed(binaries)):
            site = self.enterContext(Site())
            cluster = site.node("cluster", of_cluster)
            cluster.serve()
            cluster.create("invoices", "dedup_key=json:/number")
            cluster.ask("backup", f"--to={site.folder / 'vault'}")
            host = site.node("host", of_host)
            host.serve(f"--forward-to=http://{cluster.http}", KEEP)
            host.publish("invoices", [invoice(1), invoice(1), invoice(2)])
            host.until_forwarded("invoices")
            cluster.restore(site.folder / "vault")
            wait_for("the host's word that the cluster has everything", host.may_retire)
            self.assertEqual(cluster.bodies("invoices"), [invoice(1), invoice(2)])
            until_equal(lambda cluster=cluster: list(cluster.hosts().values()), ["ok"])
