"""A host whose cluster runs a release without POST /forward.

`./dev prove upgrade` builds the earlier release and runs this file. Its name keeps it out of unittest's discovery.
"""

import os
import unittest

from harness.http_client import call
from harness.nodes import seed_flags
from harness.waiting import wait_for

from fixture import BINARY, Site, numbered, until_equal


class Upgrade(unittest.TestCase):
    def test_messages_wait_until_all_nodes_are_upgraded(self):
        earlier = os.environ["NSQUORUM_OTHER_BINARY"]
        site = self.enterContext(Site())
        nodes = [site.node(f"node{number}", earlier) for number in range(3)]
        first = nodes[0]

        def until_healthy():
            for node in nodes:
                until_equal(lambda node=node: node.ask("status", code=None).returncode, 0)

        def upgrade(node):
            self.assertEqual(node.process.stop(), 0)
            node.binary = BINARY
            node.restart()
            until_healthy()

        for node in nodes:
            node.launch(*seed_flags(nodes))
        until_healthy()
        self.assertEqual(call(first.http, "POST", "/forward")[0], 404, f"{earlier} already has POST /forward")
        first.create("invoices")
        host = site.host(f"http://{first.http}")
        host.publish("invoices", numbered(5))
        wait_for("the cause in the log", lambda: "upgrade that node" in host.process.text())

        upgrade(first)
        wait_for("the next cause", lambda: "upgrade of all nodes" in str(host.problems("not_forwarding")))
        self.assertEqual((host.waiting("invoices"), first.bodies("invoices")), (5, []))

        for node in nodes[1:]:
            upgrade(node)
        host.until_forwarded("invoices")
        self.assertEqual(first.bodies("invoices"), numbered(5))
