"""The results of `rates` as an SVG image: bars of processor time, and below them the p99 against the rate."""

import math
from collections.abc import Iterator
from html import escape

from chart import STYLE
from rates import SYSTEMS
from rates_results import BOUND_MS, SystemResult
from rates_table import UNMEASURABLE, highest_rate
from results import number

WIDTH = 860
MARGIN = 20
BARS_TOP = 50
BARS_LEFT = 370
BAR_WIDTH = 390
BAR_SPACING = 40
PLOT_LEFT = 84
PLOT_TOP = 28
PLOT_WIDTH = 480
PLOT_HEIGHT = 210
# The scale is logarithmic. A slower point is drawn at the top.
TICKS_MS = [1, 10, 100, 1000]
COLOURS = {
    "nsquorum": "#2f81f7",
    "library": "#1b9aaa",
    "earlier": "#8c959f",
    "rabbitmq": "#db6d28",
    "nats": "#2da44e",
    "nats-no-fsync": "#bf9b00",
    "kafka": "#db61a2",
    "kafka-no-fsync": "#a371f7",
}


def text(x: float, y: float, content: str, kind: str = "", anchor: str = "start") -> str:
    return f'<text class="{kind}" x="{x:.1f}" y="{y:.1f}" text-anchor="{anchor}">{escape(content)}</text>'


def bars(results: list[SystemResult]) -> Iterator[str]:
    rate = results[0].common_rate
    yield text(MARGIN, 32, f"Processor time of all servers per message, at {rate:,}/s. Less is better", "title")
    costs = {result.system: result.point(rate).cpu_us for result in results if not result.why_unmeasurable()}
    for place, result in enumerate(results):
        top = BARS_TOP + BAR_SPACING * place
        yield text(MARGIN, top + 12, SYSTEMS[result.system].title)
        yield text(MARGIN, top + 28, SYSTEMS[result.system].setup, "note")
        if reason := result.why_unmeasurable():
            yield text(BARS_LEFT, top + 12, f"{UNMEASURABLE}:")
            yield text(BARS_LEFT, top + 28, reason, "note")
            continue
        width = BAR_WIDTH * costs[result.system] / max(costs.values())
        yield f'<rect x="{BARS_LEFT}" y="{top + 5}" width="{width:.1f}" height="20" fill="{COLOURS[result.system]}"/>'
        yield text(BARS_LEFT + width + 6, top + 20, f"{number(costs[result.system] / 1000)} ms")


def y_of(milliseconds: float) -> float:
    shown = min(max(milliseconds, TICKS_MS[0]), TICKS_MS[-1])
    return PLOT_TOP + PLOT_HEIGHT * (1 - math.log(shown / TICKS_MS[0], TICKS_MS[-1] / TICKS_MS[0]))


def x_of(rate: int, rate_max: int) -> float:
    return PLOT_LEFT + PLOT_WIDTH * rate / rate_max


def axes(rate_max: int) -> Iterator[str]:
    for milliseconds in TICKS_MS:
        y = y_of(milliseconds)
        stroke = 'stroke="#cf222e"' if milliseconds == BOUND_MS else 'stroke="#8c959f" stroke-opacity=".4"'
        yield f'<path d="M{PLOT_LEFT} {y:.1f}h{PLOT_WIDTH}" {stroke}/>'
        yield text(PLOT_LEFT - 8, y + 4, f"{milliseconds:,} ms", "note", "end")
    bottom = PLOT_TOP + PLOT_HEIGHT
    for rate in range(0, rate_max + 1, 200 * math.ceil(rate_max / 1600)):
        yield text(x_of(rate, rate_max), bottom + 20, f"{rate:,}", "note", "middle")
    yield text(PLOT_LEFT + PLOT_WIDTH / 2, bottom + 40, "messages/s", "note", "middle")


def latencies(published: list[SystemResult]) -> Iterator[str]:
    if not published:
        return
    rate_max = max(result.points()[-1].rate for result in published)
    legend_left = PLOT_LEFT + PLOT_WIDTH + 30
    yield text(MARGIN, 0, "The p99 from a message's due time to its delivery", "title")
    yield from axes(rate_max)
    yield text(legend_left, PLOT_TOP + 4, f"highest rate under {BOUND_MS} ms", "note")
    for place, result in enumerate(published, 1):
        colour = COLOURS[result.system]
        corners = []
        for point in result.points():
            x = x_of(point.rate, rate_max)
            y = y_of(point.p99_ms)
            corners.append(f"{x:.1f},{y:.1f}")
            yield f'<circle cx="{x:.1f}" cy="{y:.1f}" r="3.5" fill="{colour}"/>'
        yield f'<polyline points="{" ".join(corners)}" fill="none" stroke-width="2" stroke="{colour}"/>'
        top = PLOT_TOP + 24 * place
        yield f'<circle cx="{legend_left + 5}" cy="{top}" r="5" fill="{colour}"/>'
        yield text(legend_left + 16, top + 4, f"{SYSTEMS[result.system].title}: {highest_rate(result)}")


def svg(results: list[SystemResult]) -> str:
    latencies_top = BARS_TOP + BAR_SPACING * len(results) + 30
    height = latencies_top + PLOT_TOP + PLOT_HEIGHT + 90
    note = f"JSON of 1 KB on {results[0].topics} topics. Three nodes and the client share {results[0].cores} cores."
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" role="img" width="{WIDTH}" viewBox="0 0 {WIDTH} {height}">',
        "<title>Processor time and latency of message queues</title>",
        f'<style>{STYLE}</style><rect class="page" width="{WIDTH}" height="{height}" rx="6"/>',
        *bars(results),
        f'<g transform="translate(0 {latencies_top})">',
        *latencies([result for result in results if not result.why_unmeasurable()]),
        "</g>",
        text(MARGIN, height - MARGIN, f"{note} Separate machines give other rates.", "note"),
    ]
    return "\n".join([*parts, "</svg>", ""])
