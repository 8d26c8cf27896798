"""The outbox and the mirror for SQLAlchemy, blocking and async. They need the extra `sqlalchemy`."""

from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager, contextmanager
from contextvars import ContextVar
from functools import cache
from inspect import isawaitable
from typing import Any, NamedTuple

from bankd.base.extras import install_command
from bankd.client import BankClient, SyncBankClient
from bankd.client.toolkit.argument_types import TextLike
from bankd.client.toolkit.blocking import blocking
from bankd.sql.core.arguments import key_set
from bankd.sql.core.database import (
    Database,
    Handler,
    Misconfigured,
    Rows,
    Statement,
    call_blocking,
    check_dialect,
    in_dialect,
)
from bankd.sql.core.mirror import BlockingMirror, MirrorOperations
from bankd.sql.core.outbox import BlockingOutbox, OutboxOperations

try:
    import sqlalchemy as sa
    from sqlalchemy.exc import SQLAlchemyError
    from sqlalchemy.ext.asyncio import AsyncSession, async_sessionmaker
    from sqlalchemy.orm import Session, scoped_session, sessionmaker
except ImportError as error:
    raise ImportError(f"{__name__} needs SQLAlchemy 2 and greenlet ({install_command('sqlalchemy')})") from error

__all__ = ["AsyncMirror", "AsyncOutbox", "Mirror", "MirrorTables", "Outbox", "add_tables"]


class MirrorTables(NamedTuple):
    """The tables that a mirror fills. Read them, and never write to them."""

    balances: sa.Table  # account, currency, balance
    transfers: sa.Table  # a row for each transfer and capture that moved money; `number` is their order


def add_tables(metadata: sa.MetaData) -> MirrorTables:
    """Add the tables of the outbox and the mirror to your metadata, where `create_all` and Alembic find them.

    Their names begin with `bankd_`. They are in the connection's default schema, even if `metadata` has another.
    """

    def table(name: str, /, *parts: Any, **types: Any) -> sa.Table:
        columns = [
            sa.Column(column, kind, nullable=False, autoincrement=kind is serial) for column, kind in types.items()
        ]
        return sa.Table(name, metadata, *columns, *parts, schema=sa.BLANK_SCHEMA)

    text, bigint, primary_key = sa.Text, sa.BigInteger, sa.PrimaryKeyConstraint
    serial = sa.BigInteger().with_variant(sa.Integer, "sqlite")  # SQLite counts only in a column of this type.
    table("bankd_checkpoints", primary_key("name"), name=text, value=text)
    table("bankd_keys", primary_key("key"), key=text, used_ns=bigint)
    table(
        "bankd_queue", primary_key("entry", "key"), sa.Index("bankd_queue_key", "key", "entry"), entry=bigint, key=text
    )
    table(
        "bankd_outbox",
        primary_key("id"),
        sa.UniqueConstraint("tx_id", name="bankd_outbox_tx_id"),
        sa.Index("bankd_outbox_state", "state", "bank_index", "id"),
        id=serial, tx_id=text, format=sa.Integer, state=text,
        request=text, handler=text, data=text, keys=text, digest=text, outcome=text,
        added_ns=bigint, ended_ns=bigint, bank_index=bigint, bank_ns=bigint,
    )  # fmt: skip
    balances = table(
        "bankd_balances",
        primary_key("account"),
        sa.Index("bankd_balances_balance", "balance"),
        account=text, currency=text, balance=bigint,
    )  # fmt: skip
    transfers = table(
        "bankd_transfers",
        primary_key("number"),
        sa.Index("bankd_transfers_tx_id", "tx_id"),
        sa.Index("bankd_transfers_time", "time"),
        sa.Index("bankd_transfers_source", "source", "number"),
        sa.Index("bankd_transfers_target", "target", "number"),
        number=bigint, id=text, tx_id=text, bank_index=bigint, time=sa.DateTime(timezone=True),
        source=text, target=text, amount=bigint, currency=text, memo=text, reference=text, reverses=text,
    )  # fmt: skip
    return MirrorTables(balances, transfers)


class Outbox(BlockingOutbox[Session]):
    """Makes each payment that the database has committed to, and records its outcome, exactly once.

    A database has one outbox. Threads and forked processes may share the object, if they may share the engine.

    Args:
      bank: a client, or a function that returns the client of this process. The function is called for every use.
      sessions: makes sessions for PostgreSQL or SQLite. Another database, or AUTOCOMMIT, raises ValueError.
      name: marks the payments of this outbox in the bank. Give each database its own name, and never change it.
    """

    def __init__(
        self, bank: SyncBankClient | Callable[[], SyncBankClient], sessions: sessionmaker[Any], *, name: str
    ) -> None:
        super().__init__(bank, _BlockingDatabase(sessions), name)

    add = blocking(OutboxOperations[Session].add)
    has = blocking(OutboxOperations[Session].has)


class AsyncOutbox(OutboxOperations[AsyncSession]):
    """An `Outbox` for asyncio. Its methods are awaited, and its handlers are async functions."""

    def __init__(
        self, bank: BankClient | Callable[[], BankClient], sessions: async_sessionmaker[Any], *, name: str
    ) -> None:
        super().__init__(bank, _AsyncDatabase(sessions), name)

    def begin(self, key: TextLike, *more_keys: TextLike) -> AbstractAsyncContextManager[AsyncSession]:
        """Open a transaction as `Outbox.begin` does, for `async with`."""
        return self._begin(key_set([key, *more_keys]))

    async def run(self, *, prefix: str = "") -> None:
        """Work as `Outbox.run` does, until the task is cancelled."""
        await self._run(prefix, None)


class Mirror(BlockingMirror[Session]):
    """Copies the bank's balances into the database, for joins, sorting and reports. A database has one mirror.

    `bank` and `sessions` are as for `Outbox`. With `transfers`, it also copies every row that has moved money.
    """

    def __init__(
        self,
        bank: SyncBankClient | Callable[[], SyncBankClient],
        sessions: sessionmaker[Any],
        *,
        transfers: bool = False,
    ) -> None:
        super().__init__(bank, _BlockingDatabase(sessions), transfers)


class AsyncMirror(MirrorOperations[AsyncSession]):
    """A `Mirror` for asyncio. Its methods are awaited."""

    def __init__(
        self, bank: BankClient | Callable[[], BankClient], sessions: async_sessionmaker[Any], *, transfers: bool = False
    ) -> None:
        super().__init__(bank, _AsyncDatabase(sessions), transfers)

    async def run(self) -> None:
        """Work as `Mirror.run` does, until the task is cancelled."""
        await self._run(None)


class _BlockingDatabase(Database[Session]):
    client_class = SyncBankClient
    errors = (SQLAlchemyError,)

    def __init__(self, sessions: sessionmaker[Session]) -> None:
        _check_factory(sessions, sessionmaker)
        self._sessions = sessions

    @asynccontextmanager
    async def transaction(self) -> AsyncIterator[Session]:
        with _not_nested(self), self._sessions.begin() as session:
            yield session

    async def execute(self, session: Session, statement: Statement, /, **parameters: object) -> Rows:
        if not isinstance(session, Session | scoped_session):
            raise TypeError(f"session must be a Session, not {type(session).__name__}")
        return _execute(session, statement, parameters)

    async def call_handler(self, session: Session, handler: Handler, outcome: object, data: object) -> None:
        with _around_handler(session):
            call_blocking(handler, session, outcome, data)
            session.flush()


class _AsyncDatabase(Database[AsyncSession]):
    client_class = BankClient
    errors = (SQLAlchemyError, OSError)  # SQLAlchemy does not wrap the error when asyncpg cannot connect.

    def __init__(self, sessions: async_sessionmaker[AsyncSession]) -> None:
        _check_factory(sessions, async_sessionmaker)
        self._sessions = sessions

    @asynccontextmanager
    async def transaction(self) -> AsyncIterator[AsyncSession]:
        with _not_nested(self):
            async with self._sessions.begin() as session:
                yield session

    async def execute(self, session: AsyncSession, statement: Statement, /, **parameters: object) -> Rows:
        if not isinstance(session, AsyncSession):
            raise TypeError(f"session must be an AsyncSession, not {type(session).__name__}")
        return await session.run_sync(_execute, statement, parameters)

    async def call_handler(self, session: AsyncSession, handler: Handler, outcome: object, data: object) -> None:
        with _around_handler(session.sync_session):
            # A plain function cannot await its queries, so the payment would be recorded without them.
            if not isawaitable(result := handler(session, outcome, data)):
                raise TypeError("the handler of an AsyncOutbox must be async, and await its queries")
            await result
            await session.flush()


class _NotCommitted(LookupError, RuntimeError):
    """A call came before the commit. `send` promises a LookupError for that, and Django raises a RuntimeError."""


# The adapters that have a transaction open in this thread or task. A task inherits the list of its parent, and so sees
# when the parent's transaction has ended.
_in_transaction: ContextVar[Sequence[object]] = ContextVar("bankd.sql", default=())


@contextmanager
def _not_nested(database: object) -> Iterator[None]:
    """Refuse a second transaction of the same caller, which could wait forever for the locks of the first."""
    outer = _in_transaction.get()
    if database in outer:
        raise _NotCommitted("in a block of begin or a handler, only add and has work (make this call after the commit)")
    _in_transaction.set(inner := [*outer, database])
    try:
        yield
    finally:
        inner.clear()
        _in_transaction.set(outer)


def _check_factory(sessions: Any, kind: type[Any]) -> None:
    # A scoped session would return the caller's own session, in which an entry is visible before it is committed.
    if not isinstance(sessions, kind):
        raise TypeError(f"sessions must be made by {kind.__name__}(engine), and is a {type(sessions).__name__}")
    if (engine := sessions.kw.get("bind")) is not None:
        check_dialect(engine.dialect.name)


_parsed = cache(sa.text)


def _execute(session: Session, statement: Statement, parameters: Mapping[str, object]) -> Rows:
    connection = session.connection()
    sql = in_dialect(statement, connection.dialect.name)
    if _is_autocommit(connection):
        raise Misconfigured("bankd.sql needs transactions, and this connection is in AUTOCOMMIT mode")
    result = connection.execute(_parsed(sql), parameters)
    return result.all() if result.returns_rows else []


def _is_autocommit(connection: sa.Connection) -> bool:
    """Ask the driver, because SQLAlchemy does not know of a mode that `connect_args` or an event has set."""
    is_set = getattr(connection.connection.dbapi_connection, "autocommit", False) is True
    if connection.dialect.name != "sqlite":
        return is_set
    # Many programs turn off the transactions of sqlite3, and send BEGIN themselves.
    driver: Any = connection.connection.driver_connection
    return (is_set or driver.isolation_level is None) and not driver.in_transaction


@contextmanager
def _around_handler(session: Session) -> Iterator[None]:
    """Keep a handler from ending the transaction, which would separate its changes from the recorded outcome."""
    transaction = session.get_transaction()
    sa.event.listen(session, "before_commit", _refuse_commit)
    try:
        yield
    finally:
        sa.event.remove(session, "before_commit", _refuse_commit)
    if session.get_transaction() is not transaction:
        raise RuntimeError("a handler must not roll back or close its session: raise an error instead")
    session.expire_all()  # The block of `begin` may get this session, and must read its rows afresh.


def _refuse_commit(session: Session) -> None:
    if not session.in_nested_transaction():
        raise RuntimeError("a handler must not commit: the outbox commits its changes together with the outcome")
