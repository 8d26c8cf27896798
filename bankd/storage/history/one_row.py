"""Decode one row of a block, without an object for each column. This module does no I/O.

A customer's rows are each in another block. This fast path takes half the time of `decode_block` and `transfer`. It
reads only a row that took effect, and leaves all else to these two: also to say what is wrong with a block.

columns.py describes the bytes. Each function here gets the offset of a column, and also returns that of the next one.
"""

import struct
import sys
from bisect import bisect_left
from collections.abc import Callable
from typing import Any, Final

from bankd.core.columns import FIXED, NUMBERED, Kind
from bankd.core.ledger.commands import TransferRecord
from bankd.core.ledger.filed import FiledTransfer
from bankd.storage.history.columns import BYTES, CODES, NEGATIVE, NUMBERS, UUID_BYTES, sum_of, uuid_text
from bankd.types import AccountId, Reason

_HEAD_BYTES: Final = NUMBERS.size
_SIZE_BYTES: Final = BYTES.size
_STEPS: Final = {width: struct.Struct(f"<{code}") for width, code in CODES.items()}
_NO_ID: Final = AccountId("")
_OK, _OK_NUMBER = Reason.OK, int(Reason.OK)
_COMMITTED: Final = Reason.OK.status

# Returns the value at a place of a column. If the place is None, it only skips the column.
Read = Callable[[bytes, int, int | None], tuple[Any, int]]


def decode_row(row: int, data: bytes, first_row: int) -> FiledTransfer | None:
    """Return what `decode_block(data, first_row).transfer(row)` does, or None if only that can tell."""
    try:
        return _row(data, row, row - first_row) if sys.byteorder == "little" else None
    except (struct.error, LookupError, TypeError, ValueError):
        return None


def _row(data: bytes, row: int, place: int) -> FiledTransfer | None:
    runs, _, at = _find(data, 0, row + 1)
    index, at = _number(data, at, runs - 1)
    time_ns, at = _number(data, at, runs - 1)
    tx_id, at = _id(data, at, place)
    source, at = _number(data, at, place)
    target, at = _number(data, at, place)
    amount, at = _number(data, at, place)
    reason, at = _number(data, at, place)
    if reason != _OK_NUMBER:
        return None
    _, at = _number(data, at, None)  # what was available to refused rows
    _, at = _text(data, at, None)  # their unknown accounts
    values, at = _optional(data, at, place)
    record = TransferRecord(tx_id, _NO_ID, _NO_ID, amount, _COMMITTED, index, time_ns, None, values, reason=_OK)
    return FiledTransfer(source, target, record) if at == len(data) else None


def _optional(data: bytes, at: int, place: int) -> tuple[dict[str, Any], int]:
    values = {}
    for name, read in _FIXED:
        before, has_value, at = _find(data, at, place)
        value, at = read(data, at, before if has_value else None)
        if has_value:
            values[name] = value
    if at == len(data):
        return values, at
    numbers_at, bit = at, 1 << place
    _, at = _number(data, numbers_at, None)
    for column in range(NUMBERS.unpack_from(data, numbers_at)[0]):
        name, read = _NUMBERED[_number(data, numbers_at, column)[0]]
        values_at = at + _SIZE_BYTES + BYTES.unpack_from(data, at)[0]
        rows = int.from_bytes(data[at + _SIZE_BYTES : values_at], "little")
        if rows & bit:
            values[name], at = read(data, values_at, (rows & (bit - 1)).bit_count())
        else:
            _, at = read(data, values_at, None)
    return values, at


def _number(data: bytes, at: int, place: int | None) -> tuple[Any, int]:
    count, width, value = NUMBERS.unpack_from(data, at)
    if width >= NEGATIVE:
        width, value = width - NEGATIVE, -value
    if width and place is not None:
        value += _STEPS[width].unpack_from(data, at + _HEAD_BYTES + place * width)[0]
    return value, at + _HEAD_BYTES + count * width


def _find(data: bytes, at: int, value: int) -> tuple[int, bool, int]:
    """Return how many numbers of a sorted column are less than this one, and whether the column has it."""
    count, width, least = NUMBERS.unpack_from(data, at)
    end = at + _HEAD_BYTES + count * width
    if not width:
        return count if least < value else 0, count > 0 and least == value, end
    steps = memoryview(data)[at + _HEAD_BYTES : end].cast(CODES[width])
    place = bisect_left(steps, value - least)
    return place, place < count and steps[place] == value - least, end


def _text(data: bytes, at: int, place: int | None) -> tuple[Any, int]:
    count, width, size = NUMBERS.unpack_from(data, at)
    sizes_end = at + _HEAD_BYTES + count * width
    end = sizes_end + _SIZE_BYTES + BYTES.unpack_from(data, sizes_end)[0]
    if place is None:
        return None, end
    begin = sizes_end + _SIZE_BYTES + place * size
    if width:
        steps = memoryview(data)[at + _HEAD_BYTES : sizes_end].cast(CODES[width])
        begin, size = begin + sum_of(steps[:place]), size + steps[place]
    return data[begin : begin + size].decode(), end


def _id(data: bytes, at: int, place: int | None) -> tuple[Any, int]:
    texts_before, is_text, at = _find(data, at, -1 if place is None else place)
    value, at = _text(data, at, texts_before if is_text else None)
    if place is not None and not is_text:
        value = uuid_text(data, at + _SIZE_BYTES + (place - texts_before) * UUID_BYTES)
    return value, at + _SIZE_BYTES + BYTES.unpack_from(data, at)[0]


def _repeated(data: bytes, at: int, place: int | None) -> tuple[Any, int]:
    _, places_at = _text(data, at, None)
    distinct_place, end = _number(data, places_at, place)
    return None if place is None else _text(data, at, distinct_place)[0], end


_BY_KIND: Final[dict[Kind, Read]] = {Kind.FLAG: lambda data, at, place: (True, at), Kind.ID: _id}
_FIXED: Final = [(column.name, _BY_KIND.get(column.kind, _text)) for column in FIXED]
_NUMBERED: Final = {
    number: (column.name, _BY_KIND.get(column.kind, _number if column.kind.is_number else _repeated))
    for number, column in NUMBERED.items()
}
