"""What a page of 20 payments costs beside 20 rows of the same account: `python -m bench.features.payments`.

The bank is a folder in this process, so the CPU time is that of the client and the node together. Each customer
has only one kind of payment. The pages are read while their rows are in memory, and again from a history file.
"""

import argparse
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from statistics import median
from typing import Final

from bankd import open_bank
from bankd.client import NO_FLOOR, SyncBankClient, legs
from bankd.core.ledger.filed import FILE_ROWS
from bench.harness import page
from bench.harness.table import markdown, number

LIMIT: Final = 20
PAYMENTS: Final = 50  # of each customer
ROWS_BETWEEN: Final = 1000  # of other accounts, so that no two payments of a customer share a block of a history file
ROUNDS: Final = 41
KINDS: Final = ("transfers", "orders with a fee", "holds and captures", "card purchases", "all of these in turn")


def pay(bank: SyncBankClient, customer: str, kind: str) -> None:
    if kind == "transfers":
        bank.transfer(customer, "shop", 9_00, memo="Tea")
    elif kind == "orders with a fee":
        bank.submit([legs.transfer(customer, "shop", 9_00), legs.transfer("shop", "fees", 30)], memo="Tea")
    elif kind == "holds and captures":
        bank.capture(bank.hold(customer, "shop", 9_00, memo="Tea"))
    else:
        hold = bank.hold(customer, "card", 9_00, memo="Tea")
        bank.submit([legs.capture(hold), legs.transfer("card", "shop", 9_00)])


def processor_ms(call: Callable[[], object]) -> float:
    began = time.process_time()
    call()
    return (time.process_time() - began) * 1000


def compare(bank: SyncBankClient, account: str) -> list[str]:
    """Return the time of the rows, and how many times as long the payments take."""
    rows = partial(bank.list_transfers, account, limit=LIMIT, newest_first=True)
    payments = partial(bank.list_payments, account, limit=LIMIT)
    assert len(rows().transfers) == len(payments().payments) == LIMIT
    times = [(processor_ms(rows), processor_ms(payments)) for _ in range(ROUNDS)]
    return [number(median(one for one, _ in times)), number(median(other / one for one, other in times))]


def main(argv: Sequence[str] | None = None) -> int:
    command = "python -m bench.features.payments"
    parser = argparse.ArgumentParser(prog=command, description=(__doc__ or "").partition("\n")[0])
    page.add_option(parser)
    options = parser.parse_args(argv)
    with tempfile.TemporaryDirectory() as scratch:
        folder = Path(scratch) / "bank"
        with open_bank(folder, timeout_s=60) as bank:
            bank.submit([legs.open(name, floor=NO_FLOOR) for name in (*KINDS, "shop", "card", "fees", "a", "b")])
            for count in range(PAYMENTS):
                for customer, kind in zip(KINDS, [*KINDS[:-1], KINDS[count % 4]], strict=True):
                    pay(bank, customer, kind)
                bank.transfer_columns("a", ["b"] * ROWS_BETWEEN, 1)
            young = [compare(bank, kind) for kind in KINDS]
            bank.transfer_columns("a", ["b"] * FILE_ROWS, 1)
            bank.cluster.snapshot()
        with open_bank(folder, timeout_s=60) as bank:
            old = [compare(bank, kind) for kind in KINDS]
    head = [
        "the account has",
        "20 rows in memory (ms)",
        "payments, as a ratio",
        "20 rows in a file (ms)",
        "payments from a file, as a ratio",
    ]
    lines = [[kind, *one, *other] for kind, one, other in zip(KINDS, young, old, strict=True)]
    page.publish(options.page, command, markdown(head, lines))
    return 0


if __name__ == "__main__":
    sys.exit(main())
