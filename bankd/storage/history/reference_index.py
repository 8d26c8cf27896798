"""Find the blocks of history files that have a reference or a label. Each node builds its own index from these files.

A reference is a caller's text on a transfer, such as an order number, and labels are its key-value pairs.

The segments of this index have the format of those of the id index (id_segment.py). A record holds the hash of a
reference and the first row of a block that has it. So a reference has one record for each block, however many rows of
the block have it. A record is only a hint: the search reads the block, and compares the references themselves. Each
pair of a row's labels has such records, too.

The segments have no Bloom filter, because no transfer waits for them. A search reads one bucket of each segment, and
only their directories are in memory.

The index may lack any file. A search then reads all of that file (storage/replica/history_search.py), and finds the
same rows.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence

import attrs

from bankd.core.labels import PAIR_END
from bankd.core.ledger.spilled import HistoryFile
from bankd.storage.history.format import HistoryBlock
from bankd.storage.history.id_segment import Segment
from bankd.storage.history.id_table import ID, LINK, Records, Table, hash_ids, short_hashes
from bankd.values import late_numpy as np


def records_of(block: HistoryBlock) -> Records:
    """Return a record for each distinct reference and label of a block. 512 of them take about 0.6 ms."""
    keys = set(block.values("reference").values())
    keys.update(*[labels.split(PAIR_END) for labels in set(block.values("labels").values())])
    hashes = short_hashes(hash_ids(list(keys)))
    records = np.empty(len(hashes), ID)
    records["hash"], records["row"] = hashes, block.first_row
    return records


def table_of(blocks: Sequence[Records]) -> Table:
    """Return the sorted table with the records of consecutive blocks. Those with equal hashes keep their order."""
    no_links = np.empty(0, LINK)
    # `merged` does not sort a single table. The extra empty one forces the sort, and also covers the case of no blocks.
    return Table.merged([Table(records, no_links) for records in (np.empty(0, ID), *blocks)])


def blocks_with(segment: Segment, keys: Sequence[tuple[str, str]]) -> Sequence[int] | None:
    """Return the first rows of the blocks that may contain all `keys`, in order. A key is (column name, value).

    Return None if the segment covers none of these columns. This blocks, and may raise SegmentUnusable.
    """
    # An old segment has references, but no labels.
    known = [key for name, key in keys if name == "reference" or not segment.lacks_labels]
    if not known:
        return None
    if not segment.contents.records:
        return ()
    return sorted(set.intersection(*[set(segment.rows_with(hash_ids([key]))) for key in known]))


@attrs.define(eq=False)
class ReferenceIndex:
    """Maps each history file to the segment that covers it.

    Files are compared by their content id, so a segment is never used for a file of another history.
    """

    _segments: dict[HistoryFile, Segment] = attrs.field(factory=dict)

    @property
    def segments(self) -> Collection[Segment]:
        return dict.fromkeys(self._segments.values()).keys()

    @property
    def failed(self) -> list[Segment]:
        """The segments that could not be read."""
        return [segment for segment in self.segments if segment.has_failed]

    def __contains__(self, file: HistoryFile) -> bool:
        """Whether a segment covers the references and labels of this file, even one that has failed."""
        return file in self._segments and not self._segments[file].lacks_labels

    def segment_of(self, file: HistoryFile) -> Segment | None:
        """Return the segment that covers a file, or None if there is no usable one."""
        segment = self._segments.get(file)
        return None if segment is None or segment.has_failed else segment

    def add(self, segment: Segment) -> None:
        """Add a segment. For its files, it replaces the others."""
        self._segments = self._segments | dict.fromkeys(segment.contents.files, segment)

    def remove(self, segments: Iterable[Segment]) -> None:
        removed = set(segments)
        self._segments = {file: segment for file, segment in self._segments.items() if segment not in removed}
