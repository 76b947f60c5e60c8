"""Records and compares the ids of calls and of `Idempotency-Key`, by which a topic recognises a retry.

An id expires after two minutes, also while its node is down. So the recording node's clock is 50 years ahead. Until
that day, the topic's clock moves only while the topic has a leader.
"""

import json
import signal
import struct
import subprocess
from pathlib import Path

from harness.repository import ROOT

from client import ask, call
from data_cases import Case, Nodes
from data_forwarding import stored
from data_moving import act, cause_checkpoint
from data_settings import post
from programs import SMALL_BUDGET, Programs, expect_equal

IN_LOG = "calls-log"
IN_CHECKPOINT = "calls-checkpoint"
TOPICS = (IN_LOG, IN_CHECKPOINT)
MOVED_CLOCK = ROOT / "tests/cluster/src/clocks/moved.c"
AHEAD_S = 50 * 365 * 86_400
# The ids of two calls. The first is an hour old at the kill, and is remembered only because a retry has carried it.
RETRIED_CALL = b"the retried call"
RECENT_CALL = b"the recent call."
MESSAGES = [("", b"first"), ("header.type=credit", b"second")]
FIRST_MESSAGE_IDS = {RETRIED_CALL: 1, RECENT_CALL: 3}
BODIES_BY_ROUTE = {"/pub": b"single", "/mpub": b"one\ntwo"}

Stored = dict[str, list[str]]  # by topic: the `data_forwarding.summary` of each message


def start_ahead(programs: Programs, case: Case, folder: Path, seconds: int) -> Nodes:
    library = programs.directory / "moved.so"
    offset = programs.directory / "clock"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, MOVED_CLOCK], check=True)
    offset.write_bytes(struct.pack("q", seconds))
    programs.environment |= {"LD_PRELOAD": str(library), "NSQUORUM_CLOCK_AHEAD": str(offset)}
    return Nodes(programs, case, folder, *SMALL_BUDGET)


def send_call(nodes: Nodes, topic: str, call_id: bytes, is_retry: bool) -> None:
    answer = json.loads(post(nodes, f"/publish?topic={topic}", call(call_id, MESSAGES, is_retry)).body)
    expect_equal(f"{topic}: the first id of {call_id!r}", answer.get("id"), f"{FIRST_MESSAGE_IDS[call_id]:016x}")


def send_with_keys(nodes: Nodes, topic: str) -> None:
    for route, body in BODIES_BY_ROUTE.items():
        answer = ask(nodes.http[0], "POST", f"{route}?topic={topic}", body, headers={"Idempotency-Key": "order 17"})
        expect_equal(f"{topic}: the status of {route} with Idempotency-Key", answer.status, 200)


def record(programs: Programs, case: Case, folder: Path) -> Stored:
    nodes = start_ahead(programs, case, folder, AHEAD_S - 3600)
    for topic in TOPICS:
        act(nodes, "configure_topic", topic, channels={"c": {}})
        send_call(nodes, topic, RETRIED_CALL, is_retry=False)
        send_call(nodes, topic, RETRIED_CALL, is_retry=True)
    nodes.end(signal.SIGKILL)

    nodes = start_ahead(programs, case, folder, AHEAD_S)
    for topic in TOPICS:
        send_call(nodes, topic, RECENT_CALL, is_retry=False)
        send_with_keys(nodes, topic)
    cause_checkpoint(nodes, IN_CHECKPOINT)
    recorded = {topic: stored(nodes, topic) for topic in TOPICS}
    nodes.end(signal.SIGKILL)
    return recorded


def compare(programs: Programs, case: Case, folder: Path, recorded: Stored) -> str:
    nodes = Nodes(programs, case, folder)
    for topic, messages in recorded.items():
        for call_id in FIRST_MESSAGE_IDS:
            send_call(nodes, topic, call_id, is_retry=True)
        send_with_keys(nodes, topic)
        expect_equal(f"the messages of {topic} after the retries", stored(nodes, topic), messages)
    nodes.end()
    return f"the retries in {len(recorded)} topics"
