"""Validate the arguments that an application passes to the outbox, before any of them reaches the database.

An entry's *data* is stored as JSON, and passed to the application's handler with the outcome.
"""

from collections.abc import Collection
from typing import Final

from bankd.client.toolkit.arguments import text
from bankd.core.ledger.validation import ids_well_formed, refuse
from bankd.errors import InvalidArgument
from bankd.sql.core.database import to_json
from bankd.types import ID_BYTES_MAX

KEYS_MAX: Final = 100  # for one entry, because each key costs three SQL statements
DATA_BYTES_MAX: Final = 65_536  # for one entry, because a worker reads a whole batch of entries into memory


def identifier(name: str, value: object) -> str:
    """Return an id, a key or a name. All follow the bank's rule for ids. Raises TypeError or InvalidArgument."""
    checked = text(name, value)
    if not ids_well_formed((checked,)):
        message = f"{name} must be 1 to {ID_BYTES_MAX} bytes of UTF-8 without control characters"
        raise InvalidArgument(refuse("ENTRY_INVALID", message, limit=str(ID_BYTES_MAX)))
    return checked


def key_set(keys: Collection[object]) -> frozenset[str]:
    if len(keys) > KEYS_MAX:
        message = f"an entry has at most {KEYS_MAX} keys, not {len(keys)}"
        raise InvalidArgument(refuse("ENTRY_INVALID", message, limit=str(KEYS_MAX)))
    return frozenset(identifier("key", key) for key in keys)


def data_json(data: object) -> str:
    try:
        stored = to_json(data)
    except TypeError as error:
        raise TypeError(
            f"data must be made of JSON's types: {error} (pass a UUID, Decimal or date as str(value))"
        ) from None
    except (ValueError, RecursionError) as error:
        raise InvalidArgument(refuse("ENTRY_INVALID", f"data cannot be stored as JSON: {error}")) from None
    if len(stored) > DATA_BYTES_MAX:
        message = f"data has {len(stored)} bytes as JSON, and the limit is {DATA_BYTES_MAX} (pass the id of a row)"
        raise InvalidArgument(refuse("ENTRY_INVALID", message, limit=str(DATA_BYTES_MAX)))
    return stored
