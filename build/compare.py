#!/usr/bin/env python3
"""Compares the speed of two builds of nsquorum, case by case.

Both run at the same time, and the benchmark of the new one measures them in turn, in many short runs. A machine whose
speed drifts then moves both figures of a pair alike. Prints the median of the pairs' ratios, the interval that holds
the true median with a probability of 90 %, and the ratio of the servers' processor time for each message.
"""

import argparse
import contextlib
import json
import math
import os
import statistics
import subprocess
import tempfile
import time
from pathlib import Path

CASES = ["one-sync", "many-sync", "in-flight", "mpub", "mpub-consumed", "end-to-end", "drain"]
START_MAX_S = 30
PORT = int(os.environ.get("NSQUORUM_BENCH_PORT", 24150))


@contextlib.contextmanager
def cluster(program, directory, nodes, port):
    """Runs a cluster, and gives its directory."""
    up = [program, "up", f"--nodes={nodes}", f"--dir={directory}", f"--base-port={port}"]
    log = directory.with_suffix(".log")
    with log.open("w") as output:
        process = subprocess.Popen(up, stdout=output, stderr=output)
    try:
        deadline = time.monotonic() + START_MAX_S
        while not (directory / "cluster.json").exists():
            if process.poll() is not None or time.monotonic() > deadline:
                raise SystemExit(f"{program} does not start:\n{log.read_text()}")
            time.sleep(0.02)
        yield directory
    finally:
        process.terminate()
        process.wait()


def measure(client, directory, case, seconds):
    """The speed of one run, of which more is better, and the servers' processor time for each message."""
    report = directory.parent / "report.json"
    bench = [client, "bench", f"--cluster-dir={directory}", f"--raw-dir={directory.parent}", f"--json={report}"]
    bench += [f"--case={case}", f"--seconds={seconds}", f"--warm-up={seconds / 4}", "--raw-seconds=0.005"]
    ran = subprocess.run(bench, capture_output=True, text=True)
    if ran.returncode != 0:
        raise SystemExit(ran.stderr)
    run = json.loads(report.read_text())["cases"][0]["runs"][0]
    # end-to-end runs at a fixed rate, so its latency is compared.
    speed = 1 / run["latency"]["p50_us"] if case == "end-to-end" else run["rate_per_s"]
    return speed, run["server_cpu_s_per_million"]


def interval(ratios):
    """The values around the median that hold the true one with a probability of 90 %, by the sign test."""
    ratios, count = sorted(ratios), len(ratios)
    below = [sum(math.comb(count, i) for i in range(k + 1)) / 2**count for k in range(count // 2)]
    cut = max((k for k, chance in enumerate(below) if chance <= 0.05), default=0)
    return ratios[cut], ratios[-1 - cut]


def compare(arguments, case):
    with tempfile.TemporaryDirectory(dir=arguments.dir) as work, \
            cluster(arguments.old, Path(work, "old"), arguments.nodes, PORT) as old, \
            cluster(arguments.new, Path(work, "new"), arguments.nodes, PORT + 1000) as new:
        speeds, costs = [], []
        for pair in range(arguments.pairs):
            order = (old, new) if pair % 2 else (new, old)
            runs = {which: measure(arguments.new, which, case, arguments.seconds) for which in order}
            speeds.append(runs[new][0] / runs[old][0])
            costs.append(runs[new][1] / runs[old][1])
    low, high = interval(speeds)
    speed, cost = statistics.median(speeds), statistics.median(costs)
    print(f"{case:14} speed {speed:.2f} [{low:.2f}..{high:.2f}]   processor time {cost:.2f}", flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("old", help="the program to compare with")
    parser.add_argument("new", help="the program whose speed is divided by that of the old one")
    parser.add_argument("--nodes", type=int, default=1)
    parser.add_argument("--pairs", type=int, default=20)
    parser.add_argument("--seconds", type=float, default=0.5, help="of each run")
    parser.add_argument("--case", action="append", choices=CASES, help="only these; all if not given")
    parser.add_argument("--dir", default=".", help="where the nodes keep their data meanwhile")
    arguments = parser.parse_args()
    for case in arguments.case or CASES:
        compare(arguments, case)


if __name__ == "__main__":
    main()
