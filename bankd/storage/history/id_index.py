"""The id index, which maps a transaction or request id to its row in the history files.

The ledger uses it to recognise an idempotency key that is no longer in memory. Each node builds its own index from the
history files.

The index is a list of segments on disk (id_segment.py), each with the ids of some consecutive files. Most new ids are
recognised as new without reading the disk (`in_doubt`):
- UUIDv7 ids rise with time. So a new one is greater than all those in a segment, which takes one comparison.
- The segments' Bloom filters rule out nearly all other new ids. The few false positives cost a disk read (`find`),
  as recorded ids do.

Each new file adds a segment. Segments are merged like the carries of a binary counter (`merges`): 13 files end up in
segments of 8, 4 and 1 files. So an id is rewritten at most once for each doubling of the history, and the number of
filters grows just as slowly.

One thread changes the list of segments and reads them, while the event loop calls `in_doubt`. That is safe, because the
list is replaced as a whole.

The same segments find the reversals of a transfer, and the rows that changed a hold (id_table.py).

To decide a new transfer, the ledger looks up at most two old ones: the one with its id, and the one that it reverses.

Limits: row numbers have 32 bits. The filters take 3 bytes per id at first, and less than 2 beyond 45 million
ids (`filter_bits`).
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import chain
from typing import Final

import attrs

from bankd.core.ledger.spilled import HistoryFile
from bankd.storage.history.id_filter import possible_matches
from bankd.storage.history.id_segment import Segment, shards_of
from bankd.storage.history.id_table import HASH_BYTES, Table, all_uuid7, hash_ids, short_hashes
from bankd.values import late_numpy as np

ROWS_END: Final = 2**32  # Later rows stay in memory. The index cannot hold them, and would report their ids as new.
FILTER_BITS_MIN: Final = 13
FILTER_BITS_MAX: Final = 24
# The memory budget of the filters, as bits per id times the number of files. With 262,144 ids per file, that is 50 MB.
FILTER_BITS_OF_ALL_FILES: Final = 1536


def filter_bits(files: Sequence[HistoryFile]) -> int:
    """Return the bits per id for the filter of the segment that covers `files`.

    The longer the history, the fewer bits. A false positive costs the same in every segment, but is cheaper to avoid in
    a small one. So a segment gets 1.5 bits more than one of twice its size (Dayan, Athanassoulis and Idreos, "Monkey",
    SIGMOD 2017).
    """
    all_files = files[-1].number + 1
    bits_of_largest_segment = max(FILTER_BITS_OF_ALL_FILES // all_files, FILTER_BITS_MIN)
    halvings = (all_files // len(files)).bit_length() - 1  # log2 of how many times this segment fits into the history
    return min(bits_of_largest_segment + 3 * halvings // 2, FILTER_BITS_MAX)


def merges(segments: Sequence[Segment]) -> Iterator[Sequence[Segment]]:
    """Divide consecutive segments into groups, each of which should be merged into one segment.

    A group covers 2**k files, and the number of its first file is a multiple of 2**k.
    """
    while segments:
        first = segments[0].contents.files[0].number
        end = segments[-1].contents.files[-1].number + 1
        # Take the largest power of two that fits into the remaining files, and that divides `first`. `first & -first`
        # is the lowest set bit: a group that starts at file 12 has at most 4 files.
        group_files = 1 << ((end - first).bit_length() - 1)
        if first:
            group_files = min(group_files, first & -first)
        group_segments = sum(segment.contents.files[0].number < first + group_files for segment in segments)
        yield segments[:group_segments]
        segments = segments[group_segments:]


@attrs.define
class Found:
    """The result of a lookup: the rows that may have the id, and the later rows that refer to it."""

    rows: list[int] = attrs.field(factory=list)
    reversals: dict[int, int] = attrs.field(factory=dict)  # their amounts, by row
    hold_changes: list[int] = attrs.field(factory=list)  # the rows that captured, released or expired it


@attrs.define(eq=False)
class IdIndex:
    """The ids of the history files of one kind (transfers or requests), from the first file on."""

    segments: tuple[Segment, ...] = ()

    @property
    def files(self) -> tuple[HistoryFile, ...]:
        return tuple([file for segment in self.segments for file in segment.contents.files])

    @property
    def end_row(self) -> int:
        return self.segments[-1].contents.end_row if self.segments else 0

    def rows_in(self, files: int) -> int:
        """Return how many rows the first `files` files have. All files have the same number of rows."""
        return files * self.end_row // len(self.files) if files else 0

    def append(self, segments: Sequence[Segment]) -> None:
        """Add the segments of the next files."""
        self.segments += tuple(segments)

    def replace(self, old: Sequence[Segment], new: Sequence[Segment]) -> None:
        """Replace segments with others that cover the same files."""
        first = self.segments.index(old[0])
        self.segments = (*self.segments[:first], *new, *self.segments[first + len(old) :])

    def in_doubt(self, ids: Sequence[str]) -> Sequence[str]:
        """Return the ids that may be in a history file. All others are certainly new. This does not read the disk."""
        segments = self.segments
        if not (ids and segments):
            return ()
        # A UUIDv7 above the greatest indexed UUIDv7 is certainly new, and needs no hashing. An id of another form may
        # sort above it and still be recorded. So the shortcut is taken only if all ids above it are UUIDv7s.
        greatest = max([segment.contents.greatest for segment in segments])
        newer = ids if min(ids) > greatest else [id_ for id_ in ids if id_ > greatest]
        if newer and all_uuid7(newer):
            if len(newer) == len(ids):
                return ()
            ids = [id_ for id_ in ids if id_ <= greatest]
        matches = possible_matches(
            [segment.filter for segment in _candidate_segments(segments, ids)], short_hashes(hash_ids(ids))
        )
        return [ids[position] for position in sorted(set(chain.from_iterable(matches)))]

    def find(self, ids: Sequence[str], end_row: int) -> list[Found]:
        """Look up each id in the rows before `end_row`. This blocks, and may raise SegmentUnusable."""
        all_hashes = hash_ids(ids)
        found = [Found() for _ in ids]
        segments = [
            segment for segment in _candidate_segments(self.segments, ids) if segment.contents.first_row < end_row
        ]
        matches = possible_matches([segment.filter for segment in segments], short_hashes(all_hashes))
        look_ups = []
        for segment, positions in zip(segments, matches, strict=True):  # `positions` are indexes into `ids`.
            if positions:
                hashes = [all_hashes[position * HASH_BYTES : (position + 1) * HASH_BYTES] for position in positions]
                look_ups.append((segment, positions, hashes))
        if sum(map(len, matches)) > 1:  # Let the disk work on all reads at once.
            for segment, _, hashes in look_ups:
                segment.read_ahead(hashes)
        for segment, positions, hashes in look_ups:
            for position, (rows, links) in zip(positions, segment.find(hashes), strict=True):
                found[position].rows += [row for row in rows if row < end_row]
                # A link is a later row that refers to this id: a reversal with its amount, or a change of a hold with
                # the amount 0.
                if links:
                    found[position].reversals.update({row: amount for row, amount in links if amount and row < end_row})
                    found[position].hold_changes += [row for row, amount in links if not amount and row < end_row]
        return found

    def rows_with_equal_hashes(self) -> Iterator[list[int]]:
        """Read all segments, and yield each group of rows that share a hash, and so perhaps an id.

        This blocks, and may raise SegmentUnusable.
        """
        shards = shards_of(self.end_row)  # Read one range of hashes at a time, to bound the memory.
        for number in range(shards if self.segments else 0):
            ids = Table.merged([segment.shard(number, shards) for segment in self.segments]).ids
            hashes = ids["hash"]  # sorted, so equal hashes are neighbours
            repeated = np.unique(hashes[1:][hashes[1:] == hashes[:-1]])
            for hash_ in repeated:
                start, end = hashes.searchsorted(hash_), hashes.searchsorted(hash_, "right")
                yield sorted(ids["row"][start:end].tolist())


def _candidate_segments(segments: tuple[Segment, ...], ids: Sequence[str]) -> tuple[Segment, ...]:
    """If all ids are UUIDv7s, leave out the segments whose UUIDv7s are all smaller."""
    if not all_uuid7(ids):
        return segments
    least = min(ids)
    return tuple([segment for segment in segments if least <= segment.contents.greatest])
