"""Run the transactions of the outbox and the mirror in SQLAlchemy's sessions, and refuse set-ups that cannot work."""

import asyncio
import threading
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, asynccontextmanager, contextmanager, suppress
from contextvars import ContextVar
from functools import cache
from importlib import import_module
from inspect import isawaitable
from typing import Any, ClassVar, NamedTuple
from weakref import WeakSet

import sqlalchemy as sa
from sqlalchemy.exc import SQLAlchemyError
from sqlalchemy.ext.asyncio import AsyncSession, async_scoped_session, async_sessionmaker
from sqlalchemy.orm import Session, scoped_session, sessionmaker

from bankd.client import BankClient, SyncBankClient
from bankd.sql.core.background import log
from bankd.sql.core.database import (
    Database,
    Handler,
    Misconfigured,
    Rows,
    S,
    Statement,
    call_blocking,
    check_dialect,
    in_dialect,
)
from bankd.sql.core.pools import use_second_pool


class _Sessions(Database[S]):
    """What the blocking and the async adapter share: they know which session a scoped session stands for."""

    factory_class: ClassVar[type[Any]]
    scoped_class: ClassVar[type[Any]]

    def __init__(self, sessions: Any) -> None:
        # The outbox never takes the session that a scoped session has: an entry is visible there before its commit.
        self._given_scopes = [sessions] if isinstance(sessions, self.scoped_class) else []
        self._factory = sessions.session_factory if self._given_scopes else sessions
        self._scopes = WeakSet[Any](self._given_scopes)  # and those that `add` has got
        self._displaced: dict[S, list[Any]] = {}  # what the scoped session stood for before each open transaction
        _check_factory(self._factory, self.factory_class)
        for scoped in self._given_scopes:
            if not isinstance(scoped.registry.createfunc, _SessionOfScope):
                scoped.registry.createfunc = _SessionOfScope(scoped.registry.createfunc)

    def session_behind(self, session: Any) -> Any:
        if not isinstance(session, self.scoped_class):
            return session
        if session not in self._scopes:
            self._scopes = WeakSet([*self._scopes, session])  # Another thread may be iterating over the old set.
            log.warning(
                "the outbox was not made with the scoped session that add got: pass it as `sessions`, or the "
                "background process loses what handlers change through it"
            )
        return session()

    def open_session(self) -> Any:
        caller = _caller()
        return next((own.session for own in _open.get() if own.database is self and own.caller == caller), None)

    def check_displaced(self, session: S) -> None:
        for other in self._displaced[session]:
            if other.new or other.deleted or any(other.is_modified(row) for row in other.dirty):
                raise RuntimeError(
                    "the session from before begin has changes that would not commit with the block, so the block is "
                    "rolled back: load, add and change your rows inside the block, or commit before it"
                )

    @contextmanager
    def _entered(self, session: S) -> Iterator[None]:
        """Refuse a second transaction of the same caller, which could wait forever for the locks of the first."""
        outer = _open.get()
        if any(own.database is self for own in outer):
            message = "in a block of begin or a handler, only add and has work (make this call after the commit)"
            raise _NotCommitted(message)
        _open.set(inner := [*outer, _Open(self, session, _caller())])
        try:
            with _standing_for(session, self._given_scopes) as displaced:
                self._displaced[session] = displaced
                yield
        finally:
            self._displaced.pop(session, None)
            inner.clear()
            _open.set(outer)

    @contextmanager
    def _lent(self, session: S, sync_session: Session) -> Iterator[None]:
        """Make the scoped sessions stand for the session of a handler."""
        with ExitStack() as stack:
            stack.enter_context(_standing_for(session, self._scopes))
            for scoped in self._given_scopes:
                stack.enter_context(scoped.registry.createfunc.lending(session))
            if self._scopes:  # Their `remove` closes the session, which would roll the outcome back.
                sync_session.close = lambda: None  # type: ignore[method-assign]
                stack.callback(delattr, sync_session, "close")
            if len(self._scopes) > len(self._given_scopes):  # In 0.6.0, a handler had to commit such a scoped session.
                sync_session.commit = sync_session.flush  # type: ignore[method-assign]
                stack.callback(delattr, sync_session, "commit")
            yield


class BlockingDatabase(_Sessions[Session]):
    client_class, factory_class, scoped_class = SyncBankClient, sessionmaker, scoped_session
    errors = (SQLAlchemyError,)

    @asynccontextmanager
    async def transaction(self) -> AsyncIterator[Session]:
        use_second_pool(session := self._factory())
        with self._entered(session), session, session.begin():
            yield session

    async def execute(self, session: Session, statement: Statement, /, **parameters: object) -> Rows:
        if not isinstance(session := self.session_behind(session), Session):
            raise TypeError(f"session must be a Session, not {type(session).__name__}")
        return _execute(session, statement, parameters)

    async def call_handler(self, session: Session, handler: Handler, outcome: object, data: object) -> None:
        with self._lent(session, session), _around_handler(session):
            call_blocking(handler, session, outcome, data)
            session.flush()


class AsyncDatabase(_Sessions[AsyncSession]):
    client_class, factory_class, scoped_class = BankClient, async_sessionmaker, async_scoped_session

    def __init__(self, sessions: Any) -> None:
        super().__init__(sessions)
        # When asyncpg cannot connect, SQLAlchemy does not wrap an OSError, and version 2.0 wraps no error at all.
        self.errors = (SQLAlchemyError, OSError)
        with suppress(ImportError):
            asyncpg = import_module("asyncpg")
            self.errors += (asyncpg.PostgresError, asyncpg.InterfaceError, asyncpg.InternalClientError)

    @asynccontextmanager
    async def transaction(self) -> AsyncIterator[AsyncSession]:
        session = self._factory()
        use_second_pool(session.sync_session)
        with self._entered(session):
            async with session, session.begin():
                yield session

    async def execute(self, session: AsyncSession, statement: Statement, /, **parameters: object) -> Rows:
        if not isinstance(session := self.session_behind(session), AsyncSession):
            raise TypeError(f"session must be an AsyncSession, not {type(session).__name__}")
        return await session.run_sync(_execute, statement, parameters)

    async def call_handler(self, session: AsyncSession, handler: Handler, outcome: object, data: object) -> None:
        with self._lent(session, session.sync_session), _around_handler(session.sync_session):
            # A plain function cannot await its queries, so the payment would be recorded without them.
            if not isawaitable(result := handler(session, outcome, data)):
                raise TypeError("the handler of an AsyncOutbox must be async, and await its queries")
            await result
            await session.flush()


class _NotCommitted(LookupError, RuntimeError):
    """A call came before the commit. `send` promises a LookupError for that, and Django raises a RuntimeError."""


class _SessionOfScope:
    """Makes the session for each new scope of a scoped session. In a handler, that is the handler's session.

    A handler may open a scope, such as Flask's application context. A new session there would drop its changes.
    """

    def __init__(self, create: Callable[[], object]) -> None:
        self._create = create
        self._lent: dict[object, list[object]] = {}  # by thread or task; the innermost handler comes last

    def __call__(self) -> object:
        return lent[-1] if (lent := self._lent.get(_caller())) else self._create()

    @contextmanager
    def lending(self, session: object) -> Iterator[None]:
        lent = self._lent.setdefault(caller := _caller(), [])
        lent.append(session)
        try:
            yield
        finally:
            lent.pop()
            if not lent:
                del self._lent[caller]


class _Open(NamedTuple):
    database: object
    session: object
    caller: object


# The transactions that are open in this thread or task. A task inherits the list of its parent, and so sees when the
# parent's transaction has ended.
_open: ContextVar[Sequence[_Open]] = ContextVar("bankd.sql", default=())


def _caller() -> object:
    try:
        return asyncio.current_task() or threading.current_thread()
    except RuntimeError:  # No event loop runs.
        return threading.current_thread()


@contextmanager
def _standing_for(session: object, scopes: Iterable[Any]) -> Iterator[list[Any]]:
    """Make scoped sessions stand for this session. Yield the caller's own sessions, which it gets back afterwards."""
    displaced = []
    with ExitStack() as stack:
        for registry in [scoped.registry for scoped in scopes]:
            try:
                has_session = registry.has()
            except RuntimeError:  # There is no scope, such as Flask's application context, so no code can use it.
                continue
            if has_session:
                displaced.append(registry())
                stack.callback(registry.set, registry())
            else:
                stack.callback(registry.clear)
            registry.set(session)
        yield displaced


def _check_factory(sessions: Any, kind: type[Any]) -> None:
    if not isinstance(sessions, kind):
        raise TypeError(f"sessions must be made by {kind.__name__}(engine), and is a {type(sessions).__name__}")
    if (bind := sessions.kw.get("bind")) is not None:
        check_dialect(bind.dialect.name)
        if isinstance(engine := getattr(bind, "sync_engine", bind), sa.Engine):
            _check_schema(engine.get_execution_options())
    elif sessions.kw.get("binds"):
        raise Misconfigured("`binds` does not say which database has the bankd_ tables: pass its engine as `bind`, too")
    _check_schema(sessions.kw.get("execution_options") or {})


def _check_schema(options: Mapping[str, Any]) -> None:
    if (schema := (options.get("schema_translate_map") or {}).get(None)) is not None:
        raise Misconfigured(
            f"bankd.sql cannot follow schema_translate_map to the schema {schema!r}, so all schemas would share its "
            "tables: give each schema an engine whose connections have it as their search_path"
        )


_parsed = cache(sa.text)


def _execute(session: Session, statement: Statement, parameters: Mapping[str, object]) -> Rows:
    connection = session.connection()
    sql = in_dialect(statement, connection.dialect.name)
    if _is_autocommit(connection):
        raise Misconfigured("bankd.sql needs transactions, and this connection is in AUTOCOMMIT mode")
    _check_schema(connection.get_execution_options())
    if connection.dialect.name == "sqlite" and connection.in_nested_transaction() and connection not in _unreleasing:
        _unreleasing.add(connection)
        sa.event.listen(connection, "before_cursor_execute", _skip_release, retval=True)
    result = connection.execute(_parsed(sql), parameters)
    return result.all() if result.returns_rows else []


_unreleasing = WeakSet[sa.Connection]()  # A session drops its `Connection` when its transaction ends.


def _skip_release(connection: object, cursor: object, sql: str, parameters: object, *_: object) -> tuple[str, object]:
    """Leave a savepoint of SQLite open until the transaction ends, which changes nothing that a query can see.

    Python's sqlite3 sends no BEGIN before a SAVEPOINT. Releasing that savepoint would commit the entry.
    """
    return ("-- " + sql if sql.startswith("RELEASE SAVEPOINT ") else sql), parameters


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
