"""Run an example through random orders and restores, and repair it as the manual says after each restore.

`python -m tests.sql.restoring EXAMPLE SEED` works in the current folder, and prints what it has done. Each example has
its own process, because it configures its framework when it is imported.

Customers repeat an order until it has an outcome, and may repeat it at any later time. The checks use only the bank's
history and the application's rows: each order that is paid is delivered or listed, and none is paid twice.
"""

import logging
import os
import sqlite3
import sys
from collections import Counter
from contextlib import ExitStack, closing, suppress
from functools import partial
from importlib import import_module
from itertools import count
from pathlib import Path
from random import Random
from unittest.mock import patch

from anyio.from_thread import start_blocking_portal

from bankd import errors, open_bank, open_bank_async
from bankd.backup import Archive
from bankd.sql.core.sender import Sender
from tests import ROOT
from tests.project.manual.examples import python_of
from tests.sql.apps import Awaited, Killed
from tests.sql.manual import GUIDE, REPAIR, write_project

DATABASE = "shop.db"
PLAYERS = ("ann", "bob", "cy")
STEPS = 60


def query(sql):
    with closing(sqlite3.connect(DATABASE)) as connection, connection:
        return connection.execute(sql).fetchall()


def copy_database(source, target):
    with closing(sqlite3.connect(source)) as old, closing(sqlite3.connect(target)) as new:
        old.backup(new)


def set_up_django():
    import django
    from django.core.management import call_command

    django.setup()
    call_command("migrate", run_syncdb=True, verbosity=0)


class Example(ExitStack):
    """`order` returns a request that can be repeated. `undelivered` checks the bank's payments against the rows."""

    def connect(self, folder):
        self.close()
        self.archive = f"{folder}-archive"
        self.bank = self.enter_context(open_bank(folder, backup=self.archive, shared=True, timeout_s=60))

    def open_players(self):
        for name in (*PLAYERS, "shop"):
            self.bank.create_account(name, initial_balance=100, tx_id=f"open:{name}")

    def paid(self, prefix):
        return [row for row in self.bank.iter_transfers() if row.ok and row.tx_id.startswith(prefix)]


class Game(Example):
    def undelivered(self):
        """Each buyer has paid the previous one, and the last buyer has the sword."""
        trades = self.paid("trade:")
        owners = ["ann", *(row.source for row in trades)]
        assert [row.target for row in trades] == owners[:-1]
        return [] if query("SELECT owner FROM items") == [(owners[-1],)] else [trades[-1].tx_id]


class GuideGame(Game):
    """The guide's trades and renewals. The job finds in the database which month and which attempt are due."""

    def start(self):
        code = python_of(GUIDE.partition("## In a web request")[0]).replace("game.db", DATABASE)
        code = code.replace('open_bank("game-bank")', "example.bank").replace("Outbox(bank,", "Outbox(get_bank,")
        self.game = {"__name__": __name__, "example": self, "get_bank": lambda: self.bank, "print": id}
        exec(code.replace('print(trade("9f3c", "bob", "sword", 50).legs[0].target)', ""), self.game)
        self.open_players()
        self.outbox = self.game["outbox"]
        query("CREATE TABLE subscriptions AS SELECT 1 AS month, 1 AS attempt")

    def order(self, random, number):
        if random.random() < 0.4:
            return self.renew
        return partial(self.game["trade"], f"bid{number}", random.choice(PLAYERS), "sword", random.choice([20, 90]))

    def renew(self):
        [(month, attempt)] = query("SELECT * FROM subscriptions")
        try:
            self.game["renew"]("7c9e", "cy", month, attempt)
            query("UPDATE subscriptions SET month = month + 1, attempt = 1")
        except errors.TransferRefused:
            query("UPDATE subscriptions SET attempt = attempt + 1")

    def undelivered(self):
        months = [row.tx_id.split(":")[2] for row in self.paid("renewal:")]
        assert len(months) == len(set(months)), months
        return super().undelivered()


class Trades(Game):
    def load(self, name):
        sys.path.insert(0, str(ROOT / "examples"))
        os.environ.update(BANK=":memory:", DATABASE_URL=f"sqlite:///{Path(DATABASE).resolve()}")
        (models := import_module("trades.models")).ENGINE_OPTIONS.clear()  # They are for PostgreSQL.
        with patch("bankd.open_bank"):
            import_module("trades.set_up")
            if name == "with_fastapi":
                models.DATABASE_URL = models.DATABASE_URL.replace("sqlite", "sqlite+aiosqlite", 1)
            self.module = import_module(f"trades.{name}")
        query("INSERT INTO players VALUES ('cy', 'cy', 0)")
        self.open_players()

    def order(self, random, number):
        return partial(self.put, f"k{number}", random.choice(PLAYERS))


class FlaskTrades(Trades):
    def start(self):
        from bankd.sql.sqlalchemy import Outbox

        with patch("bankd.sql.sqlalchemy.Outbox", lambda _, *rest, name: Outbox(lambda: self.bank, *rest, name=name)):
            self.load("with_flask")
        self.module.app.app_context().push()
        self.outbox = self.module.outbox

    def put(self, key, buyer):
        response = self.module.app.test_client().put(f"/items/sword/trades/{key}", headers={"Token": buyer})
        assert response.status_code in (200, 400, 402), response.text  # 400: the owner has bid.


class FastApiTrades(Trades):
    def __init__(self, portal):
        super().__init__()
        self.portal = portal

    def connect(self, folder):
        super().connect(folder)
        opening = self.portal.wrap_async_context_manager(open_bank_async(folder, shared=True, timeout_s=60))
        self.async_bank = self.enter_context(opening)
        if hasattr(self, "module"):
            self.module.app.state.bank = self.async_bank

    def start(self):
        self.load("with_fastapi")
        self.module.app.state.bank = self.async_bank
        self.outbox = Awaited(self.portal, self.module.outbox)

    def put(self, key, buyer):
        Awaited(self.portal, self).request(key, buyer)

    async def request(self, key, buyer):
        async with self.module.Session() as db:
            try:
                await self.module.trade("sword", key, db, await self.module.current_player(db, buyer))
            except self.module.HTTPException as error:
                if error.status_code not in (400, 402):
                    raise


class GuideShop(Example):
    """The guide's Django project."""

    def start(self):
        write_project(Path.cwd())
        sys.path.insert(0, str(Path.cwd()))
        os.environ["DJANGO_SETTINGS_MODULE"] = "settings"
        set_up_django()
        self.ledger = import_module("shop.ledger")
        self.ledger.bank, self.outbox = self.bank, self.ledger.outbox
        self.open_players()

    def connect(self, folder):
        super().connect(folder)
        if hasattr(self, "ledger"):
            self.ledger.bank = self.bank

    def order(self, random, number):
        return partial(self.ledger.place_order, str(number), random.choice(PLAYERS), random.choice([5, 10, 90]))

    def undelivered(self):
        delivered = {f"order:{number}" for (number,) in query("SELECT id FROM shop_order WHERE state = 'paid'")}
        paid = {row.tx_id for row in self.paid("order:")}
        assert delivered <= paid
        return paid - delivered


class Credits(Example):
    """Purchases, refunds and jobs. The bank itself delivers credit, and a repeated request delivers a job's result."""

    def start(self):
        sys.path.insert(0, str(ROOT / "examples/credits"))
        os.environ.update(DJANGO_SETTINGS_MODULE="shop.settings", DATA=str(Path.cwd()))
        set_up_django()
        self.services, ledger = import_module("shop.services"), import_module("shop.ledger")
        ledger.bank, self.outbox = lambda: self.bank, ledger.outbox
        ledger.set_up()
        self.services.sign_up("ann")
        self.ann = self.services.Customer.objects.get()

    def order(self, random, number):
        """The amount tells the order, so a second payment shows under whatever id."""
        purchase = partial(self.services.record_payment, self.ann, f"p{number}", 1000 + number)
        job = partial(self.run_job, f"j{number}", " ".join(map(str, range(number + 1))))
        return random.choice([purchase, partial(purchase, f"r{number}", 100 + number), job])

    def run_job(self, key, text):
        assert self.services.run_job(self.ann, key, text).result == text

    def undelivered(self):
        amounts = Counter()
        for row in self.paid(("purchase", "job")):
            amounts[row.tx_id.partition("#")[0]] += row.amount
        orders = [(tx_id.partition(":")[0], amount) for tx_id, amount in amounts.items()]
        assert len(orders) == len(set(orders)), amounts
        return []


def repair(example):
    """Follow the numbered steps. Then the background process starts."""
    exec(REPAIR, names := {"outbox": example.outbox, "print": id})
    assert names["result"].ok, names["result"]
    example.outbox.flush()


def run(example, random):
    """Return how often each kind of step was taken."""

    def restore(kind):
        if kind != "database":
            example.bank.backup.wait()
            archive, index = random.choice(bank_backups)
            example.close()
            Archive(archive).restore(folder := next(names), index=index)
            example.connect(folder)
        if kind != "bank":
            copy_database(random.choice(database_backups), DATABASE)
            database_backups.clear()  # After a restore of the bank alone, the older ones must still be safe.
        bank_backups.clear()

    def back_up():
        if not bank_backups:
            example.bank.backup.wait()  # A new archive has no moment before its first snapshot.
        bank_backups.append((example.archive, example.bank.list_accounts(limit=1).index))
        copy_database(DATABASE, name := next(names))
        database_backups.append(name)

    names, bank_backups, database_backups, orders, steps = map("copy{}".format, count()), [], [], [], Counter()
    example.connect(next(names))
    example.start()
    back_up()
    for number in range(STEPS):
        step = random.choices(["order", "retry", "crash", "bank", "database", "both"], [10, 4, 4, 1, 1, 1])[0]
        steps[step] += 1
        if step in ("order", "retry", "crash"):
            if step != "retry" or not orders:
                orders.append(example.order(random, number))
            with ExitStack() as stack, suppress(errors.TransferRefused, errors.InvalidArgument, Killed):
                if step == "crash":
                    stack.enter_context(patch.object(Sender, random.choice(["submit", "record"]), side_effect=Killed))
                (random.choice(orders) if step == "retry" else orders[-1])()
        else:
            before = {row.tx_id for row in example.paid("")}
            restore(step)
            repair(example)
            assert (example.outbox.check().ok, [*example.undelivered()]) == (True, []), (number, step)
            assert step == "both" or before <= {row.tx_id for row in example.paid("")}, (number, step)
        back_up()
    assert (example.outbox.flush(), example.outbox.check().ok, [*example.undelivered()]) == (True, True, [])
    return steps


def main(name, seed):
    logging.disable(logging.WARNING)
    with start_blocking_portal() as portal:
        kinds = {"game": GuideGame, "shop": GuideShop, "flask": FlaskTrades, "credits": Credits}
        with FastApiTrades(portal) if name == "fastapi" else kinds[name]() as example:
            print(*sorted(run(example, Random(seed)).elements()))
            if name == "fastapi":
                portal.call(example.module.engine.dispose)


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]))
