"""Keep a SQLAlchemy session of the outbox from reading its database through a replica.

A replica may lack what the previous handler has committed, so a block would pay the old owner of an item. The outbox's
database is where a write without a model goes. A statement goes there, too, if a write of its model would go there, and
its tables exist there. The second condition spares a read-only database, which `get_bind` may pick only for reads.
"""

from collections.abc import Callable, Sequence
from functools import cache
from typing import Any, Final

import sqlalchemy as sa
from sqlalchemy.orm import Session
from sqlalchemy.sql import visitors


def bind_of_a_write(session: Session, get_bind: Callable[..., Any], /, *mapper: Any, **options: Any) -> Any:
    """Ask `get_bind` as a flush does. SQLAlchemy's own recipe for replicas tells a write by `_flushing`."""
    was_flushing, session._flushing = session._flushing, True
    try:
        return get_bind(*mapper, **options)
    finally:
        session._flushing = was_flushing


def read_own_writes(session: Session) -> None:
    """Replace the `get_bind` of a new session, which lasts for one transaction."""
    get_usual_bind = session.get_bind

    @cache
    def own_bind() -> Any:
        return bind_of_a_write(session, get_usual_bind)

    @cache
    def has_table(table: sa.TableClause) -> bool:
        connection = session.connection()
        schemas = connection.get_execution_options().get("schema_translate_map") or {}
        return sa.inspect(connection).has_table(table.name, schemas.get(table.schema, table.schema))

    def as_write(clause: Any, tables: Sequence[sa.TableClause]) -> Any:
        """Return a statement that `get_bind` takes for a write, with all that it may choose a database by."""
        plain_read = sa.text("SELECT 1") if isinstance(clause, sa.TextClause) else sa.select(1)
        if not tables and bind_of_a_write(session, get_usual_bind, None, clause=plain_read) is own_bind():
            return clause  # The flush alone keeps a text off the replica, and its words may name a second database.
        given = clause.get_execution_options() if isinstance(clause, sa.Executable) else {}
        return (tables[0] if tables else sa.Table("any", sa.MetaData())).update().execution_options(**given)

    def is_written_to_own(mapper: Any, clause: Any, tables: Sequence[sa.TableClause], options: dict[str, Any]) -> bool:
        try:
            write = as_write(clause, tables)
            return bind_of_a_write(session, get_usual_bind, mapper, clause=write, **options) is own_bind()
        except Exception:  # This is how a program forbids writes to a model.
            return False

    def get_bind(mapper: Any = None, clause: Any = None, **options: Any) -> Any:
        if mapper is None and clause is None and not options:
            return own_bind()
        usual = get_usual_bind(mapper=mapper, clause=clause, **options)
        if usual is own_bind() or options.get("bind") is not None or getattr(clause, "is_dml", False):
            return usual
        tables = _tables_of(mapper, clause)
        is_own = is_written_to_own(mapper, clause, tables, options) and all(map(has_table, tables))
        return own_bind() if is_own else usual

    session.get_bind = get_bind  # type: ignore[method-assign]


def _tables_of(mapper: Any, clause: Any) -> Sequence[sa.TableClause]:
    parts = visitors.iterate(clause) if mapper is None else sa.inspect(mapper).tables
    return [part for part in parts if isinstance(part, sa.TableClause)]


# The probe says whether a session still has the name (sessions.py).
PROBES: Final = {"`Session._flushing`": lambda: Session()._flushing is False}
