"""The cost of the outbox and the speed of the mirror: `python -m bench.features.sql`.

It starts PostgreSQL and one node. A trade moves an item to its buyer, the price to its seller, and a tax to a third
account, and is safe to repeat. Its CPU time is that of the application, PostgreSQL and the node together.
"""

import argparse
import multiprocessing
import os
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack
from functools import partial
from itertools import count
from pathlib import Path
from random import Random
from typing import Any, Final

import psycopg
import sqlalchemy as sa
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column, sessionmaker

from bankd import NO_FLOOR, SyncBankClient, TransactionRequest, legs
from bankd.client import Transaction
from bankd.local import LocalCluster
from bankd.sql.sqlalchemy import Mirror, Outbox, add_tables
from bench.compare.peers import postgres
from bench.harness import page
from bench.harness.cpu import tree_cpu_s, wait_until_idle
from bench.harness.table import Table

PLAYERS: Final = [f"player:{number}" for number in range(10_000)]
ITEMS: Final = 1000
PRICE, TAX = 100, 5
WORKERS: Final = 16
# Copies of a real entry, each with the id and the outcome of another payment.
OLD_ENTRIES: Final = sa.text("""
    INSERT INTO bankd_outbox (tx_id, bank_index, bank_ns, format, state, request, handler, data, keys, digest, outcome,
        added_ns, ended_ns)
    SELECT paid.*, format, state, request, handler, data, keys, digest, outcome, added_ns, ended_ns
    FROM unnest(CAST(:ids AS text[]), CAST(:indexes AS bigint[]), CAST(:times AS bigint[])) AS paid, bankd_outbox
    WHERE id = 1""")


class Base(DeclarativeBase):
    pass


class Item(Base):
    __tablename__ = "items"
    id: Mapped[int] = mapped_column(primary_key=True)
    owner: Mapped[str]


class Account(Base):
    __tablename__ = "accounts"
    id: Mapped[str] = mapped_column(primary_key=True)
    balance: Mapped[int] = mapped_column(sa.CheckConstraint("balance >= 0"))


class Transfer(Base):
    __tablename__ = "transfers"
    id: Mapped[str] = mapped_column(primary_key=True)
    source: Mapped[str] = mapped_column(index=True)
    target: Mapped[str] = mapped_column(index=True)
    amount: Mapped[int]


add_tables(Base.metadata)


class Game:
    def __init__(self, bank: SyncBankClient, engine: sa.Engine) -> None:
        self.bank, self.sessions = bank, sessionmaker(engine)
        self.outbox = Outbox(bank, self.sessions, name="game")
        self.outbox.on_done("trade")(self.deliver)
        self._numbers = count()
        Base.metadata.create_all(engine)
        accounts = [*PLAYERS, "shop", "tax"]
        bank.submit_many([TransactionRequest([legs.open(account, floor=NO_FLOOR)]) for account in accounts])
        with self.sessions.begin() as session:
            session.execute(sa.insert(Account), [{"id": account, "balance": 10**9} for account in accounts])
            session.execute(sa.insert(Item), [{"id": number, "owner": "shop"} for number in range(ITEMS)])

    def trade_on_two_tables(self, tx_id: str, buyer: str, item_id: int) -> None:
        with self.sessions.begin() as session:
            item = session.get_one(Item, item_id, with_for_update=True)
            if session.get(Transfer, f"{tx_id}#1") is not None:
                return
            for account, change in sorted([(buyer, -PRICE), (item.owner, PRICE - TAX), ("tax", TAX)]):
                session.execute(sa.update(Account).filter_by(id=account).values(balance=Account.balance + change))
            session.add(Transfer(id=f"{tx_id}#1", source=buyer, target=item.owner, amount=PRICE))
            session.add(Transfer(id=f"{tx_id}#2", source=item.owner, target="tax", amount=TAX))
            item.owner = buyer

    def trade_through_outbox(self, tx_id: str, buyer: str, item_id: int) -> None:
        with self.outbox.begin(f"item:{item_id}") as session:
            if not self.outbox.has(session, tx_id):
                seller = session.get_one(Item, item_id).owner
                payment = [legs.transfer(buyer, seller, PRICE), legs.transfer(seller, "tax", TAX)]
                self.outbox.add(session, payment, tx_id=tx_id, then="trade", data={"item": item_id, "buyer": buyer})
        self.outbox.send(tx_id)

    def deliver(self, session: Session, tx: Transaction, data: dict[str, Any]) -> None:
        session.get_one(Item, data["item"]).owner = data["buyer"]

    def play(self, trade: Callable[[str, str, int], None], trades: int) -> None:
        for _ in range(trades):
            number = next(self._numbers)
            trade(f"trade:{number}", PLAYERS[number % len(PLAYERS)], number % ITEMS)

    def add_history(self, trades: int) -> None:
        """Put old trades into both stores, in bulk."""
        payment = [legs.transfer(PLAYERS[0], "shop", PRICE), legs.transfer("shop", "tax", TAX)]
        for _ in range(trades // 500):
            paid = self.bank.submit_many([TransactionRequest(payment, labels={"bankd.outbox": "game"})] * 500)
            ids, indexes, times = map(list, zip(*[(tx.tx_id, tx.index, tx.time_ns) for tx in paid], strict=True))
            with self.sessions.begin() as session:
                session.execute(OLD_ENTRIES, {"ids": ids, "indexes": indexes, "times": times})
        with self.sessions.kw["bind"].connect().execution_options(isolation_level="AUTOCOMMIT") as connection:
            connection.exec_driver_sql("VACUUM ANALYZE bankd_outbox")  # or autovacuum would disturb a round
        self.play(self.trade_through_outbox, 20)
        assert self.outbox.check().ok


def cpu_ms(work: Callable[[], object]) -> float:
    """Return the CPU time of this process and its servers, without that of reading their clocks."""
    servers = [int(pid) for pid in Path(f"/proc/self/task/{os.getpid()}/children").read_text().split()]
    before_s = sum(map(tree_cpu_s, servers)) + time.process_time()
    work()
    return (time.process_time() + sum(map(tree_cpu_s, servers)) - before_s) * 1000


def measure_trades(table: Table, game: Game, history: int, trades: int) -> None:
    plain_ms = cpu_ms(partial(game.play, game.trade_on_two_tables, trades)) / trades
    outbox_ms = cpu_ms(partial(game.play, game.trade_through_outbox, trades)) / trades
    check_ms = cpu_ms(game.outbox.check) / trades
    table.add("a trade on two tables", "ms of CPU", plain_ms)
    table.add(f"a trade through the outbox, after {history:,} others", "ms of CPU", outbox_ms, "two tables", plain_ms)
    table.add(f"`check` for each new trade, after {history:,} others", "ms of CPU", check_ms, "two tables", plain_ms)


def write(endpoints: Sequence[str], ends_s: float, seed: int) -> int:
    """Make single transfers straight to the bank, as fast as one worker can."""
    random, rows = Random(seed), 0
    with SyncBankClient(endpoints, timeout_s=60) as bank:
        while time.monotonic() < ends_s:
            bank.transfer(*random.sample(PLAYERS, 2), 1)
            rows += 1
    return rows


def measure_mirror(table: Table, game: Game, endpoints: Sequence[str], rounds: int, seconds: float) -> None:
    """The workers and the mirror take turns, so each has the whole machine."""
    with ProcessPoolExecutor(WORKERS, multiprocessing.get_context("fork")) as workers:
        workers.submit(int).result()
        for name, transfers in ("balances and transfers", True), ("balances", False):
            mirror = Mirror(game.bank, game.sessions, transfers=transfers)
            mirror.rebuild()
            for _ in range(rounds):
                began_s = time.monotonic()
                rows = sum(workers.map(partial(write, endpoints, began_s + seconds), range(WORKERS)))
                written_s = time.monotonic()
                mirror.catch_up()
                write_rate, copy_rate = rows / (written_s - began_s), rows / (time.monotonic() - written_s)
                table.add(f"{WORKERS} worker processes write", "rows/s", write_rate)
                table.add(f"the mirror copies {name}", "rows/s", copy_rate, "the workers", write_rate)


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="python -m bench.features.sql", description=(__doc__ or "").split("\n")[0])
    parser.add_argument("--rounds", type=int, default=5, help="of each measurement (5)")
    parser.add_argument("--trades", type=int, default=200, help="of each kind in a round (200)")
    parser.add_argument("--seconds", type=float, default=2, help="for which the workers write in a round (2)")
    parser.add_argument("--history", type=int, default=10_000, help="old trades at first; then ten times that (10000)")
    page.add_option(parser)
    options, table = parser.parse_args(argv), Table()
    with ExitStack() as stack:
        temporary = tempfile.TemporaryDirectory(prefix="bank-bench-", dir=os.environ.get("BENCH_DIR"))
        (folder := Path(stack.enter_context(temporary))).chmod(0o711)  # PostgreSQL may run as another user.
        address = stack.enter_context(postgres.alone(folder / "postgres"))
        engine = sa.create_engine("postgresql+psycopg://", creator=partial(psycopg.connect, address))
        stack.callback(engine.dispose)
        cluster = stack.enter_context(LocalCluster(folder / "bank", nodes=1))
        cluster.start()
        game = Game(stack.enter_context(cluster.client(timeout_s=120)), engine)
        for trade in game.trade_on_two_tables, game.trade_through_outbox:
            game.play(trade, 20)
        measure_mirror(table, game, cluster.endpoints, options.rounds, options.seconds)
        for before, history in (0, options.history), (options.history, 10 * options.history):
            game.add_history(history - before)
            wait_until_idle(cluster.nodes[cluster.wait_leader()].pid)
            for _ in range(options.rounds):
                measure_trades(table, game, history, options.trades)
    page.publish(options.page, "python -m bench.features.sql", table.text())
    return 0


if __name__ == "__main__":
    sys.exit(main())
