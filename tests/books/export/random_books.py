"""Random histories, and questions about their turnover."""

from contextlib import contextmanager
from datetime import UTC, date, timedelta
from random import Random
from zoneinfo import ZoneInfo

import attrs
import pytest

from bankd.client import SyncBankClient
from bankd.core.ledger.commands import Leg, Transaction
from bankd.types import BALANCE_MAX, NO_FLOOR, LegKind
from tests.books.export.banks import NOVEMBER_NS, Books, export
from tests.core.ledger.bank import create
from tests.storage.replica.shop import leg, pay, submit

HOUR_NS = 3600 * 10**9
ZONES = [UTC, ZoneInfo("Pacific/Kiritimati"), ZoneInfo("America/Los_Angeles"), ZoneInfo("Asia/Kathmandu")]


def day(number):
    return date(2026, 11, 1) + timedelta(days=number)


class RandomBooks(Books):
    """About 30 days with openings, refusals, holds, two currencies, huge amounts, and dates in both directions.

    With `code`, that currency takes the place of the default one, which then has no accounts.
    """

    def __init__(self, seed, *, file_rows, rows_of_entry, code=""):
        super().__init__(spilled=bool(file_rows))
        self.ledger.files.file_rows = file_rows
        self.random, self.names, self.made, self.now_ns = Random(seed), ["ext"], 0, NOVEMBER_NS
        self.code = code
        if code:
            self.enter([submit(Transaction("named", [leg("currency", currency=code, exponent=2)]))])
        free = [leg("open", name, floor=NO_FLOOR) for name in ("ext", "big:a", "big:b")]
        yen = [leg("open", name, currency="JPY", floor=NO_FLOOR) for name in ("yen:a", "yen:b")]
        self.enter(
            [submit(Transaction("setup", [leg("currency", currency="JPY", exponent=0), *self.named(free), *yen]))]
        )
        for entry in range(60):
            self.now_ns += self.random.choice([0, 1, 5, 13, 24, 29]) * HOUR_NS  # often exactly at a midnight
            self.names.append(f"w:{entry}") if entry % 4 == 1 else None
            opened = [self.opening(f"w:{entry}", self.random.choice([0, 500]))] if entry % 4 == 1 else []
            is_dated = self.random.random() < 0.5
            self.enter([*opened, submit(*[self.transaction(is_dated) for _ in range(rows_of_entry)])])
            if entry == 45:
                self.add()  # the rows so far go to files

    def named(self, legs):
        values = {"currency": self.code} if self.code else {}
        return [attrs.evolve(one, values={**values, **one.values}) for one in legs]

    def opening(self, account, balance):
        if not self.code:
            return create(account, balance)
        return submit(
            Transaction(f"open-{account}", self.named([leg("open", account), pay("ext", account, balance + 1)]))
        )

    def enter(self, commands):
        self.ledger.apply(self.ledger.applied_index + 1, self.now_ns, commands)

    def transaction(self, is_dated):
        random, self.made = self.random, self.made + 1
        today = (self.now_ns - NOVEMBER_NS) // (24 * HOUR_NS)
        dated = day(today + random.choice([-40, -9, -1, 0, 1, 9]))
        values = {"value_date": dated.isoformat()} if is_dated and random.random() < 0.6 else {}
        source, target = random.sample([*self.names, "nobody"], 2)
        amount, big = random.randint(1, 300), random.sample(["big:a", "big:b"], 2)
        hold = Leg(LegKind.HOLD, source, target, amount, {"never_expires": True})
        capture = Leg(LegKind.CAPTURE, source, target, amount // 2 + 1, {"hold": f"t{self.made}#1"})
        legs = random.choice(
            [
                *[[pay(source, target, amount)]] * 3,
                [pay("ext", target, amount), pay(target, source, amount + 40)] if target != "ext" else [hold],
                [pay(*random.sample(["yen:a", "yen:b"], 2), amount, currency="JPY")],
                [pay(*big, BALANCE_MAX - amount)],
                [hold, capture],
            ]
        )
        return Transaction(f"t{self.made}", self.named(legs), values)


@contextmanager
def served(books, folder):
    import duckdb  # The quick tests do without it.

    with books.nodes() as [server], SyncBankClient(server.address) as bank, duckdb.connect() as sql:
        assert export(folder, "--endpoints", server.address).exit == 0
        sql.execute(f"CREATE TABLE history AS FROM '{folder}/history/*/*.parquet'")
        sql.execute(f"CREATE TABLE accounts AS FROM '{folder}/accounts.parquet'")
        yield bank, sql


def questions(books, count):
    random = books.random
    for number in range(count):
        since, zone, by = (
            random.randint(-12, 30),
            random.choice(ZONES),
            ("time", "value-date", "value-date")[number % 3],
        )
        period = {"since": day(since), "until": day(since + random.choice([0, 1, 6, 25])), "timezone": zone, "by": by}
        yield period, random.choice([None, random.randint(2, books.ledger.applied_index)])


HISTORIES = pytest.mark.parametrize(
    ("seed", "file_rows", "rows_of_entry"),
    [(1, 0, 4), (2, 8, 4), (3, 2048, 70)],
    ids=["in memory", "small files", "files of several blocks"],
)
