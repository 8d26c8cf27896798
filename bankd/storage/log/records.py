"""Encode and decode the records and batches of the log. This module does no I/O.

A **record** holds one entry, one hard state (term and vote), a seal, or a new base. A base record means that the log
continues after a snapshot, and that all earlier entries are void.

A **batch** consists of a header, records, and zeros up to the end of its last 512-byte sector. A batch begins on a
sector boundary and shares no sector with another batch, so a durable sector is never written again. The edges of each
sector are 0xFF; they show whether the batch was written completely (scan.py). Header and records are first laid out
contiguously from byte 1 on. The bytes that fall on an edge are then moved behind the last record: first those from back
edges (offsets 511, 1023, ...), then those from front edges (512, 1024, ...). If the moved bytes reach an edge
themselves, they skip it. All numbers are little-endian.

    sector of a batch   0xFF · 510 bytes · 0xFF
    batch header        u32 data bytes · u32 sector in the file · u64 segment nonce · u64 batch number
                        · u32 running CRC so far · u32 CRC32C of these 28 bytes
    record              u32 body bytes · u32 CRC32C · u64 index · u64 term · u8 type · body

    type                        index                           body
    1, 2, 3 (`EntryType`)       of the entry                    the entry's body (proto/entry.proto)
    64, hard state              0                               the node voted for, or empty
    65, seal                    the log's next one              empty
    66, base                    the snapshot's last one         empty

The data bytes are those of header and records. Batches are numbered from 1, through all segments. In a batch, the hard
state comes before the entries. A record's CRC covers all its other fields.

A running CRC chains everything in order. Each batch header contains the CRC so far, so the header's own CRC continues
the chain, and each record's CRC is seeded with the previous one. So a valid record fails its check if it is in another
place or in another order.

Invariant: a batch takes effect completely or not at all, because Raft needs its hard state and its entries together.
"""

import struct
from collections.abc import Iterable, Iterator, Sequence
from enum import IntEnum, unique
from typing import ClassVar, Final, Protocol

from fastcrc.crc32 import iscsi as crc32c

from bankd.core.raft.messages import Entry, EntryType, HardState
from bankd.types import LogIndex, NodeId, Term
from bankd.values.classes import value_class

SECTOR_BYTES: Final = 512  # the unit in which disks write
BATCH_BYTES_MAX: Final = 2**31  # keeps lengths inside u32 with room to spare


@unique
class RecordType(IntEnum):
    """The types of records that are not entries. Numbers below 64 are an EntryType. A number is never reused."""

    HARD_STATE = 64  # holds the term; the body is the node voted for, or empty
    SEAL = 65  # the last record of a segment; holds the log's next index
    BASE = 66  # index and term of the last entry that an installed snapshot covers


@value_class
class Seal:
    """Marks the end of a segment."""

    next_index: LogIndex


@value_class
class Base:
    """Restarts the log after this entry, which a durable snapshot covers.

    It is encoded like an entry without a body.
    """

    index: LogIndex
    term: Term
    type: ClassVar[RecordType] = RecordType.BASE
    body: ClassVar[bytes] = b""


Record = Entry | HardState | Base | Seal
Write = tuple[HardState | None, Sequence[Entry | Base]]  # what must become durable together, hard state first

EDGE: Final = b"\xff"  # the first and the last byte of each sector of a batch
ZERO: Final = b"\0"
_SHOWN_BYTES: Final = 8  # how many unexpected bytes an error message shows
_BATCH_HEADER: Final = struct.Struct("<IIQQI")
_RECORD_COVERED: Final = struct.Struct("<IQQB")  # body bytes, index, term, type: what the CRC covers besides the body
_RECORD_HEADER: Final = struct.Struct("<IIQQB")
_CRC: Final = struct.Struct("<I")

BATCH_HEADER_BYTES: Final = _BATCH_HEADER.size + _CRC.size
RECORD_HEADER_BYTES: Final = _RECORD_HEADER.size
_CONTENT_BYTES: Final = SECTOR_BYTES - 2 * len(EDGE)  # the room for data in one sector
DATA_AT: Final = len(EDGE)  # the offset of the header in a batch
_BACK: Final = SECTOR_BYTES - len(EDGE)  # offset of a sector's back edge
_ENTRY_TYPES: Final = {int(entry_type): entry_type for entry_type in EntryType}


class Sliceable(Protocol):
    """The bytes of a segment, which need not all be in memory."""

    def __len__(self) -> int: ...
    def __getitem__(self, span: "slice[int | None, int, None]", /) -> bytes: ...


@value_class
class BatchPosition:
    """The position of a batch in the log, with the values that its header must have there."""

    nonce: int  # the random number in the segment's header
    sector: int  # the batch's first sector in the segment file
    number: int  # batches count from 1 through all segments
    running_crc: int

    @property
    def offset(self) -> int:
        return self.sector * SECTOR_BYTES


@value_class
class BatchHeader:
    position: BatchPosition
    data_bytes: int  # header and records, without edges and padding
    crc: int

    @property
    def size(self) -> int:
        return padded_size(self.data_bytes)


@value_class
class Batch:
    records: tuple[Record, ...]
    size: int  # in bytes, padded to whole sectors
    running_crc: int  # for the next batch


class BatchDamaged(Exception):
    """The bytes at a place are not the batch that belongs there. `read_batch` raises this, and only `scan` catches it.

    The message says what was expected and what was found, as in "the header of batch 7, not zeros". `records` are the
    records before the damage whose checksums are correct.
    """

    def __init__(self, expected: str, records: Sequence[Record] = ()) -> None:
        super().__init__(expected)
        self.records = tuple(records)


def padded_size(data_bytes: int) -> int:
    """Return the size on disk, in bytes, of a batch with `data_bytes` of header and records.

    It is a multiple of a sector.
    """
    sectors = -(-data_bytes // _CONTENT_BYTES)  # rounded up
    return sectors * SECTOR_BYTES


def data_size(writes: Sequence[Write]) -> int:
    """Return the bytes that the header and records of `writes` take."""
    size = BATCH_HEADER_BYTES
    for hard_state, entries in writes:
        if hard_state is not None:
            size += RECORD_HEADER_BYTES + len(_encoded_vote(hard_state))
        for entry in entries:
            size += RECORD_HEADER_BYTES + len(entry.body)
    return size


def encode_batch(
    position: BatchPosition, writes: Sequence[Write], data_bytes: int | None = None
) -> tuple[bytearray, int]:
    """Return the batch's bytes and the running CRC after it. Bodies are copied only once.

    A caller that already knows `data_size(writes)` may pass it as `data_bytes`.
    """
    return _encode(position, data_size(writes) if data_bytes is None else data_bytes, _rows(writes))


def encode_seal(position: BatchPosition, next_index: LogIndex) -> tuple[bytearray, int]:
    """Return the batch that ends a segment, one sector, and the running CRC after it."""
    return _encode(position, BATCH_HEADER_BYTES + RECORD_HEADER_BYTES, [(next_index, 0, RecordType.SEAL, b"")])


def read_header(data: Sliceable, offset: int) -> BatchHeader | None:
    """Return the valid batch header at `offset`, or None. This does not check that the header belongs at this place."""
    start = offset + DATA_AT
    if data[offset:start] != EDGE or start + BATCH_HEADER_BYTES > len(data):
        return None
    covered = data[start : start + _BATCH_HEADER.size]
    (crc,) = _CRC.unpack(data[start + _BATCH_HEADER.size : start + BATCH_HEADER_BYTES])
    if crc32c(covered) != crc:
        return None
    data_bytes, sector, nonce, number, running_crc = _BATCH_HEADER.unpack(covered)
    return BatchHeader(BatchPosition(nonce, sector, number, running_crc), data_bytes, crc)


def read_batch(data: Sliceable, position: BatchPosition) -> Batch:
    """Return the batch that belongs at `position` of the segment whose bytes are `data`.

    Lengths are checked against the batch, and the batch against the file, before any bytes are sliced.

    Raises:
      BatchDamaged: other bytes are there; the message says what was expected.
    """
    offset = position.offset
    header = read_header(data, offset)
    if header is None:
        raise BatchDamaged(f"the header of batch {position.number}, not {shown(data, offset)}")
    if header.position != position:
        expected = _described(position, position.nonce)
        actual = _described(header.position, position.nonce)
        raise BatchDamaged(f"{expected}, not {actual}")
    size = header.size
    if offset + size > len(data):
        raise BatchDamaged(f"{size} bytes of batch {position.number}, not the end of the file")
    batch = data[offset : offset + size]
    data_end = DATA_AT + header.data_bytes
    content, padding = _undo_edges(batch, data_end)
    records, running_crc = _read_records(content, DATA_AT + BATCH_HEADER_BYTES, data_end, header.crc)
    if edges(batch).strip(EDGE):  # Some edge is not 0xFF.
        raise BatchDamaged(
            f"an edge of ff around every sector of batch {position.number}, not {_wrong_edge(batch)}", records
        )
    if padding != bytes(len(padding)):
        raise BatchDamaged(
            f"zeros after the records of batch {position.number}, not {shown(padding.lstrip(ZERO), 0)}", records
        )
    return Batch(records, size, running_crc)


def shown(data: Sliceable, offset: int) -> str:
    """Describe the unexpected bytes at `offset` for an error message."""
    excerpt = data[offset : offset + _SHOWN_BYTES]
    if not excerpt:
        return "the end of the file"
    return f"{excerpt.hex()}..." if any(excerpt) else "zeros"


def _described(position: BatchPosition, segment_nonce: int) -> str:
    """Describe a place for an error message. The nonce is left out, because it must stay secret (see scan.py)."""
    whose = "" if position.nonce == segment_nonce else " of another segment"
    return f"batch {position.number}{whose} in sector {position.sector} after checksum {position.running_crc:08x}"


def _wrong_edge(batch: bytes) -> str:
    sides = ("front", 0), ("back", _BACK)
    wrong = [
        (at, side) for side, first in sides for at in range(first, len(batch), SECTOR_BYTES) if batch[at] != EDGE[0]
    ]
    at, side = min(wrong)
    return f"a {side} edge of {batch[at]:02x} on sector {at // SECTOR_BYTES} of it"


def edges(batch: bytes) -> bytes:
    """Return the first bytes of all sectors, then the last ones."""
    return batch[::SECTOR_BYTES] + batch[SECTOR_BYTES - 1 :: SECTOR_BYTES]


_Row = tuple[int, int, int, bytes]  # index, term, type, body


def _rows(writes: Sequence[Write]) -> list[_Row]:
    rows: list[_Row] = []
    for hard_state, entries in writes:
        if hard_state is not None:
            rows.append((0, hard_state.term, RecordType.HARD_STATE, _encoded_vote(hard_state)))
        for entry in entries:
            rows.append((entry.index, entry.term, entry.type, entry.body))
    return rows


def _encoded_vote(hard_state: HardState) -> bytes:
    return (hard_state.voted_for or "").encode()


def _encode(position: BatchPosition, data_bytes: int, rows: Iterable[_Row]) -> tuple[bytearray, int]:
    assert data_bytes < BATCH_BYTES_MAX, f"batch of {data_bytes} bytes"
    batch = bytearray(padded_size(data_bytes))
    covered = _BATCH_HEADER.pack(data_bytes, position.sector, position.nonce, position.number, position.running_crc)
    crc = crc32c(covered)
    at = DATA_AT + BATCH_HEADER_BYTES
    batch[DATA_AT:at] = covered + _CRC.pack(crc)
    view = memoryview(batch)  # assigning to a view copies a body once; assigning to the bytearray copies it twice
    for index, term, record_type, body in rows:
        crc = _record_crc(crc, len(body), index, term, record_type, body)
        _RECORD_HEADER.pack_into(batch, at, len(body), crc, index, term, record_type)
        at += RECORD_HEADER_BYTES
        view[at : at + len(body)] = body
        at += len(body)
    end = DATA_AT + data_bytes
    assert DATA_AT + BATCH_HEADER_BYTES < at == end, f"records end at {at}, {end} planned"
    _make_edges(batch, end)
    return batch, crc


def _make_edges(batch: bytearray, end: int) -> None:
    """Write the edges of all sectors. The data bytes that they displace are moved behind `end`."""
    if len(batch) == SECTOR_BYTES:  # the usual case on a log with little load; no byte is displaced
        batch[0] = batch[_BACK] = EDGE[0]
        return
    # Save the data at the back edges (offsets 511, 1023, ...), and then at the front edges (512, 1024, ...).
    displaced = batch[_BACK:end:SECTOR_BYTES] + batch[SECTOR_BYTES:end:SECTOR_BYTES]
    at = 0
    for free in _free_after(end, len(displaced)):
        size = free.stop - free.start
        batch[free] = displaced[at : at + size]
        at += size
    batch[::SECTOR_BYTES] = batch[_BACK::SECTOR_BYTES] = EDGE * (len(batch) // SECTOR_BYTES)


def _undo_edges(batch: bytes, end: int) -> tuple[bytes, bytes]:
    """Reverse `_make_edges`. Return the batch up to `end` with the displaced bytes put back, and the padding."""
    if len(batch) == SECTOR_BYTES:  # the usual case on a log with little load
        return batch[:end], batch[end : -len(EDGE)]
    back_count = len(range(_BACK, end, SECTOR_BYTES))
    front_count = len(range(SECTOR_BYTES, end, SECTOR_BYTES))
    spaces = list(_free_after(end, back_count + front_count))
    displaced = b"".join([batch[free] for free in spaces])
    data = bytearray(batch[:end])
    data[_BACK::SECTOR_BYTES] = displaced[:back_count]
    data[SECTOR_BYTES::SECTOR_BYTES] = displaced[back_count:]
    padding_start = spaces[-1].stop if spaces else end
    return bytes(data), batch[padding_start : -len(EDGE)]


def _free_after(start: int, size: int) -> Iterator[slice]:
    """Yield slices that cover `size` bytes from `start` on, skipping the edges."""
    while size > 0:
        in_sector = start % SECTOR_BYTES
        if in_sector in (0, _BACK):
            start += 1
        else:
            end = start + min(size, _BACK - in_sector)
            yield slice(start, end)
            size -= end - start
            start = end


def _read_records(data: bytes, at: int, end: int, crc: int) -> tuple[tuple[Record, ...], int]:
    """Decode the records in `data[at:end]`, given the running CRC before them. Return them, and the CRC after them."""
    records: list[Record] = []
    while at < end:
        body_at = at + RECORD_HEADER_BYTES
        if body_at > end:
            raise BatchDamaged(f"a record header inside its batch, not only {end - at} bytes of one", records)
        length, stored_crc, index, term, record_type = _RECORD_HEADER.unpack_from(data, at)
        if length > end - body_at:
            raise BatchDamaged(
                f"a record inside its batch, not one of {length} bytes with {end - body_at} left", records
            )
        body = data[body_at : body_at + length]
        crc = _record_crc(crc, length, index, term, record_type, body)
        if crc != stored_crc:
            raise BatchDamaged(f"a record with checksum {crc:08x}, not {stored_crc:08x}", records)
        try:
            record = _record(index, term, record_type, body)
        except UnicodeDecodeError:
            raise BatchDamaged(f"a vote for a node id in UTF-8, not {shown(body, 0)}", records) from None
        if record is None:
            raise BatchDamaged(f"a record type that this program knows, not {record_type}", records)
        records.append(record)
        at = body_at + length
    if not records:
        raise BatchDamaged("a batch with at least one record, not an empty one")
    return tuple(records), crc


def _record(index: int, term: int, record_type: int, body: bytes) -> Record | None:
    entry_type = _ENTRY_TYPES.get(record_type)
    if entry_type is not None:
        return Entry(LogIndex(index), Term(term), entry_type, body)
    if record_type == RecordType.HARD_STATE:
        return HardState(Term(term), NodeId(body.decode()) if body else None)
    if record_type == RecordType.SEAL:
        return Seal(LogIndex(index))
    if record_type == RecordType.BASE:
        return Base(LogIndex(index), Term(term))
    return None


def _record_crc(seed: int, length: int, index: int, term: int, record_type: int, body: bytes) -> int:
    crc: int = crc32c(body, crc32c(_RECORD_COVERED.pack(length, index, term, record_type), seed))
    return crc
