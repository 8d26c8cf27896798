"""The table of columns, which describes each field of a row of the history once.

Every row has the REQUIRED columns. The ledger's rules use these columns by name, and the ledger stores them in arrays.

Few rows have a value in an OPTIONAL column. The code that validates, stores, compares, hashes, encodes and prints such
values loops over this table, and does not name a column. The values travel in a mapping from the name of a column,
which leaves out the columns without a value. So a plain transfer carries an empty mapping, however long the table is.

A batch of transfers has only the REQUIRED and OPTIONAL columns. The legs of transactions have the columns OF_LEGS, too,
which are stored in the same way. In those columns 0 can be a real value, such as a floor of 0. So a row has a value
exactly if its mapping has the column's name.

The .proto files, the signatures of the Python client and the flags of bankctl are written by hand, and
tests/core/test_columns.py compares them with this table. docs/internals/development.md has the recipe for a new field.

The table is a stored format, because digests, snapshots and history files follow from it. A released column never
changes, and a new column is added at the end.

See docs/reference/rules.md for K3 and K63.
"""

from collections.abc import Mapping, Sequence
from enum import Enum
from itertools import chain, compress
from typing import Any, Final

import attrs

from bankd.core.velocity import TEXT_BYTES_MAX
from bankd.types import (
    BALANCE_MAX,
    CURRENCY_BYTES_MAX,
    EXPIRES_IN_MS_MAX,
    EXPONENT_MAX,
    ID_BYTES_MAX,
    LABELS_BYTES_MAX,
    LEGS_MAX,
    MEMO_BYTES_MAX,
    REFERENCE_BYTES_MAX,
)


class Kind(Enum):
    TEXT = "text"  # UTF-8 without control characters, of at most `limit` bytes
    ID = "id"  # a text that is often a UUID, which history files store in 16 bytes
    NUMBER = "number"  # an integer from 0 to `limit`
    SIGNED = "signed"  # a signed 64-bit integer
    TIME = "time"  # nanoseconds since 1970 UTC, or NO_END
    FLAG = "flag"  # true, which may be stored as 1; a row in which it is false has no value
    CODE = "code"  # the code of a currency
    DATE = "date"  # a text such as 2026-11-30
    LABELS = "labels"  # a text that `core.labels` has packed
    STATE = "state"  # the text of an AccountState
    ROW_KIND = "row kind"  # the text of a LegKind
    LIMITS = "limits"  # velocity limits, as a text that `core.velocity` has packed
    LIMIT_USE = "limit use"  # one limit and its use, packed like LIMITS

    @property
    def is_number(self) -> bool:
        """Whether values are integers. Otherwise they are texts."""
        return self in (Kind.NUMBER, Kind.SIGNED, Kind.TIME, Kind.FLAG)


@attrs.frozen(eq=False)
class Column:
    """One field of a row."""

    number: int  # the column's number in history files and snapshots, and its field number in SubmitTransfersRequest
    name: str  # in messages about one transfer, in JSON and CSV, and in an id conflict
    plural: str  # in SubmitTransfersRequest and in snapshots
    kind: Kind
    limit: int  # the greatest value of a number, or the most bytes of a text
    since: int  # the cluster version that introduced the column
    compared: bool = True  # a retry with another value is an id conflict (K3)
    searched: bool = False  # ListTransfers searches this column for its `text`
    repeats: bool = False  # many rows have equal values, so they share them in memory
    # What an error calls one value. Snapshots list the rows that have one in the field `<noun>_rows`.
    noun: str = attrs.Factory(lambda own: own.name, takes_self=True)
    # What precedes the values in the state digest, so that equal values in different columns give different digests.
    digest_label: bytes = attrs.Factory(lambda own: own.plural.encode(), takes_self=True)

    @property
    def empty(self) -> Any:
        """What a row has in an optional column if it has no value there."""
        return 0 if self.kind.is_number else ""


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
    # A row stores no value for the default currency, even if the request named it by its code.
    Column(8, "currency", "currencies", Kind.CODE, CURRENCY_BYTES_MAX, since=7, repeats=True),
)


def _of_legs(
    number: int, name: str, kind: Kind, limit: int = BALANCE_MAX, *, compared: bool = True, since: int = 7
) -> Column:
    repeats = not kind.is_number and kind is not Kind.ID
    return Column(number, name, name, kind, limit, since, compared=compared, repeats=repeats)


# proto/ledger.proto says what most of them mean.
OF_LEGS: Final = (
    _of_legs(9, "kind", Kind.ROW_KIND, 16),  # a transfer has no value
    _of_legs(10, "leg", Kind.NUMBER, LEGS_MAX),  # its number in the transaction, from 1
    _of_legs(11, "legs", Kind.NUMBER, LEGS_MAX),  # how many legs the transaction has
    _of_legs(12, "value_date", Kind.DATE, 10),
    _of_legs(13, "labels", Kind.LABELS, LABELS_BYTES_MAX),
    _of_legs(14, "caller", Kind.TEXT, ID_BYTES_MAX, compared=False),  # a node adds it, also to a batch of transfers
    _of_legs(15, "asked", Kind.NUMBER, compared=False),  # the requested amount, with which a retry is compared
    _of_legs(16, "up_to", Kind.FLAG, 1),
    _of_legs(17, "sweep", Kind.FLAG, 1),
    _of_legs(18, "force", Kind.FLAG, 1),
    _of_legs(19, "floor", Kind.SIGNED),
    _of_legs(20, "ceiling", Kind.SIGNED),
    _of_legs(21, "state", Kind.STATE, 16),
    _of_legs(22, "account_labels", Kind.LABELS, LABELS_BYTES_MAX),
    _of_legs(23, "exist_ok", Kind.FLAG, 1),
    _of_legs(24, "balance_min", Kind.SIGNED),
    _of_legs(25, "balance_max", Kind.SIGNED),
    _of_legs(26, "available_min", Kind.SIGNED),
    _of_legs(27, "available_max", Kind.SIGNED),
    _of_legs(28, "exponent", Kind.NUMBER, EXPONENT_MAX),
    _of_legs(29, "is_default", Kind.FLAG, 1),
    # Set if the row was refused for an unknown account, and its other account had been opened by an earlier leg of the
    # same transaction. That opening was undone, so the account has no number. 1 means the source, and 2 the target.
    _of_legs(30, "undone", Kind.NUMBER, 2, compared=False),
    _of_legs(31, "hold", Kind.ID, ID_BYTES_MAX, since=8),
    _of_legs(32, "held", Kind.NUMBER, compared=False, since=8),  # what the hold still reserves after this row
    _of_legs(33, "released", Kind.NUMBER, compared=False, since=8),
    _of_legs(34, "rest", Kind.FLAG, 1, since=8),
    _of_legs(35, "keep_open", Kind.FLAG, 1, since=8),
    _of_legs(36, "expires_in_ms", Kind.NUMBER, EXPIRES_IN_MS_MAX, since=8),
    _of_legs(37, "never_expires", Kind.FLAG, 1, since=8),
    _of_legs(38, "velocity", Kind.LIMITS, TEXT_BYTES_MAX, since=8),
    # The velocity limit that refused the row. Rows of a batch of transfers can have it, too.
    _of_legs(39, "exceeded", Kind.LIMIT_USE, TEXT_BYTES_MAX, compared=False, since=8),
    _of_legs(40, "last_day", Kind.DATE, 10, since=9),
    _of_legs(41, "continues", Kind.FLAG, 1, since=10),
    _of_legs(42, "spend_until", Kind.TIME, since=10),
    _of_legs(43, "to_ceiling", Kind.FLAG, 1, since=11),
    # `at_most` is never negative. It is SIGNED because an audit seal (books/seal) would drop a 0 in a NUMBER column.
    _of_legs(44, "at_most", Kind.SIGNED, since=11),
    # What a refused waterfall (one source, several targets) could not pay to any target. Without it, its last row would
    # look like that of a refused payment from several sources.
    _of_legs(45, "left_over", Kind.NUMBER, compared=False, since=11),
    _of_legs(46, "beyond_hold", Kind.FLAG, 1, since=12),
    _of_legs(47, "beyond", Kind.NUMBER, compared=False, since=12),  # the part of a capture that its hold did not cover
    # It replaces `hold` in a capture with `beyond_hold` that took nothing from a hold. Indexes and readers follow only
    # `hold`, so such a row cannot be attached to the hold of another tenant (K63).
    _of_legs(48, "named_hold", Kind.ID, ID_BYTES_MAX, since=12),
)
STORED: Final[Mapping[str, Column]] = {column.name: column for column in (*OPTIONAL, *OF_LEGS)}
# Snapshots and history files have a fixed place for each of the first three OPTIONAL columns. They store the other
# STORED columns by number, and only where a row has a value.
FIXED: Final = OPTIONAL[:3]
NUMBERED: Final[Mapping[int, Column]] = {column.number: column for column in STORED.values() if column not in FIXED}

BY_NAME: Final[Mapping[str, Column]] = {column.name: column for column in OPTIONAL}
# The values of a whole transaction. Each of its legs inherits them, and may have its own but for the labels.
NOTES: Final = ("memo", "reference", "value_date", "labels")
SEARCHED: Final = tuple(column.name for column in OPTIONAL if column.searched)

Values = Mapping[str, Any]  # the optional values of one row, by name; no text is empty
ValueColumns = Mapping[str, Sequence[Any]]  # the same for a batch: each column has a value or `empty` for every row
NO_VALUES: Final[Values] = {}


def values_of(holder: object) -> Values:
    """Return the optional values of an object that has them as attributes, such as a message. It may lack some."""
    return {name: value for name in BY_NAME if (value := getattr(holder, name, None))}


def to_columns(rows: Sequence[Values]) -> ValueColumns:
    """Return the columns in which at least one of these rows has a value."""
    if not any(rows):
        return NO_VALUES
    names = set(chain(*rows))
    empties = {name: column.empty for name, column in STORED.items() if name in names}
    return {name: [row.get(name, empty) for row in rows] for name, empty in empties.items()}


def row_of(columns: ValueColumns, row: int) -> Values:
    """Return the values that one row has in these columns."""
    return {name: column[row] for name, column in columns.items() if column[row]}


def by_row(columns: ValueColumns) -> dict[str, dict[int, Any]]:
    """Return the values of each column by row, as they are recorded: without the empty ones."""
    return {name: dict(compress(enumerate(column), column)) for name, column in columns.items() if any(column)}
