"""Build the bank of a marketplace through the public client, and write the same rows to files for PostgreSQL.

It has 100,000 accounts, and records about 6,850 rows a day. So ten times the rows are ten times the age, and a month or
a page has the same size in each bank.
"""

import json
import os
import shutil
import time
import uuid
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import suppress
from datetime import date, timedelta
from itertools import accumulate
from pathlib import Path
from random import Random
from typing import Any, Final, NamedTuple, TextIO
from unittest import mock

from bankd import open_bank
from bankd.client import NO_FLOOR, SyncBankClient, TransactionRequest, legs
from bankd.core.days import DAY_NS
from bench.harness.cpu import wait_until_idle
from bench.harness.workloads import BATCH

ROWS_A_DAY: Final = 6_850
DAYS_MIN: Final = 73  # The questions reach 70 days back.
ROUNDS_A_DAY: Final = 4
CALL_S_MAX: Final = 900

CUSTOMERS: Final = [f"user:{number * 7919 % 100_003:06}:main" for number in range(99_000)]  # the busiest first
ACTIVE: Final = CUSTOMERS[:-200]
ORDINARY: Final = ACTIVE[1000:2000]  # about 20 rows a month
RARE: Final = ACTIVE[20_000:20_100]
DORMANT: Final = CUSTOMERS[-200:-100]  # They paid only in the first week.
NEW: Final = CUSTOMERS[-100:]  # They were opened on the last day.
SHOPS: Final = [f"shop:{number:03}" for number in range(998)]
HOT: Final = "cards"  # It is in a fifth of all rows.
GOODS: Final = [
    "coffee",
    "lunch",
    "groceries",
    "ticket",
    "books",
    "rent",
    "flowers",
    "shoes",
    "fuel",
    "parking",
    "cinema",
    "repair",
]

Facts = dict[str, Any]  # `end_ns`, and examples of old `payments` and `orders`


class Row(NamedTuple):
    id: str
    source: str
    target: str
    amount: int
    memo: str = ""
    reference: str = ""
    reverses: str = ""


def labels_of(account: str) -> dict[str, str]:
    return {"customer": f"c{account[5:11]}", "tier": "gold" if account[10:11] == "7" else "basic"}


def build(folder: Path, rows: int) -> Facts:
    """Fill the folder, unless an earlier run has. Return what the questions need to know."""
    facts_path = folder / "facts.json"
    if not facts_path.exists():
        for unfinished in ("bank", "postgres"):
            shutil.rmtree(folder / unfinished, ignore_errors=True)
        folder.mkdir(parents=True, exist_ok=True)
        with (folder / "transfers.tsv").open("w") as file:
            made = _Generator(file, rows)
            made.run(folder / "bank")
        with (folder / "accounts.tsv").open("w") as file:
            for one in [HOT, "fees", *SHOPS, *CUSTOMERS]:
                print(one, *labels_of(one).values(), made.balances[one], made.balances[one], sep="\t", file=file)
        old = {name: Random(2).sample(found[: len(found) // 2], 100) for name, found in made.examples.items()}
        facts_path.write_text(json.dumps({"end_ns": made.end_ns, **old}))
    return json.loads(facts_path.read_text())


def warm(bank: Path) -> None:
    """Read a bank's history into the page cache. Some virtual machines empty that cache within minutes."""
    piece = bytearray(1 << 20)
    for path in (bank / "hist").glob("*"):
        with suppress(FileNotFoundError), path.open("rb", buffering=0) as file:
            while file.readinto(piece):
                pass


class _Generator:
    def __init__(self, file: TextIO, rows: int) -> None:
        self._file, self._rows, self._random = file, rows, Random(1)
        self._days = max(DAYS_MIN, round(rows / ROWS_A_DAY))
        self.end_ns = time.time_ns() // DAY_NS * DAY_NS
        self._now_ns = self.end_ns - self._days * DAY_NS
        self.balances = Counter[str]()
        self.examples: dict[str, list[dict[str, Any]]] = {"orders": [], "payments": []}
        self._count = 0
        self._open_holds: list[Row] = []
        self._weights = list(accumulate(1 / (rank + 200) for rank in range(len(ACTIVE))))
        self._shop_weights = list(accumulate(1 / (rank + 5) for rank in range(len(SHOPS))))

    def run(self, folder: Path) -> None:
        rounds = self._days * ROUNDS_A_DAY
        clock = mock.patch("time.time_ns", lambda: self._now_ns)  # noqa: PT008
        with clock, open_bank(folder, timeout_s=CALL_S_MAX) as bank:
            _open(bank, [HOT, "fees", *SHOPS, *sorted(ACTIVE + DORMANT)])
            for number in range(rounds):
                self._now_ns = self.end_ns - (rounds - number) * DAY_NS // ROUNDS_A_DAY + 10**9
                if number == rounds - 3:
                    _open(bank, NEW)
                others = DORMANT if number < 25 else NEW if number >= rounds - 3 else []
                self._send_round(bank, self._rows * (number + 1) // rounds, others)
            wait_until_idle(os.getpid())

    def _send_round(self, bank: SyncBankClient, rows_due: int, others: Sequence[str]) -> None:
        each = max(1, (rows_due - self._count) // 100)
        requests = [*self._card_payments(each), *self._orders(each), *self._wires(each)]
        assert all(done.ok for done in bank.submit_many(requests))
        rows = self._transfers(max(rows_due - self._count, len(others) + 4), others)
        for first in range(0, len(rows), BATCH):  # One request at a time keeps the order of the rows.
            ids, *paid, memos, references, originals = zip(*rows[first : first + BATCH], strict=True)
            done = bank.transfer_columns(*paid, tx_ids=ids, memos=memos, references=references, reverses=originals)
            assert (len(done.refused), len(done.undecided)) == (0, 0)

    def _card_payments(self, count: int) -> Iterator[TransactionRequest]:
        """Capture the holds of the last round, and place new ones."""
        for hold in self._open_holds:
            row = self._note(hold._replace(id=self._new_id(), memo=""))
            yield TransactionRequest([legs.capture(hold.id, source=hold.source, target=hold.target)], row.id)
        self._open_holds = [self._note(row, kind="hold") for row in self._purchases(count)]
        for hold in self._open_holds:
            yield TransactionRequest([legs.hold(hold.source, hold.target, hold.amount)], hold.id, hold.memo)

    def _orders(self, count: int) -> Iterator[TransactionRequest]:
        """An order has a fee and a label."""
        for row in self._purchases(count):
            order, parts = f"{self._count:08}", [(row.source, row.target, row.amount), (row.target, "fees", 30)]
            texts = f"Order of {row.memo}", f"ORD-{order}"
            self._note(Row(row.id, "", "", 0, *texts), kind="header")
            for leg, part in enumerate(parts, 1):
                self._note(Row(f"{row.id}#{leg}", *part, *texts), tx=row.id, label=order)
            yield TransactionRequest([legs.transfer(*part) for part in parts], row.id, *texts, labels={"order": order})
        self.examples["orders"].append({"id": row.id, "label": order})

    def _wires(self, count: int) -> Iterator[TransactionRequest]:
        """A wire is dated two days back."""
        days = self._now_ns // DAY_NS - 2
        value_date = date(1970, 1, 1) + timedelta(days)
        for row in self._purchases(count):
            self._note(Row(row.id, HOT, row.source, row.amount, "Wire"), value_at=str(days * DAY_NS))
            yield TransactionRequest([legs.transfer(HOT, row.source, row.amount)], row.id, "Wire", "", value_date)

    def _transfers(self, count: int, others: Sequence[str]) -> list[Row]:
        """A fifth are top-ups, one in 200 is a refund, and the others are purchases."""
        rows: list[Row] = []
        for place, (id_, user, shop, amount, goods, *_) in enumerate(self._purchases(count, others)):
            reference = f"INV-{self._count:08}"
            if place % 200 == 199:
                original = rows[place - 100]
                row = Row(id_, original.target, original.source, original.amount, "Refund", reference, original.id)
            elif place % 5:
                row = Row(id_, user, shop, amount, f"Paid for {goods} at {shop}", reference)
            else:
                row = Row(id_, HOT, user, 4 * amount, "Top-up", reference)
            rows.append(self._note(row))
        self.examples["payments"].append(rows[1]._asdict())
        return rows

    def _purchases(self, count: int, others: Sequence[str] = ()) -> list[Row]:
        choices = self._random.choices
        users = [*choices(ACTIVE, cum_weights=self._weights, k=count - len(others)), *others]
        shops = choices(SHOPS, cum_weights=self._shop_weights, k=count)
        drawn = zip(users, shops, choices(range(1_00, 300_00), k=count), choices(GOODS, k=count), strict=True)
        return [Row(self._new_id(), *one) for one in drawn]

    def _new_id(self) -> str:
        return str(uuid.UUID(bytes=self._random.randbytes(16), version=4))

    def _note(self, row: Row, kind: str = "paid", tx: str = "", value_at: str = "", label: str = "") -> Row:
        """Write a row of the table `transfers`, and return it."""
        if kind == "paid":
            self.balances[row.source] -= row.amount
            self.balances[row.target] += row.amount
        self._count += 1
        values = (
            self._now_ns + self._count, row.id, tx, kind, row.source, row.target, row.amount, value_at, row.memo,
            row.reference, label, row.reverses, self.balances[row.source], self.balances[row.target],
        )  # fmt: skip
        self._file.write("\t".join(map(str, values)) + "\n")
        return row


def _open(bank: SyncBankClient, accounts: Sequence[str]) -> None:
    for first in range(0, len(accounts), BATCH):
        bank.submit([legs.open(one, floor=NO_FLOOR, labels=labels_of(one)) for one in accounts[first : first + BATCH]])
