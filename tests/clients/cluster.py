"""Three nodes with the TLS, accounts, encryption and audit trail of docs/operating/production.md."""

import atexit
import contextlib
import functools
import itertools
import json
import os
import secrets
import shutil
import signal
import ssl
import struct
import subprocess
import tempfile
import urllib.request
from pathlib import Path
from urllib.parse import urlencode

from harness import nsq_tcp
from harness.nodes import Node, seed_flags
from harness.processes import PATIENCE_S, stop_all
from harness.repository import ROOT
from harness.waiting import until, wait_for

BINARY = os.environ["NSQUORUM_BIN"]
SCRATCH = tempfile.TemporaryDirectory(prefix="nsquorum-libraries-")
# The servers end before their folders go.
atexit.register(SCRATCH.cleanup)
atexit.register(stop_all)

ACCOUNTS = {
    "ops": ["--role=operator"],
    "shop": ["--publish=*"],
    "billing": ["--consume=*/billing"],
    "ledger": ["--consume=invoices/*"],
    "app": ["--publish=*", "--consume=*/billing"],
    "vault": ["--role=backup"],
}
# A spent attempt keeps its message away for the rest of the test.
SLOW_RETRIES = {"max_attempts": "3", "retry": "1h"}
CERTIFICATES = """
umask 077
new="openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc"
$new -keyout ca.key -out ca.pem -subj /CN=authority -addext keyUsage=critical,keyCertSign
$new -keyout other.key -out other.pem -subj /CN=other
$new -keyout node.key -out node.pem -subj /CN=nsquorum -CA ca.pem -CAkey ca.key \
    -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1
"""
topic_numbers = itertools.count()


def new_folder():
    return Path(tempfile.mkdtemp(dir=SCRATCH.name))


def run(*command, **options):
    done = subprocess.run(command, capture_output=True, text=True, timeout=10 * PATIENCE_S, **options)
    assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
    return done.stdout


@functools.cache
def shared_files(binary):
    """All clusters take the same certificates and tokens, so a client that strays to another one is not denied."""
    folder = new_folder()
    run("sh", "-ec", CERTIFICATES, cwd=folder)
    run("cc", "-shared", "-fPIC", "-o", folder / "disk.so", ROOT / "tests/features/sick/slow_disk.c", "-ldl")
    (folder / "delays").write_bytes(struct.pack("3i", 0, 0, 0))
    files = {"secret": secrets.token_hex(32), "keys": secrets.token_hex(32), "tokens": ""}
    for name, rights in ACCOUNTS.items():
        account = json.loads(run(binary, "token", "new", "--json", name, *rights))
        files[f"{name}.token"] = account["token"]
        files["tokens"] += account["line"] + "\n"
    for name, text in files.items():
        (folder / name).touch(0o600)
        (folder / name).write_text(text)
    return folder


class Cluster:
    def __init__(self, binary=BINARY, count=3, flags=(), restore=()):
        """With the flags `restore`, that command writes the first node's data."""
        self.folder = new_folder()
        self.ca_file = str(self.folder / "ca.pem")
        shutil.copytree(shared_files(binary), self.folder, dirs_exist_ok=True)
        self.tls = ssl.create_default_context(cafile=self.ca_file)
        self.tls.load_cert_chain(self.folder / "node.pem", self.folder / "node.key")
        self.nodes = [Node(binary, self.folder, f"node{number}") for number in range(count)]
        self.flags = [
            *seed_flags(self.nodes),
            *("--cluster-secret-file=secret", "--encryption-key-file=keys", "--admin-tokens-file=tokens"),
            *("--tls-cert=node.pem", "--tls-key=node.key", "--tls-root-ca-file=ca.pem", "--tls-required=true"),
            *("--require-accounts", "--audit-topic=audit", "--worker-threads=1", *flags),
        ]
        if restore:
            data = f"--data-path={self.nodes[0].data}"
            run(binary, "restore", data, "--encryption-key-file=keys", *restore, cwd=self.folder)
        for node in self.nodes:
            self.start(node)
        self.until_healthy()

    def back_up(self):
        """Returns the folder with the backup."""
        vault = new_folder()
        environment = self.environment("vault")
        run(BINARY, "backup", f"--to={vault}", "--encryption-key-file=keys", cwd=self.folder, env=environment)
        return vault

    def start(self, node):
        sick = {"LD_PRELOAD": str(self.folder / "disk.so"), "SICK_DELAYS": str(self.folder / "delays")}
        node.start(self.flags, cwd=self.folder, env=os.environ | sick)

    def forwarding_node(self, url=None):
        """It has the cluster's certificate and no accounts. The caller stops it."""
        host = Node(BINARY, new_folder(), "host")
        tls = ["--tls-cert=node.pem", "--tls-key=node.key", "--tls-root-ca-file=ca.pem"]
        host.start([f"--forward-to={url or self.urls()[0]}", "--forward-token-file=shop.token", *tls], cwd=self.folder)
        host.until_serving()
        return host

    def close(self):
        for node in self.nodes:
            node.process.kill()
            node.stop()

    def until_healthy(self):
        def are_ready():
            try:
                return all(self.request("GET", "/ready", node) for node in self.nodes)
            except OSError as error:
                return error

        until(are_ready, "all nodes are ready", 2 * PATIENCE_S)

    def token(self, account):
        return (self.folder / f"{account}.token").read_text()

    def urls(self, first=None):
        return [f"https://{node.https}" for node in sorted(self.nodes, key=lambda node: node is not first)]

    def settings(self, account, first=None):
        return {"servers": self.urls(first), "token": self.token(account), "ca_file": self.ca_file}

    def environment(self, account, first=None):
        return os.environ | {
            "NSQUORUM_SERVER": ",".join(self.urls(first)),
            "NSQUORUM_TOKEN_FILE": str(self.folder / f"{account}.token"),
            "NSQUORUM_TLS_CA": self.ca_file,
        }

    def request(self, method, path, node=None, body=None, **query):
        url = f"{self.urls(node)[0]}{path}?{urlencode(query)}"
        request = urllib.request.Request(url, body, {"Authorization": f"Bearer {self.token('ops')}"}, method=method)
        with urllib.request.urlopen(request, timeout=PATIENCE_S, context=self.tls) as answer:
            return answer.read()

    def new_topic(self, billing=None, **settings):
        """A topic with the channel billing, which gets the settings in `billing`."""
        # The fixed length keeps one name from being a part of another in a log.
        return self.configure(f"topic{next(topic_numbers):04}", billing, **settings)

    def configure(self, topic, billing=None, **settings):
        channels = {"billing": {"http_receive": "on"} | (billing or {})}
        action = {"kind": "configure_topic", "topic": topic, "settings": settings, "channels": channels}
        self.request("POST", "/api/v1/actions", body=json.dumps(action).encode())
        return topic

    def publish(self, topic, *bodies):
        self.request("POST", "/mpub", body="\n".join(bodies).encode(), topic=topic)

    def receive(self, topic):
        """Takes the next message as another worker would."""
        [message] = json.loads(self.request("POST", "/receive", topic=topic, channel="billing", wait="20s"))["messages"]
        return message

    def settle(self, topic, message, action, **details):
        items = [{"receipt": message["receipt"], "action": action, **details}]
        self.request("POST", "/settle", body=json.dumps({"items": items}).encode(), topic=topic, channel="billing")

    def unfinished(self, topic):
        lines = self.request("GET", "/messages", topic=topic, channel="billing", count=100).splitlines()
        return [json.loads(line) for line in lines]

    def states(self, topic):
        return [message["state"] for message in self.unfinished(topic)]

    def until_states(self, topic, *states):
        until(lambda: (found := self.states(topic)) == list(states) or found, f"{topic} has {states}")

    def leader(self, topic):
        def find():
            status = json.loads(self.request("GET", "/cluster/status"))
            leaders = [row["leader"] for row in status["topics"] if row["name"] == topic]
            ports = [row["tcp_port"] for row in status["nodes"] if row["id"] in leaders]
            return next((node for node in self.nodes if node.ports.port() in ports), None)

        return wait_for(f"a leader of {topic}", find)

    @contextlib.contextmanager
    def killed(self, node):
        node.process.stop(signal.SIGKILL)
        try:
            yield
        finally:
            self.start(node)
            self.until_healthy()

    @contextlib.contextmanager
    def draining(self, node):
        """The node has got SIGTERM, and waits for an NSQ consumer that holds a message."""
        topic = self.new_topic()
        self.publish(topic, "held")
        with nsq_tcp.Client(node.ports.port()) as consumer:
            consumer.identify(feature_negotiation=True, tls_v1=True)
            consumer.socket = self.tls.wrap_socket(consumer.socket, server_hostname="127.0.0.1")
            consumer.frame()
            consumer.command(b"AUTH", self.token("billing").encode())
            consumer.frame()
            consumer.ok(f"SUB {topic} billing".encode())
            consumer.command(b"RDY 1")
            consumer.message()
            logged = len(node.process.text())
            node.process.terminate()
            wait_for("the drain", lambda: "waiting for consumers" in node.process.text()[logged:])
            try:
                yield
                assert node.process.poll() is None, "the drain has ended before the scene"
            finally:
                consumer.close()
                node.process.wait(PATIENCE_S)
                self.start(node)
                self.until_healthy()

    @contextlib.contextmanager
    def frozen(self, node):
        node.process.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            node.process.send_signal(signal.SIGCONT)
            self.until_healthy()

    @contextlib.contextmanager
    def stalled_disks(self):
        with (self.folder / "delays").open("r+b") as delays:
            os.pwrite(delays.fileno(), struct.pack("i", 3_600_000), 0)
            try:
                yield
            finally:
                os.pwrite(delays.fileno(), struct.pack("i", 0), 0)
                self.until_healthy()


@functools.cache
def shared_cluster():
    return Cluster()


@functools.cache
def single_node():
    """A cluster that has nothing to do with the shared one."""
    return Cluster(count=1)


@functools.cache
def without_nodes():
    """Only certificates and tokens, for a proxy that answers every request itself."""
    return Cluster(count=0)
