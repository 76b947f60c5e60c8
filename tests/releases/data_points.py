"""Records and compares a backup with restore points. Each point must restore the moment at which it was made."""

import copy
import time
from datetime import datetime
from pathlib import Path
from typing import TypedDict

from harness.processes import Server
from harness.waiting import wait_for

from data_archive import Contents
from data_cases import WITH_SETTINGS, Case, Nodes, key_flags
from data_compare import compare_messages, compare_stats
from data_settings import CENTURY, expect_duplicate, expect_new, post
from data_writer import TopicWriter, mixed
from programs import Programs, expect_equal, printed_json

PLACE = "backups"
KEYED = WITH_SETTINGS + "points"  # gets one message before each moment, with the moment's number as its dedup key
MOMENTS = 3


class Moment(TypedDict):
    time: str
    contents: Contents


class Points(TypedDict):
    moments: list[Moment]  # the whole backup, and then restore points
    listed: list[list[str]]  # the time and the state of each line of `backups --all`


def listed(programs: Programs, folder: Path) -> list[list[str]]:
    return [[row["time"], row["state"]] for row in programs.json_lines("backups", str(folder / PLACE), "--all")]


def next_cut(follower: Server, after: float) -> str:
    def times() -> list[str]:
        cuts = [row["time"] for row in printed_json(follower) if row["cut"]]
        return [cut for cut in cuts if datetime.fromisoformat(cut).timestamp() > after]

    return str(wait_for("a restore point", times)[0])


def record(programs: Programs, case: Case, folder: Path) -> Points:
    """Between the moments, messages are published and consumed, and a topic is deleted."""
    keys = key_flags(case, folder)
    nodes = Nodes(programs, case, programs.directory, *keys)
    orders, mistake = TopicWriter(nodes, "orders", "untouched", "partly"), TopicWriter(nodes, "mistake", "c")
    post(nodes, "/topic/configure?topic=orders&compression=on")
    post(nodes, f"/topic/configure?topic={KEYED}&dedup_key=given&dedup_window={CENTURY}")
    follower, moments = None, []
    for number in range(1, MOMENTS + 1):
        post(nodes, f"/pub?topic={KEYED}&dedup_key={number}", b"x")
        orders.publish(5, 300)
        orders.consume("partly", 4, mixed)
        if number < MOMENTS:
            mistake.publish(1, 100 if case.is_encrypted else 300_000)  # a large message makes a file of several parts
            contents = Contents(topics={"orders": orders.state, "mistake": mistake.state}, deleted={})
        else:
            nodes.post("delete", "mistake")
            contents = Contents(topics={"orders": orders.state}, deleted={"mistake": mistake.state["last"]})
        time.sleep(2)  # FIN and REQ have no answer, and nothing shows when they are on disk
        changed_at = time.time()
        if follower is None:
            flags = ["--every", "10s", "--json", "--to", str(folder / PLACE), *nodes.server_flags, *keys]
            follower = programs.start("nsquorum", "backup", "--follow", *flags)
            changed_at = 0
        moments.append(Moment(time=next_cut(follower, changed_at), contents=copy.deepcopy(contents)))
    expect_equal("the exit code of `backup --follow`", follower.stop(), 0)
    nodes.end()
    return Points(moments=moments, listed=listed(programs, folder))


def compare(programs: Programs, case: Case, folder: Path, points: Points) -> str:
    keys, place = key_flags(case, folder), str(folder / PLACE)
    expect_equal("the lines of `backups`", listed(programs, folder), points["listed"])
    if case.is_encrypted:
        programs.must_run("verify", place, code=3)
        programs.must_run("restore", "--from", place, "--data-path", "without-key", code=1)
    for number, moment in enumerate(points["moments"], 1):
        until = ["--until", moment["time"]] if number < len(points["moments"]) else []
        target = programs.directory / f"moment-{number}"
        programs.must_run("verify", place, *until, *keys)
        restore = ["restore", "--from", place, "--data-path", str(target / "node-1")]
        (report,) = programs.json_lines(*restore, *until, *keys)
        expect_equal("the restored time", report["time"], moment["time"])
        expect_equal(f"whether {moment['time']} is a cut", report["cut"], True)
        nodes = Nodes(programs, case, target, *keys)
        compare_stats(nodes, moment["contents"])
        compare_messages(nodes, moment["contents"])
        expect_duplicate(nodes, f"/pub?topic={KEYED}&dedup_key={number}", b"x", number)
        expect_new(nodes, f"/pub?topic={KEYED}&dedup_key={number + 1}", b"x")
        nodes.end()
    return f"{len(points['moments'])} restored moments"
