"""Nodes that each have their own flags and can be restarted with others, which `nsquorum up` does not offer."""

import contextlib
import dataclasses
import http.client
import json
import os
import pathlib
import secrets
import shlex
import signal
import ssl
import subprocess
import tempfile
import unittest

from harness import nsq_tcp
from harness.nodes import Node, seed_flags
from harness.processes import PATIENCE_S
from harness.repository import CERTIFICATE_FOLDER
from harness.waiting import until

BINARY = os.environ["NSQUORUM_BIN"]
# Nodes and commands take settings from these variables.
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith("NSQUORUM_")}
ACCOUNTS = "--admin-tokens-file tokens --require-accounts --audit-topic audit"
CERTIFICATE = "--tls-cert cert.pem --tls-key key.pem"
NODES = range(3)
DEFAULT_FLAGS = {
    "--lookup-tcp-address": "",
    "--lookup-http-address": "",
    "--worker-threads": "1",
    "--disk-refuse-publishes-below": "64MiB",
    "--disk-refuse-all-below": "32MiB",
}


def with_defaults(flags):
    """A node refuses a flag that is given twice, so a test's own flag replaces the default."""
    words = shlex.split(flags)
    given = {word.partition("=")[0] for word in words}
    return [f"{flag}={value}" for flag, value in DEFAULT_FLAGS.items() if flag not in given] + words


def next_frame(client):
    """Unlike `client.frame`, this also returns heartbeats, so it cannot wait for ever."""
    frame = client.exactly(int.from_bytes(client.exactly(4), "big"))
    return frame[3], frame[4:]


@dataclasses.dataclass
class Answer:
    status: int
    text: str

    def json(self):
        assert self.status == 200, self
        return json.loads(self.text)


class NodesTest(unittest.TestCase):
    """All programs run in the test's own folder. Node N keeps its data in `nodeN` there."""

    def setUp(self):
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory(prefix="teams-")))
        self.options = {"cwd": self.folder, "env": ENVIRONMENT}
        self.nodes = [Node(BINARY, self.folder, f"node{node}") for node in NODES]
        for node in self.nodes:
            self.addCleanup(node.ports.close)
        self.processes, self.tokens, self.lines = {}, {}, {}
        for name in ("secret", "new-secret", "key", "new-key"):
            self.write(name, secrets.token_hex(32) + "\n")
        self.write("both-keys", self.read("new-key") + self.read("key"))
        self.account("ops", "--role operator")

    def read(self, name):
        return (self.folder / name).read_text()

    def write(self, name, text, **form):
        """By a rename, so that no node reads half of the file."""
        draft = self.folder / "draft"
        draft.touch(0o600)
        draft.write_text(text, **form)
        draft.rename(self.folder / name)

    def account(self, name, rights, label=None):
        made = json.loads(self.nsquorum(f"token new {name} {rights} --json").stdout)
        label = label or name
        self.tokens[label], self.lines[label] = made["token"], made["line"]
        self.write(f"{label}.token", made["token"])
        self.write_tokens()

    def write_tokens(self, name="tokens", **form):
        self.write(name, "".join(f"{line}\n" for line in self.lines.values()), **form)

    def write_certificate(self):
        """The files of CERTIFICATE. The certificate is for 127.0.0.1, and signs itself."""
        for name in ("cert.pem", "key.pem"):
            self.write(name, (CERTIFICATE_FOLDER / name).read_text())

    def port(self, node):
        return self.nodes[node].ports.port("tcp")

    def address(self, node, kind="http"):
        return self.nodes[node].ports.address(kind)

    def kill_at_end(self, server):
        self.addCleanup(server.stop, signal.SIGKILL)
        return server

    def serve_command(self, node):
        """The arguments of `serve` with the node's latest data directory, for a test that runs the command itself."""
        return shlex.join(self.nodes[node].arguments(with_defaults("")))

    def start(self, node, flags, data=None, binary=BINARY):
        starting = self.nodes[node]
        starting.binary = binary
        starting.data = self.folder / (data or starting.name)
        starting.start(with_defaults(flags), **self.options)
        self.processes[node] = self.kill_at_end(starting.process)

    def start_member(self, node, flags, secret="secret", binary=BINARY):
        seeds = shlex.join(seed_flags(self.nodes))
        self.start(node, f"{seeds} --cluster-secret-file {secret} {flags}", binary=binary)

    def start_cluster(self, flags, own=("", "", ""), binary=BINARY):
        for node in NODES:
            self.start_member(node, f"{flags} {own[node]}", binary=binary)
        self.until_healthy()

    def start_alone(self, flags, data=None):
        self.start(0, flags, data)
        self.until_healthy()

    def stop(self, node):
        self.assertEqual(self.processes.pop(node).stop(), 0, self.read(f"node{node}.log"))

    def until_healthy(self):
        def is_healthy():
            for node in self.processes:
                for command in ("ready", "status --token-file ops.token"):
                    if (done := self.nsquorum(f"{command} --http-address {self.address(node)}", code=None)).returncode:
                        return done
            return True

        until(is_healthy, "all nodes are ready, and `status` exits with 0")

    def nsquorum(self, arguments, code=0, binary=BINARY):
        """Runs a command, which must exit with `code` unless that is None."""
        options = self.options | {"timeout": PATIENCE_S}
        done = subprocess.run([binary, *shlex.split(arguments)], input="", capture_output=True, text=True, **options)
        self.assertIn(code, (None, done.returncode), done)
        return done

    def ask(self, arguments, who="ops", node=0, **options):
        return self.nsquorum(f"{arguments} --server {self.address(node)} --token-file {who}.token", **options)

    def rows(self, arguments, **options):
        return [json.loads(line) for line in self.ask(f"{arguments} --json", **options).stdout.splitlines()]

    def status(self, node=0):
        [status] = self.rows("status", node=node, code=None)
        return status

    def request(self, line, who=None, body="", node=0, kind="http", headers=(), source="127.0.0.1"):
        """`line` is a method and a path. `headers` are pairs, so that a name can be repeated."""
        options = {"timeout": PATIENCE_S, "source_address": (source, 0)}
        if kind == "https":
            context = ssl.create_default_context(cafile=self.folder / "cert.pem")
            connection = http.client.HTTPSConnection(self.address(node, kind), context=context, **options)
        else:
            connection = http.client.HTTPConnection(self.address(node, kind), **options)
        headers = list(headers)
        if who:
            headers.append(("Authorization", f"Bearer {self.tokens[who]}"))
        if isinstance(body, dict):
            headers.append(("Content-Type", "application/json"))
            body = json.dumps(body)
        headers.append(("Content-Length", len(body.encode())))
        with contextlib.closing(connection):
            connection.putrequest(*line.split(), skip_host="Host" in dict(headers))
            for name, value in headers:
                connection.putheader(name, value)
            connection.endheaders(body.encode())
            response = connection.getresponse()
            return Answer(response.status, response.read().decode())

    def audit(self, filters, **options):
        """What was asked in each record of the audit trail that fits, the newest first."""
        return [row["what"] for row in self.rows(f"audit {filters}", **options)]

    def apply(self, text, flags="", code=0):
        self.write("topics.toml", text)
        return self.ask(f"apply topics.toml {flags}", code=code)

    def connect(self, who, node=0):
        client = self.enterContext(nsq_tcp.Client(self.port(node)))
        client.command(b"AUTH", self.tokens[who].encode())
        self.assertEqual(client.frame()[0], nsq_tcp.RESPONSE)
        return client

    def until_equal(self, read, expected):
        until(lambda: (found := read()) == expected or [found], f"expected {expected}")

    def move(self, topic, source, target):
        """Waits until the target has deleted what it had of the topic."""
        # Until the last change has settled, a node that still has to delete its replica is not known as such.
        self.until_healthy()
        command = f"topic move {topic} --from {source} --to {target}"
        self.until_equal(lambda: self.ask(f"{command} --dry-run", code=None).returncode, 0)
        self.ask(f"{command} --yes")

    def assert_closes(self, client):
        """Before the first heartbeat: later the node would close any silent connection."""
        with self.assertRaises(nsq_tcp.Closed):
            while True:
                self.assertEqual(next_frame(client)[0], nsq_tcp.ERROR)
