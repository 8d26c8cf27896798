"""Let an application's scoped session, such as `db.session` of Flask-SQLAlchemy, stand for a session of the outbox.

The outbox never works in the web request's own session, where an added payment is visible before its commit. But
application code also runs in the outbox's transactions: as a `begin` block or as a handler. That code may use the
scoped session, and its changes must commit with the outbox's transaction. So the scoped session resolves to the
outbox's session for that time, and the request's session is *displaced*.

This file, pools.py and replicas.py have all patches to SQLAlchemy's objects.
"""

import asyncio
import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager
from typing import Any, Final
from weakref import WeakSet

import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import ORMExecuteState, Session, scoped_session, sessionmaker

from bankd.sql.core.background import log


class Scopes:
    """Redirects the application's scoped sessions to the outbox's session.

    The *given* scoped session is the one that the outbox was made with, if any. The *known* ones are the given one and
    all that were passed to `outbox.add`.
    """

    def __init__(self, given: Any) -> None:
        self._given = [] if given is None else [given]
        self._known = WeakSet[Any](self._given)
        self._displaced: dict[object, list[Session]] = {}  # the request's session, for each open transaction
        if given is not None and not isinstance(given.registry.createfunc, _SessionOfScope):
            given.registry.createfunc = _SessionOfScope(given.registry.createfunc)

    def note(self, scoped: Any) -> None:
        """Remember a scoped session that was passed to `add`."""
        if scoped not in self._known:
            self._known = WeakSet([*self._known, scoped])  # Another thread may be iterating over the old set.
            log.warning(
                "the outbox was not made with the scoped session that add got: pass it as `sessions`, or the "
                "background process loses what handlers change through it"
            )

    @contextmanager
    def in_transaction(self, session: object) -> Iterator[None]:
        """Make the given scoped session stand for the session of a transaction."""
        with _standing_for(session, self._given) as displaced:
            self._displaced[session] = [sync_session(other) for other in displaced]
            try:
                yield
            finally:
                del self._displaced[session]

    @contextmanager
    def in_block(self, session: Any) -> Iterator[None]:
        """Keep a block of `begin` from committing while the request's session has changes that would be left out.

        The check runs whenever the block commits, and again when the block ends with its transaction still open.
        """
        outbox_session = sync_session(session)
        guard = _Guard(self._displaced[session])
        with ExitStack() as stack:
            # The block may call `commit` itself, so check at that point, too.
            stack.enter_context(listening(outbox_session, "before_commit", guard.before_commit))
            for request_session in guard.displaced:
                stack.enter_context(listening(request_session, "after_flush", guard.after_flush))
                stack.enter_context(listening(request_session, "do_orm_execute", guard.before_statement))
            yield
        if outbox_session.in_transaction():
            guard.check()
        elif guard.has_changes():
            # The block has ended the transaction itself, and may have committed a payment. An error would report that
            # payment as failed, and the customer would order again. So only warn.
            log.warning("a block of begin has ended its transaction, but the request's session has uncommitted changes")

    @contextmanager
    def in_handler(self, session: Any) -> Iterator[None]:
        """Make all known scoped sessions stand for the session of a handler."""
        outbox_session = sync_session(session)
        with ExitStack() as stack:
            stack.enter_context(_standing_for(session, self._known))
            for scoped in self._given:
                stack.enter_context(scoped.registry.createfunc.lending(session))
            # A handler may call `scoped.remove()`, which closes the session. That would roll back the record of the
            # payment's outcome, so `close` does nothing during the handler.
            if self._known:
                outbox_session.close = lambda: None  # type: ignore[method-assign]
                stack.callback(delattr, outbox_session, "close")
            yield


class _Guard:
    """Watches the request's session during a block of `begin`."""

    def __init__(self, displaced: list[Session]) -> None:
        self.displaced = displaced
        self._flushed: list[object] = []  # the transactions into which the block has flushed changes
        self._has_refused = False

    def after_flush(self, session: Session, context: object) -> None:
        # Any query flushes, even a lazy load. This event is the last moment at which the session shows the changes.
        if _has_unflushed_changes(session):
            self._flushed.append(session.get_transaction())

    def before_statement(self, state: ORMExecuteState) -> None:
        # A query that was built before the block runs in the request's session. Its bulk `update` or `delete` writes
        # without a flush, so `after_flush` would miss it.
        if state.is_insert or state.is_update or state.is_delete:
            state.session.connection(bind_arguments=dict(state.bind_arguments))  # Begins the transaction, if need be.
            self._flushed.append(state.session.get_transaction())

    def before_commit(self, session: Session) -> None:
        if not session.in_nested_transaction():
            self.check()

    def has_changes(self) -> bool:
        return any(
            _has_unflushed_changes(other) or other.get_transaction() in self._flushed for other in self.displaced
        )

    def check(self) -> None:
        """Raise if the request's session has changes.

        The error says that the block is rolled back. So if the block catches it, every later check raises, too.
        """
        if self._has_refused or self.has_changes():
            self._has_refused = True
            raise RuntimeError(
                "the session from before begin has changes that would not commit with the block, so the block is "
                "rolled back: load, add and change your rows inside the block, or commit before it"
            )


def _has_unflushed_changes(session: Session) -> bool:
    return bool(session.new or session.deleted) or any(session.is_modified(row) for row in session.dirty)


class _SessionOfScope:
    """Makes the session for each new scope of a scoped session. In a handler, that is the handler's session.

    A handler may open a scope, such as Flask's application context. A new session there would drop its changes.
    """

    def __init__(self, create: Callable[[], object]) -> None:
        self._create = create
        self._lent: dict[object, list[object]] = {}  # by thread or task; the innermost handler comes last

    def __call__(self) -> object:
        lent = self._lent.get(current_caller())
        return lent[-1] if lent else self._create()

    @contextmanager
    def lending(self, session: object) -> Iterator[None]:
        """Give `session` to each scope that this thread or task opens meanwhile."""
        caller = current_caller()
        lent = self._lent.setdefault(caller, [])
        lent.append(session)
        try:
            yield
        finally:
            lent.pop()
            if not lent:
                del self._lent[caller]


@contextmanager
def _standing_for(session: object, scopes: Iterable[Any]) -> Iterator[list[Any]]:
    """Make the scoped sessions resolve to `session`. Yield the sessions that it displaces, and restore them on exit."""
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


def current_caller() -> object:
    """Return the running task, or else the running thread."""
    try:
        return asyncio.current_task() or threading.current_thread()
    except RuntimeError:  # No event loop runs.
        return threading.current_thread()


def sync_session(session: Session | AsyncSession) -> Session:
    return session.sync_session if isinstance(session, AsyncSession) else session


@contextmanager
def listening(session: Session, event: str, listener: Callable[..., None]) -> Iterator[None]:
    sa.event.listen(session, event, listener)
    try:
        yield
    finally:
        sa.event.remove(session, event, listener)


def _registry_can_be_patched() -> bool:
    """Try both kinds of registry: that for threads, and that for scopes such as Flask's."""
    results = []
    for scoped in scoped_session(sessionmaker()), scoped_session(sessionmaker(), scopefunc=lambda: "scope"):
        lent, stand_in = Session(), Session()
        Scopes(scoped)  # This patches the registry's `createfunc`.
        with _standing_for(stand_in, [scoped]):
            results.append(scoped() is stand_in)
        with scoped.registry.createfunc.lending(lent):  # type: ignore[attr-defined]
            results.append(scoped() is lent)
    return all(results)


def _session_can_be_patched() -> bool:
    scoped = scoped_session(sessionmaker())
    called = list[str]()
    vars(scoped()).update(close=lambda: called.append("close"))
    scoped.remove()
    return called == ["close"]


# Each probe tries a patch on objects of its own, and says whether the patch has had its effect. sessions.py runs the
# probes, and refuses a version of SQLAlchemy on which one fails. The key names the internals for that error.
PROBES: Final = {
    "`createfunc`, `has`, `set` or `clear` of a scoped session's `registry`": _registry_can_be_patched,
    "`Session.close`": _session_can_be_patched,
}
