"""Whether a node gets slower as it keeps more dedup keys. The keys are hashes, so they are scattered."""

import time
from pathlib import Path

from cluster import Cluster
from comparison import Figures, load, settle
from plain_client import resident_mib
from protection import ROUNDS, compare
from systems import await_nsquorum, start_nsquorum

STEP = 500_000
SHOWN_STEPS = [1, 2, 6, 20]
FILL_SECONDS_MAX = 3600
KEYED = "-billing -size=32 -warm-up=0s"


def written_bytes(node: Cluster) -> int:
    text = Path(f"/proc/{node.only_process().pid}/io").read_text()
    counters = dict(line.split(": ") for line in text.splitlines())
    return int(counters["write_bytes"])


def fill(node: Cluster, steps: int) -> Figures:
    before = written_bytes(node)
    figures = load(node, FILL_SECONDS_MAX, f"{KEYED} -publishers=4 -batch=200 -count={steps * STEP}")
    settle(node)
    return figures | {"written": (written_bytes(node) - before) / figures["messages"]}


def grow(node: Cluster) -> None:
    """Each line's figures are of the keys since the line before."""
    filled = 0
    for steps in SHOWN_STEPS:
        figures = fill(node, steps - filled)
        filled = steps
        print(f"up to {steps * STEP:,} keys: {figures['rate']:,.0f}/s in batches,", end=" ")
        print(f"{figures['cpu_us']:.1f} µs and {figures['written']:,.0f} bytes written a key,", end=" ")
        print(f"{resident_mib(node):.0f} MiB", flush=True)


def run(program: str, folder: Path) -> None:
    with Cluster(folder / "young", nodes=1) as young, Cluster(folder / "old", nodes=1) as old:
        start_nsquorum(young, program)
        start_nsquorum(old, program)
        fill(young, 2)
        grow(old)
        pairs: list[list[Figures]] = [[] for _ in range(ROUNDS)]
        for pair in pairs:
            for node in (young, old):
                pair.append(load(node, 3, f"{KEYED} -publishers=64"))
                settle(node)
        compare("single publishes, beside a node with a million keys", pairs)
        old.only_process().kill()
        began = time.monotonic()
        old.restart("n0")
        await_nsquorum(old, "ready")
        print(f"ready {time.monotonic() - began:.1f} s after a kill", flush=True)
