"""Keep Django from reading the outbox's database through a replica, in a block of `begin` or in a handler.

Blocks and handlers must see what earlier handlers have committed, which a lagging replica may lack. core/routing.py has
the whole rule. Django has no public way to change the routing for a while, so the outbox puts a router of its own
before those of the application.
"""

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final

import attrs
import django
from django.db import connections, router

from bankd.sql.core.database import Misconfigured, in_dialect
from bankd.sql.core.routing import Routing, checked_replicas, never_had_a_row

_HAS_TABLE: Final = {  # Both take a quoted name, which may have a schema in PostgreSQL, and also find a view.
    "postgresql": "SELECT 1 WHERE to_regclass(:name) IS NOT NULL",
    "sqlite": """SELECT 1 FROM pragma_table_info(trim(:name, '"'))""",
}


@attrs.define
class _Transaction:
    """An open transaction of an outbox."""

    alias: str
    routing: Routing
    _known: dict[str, bool] = attrs.Factory(dict)  # cached results of `uses_table`, except "never had a row"

    def uses_table(self, table: str) -> bool:
        """Return whether the outbox's database has this table, and may ever have stored a row in it.

        If the table provably never had a row, no replica has a row of it either. So a read can keep its usual route.
        """
        if table not in self._known:
            connection = connections[self.alias]
            name = connection.ops.quote_name(table)

            def finds_row(query: str) -> bool:
                with connection.cursor() as cursor:
                    cursor.execute(query.replace(":name", "%s"), [name])
                    return cursor.fetchone() is not None

            if never_had_a_row(connection.vendor, name, finds_row):
                return False
            self._known[table] = finds_row(in_dialect(_HAS_TABLE, connection.vendor))
        return self._known[table]


class _Router(threading.local):
    """Routes reads while this thread is in a transaction of an outbox. Otherwise it defers to the next router."""

    def __init__(self) -> None:
        self.open: dict[str, _Transaction] = {}  # this thread's open outbox transactions, by database alias

    def db_for_read(self, model: Any, **hints: Any) -> str | None:
        opened = self.open
        if not opened:
            return None
        self.open = {}  # Disable this router while `_route` calls the routers, or it would recurse.
        try:
            return _route(opened, model, hints)
        finally:
            self.open = opened


_ROUTER: Final = _Router()


def _route(opened: dict[str, _Transaction], model: Any, hints: dict[str, Any]) -> str:
    """Return the alias for a read: the application's usual choice, or an outbox's database in place of its replica.

    If the application has named the outbox's replicas, only those are replaced. Otherwise this guesses. The usual
    choice counts as a replica if the outbox's database has the same SQL dialect, gets the model's writes, and uses the
    model's table.
    """
    usual: str = router.db_for_read(model, **hints)
    if usual in opened:
        return usual
    for alias, transaction in opened.items():
        if usual in (transaction.routing.replicas or ()):
            return alias
    for alias, transaction in opened.items():
        if transaction.routing.replicas is None:  # The application has not named its replicas, so guess.
            transaction.routing.warn_once()
            is_other_dialect = usual in connections and connections[usual].vendor != connections[alias].vendor
            may_be_replica = not is_other_dialect and _db_for_write(model, hints) == alias
            if may_be_replica and transaction.uses_table(model._meta.db_table):
                return alias
    return usual


def routing_for(replicas: object) -> Routing:
    """Check the argument `replicas`. With a mistyped alias, blocks would read the replica without an error."""
    aliases = checked_replicas(replicas, (str,), "aliases")
    if unknown := [alias for alias in aliases or () if alias not in connections]:
        raise Misconfigured(f"replicas: the setting DATABASES has no {unknown[0]!r} (it has {', '.join(connections)})")
    return Routing(aliases)


@contextmanager
def reading_own_writes(alias: str, routing: Routing) -> Iterator[None]:
    """Route this thread's reads from replicas to the database `alias`, for one transaction of the outbox."""
    # Even without a router, Django refreshes an object from the database that it came from, which may be a replica.
    is_needed = router.routers or routing.replicas
    # Check every time that our router is the first, because a test that overrides DATABASE_ROUTERS replaces the list.
    if is_needed and _ROUTER not in router.routers[:1]:
        router.routers = [_ROUTER, *(other for other in router.routers if other is not _ROUTER)]
    outer = _ROUTER.open
    _ROUTER.open = {**_ROUTER.open, alias: _Transaction(alias, routing)}
    try:
        yield
    finally:
        _ROUTER.open = outer


def check_routers() -> None:
    """Refuse a Django on which a router cannot be added. Blocks would read from a replica there, without an error."""

    class Probe:
        def db_for_read(self, model: object, **hints: object) -> str:
            return "probe"

    probed = type(router)([])  # a new ConnectionRouter, so that the real one stays untouched
    probed.routers = [Probe()]
    if not hasattr(type(router), "routers") or probed.db_for_read(None) != "probe":
        raise Misconfigured(
            f"bankd.sql cannot work with Django {django.__version__}, because that version has changed "
            "`router.routers` (upgrade bank-cluster, or go back to your last version of Django)"
        )


def _db_for_write(model: Any, hints: dict[str, Any]) -> str | None:
    try:
        return str(router.db_for_write(model, **hints))
    except Exception:  # A router may raise an error to forbid writes to a model.
        return None
