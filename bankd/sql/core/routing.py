"""Decide which database serves a read in an outbox transaction, if the application's router picks another one.

Application code runs in such a transaction as a `begin` block or as a handler. Its reads must not go to a replica. A
replica may lack what the previous handler has committed, so a block would pay the old owner of an item. But reads of an
unrelated second database must keep their route, because the outbox's database lacks those rows. The two cases can look
exactly alike.

With `replicas=`, the application says which is which. Without it, a read goes to the outbox's database if a write of
its model would go there, and its tables exist there. Three kinds of reads keep their route all the same:

- reads of a table that has never had a row in the outbox's database, since a replica could have no row of it either;
- reads from a database with another SQL dialect;
- raw SQL whose database the router chose from the text of the statement.

sqlalchemy/replicas.py applies this rule to SQLAlchemy, and django/replicas.py to Django.
"""

from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final

from bankd.sql.core.background import log

# Finds a table that has never had a row. Being empty now is not enough, because a lagging replica may still have the
# deleted rows. The insert counter is not enough either, because a crash resets statistics. So the query also looks at
# the table's files. TRUNCATE and VACUUM FULL give a table a new file, whose `relfilenode` differs from the `oid`. A
# plain VACUUM can shrink the file to 0 bytes, but leaves a free space map behind.
_UNUSED_IN_POSTGRESQL: Final = """
    SELECT 1 FROM pg_class WHERE oid = to_regclass(:name) AND relkind = 'r' AND NOT relhassubclass
    AND relfilenode = oid AND pg_relation_size(oid) = 0 AND pg_relation_size(oid, 'fsm') = 0
    AND pg_stat_get_tuples_inserted(oid) = 0"""
# SQLite remembers a first row only in `sqlite_sequence`, which exists once any table has AUTOINCREMENT.
_HAS_AUTOINCREMENT: Final = """
    SELECT 1 FROM sqlite_master WHERE type = 'table' AND name = trim(:name, '"') AND instr(upper(sql), ' AUTOINCREMENT')
    AND EXISTS (SELECT 1 FROM sqlite_master WHERE name = 'sqlite_sequence')"""
_HAS_SEQUENCE_ROW: Final = """SELECT 1 FROM sqlite_sequence WHERE name = trim(:name, '"')"""


class Routing:
    """The replicas of one outbox's database. `replicas` is None if the application has not named them."""

    def __init__(self, replicas: Sequence[Any] | None) -> None:
        self.replicas = replicas
        self._has_warned = False

    def warn_once(self) -> None:
        if not self._has_warned:
            self._has_warned = True
            log.warning(
                "a router sends a read of a block or a handler to another database than the outbox's. The outbox must "
                "guess whether that is a replica, and a wrong guess reads wrong rows: give the outbox replicas=[...] "
                "with all replicas of its database, or replicas=[] if it has none"
            )


def checked_replicas(replicas: object, kinds: tuple[type, ...], plural: str) -> list[Any] | None:
    """Return the argument `replicas` as a list. Raises TypeError."""
    if replicas is None:
        return None
    if isinstance(replicas, str) or not isinstance(replicas, Iterable):
        raise TypeError(f"replicas must be a list of {plural}, not {type(replicas).__name__}")
    listed = list(replicas)
    if wrong_types := [replica for replica in listed if not isinstance(replica, kinds)]:
        raise TypeError(f"replicas must be a list of {plural}, not of {type(wrong_types[0]).__name__}")
    return listed


def never_had_a_row(dialect: str, quoted_name: str, finds_row: Callable[[str], bool]) -> bool:
    """Return whether a table provably never had a row. `finds_row` runs a query, with `quoted_name` as `:name`.

    Only False may be cached, because the block itself can add the first row.
    """
    if dialect == "postgresql":
        return finds_row(_UNUSED_IN_POSTGRESQL)
    is_uncounted = finds_row(_HAS_AUTOINCREMENT) and not finds_row(_HAS_SEQUENCE_ROW)
    any_row = f"SELECT :name FROM {quoted_name} LIMIT 1"  # A driver refuses a parameter that the query does not use.
    return is_uncounted and not finds_row(any_row)
