"""Copy every payment into a table of SQLite, exactly once, so that SQL can answer questions that the ledger cannot.

A page of the watch and its position are stored in one transaction of SQLite. After a crash the watch continues at the
stored position, so no payment is missed and none comes again. Several workers may share the file: they all get the same
payments, and the primary key keeps one of each. A deleted file is filled again from the beginning of the bank.
"""

import asyncio
import logging
import sqlite3
from collections.abc import Iterator
from contextlib import closing, contextmanager

from bankd.client import BankClient, ChangesPage, Transfer
from bankd.errors import BankError

from .payments import DECIMALS

SCHEMA = """
CREATE TABLE IF NOT EXISTS payments (
    id TEXT PRIMARY KEY, day TEXT, kind TEXT, is_refund INTEGER, source TEXT, target TEXT, currency TEXT, amount INTEGER
);
CREATE INDEX IF NOT EXISTS payments_by_day ON payments (day);
CREATE TABLE IF NOT EXISTS progress (id INTEGER PRIMARY KEY, position TEXT);
INSERT OR IGNORE INTO progress VALUES (1, '0');
"""
TOTALS = """
SELECT currency, kind, SUM(amount * NOT is_refund), SUM(amount * is_refund) FROM payments
WHERE day BETWEEN :month || '-01' AND :month || '-31' GROUP BY currency, kind ORDER BY currency, kind
"""
KINDS = {  # by how the ids of the two accounts begin
    ("external", "user"): "top-ups",
    ("user", "external"): "withdrawals",
    ("user", "user"): "sales",
    ("user", "fees"): "fees",
    ("user", "tax"): "tax",
}
RETRY_S = 5.0

log = logging.getLogger(__name__)


class Reports:
    """The SQLite file at `path`. Each use has a connection of its own, so any thread may call these methods."""

    def __init__(self, path: str) -> None:
        self._path = path
        with self._transaction() as db:
            db.executescript(SCHEMA)

    async def feed(self, bank: BankClient) -> None:
        """Follow the bank until the task is cancelled. A failure only makes the reports late, and stops no payment."""
        while True:
            try:
                position = await asyncio.to_thread(self.position)
                async for page in bank.watch_pages(after=position, on_error=log.warning):
                    await asyncio.to_thread(self.store, page)
            except (BankError, sqlite3.Error) as error:
                log.error("the reports are not up to date, trying again in %.0f s: %s", RETRY_S, error)
                await asyncio.sleep(RETRY_S)

    def position(self) -> str:
        with self._transaction() as db:
            return str(db.execute("SELECT position FROM progress").fetchone()[0])

    def store(self, page: ChangesPage) -> None:
        if page.rollback is not None:
            log.error("the bank was restored, so the reports may be wrong: stop the shop, and delete %s", self._path)
        # A watch also has opened accounts, refused transfers, and the transfers of other programs.
        transfers = [change.transfer for change in page.changes if change.transfer is not None]
        paid = [transfer for transfer in transfers if transfer.ok and transfer.currency in DECIMALS]
        with self._transaction() as db:
            db.executemany("INSERT OR IGNORE INTO payments VALUES (?, ?, ?, ?, ?, ?, ?, ?)", map(_row, paid))
            db.execute("UPDATE progress SET position = ?", [page.position])

    def totals(self, month: str) -> list[tuple[str, str, int, int]]:
        """Return currency, kind, amount and refunded amount for a month in UTC, such as "2026-11"."""
        with self._transaction() as db:
            return db.execute(TOTALS, {"month": month}).fetchall()

    @contextmanager
    def _transaction(self) -> Iterator[sqlite3.Connection]:
        with closing(sqlite3.connect(self._path)) as db, db:
            yield db


def _row(paid: Transfer) -> tuple[object, ...]:
    source, target, is_refund = paid.source.partition(":")[0], paid.target.partition(":")[0], bool(paid.reverses)
    kind = KINDS.get((target, source) if is_refund else (source, target), "other")
    return paid.tx_id, f"{paid.time:%Y-%m-%d}", kind, is_refund, paid.source, paid.target, paid.currency, paid.amount
