"""Clusters of the previous release, with nodes and clients on different machines, meet this release's defaults.

NSQUORUM_OTHER_BINARY names the previous release. The name of this file keeps it out of unittest's discovery.
"""

import base64
import collections
import concurrent.futures
import contextlib
import http.client
import json
import os
import select
import ssl
import threading

from harness import nsq_tcp
from harness.waiting import until

from fixture import BINARY, NODES, next_frame
from machines import HTTP, HTTPS, LOOKUP_HTTP, PEER, SMALL_NODE, MachinesTest, TcpClient

EARLIER = os.environ["NSQUORUM_OTHER_BINARY"]
HOLD = {"NSQUORUM_HOLD_FEATURE_LEVEL": "17"}
ALL_CLIENTS = {"NSQUORUM_CLIENT_NETWORKS": "all"}
TOKENS = "--admin-tokens-file ../tokens"
# The settings of the previous release's docs/operating/production.md.
PRODUCTION = (
    f"{TOKENS} --require-accounts --audit-topic audit --encryption-key-file ../key "
    "--tls-cert ../cert.pem --tls-key ../key.pem --tls-root-ca-file ../cert.pem --tls-required=true"
)
TOPICS = """
[topics.invoices]
dedup_key = "json:/number"
order_key = "json:/customer"
protect = "on"

[topics.invoices.channels.billing]
order = "on"
max_attempts = 8
http_receive = "on"
"""
ROLES = ("tcp-producer", "http-producer", "tcp-consumer", "http-consumer", "lookup")
CHANNEL = "topic=invoices&channel=billing"
PAUSE_S = 0.1
ACCESS_ERRORS = (b"E_UNAUTHORIZED", b"E_AUTH", b"E_INVALID")


class Interrupted(Exception):
    """The node has answered with an error. The client tries again."""


class Clients:
    """One of each role for every node, all on one machine. They retry as applications do.

    The end of `with` checks that each acknowledged message came, and that no client was refused.
    """

    def __init__(self, test):
        self.test = test
        self.acknowledged, self.received, self.refusals = set(), set(), []
        self.successes = collections.Counter()
        self.stop_producing, self.stopping = threading.Event(), threading.Event()

    def __enter__(self):
        self.pool = concurrent.futures.ThreadPoolExecutor(len(ROLES) * len(NODES))
        self.tasks = [self.pool.submit(self.run, role, node) for role in ROLES for node in NODES]
        return self

    def __exit__(self, failure, *_):
        self.stop_producing.set()
        try:
            if not failure:
                self.until(lambda: self.acknowledged <= self.received, "every acknowledged message has come")
        finally:
            self.stopping.set()
            self.pool.shutdown()
            missing = len(self.acknowledged - self.received)
            print(f"\n{len(self.acknowledged)} acknowledged, {missing} missing, {len(self.refusals)} refusals")
        self.check()

    def check(self):
        self.test.assertEqual(self.refusals[:5], [])
        for task in self.tasks:
            if task.done():
                task.result()

    def until(self, holds, what):
        until(lambda: self.check() or holds(), what)

    def until_served_by(self, nodes):
        goal = {(role, node): self.successes[role, node] + 3 for role in ROLES for node in nodes}
        self.until(lambda: [one for one in goal if self.successes[one] < goal[one]] or True, "all clients are served")

    def run(self, role, node):
        work = getattr(self, role.replace("-", "_"))
        stop = self.stop_producing if role.endswith("producer") else self.stopping
        while not stop.wait(PAUSE_S):
            with contextlib.suppress(OSError, http.client.HTTPException, nsq_tcp.Closed, Interrupted):
                for _ in work(node, stop):
                    self.successes[role, node] += 1

    def next_invoice(self, role, node):
        number = f"{role}-{node}-{self.successes[role, node]}"
        return json.dumps({"number": number, "customer": number}).encode()

    def call(self, client, *command):
        client.command(*command)
        kind, data = client.frame()
        if kind == nsq_tcp.ERROR:
            if data.startswith(ACCESS_ERRORS):
                self.refusals.append(data)
            raise Interrupted
        return data

    @contextlib.contextmanager
    def connection(self, node, who):
        """Like NSQ's clients, it sends its secret only if the node asks for one."""
        with TcpClient(self.test.outside, self.test.members[node].address) as client:
            features = {"feature_negotiation": True, "tls_v1": bool(self.test.authority)}
            offered = json.loads(self.call(client, b"IDENTIFY", json.dumps(features).encode()))
            if offered["tls_v1"]:
                context = ssl.create_default_context(cafile=self.test.authority)
                client.socket = context.wrap_socket(client.socket, server_hostname=self.test.members[node].address)
                client.frame()
            if offered["auth_required"]:
                self.call(client, b"AUTH", self.test.tokens.get(who, "none").encode())
            yield client

    def request(self, node, who, line, body=b"", plain_port=HTTP):
        port = HTTPS if self.test.authority else plain_port
        host = self.test.members[node].address
        answer = self.test.outside.request(host, line, body, port, self.test.tokens.get(who), self.test.authority)
        if answer.status in (401, 403):
            self.refusals.append((line, answer))
        if answer.status != 200:
            raise Interrupted
        return answer

    def tcp_producer(self, node, stop):
        with self.connection(node, "shop") as client:
            while not stop.wait(PAUSE_S):
                invoice = self.next_invoice("tcp-producer", node)
                self.call(client, b"PUB invoices", invoice)
                self.acknowledged.add(invoice)
                yield

    def http_producer(self, node, _stop):
        invoice = self.next_invoice("http-producer", node)
        self.request(node, "shop", "POST /pub?topic=invoices", invoice)
        self.acknowledged.add(invoice)
        yield

    def tcp_consumer(self, node, stop):
        with self.connection(node, "billing") as client:
            self.call(client, b"SUB invoices billing")
            client.command(b"RDY 1")
            while not stop.is_set():
                if client.buffer or select.select([client.socket], [], [], PAUSE_S)[0]:
                    kind, data = next_frame(client)
                    if kind == nsq_tcp.MESSAGE:
                        self.received.add(data[26:])
                        client.command(b"FIN " + data[10:26])
                        yield
                    elif data.startswith(ACCESS_ERRORS):
                        self.refusals.append(data)
                    else:
                        client.command(b"NOP")

    def http_consumer(self, node, _stop):
        answer = self.request(node, "billing", f"POST /receive?{CHANNEL}&count=5&wait=1s&lease=5s")
        for message in answer.json()["messages"]:
            self.received.add(base64.b64decode(message["body"]))
            items = [{"receipt": message["receipt"], "action": "finish"}]
            self.request(node, "billing", f"POST /settle?{CHANNEL}", json.dumps({"items": items}))
            yield

    def lookup(self, node, _stop):
        self.request(node, None, "GET /lookup?topic=invoices", plain_port=LOOKUP_HTTP)
        yield


class Upgrade(MachinesTest):
    def setUp(self):
        self.assertNotEqual(EARLIER, BINARY, "NSQUORUM_OTHER_BINARY must name the previous release")
        super().setUp()
        self.members = [self.machine(node + 1) for node in NODES]
        self.outside = self.machine(9)
        self.authority = None

    def add_accounts(self):
        self.account("shop", "--publish invoices")
        self.account("billing", "--consume invoices/billing")

    def launch_member(self, node, binary, flags, variables):
        machine = self.members[node]
        seeds = ",".join(f"{member.address}:{PEER}" for member in self.members)
        cluster = f"--cluster-seeds {seeds} --cluster-secret-file ../secret --broadcast-address {machine.address}"
        arguments = f"serve {SMALL_NODE} --node-name queue{node} --msg-timeout 10s {cluster} {flags}"
        self.processes[node] = self.launch(machine, arguments, binary, variables)

    def administer(self, arguments, node=0, binary=EARLIER, code=0):
        host = self.members[node].address
        server = f"https://{host}:{HTTPS} --tls-ca cert.pem" if self.authority else f"http://{host}:{HTTP}"
        command = f"{arguments} --server {server} --token-file ops.token"
        return self.run_at(self.members[node], command, binary=binary, code=code)

    def until_whole(self):
        for node in NODES:
            self.until_ready(self.members[node])
            until(lambda node=node: self.administer("status", node, code=None).returncode == 0, "`status` exits with 0")

    def status(self):
        return json.loads(self.administer("status --json", binary=BINARY).stdout)

    def found(self, flags, variables):
        for node in NODES:
            self.launch_member(node, EARLIER, flags, variables)
        self.until_whole()
        self.write("topics.toml", TOPICS)
        self.administer("apply topics.toml")

    def restart(self, clients, node, *how):
        self.assertEqual(self.processes[node].stop(), 0, self.processes[node].last_line())
        self.launch_member(node, *how)
        self.until_whole()
        clients.until_served_by(NODES)

    def roll(self, clients, *how):
        for node in NODES:
            self.restart(clients, node, *how)

    def upgrade_go_back_and_finish(self, clients, flags, variables):
        self.roll(clients, BINARY, flags, variables | HOLD)
        self.assertEqual(self.status()["feature_level"], 17)
        self.roll(clients, EARLIER, flags, variables | HOLD)
        self.roll(clients, BINARY, flags, variables)
        self.until_equal(lambda: self.status()["feature_level"], 18)
        clients.until_served_by(NODES)
        self.assertNotIn("client_refused", [advice["code"] for advice in self.status()["advice"]])

    def test_an_open_cluster(self):
        self.found("", ALL_CLIENTS)
        with Clients(self) as clients:
            clients.until_served_by(NODES)
            self.upgrade_go_back_and_finish(clients, "", ALL_CLIENTS)

    def test_a_cluster_with_tokens_but_no_required_accounts(self):
        flags = f"{TOKENS} --require-accounts=false"
        self.add_accounts()
        self.found(flags, ALL_CLIENTS)
        with Clients(self) as clients:
            clients.until_served_by(NODES)
            self.upgrade_go_back_and_finish(clients, flags, ALL_CLIENTS)

    def test_a_production_cluster_needs_no_step(self):
        self.add_accounts()
        self.write_certificate_for(self.members)
        self.authority = self.folder / "cert.pem"
        self.found(PRODUCTION, {})
        with Clients(self) as clients:
            clients.until_served_by(NODES)
            self.upgrade_go_back_and_finish(clients, PRODUCTION, {})
        self.assertIn("require-accounts", self.status()["pins"])
