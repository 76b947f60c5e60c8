"""The servers of the migration test, what it asks them, and its consumer."""

import pathlib
import select
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

import totals
from harness.checks import check
from harness.http_client import call, get_json
from harness.nodes import Node, StockServer, seed_flags
from harness.nsq_tcp import Client
from harness.ports import port_of
from harness.processes import PATIENCE_S
from harness.waiting import wait_for

HEARTBEAT_FRAME = b"\0\0\0\x0f\0\0\0\0_heartbeat_"


class Speaks:
    """Whatever answers nsqd's HTTP requests at `http`."""

    def post(self, path, body=b""):
        status, answer = call(self.http, "POST", path, body)
        check(status == 200, f"POST {self.http}{path}: {status} {answer}")

    def stats(self):
        return get_json(self.http, "/stats?format=json")

    def channels(self, topic):
        for found in self.stats()["topics"] or []:
            if found["topic_name"] == topic:
                return {channel["channel_name"]: channel for channel in found["channels"]}
        return {}


class StockNsqd(StockServer, Speaks):
    def __init__(self, binary, folder, data_path, *flags):
        name = f"nsqd-{data_path.name}"
        super().__init__(name, [binary, "--data-path", data_path, *flags], folder / f"{name}.log")


class Member(Node, Speaks):
    """One node of `Ours`."""


class Ours(Speaks):
    """One node of nsquorum, or a cluster: the first node is spoken to, and all are counted."""

    def __init__(self, options, folder, name):
        self.nodes = [Member(options.binary, folder, f"{name}-{number}") for number in range(options.nodes)]
        for node in self.nodes:
            node.start([*seed_flags(self.nodes), "--lookup-tcp-address="])
        for node in self.nodes:
            node.until_serving()
        self.lookups = [node.lookup_http for node in self.nodes]

    @property
    def tcp(self):
        return self.nodes[0].tcp

    @property
    def http(self):
        return self.nodes[0].http

    def stats(self):
        return totals.of_all(lambda: [node.stats() for node in self.nodes])

    def kill_leader_of(self, topic):
        """Only the leader's node shows counts."""

        def leader():
            counts = [found["message_count"] for node in self.nodes for found in node.stats()["topics"] if found["topic_name"] == topic]
            return len(counts) == len(self.nodes) and any(counts) and self.nodes[counts.index(max(counts))]

        node = wait_for(f"a leader of {topic}", leader)
        node.process.kill()
        node.stop()
        self.nodes.remove(node)

    def stop(self):
        for node in self.nodes:
            node.process.terminate()
        for node in self.nodes:
            node.process.wait(PATIENCE_S)
            node.stop()


class Consumer(Client):
    """Subscribes and takes messages; what is not finished stays in flight until the connection ends."""

    def __init__(self, address, topic, channel, ready):
        super().__init__(port_of(address))
        self.identify(msg_timeout=600_000, heartbeat_interval=60_000, feature_negotiation=False)
        self.ok(f"SUB {topic} {channel}".encode())
        self.command(b"RDY %d" % ready)

    def has_message(self, wait_s):
        """Whether a message begins to arrive within that time."""
        if not self.buffer and not select.select([self.socket], [], [], wait_s)[0]:
            return False
        # Every message is longer than a heartbeat.
        start = self.exactly(len(HEARTBEAT_FRAME))
        if start == HEARTBEAT_FRAME:
            self.command(b"NOP")
            return False
        self.buffer = start + self.buffer
        return True
