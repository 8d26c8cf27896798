"""Keep a SQL database and the bank consistent (docs/guide/database.md).

An outbox makes the payments that the database has committed to. A mirror copies balances and transfers into the
database. Their classes are in `bankd.sql.sqlalchemy` and `bankd.sql.django`.
"""

from bankd.sql import calls
from bankd.sql.core.results import Findings, Pending, Repair, RepairStep

__all__ = ["Findings", "Pending", "Repair", "RepairStep", "calls"]
