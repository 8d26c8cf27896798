"""What each option of a payment costs: `python -m bench.features.options`.

Each figure is the CPU time of a payment with the option, divided by that of the plain payment in the same round. The
plain payments have a bank of their own, so an option cannot hide its cost by slowing them down, too.
"""

import argparse
import sys
import time
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager
from itertools import count, islice, product
from statistics import median
from typing import Final, NamedTuple

from bankd import TransactionRequest
from bench.features.options.interfaces import Bank, embedded_bank, served_bank
from bench.features.options.rows import CALLS, PLAIN, ROWS, SHARES, Row
from bench.harness import page
from bench.harness.callers import CURRENCY
from bench.harness.cpu import process_cpu_s
from bench.harness.table import markdown, number
from bench.harness.workloads import BATCH

COMMAND: Final = "python -m bench.features.options"


class Column(NamedTuple):
    title: str
    start: Callable[[], AbstractContextManager[Bank]]
    payments: int  # in one turn


COLUMNS: Final = {
    "python": Column("Python", embedded_bank, 50),
    "python-batch": Column("Python, batch", embedded_bank, BATCH),
    "grpc": Column("gRPC", served_bank, 25),
    "grpc-batch": Column("gRPC, batch", served_bank, BATCH),
    "http": Column("HTTP", served_bank, 15),
}

_numbers: Final = count(1_000_000)


class Turn(NamedTuple):
    cpu_us: float  # of one payment, in the client and the servers together
    is_detour: bool


Rounds = Mapping[tuple[str, str], list[tuple[Turn, Turn]]]  # the plain turn and the option's, by row title and column


def prefix_of(row: Row) -> str:
    """Each row has its own accounts, whose names are as long as those of the other rows."""
    return f"{ROWS.index(row):02}:"


def take_turn(bank: Bank, column: str, call: str, row: Row, prefix: str) -> Turn:
    def cpu_s() -> float:
        return time.process_time() + sum(map(process_cpu_s, bank.pids))

    size = min(COLUMNS[column].payments, BATCH // len(SHARES) if call == "submit" else BATCH)
    payments = [row.payment(call, prefix, serial) for serial in islice(_numbers, size)]
    earlier = [TransactionRequest([leg], tx_id) for payment in payments for tx_id, leg in payment.earlier.items()]
    assert all(bank.client.submit_many(earlier))
    sending = bank.columns[column](call, payments)
    before_s = cpu_s()
    sending.send()
    return Turn((cpu_s() - before_s) / len(payments) * 1e6, sending.is_detour)


def measure(plain: Bank, other: Bank, call: str, rows: Sequence[Row], columns: Sequence[str], rounds: int) -> Rounds:
    """Measure each cell once in each round, so that a snapshot in the background spoils only one of its rounds."""
    other.client.add_currency(CURRENCY, exponent=2)
    for row in rows:
        plain.client.submit(PLAIN.openings(prefix_of(row)))
        other.client.submit(row.openings(prefix_of(row)))
    for bank, column in product((plain, other), columns):  # the warm-up
        take_turn(bank, column, call, PLAIN, prefix_of(PLAIN))
    found = defaultdict(list)
    for round_number, column, row in product(range(rounds), columns, rows):
        if row.only in column:
            order = -1 if round_number % 2 else 1
            sides = [(plain, PLAIN), (other, row)][::order]
            turns = [take_turn(bank, column, call, side, prefix_of(row)) for bank, side in sides]
            found[row.title, column].append(tuple(turns[::order]))
    return found


def cell(pairs: Sequence[tuple[Turn, Turn]]) -> str:
    if not pairs:
        return "-"
    ratio = number(median(turn.cpu_us / plain.cpu_us for plain, turn in pairs))
    return f"{ratio} †" if pairs[0][1].is_detour else ratio


def table(call: str, rows: Sequence[Row], columns: Sequence[str], rounds: int) -> str:
    """Measure one call. It gets new banks, so that the open holds of one table do not slow down the next."""
    found: dict[tuple[str, str], list[tuple[Turn, Turn]]] = {}
    for start in embedded_bank, served_bank:
        if its_columns := [column for column in columns if COLUMNS[column].start is start]:
            with start() as plain, start() as other:
                found |= measure(plain, other, call, rows, its_columns, rounds)
    plain_us = [
        number(median(plain.cpu_us for row in rows for plain, _ in found.get((row.title, column), [])))
        for column in columns
    ]
    lines = [[row.title, *(cell(found.get((row.title, column), [])) for column in columns)] for row in rows]
    head = [f"`{call}`", *(COLUMNS[column].title for column in columns)]
    return markdown(head, [["the plain payment (us)", *plain_us], *lines])


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog=COMMAND)
    parser.add_argument("--calls", nargs="+", choices=CALLS, default=CALLS, help="only the tables of these calls")
    parser.add_argument("--rows", nargs="+", default=[], metavar="TEXT", help="only rows whose title has such a text")
    parser.add_argument("--columns", nargs="+", choices=COLUMNS, default=list(COLUMNS), help="only these columns")
    page.add_options(parser, rounds=5)
    options = parser.parse_args(argv)
    if options.page and (options.rows or (tuple(options.calls), options.columns) != (CALLS, list(COLUMNS))):
        parser.error("--page measures the whole tables, so it takes none of --calls, --rows and --columns")
    if unknown := [text for text in options.rows if not any(text in row.title for row in ROWS)]:
        parser.error(f"no row has {unknown[0]!r} in its title")
    chosen = [row for row in ROWS if row is PLAIN or any(text in row.title for text in options.rows or [""])]
    tables = []
    for call in options.calls:
        print(f"measuring {call}", file=sys.stderr, flush=True)
        tables.append(table(call, [row for row in chosen if call in row.calls], options.columns, options.rounds))
    return page.publish(options.page, COMMAND, "\n\n".join(tables), options.rounds)


if __name__ == "__main__":
    sys.exit(main())
