"""Two teams on one cluster, and what operators and auditors see of them."""

import contextlib
import hashlib
import http.client
import json
import ssl

from harness import nsq_tcp
from harness.processes import PATIENCE_S, Server
from harness.waiting import until
from libraries import FIRST, LIBRARIES

from fixture import ACCOUNTS, CERTIFICATE, NODES, NodesTest

TEAMS = {"billing": "invoices", "shop": "orders"}
TOPICS = "".join(f"[topics.{topic}.channels.work]\nmax_attempts = 1\n" for topic in TEAMS.values())
COUNT = 50


class Accounts(NodesTest):
    def setUp(self):
        super().setUp()
        for team, topic in TEAMS.items():
            self.account(team, f"--publish {topic} --consume {topic}/* --read {topic} --operate {topic}")

    def stock(self, library, mode, topic, login):
        arguments = f"{mode} --topic {topic} --channel work --out {mode}.out --count {COUNT} --seed 1 {login}"
        arguments += " --transport tls --tls-root-ca-file cert.pem --msg-timeout-ms 60000"
        command = [*LIBRARIES[library].command, *arguments.split()]
        return self.kill_at_end(Server(f"the {library} {mode}", command, self.folder / "clients.log", **self.options))

    def records(self, process, mode):
        self.assertEqual(process.wait(PATIENCE_S), 0, self.read("clients.log"))
        return [json.loads(line) for line in self.read(f"{mode}.out").splitlines()]

    def kill_a_message(self, team):
        self.ask(f"pub {TEAMS[team]} poison", team)
        with self.connect(team) as client:
            client.ok(f"SUB {TEAMS[team]} work".encode())
            client.command(b"RDY 1")
            client.command(b"REQ %s 0" % client.message()[0])
            self.until_equal(lambda: len(self.rows(f"dead list {TEAMS[team]} work", who=team)), 1)

    def test_stock_clients_do_their_own_teams_work_over_tls(self):
        self.write_certificate()
        fingerprint = hashlib.sha256(ssl.PEM_cert_to_DER_cert(self.read("cert.pem"))).hexdigest()
        self.lines["certificate"] = f"depot team {fingerprint} publish=orders consume=orders/work"
        self.write_tokens()
        # A node that asks for certificates serves no client without one.
        verifying = "--tls-client-auth-policy require-verify --tls-root-ca-file cert.pem"
        self.start_cluster(f"{ACCOUNTS} {CERTIFICATE} --tls-required tcp-https", own=("", "", verifying))
        self.apply(TOPICS)
        runs = [(one, TEAMS[team], node, self.tokens[team]) for one in FIRST for node, team in enumerate(TEAMS)]
        for library, own, node, secret in [*runs, ("go", "orders", 2, f"unused {CERTIFICATE}")]:
            with self.subTest(library=library, topic=own, node=node):
                self.check_stock(library, own, f"--nsqd-tcp-address {self.address(node, 'tcp')} --auth-secret={secret}")

    def check_stock(self, library, own, login):
        sent = self.records(self.stock(library, "producer", own, login), "producer")
        self.assertEqual([record["outcome"] for record in sent], ["OK"] * COUNT)
        consumer = self.stock(library, "consumer", own, login)
        self.until_equal(lambda: self.rows(f"peek {own} work"), [])
        consumer.terminate()
        self.assertEqual({one.get("sum") for one in self.records(consumer, "consumer")}, {one["sum"] for one in sent})

        (other,) = set(TEAMS.values()) - {own}
        self.check_refused(f"PUB {other}", library, "producer", other, f"{login} --count 1")
        self.check_refused(f"SUB {other} work", library, "consumer", other, login)
        self.assertEqual(self.rows(f"peek {other} work"), [])

    def check_refused(self, command, *client):
        """Each library reports a refusal in its own way, so this asks the audit trail."""
        before = self.audit("").count(command)
        process = self.stock(*client)
        process.may_exit = True
        self.until_equal(lambda: self.audit("").count(command) > before, True)
        process.kill()
        process.wait()

    def test_commands_work_on_a_teams_own_topic_and_name_the_missing_right_on_the_others(self):
        self.start_cluster(ACCOUNTS)
        self.apply(TOPICS)
        for (team, topic), stranger in zip(TEAMS.items(), reversed(TEAMS), strict=True):
            self.kill_a_message(team)
            self.write("own.toml", f"[topics.{topic}.channels.more]")
            self.until_equal(lambda team=team: [row["topic"] for row in self.rows("topic list", who=team)], [topic])
            for listing in ("status", "topic list", "channel list", "client list", "topic export", "top"):
                self.assertNotIn(topic, self.ask(listing, stranger).stdout)
            refusal = self.ask(f"topic show {topic}", stranger, 1, code=1).stderr
            self.assertIn(f"no right on the topic {topic}", refusal)
            self.ask(f"topic show {topic}", team, 1)
            for command, right in (
                ("pub {} hello", "publish"),
                ("peek {}", "read"),
                ("dead list {} work", "read"),
                ("dead redrive {} work --yes", "operate"),
                ("tail {} --channel work -n 2 --consume", r"\w+"),
                ("apply own.toml", r"\w+"),
                ("topic set {} keep=1h", "operate"),
                ("channel empty {} work --yes", "operate"),
                ("topic delete {} --yes", "operate"),
            ):
                with self.subTest(command, team=team):
                    self.assertRegex(self.ask(command.format(topic), stranger, 1, code=1).stderr, f"{right}={topic}")
                    self.ask(command.format(topic), team, 1)
            self.ask("backup --to backups", team, code=1)

    def test_the_audit_trail_has_sign_ins_dead_letters_and_disconnects_and_filters_them(self):
        self.account("repair", "--consume invoices/work.dead")
        self.start_cluster(ACCOUNTS)
        self.apply(TOPICS)
        self.kill_a_message("billing")
        by_glob, by_name = self.connect("billing"), self.connect("repair", node=1)
        by_glob.command(b"SUB invoices work.dead")
        self.assertIn(b"consume=invoices/work.dead", by_glob.frame()[1])
        by_name.ok(b"SUB invoices work.dead")
        self.until_equal(lambda: self.audit("--who repair"), ["SUB invoices work.dead"])

        address = f"127.0.0.1:{by_name.socket.getsockname()[1]}"
        self.until_equal(lambda: address in self.ask("client list --json").stdout, True)
        self.ask(f"client disconnect {address} --yes", "billing", code=1)
        self.ask(f"client disconnect {address} --yes")
        self.assert_closes(by_name)
        self.assertIn(address, self.audit("--who ops --changes")[0])

        with contextlib.closing(http.client.HTTPConnection(self.address(0), timeout=PATIENCE_S)) as browser:
            browser.request("POST", "/api/v1/sign-in", '{"token":"mistyped"}', {"Content-Type": "application/json"})
            self.assertEqual(browser.getresponse().status, 401)
        with nsq_tcp.Client(self.port(0)) as client:
            client.command(b"AUTH", b"mistyped")
            self.assertEqual(client.frame()[0], nsq_tcp.ERROR)
        self.until_equal(lambda: {"AUTH", "/api/v1/sign-in"} - {row["path"] for row in self.rows("audit")}, set())
        self.assertNotIn("mistyped", self.ask("audit --json").stdout)

        self.ask("peek orders", "shop")
        self.ask("topic pause orders", "shop")
        self.until_equal(lambda: [row["status"] for row in self.rows("audit --who shop --changes")], [200])
        change, read = self.audit("--who shop")
        self.assertEqual(self.audit("--who shop --changes"), [change])
        self.assertEqual(self.audit("--who shop --since 1h"), [change, read])
        self.assertEqual(self.audit("--until 1h") + self.audit("--since 2200-01-01"), [])
        self.assertEqual({row["topic"] for row in self.rows("audit orders")}, {"orders"})
        self.ask("audit invoices", "shop", code=1)

        self.ask("find nowhere", "shop", code=None)
        self.assertIn("nowhere", self.audit("orders --who shop")[0])
        self.assertEqual(self.audit("invoices --who shop"), [])
        with contextlib.closing(http.client.HTTPConnection(self.address(0), timeout=PATIENCE_S)) as producer:
            for path in ["/pub?topic=typo"] * 25 + ["/topic/delete?topic=invoices"]:
                producer.request("POST", path, "x", {"Authorization": f"Bearer {self.read('shop.token').strip()}"})
                self.assertIn(b"MISSING_RIGHT", producer.getresponse().read())
        self.assertEqual(self.audit("invoices --who shop"), ["POST /topic/delete?topic=invoices"])

    def test_doctor_finds_open_access_and_token_files_that_differ(self):
        def findings():
            found = [row["check"] for row in self.rows("doctor", code=None) if row["level"] != "ok"]
            return sorted(check for check in found if check in ("open_access", "tokens"))

        self.write("stale", self.lines["ops"])
        open_node = "--admin-tokens-file stale --audit-topic audit --require-accounts=false --client-networks all"
        self.start_cluster("", own=(ACCOUNTS, ACCOUNTS, open_node))
        self.until_equal(findings, ["open_access", "tokens"])
        self.write_tokens("stale")
        self.until_equal(findings, ["open_access"])


class MissingFile(NodesTest):
    def test_a_node_that_admits_nobody_is_not_ready_and_costs_no_attempt(self):
        self.start_cluster("--admin-tokens-file tokens --require-accounts --msg-timeout 10s")
        self.ask("channel set payments bank max_attempts=1")
        # One of these nodes leads the topic, and the other two pass their consumers' leases on.
        workers = [self.connect("ops", node) for node in NODES]
        for worker in workers:
            worker.ok(b"SUB payments bank")
            worker.command(b"RDY 1")
            self.ask("pub payments once")
            worker.message()

        (self.folder / "tokens").unlink()
        for node, worker in enumerate(workers):
            self.assert_closes(worker)
            self.assertEqual(self.request("GET /ready", node=node).status, 503)
        self.write_tokens()
        self.until_healthy()

        worker = self.connect("ops")
        worker.ok(b"SUB payments bank")
        worker.command(b"RDY 3")
        self.assertEqual(len({worker.message()[0] for _ in NODES}), len(NODES))

    def test_a_lease_over_http_costs_no_attempt_either(self):
        self.start_alone("--admin-tokens-file tokens --require-accounts --msg-timeout 6s")
        self.ask("channel set payments bank max_attempts=1 http_receive=on")
        self.ask("pub payments once")

        def attempts():
            answer = self.request("POST /receive?topic=payments&channel=bank", "ops")
            return [message["attempts"] for message in answer.json()["messages"]] if answer.status == 200 else []

        self.assertEqual(attempts(), [1])
        (self.folder / "tokens").unlink()
        self.until_equal(lambda: self.request("GET /ready").status, 503)
        until(lambda: "could not start again" in self.read("node0.log"), "the node has looked at itself")
        self.write_tokens()
        self.until_equal(attempts, [1])


class Advice(NodesTest):
    def advice(self, who="ops"):
        return [found["text"] for found in self.rows("status", who=who)[0]["advice"]]

    def test_operators_learn_which_account_may_not_publish(self):
        self.account("shop", "--publish orders")
        self.account("ads", "--publish ads")
        self.start_alone("--admin-tokens-file tokens --require-accounts")
        self.assertEqual(self.request("POST /pub?topic=strangers", body="x").status, 401)
        self.assertEqual(self.request("POST /pub?topic=invoices", "shop", "x").status, 401)
        client = self.connect("ads")
        client.command(b"PUB orders", b"x")
        self.assert_closes(client)
        refused = [f"publishes of the account {which} are refused" for which in ("ads to orders", "shop to invoices")]
        self.until_equal(self.advice, refused)
        self.ask("status --strict")
        self.assertEqual(self.advice("ads"), [])

    def test_operators_learn_who_uses_up_a_shared_limit(self):
        self.account("ads", "--publish ads.* --create ads.*")
        self.start_alone("--admin-tokens-file tokens --require-accounts=false --max-topics 5")
        for topic in ("shop", "ads.1", "ads.2", "ads.3"):
            self.ask(f"topic create {topic}")
        self.until_equal(self.advice, ["the cluster has 4 of 5 topics; the largest user is ads.*, with 3 topics"])
        self.ask("status --strict")
        self.assertEqual(self.advice("ads"), [])

    def test_a_key_rule_that_looks_like_two_is_named(self):
        self.start_alone("")
        self.assertIn("put a comma", self.apply('[topics.invoices]\ndedup_key = "json:/a;json:/b"').stderr)
        self.until_equal(self.advice, ["the key rule json:/a;json:/b of invoices looks like two rules"])


class FullDisk(NodesTest):
    def test_the_rescue_works_from_the_reserve(self):
        self.account("ads", "--publish ads --create ads --operate ads")
        self.start_alone(ACCOUNTS)
        self.assertEqual(self.request("POST /pub?topic=ads", "ads", "x").status, 200)
        self.stop(0)
        self.start(0, f"{ACCOUNTS} --disk-refuse-publishes-below 1000000GiB")
        until(lambda: self.ask("topic show ads", code=None).returncode == 0, "the node has started")
        self.assertIn("DISK_FULL", self.request("POST /pub?topic=ads", "ads", "x").text)
        self.ask("backup --to backups")
        self.ask("topic delete ads --yes", who="ads")
        self.assertIn("delete", " ".join(self.audit("ads --changes")))
