"""What the cluster knows of its hosts."""

import json
import shutil
import unittest
import urllib.error
import urllib.request

from harness.http_client import answers, call
from harness.waiting import wait_for

from fixture import KEEP, SharedNodesTest, Site, until_equal

HOLDINGS = {"waiting": 3, "is_behind": True, "dead_letters": 0}


def report(**fields):
    return json.dumps({"directory": "ab" * 16, "name": "web1", "holdings": HOLDINGS, **fields})


class Reports(SharedNodesTest):
    def test_a_host_is_listed_until_it_stops_empty(self):
        host = self.site.host(self.link.url, KEEP, "--node-name=leaving")
        until_equal(lambda: self.cluster.hosts().get("leaving"), "ok")
        host.process.stop()
        self.assertNotIn("leaving", self.cluster.hosts())

    def test_a_host_that_stops_with_a_backlog_is_listed_until_it_is_forgotten(self):
        host = self.site.host(self.link.url, "--forward-drain=1s", "--node-name=stuck")
        self.link.cut(self.topic)
        host.publish(self.topic, ["waits"])
        host.process.stop()
        self.assertEqual(self.cluster.hosts()["stuck"], "backlog")
        self.cluster.ask("hosts", "forget", "stuck")
        self.assertNotIn("stuck", self.cluster.hosts())

    def test_a_host_that_returns_under_another_name_is_listed_once_and_its_clone_beside_it(self):
        def names():
            return sorted(name for name in self.cluster.hosts() if name.startswith("box"))

        host = self.site.host(self.link.url, "--node-name=box1", name="box")
        until_equal(names, ["box1"])
        host.kill()
        clone = self.site.node("clone")
        shutil.copytree(host.data, clone.data)
        host.serve(f"--forward-to={self.link.url}", "--node-name=box2")
        until_equal(names, ["box2"])
        host.kill()
        clone.serve(f"--forward-to={self.link.url}", "--node-name=box3")
        until_equal(names, ["box2", "box3"])

    def test_a_refused_channel_is_reported_until_the_cluster_has_it(self):
        self.host.publish(self.topic, ["first"])
        self.assertEqual(call(self.host.http, "POST", f"/channel/create?topic={self.topic}&channel=late")[0], 409)
        nodes = (self.host, self.cluster)
        wait_for("both warnings", lambda: all("/late" in node.advice().get("channel_refused", "") for node in nodes))
        self.cluster.ask("channel", "create", self.topic, "late")
        wait_for("their end", lambda: not any("channel_refused" in node.advice() for node in nodes))

    def test_a_bad_report_is_refused(self):
        channels = [{"topic": "a", "channel": "b"}] * 33
        for body, status in [
            ("{}", 400),
            (report(name=""), 400),
            (report(name="x" * 256), 400),
            (report(directory="../x"), 400),
            (report(refused_channels=channels), 400),
            (report(refused_channels=[{"topic": "a b", "channel": "c"}]), 400),
            (report(padding="x" * 20_000), 413),
        ]:
            self.assertEqual(call(self.cluster.http, "POST", "/forward/report", body)[0], status, body[:200])
        self.assertNotIn("web1", self.cluster.hosts())

    def test_a_hosts_name_stays_text(self):
        self.cluster.post("/forward/report", report(name="<img src=x>\x1b[2J"))
        page = str(call(self.cluster.http, "GET", "/console/nodes")[1])
        self.assertIn("img src=x", page)
        self.assertNotIn("<img src=x", page)
        self.assertNotIn("\x1b", self.cluster.ask("hosts", "list").stdout)


class Rights(unittest.TestCase):
    def test_a_topic_without_a_right_holds_a_host_up_until_its_copies_are_deleted(self):
        site = self.enterContext(Site())
        cluster = site.cluster(*site.accounts(ops="--role=operator", old="--publish=drafts", new="--publish=invoices"))
        cluster.access.append(f"--token-file={site.folder / 'ops.token'}")
        cluster.create("drafts")
        token = site.folder / "old.token"
        host = site.host(f"http://{cluster.http}", KEEP, f"--forward-token-file={token}", "--node-name=web")
        host.publish("drafts", ["draft"])
        host.until_forwarded("drafts")
        host.process.stop()
        shutil.copy(site.folder / "new.token", token)
        host.restart()
        wait_for("the warning", lambda: "drafts" in host.advice().get("not_reporting", ""))
        until_equal(cluster.hosts, {"web": "resending"})
        host.ask("topic", "delete", "drafts", "--yes")
        until_equal(cluster.hosts, {"web": "ok"})

    def test_a_report_needs_a_right_to_publish_and_changes_only_the_accounts_own_hosts(self):
        site = self.enterContext(Site())
        cluster = site.node("cluster")
        cluster.launch(*site.accounts(ops="--role=operator", a="--publish=a", b="--publish=b", reader="--consume=a/*"))
        wait_for("the cluster", lambda: answers(cluster.http, "/ready"))
        cluster.access.append(f"--token-file={site.folder / 'ops.token'}")
        cluster.create("a")

        def post(account, **fields):
            headers = {"Authorization": "Bearer " + (site.folder / f"{account}.token").read_text()}
            request = urllib.request.Request(
                f"http://{cluster.http}/forward/report", report(**fields).encode(), headers
            )
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request) as answer:
                return json.load(answer)

        with self.assertRaisesRegex(urllib.error.HTTPError, "401"):
            post("reader")
        channels = [{"topic": "a", "channel": "kept"}]
        until_equal(lambda: post("a", refused_channels=channels)["existing_channels"], channels)
        self.assertEqual(post("b", refused_channels=channels)["existing_channels"], [])
        post("b", stops=True, holdings={**HOLDINGS, "is_behind": False})
        self.assertEqual([host["account"] for host in cluster.rows("hosts", "list")], ["a"])
