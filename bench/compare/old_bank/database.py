"""PostgreSQL's answers. It has an index for each question except those by text, and both balances in each row."""

import shutil
import time
import uuid
from pathlib import Path
from tempfile import TemporaryFile
from typing import Any, Final

import psycopg

from bench.compare.old_bank.bank import PAGE, PAYMENTS, Lines

TABLES: Final = """
CREATE TABLE transfers (
    at bigint, id text, tx text, kind text, source text, target text, amount bigint, value_at bigint, memo text,
    reference text, label text, reverses text, source_balance bigint, target_balance bigint);
CREATE TABLE accounts (id text, customer text, tier text, balance bigint, loaded_balance bigint);
"""
INDEXES: Final = """
SET LOCAL maintenance_work_mem = '1GB';
CREATE UNIQUE INDEX ON transfers (id);
CREATE INDEX ON transfers (at);
CREATE INDEX ON transfers (source, at);
CREATE INDEX ON transfers (target, at);
CREATE INDEX ON transfers (reference);
CREATE INDEX ON transfers (amount);
CREATE INDEX ON transfers (tx) WHERE tx IS NOT NULL;
CREATE INDEX ON transfers (label) WHERE label IS NOT NULL;
CREATE INDEX ON transfers (reverses) WHERE reverses IS NOT NULL;
CREATE INDEX ON transfers (value_at, at) WHERE value_at IS NOT NULL;
CREATE UNIQUE INDEX ON accounts (id);
CREATE INDEX ON accounts (customer);
ANALYZE transfers, accounts;
"""
HAS_TEXT: Final = "lower(memo || ' ' || coalesce(reference, '')) LIKE %(text)s"
MOVED_BY_VALUE_DATES: Final = """
SELECT sum(CASE WHEN (source = %(account)s) = (at >= %(at)s) THEN -amount ELSE amount END) FROM transfers
WHERE value_at IS NOT NULL AND (value_at < %(at)s AND at >= %(at)s OR value_at >= %(at)s AND at < %(at)s)
AND (source = %(account)s OR target = %(account)s)
"""
# As the application would, this knows that a shop keeps an order less 30, and that a capture takes all of its hold.
BY_TOTAL: Final = f"""
SELECT coalesce(tx, id), * FROM transfers found
WHERE (amount = %(amount)s OR amount = %(amount)s + 30 AND tx IS NOT NULL) AND (kind = 'paid' OR NOT EXISTS (
    SELECT 1 FROM transfers WHERE source = found.source AND at > found.at AND amount = found.amount AND kind = 'paid'))
ORDER BY at + 0 DESC LIMIT {PAYMENTS}
"""
REFUNDED: Final = f"""
SELECT * FROM transfers paid
WHERE at < %(until)s AND amount = (SELECT sum(amount) FROM transfers WHERE reverses = paid.id)
ORDER BY at DESC LIMIT {PAYMENTS}
"""
TRIAL_BALANCE: Final = """
SELECT id, sum(balance) FROM (
    SELECT id, balance FROM accounts
    UNION ALL SELECT source, amount FROM transfers WHERE at >= %(at)s AND kind = 'paid'
    UNION ALL SELECT target, -amount FROM transfers WHERE at >= %(at)s AND kind = 'paid') parts
GROUP BY id
"""


class Database:
    """One connection. It has the methods of `Bank`."""

    def __init__(self, address: str) -> None:
        self._connection = psycopg.connect(address, autocommit=True)
        self.pid = self._connection.info.backend_pid
        self._ask("SET max_parallel_workers_per_gather = 0; SET jit = off")  # So that process does all the work.

    def close(self) -> None:
        self._connection.close()

    def load(self, folder: Path, end_ns: int) -> None:
        """Load the rows, or take back the writes of an earlier run."""
        if self._ask("SELECT 1 FROM pg_tables WHERE tablename = 'transfers'"):
            self._ask("DELETE FROM transfers WHERE at > %(end)s", end=end_ns)
            self._ask("UPDATE accounts SET balance = loaded_balance WHERE balance <> loaded_balance")
            return
        with self._connection.transaction(), self._connection.cursor() as cursor:
            cursor.execute(TABLES)
            for table in ("transfers", "accounts"):
                command = f"COPY {table} FROM STDIN (NULL '', FREEZE)"
                with (folder / f"{table}.tsv").open("rb") as file, cursor.copy(command) as copy:
                    shutil.copyfileobj(file, copy)
            cursor.execute(INDEXES)

    def balance(self, account: str) -> int:
        return self._ask("SELECT balance FROM accounts WHERE id = %(id)s", id=account)[0][0]

    def newest(self, account: str, text: str = "") -> Lines:
        return self._lines(account, f"DESC LIMIT {PAGE}", text=text)

    def statement(self, account: str, since: int, until: int) -> tuple[int, Lines]:
        return self.balance_at(account, since), self._lines(account, "ASC", since, until)

    def balance_at(self, account: str, at: int) -> int:
        return sum(balance for _, balance in self._lines(account, "DESC LIMIT 1", until=at))

    def by_value_date(self, account: str, at: int) -> int:
        [(moved,)] = self._ask(MOVED_BY_VALUE_DATES, account=account, at=at)
        return self.balance_at(account, at) + int(moved or 0)

    def transfer(self, id_: str) -> list[str]:
        return self._search("id = %(id)s", id=id_)

    def transaction(self, id_: str) -> list[str]:
        return self._search("tx = %(id)s", id=id_)[::-1]

    def by_reference(self, reference: str) -> list[str]:
        return self._search("reference = %(reference)s", reference=reference)

    def by_label(self, order: str) -> list[str]:
        return self._search("label = %(order)s", order=order)

    def by_amount(self, amount: int) -> list[str]:
        return self._search("amount = %(amount)s", amount=amount)

    def by_text(self, text: str) -> list[str]:
        return self._search(HAS_TEXT, text=f"%{text}%")

    def by_total(self, amount: int) -> list[str]:
        return [row[0] for row in self._ask(BY_TOTAL, amount=amount)]

    def refunded(self, until: int) -> list[str]:
        return [row[1] for row in self._ask(REFUNDED, until=until)]

    def export(self, since: int, until: int) -> int:
        query = f"COPY (SELECT * FROM transfers WHERE at >= {since} AND at < {until} ORDER BY at) TO STDOUT CSV"
        with TemporaryFile() as file, self._connection.cursor() as cursor:
            with cursor.copy(query) as copy:
                file.writelines(copy)
            return cursor.rowcount

    def accounts_of(self, customer: str) -> Lines:
        found = self._ask("SELECT * FROM accounts WHERE customer = %(customer)s ORDER BY id", customer=customer)
        return [(row[0], row[3]) for row in found]

    def total(self, prefix: str) -> int:
        query = "SELECT sum(balance) FROM accounts WHERE id >= %(first)s AND id < %(end)s"
        return self._ask(query, first=prefix, end=f"{prefix}~")[0][0]

    def trial_balance(self, at: int) -> dict[str, int]:
        return {account: int(balance) for account, balance in self._ask(TRIAL_BALANCE, at=at) if balance}

    def pay(self, source: str, target: str) -> None:
        query = """
            WITH paying AS (UPDATE accounts SET balance = balance - 1 WHERE id = %(source)s RETURNING balance),
                paid AS (UPDATE accounts SET balance = balance + 1 WHERE id = %(target)s RETURNING balance)
            INSERT INTO transfers (at, id, kind, source, target, amount, source_balance, target_balance)
            SELECT %(at)s, %(id)s, 'paid', %(source)s, %(target)s, 1, paying.balance, paid.balance FROM paying, paid
        """
        self._ask(query, at=time.time_ns(), id=str(uuid.uuid4()), source=source, target=target)

    def _lines(self, account: str, order: str, since: int = 0, until: int = 2**62, text: str = "") -> Lines:
        where = "at >= %(since)s AND at < %(until)s AND kind = 'paid'" + (f" AND {HAS_TEXT}" if text else "")
        sides = [
            f"(SELECT *, {side}_balance FROM transfers WHERE {side} = %(account)s AND {where} ORDER BY at {order})"
            for side in ("source", "target")
        ]
        query = f"{' UNION ALL '.join(sides)} ORDER BY at {order}"
        found = self._ask(query, account=account, since=since, until=until, text=f"%{text}%")
        return [(row[1], row[-1]) for row in found]

    def _search(self, where: str, **values: object) -> list[str]:
        """`+ 0` keeps the planner from walking the index by time, which is slower for a rare value."""
        query = f"SELECT * FROM transfers WHERE {where} AND kind = 'paid' ORDER BY at + 0 DESC LIMIT {PAGE}"
        return [row[1] for row in self._ask(query, **values)]

    def _ask(self, query: str, **values: object) -> list[Any]:
        cursor = self._connection.execute(query, values or None)
        return cursor.fetchall() if cursor.description else []
