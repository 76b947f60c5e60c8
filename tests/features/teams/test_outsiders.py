"""What a node asks of other machines and of tokens, and where a command sends its token."""

import contextlib
import json
import socket

from harness import nsq_tcp

from fixture import NodesTest
from machines import HTTP, LOOKUP_HTTP, LOOPBACK, PEER, SMALL_NODE, TCP, MachinesTest, TcpClient

OPTIONAL_ACCOUNTS = "--admin-tokens-file ../tokens --require-accounts=false"
ACCOUNTS = "--admin-tokens-file ../tokens --require-accounts"
USAGE = 2
ETH_P_ALL, SO_RCVBUFFORCE = 3, 33
# Of TCP, in an IPv4 packet without options.
DESTINATION_PORT = slice(22, 24)


class TwoMachinesTest(MachinesTest):
    def setUp(self):
        super().setUp()
        self.queue, self.outside = self.machine(1), self.machine(2)

    def administer(self, arguments, **options):
        return self.run_at(self.queue, f"{arguments} --token-file ops.token", **options)


class Outsiders(TwoMachinesTest):
    def refusals(self):
        """A stranger must not be able to change the exit code of `status`, even with --strict."""
        status = json.loads(self.administer("status --json --strict").stdout)
        return [advice["text"] for advice in status["advice"] if advice["code"] == "client_refused"]

    def stock_client(self, who):
        """NSQ's clients send their secret only if the answer to IDENTIFY asks for it."""
        client = self.enterContext(TcpClient(self.outside, self.queue.address))
        if json.loads(client.identify(feature_negotiation=True)[1])["auth_required"]:
            client.command(b"AUTH", self.tokens[who].encode())
            self.assertEqual(json.loads(client.frame()[1])["identity"], who)
        return client

    def test_a_stock_client_with_a_token_has_exactly_its_rights(self):
        self.account("shop", "--publish invoices")
        self.account("billing", "--consume invoices/billing")
        self.serve(self.queue, OPTIONAL_ACCOUNTS)
        self.administer("channel set invoices billing http_receive=on")
        found = self.outside.request(self.queue.address, "GET /lookup?topic=invoices", port=LOOKUP_HTTP)
        self.assertIn("NOT_IN_CLIENT_NETWORKS", found.text)
        found = self.outside.request(
            self.queue.address, "GET /lookup?topic=invoices", port=LOOKUP_HTTP, token=self.tokens["billing"]
        )
        self.assertEqual(found.json()["channels"], ["billing"])

        self.stock_client("shop").ok(b"PUB invoices", b"RE-17")
        consumer = self.stock_client("billing")
        consumer.ok(b"SUB invoices billing")
        consumer.command(b"RDY 1")
        self.assertEqual(consumer.message()[2], b"RE-17")
        for who, command, right in (
            ("shop", (b"PUB orders", b"x"), b"publish=orders"),
            ("shop", (b"SUB invoices billing",), b"consume=invoices/billing"),
            ("billing", (b"PUB invoices", b"x"), b"publish=invoices"),
            ("billing", (b"SUB invoices copy",), b"consume=invoices/copy"),
        ):
            client = self.stock_client(who)
            client.command(*command)
            self.assertRegex(client.frame()[1], b"^E_UNAUTHORIZED .*" + right)

        with TcpClient(self.queue, LOOPBACK) as local:
            self.assertFalse(json.loads(local.identify(feature_negotiation=True)[1])["auth_required"])
            local.ok(b"PUB orders", b"x")

    def test_a_refused_machine_is_named_until_the_flag_admits_it(self):
        node = self.serve(self.queue)
        self.assertEqual(self.refusals(), [])
        refusal = self.outside.request(self.queue.address, "POST /pub?topic=invoices", b"x")
        self.assertEqual(refusal.status, 401)
        self.assertIn("--client-networks", refusal.text)
        self.until_equal(lambda: [self.outside.address in text for text in self.refusals()], [True])
        self.assertRegex(node.text(), f"--client-networks.*{self.outside.address}")
        metrics = self.queue.request(LOOPBACK, "GET /metrics").text
        self.assertIn('nsquorum_requests_refused_total{why="client_network"} 1\n', metrics)

        self.assertEqual(node.stop(), 0)
        self.serve(self.queue, f"--client-networks {self.outside.address}")
        self.assertEqual(self.outside.request(self.queue.address, "POST /pub?topic=invoices", b"x").status, 200)
        self.assertEqual(self.refusals(), [])
        self.assertIn("NOT_IN_ADMIN", self.outside.request(self.queue.address, "GET /messages?topic=invoices").text)
        self.assertIn("NOT_IN_CLIENT", self.machine(3).request(self.queue.address, "GET /stats").text)


class Starts(TwoMachinesTest):
    def assert_does_not_start(self, flags, way_out):
        (self.folder / "data").mkdir(exist_ok=True)
        for check in ("--check", ""):
            refused = self.run_at(self.queue, f"serve {SMALL_NODE} --data-path data {flags} {check}", code=USAGE)
            self.assertIn(way_out, refused.stderr)
        self.assertEqual(list((self.folder / "data").iterdir()), [])

    def assert_would_start(self, flags):
        self.run_at(self.queue, f"serve {SMALL_NODE} --data-path data {flags} --check")

    def test_a_member_of_a_cluster_of_machines_must_say_who_its_clients_are(self):
        member = f"--cluster-secret-file secret --broadcast-address {self.queue.address}"
        other = f"{self.outside.address}:{PEER}"
        for peers in (f"--cluster-seeds {self.queue.address}:{PEER},{other}", f"--join {other}"):
            self.assert_does_not_start(f"{member} {peers}", "--client-networks")
            for choice in (
                "--client-networks local,cluster",
                "--admin-networks all",
                "--admin-tokens-file tokens --require-accounts",
            ):
                self.assert_would_start(f"{member} {peers} {choice}")
        self.assert_would_start(f"{member} --join {self.queue.address}:{PEER + 100}")

    def test_rights_that_limit_nothing_stop_a_new_node_and_are_a_warning_on_an_old_one(self):
        node = self.serve(self.queue, "--admin-tokens-file ../tokens")
        self.assertEqual(node.stop(), 0)
        self.account("shop", "--publish invoices")
        self.assert_does_not_start("--admin-tokens-file tokens", "--require-accounts")
        self.assert_would_start("--admin-tokens-file tokens --require-accounts=false")
        self.serve(self.queue, "--admin-tokens-file ../tokens")
        self.until_equal(lambda: self.administer("status --strict", code=None).returncode, 3)
        [warning] = json.loads(self.administer("status --json").stdout)["details"]
        self.assertEqual(warning["code"], "node_setup")
        self.assertIn("--require-accounts", warning["advice"])


class Revoking(NodesTest):
    def test_a_revoked_token_loses_its_connections_although_clients_need_no_account(self):
        self.account("viewer", "--role viewer")
        self.start_alone("--admin-tokens-file tokens")
        self.ask("channel set invoices billing max_attempts=5")
        revoked, kept = self.connect("viewer"), self.connect("ops")
        anonymous = self.enterContext(nsq_tcp.Client(self.port(0)))
        revoked.ok(b"SUB invoices billing")
        del self.lines["viewer"]
        self.write_tokens()

        self.assert_closes(revoked)
        self.assertIn("UNKNOWN_TOKEN", self.request("POST /topic/delete?topic=invoices", "viewer").text)
        with nsq_tcp.Client(self.port(0)) as again:
            again.command(b"AUTH", self.tokens["viewer"].encode())
            self.assertRegex(again.frame()[1], b"^E_UNAUTHORIZED ")
        for client in (kept, anonymous):
            client.ok(b"PUB invoices", b"x")
        self.assertEqual(len(self.rows("peek invoices billing")), 2)


class ClearText(TwoMachinesTest):
    def setUp(self):
        super().setUp()
        with self.outside.entered():
            self.wire = self.enterContext(socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(ETH_P_ALL)))
        self.wire.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 64 << 20)
        self.wire.setblocking(False)

    def tapped_ports(self, command, code):
        """Runs the command outside. Returns it, and the ports to which it has sent its token in clear text."""
        done = self.run_at(self.outside, f"{command} --token-file ops.token", code=code)
        ports = set()
        with contextlib.suppress(BlockingIOError):
            while packet := self.wire.recv(1 << 17):
                if self.tokens["ops"].encode() in packet:
                    ports.add(int.from_bytes(packet[DESTINATION_PORT], "big"))
        return done, ports

    def serve_with_accounts(self, flags=""):
        self.serve(self.queue, f"{ACCOUNTS} --broadcast-address {self.queue.address} {flags}")

    def test_a_node_without_tls_gets_the_token_only_if_its_address_has_http(self):
        self.serve_with_accounts()
        host = self.queue.address
        tail = f"tail invoices --channel billing --consume -n 1 --nsqd-tcp-address {host}:{TCP}"
        for command in ("status", "pub invoices x", "backup --to vault", "doctor", "peek invoices", tail):
            done, ports = self.tapped_ports(f"{command} --server {host}:{HTTP}", code=None)
            self.assertEqual(ports, set(), command)
            self.assertNotEqual(done.returncode, 0, command)
            self.assertIn("http://", done.stdout + done.stderr, command)
        done, ports = self.tapped_ports(tail, code=1)
        self.assertEqual(ports, set())
        self.assertIn("http://", done.stderr)

        self.assertIn(HTTP, self.tapped_ports(f"pub invoices RE-17 --server http://{host}:{HTTP}", code=0)[1])
        done, ports = self.tapped_ports(f"{tail} --server http://{host}:{HTTP}", code=0)
        self.assertEqual(done.stdout, "RE-17\n")
        self.assertIn(TCP, ports)

    def test_a_node_that_requires_tls_gets_the_token_only_over_tls(self):
        self.write_certificate_for([self.queue])
        self.serve_with_accounts("--tls-cert ../cert.pem --tls-key ../key.pem --tls-required=true")
        host = self.queue.address
        tail = "tail invoices --channel billing --consume -n 1"
        for command in ("status", "pub invoices RE-17", "pub invoices RE-18", "backup --to vault", tail):
            done, ports = self.tapped_ports(f"{command} --server {host} --tls-ca cert.pem", code=0)
            self.assertEqual(ports, set(), command)
        done, ports = self.tapped_ports(f"{tail} --nsqd-tcp-address {host}:{TCP} --tls-ca cert.pem", code=0)
        self.assertEqual(ports, set())
        self.assertRegex(done.stdout, "^RE-1[78]$")
        for command in (f"status --server {host}", f"{tail} --nsqd-tcp-address {host}:{TCP}"):
            done, ports = self.tapped_ports(command, code=None)
            self.assertEqual(ports, set(), f"{command}, without the authority")
            self.assertNotEqual(done.returncode, 0)
