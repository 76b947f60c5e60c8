"""The p99 against the rate as an SVG image: a line for each system, on a logarithmic scale of time."""

import math
from collections.abc import Iterator
from html import escape

from chart import STYLE
from rates import BOUND_MS, PROTECTED, TITLES, Point, systems_of

WIDTH = 860
HEIGHT = 440
LEFT = 84
TOP = 60
PLOT_WIDTH = 430
PLOT_HEIGHT = 320
# A slower point is drawn at the top.
TICKS_MS = [1, 10, 100, 1000]
STROKES = {
    "nsquorum": 'stroke="#2f81f7"',
    PROTECTED: 'stroke="#2f81f7" stroke-dasharray="6 4"',
    "earlier": 'stroke="#8c959f"',
    "kafka": 'stroke="#a371f7"',
    "nats": 'stroke="#2da44e"',
    "rabbitmq": 'stroke="#db6d28"',
}


def y_of(milliseconds: float) -> float:
    shown = min(max(milliseconds, TICKS_MS[0]), TICKS_MS[-1])
    return TOP + PLOT_HEIGHT * (1 - math.log(shown / TICKS_MS[0], TICKS_MS[-1] / TICKS_MS[0]))


def x_of(rate: int, rate_max: int) -> float:
    return LEFT + PLOT_WIDTH * rate / rate_max


def axes(rate_max: int) -> Iterator[str]:
    for milliseconds in TICKS_MS:
        y = y_of(milliseconds)
        stroke = 'stroke="#cf222e"' if milliseconds == BOUND_MS else 'stroke="#8c959f" stroke-opacity=".4"'
        yield f'<path d="M{LEFT} {y:.1f}h{PLOT_WIDTH}" {stroke}/>'
        yield f'<text class="note" x="{LEFT - 8}" y="{y + 4:.1f}" text-anchor="end">{milliseconds:,} ms</text>'
    bottom = TOP + PLOT_HEIGHT
    for rate in range(0, rate_max + 1, 400 * math.ceil(rate_max / 3200)):
        x = x_of(rate, rate_max)
        yield f'<text class="note" x="{x:.1f}" y="{bottom + 20}" text-anchor="middle">{rate:,}</text>'
    yield f'<text class="note" x="{LEFT + PLOT_WIDTH // 2}" y="{bottom + 42}" text-anchor="middle">messages/s</text>'


def lines(points: list[Point], rate_max: int) -> Iterator[str]:
    for place, system in enumerate(systems_of(points)):
        own = [point for point in points if point.system == system]
        corners = " ".join(f"{x_of(point.rate, rate_max):.1f},{y_of(point.p99_ms):.1f}" for point in own)
        style = f'fill="none" stroke-width="2.5" stroke-linecap="round" {STROKES[system]}'
        yield f'<polyline points="{corners}" {style}/>'
        left = LEFT + PLOT_WIDTH + 16
        top = TOP + 24 * place
        yield f'<path d="M{left} {top}h26" {style}/>'
        yield f'<text x="{left + 32}" y="{top + 4}">{escape(TITLES[system])}</text>'


def svg(points: list[Point]) -> str:
    rate_max = max(point.rate for point in points)
    title = "Billing: JSON of 1 KB on 50 topics. The p99 from a message's due time to its delivery"
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" role="img" width="{WIDTH}" viewBox="0 0 {WIDTH} {HEIGHT}">',
        f"<title>{title}</title>",
        f'<style>{STYLE}</style><rect class="page" width="{WIDTH}" height="{HEIGHT}" rx="6"/>',
        f'<text class="title" x="20" y="32">{title}</text>',
        *axes(rate_max),
        *lines(points, rate_max),
    ]
    return "\n".join([*parts, "</svg>", ""])
