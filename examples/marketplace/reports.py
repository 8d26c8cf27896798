"""Answer with SQL what the ledger cannot. A mirror copies every payment into SQLite, exactly once."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from sqlalchemy import URL, MetaData, text
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine

from bankd import BankClient
from bankd.sql.sqlalchemy import AsyncMirror, add_tables

from .payments import DECIMALS

metadata = MetaData()
add_tables(metadata)

# The kind of a payment follows from its two accounts. A refund has the kind of the payment that it reverses.
TOTALS = text("""
WITH payments AS (
    SELECT currency, amount, reverses <> '' AS is_refund,
        iif(reverses = '', source, target) AS payer, iif(reverses = '', target, source) AS payee
    FROM bankd_transfers WHERE time BETWEEN :month || '-01' AND :month || '-32'
)
SELECT currency,
    CASE
        WHEN payer GLOB 'external:*' AND payee GLOB 'user:*' THEN 'top-ups'
        WHEN payer GLOB 'user:*' AND payee GLOB 'external:*' THEN 'withdrawals'
        WHEN payer GLOB 'user:*' AND payee GLOB 'user:*' THEN 'sales'
        WHEN payer GLOB 'user:*' AND payee GLOB 'fees:*' THEN 'fees'
        WHEN payer GLOB 'user:*' AND payee GLOB 'tax:*' THEN 'tax'
        ELSE 'other'
    END AS kind,
    sum(amount * NOT is_refund), sum(amount * is_refund)
FROM payments GROUP BY currency, kind ORDER BY currency, kind
""")


class Reports:
    """The SQLite file at `path`. Several workers may share it."""

    def __init__(self, bank: BankClient, path: str) -> None:
        self._engine = create_async_engine(URL.create("sqlite+aiosqlite", database=path))
        self._mirror = AsyncMirror(bank, async_sessionmaker(self._engine), transfers=True)

    @asynccontextmanager
    async def following(self) -> AsyncIterator[None]:
        """Create the tables, and keep them up to date during the block."""
        try:
            async with self._engine.begin() as connection:
                await connection.execute(text("BEGIN IMMEDIATE"))  # Workers that start together take turns.
                await connection.run_sync(metadata.create_all)
            async with asyncio.TaskGroup() as tasks:
                copying = tasks.create_task(self._mirror.run())
                yield
                copying.cancel()
        finally:
            await self._engine.dispose()

    async def totals(self, month: str) -> list[tuple[str, str, int, int]]:
        """Return currency, kind, amount and refunded amount for a month in UTC, such as "2026-11"."""
        await self._mirror.catch_up()  # so that the report has the payment of a moment ago
        async with self._engine.connect() as connection:
            rows = await connection.execute(TOTALS, {"month": month})
        return [tuple(row) for row in rows if row.currency in DECIMALS]  # Other programs may share the bank.
