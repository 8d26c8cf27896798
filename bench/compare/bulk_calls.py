"""Batches and a payment file on an embedded bank, for calls_beside_release.py. All times are of one payment."""

import resource
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from datetime import date
from functools import partial
from pathlib import Path
from typing import Any, Final

from bankd import NO_FLOOR, TransactionRequest, TransferRequest, legs, open_bank
from bench.compare.beside_release import Figures
from bench.compare.embedded_calls import Bank, new_serials, time_calls, user_of
from bench.harness.workloads import BATCH, order_label

BATCHES: Final = 5  # in a round
DAY: Final = date(2026, 11, 30)

Options = Callable[[int], Mapping[str, Any]]  # It gets the number of a payment.
OPTIONS: Final[Mapping[str, Options]] = {
    "plain": lambda _: {},
    "a label that all share": lambda _: {"labels": {"batch": "pay"}},
    "an order number as a label": lambda number: {"labels": order_label(number)},
    "a value date": lambda _: {"value_date": DAY},
}


def batch_works(folder: Path, opened: ExitStack) -> dict[str, Callable[[], Figures]]:
    """The times include making the requests. Each transaction has one leg."""
    client = opened.enter_context(open_bank(folder / "bank"))
    Bank(client)  # This opens the accounts.

    def transfer_many(options: Options, serial: int) -> None:
        numbers = range(serial * BATCH, (serial + 1) * BATCH)
        assert all(client.transfer_many([TransferRequest(user_of(n), "shop", 5, **options(n)) for n in numbers]))

    def submit_many(options: Options, serial: int) -> None:
        numbers = range(serial * BATCH, (serial + 1) * BATCH)
        requests = [TransactionRequest([legs.transfer(user_of(n), "shop", 5)], **options(n)) for n in numbers]
        assert all(client.submit_many(requests))

    def measure(send: Callable[[Options, int], None], options: Options) -> Figures:
        return [batch_us / BATCH for batch_us in time_calls([partial(send, options)], new_serials(BATCHES))]

    return {
        f"{send.__name__}: {title}": partial(measure, send, options)
        for send in (transfer_many, submit_many)
        for title, options in OPTIONS.items()
    }


def file_works(folder: Path, rows: int) -> dict[str, Callable[[], Figures]]:
    """Each row pays another account. The times are those of the whole command, on a new copy of the bank."""
    unpaid, bank, file = folder / "unpaid", folder / "bank", folder / "pay.csv"
    amounts = [10 + row % 977 for row in range(rows)]
    lines = [f"firm,user:{row},{amount}.00,ch_{row}\n" for row, amount in enumerate(amounts)]
    file.write_text("".join(["from,to,amount,reference\n", *lines]))
    with open_bank(unpaid) as client:
        client.create_account("firm", floor=NO_FLOOR)
        assert all(client.submit_many([TransactionRequest([legs.open(f"user:{row}")]) for row in range(rows)]))
    command = [sys.executable, "-m", "bankctl", "--data", bank, "batch", file, "--batch-id", "pay"]
    command += ["--label", "batch=pay", "--expect-total", f"{sum(amounts)}.00"]

    def children_s() -> float:
        usage = resource.getrusage(resource.RUSAGE_CHILDREN)
        return usage.ru_utime + usage.ru_stime

    def measure() -> Figures:
        shutil.copytree(unpaid, bank)
        began_s, cpu_before_s = time.perf_counter(), children_s()
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
        used_s = time.perf_counter() - began_s, children_s() - cpu_before_s
        assert done.returncode == 0, done.stderr  # It is 0 only if every row was paid.
        shutil.rmtree(bank)
        return [seconds / rows * 1e6 for seconds in used_s]

    return {f"bankctl batch --label, {rows:,} rows": measure}
