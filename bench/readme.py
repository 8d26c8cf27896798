"""`python -m bench.readme` writes the figures of the README. It takes them from the tables of
docs/reference/performance.md.
"""

from pathlib import Path
from typing import Final

from bench.harness import page

COMMAND: Final = "python -m bench.readme"
ROOT: Final = Path(__file__).resolve().parents[1]

HEAD: Final = ["callers", "transfers", "checkouts of three legs", "card payments"]
# For each line of the README's table, the measured rows that fill its cells.
WRITES: Final = {
    "64 that share a client": (
        "64 callers in one process, which share a client (/s)",
        "64 callers, checkouts of three legs (/s)",
        "64 callers, card payments: hold, then capture (/s)",
    ),
    "16 worker processes": (
        "16 Python processes, one connection each (/s)",
        "the same, checkouts of three legs (/s)",
        "",
    ),
    "the same, with token, currency and texts": (
        "16 processes, real transfers (/s)",
        "16 processes, real checkouts (/s)",
        "",
    ),
    "one, in Python": ("the same, PostgreSQL from Python (ms)", "", ""),
}
READ: Final = "the newest 20 of a customer"


def renewed(readme: str, performance: str) -> str:
    """Return the README with the figures of this page. Raises KeyError if the page lacks one of them."""
    medians = {
        (row[0], column): cell.partition(" (")[0]
        for head, *rows in page.tables_of(performance)
        for row in rows
        for column, cell in zip(head, row, strict=True)
    }
    lines = [
        [callers, *(medians[row, "times as fast as PostgreSQL"] if row else "" for row in rows)]
        for callers, rows in WRITES.items()
    ]
    reads = (
        f"In an old bank, a customer's newest 20 rows take {medians[READ, 'bank-cluster (ms)']} ms of processor time, "
        f"and {medians[READ, 'PostgreSQL (ms)']} ms in PostgreSQL."
    )
    return page.with_figures(readme, COMMAND, f"{page.text_of([HEAD, *lines])}\n\n{reads}")


if __name__ == "__main__":
    file = ROOT / "README.md"
    file.write_text(renewed(file.read_text(), (ROOT / "docs/reference/performance.md").read_text()))
