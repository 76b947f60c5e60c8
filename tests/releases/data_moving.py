"""Records and compares set-ups, key faults, forced releases, a changed order rule and restored topics."""

import json
import re
import signal
from functools import partial
from pathlib import Path
from typing import TypedDict

from harness.checks import check
from harness.waiting import wait_for

from client import Answer, get, metric
from data_cases import Case, Nodes
from data_compare import wait_for_figures
from data_settings import CENTURY, consume, expect_duplicate, expect_new, post, shown, shown_of
from programs import SMALL_BUDGET, Programs

WITH_FAULTS = ("faults-log", "faults-checkpoint")
REORDERED = ("reordered-log", "reordered-checkpoint")
RESTORED = ("restored", "restored-copy")
DEDUP = {"dedup_key": "json:/key", "dedup_window": CENTURY}


class Moving(TypedDict):
    shown: dict[str, dict[str, object]]  # `data_settings.shown` by topic
    ids_after_restore: dict[str, int]  # by topic


def document(**fields: object) -> bytes:
    return json.dumps(fields).encode()


# Each second body reuses a key. A second key has room for only the beginning of the long key.
CONFLICTING = [document(key=key, version=version) for key in ("short", "long" * 60) for version in (1, 2)]
KEYLESS = [b"{}", b"malformed"]
FAULTS = len(CONFLICTING) // 2 + len(KEYLESS)


def act(nodes: Nodes, kind: str, topic: str, **fields: object) -> None:
    post(nodes, "/api/v1/actions", document(kind=kind, topic=topic, **fields))


def publish(nodes: Nodes, topic: str, body: bytes) -> Answer:
    return post(nodes, f"/pub?topic={topic}", body)


def id_of(answer: Answer) -> int:
    return int(answer.headers["X-NSQ-Message-Id"], 16)


def cause_checkpoint(nodes: Nodes, topic: str) -> None:
    """Publishes three large messages, which put the topic's history into a checkpoint."""
    checkpoints = partial(metric, nodes.http[0], "nsquorum_checkpoints_total")
    before = checkpoints()
    for number in range(3):
        publish(nodes, topic, document(key=f"large {number}", buyer="a", filler="x" * 720_000))
    wait_for(f"a checkpoint of {topic}", lambda: checkpoints() > before)


def record_faults(nodes: Nodes, topic: str) -> None:
    """Leaves seven messages, of which the last has a released key."""
    settings = DEDUP | {"dedup_conflict": "store", "missing_key": "store"}
    act(nodes, "configure_topic", topic, settings=settings, channels={"c": {}})
    for body in (*CONFLICTING, *KEYLESS, document(key="released")):
        publish(nodes, topic, body)
    consume(nodes, topic, *range(1, 8))
    act(nodes, "release_key", topic, id=f"{7:016x}", force=True)


def compare_faults(nodes: Nodes, topic: str) -> None:
    for number, body in enumerate(CONFLICTING, 1):
        expect_duplicate(nodes, f"/pub?topic={topic}", body, number)
    expect_new(nodes, f"/pub?topic={topic}", document(key="released"))


def compare_fault_counts(nodes: Nodes) -> None:
    """Only the problem shows the stored count. It expires, so each topic gets one more fault."""

    def counts() -> dict[str, int]:
        problems = json.loads(get(nodes.http[0], "/api/v1/problems"))["items"]
        texts = {item["subject"]["topic"]: item["text"] for item in problems if item["code"] == "key_faults"}
        return {topic: int(re.findall(r"\d+", text)[0]) for topic, text in texts.items()}

    for topic in WITH_FAULTS:
        publish(nodes, topic, KEYLESS[0])
    wait_for_figures("the counts of key faults", counts, dict.fromkeys(WITH_FAULTS, FAULTS + 1))


def record_reordered(nodes: Nodes, topic: str) -> None:
    """Leaves three messages, of which 1 is dead. The first rule makes 3 wait for it, and the second rule 2."""
    channels = {"c": {"order": "on", "max_attempts": "1"}}
    act(nodes, "configure_topic", topic, settings={"order_key": "json:/shop", "keep": CENTURY}, channels=channels)
    publish(nodes, topic, document(shop="x", buyer="a"))
    consume(nodes, topic, 1, failing=(1,))
    publish(nodes, topic, document(shop="y", buyer="a"))
    publish(nodes, topic, document(shop="x", buyer="b"))
    act(nodes, "configure_topic", topic, settings={"order_key": "json:/buyer"})


def compare_reordered(nodes: Nodes, topic: str) -> None:
    consume(nodes, topic, 3)
    post(nodes, f"/channel/redrive?topic={topic}&channel=c")
    consume(nodes, topic, 1, 2)


def record_restored(nodes: Nodes) -> dict[str, int]:
    """The backup has three messages: a finished, a dead and a waiting one. Returns the id of a later message."""
    original, copy = RESTORED
    act(nodes, "configure_topic", original, settings=DEDUP, channels={"c": {"max_attempts": "1"}})
    for key in (1, 2):
        publish(nodes, original, document(key=key))
    consume(nodes, original, 1, 2, failing=(2,))
    publish(nodes, original, document(key=3))
    nodes.programs.must_run("backup", "--to", "backup", *nodes.server_flags)
    publish(nodes, original, document(key="lost"))
    act(nodes, "delete_topic", original)
    for flags in ([], ["--as", copy]):
        nodes.programs.must_run("restore", "--from", "backup", "--topic", original, *flags, *nodes.server_flags)
    return {topic: id_of(publish(nodes, topic, document(key="later"))) for topic in RESTORED}


def compare_restored(nodes: Nodes, topic: str, later_id: int) -> None:
    expect_duplicate(nodes, f"/pub?topic={topic}", document(key=1), 1)
    expect_duplicate(nodes, f"/pub?topic={topic}", document(key="later"), later_id)
    new_id = id_of(publish(nodes, topic, document(key="lost")))
    check(new_id > later_id, f"{topic}: the id after {later_id} is {new_id}")
    consume(nodes, topic, 3, later_id, new_id)


def record(programs: Programs, case: Case, folder: Path) -> Moving:
    nodes = Nodes(programs, case, folder, *SMALL_BUDGET)
    ids_after_restore = record_restored(nodes)
    for topic in WITH_FAULTS:
        record_faults(nodes, topic)
    for topic in REORDERED:
        record_reordered(nodes, topic)
    for topic in (WITH_FAULTS[-1], REORDERED[-1]):
        cause_checkpoint(nodes, topic)
    topics = {topic: shown(nodes, topic) for topic in (*WITH_FAULTS, *REORDERED, *RESTORED)}
    nodes.end(signal.SIGKILL)
    return Moving(shown=topics, ids_after_restore=ids_after_restore)


def compare(programs: Programs, case: Case, folder: Path, recorded: Moving) -> str:
    nodes = Nodes(programs, case, folder)
    for topic, expected in recorded["shown"].items():
        wait_for_figures(f"the settings and messages of {topic}", partial(shown_of, nodes, topic, expected), expected)
    for topic in WITH_FAULTS:
        compare_faults(nodes, topic)
    compare_fault_counts(nodes)
    for topic in REORDERED:
        compare_reordered(nodes, topic)
    for topic, later_id in recorded["ids_after_restore"].items():
        compare_restored(nodes, topic, later_id)
    nodes.end()
    return f"{len(recorded['shown'])} topics"
