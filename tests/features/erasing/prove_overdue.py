"""`erase_overdue` names each cause, and the manual's remedy ends the warning."""

import json
import shutil

from fixture import ENVIRONMENT, KEEP, until_equal
from harness.http_client import answers, call
from harness.waiting import wait_for

from scene import DEADLINE_S, ERASE, Scene, create, overdue, restart_overdue, settle


class Topics(Scene):
    def test_a_paused_topic(self):
        node = self.site.cluster()
        create(node, "invoices")
        self.publish(node, "invoices", "paid")
        node.ask("topic", "pause", "invoices")
        waiting = self.publish(node, "invoices", "waiting")
        settle(node, "invoices")
        node.kill()
        node.serve(ERASE)
        self.until_overdue(node, "of invoices: the topic is paused or has no channel")
        self.assertIn("paid", self.stored(node))
        node.ask("topic", "unpause", "invoices")
        self.until_erased(node, but=["waiting"])
        self.assertEqual(settle(node, "invoices"), waiting)

    def test_a_backlog_that_is_too_large_to_write_again(self):
        node = self.site.cluster()
        self.pay(node)
        self.publish(node, "invoices", "waiting", [1_000_000] * 280)
        node.kill()
        node.serve(ERASE)
        self.until_overdue(node, "of invoices: unfinished messages keep older log: they exceed 256 MiB")
        node.ask("channel", "empty", "invoices", "billing", "--yes")
        self.until_erased(node)


class Members(Scene):
    def test_no_leader(self):
        nodes = self.three_nodes(ERASE)
        self.pay(nodes[0])
        for node in nodes[1:]:
            node.kill()
        self.until_overdue(nodes[0], "of invoices: the topic has no leader")
        for node in nodes[1:]:
            node.restart()
        for node in nodes:
            self.until_erased(node)

    def test_a_leader_without_the_flag(self):
        nodes = self.three_nodes()
        self.pay(nodes[0])
        # Only a topic's leader reports its counts.
        leader = wait_for("a leader", lambda: [node for node in nodes if node.stats("invoices")["message_count"]])[0]
        follower = next(node for node in nodes if node is not leader)
        restart_overdue(follower, *follower.flags)
        self.until_overdue(leader, f"--erase-within is longer or missing on {leader.name}")
        self.until_overdue(leader, "of invoices: the topic's leader lacks --erase-within")
        self.assertNotIn("erased within", follower.ask("topic", "show", "invoices").stdout)


class Files(Scene):
    def test_too_little_space(self):
        node = self.site.cluster()
        self.pay(node)
        node.kill()
        node.start([ERASE, f"--disk-refuse-publishes-below={shutil.disk_usage(node.data).total}"], env=ENVIRONMENT)
        wait_for("the node to answer", lambda: answers(node.http, "/api/v1/problems"))
        self.until_overdue(node, "the disk has too little free space")
        node.kill()
        node.serve(ERASE)
        self.until_erased(node)

    def test_data_that_were_set_aside_are_named_and_not_deleted(self):
        node = self.site.cluster(ERASE)
        self.pay(node)
        folders = ["repaired-1", "former"]
        for name in folders:
            shutil.copytree(node.data / "db", node.data / name / "db")
        for name in folders:
            self.until_overdue(node, f"{name} in its data directory holds old data")
            self.assertEqual(self.stored(node), {"paid"})
            shutil.rmtree(node.data / name)
        self.until_erased(node)

    def test_a_backup_that_does_not_end(self):
        def is_overdue_while_reading():
            status, _ = call(node.http, "GET", f"{route}?file={backup['files'][0]['name']}")
            self.assertEqual(status, 200)
            return any("backup-in-progress in its data directory" in text for text in overdue(node))

        node = self.site.cluster(ERASE)
        self.pay(node)
        _, answer = call(node.http, "POST", "/cluster/backup")
        backup = json.loads(answer)
        route = f"/cluster/backup/{backup['id']}"
        wait_for("the warning", is_overdue_while_reading, 2 * DEADLINE_S, pause_s=1)
        self.assertEqual(self.stored(node), {"paid"})
        call(node.http, "DELETE", route)
        self.until_erased(node)


class Hosts(Scene):
    def test_copies_that_the_cluster_does_not_confirm(self):
        cluster = self.site.cluster(ERASE)
        create(cluster, "invoices")
        host = self.site.host(f"http://{cluster.http}", ERASE, "--forward-keep=16s")
        self.publish(host, "invoices", "copied")
        host.until_forwarded("invoices")
        cluster.kill()
        self.until_overdue(host, "of invoices: the cluster has not confirmed")
        self.assertEqual(self.stored(host), {"copied"})
        cluster.restart()
        self.until_erased(host)

    def test_the_cluster_warns_of_a_host_and_lists_it_until_it_is_forgotten(self):
        cluster = self.site.cluster(ERASE)
        create(cluster, "invoices")
        host = self.site.host(f"http://{cluster.http}", KEEP, "--node-name=web1")
        self.publish(host, "invoices", "copied")
        host.until_forwarded("invoices")
        self.until_overdue(cluster, "--erase-within is longer or missing on 1 host (web1)")
        (host.data / "repaired-1").touch()
        restart_overdue(host, *host.flags)
        self.until_overdue(cluster, "(web1) may still have finished messages")
        self.assertEqual(host.process.stop(), 0)
        cluster.kill()
        cluster.restart()
        until_equal(cluster.hosts, {"web1": "unknown"})
        cluster.ask("hosts", "forget", "web1")
        until_equal(cluster.hosts, {})
