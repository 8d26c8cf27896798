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
COLUMNS: Final = (comparison.OURS, "PostgreSQL", "speedup over PostgreSQL")
HEAD: Final = (*COLUMNS[:-1], "speedup (min .. max)")
START_TIME: Final = re.compile(r"(?<=A new process needs \[)[\d.]+(?= s\])")


def with_figures(readme: str, pages: str) -> str:
    """Return the README with the figures that these pages have."""
    readme = page.with_figures(readme, COMMAND, _speed_table(pages))
    readme, found = START_TIME.subn(number(_start_s(pages)), readme)
    assert found == 1, "the README's limits must say once how long a new process needs"
    return readme


def _speed_table(pages: str) -> str:
    rows, stamp = _first_table(pages, comparison.COMMAND)
    by_title = {row[""]: row for row in rows}
    lines = [[row.title, *_cells(by_title[row.title])] for row in comparison.ROWS if row.key in KEYS]
    return f"{markdown(['', *HEAD], lines)}\n\n{stamp}"


def _first_table(pages: str, command: str) -> tuple[list[dict[str, str]], str]:
    """Return the rows of a command's first table, with their cells by heading, and its stamp."""
    figures = page.figures_in(pages, command)
    head, *rows = page.tables_of(figures)[0]
    return [dict(zip(head, row, strict=True)) for row in rows], figures.split("\n\n")[-1]


def _cells(row: dict[str, str]) -> list[str]:
    """Only the ratio keeps its spread."""
    ours, theirs, ratio = [row[column] for column in COLUMNS]
    return [ours.split()[0], theirs.split()[0], ratio]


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
