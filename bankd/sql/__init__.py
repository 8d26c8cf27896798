"""Keep a SQL database and the bank consistent (docs/guide/database.md).

An *outbox* makes the payments that the database has committed to. A *mirror* copies balances and transfers into the
database. Their classes are in `bankd.sql.sqlalchemy` and `bankd.sql.django`.

- An *entry* is one payment in the outbox: a row that the application adds in its own database transaction.
- A *handler* is the application's callback for an entry's outcome. Its changes commit together with that outcome.
- Entries that share a *key*, such as the id of an item, are sent in order.
- A *`begin` block* is the body of `with outbox.begin(key)`: a database transaction that holds the locks of its keys.
"""

from bankd.sql import calls
from bankd.sql.core.results import Findings, Pending, Repair, RepairStep

__all__ = ["Findings", "Pending", "Repair", "RepairStep", "calls"]
