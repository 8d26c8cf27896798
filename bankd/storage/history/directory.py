"""Encode and decode the head, the directory and the footer of a history file, which say where its extents are.

The *extents* of a file are its blocks and its pages. The directory has the size, checksum and search keys of each
extent. format.py describes the whole file. This module does no I/O.
"""

from array import array
from collections.abc import Collection, Mapping, Sequence
from struct import Struct
from typing import Final

import attrs
from fastcrc.crc32 import iscsi as crc32c

from bankd.core.days import day_number
from bankd.core.ledger.spilled import RowKind
from bankd.core.ledger.state.blocks import ROWS_MAX
from bankd.storage.history.columns import ColumnReader, Numbers, encode_numbers

FORMATS: Final = (1, 2)  # a new format needs a new cluster version, because all nodes must write the same files
MAGICS: Final[Mapping[RowKind, bytes]] = {RowKind.TRANSFERS: b"BANKHIS\n", RowKind.REQUESTS: b"BANKREQ\n"}
BLOCK_BYTES_MAX: Final = 1792 << 10  # a block with the longest values in all columns has 1.6 MB
DIRECTORY_BYTES_MAX: Final = 1 << 20  # the directory of a file with 262,144 transfers takes 40 KB
EXTENTS_MAX: Final = 1 << 14  # 262,144 transfers have 512 blocks and as many pages
_END_MAGIC: Final = b"HISTEND\n"
_HEAD: Final = Struct("<8sIIQ")  # magic, format, number of rows, first row
_FOOTER: Final = Struct("<II8s")  # size of the directory, CRC32C of head and directory, magic
HEAD_BYTES: Final = _HEAD.size
FOOTER_BYTES: Final = _FOOTER.size


@attrs.frozen(eq=False)
class Extents:
    """The offsets and checksums of the blocks, or of the pages of the table.

    For a block, `keys` and `second_keys` have the log index and the time of its first row. For a page, they have the
    account and the row of its first entry.
    """

    begins: Sequence[int]  # the offset of each extent, followed by the end of the last one
    crcs: Sequence[int]
    keys: Sequence[int]
    second_keys: Sequence[int]

    def __len__(self) -> int:
        return len(self.crcs)


@attrs.define(eq=False)
class ExtentsBuilder:
    """Collects the fields of `Extents` while a file is written."""

    sizes: list[int] = attrs.field(factory=list)
    crcs: list[int] = attrs.field(factory=list)
    keys: list[int] = attrs.field(factory=list)
    second_keys: list[int] = attrs.field(factory=list)

    def add(self, data: bytes, key: int, second_key: int) -> None:
        self.sizes.append(len(data))
        self.crcs.append(crc32c(data))
        self.keys.append(key)
        self.second_keys.append(second_key)

    def encode(self) -> bytes:
        return b"".join(map(encode_numbers, (self.sizes, self.crcs, self.keys, self.second_keys)))


@attrs.frozen(eq=False)
class ValueDates:
    """The earliest and the latest value date of each block, as in 20261130. Both are 0 if no row of it has one."""

    earliest: Numbers
    latest: Numbers
    _first: int = attrs.field(init=False)  # `_first` and `_last` are the bounds for the whole file.
    _last: int = attrs.field(init=False)

    @_first.default
    def _find_first(self) -> int:
        return min(filter(None, self.earliest.values()), default=0)

    @_last.default
    def _find_last(self) -> int:
        return max(self.latest.values(), default=0)

    def may_have(self, days: range) -> bool:
        """Whether a row of the file may have one of these value dates."""
        return 0 < self._first < days.stop and self._last >= days.start

    def block_may_have(self, block: int, days: range) -> bool:
        return 0 < self.earliest[block] < days.stop and self.latest[block] >= days.start


@attrs.define(eq=False)
class ValueDatesBuilder:
    _earliest: list[int] = attrs.field(factory=list)
    _latest: list[int] = attrs.field(factory=list)

    def add(self, dates: Collection[str]) -> None:
        """Add the value dates of the next block."""
        self._earliest.append(day_number(min(dates, default="")))
        self._latest.append(day_number(max(dates, default="")))

    def encode(self) -> bytes:
        return encode_numbers(self._earliest) + encode_numbers(self._latest)


@attrs.frozen(eq=False)
class Directory:
    """The decoded head and directory of a file, which holds `rows` rows from `first_row` on."""

    kind: RowKind
    format: int
    first_row: int
    rows: int
    blocks: Extents
    pages: Extents
    value_dates: ValueDates


def encode_head(kind: RowKind, format_: int, first_row: int, rows: int) -> bytes:
    return _HEAD.pack(MAGICS[kind], format_, rows, first_row)


def encode_end(head: bytes, blocks: ExtentsBuilder, pages: ExtentsBuilder, value_dates: ValueDatesBuilder) -> bytes:
    """Return the directory and the footer."""
    _, format_, _, _ = _HEAD.unpack(head)
    directory = blocks.encode() + pages.encode() + (value_dates.encode() if format_ > 1 else b"")
    return directory + _FOOTER.pack(len(directory), crc32c(directory, crc32c(head)), _END_MAGIC)


def directory_bytes(footer: bytes) -> int | None:
    """Return the size of the directory before this footer, or None if it is not the footer of a history file."""
    if len(footer) != FOOTER_BYTES:
        return None
    size, _, magic = _FOOTER.unpack(footer)
    return int(size) if magic == _END_MAGIC and size <= DIRECTORY_BYTES_MAX else None


def decode_directory(head: bytes, directory: bytes, footer: bytes, size_bytes: int) -> Directory:
    """Return what a file of `size_bytes` holds, and where.

    Raises ValueError if the file is damaged or has an unknown format. The message says what was expected instead.
    """
    _, crc, _ = _FOOTER.unpack(footer)
    if len(head) != HEAD_BYTES or crc32c(directory, crc32c(head)) != crc:
        raise ValueError("a directory with a right checksum")
    magic, format_, rows, first_row = _HEAD.unpack(head)
    kind = next((kind for kind in RowKind if MAGICS[kind] == magic), None)
    if kind is None or format_ not in FORMATS:
        raise ValueError(f"a history file of a format up to {max(FORMATS)}, not {format_}")
    reader = ColumnReader(directory, EXTENTS_MAX)
    blocks = _extents(reader, HEAD_BYTES)
    pages = _extents(reader, blocks.begins[-1])
    if format_ > 1:
        dates = ValueDates(earliest=reader.numbers(), latest=reader.numbers())
    else:  # Format 1 has no value dates.
        zeros = Numbers(count=len(blocks), least=0, steps=None)
        dates = ValueDates(earliest=zeros, latest=zeros)
    reader.end()
    if not len(blocks) == len(dates.earliest) == len(dates.latest):
        raise ValueError("a directory with the value dates of each block")
    expected_bytes = pages.begins[-1] + len(directory) + FOOTER_BYTES
    expected_blocks = (rows + ROWS_MAX - 1) // ROWS_MAX
    if size_bytes != expected_bytes or len(blocks) != expected_blocks:
        raise ValueError("a directory that fits its file")
    return Directory(kind, format_, first_row, rows, blocks, pages, dates)


def _extents(reader: ColumnReader, begin: int) -> Extents:
    """Decode the directory's columns for the blocks or the pages. The first of them is at the file offset `begin`."""
    sizes, crcs, keys, second_keys = (reader.numbers().values() for _ in range(4))
    if not len(sizes) == len(crcs) == len(keys) == len(second_keys):
        raise ValueError("a directory whose columns are equally long")
    if sizes and max(sizes) > BLOCK_BYTES_MAX:
        raise ValueError(f"parts of at most {BLOCK_BYTES_MAX} bytes")
    begins = array("Q", [begin])
    for size in sizes:
        begins.append(begins[-1] + size)
    return Extents(begins, crcs, keys, second_keys)
