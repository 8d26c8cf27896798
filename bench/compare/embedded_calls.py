"""Single calls of each kind of embedded bank, and the same work in SQLite. embedded.py publishes the figures."""

import sqlite3
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager
from datetime import UTC, datetime, timedelta
from itertools import count, islice
from pathlib import Path
from statistics import median
from typing import Final, NamedTuple

from bankd import import_history, open_bank
from bankd.client import NO_FLOOR, SyncBankClient, TransferRequest, legs
from bankd.testing import open_memory_bank
from bench.harness.table import markdown, number, with_spread

USERS: Final = [f"user:{user}" for user in range(100)]
PAYEES: Final = ["shop", "fees", "tax"]
START: Final = datetime(2022, 1, 1, tzinfo=UTC)
CALLS: Final = 300  # in a round
NEW_PROCESS: Final = "new process: open, read, end"
NEW_PROCESSES: Final = 3  # in a round
BUSY_S_MAX: Final = 60.0

SCHEMA: Final = """
PRAGMA journal_mode = WAL;
PRAGMA fullfsync = ON;
CREATE TABLE IF NOT EXISTS accounts (id TEXT PRIMARY KEY, balance INTEGER);
CREATE TABLE IF NOT EXISTS rows (id TEXT UNIQUE, source TEXT, target TEXT, amount INTEGER, time INTEGER, memo TEXT);
CREATE INDEX IF NOT EXISTS by_source ON rows (source);
CREATE INDEX IF NOT EXISTS by_target ON rows (target);
"""
NEWEST: Final = """
SELECT * FROM (SELECT rowid, * FROM rows WHERE source = :account ORDER BY rowid DESC LIMIT 20) UNION ALL
SELECT * FROM (SELECT rowid, * FROM rows WHERE target = :account ORDER BY rowid DESC LIMIT 20) ORDER BY 1 DESC LIMIT 20
"""
HOST: Final = "import bankd, sys; bank = bankd.open_bank(sys.argv[1], shared=True); print(flush=True); sys.stdin.read()"
READ_BANK: Final = "import bankd, sys; bankd.open_bank(sys.argv[1]).get_balance('shop')"
READ_SQLITE: Final = "import sqlite3, sys; sqlite3.connect(sys.argv[1]).execute('SELECT * FROM accounts')"

Call = Callable[[int], object]  # It gets a serial number, which chooses the user and makes the id.
_serials: Final = count()


def user_of(serial: int) -> str:
    return USERS[serial % len(USERS)]


class Bank:
    def __init__(self, client: SyncBankClient) -> None:
        self._client = client
        client.submit([legs.open(account, floor=NO_FLOOR) for account in USERS + PAYEES])

    def transfer(self, serial: int) -> None:
        self._client.transfer(user_of(serial), "shop", 5, tx_id=f"pay-{serial}")

    def checkout(self, serial: int) -> None:
        parts = [legs.transfer(user_of(serial), payee, 5) for payee in PAYEES]
        self._client.submit(parts, tx_id=f"pay-{serial}", memo="An order")

    def batch(self, _serial: int) -> None:
        self._client.transfer_many([TransferRequest(user_of(row), "shop", 5) for row in range(1000)])

    def entry(self, serial: int) -> None:
        self._client.clock.set(START + timedelta(seconds=serial))
        self.transfer(serial)

    def balance(self, serial: int) -> int:
        return self._client.get_balance(user_of(serial)).balance

    def page(self, serial: int) -> list[int]:
        newest = self._client.list_transfers(user_of(serial), limit=20, newest_first=True)
        return [row.amount for row in newest.transfers]


class Sqlite:
    def __init__(self, path: Path | str, *, syncs: bool) -> None:
        self._database = sqlite3.connect(path, timeout=BUSY_S_MAX, isolation_level=None, check_same_thread=False)
        self._database.executescript(f"PRAGMA synchronous = {'FULL' if syncs else 'OFF'}; {SCHEMA}")
        self._database.executemany("INSERT OR IGNORE INTO accounts VALUES (?, 0)", zip(USERS + PAYEES))
        self.close = self._database.close

    def transfer(self, serial: int) -> None:
        self._pay(serial, ["shop"], None)

    entry = transfer

    def checkout(self, serial: int) -> None:
        self._pay(serial, PAYEES, "An order")

    def balance(self, serial: int) -> int:
        return self._database.execute("SELECT balance FROM accounts WHERE id = ?", (user_of(serial),)).fetchone()[0]

    def page(self, serial: int) -> list[int]:
        return [row[4] for row in self._database.execute(NEWEST, {"account": user_of(serial)})]

    def _pay(self, serial: int, payees: Sequence[str], memo: str | None) -> None:
        user = user_of(serial)
        with self._database as database:
            database.execute("BEGIN IMMEDIATE")
            assert not database.execute("SELECT 1 FROM rows WHERE id = ?", (f"pay-{serial}#0",)).fetchone()
            for leg, payee in enumerate(payees):
                balances = database.execute("SELECT balance FROM accounts WHERE id IN (?, ?)", (user, payee))
                assert len(balances.fetchall()) == 2
                database.executemany("UPDATE accounts SET balance = balance + ? WHERE id = ?", [(-5, user), (5, payee)])
                row = f"pay-{serial}#{leg}", user, payee, time.time_ns(), memo
                database.execute("INSERT INTO rows VALUES (?, ?, ?, 5, ?, ?)", row)


@contextmanager
def open_as_guest(folder: Path) -> Iterator[SyncBankClient]:
    """Open a shared folder whose host is another process."""
    with subprocess.Popen([sys.executable, "-c", HOST, folder], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as host:
        host.stdout.readline()
        with open_bank(folder, shared=True) as client:
            yield client


class Kind(NamedTuple):
    open: Callable[[Path], AbstractContextManager[SyncBankClient]]
    methods: Sequence[str]
    is_on_disk: bool = True
    syncs: bool = False


KINDS: Final = {
    "folder": Kind(open_bank, ["transfer", "checkout", "balance", "page"], syncs=True),
    "shared, not the host": Kind(open_as_guest, ["transfer", "balance"], syncs=True),
    "in memory": Kind(lambda _: open_bank(":memory:"), ["transfer"], is_on_disk=False),
    "test fixture": Kind(lambda _: open_memory_bank(), ["transfer", "balance"], is_on_disk=False),
    "import_history": Kind(lambda folder: import_history(folder, start=START), ["entry"]),
}


def new_serials(calls: int) -> list[int]:
    return list(islice(_serials, calls))


def time_calls(callers: Sequence[Call], serials: Sequence[int]) -> list[float]:
    """Return the elapsed time and this process's CPU time of a call, in microseconds. Each caller has a thread."""

    def run(caller: int) -> None:
        for serial in serials[caller :: len(callers)]:
            callers[caller](serial)

    threads = [threading.Thread(target=run, args=(caller,)) for caller in range(1, len(callers))]
    began_s, cpu_before_s = time.perf_counter(), time.process_time()
    for thread in threads:
        thread.start()
    run(0)
    for thread in threads:
        thread.join()
    used_s = time.perf_counter() - began_s, time.process_time() - cpu_before_s
    return [seconds / len(serials) * 1e6 for seconds in used_s]


def _line(title: str, ours: Sequence[Call], theirs: Sequence[Call], rounds: int, calls: int = CALLS) -> list[str]:
    of_rounds = [new_serials(calls) for _ in range(rounds + 1)]
    _warm_up, *figures = [time_calls(ours, serials) + time_calls(theirs, serials) for serials in of_rounds]
    elapsed, cpu, their_elapsed, their_cpu = [number(median(column)) for column in zip(*figures, strict=True)]
    return [title, elapsed, their_elapsed, with_spread([row[0] / row[2] for row in figures]), cpu, their_cpu]


def _lines(name: str, kind: Kind, folder: Path, rounds: int) -> Iterator[list[str]]:
    with ExitStack() as opened:
        ours = Bank(opened.enter_context(kind.open(folder / name)))
        path = folder / f"{name}.db" if kind.is_on_disk else ":memory:"
        theirs, second = [opened.enter_context(closing(Sqlite(path, syncs=kind.syncs))) for _ in range(2)]
        for method in kind.methods:
            yield _line(f"{name}: {method}", [getattr(ours, method)], [getattr(theirs, method)], rounds)
        if name == "folder":
            yield _line("folder: 2 threads", [ours.transfer] * 2, [theirs.transfer, second.transfer], rounds, 2 * CALLS)
        for user in range(len(USERS)):
            assert (ours.balance(user), ours.page(user)) == (theirs.balance(user), theirs.page(user))


def _new_process_line(folder: Path, rounds: int) -> list[str]:
    """Time whole processes, each of which opens a small bank and reads a balance."""

    def program(code: str, name: str) -> list[Call]:
        return [lambda _: subprocess.run([sys.executable, "-c", code, folder / name], check=True)]

    with open_bank(folder / "small") as client, closing(Sqlite(folder / "small.db", syncs=False)) as database:
        for system in (Bank(client), database):
            for serial in range(len(USERS)):
                system.transfer(serial)
    line = _line(NEW_PROCESS, program(READ_BANK, "small"), program(READ_SQLITE, "small.db"), rounds, NEW_PROCESSES)
    return [*line[:-2], "", ""]  # The CPU times are those of this process, which only waits.


def compare_calls(folder: Path, rounds: int) -> str:
    """Return a table with a line for each call."""
    lines = [line for name, kind in KINDS.items() for line in _lines(name, kind, folder, rounds)]
    lines.append(_new_process_line(folder, rounds))
    return markdown(["one call (us)", "bank", "SQLite", "times as long", "CPU: bank", "CPU: SQLite"], lines)
