"""The table of columns, which describes each field of a transfer once.

Every row has the REQUIRED columns. The ledger's rules are written in their terms, and it stores them in arrays.

Few rows have a value in an OPTIONAL column. The code that validates, stores, compares, hashes, encodes and prints such
values loops over this table, and does not name a column. The values travel in a mapping from the name of a column,
which leaves out the columns without a value. So a plain transfer carries an empty mapping, however long the table is.

The .proto files, the signatures of the Python client and the flags of bankctl are written by hand, and
tests/core/test_columns.py compares them with this table. docs/development.md has the recipe for a new field.

The table is a stored format, because digests, snapshots and history files follow from it. A released line never
changes, and a new line comes last.
"""

from collections.abc import Mapping, Sequence
from enum import Enum
from itertools import compress
from typing import Any, Final

import attrs

from bankd.types import BALANCE_MAX, ID_BYTES_MAX, MEMO_BYTES_MAX, REFERENCE_BYTES_MAX


class Kind(Enum):
    TEXT = "text"  # UTF-8 without control characters, of at most `limit` bytes
    ID = "id"  # a text that is often a UUID, which history files store in 16 bytes
    NUMBER = "number"  # an integer from 0 to `limit`


@attrs.frozen(eq=False)
class Column:
    """One field of a transfer."""

    number: int  # of its field in SubmitTransfersRequest
    name: str  # in messages about one transfer, in JSON and CSV, and in an id conflict
    plural: str  # in SubmitTransfersRequest and in snapshots
    kind: Kind
    limit: int
    since: int  # the cluster version that brought it
    compared: bool = True  # a retry with another value is an id conflict (K3)
    searched: bool = False  # the `text` of ListTransfers looks into it
    # What an error calls one value. Snapshots list the rows that have one in the field `<noun>_rows`.
    noun: str = attrs.Factory(lambda own: own.name, takes_self=True)
    # What precedes the values in the state digest, so that equal values in different columns give different digests.
    digest_label: bytes = attrs.Factory(lambda own: own.plural.encode(), takes_self=True)

    @property
    def empty(self) -> Any:
        """What a row has in an optional column if it has no value there."""
        return 0 if self.kind is Kind.NUMBER else ""


REQUIRED: Final = (
    Column(1, "client_tx_id", "client_tx_ids", Kind.ID, ID_BYTES_MAX, since=1),
    Column(2, "from", "sources", Kind.ID, ID_BYTES_MAX, since=1),
    Column(3, "to", "targets", Kind.ID, ID_BYTES_MAX, since=1),
    Column(4, "amount", "amounts", Kind.NUMBER, BALANCE_MAX, since=1),
)
OPTIONAL: Final = (
    Column(5, "memo", "memos", Kind.TEXT, MEMO_BYTES_MAX, since=2, searched=True, digest_label=b""),
    Column(6, "reference", "references", Kind.TEXT, REFERENCE_BYTES_MAX, since=4, searched=True),
    Column(7, "reverses", "reverses", Kind.ID, ID_BYTES_MAX, since=4, noun="reversal"),
)

BY_NAME: Final[Mapping[str, Column]] = {column.name: column for column in OPTIONAL}
SEARCHED: Final = tuple(column.name for column in OPTIONAL if column.searched)

Values = Mapping[str, Any]  # the optional values of one row, by name; none of them is empty
ValueColumns = Mapping[str, Sequence[Any]]  # the same for a batch: each column has a value or `empty` for every row
NO_VALUES: Final[Values] = {}


def values_of(holder: object) -> Values:
    """Return the optional values of an object that has them as attributes, such as a message. It may lack some."""
    return {name: value for name in BY_NAME if (value := getattr(holder, name, None))}


def to_columns(rows: Sequence[Values]) -> ValueColumns:
    """Return the columns in which at least one of these rows has a value."""
    if not any(rows):
        return NO_VALUES
    empties = {column.name: column.empty for column in OPTIONAL if any(column.name in row for row in rows)}
    return {name: [row.get(name, empty) for row in rows] for name, empty in empties.items()}


def by_row(columns: ValueColumns) -> dict[str, dict[int, Any]]:
    """Return the values of each column by row, as they are recorded: without the empty ones."""
    return {name: dict(compress(enumerate(column), column)) for name, column in columns.items() if any(column)}


def needed_version(optional: Values | ValueColumns) -> int:
    """Return the first cluster version that has all these columns."""
    return max([BY_NAME[name].since for name in optional]) if optional else REQUIRED[0].since
