"""Durable transfers of an embedded bank, beside SQLite doing the same work: `python -m bench.compare.embedded`.

Both keep their files in the same folder, and alternate in each round. SQLite runs in WAL mode with
`synchronous=FULL`, so each of its commits is one sync, as a single transfer of the bank is.

Threads and processes share the bank. In SQLite each has a connection of its own, and waits for the write lock as long
as it takes. A host is killed in a new bank, which has a few thousand transfers by then.
"""

import argparse
import os
import sqlite3
import sys
import tempfile
import time
import uuid
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from pathlib import Path
from typing import Final

from bankd.embedded import open_bank
from bench.compare.embedded_calls import BUSY_S_MAX, compare_calls
from bench.compare.processes import PROCESSES, Workers
from bench.compare.threads import ACCOUNTS, Load, Transfer, measure_threads
from bench.harness import page
from bench.harness.table import Table
from bench.harness.workloads import OPENING, account

COMMAND: Final = "python -m bench.compare.embedded"
THREADS: Final = 16
WARM_UP_S: Final = 0.5
LOAD_S: Final = 2.0  # how long each side is loaded in a round
TAKEOVER_LOAD_S: Final = 0.5

SETTINGS: Final = """
PRAGMA journal_mode = WAL;
PRAGMA synchronous = FULL;
PRAGMA fullfsync = ON; -- On macOS this empties the cache of the drive, as the bank does.
"""

SCHEMA: Final = """
CREATE TABLE accounts (id TEXT PRIMARY KEY, balance INTEGER NOT NULL);
CREATE TABLE transfers (id TEXT UNIQUE, source TEXT, target TEXT, amount INTEGER, committed INTEGER, time_ns INTEGER);
CREATE INDEX by_source ON transfers (source);
CREATE INDEX by_target ON transfers (target);
"""


def connect_sqlite(path: Path) -> sqlite3.Connection:
    database = sqlite3.connect(path, timeout=BUSY_S_MAX, isolation_level=None, check_same_thread=False)
    database.executescript(SETTINGS)
    return database


def open_sqlite(path: Path) -> sqlite3.Connection:
    """Make a database with the accounts, and return a connection to it."""
    database = connect_sqlite(path)
    database.executescript(SCHEMA)
    database.executemany("INSERT INTO accounts VALUES (?, ?)", [(account(one), OPENING) for one in range(ACCOUNTS)])
    return database


def transfer_in_sqlite(database: sqlite3.Connection, source: str, target: str, amount: int, tx_id: str = "") -> bool:
    """Decide a transfer once for its id, record the outcome durably, and return whether money has moved."""
    # As with the bank's own ids, the time comes first, so that a new one goes to the end of the index.
    tx_id = tx_id or f"{time.time_ns():x}{uuid.uuid4().hex[:16]}"
    with database:
        database.execute("BEGIN IMMEDIATE")
        if recorded := database.execute("SELECT committed FROM transfers WHERE id = ?", (tx_id,)).fetchone():
            return bool(recorded[0])
        balances = dict(database.execute("SELECT id, balance FROM accounts WHERE id IN (?, ?)", (source, target)))
        committed = len(balances) == 2 and balances[source] >= amount
        if committed:
            changes = [(-amount, source), (amount, target)]
            database.executemany("UPDATE accounts SET balance = balance + ? WHERE id = ?", changes)
        row = (tx_id, source, target, amount, committed, time.time_ns())
        database.execute("INSERT INTO transfers VALUES (?, ?, ?, ?, ?, ?)", row)
    return committed


def compare_threads(table: Table, folder: Path, rounds: int) -> None:
    open_sqlite(folder / "sqlite.db").close()
    with open_bank(folder / "bank") as bank, ExitStack() as opened:
        for number in range(ACCOUNTS):
            bank.create_account(account(number), initial_balance=OPENING)
        databases = [opened.enter_context(closing(connect_sqlite(folder / "sqlite.db"))) for _ in range(THREADS)]
        sides = ([bank.transfer] * THREADS, [partial(transfer_in_sqlite, database) for database in databases])
        for side in sides:
            measure_threads(side, WARM_UP_S)
        for _ in range(rounds):
            ours, theirs = (measure_threads(side, LOAD_S) for side in sides)
            add_loads(table, f"{THREADS} threads", ours, theirs)


def add_loads(table: Table, what: str, ours: Load, theirs: Load) -> None:
    """Add the rows of one round."""
    table.add(what, "transfers/s", ours.transfers_per_s, "SQLite", theirs.transfers_per_s)
    table.add(f"{what} with SQLite", "transfers/s", theirs.transfers_per_s)
    table.add(f"{what}, longest wait", "ms", ours.longest_wait_ms)
    table.add(f"{what} with SQLite, longest wait", "ms", theirs.longest_wait_ms)


@contextmanager
def shared_bank(folder: Path) -> Iterator[Transfer]:
    with open_bank(folder, shared=True) as bank:
        for number in range(ACCOUNTS):
            bank.create_account(account(number), initial_balance=OPENING, tx_id=account(number))
        yield bank.transfer


@contextmanager
def shared_sqlite(path: Path) -> Iterator[Transfer]:
    with closing(connect_sqlite(path)) as database:
        yield partial(transfer_in_sqlite, database)


def compare_processes(table: Table, folder: Path, rounds: int) -> None:
    open_sqlite(folder / "shared.db").close()
    sides = {"bank": partial(shared_bank, folder / "shared"), "SQLite": partial(shared_sqlite, folder / "shared.db")}
    with closing(Workers(sides)) as workers:
        for side in sides:
            workers.measure(side, WARM_UP_S)
        for _ in range(rounds):
            ours, theirs = (workers.measure(side, LOAD_S) for side in sides)
            add_loads(table, f"{PROCESSES} processes", ours, theirs)


def measure_takeovers(table: Table, folder: Path, rounds: int) -> None:
    with closing(Workers({"bank": partial(shared_bank, folder)})) as workers:
        for _ in range(rounds):
            load = workers.measure("bank", TAKEOVER_LOAD_S, victim=lambda: int((folder / "LOCK").read_text()))
            table.add(f"{PROCESSES} processes, longest wait if the host is killed", "ms", load.longest_wait_ms)


def compare(folder: Path, rounds: int) -> str:
    table = Table()
    compare_threads(table, folder, rounds)
    compare_processes(table, folder, rounds)
    measure_takeovers(table, folder / "killed", rounds)
    return f"{compare_calls(folder, rounds)}\n\n{table.text()}\n\nSQLite is version {sqlite3.sqlite_version}."


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog=COMMAND)
    page.add_options(parser, rounds=3)
    options = parser.parse_args(argv)
    with tempfile.TemporaryDirectory(prefix="bank-bench-", dir=os.environ.get("BENCH_DIR")) as name:
        figures = compare(Path(name), options.rounds)
    return page.publish(options.page, COMMAND, figures, options.rounds)


if __name__ == "__main__":
    sys.exit(main())
