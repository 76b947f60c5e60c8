"""What a worker with 64 places costs three nodes, beside an earlier program, in interleaved rounds.

Run it as `tests/run bench/libraries/workers.py EARLIER_PROGRAM`. Each measurement has a new cluster, whose ordered
channel has a backlog of invoices. The worker is Python's, and its handler does nothing.
"""

import argparse
import asyncio
import json
import os
import statistics
import tempfile
import time
from collections import Counter
from dataclasses import dataclass, fields
from pathlib import Path

import nsquorum
from harness.checks import check
from harness.http_client import call
from harness.nodes import Node, start_nodes
from harness.processes import PATIENCE_S, stop_all
from harness.waiting import wait_for

TOPIC = "invoices"
CHANNEL = "billing"
PLACES = 64
BATCH = 500


@dataclass(frozen=True)
class Load:
    name: str
    keys: int
    messages: int


@dataclass(frozen=True)
class Figures:
    rate: float
    processor_ms_per_message: float
    memory_mib: float


LOADS = [Load("many keys", keys=1000, messages=10_000), Load("one key", keys=1, messages=300)]


def processor_seconds(nodes: list[Node]) -> float:
    ticks = 0
    for node in nodes:
        after_name = Path(f"/proc/{node.process.pid}/stat").read_text().rpartition(")")[2].split()
        # The fields utime and stime.
        ticks += int(after_name[11]) + int(after_name[12])
    return ticks / os.sysconf("SC_CLK_TCK")


def memory_mib(nodes: list[Node]) -> float:
    """Without the pages of the program's file, which depend on the page cache."""
    statuses = [Path(f"/proc/{node.process.pid}/status").read_text() for node in nodes]
    return sum(int(status.partition("RssAnon:")[2].split()[0]) for status in statuses) / 1024


def fill(node: Node, load: Load) -> None:
    path = f"/topic/configure?topic={TOPIC}&order_key=json:/customer&order=on&http_receive=on"
    wait_for("the topic's settings", lambda: call(node.http, "POST", path)[0] == 200)
    check(call(node.http, "POST", f"/channel/create?topic={TOPIC}&channel={CHANNEL}")[0] == 200, "a channel")
    invoices = [{"number": number, "customer": number % load.keys} for number in range(load.messages)]
    bodies = [json.dumps(invoice | {"text": os.urandom(80).hex()}) for invoice in invoices]
    with nsquorum.Client(node.http) as queue:
        for first in range(0, len(bodies), BATCH):
            queue.publish_batch(TOPIC, bodies[first : first + BATCH])


async def work(nodes: list[Node], load: Load) -> Figures:
    runs: Counter[str] = Counter()
    ended = asyncio.Event()

    async def handle(message: nsquorum.Message) -> None:
        runs[message.id] += 1
        if len(runs) == load.messages:
            ended.set()

    async with nsquorum.AsyncClient([node.http for node in nodes]) as queue:
        worker = queue.worker(TOPIC, CHANNEL, handle, concurrency=PLACES)
        began = time.monotonic()
        used_before = processor_seconds(nodes)
        running = asyncio.create_task(worker.run())
        await asyncio.wait_for(ended.wait(), 2 * PATIENCE_S)
        figures = Figures(
            rate=load.messages / (time.monotonic() - began),
            processor_ms_per_message=1000 * (processor_seconds(nodes) - used_before) / load.messages,
            memory_mib=memory_mib(nodes),
        )
        worker.stop()
        await running
    check(max(runs.values()) == 1, "no handler has run twice")
    return figures


def measure(program: str, load: Load) -> Figures:
    with tempfile.TemporaryDirectory(prefix="nsquorum-bench-") as folder:
        try:
            nodes = start_nodes(program, folder, 3)
            fill(nodes[0], load)
            return asyncio.run(work(nodes, load))
        finally:
            stop_all()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("earlier", help="the program to compare with")
    parser.add_argument("--rounds", type=int, default=7)
    options = parser.parse_args()
    programs = [os.environ["NSQUORUM_BIN"], options.earlier]
    print("| load | figure | this program | earlier | ratio: median (range) |\n|---|---|---:|---:|---|")
    for load in LOADS:
        measured: dict[str, list[Figures]] = {program: [] for program in programs}
        for number in range(options.rounds):
            for program in reversed(programs) if number % 2 else programs:
                measured[program].append(measure(program, load))
        for field in fields(Figures):
            ours = [getattr(figures, field.name) for figures in measured[programs[0]]]
            theirs = [getattr(figures, field.name) for figures in measured[programs[1]]]
            ratios = [our / their for our, their in zip(ours, theirs, strict=True)]
            medians = f"{statistics.median(ours):,.2f} | {statistics.median(theirs):,.2f}"
            spread = f"{statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"
            print(f"| {load.name} | {field.name} | {medians} | {spread} |", flush=True)


if __name__ == "__main__":
    main()
