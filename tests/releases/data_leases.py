"""Records and compares the durable leases that workers hold when their node is killed.

A topic has the messages 1 to 6, of the buyers x, y, z, x, y and z. In both of its channels a worker holds 1, and the
answer with 2 is lost. In `ordered`, a second worker holds 3, which the first worker has finished after its lease.
"""

import json
import secrets
import signal
from pathlib import Path
from typing import Any, TypedDict

from harness.waiting import wait_for

from client import ask, receive
from data_cases import Case, Nodes
from data_moving import act, cause_checkpoint, document, publish
from data_settings import post
from programs import SMALL_BUDGET, Programs, expect_equal

IN_LOG = "leased-log"
IN_CHECKPOINT = "leased-checkpoint"
# 50 years. A lease ends this long after its delivery, even if the node is down meanwhile.
LONG_LEASES = ["--max-msg-timeout", "438000h"]


class Leases(TypedDict):
    """Of one topic."""

    receipts: dict[str, str]  # by channel, for message 1
    lost_polls: dict[str, str]  # by channel: the id of the poll that has taken message 2
    second_receipt: str  # for message 3 in `ordered`


def poll(nodes: Nodes, selection: str, lease: str, poll_id: str) -> list[dict[str, Any]]:
    path = f"/receive?{selection}&count=1&wait=250ms&lease={lease}"
    answer = ask(nodes.http[0], "POST", path, headers={"X-NSQ-Poll": poll_id})
    expect_equal(f"the status of {path}", answer.status, 200)
    return list(json.loads(answer.body)["messages"])


def take(nodes: Nodes, selection: str, number: int, lease: str = "15m") -> tuple[str, str]:
    """Receives the next message, which must be `number`. Returns its receipt and the id of the poll."""

    def received() -> tuple[dict[str, Any], str] | None:
        poll_id = secrets.token_hex(8)
        messages = poll(nodes, selection, lease, poll_id)
        return (messages[0], poll_id) if messages else None

    message, poll_id = wait_for(f"message {number} of {selection}", received)
    expect_equal(f"{selection}: the next id", int(message["id"], 16), number)
    return message["receipt"], poll_id


def settle(nodes: Nodes, selection: str, receipt: str, action: str, unanswered: str = "") -> None:
    headers = {"X-NSQ-Unanswered": unanswered} if unanswered else {}
    items = [{"receipt": receipt, "action": action}]
    answer = ask(nodes.http[0], "POST", f"/settle?{selection}", document(items=items), headers=headers)
    expect_equal(f"{selection}: the answer to {action}", json.loads(answer.body).get("results"), ["done"])


def record_topic(nodes: Nodes, topic: str) -> Leases:
    channels = {"ordered": {"http_receive": "on", "order": "on"}, "plain": {"http_receive": "on"}}
    act(nodes, "configure_topic", topic, settings={"order_key": "json:/buyer"}, channels=channels)
    for buyer in "xyzxyz":
        publish(nodes, topic, document(buyer=buyer))
    receipts = {}
    lost_polls = {}
    for channel in channels:
        receipts[channel], _ = take(nodes, f"topic={topic}&channel={channel}", 1)
        _, lost_polls[channel] = take(nodes, f"topic={topic}&channel={channel}", 2)
    ordered = f"topic={topic}&channel=ordered"
    late_receipt, _ = take(nodes, ordered, 3, lease="1s")
    second_receipt, _ = take(nodes, ordered, 3)
    settle(nodes, ordered, late_receipt, "finish")
    if topic == IN_CHECKPOINT:
        cause_checkpoint(nodes, topic)
        for channel in channels:
            for number in (7, 8, 9):
                post(nodes, f"/channel/finish?topic={topic}&channel={channel}&id={number:016x}")
    return Leases(receipts=receipts, lost_polls=lost_polls, second_receipt=second_receipt)


def record(programs: Programs, case: Case, folder: Path) -> dict[str, Leases]:
    nodes = Nodes(programs, case, folder, *SMALL_BUDGET, *LONG_LEASES)
    recorded = {topic: record_topic(nodes, topic) for topic in (IN_LOG, IN_CHECKPOINT)}
    nodes.end(signal.SIGKILL)
    return recorded


def expect_only(nodes: Nodes, selection: str, when: str, numbers: list[int]) -> None:
    """Expects the first attempts of these messages, and no other message."""
    messages = receive(nodes.http[0], selection, len(numbers)) if numbers else []
    messages += poll(nodes, selection, "15m", secrets.token_hex(8))
    found = sorted((int(message["id"], 16), message["attempts"]) for message in messages)
    expect_equal(f"{selection}: the ids and attempts {when}", found, [(number, 1) for number in numbers])


def compare_topic(nodes: Nodes, topic: str, leases: Leases) -> None:
    plain = f"topic={topic}&channel=plain"
    expect_only(nodes, plain, "while the leases run", [3, 4, 5, 6])
    settle(nodes, plain, leases["receipts"]["plain"], "finish", unanswered=leases["lost_polls"]["plain"])
    expect_only(nodes, plain, "after the lost poll is named", [2])

    ordered = f"topic={topic}&channel=ordered"
    expect_only(nodes, ordered, "while the leases run", [])
    settle(nodes, ordered, leases["receipts"]["ordered"], "finish", unanswered=leases["lost_polls"]["ordered"])
    expect_only(nodes, ordered, "after the lost poll is named and 1 is finished", [2, 4])
    settle(nodes, ordered, leases["second_receipt"], "retry")
    expect_only(nodes, ordered, "after the second lease of 3", [6])


def compare(programs: Programs, case: Case, folder: Path, recorded: dict[str, Leases]) -> str:
    nodes = Nodes(programs, case, folder, *LONG_LEASES)
    for topic, leases in recorded.items():
        compare_topic(nodes, topic, leases)
    nodes.end()
    return f"the leases of {len(recorded)} topics"
