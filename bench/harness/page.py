"""Renew the figures in docs/reference/performance.md and bench/README.md, so that they are never copied by hand.

Figures stand between two comments, the first of which names the command that measures them:

    <!-- figures of: python -m bench -->
    <!-- end of figures -->

A command prints more than a page needs. So the page chooses: its tables keep their columns, and get every row that
has a value in these. An empty place gets everything that the command prints.
"""

import argparse
import os
import platform
import re
from collections.abc import Sequence
from datetime import date
from pathlib import Path
from typing import Final

END: Final = "<!-- end of figures -->"
LOAD_BEFORE: Final = os.getloadavg()[0]  # when this program began
STOLEN_SHOWN_MIN: Final = 0.02

Table = list[list[str]]  # the head, then the rows


def _ticks() -> tuple[int, int]:
    """The time of all CPUs so far, and how much of it a host gave to other virtual machines (proc_stat(5))."""
    ticks = [int(word) for word in Path("/proc/stat").read_text().split()[1:9]]
    return sum(ticks), ticks[-1]


TICKS_BEFORE: Final = _ticks()


def add_option(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--page", type=Path, nargs="+", default=[], metavar="FILE", help="also renew the figures in these pages"
    )


def publish(pages: Sequence[Path], command: str, text: str) -> None:
    """Print the figures, and renew them in each of the pages that has a place for them.

    Raises ValueError, and changes no page, if none has a place or if one shows a column that was not measured.
    """
    text = f"{text}\n\n{conditions()}"
    print(text)
    renewed = {
        page: with_figures(page.read_text(), command, text) for page in pages if start(command) in page.read_text()
    }
    if pages and not renewed:
        raise ValueError(f"no page has a comment that says: figures of: {command}")
    for page, content in renewed.items():
        page.write_text(content)


def start(command: str) -> str:
    return f"<!-- figures of: {command} -->\n"


def with_figures(page: str, command: str, figures: str) -> str:
    """Return the page with these figures in every place of the command."""
    measured = tables_of(figures)
    notes = [paragraph for paragraph in figures.split("\n\n") if not paragraph.startswith("|")]

    def renew(place: re.Match[str]) -> str:
        tables = [chosen(head, measured) for head, *_ in tables_of(place[1])] or measured
        return "\n\n".join([start(command).strip(), *map(text_of, tables), *notes, END])

    return re.sub(f"{re.escape(start(command))}(.*?){END}", renew, page, flags=re.DOTALL)


def chosen(columns: Sequence[str], measured: Sequence[Table]) -> Table:
    """Return these columns of the first measured table that has all of them, without the rows that are empty there."""
    for table in measured:
        if set(columns) <= set(table[0]):
            rows = [[row[table[0].index(column)] for column in columns] for row in table]
            return [row for row in rows if any(row[1:])]
    raise ValueError(f"the page has a table whose columns were not measured: {' | '.join(columns)}")


def tables_of(text: str) -> list[Table]:
    tables = [table.splitlines() for table in re.findall(r"(?:^\|.*\n?)+", text, re.MULTILINE)]
    return [[[cell.strip() for cell in line.split("|")[1:-1]] for line in (head, *rows)] for head, _, *rows in tables]


def text_of(table: Table) -> str:
    head, *rows = [f"| {' | '.join(row)} |" for row in table]
    return "\n".join([head, "|---" * len(table[0]) + "|", *rows])


def conditions() -> str:
    models = re.findall(r"^model name\s*: (.*)$", Path("/proc/cpuinfo").read_text(), re.MULTILINE) or [
        platform.machine()
    ]
    linux = ".".join(platform.release().split(".")[:2])
    passed, stolen = (now - before for now, before in zip(_ticks(), TICKS_BEFORE, strict=True))
    taken = (
        f" Other virtual machines took {stolen / passed:.0%} of the time." if stolen > STOLEN_SHOWN_MIN * passed else ""
    )
    return (
        f"Measured on {date.today():%Y-%m-%d}: {os.cpu_count()} CPUs ({models[0]}), Linux {linux}, "
        f"Python {platform.python_version()}, load {LOAD_BEFORE:.1f} before.{taken}"
    )
