"""Three nodes in networks of their own: what is done to them, and what they say about the topic."""

import base64
import contextlib
import http.client
import json
import secrets
import signal
import subprocess

import totals
from driver import request
from harness.checks import Failed
from harness.processes import Server

import network

NODES = range(3)
TOPIC = "invoices"
ANSWER_S = 10
PEEK_MAX = 1000
NO_ANSWER = (OSError, http.client.HTTPException)


def addresses(port):
    return [f"{network.address(node)}:{port}" for node in NODES]


TCP, HTTP, LOOKUP, PEER = (addresses(port) for port in (4150, 4151, 4161, 4170))


class Nodes:
    def __init__(self, binary, folder):
        self.binary, self.folder = binary, folder
        self.network = network.Network(len(NODES))
        (folder / "secret").touch(0o600)
        (folder / "secret").write_text(secrets.token_hex(32))
        self.processes = [self.start(node) for node in NODES]

    def start(self, node):
        data = self.folder / f"node-{node}"
        data.mkdir(exist_ok=True)
        flags = [f"--data-path={data}", f"--broadcast-address={network.address(node)}", f"--peer-address={PEER[node]}"]
        flags += [f"--cluster-seeds={','.join(PEER)}", f"--cluster-secret-file={self.folder / 'secret'}"]
        networks = ["--admin-networks=10.99.0.0/16", "--client-networks=local"]
        command = [*self.network.enter(node), self.binary, "serve", *networks, *flags]
        return Server(f"node {node}", command, self.folder / f"node-{node}.log")

    def stop(self):
        for process in self.processes:
            process.stop(signal.SIGKILL)

    @contextlib.contextmanager
    def kill(self, node, _dice):
        self.processes[node].stop(signal.SIGKILL)
        yield
        self.processes[node] = self.start(node)

    @contextlib.contextmanager
    def pause(self, node, _dice):
        self.processes[node].send_signal(signal.SIGSTOP)
        yield
        self.processes[node].send_signal(signal.SIGCONT)

    @contextlib.contextmanager
    def cut(self, node, dice):
        outgoing = [(node, other) for other in NODES if other != node]
        incoming = [(other, node) for other in NODES if other != node]
        links = dice.choice([outgoing + incoming, outgoing + incoming, outgoing, incoming, [outgoing[0], incoming[0]]])
        for link in links:
            self.network.cut(*link)
        yield
        for link in links:
            self.network.mend(*link)

    def command(self, line):
        done = subprocess.run([self.binary, *line.split(), "--http-address", HTTP[0]], capture_output=True, text=True)
        if done.returncode != 0:
            raise Failed(f"`nsquorum {line}` ended with exit code {done.returncode}: {done.stderr}")


def get(node, path, **parameters):
    return request(HTTP[node], path, None, parameters, ANSWER_S)


def is_complete():
    try:
        return all(get(node, "/ready") for node in NODES)
    except NO_ANSWER:
        return False


def leader():
    """None while the first node knows of no leader."""
    with contextlib.suppress(*NO_ANSWER):
        status = json.loads(get(0, "/cluster/status"))
        [topic] = status["topics"]
        for node in status["nodes"]:
            if node["id"] == topic["leader"]:
                return [network.address(each) for each in NODES].index(node["address"])
    return None


def stats():
    """The topic's counts over all nodes, with its channels by name. None unless exactly one node shows counts."""
    with contextlib.suppress(*NO_ANSWER):
        answers = [json.loads(get(node, "/stats", format="json", topic=TOPIC)) for node in NODES]
        if sum(bool(topic["message_count"]) for answer in answers for topic in answer["topics"] or []) == 1:
            topic = totals.of_topic(TOPIC, answers)
            return topic | {"channels": {channel["channel_name"]: channel for channel in topic["channels"]}}
    return None


def peek(**parameters):
    """All messages that `GET /messages` has for these parameters, each with its decoded `invoice`."""
    found = []
    while True:
        # `from` includes the message with that id, so pages overlap by one.
        page = {"from": found.pop()["id"]} if found else {}
        lines = get(0, "/messages", topic=TOPIC, count=PEEK_MAX, **parameters, **page).splitlines()
        for message in map(json.loads, lines):
            found.append(message | {"invoice": json.loads(base64.b64decode(message.pop("body")))})
        if len(lines) < PEEK_MAX:
            return found
