"""Records and compares given-up messages, and the outcomes and histories of messages."""

import json
import signal
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import NotRequired, TypedDict

from client import Connection, get
from data_cases import Case, Nodes
from data_compare import wait_for_figures
from data_forwarding import unfinished
from data_moving import act, cause_checkpoint
from data_settings import CENTURY, post
from programs import SMALL_BUDGET, Programs, expect_equal

KEPT_IN_LOG = "kept-log"
KEPT_IN_CHECKPOINT = "kept-checkpoint"
UNKEPT = "unkept"  # has no `keep`, so it stores a finished message only if the message was given up
TOPICS = (KEPT_IN_LOG, KEPT_IN_CHECKPOINT, UNKEPT)
# The ids of the messages, named after what happens to them in the channel `c`.
CONSUMED = 1
GIVEN_UP = 2
REDRIVEN = 3
DISCARDED = 4
# By id: the delivery at which the consumer finishes the message. From the sixth on, the message is given up.
LAST_ATTEMPT = {CONSUMED: 3, GIVEN_UP: 6, REDRIVEN: 6, DISCARDED: 7}
OUTCOMES_IN_C = {CONSUMED: "consumed", GIVEN_UP: "given_up", REDRIVEN: None, DISCARDED: "discarded"}
# Each of these channels is named after the outcome of all its messages.
ENDED_CHANNELS = ("emptied", "cancelled", "skipped_by_seek", "before_channel")
STEP_FIELDS = ("event", "attempt", "cause", "reason", "outcome")


class Outcomes(TypedDict):
    histories: dict[str, dict[str, object]]  # `histories` by topic
    endings: NotRequired[dict[str, dict[str, object]]]  # `endings` by topic; from feature level 16 on


def body(number: int) -> bytes:
    return f"invoice {number}".encode()


def given_up(nodes: Nodes, topic: str) -> list[int]:
    lines = get(nodes.http[0], f"/messages?topic={topic}&channel=c&state=given_up").splitlines()
    return [int(json.loads(line)["id"], 16) for line in lines]


def histories(nodes: Nodes, topic: str) -> dict[str, object]:
    """The outcome and the steps of each message that the topic still has, in each channel."""
    numbers = list(LAST_ATTEMPT)
    if topic == UNKEPT:
        numbers = [GIVEN_UP, REDRIVEN]
    found: dict[str, object] = {}
    for number in numbers:
        message = json.loads(get(nodes.http[0], f"/api/v1/message?topic={topic}&id={number:016x}"))
        for channel in message["channels"]:
            key = f"{channel['channel']} {number}"
            found[f"{key} outcome"] = channel["outcome"]
            found[f"{key} complete"] = channel["history_complete"]
            found[f"{key} steps"] = [{name: step.get(name) for name in STEP_FIELDS} for step in channel["history"]]
    return found


def endings(nodes: Nodes, topic: str) -> dict[str, object]:
    """The outcomes that `peek --outcomes` lists. They come from the channels' states, and not from the log."""
    found: dict[str, object] = {}
    for channel in ("c", *ENDED_CHANNELS):
        listed = nodes.programs.json_lines("peek", topic, channel, "--outcomes", *nodes.server_flags)
        messages = listed[:-1][: len(LAST_ATTEMPT)]  # the last line has the totals
        found |= {f"{channel} {int(message['id'], 16)}": message.get("outcome") for message in messages}
    return found


def record_given_up(nodes: Nodes, topic: str) -> None:
    """Publishes the messages, and brings about OUTCOMES_IN_C."""
    for number in LAST_ATTEMPT:
        post(nodes, f"/pub?topic={topic}", body(number))
    with closing(Connection(nodes.tcp[0])) as consumer:
        consumer.subscribe(topic, "c", len(LAST_ATTEMPT))
        for _ in range(sum(LAST_ATTEMPT.values())):
            message = consumer.message()
            if message.attempts == 1:
                post(nodes, f"/failure?topic={topic}&channel=c&id={message.id:016x}", "Gebühr abgelehnt".encode())
            if message.attempts < LAST_ATTEMPT[message.id]:
                consumer.requeue(message, 0)
            else:
                consumer.finish(message)
        consumer.request("CLS")  # or the redriven message could go to the closed connection
        expected = {topic: [GIVEN_UP, REDRIVEN, DISCARDED]}
        wait_for_figures("the given-up messages", lambda: {topic: given_up(nodes, topic)}, expected)
    act(nodes, "redrive", topic, channel="c", id=f"{REDRIVEN:016x}", given_up=True)
    act(nodes, "discard", topic, channel="c", id=f"{DISCARDED:016x}", given_up=True)


def record_kept(nodes: Nodes, topic: str) -> None:
    channels: dict[str, object] = {"c": {}, "emptied": {}, "cancelled": {}, "skipped_by_seek": {}}
    act(nodes, "configure_topic", topic, settings={"keep": CENTURY}, channels=channels)
    record_given_up(nodes, topic)
    nodes.post("empty", topic, "emptied")
    for number in LAST_ATTEMPT:
        post(nodes, f"/channel/finish?topic={topic}&channel=cancelled&id={number:016x}")
    post(nodes, f"/channel/seek?topic={topic}&channel=skipped_by_seek&to=end&drop=true")
    nodes.post("create", topic, "before_channel")


def complete_histories(nodes: Nodes, topic: str) -> dict[str, object]:
    """Waits for `histories` with the intended outcomes and all steps. A busy node leaves steps out."""
    if topic == UNKEPT:
        outcomes = {f"c {number}": OUTCOMES_IN_C[number] for number in (GIVEN_UP, REDRIVEN)}
    else:
        outcomes = {f"c {number}": outcome for number, outcome in OUTCOMES_IN_C.items()}
        for channel in ENDED_CHANNELS:
            outcomes |= {f"{channel} {number}": channel for number in LAST_ATTEMPT}
    expected: dict[str, object] = {}
    for key, outcome in outcomes.items():
        expected[f"{key} outcome"] = outcome
        expected[f"{key} complete"] = True
    found: dict[str, object] = {}

    def without_steps() -> dict[str, object]:
        found.update(histories(nodes, topic))
        return {key: found.get(key) for key in expected}

    wait_for_figures(f"the outcomes in {topic}", without_steps, expected)
    return found


def record_topics(nodes: Nodes) -> Outcomes:
    for topic in (KEPT_IN_LOG, KEPT_IN_CHECKPOINT):
        record_kept(nodes, topic)
    act(nodes, "configure_topic", UNKEPT, channels={"c": {}})
    record_given_up(nodes, UNKEPT)
    for topic in (KEPT_IN_CHECKPOINT, UNKEPT):
        cause_checkpoint(nodes, topic)
    return Outcomes(histories={topic: complete_histories(nodes, topic) for topic in TOPICS})


def record(programs: Programs, case: Case, folder: Path) -> Outcomes:
    nodes = Nodes(programs, case, folder, *SMALL_BUDGET)
    recorded = record_topics(nodes)
    recorded["endings"] = {topic: endings(nodes, topic) for topic in (KEPT_IN_LOG, KEPT_IN_CHECKPOINT)}
    nodes.end(signal.SIGKILL)
    return recorded


def compare_redrive(nodes: Nodes, topic: str) -> None:
    expect_equal(f"{topic}: the given-up messages", given_up(nodes, topic), [GIVEN_UP])
    act(nodes, "redrive", topic, channel="c", given_up=True)
    count = len(unfinished(nodes, topic, "c"))
    with closing(Connection(nodes.tcp[0])) as consumer:
        consumer.subscribe(topic, "c", count)
        messages = [consumer.message() for _ in range(count)]
    # The other messages are those of `cause_checkpoint`.
    delivered = {message.id: (message.attempts, message.body) for message in messages if message.id in LAST_ATTEMPT}
    expected = {number: (1, body(number)) for number in (GIVEN_UP, REDRIVEN)}
    expect_equal(f"{topic}: the attempts and bodies after a redrive", delivered, expected)


def compare_topics(nodes: Nodes, recorded: Outcomes) -> str:
    for topic, expected in recorded.get("endings", {}).items():
        wait_for_figures(f"the endings in {topic}", partial(endings, nodes, topic), expected)
    for topic, expected in recorded["histories"].items():
        wait_for_figures(f"the histories in {topic}", partial(histories, nodes, topic), expected)
        compare_redrive(nodes, topic)
    return f"{len(recorded['histories'])} topics"


def compare(programs: Programs, case: Case, folder: Path, recorded: Outcomes) -> str:
    nodes = Nodes(programs, case, folder)
    compared = compare_topics(nodes, recorded)
    nodes.end()
    return compared
