"""Draw some rates of the comparison: a bar for each kind of work and each system, all on one scale."""

import statistics
from collections.abc import Iterator, Sequence
from typing import Final
from xml.sax.saxutils import escape

from bench.compare.peers.comparison import Comparison, Row
from bench.harness.table import number

WIDTH: Final = 760
LABELS: Final = 320
BARS: Final = 330
BAR: Final = 16
GAP: Final = 12
TOP: Final = 40

# Browsers take the second set where the reader prefers dark pages.
STYLE: Final = """
text { font: 13px system-ui, sans-serif; fill: #1f2328 }
.page { fill: #ffffff }
.s0 { fill: #0969da } .s1 { fill: #bf8700 } .s2 { fill: #8c959f }
@media (prefers-color-scheme: dark) {
  text { fill: #e6edf3 }
  .page { fill: #0d1117 }
  .s0 { fill: #4493f8 } .s1 { fill: #d29922 } .s2 { fill: #6e7681 }
}
"""


def svg(comparison: Comparison, rows: Sequence[Row]) -> str:
    parts, top = [*_legend(comparison)], TOP
    best = max(rate for row in rows for rate in _medians(comparison, row).values())
    for row in rows:
        medians = _medians(comparison, row)
        parts += [_text(0, top + BAR * len(medians) / 2 + 3, row.name), *_bars(medians, best, top)]
        top += BAR * len(medians) + GAP
    head = f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="-12 0 {WIDTH + 24} {top}" role="img">'
    title = f"<title>Speed of {escape(', '.join(comparison.systems))}: longer bars are faster</title>"
    page = f'<rect class="page" x="-12" width="{WIDTH + 24}" height="{top}"/>'
    return "\n".join([head, title, f"<style>{STYLE}</style>", page, *parts, "</svg>"]) + "\n"


def _legend(comparison: Comparison) -> Iterator[str]:
    left = LABELS
    for place, system in enumerate(comparison.systems):
        yield f'<rect class="s{place}" x="{left}" y="12" width="12" height="12"/>'
        yield _text(left + 18, 23, system)
        left += 130
    yield _text(0, 23, "payments a second")


def _medians(comparison: Comparison, row: Row) -> dict[int, float]:
    """By the place of the system."""
    found = (comparison.of(row, system) for system in comparison.systems)
    return {place: statistics.median(one.value for one in values) for place, values in enumerate(found) if values}


def _bars(medians: dict[int, float], best: float, top: int) -> Iterator[str]:
    for line, (place, median) in enumerate(medians.items()):
        width = BARS * median / best
        y = top + line * BAR
        yield f'<rect class="s{place}" x="{LABELS}" y="{y}" width="{width:.0f}" height="{BAR - 3}"/>'
        yield _text(LABELS + width + 6, y + 11, number(median))


def _text(x: float, y: float, words: str) -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}">{escape(words)}</text>'
