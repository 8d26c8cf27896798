"""Put tables into docs/performance.md, so that nobody copies figures by hand.

The place of a table is between two comments, the first of which names the command that makes it:

    <!-- figures of: python -m bench -->
    <!-- end of figures -->
"""

import argparse
import os
import platform
import re
from datetime import date
from pathlib import Path
from typing import Final

END: Final = "<!-- end of figures -->"
LOAD_BEFORE: Final = os.getloadavg()[0]  # when this program began
STOLEN_SHOWN_MIN: Final = 0.02


def _ticks() -> tuple[int, int]:
    """The time of all processors so far, and how much of it a host gave to other virtual machines (proc_stat(5))."""
    ticks = [int(word) for word in Path("/proc/stat").read_text().split()[1:9]]
    return sum(ticks), ticks[-1]


TICKS_BEFORE: Final = _ticks()


def add_option(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--page", type=Path, metavar="FILE", help="also write the figures into this page, in place of the old ones"
    )


def publish(page: Path | None, command: str, text: str) -> None:
    """Print the figures, and write them into a page if there is one."""
    text = f"{text}\n\n{conditions()}"
    print(text)
    if page:
        page.write_text(with_figures(page.read_text(), command, text))


def with_figures(page: str, command: str, figures: str) -> str:
    """Raises ValueError: the page has no place for the figures of this command."""
    place = re.compile(rf"(<!-- figures of: {re.escape(command)} -->\n).*?({re.escape(END)})", re.DOTALL)
    if not place.search(page):
        raise ValueError(f"the page has no comment that says: figures of: {command}")
    return place.sub(lambda found: f"{found[1]}\n{figures}\n\n{found[2]}", page)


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
        f"Measured on {date.today():%Y-%m-%d}: {os.cpu_count()} processors ({models[0]}), Linux {linux}, "
        f"Python {platform.python_version()}, load {LOAD_BEFORE:.1f} before.{taken}"
    )
