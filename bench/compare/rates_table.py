"""The results of `rates` in Markdown: a summary, and then each rate of each system."""

from collections.abc import Iterator

from rates import SYSTEMS
from rates_results import BOUND_MS, SystemResult
from rates_search import shifted
from results import number

UNMEASURABLE = "this machine cannot measure it"


def highest_rate(result: SystemResult) -> str:
    """The rate is only a lower bound unless the next rate has been measured too. It is noisy if a lower rate misses."""
    points = result.points()
    rate = max(point.rate for point in points if point.meets_bound())
    is_exact = any(rate < point.rate <= shifted(rate, 1) for point in points)
    is_noisy = any(point.rate < rate and not point.meets_bound() for point in points)
    return f"{'' if is_exact else 'at least '}{rate:,}{' (noisy)' if is_noisy else ''}"


def row(*cells: str) -> str:
    return f"| {' | '.join(cells)} |"


def summary(results: list[SystemResult]) -> Iterator[str]:
    cost = f"processor ms per message at {results[0].common_rate:,}/s"
    yield row("system", "set-up", cost, f"highest rate with a p99 under {BOUND_MS} ms")
    yield "|---|---|---:|---:|"
    for result in results:
        system = SYSTEMS[result.system]
        if reason := result.why_unmeasurable():
            yield row(system.title, system.setup, f"{UNMEASURABLE}: {reason}", "")
        else:
            cpu_ms = result.point(result.common_rate).cpu_us / 1000
            yield row(system.title, system.setup, number(cpu_ms), highest_rate(result))


def details(result: SystemResult) -> Iterator[str]:
    yield f"\n{SYSTEMS[result.system].title} ({result.version}), medians of runs of {result.run_seconds:g} s:\n"
    yield row("messages/s", "p50, ms", "p99, ms (range)", "processor ms per message", "MiB in all")
    yield "|---:|---:|---:|---:|---:|"
    for point in result.points():
        p99s = [run.p99_ms for run in result.runs_at(point.rate)]
        p99 = f"{number(point.p99_ms)} ({number(min(p99s))} to {number(max(p99s))})"
        yield row(f"{point.rate:,}", number(point.p50_ms), p99, number(point.cpu_us / 1000), number(point.rss_mib))


def markdown(results: list[SystemResult]) -> str:
    lines = list(summary(results))
    for result in results:
        if not result.why_unmeasurable():
            lines += details(result)
    return "\n".join([*lines, ""])
