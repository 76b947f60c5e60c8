"""What hosts do when their cluster is restored, recovered or replaced."""

import json
import shutil
import time
import unittest

from harness.http_client import get_json
from harness.nodes import seed_flags
from harness.waiting import wait_for

from fixture import KEEP, Site, invoice, nsquorum, numbered, until_equal

EARLY, LATE, NEW = (numbered(5, prefix) for prefix in ("early", "late", "new"))


class Restores(unittest.TestCase):
    def begin(self, *host_flags):
        """The backup has EARLY, and the cluster also LATE."""
        self.site = self.enterContext(Site())
        self.vault = self.site.folder / "vault"
        self.cluster = self.site.cluster()
        self.cluster.create("invoices")
        self.host = self.site.host(f"http://{self.cluster.http}", *host_flags)
        self.forward(EARLY)
        self.cluster.ask("backup", f"--to={self.vault}")
        self.forward(LATE)

    def forward(self, bodies):
        self.host.publish("invoices", bodies)
        self.host.until_forwarded("invoices")

    def assert_stored(self, bodies):
        wait_for("the host's word that the cluster has everything", self.host.may_retire)
        self.assertEqual(self.cluster.bodies("invoices"), bodies)

    def test_an_idle_host_resends_also_when_one_backup_is_restored_twice(self):
        self.begin(KEEP)
        self.cluster.restore(self.vault)
        until_equal(lambda: self.cluster.bodies("invoices"), EARLY + LATE)
        self.forward(NEW)
        self.host.kill()
        self.cluster.restore(self.vault)
        self.host.restart()
        self.assert_stored(EARLY + LATE + NEW)

    def test_a_deleted_topic_stays_deleted_until_it_is_restored(self):
        self.begin(KEEP)
        self.host.kill()
        self.cluster.restore(self.vault)
        self.cluster.ask("backup", f"--to={self.vault}")
        self.cluster.ask("topic", "delete", "invoices", "--yes")
        self.host.restart()
        wait_for("the host's check", self.host.may_retire)
        self.assertIsNone(self.cluster.stats("invoices"))
        self.cluster.ask("restore", f"--from={self.vault}", "--topic=invoices")
        self.assert_stored(EARLY + LATE)

    def test_a_channel_that_was_emptied_before_the_backup_stays_empty(self):
        self.begin(KEEP)
        self.cluster.ask("channel", "empty", "invoices", "kept", "--yes")
        self.cluster.ask("backup", f"--to={self.vault}")
        self.cluster.restore(self.vault)
        self.assert_stored([])

    def test_a_rollback_on_purpose_is_not_undone_also_not_by_a_later_restore(self):
        self.begin(KEEP)
        self.cluster.restore(self.vault, "--no-resend")
        self.cluster.ask("backup", f"--to={self.vault}")
        self.forward(NEW)
        self.cluster.restore(self.vault)
        self.assert_stored(EARLY + NEW)

    def test_copies_that_were_released_are_reported_at_both_ends(self):
        self.begin(KEEP, "--forward-keep-bytes=1KiB")
        self.forward(["x" * 2000])
        wait_for("the release", lambda: "copies_released" in self.host.advice())
        self.cluster.restore(self.vault)
        self.forward(NEW)
        self.assert_stored(EARLY + NEW)
        for node in (self.host, self.cluster):
            wait_for("the warning", lambda node=node: "invoices" in node.advice().get("resend_incomplete", ""))
        until_equal(lambda: list(self.cluster.hosts().values()), ["backlog"])

    def test_a_host_with_copies_may_not_go_while_its_cluster_is_away(self):
        self.begin(KEEP, "--forward-drain=1s")
        self.cluster.kill()
        self.assertFalse(self.host.may_retire())
        self.assertEqual(self.host.process.stop(), 1)

    def test_a_drain_finds_out_that_the_cluster_runs_on_an_old_copy_of_its_directory(self):
        self.begin(KEEP, "--forward-drain=60s")
        self.cluster.process.stop()
        snapshot = shutil.copytree(self.cluster.data, self.site.folder / "snapshot")
        self.cluster.restart()
        self.forward(NEW)
        self.cluster.lose_disk()
        shutil.copytree(snapshot, self.cluster.data)
        self.cluster.restart()
        self.assertEqual(self.host.process.stop(), 0)
        self.assertEqual(self.cluster.bodies("invoices"), EARLY + LATE + NEW)

    def test_an_idle_host_finds_an_old_copy_that_has_given_its_ids_again_and_nothing_is_backdated(self):
        self.begin(KEEP)
        self.cluster.process.stop()
        old = self.site.node("old")
        shutil.copytree(self.cluster.data, old.data)
        self.cluster.restart()
        for body in NEW:
            self.forward([body])
        direct = numbered(9, "direct")
        old.serve()
        old.publish("invoices", direct)
        old.process.stop()
        self.start_cluster_on(old.data)
        until_equal(lambda: self.cluster.bodies("invoices"), EARLY + LATE + direct + NEW)
        timestamps = [message["timestamp"] for message in self.cluster.messages("invoices")]
        self.assertEqual(timestamps, sorted(timestamps))

    def test_a_deferred_copy_keeps_its_delay_and_a_history_shows_the_restore(self):
        self.begin(KEEP)
        self.host.post("/pub", "reminder", topic="invoices", defer=3_000_000)
        self.host.until_forwarded("invoices")
        self.cluster.restore(self.vault)
        self.assert_stored([*EARLY, *LATE, "reminder"])
        first, *_, last = self.cluster.messages("invoices")
        self.assertEqual(last["state"], "deferred")
        for message in (first, last):
            place = get_json(self.cluster.http, f"/api/v1/message?topic=invoices&id={message['id']}")["channels"][0]
            self.assertEqual(place["history_restored"], message is first)

    def test_the_history_in_a_later_topic_shows_a_second_restore(self):
        self.begin(KEEP)
        self.cluster.restore(self.vault)
        self.cluster.create("reminders")
        self.cluster.publish("reminders", ["between"])
        self.cluster.ask("backup", f"--to={self.site.folder / 'second'}")
        self.cluster.restore(self.site.folder / "second")
        (message,) = self.cluster.messages("reminders")
        place = get_json(self.cluster.http, f"/api/v1/message?topic=reminders&id={message['id']}")["channels"][0]
        self.assertTrue(place["history_restored"])

    def test_the_preview_of_a_delete_counts_the_copies(self):
        self.begin(KEEP)
        self.assertIn("10 ", self.host.ask("topic", "delete", "invoices", "--dry-run").stdout)

    def replace_cluster(self):
        self.cluster.lose_disk()
        self.cluster.restart()
        self.host.publish("invoices", NEW)

    def test_a_keeping_host_waits_at_a_stranger_until_it_is_adopted(self):
        self.begin(KEEP)
        self.adopt_at_stranger()
        self.assertFalse(self.host.may_retire())

    def test_a_waiting_host_names_the_way_out_beside_the_address_that_is_down(self):
        self.begin(KEEP)
        stranger = self.site.node("stranger")
        stranger.serve()
        self.host.kill()
        self.cluster.kill()
        self.host.serve(f"--forward-to=http://{self.cluster.http},http://{stranger.http}", KEEP)
        said = wait_for("the advice", lambda: self.host.advice().get("not_reporting"))
        self.assertIn("hosts adopt", said)
        self.assertIn(self.cluster.http, said)

    def adopt_at_stranger(self):
        self.replace_cluster()
        waiting = self.host.id_to_adopt("unrelated cluster")
        self.assertEqual((self.cluster.stats("invoices"), self.cluster.hosts()), (None, {}))
        self.cluster.create("invoices")
        self.cluster.ask("hosts", "adopt", waiting)
        self.host.until_forwarded("invoices")
        self.assertEqual(self.cluster.bodies("invoices"), NEW)

    def test_an_adoption_with_a_resend_brings_the_copies_before_the_backlog(self):
        self.begin(KEEP)
        self.replace_cluster()
        self.cluster.create("invoices")
        self.cluster.ask("hosts", "adopt", self.host.id_to_adopt("unrelated cluster"), "--resend")
        self.assert_stored(EARLY + LATE + NEW)

    def test_a_host_that_returns_resends_what_the_stranger_took_and_stays(self):
        self.begin(KEEP)
        self.adopt_at_stranger()
        self.cluster.kill()
        stranger = shutil.copytree(self.cluster.data, self.site.folder / "stranger")
        self.cluster.restore(self.vault)
        self.host.publish("invoices", ["last"])
        self.cluster.ask("hosts", "adopt", self.host.id_to_adopt("earlier cluster"))
        self.assert_stored([*EARLY, *LATE, *NEW, "last"])
        self.start_cluster_on(stranger)
        self.host.publish("invoices", ["later"])
        self.host.id_to_adopt("earlier cluster")
        self.assertEqual(self.cluster.bodies("invoices"), NEW)

    def test_a_key_that_was_reused_after_its_window_is_resent_and_a_retry_is_not(self):
        self.begin(KEEP)
        self.cluster.create("reminders", "dedup_key=json:/number", "dedup_window=1s")
        self.cluster.ask("backup", f"--to={self.vault}")
        self.host.publish("reminders", [invoice(1), invoice(1)])
        self.host.until_forwarded("reminders")
        # A key lasts while its message is unfinished.
        self.cluster.ask("channel", "empty", "reminders", "kept", "--yes")
        time.sleep(2)  # Nothing but time ends a window.
        self.host.publish("reminders", [invoice(1), invoice(1)])
        self.host.until_forwarded("reminders")
        self.assertEqual(len(self.cluster.bodies("reminders")), 1)
        self.cluster.restore(self.vault)
        wait_for("the host's word that the cluster has everything", self.host.may_retire)
        self.assertEqual(len(self.cluster.bodies("reminders")), 2)

    def test_a_message_whose_key_was_released_after_the_backup_is_resent(self):
        self.begin(KEEP)
        self.cluster.create("reminders", "dedup_key=json:/number")
        self.host.publish("reminders", [invoice(1)])
        self.host.until_forwarded("reminders")
        self.cluster.ask("backup", f"--to={self.vault}")
        (first,) = self.cluster.messages("reminders")
        self.cluster.ask("channel", "empty", "reminders", "kept", "--yes")
        self.cluster.ask("key", "release", "reminders", f"--id={first['id']}", "--force", "--yes")
        self.host.publish("reminders", [invoice(1), invoice(1)])
        self.host.until_forwarded("reminders")
        self.assertEqual(self.cluster.stats("reminders")["message_count"], 2)
        for _ in range(2):
            self.cluster.restore(self.vault)
            wait_for("the host's word that the cluster has everything", self.host.may_retire)
            self.assertEqual(self.cluster.bodies("reminders"), [invoice(1), invoice(1)])

    def test_a_resent_conflict_is_ignored_again_or_waits_as_a_dead_letter_until_its_key_is_released(self):
        self.begin(KEEP)
        self.cluster.create("reminders", "dedup_key=json:/number", "dedup_conflict=ignore")
        self.cluster.ask("backup", f"--to={self.vault}")
        first, retry = '{"number":1,"try":1}', '{"number":1,"try":2}'
        other, rival = '{"number":2,"sum":10}', '{"number":2,"sum":20}'
        self.host.publish("reminders", [first, retry, other])
        self.host.until_forwarded("reminders")
        self.host.kill()
        self.cluster.restore(self.vault)
        rival_id = json.loads(self.cluster.ask("pub", "reminders", rival, "--json").stdout)["id"]
        self.host.restart()
        until_equal(lambda: self.cluster.bodies("reminders"), [rival, first])
        until_equal(lambda: len(self.host.dead_letters("reminders")), 1)
        self.host.kill()
        self.host.serve(f"--forward-to=http://{self.cluster.http}")
        self.host.ask("dead", "redrive", "reminders", "forward")
        self.host.until_forwarded("reminders")
        self.assertEqual(len(self.host.dead_letters("reminders")), 1)
        self.cluster.ask("channel", "empty", "reminders", "kept", "--yes")
        self.cluster.ask("key", "release", "reminders", f"--id={rival_id}", "--force", "--yes")
        self.host.ask("dead", "redrive", "reminders", "forward")
        until_equal(lambda: self.cluster.bodies("reminders")[-1:], [other])

    def test_a_waiting_correction_is_not_ignored_when_a_restore_undoes_the_release_of_its_key(self):
        self.begin(KEEP)
        self.cluster.create("reminders", "dedup_key=json:/number", "dedup_conflict=ignore")
        self.cluster.publish("reminders", ['{"number":1,"sum":10}'])
        (first,) = self.cluster.messages("reminders")
        self.cluster.ask("channel", "empty", "reminders", "kept", "--yes")
        self.cluster.ask("backup", f"--to={self.vault}")
        release = ["key", "release", "reminders", f"--id={first['id']}", "--force", "--yes"]
        self.cluster.ask(*release)
        self.cluster.kill()
        correction = '{"number":1,"sum":20}'
        self.host.publish("reminders", [correction])
        self.cluster.restore(self.vault)
        until_equal(lambda: len(self.host.dead_letters("reminders")), 1)
        self.cluster.ask(*release)
        self.host.ask("dead", "redrive", "reminders", "forward")
        until_equal(lambda: self.cluster.bodies("reminders")[-1:], [correction])

    def test_a_host_ignores_an_adoption_after_it_has_heard_from_its_cluster(self):
        self.begin(KEEP)
        self.cluster.kill()
        first = shutil.copytree(self.cluster.data, self.site.folder / "first")
        self.cluster.restart()
        self.adopt_at_stranger()
        self.cluster.kill()
        second = shutil.copytree(self.cluster.data, self.site.folder / "second")
        self.start_cluster_on(first)
        self.cluster.ask("hosts", "adopt", self.host.id_to_adopt("earlier cluster"))
        self.assert_stored(EARLY + LATE + NEW)
        self.start_cluster_on(second)
        self.host.publish("invoices", ["last"])
        self.host.id_to_adopt("earlier cluster")
        self.host.kill()
        self.host.restart()
        waiting = self.host.id_to_adopt("earlier cluster")
        self.assertEqual(self.cluster.bodies("invoices"), NEW)
        self.cluster.ask("hosts", "adopt", waiting)
        wait_for("the last message", lambda: "last" in self.cluster.bodies("invoices"))

    def start_cluster_on(self, directory):
        self.cluster.lose_disk()
        shutil.copytree(directory, self.cluster.data)
        self.cluster.restart()

    def test_a_host_without_copies_waits_at_a_stranger_too(self):
        self.begin()
        self.adopt_at_stranger()

    def test_a_forgotten_flag_stops_the_start_until_the_named_file_is_deleted(self):
        self.begin()
        self.host.kill()
        self.assertIn("nsquorum.forwarding", nsquorum(*self.host.arguments(), code=2).stderr)
        (self.host.data / "nsquorum.forwarding").unlink()
        self.host.serve()
        wait_for("the warning", lambda: "was_forwarding" in self.host.advice())

    def test_restore_does_not_choose_among_unrelated_clusters(self):
        self.begin()
        [good] = self.vault.glob("2*")
        self.cluster.lose_disk()
        self.host.kill()
        self.cluster.restart()
        self.cluster.create("invoices")
        self.cluster.publish("invoices", NEW)
        self.assertIn("unrelated cluster", self.cluster.ask("backup", f"--to={self.vault}").stderr)
        restore = ["restore", f"--data-path={self.site.folder / 'restored'}"]
        self.assertIn(str(good), nsquorum(*restore, f"--from={self.vault}", code=1).stderr.splitlines()[-1])
        nsquorum(*restore, f"--from={good}")


class RecoveredMember(unittest.TestCase):
    def test_it_ends_beside_its_old_cluster_unless_it_has_new_messages(self):
        site = self.enterContext(Site())
        nodes = [site.node(f"node{number}") for number in range(3)]
        recovered, *others = nodes
        for node in nodes:
            node.launch(*seed_flags(nodes))
        for node in nodes:
            node.until_serving()
        recovered.create("invoices")
        recovered.publish("invoices", EARLY)
        recovered.process.stop()
        nsquorum("recover", f"--data-path={recovered.data}", "--yes")
        refused = nsquorum(*recovered.arguments(seed_flags(nodes)), code=75)
        self.assertIn("has a majority", refused.stderr)

        for node in others:
            node.kill()
        recovered.serve(*recovered.flags, "--replication-factor=1")
        recovered.publish("invoices", NEW)
        for node in others:
            node.launch(*node.flags)
        wait_for("the warning", lambda: "second_cluster" in recovered.advice())
