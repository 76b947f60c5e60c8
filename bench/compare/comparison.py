"""Runs the rounds, and appends each result to a file at once."""

import contextlib
import itertools
import json
import os
import platform
import re
import subprocess
import sys
import time
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from cluster import Cluster, Failure
from results import FILE_NAME
from rows import PEERS, ROWS
from systems import STARTERS, start_nsquorum

SETUP_SECONDS_MAX = 300
QUIET_CORES = 0.25


def load_command(cluster: Cluster, seconds: float) -> list[str]:
    return [os.environ["NSQUORUM_COMPARE_LOAD"], *cluster.flags, f"-duration={seconds:f}s"]


def measure(cluster: Cluster, column: str, name: str, label: str, seconds: float) -> dict[str, Any]:
    row, system = ROWS[name], column if column in PEERS else "nsquorum"
    # Many topics are used again, because idle topics cost some systems processor time.
    topic = f"{name}-{system}" + (f"-{label}" if row.topics == 1 else "")
    command = load_command(cluster, seconds * row.length) + row.flags.split()
    command += [f"-system={system}", f"-topic={topic}", f"-topics={row.topics}", f"-rate={row.rate}"]
    try:
        cluster.check_alive()
        done = subprocess.run(command, capture_output=True, text=True, timeout=seconds * row.length + SETUP_SECONDS_MAX)
        cluster.check_alive()
    except subprocess.TimeoutExpired as error:
        return {"error": f"no result after {error.timeout:.0f} s"}
    except Failure as error:
        return {"error": str(error)}
    if done.returncode != 0:
        return {"error": " ".join(done.stderr.splitlines()[-3:]) or f"the client ended with status {done.returncode}"}
    return {"figures": json.loads(done.stdout)}


def settle(cluster: Cluster) -> None:
    """Gives a system up to 2 s for what it has put off, so that it does not slow down the next system."""
    for _ in range(20):
        before = cluster.cpu_seconds()
        time.sleep(0.1)
        if cluster.cpu_seconds() - before < 0.1 * QUIET_CORES:
            break
    os.sync()


def renice_compilers(cluster: Cluster, niceness: int) -> None:
    """On few busy cores the JVM's compilers get little time. Only root may raise their priority."""
    for thread in cluster.threads():
        with contextlib.suppress(OSError):
            if "CompilerThre" in (thread / "comm").read_text():
                os.setpriority(os.PRIO_PROCESS, int(thread.name), niceness)


@dataclass
class Comparison:
    folder: Path
    programs: dict[str, str]  # builds of nsquorum, by column
    peers: list[str]
    rows: list[str]
    rounds: int
    seconds: float
    jvm_warm_up: float
    began: float = field(default_factory=time.monotonic)

    def run(self) -> None:
        modules = (Path(__file__).parent / "load/go.mod").read_text()
        cells = sum(len(self.programs) + (len(self.peers) if ROWS[name].peers else 0) for name in self.rows)
        self.record(
            planned=cells * self.rounds,
            rounds=self.rounds,
            seconds=self.seconds,
            machine=f"{len(os.sched_getaffinity(0))} cores, Linux {platform.release().split('-')[0]}",
            clients=re.findall(r"github\.com/[^/]+/([^/]+ v\S+)$", modules, re.MULTILINE),
        )
        # Kafka must stay warm, so all systems keep their nodes through the rows that have peers.
        if shared := [name for name in self.rows if ROWS[name].peers]:
            self.run_on_new_clusters(shared, self.peers)
        for name in self.rows:
            if name not in shared:
                self.run_on_new_clusters([name], [])

    def say(self, text: str) -> None:
        print(f"[{time.monotonic() - self.began:3.0f} s] {text}", file=sys.stderr)

    def record(self, **fields: object) -> None:
        with (self.folder / FILE_NAME).open("a") as file:
            print(json.dumps(fields), file=file)

    def run_on_new_clusters(self, rows: list[str], peers: list[str]) -> None:
        columns = [*self.programs, *peers]
        kafkas = [peer for peer in peers if peer.startswith("kafka")]
        clusters: dict[str, Cluster] = {}
        with contextlib.ExitStack() as stack:
            for column in columns:
                if column in kafkas[1:]:
                    clusters[column] = clusters[kafkas[0]]
                else:
                    self.say(f"starting {column}")
                    clusters[column] = stack.enter_context(Cluster(self.folder / "nodes" / rows[0] / column))
                    if column in self.programs:
                        start_nsquorum(clusters[column], self.programs[column])
                    else:
                        STARTERS[column](clusters[column])
                self.record(column=column, version=clusters[column].version)
            if kafkas:
                self.warm_up(clusters[kafkas[0]], kafkas, rows)
            for name, turn in itertools.product(rows, range(self.rounds)):
                for position in range(len(columns)):
                    column = columns[(position + turn) % len(columns)]
                    result = measure(clusters[column], column, name, str(turn), self.seconds)
                    self.record(row=name, column=column, round=turn, **result)
                    outcome = (
                        f"FAILED: {result['error']}" if "error" in result else f"{result['figures']['rate']:,.0f}/s"
                    )
                    self.say(f"{name}, round {turn + 1}, {column}: {outcome}")
                    settle(clusters[column])

    def warm_up(self, cluster: Cluster, columns: list[str], rows: list[str]) -> None:
        """Gives Kafka the work that will be measured, so that its JVMs compile those paths."""
        self.say(f"warming up Kafka for {self.jvm_warm_up:g} s")
        end = time.monotonic() + self.jvm_warm_up
        loads = itertools.cycle(itertools.product(reversed(rows), columns))
        while (left := end - time.monotonic()) > 0.1:
            name, column = next(loads)
            cluster.check_alive()
            renice_compilers(cluster, -15)
            self.record(warm_up=name, column=column, **measure(cluster, column, name, "warm", min(left, 3)))
        settle(cluster)
        renice_compilers(cluster, os.getpriority(os.PRIO_PROCESS, 0))
