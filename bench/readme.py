"""Measure the main rates beside PostgreSQL, for the README and the chart of performance: `python -m bench.readme`."""

import argparse
import statistics
import sys
from pathlib import Path
from typing import Final

from bankd import __version__
from bench.compare.peers import plot
from bench.compare.peers.__main__ import ACCOUNTS, compare, running
from bench.compare.peers.comparison import OURS, ROWS, Comparison, Row
from bench.harness import page
from bench.harness.table import markdown, number, with_spread

COMMAND: Final = "python -m bench.readme"
PEER: Final = "PostgreSQL"
RATES: Final = (
    Row("shared-client", "transfers, 64 callers share a client"),
    Row("checkouts", "checkouts, 64 callers share a client"),
    Row("card-payments", "card payments, 64 callers share a client"),
    Row("real-transfers", "transfers, 16 worker processes", has_workers=True),
    Row("real-checkouts", "checkouts, 16 worker processes", has_workers=True),
)
ONE_CALLER: Final = [row for row in ROWS if row.key in ("one-caller", "one-python-caller")]


def figures(comparison: Comparison) -> str:
    def medians(row: Row) -> list[str]:
        return [number(statistics.median(run.value for run in comparison.of(row, system))) for system in (OURS, PEER)]

    lines = [[row.name, *medians(row), with_spread(comparison.ratios(row, PEER))] for row in RATES]
    ours, theirs = medians(ONE_CALLER[-1])
    note = f"This is release {__version__}. A single caller's median latency is {ours} ms, and {theirs} ms with {PEER}."
    return f"{markdown(['payments a second', OURS, PEER, 'ratio (least .. most)'], lines)}\n\n{note}"


def main() -> int:
    parser = argparse.ArgumentParser(prog=COMMAND)
    parser.add_argument("--rounds", type=int, default=3, help="how often everything is measured (3)")
    parser.add_argument("--seconds", type=int, default=2, help="how long each system does each work in a round (2)")
    parser.add_argument("--chart", type=Path, metavar="FILE", help="also draw the rates, as SVG")
    page.add_option(parser)
    options = parser.parse_args()
    comparison = Comparison([OURS, PEER])
    with running(comparison.systems, ACCOUNTS) as systems:
        compare(comparison, systems, [*ONE_CALLER, *RATES], options.rounds, options.seconds)
    if len(systems) < len(comparison.systems):  # The reason has been printed.
        return 1
    page.publish(options.page, COMMAND, figures(comparison))
    if options.chart:
        options.chart.write_text(plot.svg(comparison, RATES))
    return 0


if __name__ == "__main__":
    sys.exit(main())
