"""Keep Django from reading the outbox's database through a replica, in a block of `begin` or in a handler.

The rule and its reasons are those of core/replicas.py. Django has no public way to change the routing for a while, so
the outbox puts a router of its own before those of the application.
"""

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final

import django
from django.db import connections, router

from bankd.sql.core.database import Misconfigured, in_dialect

_HAS_TABLE: Final = {  # Both take a quoted name, which may have a schema in PostgreSQL, and also find a view.
    "postgresql": "SELECT 1 WHERE to_regclass(%s) IS NOT NULL",
    "sqlite": """SELECT 1 FROM pragma_table_info(trim(%s, '"'))""",
}


class _Router(threading.local):
    """Has an opinion only in a thread that is in a transaction of an outbox."""

    def __init__(self) -> None:
        self.open: dict[str, dict[str, bool]] = {}  # for the alias of each transaction, whether it has a table

    def db_for_read(self, model: Any, **hints: Any) -> str | None:
        if not (opened := self.open):
            return None
        self.open = {}  # Only the application's routers answer the next two questions.
        try:
            usual: str = router.db_for_read(model, **hints)
            written = None if usual in opened else _db_for_write(model, hints)
        finally:
            self.open = opened
        if written is None or written not in opened:
            return usual
        if (table := model._meta.db_table) not in opened[written]:
            opened[written][table] = _has_table(connections[written], table)
        return written if opened[written][table] else usual


_ROUTER: Final = _Router()


@contextmanager
def reading_own_writes(alias: str) -> Iterator[None]:
    """Surround a transaction of the outbox."""
    if router.routers and router.routers[0] is not _ROUTER:  # A test that overrides the setting replaces the list.
        router.routers = [_ROUTER, *(other for other in router.routers if other is not _ROUTER)]
    outer, _ROUTER.open = _ROUTER.open, {**_ROUTER.open, alias: {}}
    try:
        yield
    finally:
        _ROUTER.open = outer


def check_routers() -> None:
    """Refuse a Django on which a router cannot be added. Blocks would read from a replica there, without an error."""

    class Probe:
        def db_for_read(self, model: object, **hints: object) -> str:
            return "probe"

    probed = type(router)([])
    probed.routers = [Probe()]
    if not hasattr(type(router), "routers") or probed.db_for_read(None) != "probe":
        raise Misconfigured(
            f"bankd.sql cannot work with Django {django.__version__}, because that version has changed "
            "`router.routers` (upgrade bank-cluster, or go back to your last version of Django)"
        )


def _db_for_write(model: Any, hints: dict[str, Any]) -> str | None:
    try:
        return str(router.db_for_write(model, **hints))
    except Exception:  # This is how a program forbids writes to a model.
        return None


def _has_table(connection: Any, table: str) -> bool:
    with connection.cursor() as cursor:
        cursor.execute(in_dialect(_HAS_TABLE, connection.vendor), [connection.ops.quote_name(table)])
        return cursor.fetchone() is not None
