"""A site is lost under traffic, with TLS, accounts and encryption. Nobody touches a host or a producer."""

import secrets
import sys
import unittest

from harness.http_client import answers
from harness.nodes import seed_flags
from harness.processes import Server
from harness.waiting import wait_for

from fixture import BINARY, CERT, ENVIRONMENT, KEEP, KEY, Site, nsquorum, until_equal


class Drill(unittest.TestCase):
    def start(self, name, *command):
        server = Server(name, list(command), self.site.folder / f"{name}.log", env=ENVIRONMENT)
        self.addCleanup(server.stop)
        return server

    def test_every_acknowledged_invoice_is_restored_once_and_in_its_hosts_order(self):
        site = self.site = self.enterContext(Site())
        vault = site.folder / "vault"
        key = f"--encryption-key-file={site.write('key', secrets.token_hex(32))}"
        nodes = [site.node(f"node{number}") for number in range(3)]
        first = nodes[0]
        first.access = [f"--server=https://{first.https}", f"--tls-ca={CERT}", f"--token-file={site.folder}/ops.token"]
        accounts = site.accounts(ops="--role=operator", web="--publish=invoices")

        def start_cluster():
            for node in nodes:
                node.launch(*seed_flags(nodes), *accounts, key, f"--tls-cert={CERT}", f"--tls-key={KEY}")
            wait_for("the cluster", lambda: all(answers(node.http, "/ready") for node in nodes))

        def lose_site():
            for node in nodes:
                node.lose_disk()

        def until_more_is_stored():
            count = len(first.bodies("invoices"))
            wait_for("more invoices", lambda: len(first.bodies("invoices")) > count + 30, pause_s=0.3)

        start_cluster()
        first.create("invoices")
        urls = ",".join(f"https://{node.https}" for node in nodes)
        flags = [KEEP, key, f"--tls-root-ca-file={CERT}", f"--forward-token-file={site.folder}/web.token"]
        hosts = [site.host(urls, *flags, f"--node-name=web{number}", name=f"web{number}") for number in range(3)]
        producers = [
            self.start(f"at-{host.name}", sys.executable, "producer.py", host.tcp, host.name) for host in hosts
        ]
        follower = self.start(
            "backup", BINARY, "backup", "--follow", "--every=10s", f"--to={vault}", key, *first.access
        )
        wait_for("a restore point", lambda: list(vault.glob("*/points/*.json")))
        follower.stop()
        until_more_is_stored()
        lose_site()

        start_cluster()
        first.create("invoices")
        wait_for(
            "the hosts to wait", lambda: all("unrelated" in str(host.problems("not_forwarding")) for host in hosts)
        )
        self.assertEqual(first.bodies("invoices"), [])
        lose_site()

        nsquorum(
            "restore", f"--from={vault}", f"--data-path={first.data}", f"--peer-broadcast-address={first.peer}", key
        )
        start_cluster()
        until_equal(first.hosts, {host.name: "ok" for host in hosts})
        until_more_is_stored()
        for host, producer in zip(hosts, producers, strict=True):
            self.assertEqual(producer.stop(), 0)
            host.until_forwarded("invoices")
            stored = [body for body in first.bodies("invoices") if body.startswith(host.name)]
            self.assertEqual(stored, [line for line in producer.text().splitlines() if line.startswith(host.name)])
            self.assertIn("resending the copies", host.process.text())
