"""An operator's slips on real nodes: files that a clean-up deletes, and disks that are set back to snapshots."""

import base64
import json
import re
import shutil
import signal
import subprocess

from harness.waiting import attempts, until

from fixture import NODES, NodesTest

# A node looks at its files every second, and tries its next start every few seconds.
NOTICE_S = 12


class InvoicesTest(NodesTest):
    def publish(self, word, node=0):
        bodies = [f"{word} {number}" for number in range(50)]
        self.assertEqual(self.request("POST /mpub?topic=invoices", body="\n".join(bodies), node=node).status, 200)
        return bodies

    def bodies(self, node=0):
        rows = self.rows("peek invoices billing --count 1000", node=node)
        return [base64.b64decode(row["body"]).decode() for row in rows]

    def status(self, node=0):
        return json.loads(self.ask("status --json", node=node, code=None).stdout or "{}")

    def kill(self, node):
        self.processes.pop(node).stop(signal.SIGKILL)


class DeletedFiles(InvoicesTest):
    def files_by_kind(self, data):
        kinds = {}
        for path in (self.folder / data).rglob("*"):
            if path.is_file():
                kind = re.sub(r"\d+", "N", str(path.relative_to(self.folder / data)))
                kinds.setdefault(kind, []).append(path)
        return kinds

    def start_filled(self, data):
        """With messages in a table and in the write-ahead log."""
        self.start_alone("", data)
        self.ask("channel set invoices billing max_attempts=5")
        stored = self.publish("flushed")
        self.ask(f"backup --to {data}-backups")
        stored += self.publish("logged")
        until(lambda: "graveyard/N.sst.N" in self.files_by_kind(data), "the table has its second name")
        return stored

    def names_damage(self, data, kind):
        """Returns early once the files are back."""
        for _ in attempts(NOTICE_S):
            if any(found["code"] == "next_start_fails" for found in self.status()["details"]):
                return True
            if kind in self.files_by_kind(data):
                return False
        return False

    def test_each_kind_of_file_costs_nothing_or_is_named_before_the_next_start(self):
        self.start_filled("survey")
        kinds = sorted(self.files_by_kind("survey"))
        self.kill(0)
        self.assertLessEqual({"db/N.log", "db/N.sst", "db/MANIFEST-N", "db/CURRENT", "nsquorum.json"}, set(kinds))
        for number, kind in enumerate(kinds):
            with self.subTest(kind):
                data = f"data{number}"
                stored = self.start_filled(data)
                for path in self.files_by_kind(data).get(kind, []):
                    path.unlink(missing_ok=True)
                stored += self.publish("later")
                is_named = self.names_damage(data, kind)
                self.kill(0)
                print(f"{kind}: {'named by status' if is_named else 'restarting'}", flush=True)
                if not is_named:
                    self.start_alone("", data)
                    self.assertEqual(self.bodies(), stored)
                    self.kill(0)


class StaleMajority(InvoicesTest):
    def setUp(self):
        """Two nodes are set back to snapshots, and only the witness has the later invoices."""
        super().setUp()
        self.start_cluster("")
        self.ask("channel set invoices billing max_attempts=5")
        self.early = self.publish("monday")
        self.until_healthy()
        self.witness, *self.stale = NODES
        self.witness_id = self.request("GET /api/v1/overview").json()["answered_by"]["id"]
        for node in self.stale:
            self.processes[node].send_signal(signal.SIGSTOP)
            subprocess.run(["cp", "-a", f"node{node}", f"snapshot{node}"], cwd=self.folder, check=True)
            self.processes[node].send_signal(signal.SIGCONT)
        self.until_healthy()
        self.late = self.publish("tuesday") + self.publish("wednesday")
        self.until_equal(self.has_committed_everywhere, True)
        for node in NODES:
            self.kill(node)
        for node in self.stale:
            shutil.rmtree(self.folder / f"node{node}")
            (self.folder / f"snapshot{node}").rename(self.folder / f"node{node}")
            self.start_member(node, "")
        self.until_equal(lambda: self.ask("peek invoices billing", node=self.stale[0], code=None).returncode, 0)
        self.start_member(self.witness, "")
        self.until_stopped()
        self.stop(self.witness)
        self.start_member(self.witness, "")
        self.until_stopped()

    def has_committed_everywhere(self):
        """A change of the metadata and of the topic follows the invoices, so every replica learns of their commit."""
        self.ask("channel pause invoices billing")
        self.ask("channel unpause invoices billing")
        return all(replica["lag_entries"] == 0 for replica in self.status()["topics"][0]["replicas"])

    def until_stopped(self):
        asked = self.stale[0]
        until(lambda: "that the leader lacks" in self.ask("status", node=asked, code=None).stdout, "status names it")
        self.until_equal(lambda: self.request("POST /pub?topic=invoices", body="x", node=asked).status, 503)

    def test_recover_keeps_the_messages(self):
        for node in NODES:
            self.stop(node)
        self.nsquorum(f"recover --data-path node{self.witness} --yes")
        self.start_alone("")
        self.assertEqual(self.bodies(), self.early + self.late)

    def test_removing_the_witness_gives_them_up_and_the_topic_goes_on(self):
        asked = self.stale[0]
        remove = f"node remove {self.witness_id} --yes"
        self.assertIn("stop the node first", self.ask(remove, node=asked, code=1).stderr)
        self.assertIn("is stopped", self.ask("topic delete invoices --yes", node=asked, code=1).stderr)
        backup = self.ask("backup --to backups --json", node=asked, code=3)
        self.assertEqual(json.loads(backup.stdout)["incomplete_topics"], ["invoices"], backup)
        self.stop(self.witness)
        self.until_equal(lambda: self.ask(remove, node=asked, code=None).returncode, 0)
        self.until_equal(lambda: self.request("POST /pub?topic=invoices", body="new", node=asked).status, 200)
        self.assertEqual(self.bodies(asked)[-1], "new")
