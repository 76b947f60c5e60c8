"""Nodes, and what a test asks of them. A "host" is a forwarding node, as it runs on a producer's host."""

import base64
import contextlib
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import tempfile
import unittest
import urllib.parse

from harness.checks import check
from harness.http_client import call, get_json
from harness.nodes import Node
from harness.processes import PATIENCE_S
from harness.repository import CERTIFICATE_FOLDER
from harness.waiting import until, wait_for

from link import Link

BINARY = os.environ["NSQUORUM_BIN"]
# Nodes and commands take settings from these variables.
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith("NSQUORUM_")}
FLAGS = [
    "--lookup-tcp-address=",
    "--lookup-http-address=",
    "--worker-threads=1",
    "--disk-refuse-publishes-below=64MiB",
    "--disk-refuse-all-below=32MiB",
]
ONE_DISK = "means one disk until the cluster has the message"
KEEP = "--forward-keep=48h"
CERT, KEY = CERTIFICATE_FOLDER / "cert.pem", CERTIFICATE_FOLDER / "key.pem"


def numbered(count, prefix="message"):
    return [f"{prefix} {number}" for number in range(count)]


def invoice(number):
    return json.dumps({"number": number})


def nsquorum(*arguments, code=0):
    """Runs a command, which must exit with `code` unless that is None."""
    options = {"env": ENVIRONMENT, "timeout": PATIENCE_S, "input": "", "capture_output": True, "text": True}
    done = subprocess.run([BINARY, *map(str, arguments)], **options)
    check(code in (None, done.returncode), done)
    return done


def until_equal(read, expected):
    until(lambda: (found := read()) == expected or [found], f"expected {expected}")


class Queue(Node):
    """A node of either kind. `access` holds the flags with which commands reach it."""

    def __init__(self, folder, name, binary=BINARY):
        super().__init__(binary, folder, name)
        self.flags = []
        self.access = [f"--server={self.http}"]

    def launch(self, *flags):
        """Keeps the flags for `restart`, and does not wait."""
        self.flags = flags
        self.start([*FLAGS, *flags], env=ENVIRONMENT)

    def serve(self, *flags):
        self.launch(*flags)
        self.until_serving()

    def restart(self):
        """Starts a node that has ended."""
        self.serve(*self.flags)

    def kill(self):
        if self.process:
            self.process.stop(signal.SIGKILL)

    def lose_disk(self):
        self.kill()
        shutil.rmtree(self.data)

    def restore(self, vault, *flags):
        """Replaces the node's data by a backup, and starts the node."""
        self.lose_disk()
        nsquorum("restore", f"--from={vault}", f"--data-path={self.data}", *flags)
        self.restart()

    def ask(self, *arguments, code=0):
        return nsquorum(*arguments, *self.access, code=code)

    def rows(self, *arguments):
        return [json.loads(line) for line in self.ask(*arguments, "--json").stdout.splitlines()]

    def post(self, path, body=None, **query):
        status, answer = call(self.http, "POST", f"{path}?{urllib.parse.urlencode(query)}", body)
        check(status == 200, f"POST {path} {query}: {status} {answer}")

    def publish(self, topic, bodies):
        self.post("/mpub", "\n".join(bodies), topic=topic)

    def create(self, topic, *settings):
        """The channel `kept` has no consumer, so it shows all that the topic stores."""
        self.ask("topic", "set", topic, "keep=1h", *settings)
        self.ask("channel", "set", topic, "kept", "max_attempts=5")

    def messages(self, topic):
        return self.rows("peek", topic, "kept", "--count=10000")

    def bodies(self, topic):
        return [base64.b64decode(message["body"]).decode() for message in self.messages(topic)]

    def problems(self, code):
        """The texts of the problems with this code, by topic."""
        problems = get_json(self.http, "/api/v1/problems")["items"]
        return {problem["subject"]["topic"]: problem["text"] for problem in problems if problem["code"] == code}

    def advice(self):
        """The texts of the advice, by code."""
        return {given["code"]: given["text"] for given in get_json(self.http, "/cluster/status")["advice"]}

    def hosts(self):
        """At a cluster: the states of its hosts, by name."""
        return {host["name"]: host["state"] for host in self.rows("hosts", "list")}

    def id_to_adopt(self, cause):
        """What `status` names as the way out of this cause."""

        def found():
            return re.search(rf"{cause}.*?hosts adopt (\w+)", " ".join(self.ask("status").stdout.split()))

        return wait_for("the way out", found)[1]

    def may_retire(self):
        [node] = get_json(self.http, "/api/v1/nodes")["items"]
        return self.ask("node", "check", node["id"], code=None).returncode == 0

    def stats(self, topic):
        """The topic's entry in /stats, or None."""
        topics = get_json(self.http, f"/stats?format=json&topic={urllib.parse.quote(topic)}")["topics"]
        return topics[0] if topics else None

    def waiting(self, topic):
        """At a host: how many messages are yet to be forwarded. None until the topic has its channel."""
        stats = self.stats(topic)
        for channel in stats["channels"] if stats else []:
            if channel["channel_name"] == "forward":
                return stats["depth"] + channel["depth"] + channel["deferred_count"]
        return None

    def until_forwarded(self, topic):
        until_equal(lambda: self.waiting(topic), 0)

    def dead_letters(self, topic):
        return self.rows("dead", "list", topic, "forward")


class Site(contextlib.ExitStack):
    """A folder, and the nodes and links that end with it."""

    def __enter__(self):
        self.folder = pathlib.Path(self.enter_context(tempfile.TemporaryDirectory(prefix="forwarding-")))
        # Freed when all nodes have ended: the others would dial a port's next owner.
        self.ports = self.enter_context(contextlib.ExitStack())
        return self

    def write(self, name, text):
        """By a rename, so that no node reads half of the file."""
        draft = self.folder / "draft"
        draft.touch(0o600)
        draft.write_text(text)
        return draft.rename(self.folder / name)

    def accounts(self, **rights):
        """Writes a file NAME.token for each account. Returns the flags of a cluster that requires them."""
        lines = ""
        for name, right in rights.items():
            account = json.loads(nsquorum("token", "new", name, right, "--json").stdout)
            self.write(f"{name}.token", account["token"])
            lines += account["line"] + "\n"
        return [f"--admin-tokens-file={self.write('tokens', lines)}", "--require-accounts"]

    def node(self, name, binary=BINARY):
        """A node that is not started yet."""
        node = Queue(self.folder, name, binary)
        self.ports.callback(node.ports.close)
        self.callback(node.kill)
        return node

    def cluster(self, *flags):
        node = self.node("cluster")
        node.serve(*flags)
        return node

    def host(self, url, *flags, name="host"):
        node = self.node(name)
        node.serve(f"--forward-to={url}", *flags)
        return node

    def link(self, cluster):
        return self.enter_context(Link(cluster.http))


class SharedNodesTest(unittest.TestCase):
    """The tests of a class share a cluster of one node, a link and a host. Each test has a topic of its own.

    Further nodes belong in `self.site`, which ends with the test.
    """

    CLUSTER_FLAGS = ()
    HOST_FLAGS = ()

    @classmethod
    def setUpClass(cls):
        shared = cls.enterClassContext(Site())
        cls.cluster = shared.cluster(*cls.CLUSTER_FLAGS)
        cls.link = shared.link(cls.cluster)
        cls.host = shared.host(cls.link.url, *cls.HOST_FLAGS)

    def setUp(self):
        self.site = self.enterContext(Site())
        self.topic = self._testMethodName.removeprefix("test_")[:50]
        self.cluster.create(self.topic)

    def assert_stored(self, bodies, host=None):
        """When the host has nothing left to send, the cluster has exactly these bodies, in this order."""
        (host or self.host).until_forwarded(self.topic)
        self.assertEqual(self.cluster.bodies(self.topic), bodies)
