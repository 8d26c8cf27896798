"""Turn the columns of stored blocks (storage/history/columns.py) into Arrow arrays, without an object for each row.

The Parquet export uses this module. Most functions here take the same column of many blocks, and join it into one
array. So the cost of a call into Arrow is shared by tens of thousands of rows.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

import attrs
import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import NDArray

from bankd.core.columns import Column, Kind
from bankd.core.labels import KEY_END, PAIR_END
from bankd.core.velocity import unpack_limits, unpack_use
from bankd.storage.history.columns import Bitmap, Ids, Numbers, RepeatedTexts, Texts
from bankd.storage.history.format import HistoryBlock

Ints = NDArray[np.int64]

TIME: Final = pa.timestamp("us", "UTC")  # Spark and most warehouses read no nanoseconds.
LABELS: Final = pa.map_(pa.string(), pa.string())
_LIMIT: Final = [
    ("direction", pa.string()),
    ("period", pa.string()),
    ("amount", pa.int64()),
    ("count", pa.int64()),
    ("utc_offset_minutes", pa.int64()),
]
_LIMITS: Final = pa.list_(pa.struct(_LIMIT))
_LIMIT_USE: Final = pa.struct([*_LIMIT, ("used_amount", pa.int64()), ("used_count", pa.int64()), ("resets_at", TIME)])
_TYPES: Final[Mapping[Kind, pa.DataType]] = {  # The other kinds are texts.
    Kind.NUMBER: pa.int64(),
    Kind.SIGNED: pa.int64(),
    Kind.TIME: TIME,
    Kind.FLAG: pa.bool_(),
    Kind.DATE: pa.date32(),
    Kind.LABELS: LABELS,
    Kind.LIMITS: _LIMITS,
    Kind.LIMIT_USE: _LIMIT_USE,
}

_UUID_CHARS: Final = 36
# The ranges of hexadecimal digits between a UUID's hyphens.
_UUID_GROUPS: Final = ((0, 8), (8, 12), (12, 16), (16, 20), (20, 32))


def type_of(column: Column) -> pa.DataType:
    return _TYPES.get(column.kind, pa.string())


def numbers(columns: Sequence[Numbers]) -> Ints:
    """Join columns of numbers.

    A column stores its minimum (`least`), and each value's offset from the minimum (`steps`, or None if all values are
    equal). Adding the two modulo 2**64 also restores the negative values of a signed column.
    """
    joined = np.empty(sum(map(len, columns)), np.uint64)
    end = 0
    for column in columns:
        begin, end = end, end + len(column)
        joined[begin:end] = 0 if column.steps is None else np.asarray(column.steps)
        joined[begin:end] += np.uint64(column.least % 2**64)
    return joined.view(np.int64)


def times(nanoseconds: NDArray[Any]) -> pa.Array:
    return pa.array((nanoseconds.view(np.uint64) // 1000).view(np.int64), TIME)


def texts(columns: Sequence[Texts]) -> pa.Array:
    return _strings(numbers([column.sizes for column in columns]), b"".join([column.data for column in columns]))


def ids(columns: Sequence[Ids]) -> pa.Array:
    """Join columns of ids. The UUIDs among them become the texts that the clients sent."""
    text_ids = texts([column.texts for column in columns])
    uuids = _uuids(b"".join([one.uuids for one in columns]))
    if not len(text_ids) or not len(uuids):
        return text_ids if len(text_ids) else uuids
    is_text = np.zeros(len(text_ids) + len(uuids), bool)
    is_text[_join_positions([column.text_places for column in columns], _start_offsets(columns))] = True
    # Restore the row order: find each row's position in an array that has all text ids, followed by all UUIDs.
    positions = np.where(is_text, np.cumsum(is_text), len(text_ids) + np.cumsum(~is_text)) - 1
    return pa.concat_arrays([text_ids, uuids]).take(positions)


def labels(packed: pa.Array) -> pa.Array:
    """Turn packed labels into maps. Each text has one or more key-value pairs, joined as in `core.labels`."""
    pairs = pc.split_pattern(packed, PAIR_END)
    halves = pc.split_pattern(pairs.flatten(), KEY_END)
    return pa.MapArray.from_arrays(pairs.offsets, pc.list_element(halves, 0), pc.list_element(halves, 1))


def spread(values: pa.Array, rows: NDArray[Any], count: int) -> pa.Array:
    """Return an array of length `count` that has `values` at the ascending positions `rows`, and null elsewhere.

    For example, values [a, b] with rows [0, 2] and count 4 give [a, null, b, null].
    """
    if len(rows) == count:
        return values
    value_positions = np.full(count, -1)
    value_positions[rows] = np.arange(len(rows))
    return values.take(pa.array(value_positions, mask=value_positions < 0))


def optional(blocks: Sequence[HistoryBlock], column: Column, starts: Ints, count: int) -> pa.Array:
    """Return an optional column of `count` rows, in which each block begins at its offset in `starts`.

    A block stores such a column sparsely: `places` has the positions of the rows with a value, and `values` their
    values.
    """
    block_numbers = [number for number, block in enumerate(blocks) if column.name in block.optional]
    if not block_numbers:
        return absent(type_of(column), count)
    stored: list[Any] = [blocks[number].optional[column.name] for number in block_numbers]
    rows = _join_positions([sparse.places for sparse in stored], starts[block_numbers])
    values = [sparse.values for sparse in stored]
    if column.kind is Kind.FLAG:
        flags = np.zeros(count, bool)
        flags[rows] = True
        return pa.array(flags)
    return spread(_JOINERS[type(values[0])](values, column.kind), rows, count)


def absent(type_: pa.DataType, count: int) -> pa.Array:
    """Return a column in which no row has a value. A flag is false then."""
    return pa.array(np.zeros(count, bool)) if type_ == pa.bool_() else pa.nulls(count, type_)


def _repeated(columns: Sequence[RepeatedTexts], kind: Kind) -> pa.Array:
    """Join dictionary-encoded columns. Only the distinct texts of each block are parsed."""
    distinct = [column.distinct for column in columns]
    return _parsed(texts(distinct), kind).take(
        _join_positions([column.places for column in columns], _start_offsets(distinct))
    )


def _parsed(packed: pa.Array, kind: Kind) -> pa.Array:
    """Convert stored texts to the Arrow type of their kind of column."""
    match kind:
        case Kind.LABELS:
            return labels(packed)
        case Kind.LIMITS:
            return pa.array([[*map(attrs.asdict, unpack_limits(text))] for text in packed.to_pylist()], _LIMITS)
        case Kind.LIMIT_USE:
            uses = map(unpack_use, packed.to_pylist())
            rows = [(*attrs.astuple(use.limit), use.amount, use.count, use.resets_ns // 1000) for use in uses]
            return pa.array(rows, _LIMIT_USE)
        case _:
            return packed.cast(_TYPES.get(kind, pa.string()))


def _start_offsets(columns: Sequence[Ids | Texts]) -> Ints:
    """Return where each column begins when they are joined."""
    return np.cumsum([0, *map(len, columns[:-1])], dtype=np.int64)


def _join_positions(columns: Sequence[Any], starts: Ints) -> Ints:
    """Join columns of positions, stored as numbers or bitmaps. Each column is shifted by its offset in `starts`."""
    joined = np.concatenate([*map(_set_bits, columns)]) if isinstance(columns[0], Bitmap) else numbers(columns)
    joined += np.repeat(starts, [*map(len, columns)])
    return joined


def _set_bits(bitmap: Bitmap) -> Ints:
    """Return the positions of the 1 bits, lowest first. For example, 0b1010 gives [1, 3]."""
    data = bitmap.bits.to_bytes((bitmap.bits.bit_length() + 7) // 8, "little")
    return np.flatnonzero(np.unpackbits(np.frombuffer(data, np.uint8), bitorder="little")).astype(np.int64)


def _uuids(data: bytes) -> pa.Array:
    """Format concatenated 16-byte UUIDs as texts with hyphens."""
    digits = np.frombuffer(data.hex().encode(), np.uint8).reshape(-1, 32)
    # Start with only hyphens. Then copy in each group of digits, shifted right by the hyphens before that group.
    letters = np.full((len(digits), _UUID_CHARS), ord("-"), np.uint8)
    for dashes, (begin, end) in enumerate(_UUID_GROUPS):
        letters[:, begin + dashes : end + dashes] = digits[:, begin:end]
    return _strings(np.full(len(digits), _UUID_CHARS), letters.tobytes())


def _strings(sizes: Ints, data: bytes) -> pa.Array:
    """Make a string array from concatenated UTF-8 texts and the byte length of each."""
    offsets = np.zeros(len(sizes) + 1, np.int32)
    np.cumsum(sizes, out=offsets[1:])
    return pa.StringArray.from_buffers(len(sizes), pa.py_buffer(offsets), pa.py_buffer(data))


# The function that joins the values of an optional column, by the class in which blocks store them.
_JOINERS: Final[Mapping[type, Callable[[Any, Kind], pa.Array]]] = {
    Numbers: lambda columns, kind: times(numbers(columns)) if kind is Kind.TIME else pa.array(numbers(columns)),
    Texts: lambda columns, _: texts(columns),
    Ids: lambda columns, _: ids(columns),
    RepeatedTexts: _repeated,
}
