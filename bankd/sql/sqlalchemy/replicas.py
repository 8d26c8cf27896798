"""Keep a SQLAlchemy session of the outbox from reading its database through a replica.

A lagging replica may lack the outcome of the previous payment, so reads in the outbox's transactions must go to the
*primary*: the database that the session chooses for a write that names no ORM model. Reads of an unrelated second
database keep their route. core/routing.py has the rule that tells a replica from a second database.

Below, the *router* is the application's `Session.get_bind`, and `usual` is the bind that it has chosen.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import cached_property
from typing import Any, Final

import sqlalchemy as sa
from sqlalchemy.orm import Session
from sqlalchemy.sql import visitors

from bankd.sql.core.routing import Routing, never_had_a_row

# How often `_is_routed_by_sql_text` repeats each call to the router. A router may pick one of its replicas at random.
# With this many samples, the probability that it seems to route by SQL text is at most 4 ** -16.
ROUTER_SAMPLES: Final = 16


def bind_of_a_write(session: Session, get_bind: Callable[..., Any], /, *mapper: Any, **options: Any) -> Any:
    """Return the bind for a write. This sets `_flushing`, by which SQLAlchemy's replica recipe recognizes writes."""
    was_flushing, session._flushing = session._flushing, True
    try:
        return get_bind(*mapper, **options)
    finally:
        session._flushing = was_flushing


def read_own_writes(session: Session, routing: Routing) -> None:
    """Replace the `get_bind` of a new session, which lasts for one transaction."""
    session.get_bind = _ReplicaGuard(session, routing).get_bind  # type: ignore[method-assign]


class _ReplicaGuard:
    """Wraps the application's `get_bind`, and redirects reads from a replica to the primary, the outbox's database."""

    def __init__(self, session: Session, routing: Routing) -> None:
        self._session = session
        self._routing = routing
        self._get_usual_bind: Callable[..., Any] = session.get_bind
        self._existing: dict[sa.TableClause, bool] = {}  # whether the primary has each table
        self._used: set[sa.TableClause] = set()  # the tables that may have had a row in the primary

    @cached_property
    def _primary(self) -> Any:
        return bind_of_a_write(self._session, self._get_usual_bind)

    def get_bind(self, mapper: Any = None, clause: Any = None, **options: Any) -> Any:
        """Return the router's choice, or the primary if the router has chosen a replica.

        A call without arguments gets the primary. A write, and a call that names its bind, keep their route. For other
        calls, the application's list of replicas decides. If there is no list, or the list leaves a doubt,
        `_seems_replica` guesses.
        """
        if mapper is None and clause is None and not options:
            return self._primary
        usual = self._get_usual_bind(mapper=mapper, clause=clause, **options)
        if usual is self._primary or options.get("bind") is not None or getattr(clause, "is_dml", False):
            return usual
        if (replicas := self._routing.replicas) is not None:  # The application has listed its replicas.
            if any(usual.engine.pool is replica.pool for replica in replicas):  # `execution_options` keeps the pool.
                return self._primary
            # Another engine with a replica's URL may be that replica, or may reach another schema by `connect_args`.
            if all(usual.engine.url != replica.url for replica in replicas):
                return usual
        # From here on it is a guess. For a read, advise the application to list its replicas.
        if not self._session._flushing:
            self._routing.warn_once()
        return self._primary if self._seems_replica(usual, mapper, clause, options) else usual

    def _seems_replica(self, usual: Any, mapper: Any, clause: Any, options: dict[str, Any]) -> bool:
        """Guess whether `usual` is a replica of the primary, and not a second database.

        It seems to be a replica if the router would send a write of the same tables to the primary, and the primary has
        those tables. Three signs then still point to a second database: `usual` has another SQL dialect, the router
        chose it from the SQL text, or the statement is a plain SELECT of tables that never had a row in the primary.
        """
        tables = _tables_of(mapper, clause)
        is_written_on_primary = self._writes_go_to_primary(mapper, clause, tables, options)
        if not is_written_on_primary or not all(map(self._has_table, tables)):
            return False
        if clause is None:  # A bulk INSERT or UPDATE calls `get_bind` with only its model.
            return True
        if usual.dialect.name != self._primary.dialect.name:
            return False
        if not tables:
            return not self._is_routed_by_sql_text(usual, clause, options)
        tables_in_statement = _tables_of(None, clause)  # `tables` may have only those of the model.
        # If the primary never had a row in these tables, their data probably lives in a second database.
        is_unused = all(map(self._is_unused, [*tables, *tables_in_statement]))
        return not (is_unused and _only_reads_its_tables(clause))

    def _writes_go_to_primary(
        self, mapper: Any, clause: Any, tables: Sequence[sa.TableClause], options: dict[str, Any]
    ) -> bool:
        try:
            write = self._as_write(clause, tables)
            bind = bind_of_a_write(self._session, self._get_usual_bind, mapper, clause=write, **options)
            return bind is self._primary
        except Exception:  # A router may raise an error to forbid writes to a model.
            return False

    def _as_write(self, clause: Any, tables: Sequence[sa.TableClause]) -> Any:
        """Return a statement with which to ask the router where it would send the writes that belong to this read.

        That is usually an UPDATE of the read's first table, or of a dummy table, with the read's execution options.
        """
        plain_read = sa.text("SELECT 1") if isinstance(clause, sa.TextClause) else sa.select(1)
        if (
            not tables
            and bind_of_a_write(self._session, self._get_usual_bind, None, clause=plain_read) is self._primary
        ):
            # The read names no table, and this router treats even a SELECT as a write while `_flushing` is set. So no
            # UPDATE is needed. Ask with the read itself, because its SQL text may lead the router to a second database.
            return clause
        table = tables[0] if tables else sa.Table("any", sa.MetaData())
        return table.update().execution_options(**_options_of(clause))

    def _is_routed_by_sql_text(self, usual: Any, clause: Any, options: dict[str, Any]) -> bool:
        """Return whether the router always sends this statement to `usual`, but never a plain `SELECT 1`.

        It must then be looking at the SQL text, which suggests that `usual` is a second database, and not a replica.
        """

        def samples_go_to_usual(read: Any) -> Iterator[bool]:
            binds = (self._get_usual_bind(mapper=None, clause=read, **options) for _ in range(ROUTER_SAMPLES))
            return (bind is usual for bind in binds)

        probes: list[sa.Executable] = [sa.text("SELECT 1"), sa.text("SELECT 1").columns(), sa.select(1)]
        try:
            for probe in probes:
                if any(samples_go_to_usual(probe.execution_options(**_options_of(clause)))):
                    return False
        except Exception:  # The router may fail on probe statements that its application never runs.
            return False
        return all(samples_go_to_usual(clause))

    def _has_table(self, table: sa.TableClause) -> bool:
        if table not in self._existing:
            connection = self._session.connection()
            self._existing[table] = sa.inspect(connection).has_table(table.name, _schema_of(table, connection))
        return self._existing[table]

    def _is_unused(self, table: sa.TableClause) -> bool:
        """Return whether the table provably never had a row in the primary."""

        def finds_row(query: str) -> bool:
            return connection.execute(sa.text(query), {"name": name}).first() is not None

        connection = self._session.connection()
        parts = filter(None, [_schema_of(table, connection), table.name])
        name = ".".join(map(connection.dialect.identifier_preparer.quote, parts))
        if table not in self._used and not never_had_a_row(connection.dialect.name, name, finds_row):
            self._used.add(table)
        return table not in self._used


def _only_reads_its_tables(clause: Any) -> bool:
    """Return whether this is a plain SELECT whose tables are all known.

    It must not lock or write, which a standby refuses. It must not contain raw SQL, which could read any table.
    """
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


# sessions.py runs this probe to check that SQLAlchemy still has the private attribute.
PROBES: Final = {"`Session._flushing`": lambda: Session()._flushing is False}
