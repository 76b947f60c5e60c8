"""Records and compares two nodes with default pins, and a node that was restored from their backup and waits."""

import json
import signal
from pathlib import Path
from typing import TypedDict

from harness.checks import check
from harness.processes import Server
from harness.waiting import wait_for

from client import ask, get
from data_cases import LONG_DELAYS, Case, Nodes
from data_forwarding import stored
from data_moving import act, publish
from data_pins import NO_NEW_PINS, OTHER_PINNED, Pins, pins
from programs import Programs, expect_equal, serve_arguments

TOPIC = "paired"
RESTORED = "restored"


class Pair(TypedDict):
    pins: Pins
    messages: list[str]  # the `data_forwarding.summary` of each message


def replica_count(nodes: Nodes) -> int:
    topics = json.loads(get(nodes.http[0], "/cluster/status"))["topics"]
    return sum(len(topic["replicas"]) for topic in topics if topic["name"] == TOPIC)


def peer_addresses(case: Case) -> list[str]:
    return [f"127.0.0.1:{case.first_port + 10 * number + 4}" for number in range(case.nodes)]


def start_waiting_node(programs: Programs, case: Case, folder: Path) -> Server:
    """Starts the restored node without its second seed, and waits until it refuses a publish for that reason."""
    flags = ["--cluster-seeds", ",".join(peer_addresses(case)), *LONG_DELAYS, *OTHER_PINNED, NO_NEW_PINS]
    node = programs.start("nsquorum", *serve_arguments(folder / RESTORED / "node-1", case.first_port), *flags)

    def is_refused() -> bool:
        try:
            answer = ask(case.first_port + 1, "POST", f"/pub?topic={TOPIC}&wait=false", b"x")
        except ConnectionRefusedError:
            return False
        check(answer.status != 200, "the restored node takes a publish on its only disk")
        return b"RESTORING" in answer.body

    wait_for("the refusal RESTORING", is_refused)
    return node


def record(programs: Programs, case: Case, folder: Path) -> Pair:
    nodes = Nodes(programs, case, folder, *OTHER_PINNED)
    act(nodes, "configure_topic", TOPIC, channels={"c": {}})
    for body in (b"first", b"second"):
        publish(nodes, TOPIC, body)
    nodes.wait_in_sync()
    recorded = Pair(pins=wait_for("the pins", lambda: pins(nodes)), messages=stored(nodes, TOPIC))
    expect_equal("the default pins", sorted(recorded["pins"]), ["audit-topic", "erase-within"])
    programs.must_run("backup", "--to", "backup", *nodes.server_flags)
    nodes.end(signal.SIGKILL)

    target = ["--data-path", str(folder / RESTORED / "node-1"), "--peer-broadcast-address", peer_addresses(case)[0]]
    programs.must_run("restore", "--from", "backup", *target)
    start_waiting_node(programs, case, folder).stop(signal.SIGKILL)
    return recorded


def compare(programs: Programs, case: Case, folder: Path, recorded: Pair) -> str:
    start_waiting_node(programs, case, folder).stop(signal.SIGKILL)
    for place in (folder, folder / RESTORED):
        nodes = Nodes(programs, case, place, *OTHER_PINNED, NO_NEW_PINS)
        wait_for(f"{place.name}: two replicas", lambda nodes=nodes: replica_count(nodes) == 2)
        nodes.wait_in_sync()
        expect_equal(f"{place.name}: the pins", pins(nodes), recorded["pins"])
        expect_equal(f"{place.name}: the messages", stored(nodes, TOPIC), recorded["messages"])
        publish(nodes, TOPIC, b"third")
        nodes.end(signal.SIGKILL)  # the second node to stop would wait for its majority
    return "two nodes and their restored backup"
