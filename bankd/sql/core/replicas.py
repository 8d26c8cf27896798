"""Keep a SQLAlchemy session of the outbox from reading its database through a replica.

routing.py has the rule and its reasons. The outbox's database is where a write without a model goes.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import cached_property
from typing import Any, Final

import sqlalchemy as sa
from sqlalchemy.orm import Session
from sqlalchemy.sql import visitors

from bankd.sql.core.routing import Routing, never_had_a_row

# A router may pick among its replicas at random. That looks like a choice by words with a chance of at most 4 ** -16.
ROUTER_SAMPLES: Final = 16


def bind_of_a_write(session: Session, get_bind: Callable[..., Any], /, *mapper: Any, **options: Any) -> Any:
    """Ask `get_bind` as a flush does. SQLAlchemy's own recipe for replicas tells a write by `_flushing`."""
    was_flushing, session._flushing = session._flushing, True
    try:
        return get_bind(*mapper, **options)
    finally:
        session._flushing = was_flushing


def read_own_writes(session: Session, routing: Routing) -> None:
    """Replace the `get_bind` of a new session, which lasts for one transaction."""
    session.get_bind = _Router(session, routing).get_bind  # type: ignore[method-assign]


class _Router:
    """Stands before the `get_bind` of the program."""

    def __init__(self, session: Session, routing: Routing) -> None:
        self._session, self._routing = session, routing
        self._get_usual_bind: Callable[..., Any] = session.get_bind
        self._existing: dict[sa.TableClause, bool] = {}
        self._used: set[sa.TableClause] = set()

    @cached_property
    def _own(self) -> Any:
        return bind_of_a_write(self._session, self._get_usual_bind)

    def get_bind(self, mapper: Any = None, clause: Any = None, **options: Any) -> Any:
        if mapper is None and clause is None and not options:
            return self._own
        usual = self._get_usual_bind(mapper=mapper, clause=clause, **options)
        if usual is self._own or options.get("bind") is not None or getattr(clause, "is_dml", False):
            return usual
        if (replicas := self._routing.replicas) is not None:
            if any(usual.engine.pool is replica.pool for replica in replicas):  # `execution_options` keeps the pool.
                return self._own
            # Another engine with a replica's URL may be that replica, or may reach another schema by `connect_args`.
            if all(usual.engine.url != replica.url for replica in replicas):
                return usual
        if not self._session._flushing:
            self._routing.warn_once()
        return self._own if self._seems_replica(usual, mapper, clause, options) else usual

    def _seems_replica(self, usual: Any, mapper: Any, clause: Any, options: dict[str, Any]) -> bool:
        tables = _tables_of(mapper, clause)
        if not (self._is_written_to_own(mapper, clause, tables, options) and all(map(self._has_table, tables))):
            return False
        if clause is None:  # A bulk INSERT or UPDATE asks for its model alone.
            return True
        if usual.dialect.name != self._own.dialect.name:
            return False
        if not tables:
            return not self._is_chosen_by_words(usual, clause, options)
        is_unused = all(map(self._is_unused, [*tables, *_tables_of(None, clause)]))
        return not (is_unused and _only_reads_its_tables(clause))

    def _is_written_to_own(
        self, mapper: Any, clause: Any, tables: Sequence[sa.TableClause], options: dict[str, Any]
    ) -> bool:
        try:
            write = self._as_write(clause, tables)
            return bind_of_a_write(self._session, self._get_usual_bind, mapper, clause=write, **options) is self._own
        except Exception:  # This is how a program forbids writes to a model.
            return False

    def _as_write(self, clause: Any, tables: Sequence[sa.TableClause]) -> Any:
        """Return a statement that `get_bind` takes for a write, with all that it may choose a database by."""
        plain_read = sa.text("SELECT 1") if isinstance(clause, sa.TextClause) else sa.select(1)
        if not tables and bind_of_a_write(self._session, self._get_usual_bind, None, clause=plain_read) is self._own:
            return clause  # The flush alone keeps a text off the replica, and its words may name a second database.
        table = tables[0] if tables else sa.Table("any", sa.MetaData())
        return table.update().execution_options(**_options_of(clause))

    def _is_chosen_by_words(self, usual: Any, clause: Any, options: dict[str, Any]) -> bool:
        """Return whether the router always sends this text to `usual`, and never a read that names no table."""

        def goes_there(read: Any) -> Iterator[bool]:
            binds = (self._get_usual_bind(mapper=None, clause=read, **options) for _ in range(ROUTER_SAMPLES))
            return (bind is usual for bind in binds)

        kinds: list[sa.Executable] = [sa.text("SELECT 1"), sa.text("SELECT 1").columns(), sa.select(1)]
        try:
            if any(any(goes_there(read.execution_options(**_options_of(clause)))) for read in kinds):
                return False
        except Exception:  # A router need not know statements that its program never makes.
            return False
        return all(goes_there(clause))

    def _has_table(self, table: sa.TableClause) -> bool:
        if table not in self._existing:
            connection = self._session.connection()
            self._existing[table] = sa.inspect(connection).has_table(table.name, _schema_of(table, connection))
        return self._existing[table]

    def _is_unused(self, table: sa.TableClause) -> bool:
        def finds_row(query: str) -> bool:
            return connection.execute(sa.text(query), {"name": name}).first() is not None

        connection = self._session.connection()
        parts = filter(None, [_schema_of(table, connection), table.name])
        name = ".".join(map(connection.dialect.identifier_preparer.quote, parts))
        if table not in self._used and not never_had_a_row(connection.dialect.name, name, finds_row):
            self._used.add(table)
        return table not in self._used


def _only_reads_its_tables(clause: Any) -> bool:
    """Return False for a statement that locks or writes, which a standby refuses, or whose text may name any table."""
    if not isinstance(clause, sa.Select | sa.CompoundSelect):
        return False
    if any(isinstance(part, sa.UpdateBase | sa.TextClause) for part in visitors.iterate(clause)):
        return False
    try:
        return " FOR UPDATE" not in str(clause)
    except sa.exc.CompileError:  # It has a construct that only some dialects know, and that may stand for anything.
        return False


def _options_of(clause: Any) -> Mapping[str, Any]:
    return clause.get_execution_options() if isinstance(clause, sa.Executable) else {}


def _schema_of(table: sa.TableClause, connection: sa.Connection) -> str | None:
    schemas = connection.get_execution_options().get("schema_translate_map") or {}
    return schemas.get(table.schema, table.schema)


def _tables_of(mapper: Any, clause: Any) -> Sequence[sa.TableClause]:
    parts = visitors.iterate(clause) if mapper is None else sa.inspect(mapper).tables
    return [part for part in parts if isinstance(part, sa.TableClause)]


# The probe says whether a session still has the name (sessions.py).
PROBES: Final = {"`Session._flushing`": lambda: Session()._flushing is False}
