"""A cluster remembers its guards, and says what a restore or a removal gives up."""

import shutil
import signal

from harness import nsq_tcp

from fixture import NODES, NodesTest

TOKENS = "--admin-tokens-file tokens"
PINNED = f"{TOKENS} --require-accounts"
REFUSAL = "--require-accounts=true"


class StatusTest(NodesTest):
    def advice(self, code):
        return [advice["text"] for advice in self.status()["advice"] if advice["code"] == code]

    def kill_all(self):
        for process in self.processes.values():
            process.stop(signal.SIGKILL)
        self.processes.clear()


class Pins(StatusTest):
    def until_pinned(self, is_pinned=True):
        self.until_equal(lambda: "require-accounts" in self.status().get("pins", {}), is_pinned)

    def until_refused(self, node):
        def refusal():
            return self.request("POST /pub?topic=t&wait=false", body="x", node=node).text

        self.until_equal(lambda: REFUSAL in self.read(f"node{node}.log"), True)
        self.until_equal(lambda: REFUSAL in refusal(), True)
        self.assertEqual(self.request("GET /ready?wait=false", node=node).status, 503)

    def test_a_weaker_node_serves_nobody_and_the_others_say_so(self):
        self.start_cluster(f"{PINNED} --erase-within 7d")
        self.until_pinned()
        for topic in "abc":
            self.ask(f"topic create {topic}")
        self.until_equal(lambda: "erased within" in self.ask("topic show a").stdout, True)
        weaker = self.status(2)["asked"]["node"]
        self.stop(2)
        self.start_member(2, TOKENS)
        self.until_refused(2)
        with self.assertRaises((nsq_tcp.Closed, ConnectionError)), nsq_tcp.Client(self.port(2)) as client:
            client.command(b"PUB t", b"x")
            client.frame()
        self.until_equal(lambda: any("does not serve" in line for line in self.status()["problems"]), True)
        self.assertEqual(self.status()["state"], "degraded")
        self.assertEqual(self.request("POST /pub?topic=t", "ops", "x").status, 200)
        self.assertNotIn("erased within", self.ask("topic show a").stdout)
        self.until_equal(lambda: any(topic["leader"] == weaker for topic in self.status()["topics"]), False)
        self.stop(1)
        self.start_member(1, TOKENS)
        self.until_refused(1)
        self.until_equal(lambda: self.ask(f"node check {weaker}", code=None).returncode, 0)
        for node in (2, 1):
            self.stop(node)
            self.start_member(node, f"{PINNED} --erase-within 7d")
        self.until_healthy()

    def pins(self):
        return self.status().get("pins", {})

    def test_limits_are_pinned_only_by_the_written_flag_and_stay_until_they_are_unpinned(self):
        self.start_alone(f"{PINNED} --max-msg-size 4MiB")
        self.until_pinned()
        self.assertEqual(list(self.pins()), ["require-accounts"])
        self.stop(0)
        self.start_alone(f"{PINNED} --max-msg-size 2MiB --pin-settings")
        self.until_equal(lambda: "max-msg-size" in self.pins(), True)
        stored = self.pins()
        self.stop(0)

        # A new pin shows that the node has looked at its settings.
        self.start_alone(f"{PINNED} --max-msg-size 4MiB --erase-within 7d")
        self.until_equal(lambda: "erase-within" in self.pins(), True)
        self.assertEqual({name: self.pins()[name] for name in stored}, stored)
        self.stop(0)
        self.start(0, f"{PINNED} --erase-within 7d")
        self.until_equal(lambda: "--unpin max-msg-size" in self.read("node0.log"), True)
        self.assertEqual(self.request("GET /ready?wait=false").status, 503)
        self.stop(0)
        self.start_alone(f"{PINNED} --erase-within 7d --unpin max-msg-size")
        self.until_equal(lambda: "max-msg-size" in self.pins(), False)
        self.assertIn("require-accounts", self.pins())

    def test_a_node_may_drop_its_accounts_if_pins_were_turned_off(self):
        self.start_alone(f"{PINNED} --pin-settings=false")
        self.ask("pub invoices one")
        self.stop(0)
        self.start_alone(TOKENS)
        self.assertEqual(self.request("POST /pub?topic=invoices", body="x").status, 200)

    def test_guards_are_pinned_under_a_hold_too(self):
        self.start_alone(f"{PINNED} --hold-feature-level 17")
        self.until_pinned()

    def test_one_unpin_restores_service_when_all_nodes_are_weaker(self):
        self.start_cluster(PINNED)
        self.until_pinned()
        self.assertEqual(self.request("POST /pub?topic=t", "ops", "x").status, 200)
        self.kill_all()
        for node in NODES:
            self.start_member(node, TOKENS)
        for node in NODES:
            self.until_refused(node)
        self.stop(1)
        self.start_member(1, f"{TOKENS} --unpin require-accounts")
        self.until_healthy()
        self.until_pinned(False)
        self.assertEqual(len(self.advice("unpinned")), 1)
        self.assertEqual([self.request("POST /pub?topic=t", body="x", node=node).status for node in NODES], [200] * 3)

    def test_a_newcomer_without_the_key_gets_no_message(self):
        self.start_cluster(f"{PINNED} --encryption-key-file key")
        self.until_pinned()
        members = {node["id"] for node in self.status()["nodes"]}
        self.stop(2)
        shutil.rmtree(self.folder / "node2")
        self.start_member(2, PINNED)
        self.until_equal(lambda: "--unpin encryption-key-file" in self.read("node2.log"), True)
        self.assertEqual({node["id"] for node in self.status()["nodes"]}, members)

    def test_an_edited_file_that_a_pin_would_refuse_is_a_problem(self):
        self.write("node.toml", 'erase_within = "7d"\n')
        self.start_alone(f"{PINNED} --config node.toml")
        self.until_pinned()
        self.write("node.toml", 'erase_within = "8d"\n')
        self.until_equal(lambda: [problem["code"] for problem in self.status()["details"]], ["next_start_fails"])

    def test_a_restored_node_serves_with_the_lines_that_restore_prints(self):
        self.start_alone(f"{PINNED} --pin-settings --erase-within 7d --max-msg-size 4MiB")
        self.until_pinned()
        self.ask("backup --to vault")
        self.stop(0)
        said = self.nsquorum("restore --from vault --data-path restored").stdout
        self.start(0, TOKENS, "restored")
        self.until_equal(lambda: "--unpin erase-within,max-msg-size," in self.read("node0.log"), True)
        self.stop(0)
        self.write("node.toml", "\n".join(line for line in said.splitlines() if " = " in line))
        self.start_alone(f"{TOKENS} --config node.toml", "restored")


class Losses(StatusTest):
    def test_a_drill_says_so_until_its_backup_is_restored_as_a_real_cluster(self):
        self.start_alone(TOKENS)
        for step, (flag, count) in enumerate([("--drill", 1), ("", 0)]):
            self.ask(f"backup --to vault{step}")
            self.stop(0)
            self.nsquorum(f"restore --from vault{step} --data-path restored{step} {flag}")
            left_over = self.folder / f"restored{step}/nsquorum-download"
            (left_over / "1").mkdir(parents=True)
            self.start_alone(TOKENS, f"restored{step}")
            self.assertEqual(len(self.advice("drill")), count)
            self.until_equal(left_over.exists, False)

    def test_a_topic_that_a_recovery_lacks_is_named_until_an_operator_dismisses_that(self):
        self.account("team", "--operate invoices")
        self.account("other", "--operate orders")
        self.start_cluster(f"{TOKENS} --replication-factor 1")
        self.ask("topic create invoices")
        [topic] = self.status()["topics"]
        left = next(node for node in NODES if self.status(node)["asked"]["node"] != topic["replicas"][0]["node"])
        self.until_equal(lambda: len(self.status(left)["topics"]), 1)
        self.ask("topic create later", node=left)
        self.kill_all()
        self.nsquorum(f"recover --data-path node{left} --into recovered --yes", code=3)
        self.nsquorum(f"recover --data-path node{left} --into accepted --yes --accept-partial")
        self.start_alone(TOKENS, "recovered")

        def is_named(who):
            [status] = self.rows("status", who=who)
            return any(advice["subject"]["topic"] == "invoices" for advice in status["advice"])

        self.assertEqual([is_named(who) for who in ("ops", "team", "other")], [True, True, False])
        self.ask("topic dismiss-loss invoices", who="team", code=1)
        self.ask("topic dismiss-loss invoices")
        self.until_equal(lambda: is_named("ops"), False)
        self.ask("topic dismiss-loss invoices", code=1)

    def test_the_removal_of_the_last_holder_of_the_level_is_announced(self):
        self.start_cluster(TOKENS, own=("", "", "--hold-feature-level 17"))
        holder = self.status(2)["asked"]["node"]
        other = self.status(1)["asked"]["node"]
        self.assertNotIn("way back", self.ask(f"node remove {other} --dry-run").stdout)
        self.assertIn("way back", self.ask(f"node remove {holder} --dry-run").stdout)
        self.stop(2)
        self.until_equal(lambda: any("do not answer" in text for text in self.advice("level_held")), True)
