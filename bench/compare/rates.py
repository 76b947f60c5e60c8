"""Latency against load: billing JSON on 50 topics at rising fixed rates, until each system falls behind."""

import contextlib
import json
import subprocess
import sys
from dataclasses import asdict, dataclass
from pathlib import Path

import invoices
from cluster import Cluster
from comparison import SETUP_SECONDS_MAX, load_command, renice_compilers, settle
from protection import account_flags, encryption_flags
from rows import BILLING, PEERS, SYNCING_CLUSTERS
from systems import STARTERS, start_nsquorum

FILE_NAME = "rates.jsonl"
PROTECTED = "protected"
TITLES = {"nsquorum": "nsquorum", PROTECTED: "nsquorum with TLS, accounts, encryption", "earlier": "earlier", **PEERS}
SYSTEMS = ["nsquorum", PROTECTED, *SYNCING_CLUSTERS]
RATES = [100, *range(200, 2000, 200), *range(2000, 4000, 400), 4000, 4800, 6400, 8000, 12000, 16000]
BOUND_MS = 100
# One stall of the machine can lift a p99 to any height, so a system leaves only after this many misses in a row.
MISSES_MAX = 3
CERTIFICATE = Path(__file__).resolve().parents[2] / "tests/harness/certificate"
JVM_WARM_UP_RATE = 400


@dataclass(frozen=True)
class Point:
    system: str
    rate: int
    p50_ms: float
    p99_ms: float  # from the time at which a message was due until its delivery
    cpu_us: float


def highest_rate(points: list[Point], system: str) -> int:
    """Within the bound, or 0."""
    return max((point.rate for point in points if point.system == system and point.p99_ms < BOUND_MS), default=0)


def is_behind(points: list[Point]) -> bool:
    """`points` are those of one system, by rising rate."""
    misses = [point for point in points[-MISSES_MAX:] if point.p99_ms >= BOUND_MS]
    return len(misses) == MISSES_MAX or points[-1].p50_ms >= BOUND_MS


def start_protected(cluster: Cluster, program: str) -> None:
    flags = encryption_flags(cluster.folder) + account_flags(cluster.folder, 1)
    flags += [f"--tls-cert={CERTIFICATE}/cert.pem", f"--tls-key={CERTIFICATE}/key.pem", "--tls-required=tcp-https"]
    start_nsquorum(cluster, program, flags=flags)
    cluster.flags += ["-token=token0", "-tls"]


def measure(cluster: Cluster, system: str, rate: int, seconds: float) -> Point | None:
    """None if a publish fails or a message is missing."""
    command = [*load_command(cluster, seconds), *BILLING.split(), "-topic=t", "-topics=50", "-invoices=json"]
    command += [f"-system={system if system in PEERS else 'nsquorum'}", "-warm-up=1s", f"-rate={rate}"]
    bodies = invoices.pool("json")
    try:
        answer = subprocess.check_output(command, input=bodies, text=True, timeout=seconds + SETUP_SECONDS_MAX)
    except subprocess.SubprocessError:
        return None
    figures = json.loads(answer)
    settle(cluster)
    return Point(system, rate, figures["p50_ms"], figures["p99_ms"], figures["cpu_us"])


@dataclass
class Ladder:
    folder: Path
    programs: dict[str, str]  # builds of nsquorum, by system
    rates: list[int]
    seconds: float
    jvm_warm_up: float

    def start(self, system: str, cluster: Cluster) -> None:
        if system == PROTECTED:
            start_protected(cluster, self.programs[system])
        elif system in self.programs:
            start_nsquorum(cluster, self.programs[system])
        else:
            STARTERS[system](cluster)
        if system == "kafka" and self.jvm_warm_up:
            renice_compilers(cluster, -15)
            measure(cluster, system, JVM_WARM_UP_RATE, self.jvm_warm_up)
            renice_compilers(cluster, 0)

    def climb(self, systems: list[str]) -> bool:
        """The systems take turns at each rate. Returns whether every measurement has delivered all its messages."""
        is_whole = True
        with contextlib.ExitStack() as stack:
            clusters = {name: stack.enter_context(Cluster(self.folder / "nodes" / name)) for name in systems}
            points: dict[str, list[Point]] = {name: [] for name in systems}
            for system, cluster in clusters.items():
                self.start(system, cluster)
            for rate in self.rates:
                for system in list(points):
                    point = measure(clusters[system], system, rate, self.seconds)
                    if point is None:
                        print(f"{system} at {rate}/s: FAILED", file=sys.stderr)
                        is_whole = False
                        del points[system]
                        continue
                    self.record(point)
                    points[system].append(point)
                    if is_behind(points[system]):
                        del points[system]
        return is_whole

    def record(self, point: Point) -> None:
        print(
            f"{point.system} at {point.rate}/s: p50 {point.p50_ms:.1f} ms, p99 {point.p99_ms:.1f} ms", file=sys.stderr
        )
        with (self.folder / FILE_NAME).open("a") as file:
            print(json.dumps(asdict(point)), file=file)

    def run(self, peers: list[str]) -> bool:
        """Each peer runs alone, because its idle nodes would take processor time from the others."""
        (self.folder / FILE_NAME).touch()
        groups = [list(self.programs), *([peer] for peer in peers)]
        outcomes = [self.climb(systems) for systems in groups]
        return all(outcomes)


def read_points(folder: Path) -> list[Point]:
    return [Point(**json.loads(line)) for line in (folder / FILE_NAME).read_text("utf-8-sig").splitlines()]


def systems_of(points: list[Point]) -> list[str]:
    return list(dict.fromkeys(point.system for point in points))


def markdown(points: list[Point]) -> str:
    lines = [f"| | highest rate with a p99 under {BOUND_MS} ms, messages/s |", "|---|---:|"]
    for system in systems_of(points):
        rate = highest_rate(points, system)
        lines.append(f"| {TITLES[system]} | {f'{rate:,}' if rate else 'none'} |")
    return "\n".join([*lines, ""])
