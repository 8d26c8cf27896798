"""Give the outbox and the mirror a pool of SQLAlchemy connections beside that of the application.

A request usually holds a connection when it calls `begin` or `send`. If these took a second one from the same pool, a
burst of requests would hold all connections, and each would wait for another.
"""

import os
import threading
from functools import cache
from typing import Any
from weakref import WeakKeyDictionary

import sqlalchemy as sa
from sqlalchemy.engine.base import OptionEngine
from sqlalchemy.orm import Session

_lock = threading.Lock()
_pools = WeakKeyDictionary[sa.Engine, dict[int, sa.Pool]]()  # for each engine, by the id of the process


class _SecondEngine(OptionEngine):
    """Shares the options and the event listeners of an engine, but not its pool."""

    pool: Any = None


def use_second_pool(session: Session) -> None:
    """Make a new session connect through the second pool of each engine.

    Passing `bind` to the session would not do, because the sessions of Flask-SQLAlchemy ignore it.
    """
    get_bind, second = session.get_bind, cache(_second_engine)
    session.get_bind = lambda *args, **kwargs: second(get_bind(*args, **kwargs))  # type: ignore[method-assign]


def _second_engine(bind: sa.Engine | sa.Connection) -> sa.Engine | sa.Connection:
    # Other pools have no limit, or keep the one connection to a database in memory.
    if isinstance(bind, sa.Connection | _SecondEngine) or not isinstance(bind.pool, sa.QueuePool):
        return bind
    engine = _SecondEngine(bind, {})
    engine.pool = _second_pool(bind)
    return engine


def _second_pool(engine: sa.Engine) -> sa.Pool:
    while isinstance(engine, OptionEngine):
        engine = engine._proxied
    with _lock:
        if (pools := _pools.get(engine)) is None:
            pools = _pools[engine] = {}
            sa.event.listen(engine, "engine_disposed", lambda _: _dispose(pools))
        if os.getpid() not in pools:
            pools[os.getpid()] = engine.pool.recreate()
        return pools[os.getpid()]


def _dispose(pools: dict[int, sa.Pool]) -> None:
    """Close the connections of this process. Those that it has inherited belong to its parent."""
    if (pool := pools.pop(os.getpid(), None)) is not None:
        pool.dispose()
