"""Write figures into docs/reference/performance.md and bench/README.md, so that they are never copied by hand.

Figures stand between two comments, the first of which names the command that measures them:

    <!-- figures of: python -m bench.scale.memory -->
    <!-- end of figures -->

Their last paragraph is a stamp, which names the release, the date and the machine.
"""

import argparse
import os
import platform
import re
import sys
import time
from collections.abc import Sequence
from datetime import date
from pathlib import Path
from typing import Final, NamedTuple, Self

from bankd import __version__
from bench.harness.cpu import TICKS_PER_SECOND, other_programs_cpu_s

END: Final = "<!-- end of figures -->"
ROUNDS_MIN: Final = 2  # A single round does not show how far a figure can be off.
OTHERS_SHARE_MAX: Final = 0.1  # of the time of all CPUs
STOLEN_SHOWN_MIN: Final = 0.02

Table = list[list[str]]  # the head, then the rows


class Usage(NamedTuple):
    """Counters of CPU time, in seconds. Only the difference of two readings has a meaning."""

    available_s: float
    others_s: float  # what other programs have used
    stolen_s: float  # what the host has given to other virtual machines

    @classmethod
    def read(cls) -> Self:
        stolen_ticks = int(Path("/proc/stat").read_text().split()[8])  # proc_stat(5)
        return cls(time.monotonic() * (os.cpu_count() or 1), other_programs_cpu_s(), stolen_ticks / TICKS_PER_SECOND)


USAGE_BEFORE: Final = Usage.read()  # when this program began


def shares_taken() -> tuple[float, float]:
    """Return the shares of the CPUs that other programs, and other virtual machines, took since this program began.

    The load average would not do: for minutes, it still counts the benchmark that ran before this one.
    """
    available_s, others_s, stolen_s = (now - before for now, before in zip(Usage.read(), USAGE_BEFORE, strict=True))
    return max(others_s, 0) / available_s, stolen_s / available_s


def add_options(parser: argparse.ArgumentParser, rounds: int) -> None:
    parser.add_argument("--rounds", type=int, default=rounds, help=f"how often everything is measured ({rounds})")
    add_page_option(parser)


def add_page_option(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--page", type=Path, nargs="+", default=[], metavar="FILE", help="also renew the figures in these pages"
    )


def publish(pages: Sequence[Path], command: str, text: str, rounds: int) -> int:
    """Print the figures, and write them into the page that has their place. Return the exit code of the command.

    No page changes if the figures are of a single round or of an overloaded machine.
    """
    figures = f"{text}\n\n{stamp()}"
    print(figures)
    if not pages:
        return 0
    with_place = [page for page in pages if start(command) in page.read_text()]
    if len(with_place) != 1:
        return refuse(f"{len(with_place)} pages have the comment {start(command)}, and exactly one must have it")
    if rounds < ROUNDS_MIN:
        return refuse(f"a page needs at least {ROUNDS_MIN} rounds of every figure, and this run has {rounds}")
    if (others := shares_taken()[0]) > OTHERS_SHARE_MAX:
        return refuse(
            f"other programs took {others:.0%} of the CPU time, and at most {OTHERS_SHARE_MAX:.0%} is allowed. "
            "Stop them, and measure again"
        )
    [page] = with_place
    page.write_text(with_figures(page.read_text(), command, figures))
    return 0


def refuse(reason: str) -> int:
    """Say why no page is written, and return the exit code."""
    print(f"error: no page was written: {reason}", file=sys.stderr)
    return 1


def start(command: str) -> str:
    return f"<!-- figures of: {command} -->"


def figures_in(page: str, command: str) -> str:
    return page.partition(start(command))[2].partition(END)[0].strip()


def with_figures(page: str, command: str, figures: str) -> str:
    """Return the page with these figures in the place of the command. Raises ValueError if it has no such place."""
    before, place = page.split(start(command))
    _old, after = place.split(END, 1)
    paragraphs = [text_of(*tables_of(one)) if one.startswith("|") else one for one in figures.split("\n\n")]
    return "\n\n".join([before + start(command), *paragraphs, END + after])


def tables_of(text: str) -> list[Table]:
    tables = [table.splitlines() for table in re.findall(r"(?:^\|.*\n?)+", text, re.MULTILINE)]
    return [[[cell.strip() for cell in line.split("|")[1:-1]] for line in (head, *rows)] for head, _, *rows in tables]


def text_of(table: Table) -> str:
    """Return a table without padding, so that a wider cell changes only its own line of a page."""
    head, *rows = [f"| {' | '.join(row)} |" for row in table]
    return "\n".join([head, "|---" * len(table[0]) + "|", *rows])


def stamp() -> str:
    models = re.findall(r"^model name\s*: (.*)$", Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    model = models[0] if models else platform.machine()
    linux = ".".join(platform.release().split(".")[:2])
    others, stolen = shares_taken()
    by_machines = f", and other virtual machines {stolen:.0%}" if stolen > STOLEN_SHOWN_MIN else ""
    return (
        f"Release {__version__}, measured on {date.today():%Y-%m-%d}: {os.cpu_count()} CPUs ({model}), Linux {linux}, "
        f"Python {platform.python_version()}. Other programs took {others:.0%} of the CPU time{by_machines}."
    )
