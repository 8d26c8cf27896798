"""Find rows in history files by their ids. The index belongs to one node, and is made from these files.

It is a list of segments on disk (id_segment.py), each with the ids of some files that follow each other. Memory answers "surely new" (`in_doubt`):

- Ids of the form UUIDv7 rise with time. So a new one is greater than all that a segment has, which is one comparison.
- Of other new ids, the segments' filters find nearly all. The few others cost a look at the disk (`find`), as recorded ids do.

Each new file adds a segment. Segments are merged as the digits of a binary counter carry (`merges`): 13 files end in segments of 8, 4 and 1. So an id
is written again at most once for each doubling of the history, and there are as few filters to ask.

One thread changes the list of segments, and reads them. The event loop calls `in_doubt` at the same time. That is safe, because the list is replaced
as a whole.

Limits: rows have 32 bits. The filters take 3 bytes for each id at first, and less than 2 beyond 45 million (`filter_bits`).
"""

from collections.abc import Iterator, Sequence
from itertools import chain
from typing import Final

import attrs
import numpy as np

from bankd.core.ledger.filed import HistoryFile
from bankd.storage.history.id_filter import named_by
from bankd.storage.history.id_segment import Segment, parts_of
from bankd.storage.history.id_table import HASH_BYTES, Table, all_rise, hash_ids, short_hashes

ROWS_END: Final = 2**32  # later rows stay in memory: here their ids would not be found, and count as new
FILTER_BITS_MIN: Final = 13
FILTER_BITS_MAX: Final = 24
FILTER_BITS_OF_ALL_FILES: Final = 1536  # for one id of each; 50 MB with 262,144 ids in a file


def filter_bits(files: Sequence[HistoryFile]) -> int:
    """Return how many bits for each id the filter of a segment has.

    The longer the history, the fewer. A false alarm costs the same in every segment, and is cheaper to avoid in a small one: so a segment has 1.5
    bits more than one of twice its size. (Dayan, Athanassoulis and Idreos, "Monkey", SIGMOD 2017.)
    """
    all_files = files[-1].number + 1
    of_the_largest = max(FILTER_BITS_OF_ALL_FILES // all_files, FILTER_BITS_MIN)
    halvings = (all_files // len(files)).bit_length() - 1
    return min(of_the_largest + 3 * halvings // 2, FILTER_BITS_MAX)


def merges(segments: Sequence[Segment]) -> Iterator[Sequence[Segment]]:
    """Cut segments that follow each other into the groups that shall become one each: of 2**k files, the first of which has a multiple of that as its number."""
    while segments:
        first, end = segments[0].contents.files[0].number, segments[-1].contents.files[-1].number + 1
        files = 1 << (end - first).bit_length() - 1
        if first:
            files = min(files, first & -first)
        count = sum(segment.contents.files[0].number < first + files for segment in segments)
        yield segments[:count]
        segments = segments[count:]


@attrs.define(eq=False)
class Found:
    """What is listed under one id: the rows that may have it, and the amounts of its reversals by their rows."""

    rows: list[int] = attrs.field(factory=list)
    reversals: dict[int, int] = attrs.field(factory=dict)


@attrs.define(eq=False)
class IdIndex:
    """The ids of the history files of one kind, from the first file on."""

    segments: tuple[Segment, ...] = ()

    @property
    def files(self) -> tuple[HistoryFile, ...]:
        return tuple([file for segment in self.segments for file in segment.contents.files])

    @property
    def end_row(self) -> int:
        return self.segments[-1].contents.end_row if self.segments else 0

    def rows_in(self, files: int) -> int:
        """Return how many rows the first files have. All have equally many."""
        return files * self.end_row // len(self.files) if files else 0

    def append(self, segments: Sequence[Segment]) -> None:
        """Add the segments of the next files."""
        self.segments += tuple(segments)

    def replace(self, old: Sequence[Segment], new: Sequence[Segment]) -> None:
        """Put segments in the place of others that have the same files."""
        first = self.segments.index(old[0])
        self.segments = (*self.segments[:first], *new, *self.segments[first + len(old) :])

    def in_doubt(self, ids: Sequence[str]) -> Sequence[str]:
        """Return those of the ids that a file may have; all others are surely new. Reads no disk."""
        segments = self.segments
        if not (ids and segments):
            return ()
        greatest = max([segment.contents.greatest for segment in segments])
        newer = ids if min(ids) > greatest else [id_ for id_ in ids if id_ > greatest]
        if newer and all_rise(newer):
            if len(newer) == len(ids):
                return ()
            ids = [id_ for id_ in ids if id_ <= greatest]
        named = named_by([segment.filter for segment in _not_older(segments, ids)], short_hashes(hash_ids(ids)))
        return [ids[place] for place in sorted(set(chain.from_iterable(named)))]

    def find(self, ids: Sequence[str], end_row: int) -> list[Found]:
        """Read what is listed under each id, in the rows before `end_row`. Blocks. Raises SegmentUnusable."""
        joined, found = hash_ids(ids), [Found() for _ in ids]
        segments = [segment for segment in _not_older(self.segments, ids) if segment.contents.first_row < end_row]
        named = named_by([segment.filter for segment in segments], short_hashes(joined))
        look_ups = [
            (segment, places, [joined[place * HASH_BYTES : (place + 1) * HASH_BYTES] for place in places])
            for segment, places in zip(segments, named, strict=True)
            if places
        ]
        if sum(map(len, named)) > 1:
            for segment, _, hashes in look_ups:
                segment.read_ahead(hashes)
        for segment, places, hashes in look_ups:
            for place, (rows, reversals) in zip(places, segment.find(hashes), strict=True):
                found[place].rows += [row for row in rows if row < end_row]
                found[place].reversals.update({row: amount for row, amount in reversals if row < end_row})
        return found

    def rows_with_equal_hashes(self) -> Iterator[list[int]]:
        """Read all segments, and yield the rows that share a hash, and so perhaps an id. Blocks. Raises SegmentUnusable."""
        parts = parts_of(self.end_row)
        for number in range(parts if self.segments else 0):
            ids = Table.merged([segment.part(number, parts) for segment in self.segments]).ids
            hashes = ids["hash"]
            for hash_ in np.unique(hashes[1:][hashes[1:] == hashes[:-1]]):
                yield sorted(ids["row"][hashes.searchsorted(hash_) : hashes.searchsorted(hash_, "right")].tolist())


def _not_older(segments: tuple[Segment, ...], ids: Sequence[str]) -> tuple[Segment, ...]:
    """Leave out the segments whose UUIDv7s are all less than these ids, if they are UUIDv7s."""
    if not all_rise(ids):
        return segments
    least = min(ids)
    return tuple([segment for segment in segments if least <= segment.contents.greatest])
