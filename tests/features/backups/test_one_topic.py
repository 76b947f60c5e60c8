"""`restore --topic`: the manual's recipe, and uploads that must leave nothing behind."""

import json
import re
import struct
from datetime import datetime, timezone

from fixture import NODES
from harness import nsq_tcp
from harness.http_client import call
from harness.repository import ROOT

from vault import Follower, VaultTest

SECTION = (ROOT / "docs/operating/backups.md").read_text().split("## After a mistaken delete\n")[1].split("\n## ")[0]
FREE_NAME, OTHER_NAME, DELETE, REPLACE = re.findall(r"(?m)^\$ nsquorum (.*)", SECTION)
CHANNELS = ("billing", "archive")


class InvoicesTest(VaultTest):
    def invoice(self, number, node=0, topic="invoices", query=""):
        path = f"/pub?topic={topic}&dedup_key=RE-{number}&order_key=c{number % 5}{query}"
        self.post(path, f"invoice {number}", node)

    def fill(self):
        """Finished, waiting, deferred and dead invoices, published through every node."""
        self.ask("topic set invoices dedup_key=given order_key=given max_defer=5d")
        self.ask("channel set invoices billing order=on max_attempts=1")
        self.ask("channel create invoices archive")
        for number in range(30):
            self.invoice(number, node=number % len(self.processes))
        self.invoice(30, query=f"&defer={3 * 86_400_000}")
        self.ask("tail invoices --channel billing -n 7 --consume")
        self.ask("tail invoices --channel billing -n 1 --requeue")
        self.until_equal(lambda: len(self.rows("dead list invoices billing")), 1)

    def state(self, topic="invoices"):
        rows = {channel: self.rows(f"peek {topic} {channel} --count 1000") for channel in CHANNELS}
        return {channel: [(row["id"], row["state"], row["body"]) for row in rows[channel]] for channel in CHANNELS}


class Recipe(InvoicesTest):
    def setUp(self):
        super().setUp()
        self.start_cluster("--admin-tokens-file tokens --audit-topic audit --encryption-key-file key")
        self.fill()
        self.before = self.state()
        self.follower = Follower(self, self.s3)
        self.follower.point()
        self.time = datetime.now(timezone.utc).isoformat().replace("+00:00", "Z")
        self.invoice(31)
        self.lost_id = self.state()["archive"][-1][0]

    def manual(self, command, flags="", **options):
        command = command.replace("s3://vault/queue", f"{self.s3} --encryption-key-file key")
        return self.ask(f"{command.replace('2027-01-12T09:41:00Z', self.time)} {flags}", **options)

    def paused(self):
        return [row["paused"] for row in self.rows("channel list invoices")]

    def unpause(self, said):
        self.until_equal(self.paused, [True, True])
        for command in re.findall(r"(?m)^  nsquorum (.*)", said):
            self.ask(command)
        self.until_equal(self.paused, [False, False])

    def assert_is_back(self):
        self.assertEqual(self.state(), self.before)
        self.assertEqual(len(self.topic("invoices")["replicas"]), 3)
        for node in NODES:
            self.invoice(node, node)
            self.invoice(100 + node, node)
        new = self.state()["archive"][len(self.before["archive"]) :]
        self.assertEqual(len(new), 3, "repeats are duplicates, and new invoices are stored")
        self.assertGreater(new[0][0], self.lost_id)

    def test_a_deleted_topic_comes_back_and_others_keep_their_later_messages(self):
        self.ask("topic delete invoices --yes")
        self.publish()
        self.assertIn("--encryption-key-file", self.ask(f"restore --from {self.s3} --topic invoices", code=1).stderr)
        self.manual(FREE_NAME, "--dry-run")
        self.assertNotIn("invoices", [topic["name"] for topic in self.status()["topics"]])
        said = self.manual(FREE_NAME, "--reason mistake", node=1).stdout
        self.assertIn("producers must send again", said)
        self.unpause(said)
        self.assert_is_back()
        self.assertEqual(self.bodies(), self.published)
        restores = [row for row in self.rows("audit invoices") if "restore" in row["what"]]
        self.assertEqual([row["reason"] for row in restores], ["mistake"] * 2)
        # Each replica has made its own index of the keys.
        after = self.state()
        self.kill(1)
        repeat = "/pub?topic=invoices&dedup_key=RE-3&order_key=c3"
        self.until_equal(lambda: call(self.address(0), "POST", repeat, "invoice 3"), (200, b"OK"))
        self.assertEqual(self.state(), after)
        self.stop(2)
        self.nsquorum("verify node2 --encryption-key-file key")

    def test_a_taken_name_is_refused_and_both_ways_around_it_work(self):
        for channel in CHANNELS:
            self.ask(f"channel empty invoices {channel} --yes")
        self.assertIn("--as", self.manual(FREE_NAME, code=1).stderr)
        self.manual(OTHER_NAME)
        self.assertEqual(self.state("invoices.0112"), self.before)
        with nsq_tcp.Client(self.port(2)) as consumer:
            consumer.ok(b"SUB invoices.0112 archive")
            consumer.command(b"RDY 1")
            self.assertEqual(consumer.message()[2], b"invoice 0")
        checked = self.manual(REPLACE, "--dry-run", code=1)
        self.assertIn("archive: 31 unfinished messages", checked.stdout)
        self.assertIn("dedup keys, replacing it forgets", checked.stdout)
        self.assertIn("TOPIC_EXISTS", checked.stderr)
        self.manual(DELETE, "--yes")
        self.unpause(self.manual(REPLACE).stdout)
        self.assert_is_back()


class Refusals(InvoicesTest):
    def setUp(self):
        super().setUp()
        self.start_alone("--audit-topic audit")
        self.fill()
        self.ask("backup --to backups")

    def refused(self, flags):
        return self.ask(f"restore --from backups {flags}", code=1).stderr

    def step(self, route, body):
        status, answer = call(self.address(0), "POST", f"/api/v1/restore{route}", body)
        return {"status": status, **json.loads(answer)}

    def begin(self, length):
        source = {"cluster": "other", "topic": "t", "as_of": "2027-01-12T09:41:00Z", "seq_base": 0, "id_steps": []}
        return self.step("", json.dumps({"topic": "copy", "source": source | {"bytes": length}}))

    def finish(self, upload):
        return self.step("/finish", json.dumps({"topic": "copy", "upload": upload}))

    def test_names_and_topics_that_cannot_be_restored(self):
        self.assertIn("AUDIT_TOPIC", self.refused("--topic invoices --as audit"))
        self.assertIn("EPHEMERAL", self.refused("--topic invoices --as 'copy#ephemeral'"))
        self.assertRegex(self.refused("--topic payments"), "has no topic payments.*--until")
        self.publish()
        self.ask("topic delete orders --yes")
        self.assertIn("IDS_IN_USE", self.refused("--topic invoices --as orders"))
        self.ask("restore --from backups --data-path other", code=2)

    def test_a_topic_without_a_channel_is_paused_itself(self):
        self.post("/pub?topic=waiting", "early", 0)
        self.ask("backup --to backups")
        said = self.ask("restore --from backups --topic waiting --as copy --paused").stdout
        self.assertIn("nsquorum topic unpause copy", said)
        self.until_equal(lambda: [row["topic"] for row in self.rows("topic list") if row["paused"]], ["copy"])
        self.ask("topic unpause copy")
        self.assertIn("early", self.ask("tail copy --channel late -n 1 --consume").stdout)

    def test_a_topic_that_was_paused_in_the_backup_says_so(self):
        self.ask("topic pause invoices")
        self.ask("backup --to later")
        said = self.ask("restore --from later --topic invoices --as copy --paused").stdout
        self.assertIn("nsquorum topic unpause copy", said)

    def test_an_export_of_a_restored_topic_names_the_gap(self):
        self.ask("export invoices --to export")
        self.ask("topic delete invoices --yes")
        self.ask("restore --from backups --topic invoices")
        self.assertIn("--accept-gap", self.ask("export invoices --to export", code=1).stderr)

    def test_a_damaged_short_or_long_upload_leaves_nothing_behind(self):
        record = struct.pack("<II", 5, 0) + b"hello"
        self.assertEqual(self.begin(2**62)["code"], "DISK_FULL")
        for length, part, cause in [
            (len(record), record, "checksum"),
            (len(record) - 1, record, "longer than"),
            (8, struct.pack("<II", 2**31, 0), "claims to have"),
        ]:
            upload = self.begin(length)["upload"]
            answer = self.step(f"/part?upload={upload}&offset=0", part)
            self.assertEqual(answer["code"], "INVALID_UPLOAD")
            self.assertIn(cause, answer["text"])
            self.assertEqual(self.finish(upload)["code"], "UPLOAD_NOT_FOUND")
        upload = self.begin(len(record))["upload"]
        self.assertEqual(self.step(f"/part?upload={upload}&offset=0", bytes(2**20 + 1))["code"], "BODY_TOO_BIG")
        self.assertEqual(self.step(f"/part?upload={upload}&offset=0", record[:9])["status"], 200)
        self.assertIn("only 9 of 13 bytes", self.finish(upload)["text"])
        self.assertNotIn("copy", [topic["name"] for topic in self.status()["topics"]])
        self.ask("restore --from backups --topic invoices --as copy")
        self.assertEqual(self.state("copy"), self.state())
        self.stop(0)
        report = json.loads(self.nsquorum("verify node0 --json").stdout)
        names = [group["name"] for group in report["groups"] if group["name"]]
        self.assertEqual(sorted(names), ["audit", "copy", "invoices"])
        self.assertEqual(len(report["groups"]), 4)
