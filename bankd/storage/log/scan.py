"""Read the bytes of one segment batch by batch, and distinguish torn writes from corruption. This module does no I/O.

Each segment has a random *nonce*, which all its batch headers repeat.

The scan continues after corruption where it can: the header of a later intact batch says where the log continues. A
starting node stops at the first corruption; only tools that inspect a log continue. Nothing is skipped silently:
bytes that the scan does not report are zeros, or follow a seal.

Invariant: the positions that it yields follow each other, and only the last can be a torn write.

What a crash can leave: segments are filled with zeros before use, and a disk writes a sector in one direction, from its
front or from its back, but may stop in the middle. If a write has several sectors, any of them may be missing. That is
why the first and the last byte of every sector of a batch are 0xFF (edges). Damage to the one batch that was not yet
synced is therefore one of two things:

- *A torn write*: some edge is 0x00, so this sector was not written whole. A flipped bit does not turn 0xFF into 0x00.
- *Corruption*: everything else, and any damage with a later batch after it, because a batch is written only after the
  one before it was synced. Damage breaks the running checksum, so a later batch is recognised by its header alone: by
  its own checksum, its sector number, a higher batch number, and the segment's nonce. Clients never learn that nonce,
  so no entry's body can pose as a header.

A torn write was never acknowledged, and the next start cuts it off. Corrupted entries may have been acknowledged, and
stay (Alagappan et al., "Protocol-Aware Recovery for Consensus-Based Storage", FAST 2018).
"""

from collections.abc import Iterator
from typing import Final

import attrs

from bankd.storage.log.records import (
    SECTOR_BYTES,
    Batch,
    BatchDamaged,
    BatchPosition,
    Record,
    Seal,
    Sliceable,
    edges,
    read_batch,
    read_header,
)
from bankd.storage.log.segment import SegmentHeader, header_crc
from bankd.values.classes import value_class

_ZEROS: Final = bytes(1 << 20)  # `is_zero` compares in pieces of this size


@value_class
class Sound:
    """An intact batch. `after` is the position of the next batch in this segment."""

    position: BatchPosition
    batch: Batch
    after: BatchPosition

    @property
    def is_seal(self) -> bool:
        return isinstance(self.batch.records[-1], Seal)


@attrs.frozen
class TornWrite:
    """A last write that never became durable. The next start cuts it off."""

    position: BatchPosition
    reason: str
    records: tuple[Record, ...]


@attrs.frozen
class Corruption:
    """Damage that a torn write cannot explain. `later` is the position of the next intact batch, if there is one."""

    position: BatchPosition
    expected: str
    records: tuple[Record, ...]  # the records before the damage whose checksums are correct
    later: BatchPosition | None

    def __str__(self) -> str:
        if self.later is None:
            return self.expected
        return f"{self.expected}; the batch at byte {self.later.offset} proves that it was durable"


Found = Sound | TornWrite | Corruption


def first_position(data: Sliceable, header: SegmentHeader) -> BatchPosition:
    """The position of the first batch in the segment that begins with `header`."""
    return BatchPosition(header.nonce, sector=1, number=header.first_batch, running_crc=header_crc(data[:SECTOR_BYTES]))


def first_position_without_header(data: Sliceable) -> BatchPosition | None:
    """Find where to scan a segment whose header is unreadable: at the first batch header that names its own sector."""
    return next(_positions_from(data, 1), None)


def _positions_from(data: Sliceable, first_sector: int) -> Iterator[BatchPosition]:
    """Yield the position of each sound batch header that names its own sector, from this sector on."""
    for sector in range(first_sector, len(data) // SECTOR_BYTES):
        header = read_header(data, sector * SECTOR_BYTES)
        if header is not None and header.position.sector == sector:
            yield header.position


def scan(data: Sliceable, position: BatchPosition) -> Iterator[Found]:
    """Yield what a segment holds from `position` on.

    The scan ends at the seal, at the zeros after the last batch, or at damage that no intact batch follows.
    """
    while not _is_unwritten(data, position.offset):
        try:
            batch = read_batch(data, position)
        except BatchDamaged as damage:
            explained = _explain_damage(data, position, damage)
            yield explained
            if not isinstance(explained, Corruption) or explained.later is None:
                return
            position = explained.later
        else:
            after = BatchPosition(
                position.nonce, position.sector + batch.size // SECTOR_BYTES, position.number + 1, batch.running_crc
            )
            sound = Sound(position, batch, after)
            yield sound
            if sound.is_seal:
                return
            position = after


def is_zero(data: Sliceable, start: int) -> bool:
    """Whether all bytes from `start` on are zeros."""
    step = len(_ZEROS)
    return all(_ZEROS.startswith(data[offset : offset + step]) for offset in range(start, len(data), step))


def _is_unwritten(data: Sliceable, offset: int) -> bool:
    return not any(data[offset : offset + SECTOR_BYTES]) and is_zero(data, offset)


def _explain_damage(data: Sliceable, position: BatchPosition, damage: BatchDamaged) -> TornWrite | Corruption:
    if (later := later_batch(data, position)) is not None:
        return Corruption(position, str(damage), damage.records, later)
    reason = unfinished(data, position)
    if reason is None:
        return Corruption(position, str(damage), damage.records, None)
    return TornWrite(position, reason, damage.records)


def later_batch(data: Sliceable, position: BatchPosition) -> BatchPosition | None:
    """Return the position of a sound batch that follows the one at `position` and was written after it, or None."""
    for candidate in _positions_from(data, position.sector + 1):
        if candidate.nonce == position.nonce and candidate.number > position.number:
            return candidate
    return None


def unfinished(data: Sliceable, position: BatchPosition) -> str | None:
    """Return the evidence that the batch at `position` is a torn write, or None if it is corrupted.

    The caller has made sure that there is no later batch after it.
    """
    offset = position.sector * SECTOR_BYTES
    header = read_header(data, offset)
    if header is None:
        return "its first sector was not written whole" if _has_gap(data, offset, SECTOR_BYTES) else None
    if header.position == position and _has_gap(data, offset, header.size):
        return "some of its sectors were not written whole"
    return None


def _has_gap(data: Sliceable, offset: int, size: int) -> bool:
    """Whether an edge of these sectors is zero, or lies beyond the end of the file."""
    return offset + size > len(data) or b"\0" in edges(data[offset : offset + size])
