"""What `rates` has measured of a system, and which of its figures may be published. All systems have the same rules."""

import json
from dataclasses import asdict, dataclass, field
from pathlib import Path
from statistics import mean, median

from paced_load import KEPT_SHARE

BOUND_MS = 100
# A system is warm when so many runs in a row at the common rate cost about the same, with little JIT compilation.
LEVEL_RUNS = 3
LEVEL_RATIO_MAX = 1.15
JIT_SHARE_MAX = 0.1


@dataclass(frozen=True)
class Run:
    rate: int
    delivered: float  # messages a second
    p50_ms: float
    p99_ms: float  # from the time at which a message was due until its delivery
    cpu_us: float  # of all servers for a message, without the JVM's compilers
    jit_share: float  # of the servers' whole processor time
    rss_mib: float

    def keeps_rate(self) -> bool:
        return self.delivered >= KEPT_SHARE * self.rate

    def meets_bound(self) -> bool:
        return self.p99_ms < BOUND_MS and self.keeps_rate()


def median_of(runs: list[Run]) -> Run:
    figures = {name: median(getattr(run, name) for run in runs) for name in asdict(runs[0]) if name != "rate"}
    return Run(rate=runs[0].rate, **figures)


@dataclass
class SystemResult:
    system: str
    version: str
    cores: int
    topics: int
    common_rate: int
    run_seconds: float
    warm_up: list[Run] = field(default_factory=list)
    probes: list[Run] = field(default_factory=list)  # they only choose the rates of the runs
    runs: list[Run] = field(default_factory=list)

    def points(self) -> list[Run]:
        """The medians, by rising rate."""
        return [self.point(rate) for rate in sorted({run.rate for run in self.runs})]

    def point(self, rate: int) -> Run:
        return median_of(self.runs_at(rate))

    def runs_at(self, rate: int) -> list[Run]:
        return [run for run in self.runs if run.rate == rate]

    def why_cold(self) -> str | None:
        last = self.warm_up[-LEVEL_RUNS:]
        if last and mean(run.jit_share for run in last) > JIT_SHARE_MAX:
            return "its JIT compilers stay busy"
        if [run.rate for run in last] != [self.common_rate] * LEVEL_RUNS:
            return "its warm-up has not ended"
        costs = [run.cpu_us for run in last]
        if max(costs) > LEVEL_RATIO_MAX * min(costs):
            return "its processor time does not level off"
        return None

    def why_unmeasurable(self) -> str | None:
        """With a reason, no figure of the system is published."""
        if reason := self.why_cold():
            return reason
        if not self.point(self.common_rate).keeps_rate():
            return f"it does not keep {self.common_rate:,} messages/s"
        if not any(point.meets_bound() for point in self.points()):
            return f"no rate that was tried has a p99 under {BOUND_MS} ms"
        return None

    def save(self, path: Path) -> None:
        path.write_text(json.dumps(asdict(self), indent=1))
