"""Records and compares more given-up messages and dead letters than a topic keeps details of, and put-backs."""

import json
import signal
import time
import zlib
from contextlib import closing
from datetime import datetime
from pathlib import Path
from typing import Any

from harness.checks import check
from harness.waiting import wait_for

from client import Connection, get, receive
from data_cases import Case, Nodes
from data_compare import wait_for_figures
from data_headers import settle_next
from data_moving import act, cause_checkpoint, document
from data_settings import flat_settings, post
from programs import SMALL_BUDGET, Programs, expect_equal

ABANDONED = "abandoned"
DECLINED = "declined"
CONFIGURED = "configured"
LATER_IN_LOG = "later-log"
LATER_IN_CHECKPOINT = "later-checkpoint"
# The messages before and after a checkpoint. A topic keeps the details of 10,000 given-up messages, and 11,000 reasons.
ABANDONED_COUNTS = (10_300, 20)
DECLINED_COUNTS = (11_400, 30)
LARGE_MESSAGES = 3  # of `cause_checkpoint`
REASONS = ("card declined", "HTTP 422 for invoice RE-{}", "HTTP 503 for invoice RE-{}")
PUT_BACKS = 30
# These were written, so they stay even if they equal a default that changes.
TOPIC_SETTINGS = {"given_up": "drop"}
CHANNEL_SETTINGS = {"given_up": "keep", "http_receive": "off"}

Shown = dict[str, object]


def listed(nodes: Nodes, topic: str, selection: str = "") -> list[dict[str, Any]]:
    """All pages of /messages for the channel `c`."""
    path = f"/messages?topic={topic}&channel=c&count=1000{selection}"
    messages: list[dict[str, Any]] = []
    lines = get(nodes.http[0], path).splitlines()
    while lines:
        messages += map(json.loads, lines)
        lines = get(nodes.http[0], f"{path}&from={int(messages[-1]['id'], 16) + 1:016x}").splitlines()
    return messages


def digest(messages: list[dict[str, Any]]) -> str:
    fields = [(message["id"], message["timestamp"], message["body"]) for message in messages]
    return f"{len(messages)} messages with the CRC {zlib.crc32(json.dumps(fields).encode())}"


def shown(nodes: Nodes) -> Shown:
    groups = json.loads(get(nodes.http[0], f"/api/v1/groups?topic={DECLINED}&channel=c"))["groups"]
    return {
        "given up": digest(listed(nodes, ABANDONED, "&state=given_up")),
        "dead": digest(listed(nodes, DECLINED, "&state=dead")),
        "dead with 422": digest(listed(nodes, DECLINED, "&match=422")),
        "groups": sorted([group["first_id"], group["count"], group["reason"]] for group in groups),
    }


def publish_numbers(nodes: Nodes, topic: str, count: int) -> None:
    post(nodes, f"/mpub?topic={topic}", "\n".join(map(str, range(count))).encode())


def give_up(nodes: Nodes, count: int) -> None:
    """Every hundredth message succeeds, so that the given-up ids are not one range."""
    with closing(Connection(nodes.tcp[0])) as consumer:
        consumer.subscribe(ABANDONED, "c", 2500)
        while count:
            message = consumer.message()
            if message.attempts == 6 or message.id % 100 == 0 or not message.body.isdigit():
                consumer.finish(message)
                count -= 1
            else:
                consumer.requeue(message, 0)
        wait_for("the stored FINs", lambda: not get(nodes.http[0], f"/messages?topic={ABANDONED}&channel=c"))


def record_abandoned(nodes: Nodes) -> None:
    before, after = ABANDONED_COUNTS
    act(nodes, "configure_topic", ABANDONED, channels={"c": {}})
    publish_numbers(nodes, ABANDONED, before)
    give_up(nodes, before)
    cause_checkpoint(nodes, ABANDONED)
    publish_numbers(nodes, ABANDONED, after)
    give_up(nodes, LARGE_MESSAGES + after)
    count = len(listed(nodes, ABANDONED, "&state=given_up"))
    expect_equal("the number of given-up messages", count, before - before // 100 + after)


def bury(nodes: Nodes, count: int) -> None:
    selection = f"topic={DECLINED}&channel=c"
    for done in range(0, count, 100):
        items = []
        for message in receive(nodes.http[0], selection, min(100, count - done)):
            number = int(message["id"], 16)
            reason = REASONS[number % len(REASONS)].format(number)
            items.append({"receipt": message["receipt"], "action": "bury", "reason": reason})
        post(nodes, f"/settle?{selection}", document(items=items))


def record_declined(nodes: Nodes) -> None:
    before, after = DECLINED_COUNTS
    act(nodes, "configure_topic", DECLINED, channels={"c": {"http_receive": "on", "max_attempts": "3"}})
    publish_numbers(nodes, DECLINED, before)
    bury(nodes, before)
    cause_checkpoint(nodes, DECLINED)
    publish_numbers(nodes, DECLINED, after)
    bury(nodes, LARGE_MESSAGES + after)


def end_wait(nodes: Nodes, topic: str) -> None:
    post(nodes, f"/channel/retry?topic={topic}&channel=c")


def record_put_backs(nodes: Nodes, topic: str) -> None:
    """Leaves one message that has failed once, and was then put back."""
    act(nodes, "configure_topic", topic, channels={"c": {"http_receive": "on", "max_attempts": "3"}})
    post(nodes, f"/pub?topic={topic}", b"waits for a provider")
    settle_next(nodes, topic, "retry", delay="720h")
    for _ in range(PUT_BACKS):
        end_wait(nodes, topic)
        settle_next(nodes, topic, "later", delay="720h", reason="provider is down")
    if topic == LATER_IN_CHECKPOINT:
        cause_checkpoint(nodes, topic)
        for message in listed(nodes, topic)[1:]:
            post(nodes, f"/channel/finish?topic={topic}&channel=c&id={message['id']}")


def compare_put_backs(nodes: Nodes, topic: str) -> None:
    """Only the next wait shows the stored count: it lasts a second for each put-back."""
    selection = f"topic={topic}&channel=c"
    (message,) = listed(nodes, topic)
    expect_equal(f"{topic}: the reason", message["failure"]["reason"], "provider is down")
    end_wait(nodes, topic)
    (message,) = receive(nodes.http[0], selection, 1)
    expect_equal(f"{topic}: the attempt after the put-backs", message["attempts"], 2)
    settled_at = time.time()
    post(nodes, f"/settle?{selection}", document(items=[{"receipt": message["receipt"], "action": "later"}]))
    (message,) = listed(nodes, topic)
    wait_s = datetime.fromisoformat(message["due"]).timestamp() - settled_at
    check(wait_s > PUT_BACKS / 2, f"{topic}: the wait after {PUT_BACKS} put-backs is {wait_s:.0f} s")


def compare_settings(nodes: Nodes) -> None:
    found = flat_settings(get(nodes.http[0], f"/topic/settings?topic={CONFIGURED}"))
    for owner, settings in ((CONFIGURED, TOPIC_SETTINGS), (f"{CONFIGURED}/c", CHANNEL_SETTINGS)):
        for name, value in settings.items():
            expect_equal(f"{name} of {owner}", found.get(f"{owner} {name}"), value)


def record(programs: Programs, case: Case, folder: Path) -> Shown:
    nodes = Nodes(programs, case, folder, *SMALL_BUDGET)
    record_abandoned(nodes)
    record_declined(nodes)
    for topic in (LATER_IN_CHECKPOINT, LATER_IN_LOG):
        record_put_backs(nodes, topic)
    act(nodes, "configure_topic", CONFIGURED, settings=TOPIC_SETTINGS, channels={"c": CHANNEL_SETTINGS})
    recorded = shown(nodes)
    nodes.end(signal.SIGKILL)
    return recorded


def compare(programs: Programs, case: Case, folder: Path, recorded: Shown) -> str:
    nodes = Nodes(programs, case, folder)
    wait_for_figures("the given-up messages and dead letters", lambda: shown(nodes), recorded)
    act(nodes, "redrive", ABANDONED, channel="c", given_up=True)
    expect_equal("the unfinished messages after a redrive", digest(listed(nodes, ABANDONED)), recorded["given up"])
    for topic in (LATER_IN_LOG, LATER_IN_CHECKPOINT):
        compare_put_backs(nodes, topic)
    compare_settings(nodes)
    nodes.end()
    return "4 topics of failed messages"
