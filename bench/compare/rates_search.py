"""Chooses the rates at which a system is warmed up, probed and measured."""

from collections.abc import Callable, Iterator

from rates_results import BOUND_MS, JIT_SHARE_MAX, Run, SystemResult

# Each is about a quarter above the one before.
RATES = [scale * rate for scale in (1, 10, 100) for rate in (50, 64, 80, 100, 125, 160, 200, 250, 320, 400)]
RUNS = 5
# This bounds the time for a system whose guess was too low. After one that was too high, the search goes on to the end.
CLIMBED_RATES_MAX = 4
# Makes one run at a rate.
Runner = Callable[[int], Run]


def shifted(rate: int, steps: int) -> int:
    return RATES[min(max(RATES.index(rate) + steps, 0), len(RATES) - 1)]


def warm_up(result: SystemResult, run_at: Runner, has_time: Callable[[], bool]) -> None:
    """A JVM compiles what has run often, so it gets as many messages as it can take while its compilers are busy."""
    rate = result.common_rate
    while result.why_cold() and has_time():
        run = run_at(rate)
        result.warm_up.append(run)
        if run.jit_share <= JIT_SHARE_MAX:
            rate = result.common_rate
        elif run.p50_ms < BOUND_MS:
            rate = shifted(rate, 2)
        else:
            rate = max(shifted(rate, -1), result.common_rate)


def probe(result: SystemResult, run_at: Runner) -> int:
    """Guesses the highest rate within the bound. A rate must miss twice, because one stall can lift any p99."""
    for rate in RATES[RATES.index(result.common_rate) :: 2]:
        result.probes.append(run_at(rate))
        if not result.probes[-1].meets_bound():
            result.probes.append(run_at(rate))
        if not result.probes[-1].meets_bound():
            return shifted(rate, -2)
    return RATES[-1]


def rates_to_confirm(result: SystemResult, guess: int) -> Iterator[int]:
    """The common rate, and then the rates around the guess. The caller adds a rate's runs before it takes the next.

    Noise can lift a median over the bound too, so only a rate at which every run misses ends the climb.
    """
    yield result.common_rate
    for steps in range(CLIMBED_RATES_MAX):
        rate = shifted(guess, steps)
        yield rate
        if not any(run.meets_bound() for run in result.runs_at(rate)):
            break
    for rate in reversed(RATES[: RATES.index(guess)]):
        if any(point.rate > rate and point.meets_bound() for point in result.points()):
            break
        yield rate


def confirm(result: SystemResult, run_at: Runner, guess: int) -> Iterator[Run]:
    """Pauses after each run, so that the systems can take turns."""
    for rate in rates_to_confirm(result, guess):
        while len(result.runs_at(rate)) < RUNS:
            result.runs.append(run_at(rate))
            yield result.runs[-1]
