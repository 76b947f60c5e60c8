"""Latency and processor time of ordered invoices on three nodes, while the scrub and restore points run."""

import contextlib
import json
import shutil
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

from cluster import Failure
from comparison import Figures, settle
from paced_load import paced_load
from production import RESTORE_POINTS, scraping
from rates import PUBLISHERS

from aged_cluster import Age, AgedCluster, aged_cluster, kept_store, wait_until
from library_load import WARM_UP_SECONDS, LibraryLoad

# Each pass follows the one before, so all nodes scrub all the time. With the default interval they take turns.
SCRUBBING = "--scrub-interval=1s"
PATHS = ["tcp", "library"]
# A restore point of an idle cluster uploads less.
QUIET_POINT_BYTES = 4 << 20
BUSY_POINTS_MAX = 100
# Beyond this p99 a path is overloaded, and its higher rates are left out.
OVERLOADED_MS = 250

Measure = Callable[[int, float], Figures]


@dataclass(frozen=True)
class Plan:
    age: Age
    paths: list[str]
    rates: list[int]
    seconds: float


@contextlib.contextmanager
def over_tcp(aged: AgedCluster, topics: int) -> Iterator[Measure]:
    cluster = aged.cluster
    cluster.flags = [f"-addr={address}" for address in cluster.addresses]
    cluster.flags += [f"-http-addr={address}" for address in aged.addresses["https"]]
    cluster.flags += [f"-pid={process.pid}" for process in cluster.processes.values()]
    cluster.flags += [f"-ca={aged.kept}/ca.pem", "-topics-exist", f"-token={aged.token('ops')}"]
    cluster.flags += [f"-publisher-token={aged.token('shop')}", f"-consumer-token={aged.token('billing')}"]
    with paced_load(cluster, "nsquorum", topics, PUBLISHERS) as load:

        def measure(rate: int, seconds: float) -> Figures:
            load.measure(rate, WARM_UP_SECONDS)
            return load.measure(rate, seconds)

        yield measure


@contextlib.contextmanager
def through_library(aged: AgedCluster, topics: int) -> Iterator[Measure]:
    yield LibraryLoad(aged, topics).measure


def follow(aged: AgedCluster, backups: Path) -> None:
    command = [aged.program, "backup", *RESTORE_POINTS, "--json", "--rate=4GiB", f"--to={backups}", aged.key]
    aged.cluster.spawn("backup", [*command, *aged.server(account="backup")])


def uploaded_bytes(aged: AgedCluster) -> int:
    """By all restore points so far. Returns as soon as one more point is complete."""
    log = aged.cluster.folder / "backup.log"

    def sizes() -> list[int]:
        aged.cluster.check_alive()
        lines = log.read_text().split("\n")[:-1]
        return [json.loads(line)["bytes_sent"] for line in lines if '"bytes_sent"' in line]

    count = len(sizes())
    wait_until("a restore point", lambda: len(sizes()) > count)
    return sum(sizes())


def uploaded_until_quiet(aged: AgedCluster) -> int:
    """The first point copies everything, and the next ones the compactions that the fast writing of the store left."""
    uploaded = uploaded_bytes(aged)
    for _ in range(BUSY_POINTS_MAX):
        before = uploaded
        uploaded = uploaded_bytes(aged)
        if uploaded - before < QUIET_POINT_BYTES:
            return uploaded
    raise Failure(f"the idle cluster's restore points are still large after {BUSY_POINTS_MAX} of them")


def measure(folder: Path, name: str, program: str, kept: Path, plan: Plan) -> None:
    with contextlib.ExitStack() as stack:
        stack.callback(shutil.rmtree, folder / "backups", ignore_errors=True)
        flags = [SCRUBBING] if plan.age.invoices else []
        aged = stack.enter_context(aged_cluster(folder, program, kept, *flags))
        follow(aged, folder / "backups")
        uploaded_before = uploaded_until_quiet(aged)
        stack.enter_context(scraping(aged.addresses["https"], kept / "ca.pem", aged.token("prometheus")))
        settle(aged.cluster)
        published = 0.0
        for path in plan.paths:
            load = over_tcp if path == "tcp" else through_library
            with load(aged, plan.age.topics) as measure_at:
                for rate in plan.rates:
                    figures = measure_at(rate, plan.seconds)
                    cells = f"{figures['p50_ms']:.1f} | {figures['p99_ms']:.0f} | {figures['cpu_us'] / 1000:.2f}"
                    print(f"| {name} | {path} | {rate} | {cells} |", flush=True)
                    published += rate * (WARM_UP_SECONDS + plan.seconds)
                    if figures["p99_ms"] > OVERLOADED_MS:
                        break
        uploaded = uploaded_bytes(aged) - uploaded_before
        print(f"{name}: restore points have uploaded {uploaded / published:.0f} bytes per message", file=sys.stderr)


def run(programs: dict[str, str], folder: Path, plan: Plan) -> None:
    kept = kept_store(next(iter(programs.values())), plan.age)
    print("| program | path | messages/s | median, ms | p99, ms | processor ms per message |")
    print("|---|---|---:|---:|---:|---:|")
    for name, program in programs.items():
        measure(folder / name, name, program, kept, plan)
