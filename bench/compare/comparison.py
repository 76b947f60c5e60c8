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
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import invoices
from cluster import Cluster, Failure
from disk import kept_bytes
from results import FILE_NAME, number
from rows import PEERS, ROWS
from systems import STARTERS, start_nsquorum

SETUP_SECONDS_MAX = 300
QUIET_CORES = 0.25
Figures = dict[str, Any]


def load_command(cluster: Cluster, seconds: float) -> list[str]:
    return [os.environ["NSQUORUM_COMPARE_LOAD"], *cluster.flags, f"-duration={seconds:f}s"]


def load(cluster: Cluster, seconds: float, flags: str, kind: str = "") -> Figures:
    command = [*load_command(cluster, seconds), "-system=nsquorum", f"-topic=t{kind}", f"-invoices={kind}"]
    return json.loads(subprocess.check_output(command + flags.split(), input=kind and invoices.pool(kind), text=True))


def measure(cluster: Cluster, column: str, name: str, label: str, seconds: float) -> dict[str, Any]:
    row, system = ROWS[name], column if column in PEERS else "nsquorum"
    # Many topics are used again, because idle topics cost some systems processor time.
    topic = f"{name}-{system}" + (f"-{label}" if row.topics == 1 else "")
    command = load_command(cluster, seconds * row.length) + row.flags.split()
    command += [f"-system={system}", f"-topic={topic}", f"-topics={row.topics}", f"-rate={row.rate}"]
    command += [f"-invoices={row.invoices}"]
    bodies, timeout = row.invoices and invoices.pool(row.invoices), seconds * row.length + SETUP_SECONDS_MAX
    try:
        cluster.check_alive()
        done = subprocess.run(command, input=bodies, capture_output=True, text=True, timeout=timeout)
        cluster.check_alive()
        if done.returncode != 0:
            raise Failure(" ".join(done.stderr.splitlines()[-3:]) or f"the client ended with status {done.returncode}")
        figures = json.loads(done.stdout)
        if row.figures == "disk":
            settle(cluster)
            figures["disk"] = kept_bytes(cluster, system, topic, figures) / figures["body_bytes"]
    except subprocess.TimeoutExpired as error:
        return {"error": f"no result after {error.timeout:.0f} s"}
    except Failure as error:
        return {"error": str(error)}
    return {"figures": figures}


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
    clusters: dict[str, Cluster] = field(default_factory=dict)  # by system

    def run(self) -> None:
        modules = (Path(__file__).parent / "load/go.mod").read_text()
        self.record(
            planned=len(list(self.schedule(self.rows))),
            rounds=self.rounds,
            seconds=self.seconds,
            machine=f"{len(os.sched_getaffinity(0))} cores, Linux {platform.release().split('-')[0]}",
            clients=re.findall(r"github\.com/[^/]+/([^/]+ v\S+)$", modules, re.MULTILINE),
        )
        stages: dict[str, list[str]] = {}
        # The plain rows come first, so that Kafka does not carry the billing rows' topics through them.
        for name in sorted(self.rows, key=lambda name: ROWS[name].stage != "plain"):
            stages.setdefault(ROWS[name].stage or name, []).append(name)
        # Kafka must stay warm, so it keeps its nodes from stage to stage.
        with contextlib.ExitStack() as kafka_stack:
            for rows in stages.values():
                if not any("kafka" in ROWS[name].peers for name in rows):
                    kafka_stack.close()
                self.run_stage(rows, kafka_stack)

    def schedule(self, rows: list[str]) -> Iterator[tuple[str, str, int]]:
        """Gives row, column and round. A billing row takes turns with the same row without settings."""
        for _, names in itertools.groupby(rows, lambda name: name.removesuffix("-none")):
            cells = [(name, column) for name in names for column in ROWS[name].columns([*self.programs, *self.peers])]
            for turn, position in itertools.product(range(self.rounds), range(len(cells))):
                name, column = cells[(position + turn) % len(cells)]
                if turn < ROWS[name].rounds(self.rounds):
                    yield name, column, turn

    def say(self, text: str) -> None:
        print(f"[{time.monotonic() - self.began:3.0f} s] {text}", file=sys.stderr)

    def record(self, **fields: object) -> None:
        with (self.folder / FILE_NAME).open("a") as file:
            print(json.dumps(fields), file=file)

    def start(self, column: str, name: str, stack: contextlib.ExitStack) -> Cluster:
        row, system = ROWS[name], column.removesuffix("-no-fsync")
        if system not in self.clusters:
            self.say(f"starting {system}")
            self.clusters[system] = stack.enter_context(Cluster(self.folder / "nodes" / name / system, row.nodes))
            stack.callback(self.clusters.pop, system)
            if system in self.programs:
                start_nsquorum(self.clusters[system], self.programs[system], row.round_trip_ms)
            else:
                STARTERS[system](self.clusters[system])
        self.record(column=column, version=self.clusters[system].version)
        return self.clusters[system]

    def run_stage(self, rows: list[str], kafka_stack: contextlib.ExitStack) -> None:
        schedule, kafka_is_warm = list(self.schedule(rows)), "kafka" in self.clusters
        with contextlib.ExitStack() as stack:
            clusters = {
                column: self.start(column, rows[0], kafka_stack if column.startswith("kafka") else stack)
                for column in dict.fromkeys(column for _, column, _ in schedule)
            }
            timed = [(name, column) for name, column, turn in reversed(schedule) if turn == 0 and not ROWS[name].once]
            # ActiveMQ has one JVM instead of three, and a warm Kafka has few new paths to compile.
            for system, share in {"kafka": 1 / 5 if kafka_is_warm else 1, "activemq": 1 / 4}.items():
                if cells := [(name, column) for name, column in timed if column.startswith(system)]:
                    self.warm_up(system, cells, self.jvm_warm_up * share)
            for name, column, turn in schedule:
                result = measure(clusters[column], column, name, str(turn), self.seconds)
                self.record(row=name, column=column, round=turn, **result)
                first = ROWS[name].figures.split()[0]
                outcome = f"FAILED: {result['error']}" if "error" in result else number(result["figures"][first])
                self.say(f"{name}, round {turn + 1}, {column}, {first}: {outcome}")
                settle(clusters[column])

    def warm_up(self, system: str, cells: list[tuple[str, str]], seconds: float) -> None:
        """Gives a system the work that will be measured, so that its JVMs compile those paths."""
        self.say(f"warming up {system} for {seconds:.0f} s")
        cluster, end, loads = self.clusters[system], time.monotonic() + seconds, itertools.cycle(cells)
        while (left := end - time.monotonic()) > 0.1:
            name, column = next(loads)
            cluster.check_alive()
            renice_compilers(cluster, -15)
            self.record(warm_up=name, column=column, **measure(cluster, column, name, "warm", min(left, 3)))
        settle(cluster)
        renice_compilers(cluster, os.getpriority(os.PRIO_PROCESS, 0))
