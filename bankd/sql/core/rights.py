"""Say which GRANT a role of PostgreSQL lacks. The database's own error names the table, but not the privilege."""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from bankd.sql.core.database import code_of, driver_error

INSUFFICIENT_PRIVILEGE: Final = "42501"  # the SQLSTATE

# The server may speak any language. Row-level security has the same SQLSTATE, but quotes the name, and no GRANT helps.
_OWN_RELATION: Final = re.compile(r"(?<![^ ])(?<!« )bankd_[a-z_]+")
_ANY_RELATION: Final = re.compile(r"permission denied for (table|view|sequence) (\w+)$", re.MULTILINE)


@contextmanager
def advising_grant(sql: str) -> Iterator[None]:
    """Add the GRANT to the error of one of our statements. The error keeps its class, which callers catch."""
    try:
        yield
    except Exception as error:
        if code_of(error) == INSUFFICIENT_PRIVILEGE and (denied := _OWN_RELATION.search(str(driver_error(error)))):
            grant = vars(error)["bankd_grant"] = _grant_for(sql, denied[0])
            error.args = (f"{error.args[0].rstrip()} (run {grant})", *error.args[1:])
        raise


def advised_grant(error: BaseException) -> str:
    """Return the GRANT that `advising_grant` has added to an error, or ""."""
    return getattr(error, "bankd_grant", "")


def describe_denial(error: BaseException) -> str:
    """Describe an error with INSUFFICIENT_PRIVILEGE. Of a handler's statement, only the table is known."""
    if grant := advised_grant(error):
        return f"a missing privilege (run {grant})"
    if denied := _ANY_RELATION.search(str(driver_error(error))):
        return f"a missing privilege on the {denied[1]} {denied[2]} (run GRANT <privilege> ON {denied[2]} TO <role>)"
    return "a missing privilege or a row-level security policy (see the log of PostgreSQL)"


def _grant_for(sql: str, relation: str) -> str:
    """Return the GRANT that allows what a statement does with a table or a sequence."""
    if relation.endswith("_seq"):
        return f"GRANT USAGE ON SEQUENCE {relation} TO <role>"
    privileges = ["SELECT"]  # WHERE, RETURNING and ON CONFLICT need it in a write, too.
    if re.search(rf"\b(INSERT INTO|UPDATE|DELETE FROM) {relation}\b", sql):
        privileges += [verb for verb in ("INSERT", "UPDATE", "DELETE") if verb in sql]
    return f"GRANT {', '.join(privileges)} ON {relation} TO <role>"
