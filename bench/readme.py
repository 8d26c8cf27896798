"""Copy the README's figures from the tables of the manual. It is the last step of `make performance`."""

import argparse
import re
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from bench.compare import embedded, embedded_calls
from bench.compare.peers import comparison
from bench.harness import page
from bench.harness.table import markdown, number

COMMAND: Final = "python -m bench.readme"
KEYS: Final = ("one-python-caller", "shared-client", "checkouts", "card-payments", "real-transfers", "real-checkouts")
COLUMNS: Final = (comparison.OURS, "PostgreSQL", "times as fast as PostgreSQL")
START_TIME: Final = re.compile(r"(?<=A new process needs \[)[\d.]+(?= s\])")


def with_figures(readme: str, pages: str) -> str:
    """Return the README with the figures that these pages have."""
    readme = page.with_figures(readme, COMMAND, _main_rows(pages))
    readme, found = START_TIME.subn(number(_start_s(pages)), readme)
    assert found == 1, "the README's limits must say once how long a new process needs"
    return readme


def _main_rows(pages: str) -> str:
    """Return some rows and columns of the comparison, and its stamp. Only the ratios keep their spread."""
    figures = page.figures_in(pages, comparison.COMMAND)
    [(head, *rows)] = page.tables_of(figures)
    by_title = {row[0]: dict(zip(head, row, strict=True)) for row in rows}
    lines = []
    for title in [row.title for row in comparison.ROWS if row.key in KEYS]:
        ours, theirs, ratio = [by_title[title][column] for column in COLUMNS]
        lines.append([title, ours.split()[0], theirs.split()[0], ratio])
    stamp = figures.split("\n\n")[-1]
    return f"{markdown(['', *COLUMNS[:-1], 'times as fast (least .. most)'], lines)}\n\n{stamp}"


def _start_s(pages: str) -> float:
    calls = page.tables_of(page.figures_in(pages, embedded.COMMAND))[0]
    [start_us] = [bank_us for title, bank_us, *_ in calls if title == embedded_calls.NEW_PROCESS]
    return float(start_us.replace(",", "")) / 1e6


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog=COMMAND)
    parser.add_argument("readme", type=Path, help="the page to write")
    parser.add_argument("pages", type=Path, nargs="+", help="the pages that have the tables")
    options = parser.parse_args(argv)
    pages = "\n".join(path.read_text() for path in options.pages)
    options.readme.write_text(with_figures(options.readme.read_text(), pages))
    return 0


if __name__ == "__main__":
    sys.exit(main())
