"""Tokens, secrets and keys change under load, and encrypted data stay unreadable and restorable."""

import json
import os
import shutil

from fixture import ACCOUNTS, NODES, NodesTest
from load import KEY_RULES, PLANTED, Load, body

KEY, NEW_KEY, BOTH_KEYS = (f"--encryption-key-file {name}" for name in ("key", "new-key", "both-keys"))
DAMAGED = 72


class Secrets(NodesTest):
    def files(self, folder):
        return {path: path.read_bytes() for path in (self.folder / folder).rglob("*") if path.is_file()}

    def readable(self, folder):
        """The planted fields that stand in clear text there. No node may be running in the folder."""
        contents = self.files(folder).values()
        self.assertTrue(contents)
        return {field for field, marker in PLANTED.items() if any(marker.encode() in data for data in contents)}

    def create(self, topic="invoices", **options):
        self.ask(f"topic set {topic} {KEY_RULES}", **options)
        self.ask(f"channel create {topic} billing", **options)

    def is_duplicate(self, name, topic="invoices"):
        return self.rows(f"pub {topic} '{body(name)}'")[0]["duplicate"]

    def fingerprints(self):
        return {node.get("encryption_key") for node in self.status()["nodes"]}

    def common_fingerprint(self):
        # A node is healthy before its first report has reached the others.
        self.until_equal(lambda: [found is not None for found in self.fingerprints()], [True])
        (fingerprint,) = self.fingerprints()
        return fingerprint

    def roll(self, load, flags, secret="secret", empty=False):
        for node in NODES:
            load.until_progress()
            self.stop(node)
            if empty:
                self.assertEqual(self.readable(f"node{node}"), set(PLANTED))
                shutil.rmtree(self.folder / f"node{node}")
            self.start_member(node, flags, secret)
            self.until_healthy()

    def assert_backup_hides_and_restores(self, key, pinned=""):
        self.ask("backup --to backups")
        for node in NODES:
            self.stop(node)
        self.nsquorum(f"restore --from backups --data-path restored {key}")
        self.assertEqual(self.readable("."), set())
        self.start_alone(f"{key} {pinned}", "restored")
        self.assertEqual([self.is_duplicate(name) for name in ("0-0", "unseen")], [True, False])

    def test_a_restore_encrypts_anew_only_while_the_key_file_has_several_keys(self):
        self.start_alone(KEY)
        self.create()
        self.assertFalse(self.is_duplicate("first"))
        self.ask("backup --to backups")
        self.stop(0)
        for data, key, is_copy in (("same", KEY, True), ("changed", BOTH_KEYS, False)):
            said = self.nsquorum(f"restore --from backups --data-path {data} {key}").stdout
            self.assertEqual("Everything is copied" in said, is_copy, said)
            self.start_alone(key, data)
            self.assertTrue(self.is_duplicate("first"))
            self.stop(0)

    def test_a_token_the_secret_and_the_key_change_under_load(self):
        rights = "--publish invoices --consume invoices/billing"
        self.account("shop", rights)
        self.start_cluster(f"{ACCOUNTS} {KEY}")
        self.create()
        old_fingerprint = self.common_fingerprint()
        with Load(self, self.tokens["shop"]) as load:
            load.until_progress()
            self.account("shop", rights, label="next")
            self.until_equal(lambda: {self.ask("topic list", "next", n, code=None).returncode for n in NODES}, {0})
            old, new = ([self.connect(who, node) for node in NODES] for who in ("shop", "next"))
            load.token = self.tokens["next"]
            del self.lines["shop"]
            self.write_tokens()
            for node in NODES:
                self.assert_closes(old[node])
                self.ask("topic list", "shop", node, code=1)
                new[node].ok(b"PUB invoices", body("next").encode())
                new[node].close()

            self.roll(load, f"{ACCOUNTS} {KEY} --cluster-other-secret-file new-secret")
            self.roll(load, f"{ACCOUNTS} {BOTH_KEYS} --cluster-other-secret-file secret", "new-secret")
            self.roll(load, f"{ACCOUNTS} {NEW_KEY}", "new-secret")
        new_fingerprint = self.common_fingerprint()
        self.assertNotEqual(new_fingerprint, old_fingerprint)
        self.assert_backup_hides_and_restores(NEW_KEY, pinned=ACCOUNTS)

        before = self.files("node1")
        for wrong in (KEY, ""):
            self.assertIn(new_fingerprint, self.nsquorum(f"{self.serve_command(1)} {wrong}", code=1).stderr)
        self.assertTrue(self.files("node1") == before, "a refused start has changed the directory")

    def test_a_plain_cluster_becomes_an_encrypted_one_under_load(self):
        first = os.environ["NSQUORUM_OTHER_BINARY"]
        self.start_cluster("", binary=first)
        self.create(binary=first)
        self.ask("channel create invoices unread", binary=first)
        with Load(self) as load:
            if first != os.environ["NSQUORUM_BIN"]:
                self.roll(load, "")
            self.roll(load, KEY, empty=True)
        self.assert_backup_hides_and_restores(KEY)
        self.assertIn(body("0-0"), self.ask(f"tail invoices unread --consume -n {sum(load.acknowledged)}").stdout)

    def test_differently_keyed_and_plain_nodes_have_equal_digests_and_one_backup(self):
        self.start_cluster("", own=(KEY, NEW_KEY, ""))
        # Each node gets a topic of its own, so that the backup needs all of them.
        ids = [node["id"] for node in self.rows("status")[0]["nodes"]]
        topics = ["invoices", *(f"only-{node}" for node in ids)]
        for topic in topics:
            self.create(topic)
            self.assertFalse(self.is_duplicate("first", topic))
        for node in ids:
            self.keep_only_on(f"only-{node}", node)
        self.until_healthy()
        backup = self.rows(f"backup --to backups {BOTH_KEYS}")[0]["path"]
        self.assertCountEqual([self.readable(f"{backup}/{node}") for node in ids], [set(), set(), set(PLANTED)])
        self.until_equal(lambda: {replica["lag_entries"] for replica in self.replicas("invoices")}, {0})
        # A node that stops in order hands its topics over, and the others then write further entries.
        for process in self.processes.values():
            process.kill()
        digests = []
        for node in NODES:
            self.processes.pop(node).wait()
            groups = json.loads(self.nsquorum(f"verify node{node} {BOTH_KEYS} --json").stdout)["groups"]
            digests += [group["topic"]["digest"] for group in groups if group["name"] == "invoices"]
        self.assertEqual(digests, [digests[0]] * 3)

        self.nsquorum(f"restore --from backups --data-path restored {KEY}", code=1)
        self.nsquorum(f"restore --from backups --data-path restored {BOTH_KEYS}")
        self.assertEqual(self.readable("restored"), set())
        self.start_alone(NEW_KEY, "restored")
        self.assertEqual([topic for topic in topics if self.is_duplicate("first", topic)], topics)

    def replicas(self, name):
        return next(topic["replicas"] for topic in self.status()["topics"] if topic["name"] == name)

    def keep_only_on(self, topic, node):
        self.ask(f"topic replicas {topic} 1 --yes")
        self.until_equal(lambda: len(self.replicas(topic)), 1)
        if (present := self.replicas(topic)[0]["node"]) != node:
            self.move(topic, present, node)

    def test_recover_into_encrypts_and_decrypts_and_verify_needs_no_key(self):
        self.start_alone("")
        self.create()
        self.assertFalse(self.is_duplicate("first"))
        self.stop(0)
        self.nsquorum(f"{self.serve_command(0)} {KEY}", code=1)
        self.nsquorum(f"recover --data-path node0 --into node0/within {KEY} --yes", code=1)
        (self.folder / "encrypted").mkdir()
        self.write("encrypted/nsquorum.json.tmp", "left by a kill")
        self.nsquorum(f"recover --data-path node0 --into encrypted {KEY} --yes")
        self.nsquorum(f"recover --data-path encrypted --into plain {KEY} --unencrypted --yes")
        for data, flags, readable in (("encrypted", KEY, set()), ("plain", "", set(PLANTED))):
            self.assertEqual(self.readable(data), readable)
            self.start_alone(flags, data)
            self.assertTrue(self.is_duplicate("first"))
            self.assertEqual(self.ask("tail invoices billing --consume -n 1").stdout.strip(), body("first"))
            self.stop(0)

        self.nsquorum(f"verify encrypted {KEY}")
        self.nsquorum(f"verify encrypted {NEW_KEY}", code=1)
        self.nsquorum("verify encrypted", code=3)
        table = min(self.folder.glob("encrypted/db/*.sst"))
        data = bytearray(table.read_bytes())
        data[10] ^= 1
        table.write_bytes(data)
        self.nsquorum("verify encrypted", code=DAMAGED)
