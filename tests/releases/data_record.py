"""Writes the data of a release: topics and channels in every state that a directory can hold."""

import json
import signal
import time
from functools import partial
from pathlib import Path

from harness.checks import Failed
from harness.waiting import wait_for

import data_accounts
import data_addresses
import data_archive
import data_calls
import data_dead_letters
import data_erasing
import data_export
import data_failures
import data_fair
import data_forwarding
import data_headers
import data_held
import data_keys
import data_leases
import data_moving
import data_outcomes
import data_pair
import data_pins
import data_points
import data_resending
import data_settings
from client import metric
from data_archive import Contents
from data_cases import CASES, Case, Nodes, add_key, key_flags
from data_writer import LONG_DELAY_MS, SHORT_DELAY_MS, TopicWriter, mixed
from programs import SMALL_BUDGET, Programs, side_by_side

# Each case lengthens the quick tier, and `up-stopped` already has the directories of stopped nodes.
RECORDED = [name for name in CASES if name not in ("one-stopped", "three-stopped")]


def busy_topic(nodes: Nodes, name: str, bulk: int) -> TopicWriter:
    """With `bulk` large messages the topic's history ends up in a checkpoint, without them only in the log."""
    topic = TopicWriter(nodes, name, "untouched", "done", "partly", "again", "paused", "emptied", "deleted")
    for count, size in ((1, 1), (200, 100), (3, 5000)):
        topic.publish(count, size)
    topic.consume("done", 204, lambda _: "finish")
    topic.consume("partly", 100, mixed)
    for _ in range(2):
        topic.consume("again", 204, lambda _: "requeue")
    topic.act("pause", "paused")
    topic.act("empty", "emptied")
    topic.act("delete", "deleted")
    topic.act("create", "late")
    if bulk:
        topic.publish(1, 1 << 20)
        topic.publish(bulk, 8192)
    topic.publish(20, 300)
    topic.consume("late", len(topic.state["channels"]["late"]), lambda n: "hold" if n % 50 == 7 else "finish")
    topic.publish(3, 50, LONG_DELAY_MS)
    topic.publish(3, 50, SHORT_DELAY_MS)
    topic.publish(5, 60)
    return topic


def purged_topic(nodes: Nodes) -> TopicWriter:
    """No channel needs the front of this topic's log."""
    topic = TopicWriter(nodes, "purged", "reader")
    for _ in range(2):
        topic.publish(320, 8192)
        topic.consume("reader", 320, lambda _: "finish")
    topic.publish(10, 200)
    return topic


def paused_topic(nodes: Nodes) -> TopicWriter:
    topic = TopicWriter(nodes, "paused-topic", "a", "b")
    topic.publish(5, 40)
    nodes.post("pause", topic.name)
    topic.state["paused"] = True
    topic.publish(5, 40)
    return topic


def deleted_topic(nodes: Nodes, name: str) -> int:
    """Returns the highest message id."""
    topic = TopicWriter(nodes, name, "old")
    topic.publish(40, 70)
    nodes.post("delete", name)
    return topic.state["last"]


def compressed_topic(nodes: Nodes) -> TopicWriter:
    """Has compressed entries between plain ones."""
    topic = TopicWriter(nodes, "compressed", "untouched", "partly")
    for compression in ("on", "off", "on"):
        data_settings.post(nodes, f"/topic/configure?topic={topic.name}&compression={compression}&max_defer=49d")
        topic.publish(4, 300)
        topic.publish(1, 1500)
    topic.consume("partly", 10, mixed)
    topic.publish(1, 1500, LONG_DELAY_MS)
    return topic


def fill(nodes: Nodes) -> list[TopicWriter]:
    topics = [busy_topic(nodes, "orders", 320), busy_topic(nodes, "small", 0), purged_topic(nodes), paused_topic(nodes)]
    no_channels = TopicWriter(nodes, "no-channels")
    no_channels.publish(30, 80)
    longest_names = TopicWriter(nodes, "N." + "x_-" * 20 + "64", "c" * 64)
    reborn = TopicWriter(nodes, "reborn", "new", last=deleted_topic(nodes, "reborn"))
    reborn.publish(12, 90)
    reborn.consume("new", 4, lambda _: "finish")
    return [*topics, no_channels, longest_names, reborn, compressed_topic(nodes)]


def record_topics(programs: Programs, case: Case, folder: Path) -> Contents:
    directory = programs.directory if case.ending == "backup" else folder
    nodes = Nodes(programs, case, directory, *SMALL_BUDGET, *key_flags(case, folder))
    # The archive cannot shrink encrypted data, so there is little of it, and only a single node gets a checkpoint.
    has_checkpoint = not case.is_encrypted or case.nodes == 1
    topics = [paused_topic(nodes), compressed_topic(nodes)] if case.is_encrypted else fill(nodes)
    contents = Contents(topics={topic.name: topic.state for topic in topics}, deleted={})
    if not case.is_encrypted:
        contents["deleted"] = {"gone": deleted_topic(nodes, "gone")}
        contents["with_settings"] = data_settings.record(nodes)
        contents["with_limit"] = data_failures.record_full_topic(nodes)
    contents["with_keys"] = data_keys.record(nodes)
    contents["with_failures"] = data_failures.record(nodes, has_checkpoint)
    if has_checkpoint and case.command != "nsqd":
        wait_for("a checkpoint", lambda: metric(nodes.http[0], "nsquorum_checkpoints_total"))
    # FIN and REQ have no answer, and nothing shows when they are on disk. `record` checks the result at its end.
    time.sleep(2)
    nodes.wait_in_sync()
    if case.ending == "backup":
        programs.must_run("backup", "--to", str(folder), "--http-address", f"127.0.0.1:{nodes.http[0]}")
    nodes.end(signal.SIGKILL if case.ending == "kill" else signal.SIGTERM)
    return contents


def record_case(name: str, data: Path, scratch: Path) -> object:
    case, folder = CASES[name], data / name
    recorders = {
        "topics": record_topics,
        "points": data_points.record,
        "export": data_export.record,
        "accounts": data_accounts.record,
        "forwarding": data_forwarding.record,
        "resending": data_resending.record,
        "moving": data_moving.record,
        "outcomes": data_outcomes.record,
        "headers": data_headers.record,
        "erasing": data_erasing.record,
        "held": data_held.record,
        "leases": data_leases.record,
        "fair": data_fair.record,
        "pins": data_pins.record,
        "addresses": data_addresses.record,
        "calls": data_calls.record,
        "dead-letters": data_dead_letters.record,
        "pair": data_pair.record,
    }
    folder.mkdir()
    if case.is_encrypted:
        add_key(folder)
    with Programs(scratch / f"record-{name}") as programs:
        try:
            expected = recorders[case.holds](programs, case, folder)
        except Exception as error:
            raise Failed(f"recording {name}: {programs.explain(error)}") from error
    if case.is_encrypted:
        add_key(folder)  # as in the middle of a rotation: the data needs the second key of the file
    print(f"{name}: written")
    return expected


def record(release: Path, scratch: Path) -> None:
    data = scratch / "recorded"
    data.mkdir()
    expected = side_by_side(partial(record_case, data=data, scratch=scratch), RECORDED)
    cases = dict(zip(RECORDED, expected, strict=True))
    (data / "expected.json").write_text(json.dumps({"cases": cases}, separators=(",", ":")))
    data_archive.pack(data, release)
