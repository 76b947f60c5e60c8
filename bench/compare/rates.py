"""Processor time and latency against load, for invoices. All systems run, and take turns under load."""

import contextlib
import os
import shutil
import sys
import time
from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from cluster import Cluster, Failure
from comparison import renice_compilers
from paced_load import PacedLoad, paced_load
from production import production
from rates_results import Run, SystemResult
from rates_search import confirm, probe, warm_up
from systems import STARTERS

TOPICS = 50
PUBLISHERS = 100
WARM_UP_RUN_SECONDS = 8
PROBE_SECONDS = 4


@dataclass(frozen=True)
class System:
    title: str
    setup: str
    driver: str  # the load generator's -system
    starter: str | None = None  # of a peer
    warm_up_seconds_max: float = 70


PRODUCTION = "syncs; order, TLS, accounts, encryption, restore points"
SYNCING = "syncs; no TLS, no encryption"
UNSYNCED = "does not sync, as by default; no TLS, no encryption"
SYSTEMS = {
    "nsquorum": System("nsquorum", PRODUCTION, "nsquorum", warm_up_seconds_max=120),
    "library": System("nsquorum, Go library", PRODUCTION, "library", warm_up_seconds_max=120),
    "earlier": System("an earlier nsquorum", PRODUCTION, "nsquorum", warm_up_seconds_max=120),
    "rabbitmq": System("RabbitMQ", SYNCING, "rabbitmq", starter="rabbitmq"),
    "nats": System("NATS", SYNCING, "nats", starter="nats"),
    "nats-no-fsync": System("NATS, no fsync", UNSYNCED, "nats", starter="nats-no-fsync"),
    "kafka": System("Kafka", SYNCING, "kafka", starter="kafka", warm_up_seconds_max=360),
    "kafka-no-fsync": System("Kafka, no fsync", UNSYNCED, "kafka-no-fsync", starter="kafka", warm_up_seconds_max=360),
}
# Kafka's makers advise against syncing: https://github.com/apache/kafka/blob/trunk/docs/operations/hardware-and-os.md
DEFAULT_SYSTEMS = [name for name in SYSTEMS if name not in ("earlier", "kafka")]


def run_once(load: PacedLoad, label: str, seconds: float, rate: int) -> Run:
    os.sync()  # what the system before has left unwritten
    figures = load.measure(rate, seconds)
    if not figures["messages"]:
        raise Failure(f"nothing was delivered within {seconds:g} s at {rate}/s")
    jit_us = figures.get("jit_cpu_us", 0)
    run = Run(
        rate=rate,
        delivered=figures["rate"],
        p50_ms=figures["p50_ms"],
        p99_ms=figures["p99_ms"],
        cpu_us=figures["cpu_us"] - jit_us,
        jit_share=jit_us / figures["cpu_us"],
        rss_mib=figures["rss_mib"],
    )
    latency = f"p50 {run.p50_ms:.1f} ms, p99 {run.p99_ms:.1f} ms"
    print(f"{label} at {rate}/s: {latency}, {run.cpu_us:.0f} µs, JIT {run.jit_share:.0%}", file=sys.stderr)
    return run


def take_turns(searches: dict[str, Iterator[Run]]) -> list[str]:
    """Gives each system one run a round, so that a slow minute of the machine hits all. Returns those that failed."""
    failed = []
    unfinished = dict(searches)
    while unfinished:
        for name, search in list(unfinished.items()):
            try:
                next(search)
            except StopIteration:
                del unfinished[name]
            except (Failure, OSError) as error:
                print(f"{name} FAILED: {error}", file=sys.stderr)
                failed.append(name)
                del unfinished[name]
    return failed


@dataclass
class RateComparison:
    folder: Path
    programs: dict[str, str]  # builds of nsquorum, by system
    topics: int
    common_rate: int
    run_seconds: float
    warm_up_seconds_max: float | None  # instead of each system's own

    def start(self, name: str, running: contextlib.ExitStack) -> PacedLoad:
        system = SYSTEMS[name]
        folder = self.folder / "nodes" / name
        running.callback(shutil.rmtree, folder / "backups", ignore_errors=True)
        cluster = running.enter_context(Cluster(folder))
        if system.starter:
            STARTERS[system.starter](cluster)
        else:
            running.enter_context(production(cluster, self.programs[name], self.topics))
        load = running.enter_context(paced_load(cluster, system.driver, self.topics, PUBLISHERS))
        load.measure(self.common_rate, 1)  # waits until the clients are connected
        return load

    def search(self, result: SystemResult, running: contextlib.ExitStack) -> Iterator[Run]:
        """Its first turn starts the system, warms it up and probes it. Each further turn is one run."""
        name = result.system
        load = self.start(name, running)
        result.version = load.cluster.version
        end = time.monotonic() + (self.warm_up_seconds_max or SYSTEMS[name].warm_up_seconds_max)
        warming = partial(run_once, load, f"{name}, warm-up", min(self.run_seconds, WARM_UP_RUN_SECONDS))
        renice_compilers(load.cluster, -15)
        warm_up(result, warming, lambda: time.monotonic() < end)
        renice_compilers(load.cluster, os.getpriority(os.PRIO_PROCESS, 0))
        if result.why_cold():
            return
        guess = probe(result, partial(run_once, load, f"{name}, probe", min(self.run_seconds, PROBE_SECONDS)))
        yield result.probes[-1]
        yield from confirm(result, partial(run_once, load, name, self.run_seconds), guess)

    def run(self, names: list[str]) -> list[SystemResult]:
        """A system that fails has no result, and does not keep the others from running."""
        cores = len(os.sched_getaffinity(0))
        results = [SystemResult(name, "", cores, self.topics, self.common_rate, self.run_seconds) for name in names]
        with contextlib.ExitStack() as running:
            failed = take_turns({result.system: self.search(result, running) for result in results})
        return [result for result in results if result.system not in failed]
