"""Processor time and latency against load, for invoices on 50 topics. Each system has the machine to itself."""

import contextlib
import os
import shutil
import sys
import time
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from cluster import Cluster, Failure
from comparison import renice_compilers
from paced_load import PacedLoad, paced_load
from production import production
from rates_results import Run, SystemResult, read_result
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
    run_seconds: float = 8
    warm_up_seconds_max: float = 70


PRODUCTION = "syncs; order, TLS, accounts, encryption, restore points"
SYNCING = "syncs; no TLS, no encryption"
UNSYNCED = "does not sync, as by default; no TLS, no encryption"
SYSTEMS = {
    "nsquorum": System("nsquorum", PRODUCTION, "nsquorum", run_seconds=60, warm_up_seconds_max=120),
    "library": System("nsquorum, Go library", PRODUCTION, "library", run_seconds=60, warm_up_seconds_max=120),
    "earlier": System("an earlier nsquorum", PRODUCTION, "nsquorum", run_seconds=60, warm_up_seconds_max=120),
    "rabbitmq": System("RabbitMQ", SYNCING, "rabbitmq", starter="rabbitmq"),
    "nats": System("NATS", SYNCING, "nats", starter="nats"),
    "nats-no-fsync": System("NATS, no fsync", UNSYNCED, "nats", starter="nats-no-fsync"),
    "kafka": System("Kafka", SYNCING, "kafka", starter="kafka", warm_up_seconds_max=360),
    "kafka-no-fsync": System("Kafka, no fsync", UNSYNCED, "kafka-no-fsync", starter="kafka", warm_up_seconds_max=360),
}
# Kafka's makers advise against syncing: https://github.com/apache/kafka/blob/trunk/docs/operations/hardware-and-os.md
DEFAULT_SYSTEMS = [name for name in SYSTEMS if name not in ("earlier", "kafka")]


def run_once(load: PacedLoad, label: str, seconds: float, rate: int) -> Run:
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


@dataclass
class RateComparison:
    folder: Path
    programs: dict[str, str]  # builds of nsquorum, by system
    common_rate: int
    run_seconds: float | None  # instead of each system's own
    warm_up_seconds_max: float | None  # instead of each system's own

    def measure(self, name: str, load: PacedLoad) -> SystemResult:
        system = SYSTEMS[name]
        seconds = self.run_seconds or system.run_seconds
        result = SystemResult(name, load.cluster.version, len(os.sched_getaffinity(0)), self.common_rate, seconds)
        load.measure(self.common_rate, 1)  # waits until the clients are connected
        end = time.monotonic() + (self.warm_up_seconds_max or system.warm_up_seconds_max)
        warming = partial(run_once, load, f"{name}, warm-up", min(seconds, WARM_UP_RUN_SECONDS))
        renice_compilers(load.cluster, -15)
        warm_up(result, warming, lambda: time.monotonic() < end)
        renice_compilers(load.cluster, os.getpriority(os.PRIO_PROCESS, 0))
        if not result.why_cold():
            guess = probe(result, partial(run_once, load, f"{name}, probe", min(seconds, PROBE_SECONDS)))
            confirm(result, partial(run_once, load, name, seconds), guess)
        return result

    def start_and_measure(self, name: str) -> SystemResult:
        system = SYSTEMS[name]
        folder = self.folder / "nodes" / f"{name}-{time.strftime('%Y%m%d-%H%M%S')}"
        os.sync()  # what the system before has left unwritten
        with contextlib.ExitStack() as stack:
            stack.callback(shutil.rmtree, folder / "backups", ignore_errors=True)
            cluster = stack.enter_context(Cluster(folder))
            if system.starter:
                STARTERS[system.starter](cluster)
            else:
                stack.enter_context(production(cluster, self.programs[name], TOPICS))
            return self.measure(name, stack.enter_context(paced_load(cluster, system.driver, TOPICS, PUBLISHERS)))

    def run(self, names: list[str]) -> bool:
        """Returns whether every system has a result. One that fails does not keep the others from running."""
        for result in read_results(self.folder):
            if result.common_rate != self.common_rate:
                raise Failure(f"{self.folder} has results with --common-rate {result.common_rate}: give another --out")
        is_whole = True
        for name in names:
            path = self.folder / f"{name}.json"
            if path.exists():
                print(f"{name} is done: delete {path} to measure it again", file=sys.stderr)
                continue
            try:
                self.start_and_measure(name).save(path)
            except (Failure, OSError) as error:
                print(f"{name} FAILED: {error}", file=sys.stderr)
                is_whole = False
        return is_whole


def read_results(folder: Path) -> list[SystemResult]:
    paths = [folder / f"{name}.json" for name in SYSTEMS]
    return [read_result(path) for path in paths if path.exists()]
