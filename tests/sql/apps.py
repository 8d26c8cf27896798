"""A small application on each adapter. All have the same blocking interface, so a test is written once.

The handlers "note" write a row into `notes`, which has no key. So a handler that commits twice leaves two rows.
"""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from inspect import iscoroutinefunction
from itertools import count
from operator import attrgetter

import anyio.to_thread
import attrs
import pytest
import sqlalchemy as sa
from anyio.from_thread import start_blocking_portal
from django.apps import apps
from django.conf import settings
from django.db import connections, transaction
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
from sqlalchemy.orm import sessionmaker

from bankd import Prefix, TransactionRequest, errors, legs, open_bank, open_bank_async
from bankd.backup import Archive
from bankd.sql import calls
from bankd.sql import django as for_django
from bankd.sql.sqlalchemy import AsyncMirror, AsyncOutbox, Mirror, Outbox, add_tables

METADATA = sa.MetaData()
TABLES = add_tables(METADATA)
sa.Table("notes", METADATA, sa.Column("note", sa.Text))
WAIT_S = 60  # for a lock or a call, on a busy machine


class Killed(BaseException):
    """Stands for the death of the process: no `except Exception` can react to it."""


def connect_args(url):
    if url.get_backend_name() == "sqlite":
        return {"timeout": WAIT_S}
    return {"prepare_threshold": None} if url.database == "pooled" else {}  # PgBouncer before 1.21 needs that.


def engine_for(url, **options):
    engine = sa.create_engine(url, connect_args=connect_args(url), **options)
    skip_fsync(engine)
    return engine


def skip_fsync(engine):
    if engine.dialect.name == "sqlite":
        sa.event.listen(engine, "connect", lambda driver, _: driver.cursor().execute("PRAGMA synchronous = OFF"))


class App(ExitStack):
    """`client` is what the outbox and the mirrors use. `observer` is an engine through which the test looks.

    An application `beside` another one uses the client of that one.
    """

    def __init__(self, url, beside=None):
        super().__init__()
        self.url, self.client = url, None
        self.main, self.name = beside or self, "beside" if beside else "shop"
        self.observer = engine_for(url.set(drivername=url.drivername.replace("asyncpg", "psycopg")))
        self.callback(self.observer.dispose)
        self.connect()
        self.outbox = self.new_outbox()
        self.on("done", "note", lambda session, tx, data: self.note(session, tx.tx_id))
        self.on("refused", "note", lambda session, error, data: self.note(session, error.reason))

    def use(self, session, *, is_faulty=False):
        self.client = session.faulty_bank() if is_faulty else session.bank()

    def open_bank(self, location, **options):
        return open_bank(location, timeout_s=WAIT_S, **options)

    def on(self, outcome, name, handler):
        getattr(self.outbox, f"on_{outcome}")(name)(self.adapt(handler))

    def adapt(self, handler):
        return handler

    def begin(self, *keys):
        return self.outbox.begin(*keys)

    def add(self, session, payment, **options):
        return self.outbox.add(session, payment, **options)

    def has(self, session, tx_id):
        return self.outbox.has(session, tx_id)

    def note(self, session, text):
        self.execute(session, "INSERT INTO notes VALUES (:value)", text)

    def promise(self, tx_id, payment=10, **options):
        """Commit an entry. A number stands for a payment from ann to bob."""
        payment = [legs.transfer("ann", "bob", payment)] if isinstance(payment, int) else payment
        with self.transaction() as session:
            return self.add(session, payment, **{"tx_id": tx_id, "then": "note", **options})

    def pay(self, tx_id, payment=10, **options):
        self.promise(tx_id, payment, **options)
        return self.outbox.send(tx_id)

    def query(self, statement):
        with self.observer.begin() as connection:
            result = connection.execute(sa.text(statement) if isinstance(statement, str) else statement)
            return [tuple(row) for row in result] if result.returns_rows else None

    def notes(self):
        return sorted(note for (note,) in self.query("SELECT note FROM notes"))

    def states(self):
        return dict(self.query("SELECT tx_id, state FROM bankd_outbox ORDER BY id"))

    def balances(self):
        return dict(self.query("SELECT account, balance FROM bankd_balances"))

    def dump(self):
        with self.observer.begin() as connection:
            return {
                name: [row._asdict() for row in connection.execute(table.select())]
                for name, table in METADATA.tables.items()
            }

    def restore(self, dump):
        with self.observer.begin() as connection:
            for name, rows in dump.items():
                connection.execute(METADATA.tables[name].delete())
                if rows:
                    connection.execute(METADATA.tables[name].insert(), rows)

    def in_thread(self, function):
        return function()

    def race(self, *functions):
        with ThreadPoolExecutor(len(functions)) as threads:
            return list(threads.map(self.in_thread, functions))

    @contextmanager
    def running(self, worker):
        """Run an outbox or a mirror in the background, and yield the future of its `run`."""
        stop = threading.Event()
        with ThreadPoolExecutor(1) as threads:
            try:
                yield threads.submit(self.in_thread, partial(worker.run, stop=stop))
            finally:
                stop.set()


class BlockingApp(App):
    def connect(self):
        engine = engine_for(self.url)
        self.callback(engine.dispose)
        self.sessions = sessionmaker(engine)

    def new_outbox(self):
        return Outbox(lambda: self.main.client, self.sessions, name=self.name)

    def mirror(self, **options):
        return Mirror(lambda: self.client, self.sessions, **options)

    def transaction(self):
        return self.sessions.begin()

    def execute(self, session, sql, value=None):
        result = session.execute(sa.text(sql), {"value": value})
        return result.all() if result.returns_rows else None

    def end_transaction(self, session, how):
        getattr(session, how)()


class Awaited:
    """Calls the async methods of an object through a portal."""

    def __init__(self, portal, inner):
        self.portal, self.inner = portal, inner

    def __getattr__(self, name):
        async def survive(call):  # A BaseException would end the portal.
            try:
                return await call()
            except Killed as death:
                return death

        def call(*args, **kwargs):
            if isinstance(result := self.portal.call(survive, partial(method, *args, **kwargs)), Killed):
                raise result
            return result

        method = getattr(self.inner, name)
        return call if iscoroutinefunction(method) else method


class AsyncApp(App):
    def connect(self):
        self.portal = self.enter_context(start_blocking_portal()) if self.main is self else self.main.portal
        url = self.url.set(drivername="sqlite+aiosqlite") if self.url.drivername == "sqlite" else self.url
        engine = create_async_engine(url, connect_args=connect_args(url))
        skip_fsync(engine.sync_engine)
        self.callback(self.portal.call, engine.dispose)
        self.sessions = async_sessionmaker(engine)

    def use(self, session, *, is_faulty=False):
        self.client = session.async_faulty_bank() if is_faulty else session.async_bank()

    def open_bank(self, location, **options):
        return self.portal.wrap_async_context_manager(open_bank_async(location, timeout_s=WAIT_S, **options))

    def new_outbox(self):
        return Awaited(self.portal, AsyncOutbox(lambda: self.main.client, self.sessions, name=self.name))

    def mirror(self, **options):
        return Awaited(self.portal, AsyncMirror(lambda: self.client, self.sessions, **options))

    def adapt(self, handler):
        return partial(anyio.to_thread.run_sync, handler)

    def begin(self, *keys):
        return self.portal.wrap_async_context_manager(self.outbox.begin(*keys))

    def transaction(self):
        return self.portal.wrap_async_context_manager(self.sessions.begin())

    def execute(self, session, sql, value=None):
        result = self.portal.call(session.execute, sa.text(sql), {"value": value})
        return result.all() if result.returns_rows else None

    def end_transaction(self, session, how):
        self.portal.call(getattr(session, how))

    @contextmanager
    def running(self, worker):
        async def start():
            return asyncio.create_task(worker.inner.run())

        async def stop():
            task.cancel()
            await asyncio.wait([task])

        task = self.portal.call(start)
        try:
            yield task
        finally:
            self.portal.call(stop)


class DjangoApp(App):
    """It uses the tables of `add_tables`. test_django.py shows that the migration makes the same ones."""

    aliases = (f"shop{number}" for number in count())

    def connect(self):
        if not settings.configured:
            settings.configure()
        apps.populate([])
        self.alias = next(self.aliases)
        complete = connections.configure_settings({"default": django_database(self.url)})
        connections.settings[self.alias] = complete["default"]
        self.callback(connections.settings.pop, self.alias)
        self.callback(connections.close_all)

    def new_outbox(self):
        return for_django.Outbox(lambda: self.main.client, name=self.name, using=self.alias)

    def mirror(self, **options):
        return for_django.Mirror(lambda: self.client, using=self.alias, **options)

    def adapt(self, handler):
        return partial(handler, None)

    def add(self, session, payment, **options):
        return self.outbox.add(payment, **options)

    def has(self, session, tx_id):
        return self.outbox.has(tx_id)

    def transaction(self):
        return transaction.atomic(self.alias)

    def execute(self, session, sql, value=None):
        with connections[self.alias].cursor() as cursor:
            cursor.execute(sql.replace(":value", "%s"), None if value is None else [value])
            return cursor.fetchall() if cursor.description else None

    def end_transaction(self, session, how):
        if how == "commit":
            transaction.commit(self.alias)
        transaction.set_rollback(True, self.alias)

    def in_thread(self, function):
        try:
            return function()
        finally:
            connections.close_all()


class Site(ExitStack):
    """An embedded bank. Each restored bank gets a new archive, so two of them may use the same log indexes."""

    def __init__(self, app, folder):
        super().__init__()
        self._app, self._folders = app, (folder / f"bank{number}" for number in count())
        self.restore(next(self._folders))
        open_accounts(self.bank)

    def backup(self):
        self.bank.backup.wait()
        Archive(self._archive).restore(folder := next(self._folders))
        return folder

    def restore(self, folder):
        self.close()
        self._archive = f"{folder}-archive"
        self.bank = self.enter_context(open_bank(folder, backup=self._archive, shared=True, timeout_s=WAIT_S))
        self._app.client = self.enter_context(self._app.open_bank(folder, shared=True))


def django_database(url):
    if url.drivername == "sqlite":
        options = {"timeout": WAIT_S, "init_command": "PRAGMA synchronous = OFF"}
        return {"ENGINE": "django.db.backends.sqlite3", "NAME": url.database, "OPTIONS": options}
    server = {"HOST": url.host, "PORT": url.port, "USER": url.username}
    return {"ENGINE": "django.db.backends.postgresql", "NAME": url.database, **server}


APPS = {"blocking": BlockingApp, "async": AsyncApp, "django": DjangoApp}


def cases(*kinds):
    """Return parameters for the fixture `app`. A kind is an adapter and a driver. One worker runs PostgreSQL."""
    on_postgres = [pytest.mark.tools, pytest.mark.xdist_group("postgres")]
    return [pytest.param(kind, marks=() if kind.endswith("sqlite") else on_postgres) for kind in kinds]


def on(*kinds):
    """Run a test only on these kinds of `app`."""
    return pytest.mark.parametrize("app", cases(*kinds), indirect=True)


once = on("blocking-sqlite")  # for logic that asks nothing new of an adapter or a database
on_each_adapter = on("blocking-sqlite", "async-asyncpg", "django-psycopg")  # for the tests that take longest


def balances_of(bank):
    return {account.account: account.balance for account in bank.iter_accounts()}


def open_accounts(bank):
    for account, balance in {"ann": 100, "bob": 0, "cy": 0}.items():
        bank.create_account(account, initial_balance=balance)


def move(source, target, amount=100, **options):
    return [legs.transfer(source, target, amount, **options)]


def spend_from(prefix, *arguments, make=calls.spend, **options):
    """Return a call as it is stored, with a prefix such as "an". A new call needs a separator, which "ann" lacks."""
    call = make(Prefix(f"{prefix}:"), *arguments, **options)
    return attrs.evolve(call, arguments={**call._arguments, "prefix": prefix})


reserve_from = partial(spend_from, make=calls.reserve)


def pay_unrecorded(app, bank, payments):
    """Add entries in the order of their ids, and pay them in one log entry in the given order, as racing senders do."""
    for tx_id in sorted(payments):
        app.promise(tx_id, payments[tx_id])
    labels = {"bankd.outbox": "shop"}
    paid = bank.submit_many([TransactionRequest(steps, tx_id, labels=labels) for tx_id, steps in payments.items()])
    assert {(tx.ok, tx.index) for tx in paid} == {(True, paid[0].index)}


def assert_differs(app, tx_id, message):
    with pytest.raises(errors.BankError, match=message) as caught:
        app.outbox.resend()
    assert (caught.value.reason, caught.value.metadata["client_tx_id"]) == ("RESEND_DIFFERS", tx_id)


def reason_of(kind, function, *args, **kwargs):
    with pytest.raises(kind) as caught:
        function(*args, **kwargs)
    return caught.value.reason


def logged(caplog, level):
    return [record.getMessage() for record in caplog.records if record.levelno == level]


def assert_mirrored(app, bank):
    accounts = [(account.account, account.currency, account.balance) for account in bank.iter_accounts()]
    assert sorted(app.query("SELECT account, currency, balance FROM bankd_balances")) == accounts
    fields = attrgetter("tx_id", "index", "source", "target", "amount", "memo", "reference", "reverses")
    columns = "id, bank_index, source, target, amount, memo, reference, reverses"
    payments = [fields(row) for row in bank.iter_transfers() if row.ok]
    assert app.query(f"SELECT {columns} FROM bankd_transfers ORDER BY number") == payments
