"""Records and compares channels with `fair=on`, where one buyer's message waits behind the backlog of three others."""

import signal
from functools import partial
from pathlib import Path

from harness.checks import check

from client import receive
from data_cases import Case, Nodes
from data_compare import wait_for_figures
from data_forwarding import unfinished
from data_leases import settle
from data_moving import act, cause_checkpoint, document, publish
from data_settings import CENTURY, consume, post, shown, shown_of
from programs import SMALL_BUDGET, Programs, expect_equal

IN_LOG = "fair-log"
IN_CHECKPOINT = "fair-checkpoint"
LARGE_BUYERS = ("x", "y", "z")
SMALL_BUYER = "small"
BACKLOG = 12  # of each large buyer

Shown = dict[str, dict[str, object]]  # `data_settings.shown` by topic


def record_topic(nodes: Nodes, topic: str) -> None:
    channels = {"c": {"order": "on", "fair": "on"}}
    act(nodes, "configure_topic", topic, settings={"order_key": "json:/buyer", "keep": CENTURY}, channels=channels)
    publish(nodes, topic, document(buyer=LARGE_BUYERS[0]))
    consume(nodes, topic, 1)
    post(nodes, f"/mpub?topic={topic}", b"\n".join(document(buyer=buyer) for buyer in LARGE_BUYERS * BACKLOG))
    publish(nodes, topic, document(buyer=SMALL_BUYER))


def record(programs: Programs, case: Case, folder: Path) -> Shown:
    nodes = Nodes(programs, case, folder, *SMALL_BUDGET)
    for topic in (IN_LOG, IN_CHECKPOINT):
        record_topic(nodes, topic)
    cause_checkpoint(nodes, IN_CHECKPOINT)
    recorded = {topic: shown(nodes, topic) for topic in (IN_LOG, IN_CHECKPOINT)}
    nodes.end(signal.SIGKILL)
    return recorded


def compare_turns(nodes: Nodes, topic: str) -> None:
    waiting = [(message["order_key"], int(message["id"], 16)) for message in unfinished(nodes, topic, "c")]
    delivered = []
    # Over HTTP each finish is stored before the next delivery, so no large buyer is blocked when a turn is given.
    selection = f"topic={topic}&channel=c"
    post(nodes, f"/channel/configure?{selection}&http_receive=on")
    for _ in waiting:
        (message,) = receive(nodes.http[0], selection, 1)
        settle(nodes, selection, message["receipt"], "finish")
        delivered.append((message["order_key"], int(message["id"], 16)))
    # The sort is stable, so each buyer's messages stay in the order of their deliveries.
    by_buyer = sorted(delivered, key=lambda delivery: delivery[0])
    expect_equal(f"{topic}/c: the deliveries of each buyer", by_buyer, sorted(waiting))
    # A new leader gives a key no turn until it has read that key, so the first rounds may lack the small buyer.
    turn = [buyer for buyer, _ in delivered].index(SMALL_BUYER)
    check(turn < len(delivered) // 2, f"{topic}/c: the small buyer waits for {turn} deliveries")


def compare(programs: Programs, case: Case, folder: Path, recorded: Shown) -> str:
    nodes = Nodes(programs, case, folder)
    for topic, expected in recorded.items():
        wait_for_figures(f"the settings and messages of {topic}", partial(shown_of, nodes, topic, expected), expected)
        compare_turns(nodes, topic)
    nodes.end()
    return f"{len(recorded)} topics"
