"""The largest block of rows, which snapshots and history files must both hold."""

from array import array

from bankd.core.columns import STORED, Kind
from bankd.core.ledger.state.blocks import ROWS_MAX, TransferRows
from bankd.types import BALANCE_MAX, BALANCE_MIN, ID_BYTES_MAX, LABELS_MAX, NO_END, SPEND_UNTIL_MIN, Reason


def largest_rows():
    """Return rows that each have the longest value in every column, and no text twice. No valid row has them all."""
    rows = range(ROWS_MAX)
    ids = [_text(row, ID_BYTES_MAX) for row in rows]
    extremes = array("q", [BALANCE_MIN, BALANCE_MAX] * (ROWS_MAX // 2))
    return TransferRows(
        ids=ids,
        sources=array("I", [0] * ROWS_MAX),
        targets=array("I", [0] * ROWS_MAX),
        amounts=array("q", [1, BALANCE_MAX] * (ROWS_MAX // 2)),
        statuses=bytes([Reason.CHECK_FAILED.number] * ROWS_MAX),
        available=extremes,
        unknown_pairs=list(zip(ids, ids, strict=True)),
        optional={name: {row: _value(column, row) for row in rows} for name, column in STORED.items()},
    )


def _value(column, row):
    match column.kind:
        case Kind.FLAG:
            return True
        case Kind.NUMBER:
            return column.limit if row else 0
        case Kind.SIGNED:
            return BALANCE_MIN if row else BALANCE_MAX
        case Kind.TIME:
            return NO_END if row else SPEND_UNTIL_MIN
        case Kind.DATE:
            return f"{2000 + row}-01-01"
        case Kind.LABELS:
            return _text(row, column.limit + 2 * LABELS_MAX)  # with the separators
    return _text(row, column.limit)


def _text(row, size):
    return str(row).ljust(size, "x")
