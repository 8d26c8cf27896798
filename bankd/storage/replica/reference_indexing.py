"""Maintain a node's index of references and labels (storage/history/reference_index.py) in the background.

The index lets a search by reference or label skip most of the history files. The methods are generators that yield
their blocking steps (jobs.py).

No start, snapshot or log entry waits for this work. `update` compares the index with the history files, and builds what
is missing. This covers new files, data from a version that had no such index, and segments that were deleted or
damaged. An old segment without labels serves searches by reference until it is replaced.

Each file gets a segment, even if it has no reference: otherwise every start would have to read the file again. The
segments of MERGED_FILES files are merged into one, which is never merged again. Larger segments would save a search a
few reads, but their merges would hold up the indexing of new files for minutes.
"""

from collections.abc import Collection, Sequence
from contextlib import suppress
from functools import partial
from typing import Final

import attrs

from bankd.core.ledger.reads.conditions import KEY_COLUMNS
from bankd.core.ledger.spilled import HistoryFile
from bankd.core.ledger.state.blocks import ROWS_MAX
from bankd.storage.history.format import HistoryBlock
from bankd.storage.history.id_segment import Contents, MergeInput, Segment, SegmentUnusable, segment_name
from bankd.storage.history.id_table import ID_BYTES, Records
from bankd.storage.history.reference_index import ReferenceIndex, records_of, table_of
from bankd.storage.history.store import HistoryStore
from bankd.storage.replica.jobs import Work, io_step
from bankd.storage.replica.segment_drafts import SegmentDraft

MERGED_FILES: Final = 16  # It must be a power of two, because `check` divides a segment into that many shards.
BLOCKS_STEP: Final = 32  # read from a history file at once: about a megabyte

_DRAFT: Final = "indexing-references"


@attrs.define(eq=False)
class ReferenceIndexer:
    """Owns the index. Only one `update` may run at a time."""

    _store: HistoryStore
    index: ReferenceIndex = attrs.field(init=False, factory=ReferenceIndex)

    def update(self, files: Sequence[HistoryFile]) -> Work[int]:
        """Index these files of transfers, the newest first, and forget all others. Return how many had to be read.

        Searches use each segment as soon as it is built. A finished segment stays even if the update fails later.

        Raises:
          SnapshotDamaged, HistoryUnreadable: a history file is needed, and cannot be read.
          SegmentUnusable: a merge found a damaged segment, which the next call makes again.
          DiskFailed: also DiskFull, if a segment would take the room that writes need.
        """
        groups = [tuple(files[first : first + MERGED_FILES]) for first in range(0, len(files), MERGED_FILES)]
        yield from io_step(partial(self._reconcile_with_disk, groups))
        files_read = 0
        for group in reversed(groups):
            for file in reversed(group):
                if file not in self.index:
                    yield from self._index_file(file)
                    files_read += 1
            if len(group) == MERGED_FILES:
                yield from self._merge(group)
        return files_read

    def check(self, file: HistoryFile) -> None:
        """Verify a shard of this file's segment, so that checking all files covers the whole index.

        Unlike `update`, this is a blocking call. Raises SegmentUnusable.
        """
        if (segment := self.index.segment_of(file)) is not None:
            files = segment.contents.files
            segment.shard(files.index(file), shards=len(files))  # Reading a shard verifies it.

    def _reconcile_with_disk(self, groups: Sequence[tuple[HistoryFile, ...]]) -> None:
        """Forget the segments that are damaged, gone or outdated, open those that fit, and delete all others."""
        names = set(self._store.segment_names(of_references=True))
        listed = {file for file_group in groups for file in file_group}
        unusable = [
            segment
            for segment in self.index.segments
            if segment.has_failed or segment.contents.name not in names or not listed.issuperset(segment.contents.files)
        ]
        sound = names - {segment.contents.name for segment in unusable}
        self.index.remove(unusable)
        for group in groups:
            # Prefer the merged segment of the whole group, and fall back to the segments of single files.
            for files in (group, *[(file,) for file in group]):
                if files[0] not in self.index:
                    self._open(files, sound)
        self._store.delete_segments(sorted(names - {segment.contents.name for segment in self.index.segments}))

    def _open(self, files: tuple[HistoryFile, ...], names: Collection[str]) -> None:
        """Add the stored segment of exactly these files, if there is one. Its records are verified only when read."""
        name = segment_name(files, of_references=True)
        first = files[0]
        if name in names:
            with suppress(SegmentUnusable):
                segment = Segment(partial(self._store.open_segment, name), first.kind, first.number, of_references=True)
                if segment.contents.files == files:
                    self.index.add(segment)

    def _index_file(self, file: HistoryFile) -> Work[None]:
        """Build the segment of one history file. Skip its blocks if it is known to have no reference or label."""
        reader = yield from io_step(partial(self._store.reader, file))
        tables = [table_of([])]  # A segment needs at least one source.
        rows = range(reader.first_row, reader.end_row)
        step_starts: Sequence[int] = () if file in self._store.without_references else rows[:: BLOCKS_STEP * ROWS_MAX]
        for row in step_starts:
            records = list[Records]()
            for block in (yield from io_step(partial(reader.blocks_from, row, BLOCKS_STEP))):
                if isinstance(block, HistoryBlock) and not block.optional.keys().isdisjoint(KEY_COLUMNS):
                    records.append(records_of(block))
                    yield None  # Let the node's other work run.
            # Sort each step alone. With 16 labels on each row, sorting the whole file would take 200 MB at once.
            if records:
                tables.append((yield from io_step(partial(table_of, records))))
        count = sum(len(table.ids) for table in tables)
        contents = Contents((file,), rows.start, rows.stop, records=count, greatest="", of_references=True)
        draft = yield from self._begin(contents, tables)
        self.index.add((yield from draft.finish()))

    def _merge(self, group: Sequence[HistoryFile]) -> Work[None]:
        """Merge the segments of these files, if each has its own."""
        segments = [*dict.fromkeys(filter(None, map(self.index.segment_of, group)))]
        if len(segments) == len(group):
            draft = yield from self._begin(Contents.joined([segment.contents for segment in segments]), segments)
            yield from draft.write(files=len(group))  # Unlike `finish`, this pauses between the shards.
            self.index.add((yield from draft.finish()))
            yield from io_step(partial(self._store.delete_segments, [segment.contents.name for segment in segments]))

    def _begin(self, contents: Contents, sources: Sequence[MergeInput]) -> Work[SegmentDraft]:
        yield from io_step(partial(self._store.require_room_for, contents.records * ID_BYTES))
        return (yield from SegmentDraft.begin(self._store, contents, sources, _DRAFT))
