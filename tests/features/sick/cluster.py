"""Three nodes, each with a link and a disk that a scene can slow down."""

import os
import secrets
import struct

from harness.http_client import answers, call, get_json
from harness.processes import Server
from harness.waiting import until, wait_for

import network

FOR_EVER_MS = 1_000_000_000
# A node that was out needs 30 good seconds to return, and twice as many after each relapse.
RECOVERY_PATIENCE_S = 300


class Node:
    def __init__(self, scene, link, flags):
        self.name = link.name
        self.link = link
        self.tcp = f"{link.address}:4150"
        self.http = f"{link.address}:4151"
        self.log = scene.folder / f"{self.name}.log"
        self.delays = network.PRIVATE_MEMORY / f"{self.name}.delays"
        self.delays.touch()
        self.delay_disk()
        self.command = [
            *link.inside.split(),
            "env",
            f"LD_PRELOAD={os.environ['SICK_SLOW_DISK']}",
            f"SICK_DELAYS={self.delays}",
            scene.binary,
            "serve",
            f"--node-name={self.name}",
            f"--broadcast-address={link.address}",
            f"--peer-broadcast-address={link.address}:4170",
            *flags,
        ]
        self.start()

    def start(self):
        self.process = Server(self.name, self.command, self.log)

    def delay_disk(self, sync_ms=0, read_ms=0, bytes_per_ms=0):
        # The node has mapped this file, so truncating it would crash the node.
        with self.delays.open("r+b") as file:
            file.write(struct.pack("iii", sync_ms, read_ms, bytes_per_ms))

    def is_ready(self):
        return answers(self.http, "/ready")

    def status(self):
        return get_json(self.http, "/cluster/status")

    def id(self):
        return self.status()["asked"]["node"]

    def topic_status(self, name):
        [topic] = [topic for topic in self.status()["topics"] if topic["name"] == name]
        return topic

    def post(self, path, body=None):
        def attempt():
            status, answer = call(self.http, "POST", path, body)
            return status == 200 or answer

        until(attempt, f"POST {path} at {self.name}")

    def create_topic(self, topic):
        """A new topic is led by the node at which it was created."""
        self.post(f"/topic/create?topic={topic}")
        wait_for(f"{self.name} to lead {topic}", lambda: self.topic_status(topic)["leader"] == self.id())


def start_cluster(scene, data):
    """Returns the nodes when they are ready. Their directories are in the folder `data`."""
    secret = network.PRIVATE_MEMORY / "secret"
    secret.touch(mode=0o600)
    secret.write_text(secrets.token_hex(32))
    links = [network.Link(f"node{number}", number) for number in (1, 2, 3)]
    seeds = ",".join(f"{link.address}:4170" for link in links)
    flags = [f"--cluster-seeds={seeds}", f"--cluster-secret-file={secret}", f"--admin-networks={network.SUBNET}"]
    flags.append("--client-networks=all")
    data.mkdir()
    nodes = [Node(scene, link, [*flags, f"--data-path={data / link.name}"]) for link in links]
    until_ready(nodes)
    return nodes


def until_ready(nodes):
    for node in nodes:
        wait_for(f"{node.name} to be ready", node.is_ready, RECOVERY_PATIENCE_S, pause_s=0.25)


def metadata_leader(nodes):
    leader = wait_for("a leader of the metadata", lambda: nodes[0].status()["metadata"]["leader"])
    return next(node for node in nodes if node.id() == leader)
