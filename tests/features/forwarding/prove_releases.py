"""Hosts and clusters of this release and of the previous one.

`./dev prove upgrade` builds that release and runs this file. Its name keeps it out of unittest's discovery.
"""

import os
import unittest

from harness.waiting import wait_for

from fixture import BINARY, KEEP, Site, invoice, until_equal


class Resends(unittest.TestCase):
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
