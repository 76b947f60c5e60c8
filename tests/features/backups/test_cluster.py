"""Cuts and restore points of three nodes."""

import concurrent.futures
import json
import re
import secrets
import shutil
import subprocess
import threading
from datetime import datetime, timezone

from fixture import BINARY, NODES
from harness import nsq_tcp
from harness.http_client import call, get_json
from harness.processes import Server
from harness.repository import ROOT
from harness.waiting import until
from load import KEY_RULES, PLANTED, body

from vault import WARNED, Follower, VaultTest, backup_of, time_of

# A library for LD_PRELOAD that puts a process's wall clock ten minutes ahead.
FAST_CLOCK = """
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
int clock_gettime(clockid_t clock, struct timespec *time) {
    int failed = syscall(SYS_clock_gettime, clock, time);
    if (!failed && clock == CLOCK_REALTIME) time->tv_sec += 600;
    return failed;
}
"""


class Cluster(VaultTest):
    def create_on(self, topic, node):
        self.ask(f"topic create {topic}")
        self.ask(f"channel create {topic} work")
        self.ask(f"topic replicas {topic} 1 --yes")
        self.until_equal(lambda: len(self.topic(topic)["replicas"]), 1)
        if (present := self.topic(topic)["replicas"][0]["node"]) != self.id_of(node):
            self.move(topic, present, self.id_of(node))
        self.until_healthy()

    def sources(self, point):
        return [node["node"] for node in json.loads(self.read(point["path"]))["nodes"]]

    def relay(self, stopping):
        """Round and round, so that orders are under way in both directions however long a backup takes."""
        with nsq_tcp.Client(self.port(2)) as one, nsq_tcp.Client(self.port(2)) as other:
            for client, topic in ((one, b"orders"), (other, b"shipped")):
                client.ok(b"SUB %s work" % topic)
                client.command(b"RDY 1")
            while not stopping.is_set():
                for client, target in ((one, "shipped"), (other, "orders")):
                    message, _, order = client.message()
                    self.post(f"/pub?topic={target}", order, node=2)
                    client.command(b"FIN " + message)

    def test_a_relay_between_disjoint_nodes_loses_no_order(self):
        self.start_cluster("")
        self.create_on("shipped", 0)
        self.create_on("orders", 1)
        self.publish(400)
        self.post("/mpub?topic=shipped", "\n".join(shipped := [f"shipped-{number}" for number in range(400)]))
        self.post("/pub?topic=slow-to-copy", bytes(1_000_000))
        with concurrent.futures.ThreadPoolExecutor() as pool:
            relay = pool.submit(self.relay, stopping := threading.Event())
            try:
                backup = self.rows("backup --to backups --rate 1MiB")[0]
                point = self.one_point("backups")
            finally:
                stopping.set()
            relay.result()
        self.assertGreater(len(self.sources(point)), 1)
        for source in (f"{backup['path']}/backup.json", point["path"]):
            self.assertTrue(self.restore(source)["cut"])
            self.assertEqual({*self.bodies("orders work"), *self.bodies("shipped work")}, {*self.published, *shipped})

    def test_points_go_on_when_the_source_is_killed_and_when_it_is_replaced(self):
        self.start_cluster("")
        self.publish()
        self.until_healthy()
        nodes = {self.id_of(node): node for node in NODES}
        follower = Follower(self, "backups")
        first = follower.point()
        self.assertEqual(self.sources(first), [self.id_of(0)])
        self.kill(0)
        source = self.sources(follower.next_point())[0]
        self.start_member(0, "")
        self.until_healthy()
        self.publish()
        self.kill(nodes[source])
        shutil.rmtree(self.folder / f"node{nodes[source]}")
        self.start_member(nodes[source], "")
        self.until_healthy()
        self.publish()
        self.assertEqual(backup_of(follower.next_point()), backup_of(first))
        follower.stop()
        self.assert_restores_all("backups")

    def test_points_move_away_from_a_source_whose_disk_is_full(self):
        self.start_cluster("")
        self.publish()
        follower = Follower(self, "backups")
        full = self.sources(follower.point())
        self.kill(0)
        self.start_member(0, "--disk-refuse-publishes-below 1000000GiB --disk-refuse-all-below 1000000GiB")
        self.assertNotIn(*full, self.sources(follower.next_point()))
        follower.stop()
        self.assert_restores_all("backups")

    def test_points_without_a_cut_are_passed_over_and_named(self):
        self.start_cluster("")
        self.create_on("orders", 0)
        self.create_on("lonely", 2)
        self.publish()
        cut = self.one_point("backups")
        self.kill(2)
        self.until_equal(lambda: self.topic("lonely").get("leader"), None)
        self.publish(1)
        follower = Follower(self, "backups")
        uncut = follower.point(lambda point: not point["cut"])
        follower.stop()
        self.assertEqual(uncut["incomplete_topics"], ["lonely"])
        self.assertEqual(self.status()["last_restore_point"], cut["time"])
        *_, usable, newest = self.listed("backups")
        self.assertEqual((usable["path"], newest["state"]), (cut["path"], "no cut"))
        verified = self.nsquorum("verify backups", code=WARNED)
        self.assertIn(newest["path"], verified.stdout + verified.stderr)
        self.assertIn(newest["path"], str(self.restore("backups", code=WARNED)["warnings"]))
        self.assertEqual(self.bodies(), self.published[:-1])
        self.assertFalse(self.assert_restores_all(uncut["path"], code=WARNED)["cut"])

    def test_an_incomplete_backup_is_restored_only_by_its_name_and_both_commands_exit_with_3(self):
        self.start_cluster("")
        self.create_on("lonely", 2)
        self.publish()
        self.kill(2)
        self.until_equal(lambda: self.topic("lonely").get("leader"), None)
        [backup] = self.rows("backup --to backups", code=WARNED)
        self.assertEqual(backup["incomplete_topics"], ["lonely"])
        self.assertIn(backup["path"], self.nsquorum("restore --from backups --data-path no", code=1).stderr)
        self.nsquorum(f"restore --from {backup['path']} --data-path accepted --accept-partial")
        self.assert_restores_all(backup["path"], code=WARNED)

    def test_the_step_down_to_one_replica_needs_yes(self):
        self.start_cluster("")
        self.publish()
        self.until_healthy()
        first, second, third = map(self.id_of, NODES)
        self.processes[2].may_exit = True
        self.ask(f"node remove {third}")
        self.until_equal(lambda: {replica["node"] for replica in self.topic("orders")["replicas"]}, {first, second})
        for command in (f"node remove {second}", f"node drain {second}", "topic replicas orders 1"):
            self.assertIn("--yes", self.ask(command, code=1).stderr)
        self.assertEqual(len(self.topic("orders")["replicas"]), 2)

    def test_a_wrong_clock_on_the_backup_machine_dates_nothing(self):
        library = str(self.folder / "clock.so")
        subprocess.run(["cc", "-shared", "-fPIC", "-xc", "-", "-o", library], input=FAST_CLOCK, text=True, check=True)
        self.start_cluster("")
        self.create_on("lonely", 2)
        self.one_point("backups")
        # A cut has its coordinator's time, so the command's clock could only date a point without one.
        self.kill(2)
        self.until_equal(lambda: self.topic("lonely").get("leader"), None)
        follower = Follower(self, "backups", LD_PRELOAD=library)
        uncut = follower.point(lambda point: not point["cut"])
        follower.stop()
        self.assertLess(time_of(uncut), datetime.now(timezone.utc))
        self.start_member(2, "")
        self.until_healthy()
        begun = datetime.now(timezone.utc)
        self.one_point("backups")
        self.assertTrue(begun < time_of(self.restore("backups")) < datetime.now(timezone.utc))

    def test_a_replica_that_is_being_copied_to_a_source_is_no_damage(self):
        def purged():
            text = call(self.address(1), "GET", "/metrics")[1].decode()
            return int(re.search(r"(?m)^nsquorum_storage_purged_entries_total\S* (\d+)", text)[1])

        self.start_cluster("--copy-rate 1MiB --memory-budget 32MiB")
        self.create_on("orders", 1)
        before = purged()
        for _ in range(8):
            self.publish(40, 100_000, node=1)
        # A log without its beginning is copied as a checkpoint, whose messages arrive later.
        with nsq_tcp.Client(self.port(1)) as client:
            client.ok(b"SUB orders work")
            client.command(b"RDY 20")
            for _ in range(200):
                client.command(b"FIN " + client.message()[0])
        until(lambda: purged() > before, "the finished messages are deleted")
        move = f"topic move orders --from {self.id_of(1)} --to {self.id_of(0)} --yes --server {self.address(1)}"
        # The target may still be deleting the replica that it had at first.
        self.until_equal(lambda: self.nsquorum(f"{move} --dry-run", code=None).returncode, 0)
        moving = Server("`topic move`", [BINARY, *move.split()], self.folder / "move.log", **self.options)
        # On a slow machine the move ends while the backup is being restored.
        moving.may_exit = True
        self.kill_at_end(moving)
        until(lambda: "still being copied" in self.ask("backup --to backups").stderr, "a backup falls into the copy")
        self.nsquorum("verify backups")
        self.restore("backups")
        [topic] = get_json(self.address(0), "/stats?format=json&topic=orders")["topics"]
        self.assertEqual(topic["channels"][0]["depth"], 120)

    def test_the_drills_restore_starts_with_the_flags_of_an_encrypted_cluster(self):
        key = "--encryption-key-file key"
        self.start_cluster(key)
        self.publish()
        self.one_point(self.s3)
        self.kill(*NODES)
        for node in self.nodes:
            shutil.rmtree(node.data)
        drill = (ROOT / "docs/operating/backups.md").read_text().partition("## A drill")[2]
        [command] = re.findall(r"\$ nsquorum (restore .*)", drill.replace("\\\n", ""))
        values = {"s3://vault/queue": self.s3, "DIR": "node0", "SEED": self.nodes[0].peer, "KEYS": "key"}
        self.assertIn("as of", self.nsquorum(" ".join(values.get(word, word) for word in command.split())).stdout)
        self.start_cluster(key)
        self.assertEqual(self.bodies(), self.published)

    def test_points_of_an_encrypted_cluster_have_no_clear_text(self):
        key = "--encryption-key-file key"
        self.start_cluster(key)
        self.ask(f"topic set invoices {KEY_RULES} compression=off")
        self.ask(f"pub invoices '{body('in a table')}'")
        follower = Follower(self, self.s3)
        follower.point()
        self.ask(f"pub invoices '{body('in the log')}'")
        follower.next_point()
        follower.stop()
        stored = b"".join(file.get()["Body"].read() for file in self.bucket.objects.all())
        self.assertEqual([marker for marker in PLANTED.values() if marker.encode() in stored], [])
        self.nsquorum(f"verify {self.s3} {key}")
        self.nsquorum(f"restore --from {self.s3} --data-path keyless", code=1)
        self.restore(self.s3, key)
        for name in ("in a table", "in the log"):
            self.assertTrue(self.rows(f"pub invoices '{body(name)}'")[0]["duplicate"])

    def test_the_list_and_each_nodes_status_and_metric_show_the_newest_point(self):
        def metric(node):
            text = call(self.address(node), "GET", "/metrics")[1].decode()
            return re.findall(r"(?m)^nsquorum_last_restore_point_timestamp_seconds\S* (.+)", text)

        self.start_cluster("")
        self.nsquorum("backups backups", code=1)
        backup = self.rows("backup --to backups")[0]
        self.assertEqual((self.status().get("last_restore_point"), metric(0)), (None, []))
        first, last = (self.one_point("backups") for _ in range(2))
        for flags, shown in (("", [backup, last]), ("--all", [backup, first, last])):
            rows = [(row["path"], row["time"], row["state"]) for row in self.listed("backups", flags)]
            self.assertEqual(rows, [(made["path"], made["time"], "cut") for made in shown])
        self.until_equal(lambda: {self.status(node).get("last_restore_point") for node in NODES}, {last["time"]})
        self.assertIn("Last restore point", self.ask("status").stdout)
        for node in NODES:
            self.assertAlmostEqual(float(*metric(node)), time_of(last).timestamp(), delta=1)

    def lose_and_restore(self, flags):
        self.start_cluster(flags)
        self.publish()
        self.ask("backup --to backups")
        self.kill(*NODES)
        for node in NODES:
            shutil.rmtree(self.folder / f"node{node}")
        self.nsquorum(f"restore --from backups --data-path node0 --peer-broadcast-address {self.nodes[0].peer}")

    def start_and_see_it_wait(self, flags):
        def answer(topic):
            status, body = call(self.address(0), "POST", f"/pub?topic={topic}", "early")
            return status, b"RESTORING" in body

        self.start_member(0, flags)
        until(lambda: not self.nsquorum(f"ready --http-address {self.address(0)}", code=None).returncode, "ready")
        self.assertEqual([answer("orders"), answer("new")], [(503, True)] * 2)
        self.assertIn("restoring", [problem["code"] for problem in self.status()["details"]])
        self.assertEqual(call(self.address(0), "GET", "/ping")[0], 500)

    def test_a_backup_of_the_previous_level_waits_too(self):
        self.lose_and_restore("--hold-feature-level 17")
        self.start_and_see_it_wait("")
        self.until_equal(lambda: self.status()["feature_level"], 18)
        self.start_member(1, "")
        self.until_equal(lambda: self.topic("orders")["in_sync"], 2)
        self.until_equal(lambda: [call(self.address(node), "GET", "/ping")[0] for node in (0, 1)], [200, 200])

    def test_a_restored_node_waits_during_the_copy_and_after_the_joiner_is_removed(self):
        self.lose_and_restore("")
        self.start_member(0, "--replication-factor 1")
        self.until_healthy()
        for _ in range(30):
            self.post("/pub?topic=orders", secrets.token_bytes(1_000_000))
        self.stop(0)

        for node in (0, 1):
            self.start_member(node, "--copy-rate 1MiB")
        self.until_equal(lambda: self.nsquorum(f"ready --http-address {self.address(0)}", code=None).returncode, 0)
        self.until_equal(lambda: call(self.address(0), "GET", "/ping")[1], b"NOK - all topics are being restored")
        self.assertIn(b"RESTORING", call(self.address(0), "POST", "/pub?topic=orders", "early")[1])

        self.until_equal(lambda: "orders" in self.ask("jobs").stdout, True)
        lost = self.status(1)["asked"]["node"]
        self.kill(1)
        # The removal is refused until the first node has noticed the silence.
        self.until_equal(lambda: self.ask(f"node remove {lost} --dry-run", code=None).returncode, 0)
        self.ask(f"node remove {lost} --yes")
        self.until_equal(lambda: len(self.status()["nodes"]), 1)
        self.assertIn(b"RESTORING", call(self.address(0), "POST", "/pub?topic=orders", "early")[1])

        self.kill(0)
        shutil.rmtree(self.folder / "node1")
        self.start_cluster("")
        self.until_equal(lambda: [call(self.address(node), "GET", "/ping")[0] for node in NODES], [200] * 3)

    def test_a_restored_cluster_is_drained_to_one_disk_only_with_a_replication_factor_of_one(self):
        self.lose_and_restore("")
        for node in (0, 1):
            self.start_member(node, "")
        self.until_healthy()
        self.until_equal(lambda: self.topic("orders")["in_sync"], 2)
        drain = f"node drain {self.status(1)['asked']['node']} --yes --server {self.address(0)}"
        self.assertIn("takes no publishes on one disk", self.nsquorum(drain, code=1).stderr)
        self.publish()

        self.kill(0, 1)
        for node in (0, 1):
            self.start_member(node, "--replication-factor 1")
        self.until_healthy()
        self.until_equal(lambda: self.status()["replication_factor"], 1)
        self.nsquorum(drain)
        self.publish()
        self.assertEqual(self.bodies(), self.published)

    def test_a_restored_seed_takes_no_publish_while_it_has_the_only_disk(self):
        def status(node):
            return f"status --json --server {self.address(node)}"

        self.lose_and_restore("")
        self.start_and_see_it_wait("--audit-topic audit")
        self.ask("backup --to again")

        self.stop(0)
        self.start_member(0, "--audit-topic audit --replication-factor 1")
        self.until_healthy()
        self.publish()
        for _ in range(60):
            self.post("/pub?topic=slow-to-copy", secrets.token_bytes(1_000_000))

        self.stop(0)
        for node in NODES:
            self.start_member(node, "--audit-topic audit --copy-rate 1MiB")
        for node in NODES:
            self.until_equal(lambda node=node: "restoring" in self.nsquorum(status(node), code=None).stdout, True)
        self.kill(*NODES)
        self.start_cluster("--audit-topic audit")
        self.publish()
        self.assertEqual(self.bodies(), self.published)
