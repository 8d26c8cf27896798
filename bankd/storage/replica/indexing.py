"""Maintain a node's id index (storage/history/id_index.py): add files, merge segments, and rebuild damaged ones.

Each segment has a Bloom filter in memory. The methods are background jobs (jobs.py): `io_step` runs a blocking call,
and `yield None` lets other tasks run.

Two kinds of work run concurrently, so that a merge that takes a minute delays no snapshot. `add` appends segments when
a snapshot is taken, received or restored at startup; its calls are serialized. `compact` replaces existing segments.

A merge of LONG_MERGE_FILES_MIN files or more is *long*. Done at once, it would slow the node down. So each call of
`compact` does a share of it, in proportion to the number of new history files. Short merges continue meanwhile, and
other long ones wait. After a restart, an unfinished merge starts over.

A segment is complete and durable once it has its final name, and lists the history files that it covers. The segments
that it replaces are deleted later. So a crash may leave overlapping segments, and startup picks the longest ones that
match its files.

If the disk has no room, the segment of a single file stays in memory, and a merge is left for later.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from itertools import groupby, takewhile
from typing import Final, NamedTuple

from bankd.core.ledger.spilled import HistoryFile, RowKind, Spilled, of_kind
from bankd.core.ledger.state.blocks import ROWS_MAX
from bankd.errors import DiskFull
from bankd.storage.files.damage import damaged
from bankd.storage.files.disk import BytesFile
from bankd.storage.history.format import HistoryBlock
from bankd.storage.history.id_index import IdIndex, filter_bits, merges
from bankd.storage.history.id_segment import Contents, Segment, SegmentUnusable, encode_segment, names_from
from bankd.storage.history.id_table import LINKING_COLUMNS, TableBuilder
from bankd.storage.history.store import HistoryStore
from bankd.storage.replica.history_reads import Readers
from bankd.storage.replica.jobs import Work, io_step
from bankd.storage.replica.segment_drafts import SegmentDraft
from bankd.types import Report, no_report

BLOCKS_STEP: Final = 32  # read from a history file at once: less than a megabyte
HASHED_BLOCKS_STEP: Final = 8  # the blocks whose ids are hashed between two pauses: some 5 ms
LONG_MERGE_FILES_MIN: Final = 32  # Merging this many files takes more than a second.
SHARE_FILES_MIN: Final = 3  # A long merge advances by at least this many files' ids for each new history file.

# The temporary file names of segments that are being written (drafts).
_ADDING: Final = "indexing"
_COMPACTING: Final = "merging"
_MERGING_LONG: Final = "merging-long"


class _LongMerge(NamedTuple):
    id_index: IdIndex
    segments: Sequence[Segment]
    draft: SegmentDraft


class Indexer:
    """Maintains the id indexes of transfers and of requests.

    `store` holds their segments, and `readers` opens the history files.

    Any method may raise DiskFailed, or SnapshotDamaged or HistoryUnreadable for a history file that it needs.

    `files_read` counts the history files whose ids `add` had to read, because no sound segment had them.
    """

    def __init__(self, store: HistoryStore, readers: Readers | None = None) -> None:
        self._store = store
        self._readers = readers or store
        self._indexes = {kind: IdIndex() for kind in RowKind}
        self.files_read = 0
        self._is_adding = False
        self._long_merge: _LongMerge | None = None
        self._files_compacted = 0  # the number of files at the last `compact`

    # Adding

    def add(
        self,
        files: Sequence[HistoryFile],
        report: Report = no_report,
        collected: Mapping[HistoryFile, TableBuilder] | None = None,
    ) -> Work[Spilled | None]:
        """Index all history files that a snapshot lists. Return the files with both id indexes, or None without files.

        `collected` holds the ids of files that have just been written, so that those need not be read back.
        """
        while self._is_adding:
            yield None
        self._is_adding = True
        try:
            for kind in RowKind:
                yield from self._add(kind, of_kind(files, kind), report, collected or {})
        finally:
            self._is_adding = False
        if not files:
            return None
        ids, request_ids = self._indexes[RowKind.TRANSFERS], self._indexes[RowKind.REQUESTS]
        rows = ids.rows_in(len(of_kind(files, RowKind.TRANSFERS)))
        requests = request_ids.rows_in(len(of_kind(files, RowKind.REQUESTS)))
        return Spilled(rows=rows, files=tuple(files), ids=ids, requests=requests, request_ids=request_ids)

    def _add(
        self, kind: RowKind, files: Sequence[HistoryFile], report: Report, collected: Mapping[HistoryFile, TableBuilder]
    ) -> Work[None]:
        """Extend the index of one kind to all `files`. Reuse segments on disk, and build the missing ones."""
        index = self._indexes[kind]
        if not _fits(index.files, files):
            # The snapshot lists other files than the current ledger, so one of these two states is wrong and will be
            # replaced. Start a new index from the segments that match the snapshot. Meanwhile the current ledger keeps
            # the old index, whose lookups may fail.
            fitting = takewhile(lambda segment: _fits(segment.contents.files, files), index.segments)
            index = self._indexes[kind] = IdIndex(tuple(fitting))
        number = len(index.files)  # of the first file that no segment covers yet
        end_row = index.end_row
        added = list[Segment]()
        if number >= len(files):
            return
        names = yield from io_step(self._store.segment_names)
        while number < len(files):
            file = files[number]
            candidates = names_from(file, names)  # the stored segments that begin with this file
            segment = yield from io_step(partial(self._open_stored, candidates, file, files))
            if segment is None:
                segment = yield from self._make(file, end_row, _ADDING, collected.get(file))
                if file not in collected:
                    self.files_read += 1
            added.append(segment)
            number = segment.contents.files[-1].number + 1
            end_row = segment.contents.end_row
            if not collected:  # Files that have just been written need no progress report.
                report("history files indexed", min(number, len(files)), len(files))
        loaded = yield from self._merge_and_load(added, _ADDING)
        yield from io_step(partial(index.append, loaded))

    def _open_stored(self, names: Sequence[str], first: HistoryFile, files: Sequence[HistoryFile]) -> Segment | None:
        """Open the first segment in `names` that matches `files` and has an intact filter. Return None if none does.

        `first` is the history file with which these segments begin. Only the filter is verified now, and the rest of
        the segment when it is read.

        If `files` come from an older snapshot, a segment may also cover later files. Those must exist, or the segment
        could not be rebuilt.
        """
        for name in names:
            with suppress(SegmentUnusable):
                segment = Segment(partial(self._store.open_segment, name), first.kind, first.number)
                indexed = segment.contents.files
                unlisted = [file for file in indexed if file.number >= len(files)]
                if segment.contents.name == name and _fits(indexed, files) and all(map(self._store.has, unlisted)):
                    segment.load_filter()
                    return segment
        return None

    def _make(
        self, file: HistoryFile, first_row: int, draft_name: str, collected: TableBuilder | None = None
    ) -> Work[Segment]:
        """Make the segment of one file, from its `collected` ids if they are given, and otherwise by reading it."""
        builder = collected or (yield from self._collect(file, first_row))
        table = yield from io_step(builder.table)
        records = len(table.ids) + len(table.links)
        contents = Contents((file,), first_row, builder.end_row, records, builder.greatest)
        with suppress(DiskFull, SegmentUnusable):
            draft = yield from SegmentDraft.begin(self._store, contents, [table], draft_name)
            return (yield from draft.finish())
        # The segment could not be stored, so keep it in memory.
        data = yield from io_step(lambda: b"".join(encode_segment(contents, [table], filter_bits([file]))))
        return Segment(partial(BytesFile, data), file.kind, file.number)

    def _collect(self, file: HistoryFile, first_row: int) -> Work[TableBuilder]:
        """Read the ids of a history file, which must begin at `first_row`."""
        reader = yield from io_step(lambda: self._readers.reader(file))
        if reader.first_row != first_row:
            raise damaged(reader.path, 0, f"rows from {first_row} on, not {reader.first_row}")
        builder = TableBuilder(first_row)
        for row in range(first_row, reader.end_row, BLOCKS_STEP * ROWS_MAX):
            blocks = yield from io_step(partial(reader.blocks_from, row, BLOCKS_STEP))
            for count, block in enumerate(blocks, 1):
                # A row that reverses a transfer or changes a hold is also indexed under that id, as a *link*.
                if isinstance(block, HistoryBlock) and block.optional.keys() & LINKING_COLUMNS:
                    rows = block.rows()
                    builder.add(rows.ids, rows)
                else:
                    builder.add(block.ids.values())  # decoding the other columns would take half as long again
                if count % HASHED_BLOCKS_STEP == 0:
                    yield None
        return builder

    def _merge_and_load(self, segments: Sequence[Segment], draft_name: str) -> Work[list[Segment]]:
        """Merge the new segments, and only then load their filters.

        The filters of single files would take three times the memory.
        """
        merged = list[Segment]()
        # A segment that was found on disk has its filter loaded already, and a newly built one has not.
        for is_new, adjacent in groupby(segments, lambda segment: segment.filter is None):
            for group in merges([*adjacent]):
                if is_new and len(group) > 1:
                    with suppress(DiskFull, SegmentUnusable):
                        draft = yield from self._begin_merge(group, draft_name)
                        group = [(yield from draft.finish())]
                merged += group
        yield from io_step(partial(_load_filters, merged))
        return merged

    def _begin_merge(self, segments: Sequence[Segment], draft_name: str) -> Work[SegmentDraft]:
        """Start a merge.

        Raises DiskFull up front if the result would take disk space that writes need. Otherwise the merge would be
        tried again and again.
        """
        contents = Contents.joined([segment.contents for segment in segments])
        yield from io_step(lambda: self._store.require_room_for(sum(segment.size_bytes for segment in segments)))
        return (yield from SegmentDraft.begin(self._store, contents, segments, draft_name))

    # Compaction

    def compact(self, listed: Sequence[HistoryFile]) -> Work[bool]:
        """Rebuild damaged segments, merge segments, and delete unused ones.

        `listed` has the history files of a durable snapshot. Only their segments are merged.

        Return whether a long merge was in progress, in which case another call may find more to do.

        Raises SegmentUnusable if a merge finds a damaged segment. The next call rebuilds it.
        """
        # A long merge gets one share of work for each file that is new since the last call. It gets a single share in
        # the first call, and if no file is new.
        shares = max(len(listed) - self._files_compacted, 1) if self._files_compacted else 1
        self._files_compacted = len(listed)
        for kind, index in [*self._indexes.items()]:
            for segment in [segment for segment in index.segments if segment.has_failed]:
                yield from self._repair(index, segment)
            yield from self._abandon_outdated_merge()
            for group in self._groups(index, len(of_kind(listed, kind))):
                with suppress(DiskFull):
                    yield from self._merge_or_begin(index, group)
        has_long_merge = self._long_merge is not None
        with suppress(DiskFull):
            yield from self._continue_long_merge(shares * _files_per_share(len(listed)))
        yield from io_step(self._delete_unused)
        return has_long_merge

    def _groups(self, index: IdIndex, file_count: int) -> list[Sequence[Segment]]:
        """Return the groups of segments to merge within the first `file_count` files, except the running long merge."""
        merging = () if self._long_merge is None else self._long_merge.segments
        listed = [segment for segment in index.segments if segment.contents.files[-1].number < file_count]
        runs = [[*run] for is_merging, run in groupby(listed, merging.__contains__) if not is_merging]
        return [group for run in runs for group in merges(run) if len(group) > 1]

    def _merge_or_begin(self, index: IdIndex, group: Sequence[Segment]) -> Work[None]:
        """Merge a group of segments now if it is short. Otherwise begin a long merge, unless one is running.

        A long group usually ends with small segments, which are merged with each other first. If they stayed separate,
        every new id would be looked up in each of their filters until the long merge ends.
        """
        first_file = group[0].contents.files[0].number
        last_file = group[-1].contents.files[-1].number
        short = group  # the segments that are merged now
        if last_file - first_file + 1 >= LONG_MERGE_FILES_MIN:
            tail_start = last_file + 1 - LONG_MERGE_FILES_MIN // 2
            short = [segment for segment in group if segment.contents.files[0].number >= tail_start]
        if len(short) > 1:
            draft = yield from self._begin_merge(short, _COMPACTING)
            yield from draft.write(len(draft.contents.files))
            merged = yield from draft.finish()
            yield from io_step(partial(_replace, index, short, [merged]))
            group = [*group[: -len(short)], merged]  # Of a short group, only `merged` is left.
        if len(group) > 1 and self._long_merge is None:
            long_draft = yield from self._begin_merge(group, _MERGING_LONG)
            self._long_merge = _LongMerge(index, group, long_draft)

    def _continue_long_merge(self, file_count: int) -> Work[None]:
        """Merge about as many ids as `file_count` history files have."""
        merge = self._long_merge
        self._long_merge = None  # It is put back below, so an exception drops the merge.
        if merge is None:
            return
        yield from merge.draft.write(file_count)
        if merge.draft.is_whole:
            merged = yield from merge.draft.finish()
            yield from io_step(partial(_replace, merge.id_index, merge.segments, [merged]))
        else:
            self._long_merge = merge

    def _abandon_outdated_merge(self) -> Work[None]:
        """Abandon the long merge if one of its segments was rebuilt, or its index was replaced."""
        merge = self._long_merge
        if merge is None:
            return
        is_current = merge.id_index in self._indexes.values() and set(merge.segments) <= set(merge.id_index.segments)
        if not is_current:
            self._long_merge = None
            yield from merge.draft.abandon()

    def _repair(self, index: IdIndex, segment: Segment) -> Work[None]:
        """Rebuild a failed segment, unless the error was transient, such as too many open files."""
        contents = segment.contents
        segment.has_failed = False  # Read all of it again. A read that fails sets the flag again.
        with suppress(SegmentUnusable):
            for number in range(len(contents.files)):
                yield from io_step(partial(segment.shard, number, len(contents.files)))
            yield from io_step(partial(_load_filters, [segment]))
        if not segment.has_failed:
            return
        made = list[Segment]()
        end_row = contents.first_row
        for file in contents.files:
            made.append((yield from self._make(file, end_row, _COMPACTING)))
            end_row = made[-1].contents.end_row
        loaded = yield from self._merge_and_load(made, _COMPACTING)
        yield from io_step(partial(index.replace, [segment], loaded))

    def _delete_unused(self) -> None:
        if not self._is_adding:  # `add` may be using segments that are not in an index yet.
            used = {segment.contents.name for segment in self._segments()}
            self._store.delete_segments([name for name in self._store.segment_names() if name not in used])

    def check(self, file: HistoryFile) -> None:
        """Verify one shard of the segment that covers this history file.

        A segment is read in as many shards as it has files, so checking all files covers the whole index.

        This call blocks. Raises SegmentUnusable.
        """
        for segment in self._segments():
            files = segment.contents.files
            if file in files:
                segment.shard(files.index(file), len(files))  # Reading a shard verifies it.

    def _segments(self) -> Iterator[Segment]:
        return (segment for index in self._indexes.values() for segment in index.segments)


def _files_per_share(file_count: int) -> int:
    """Return the size of a share: how many files' worth of ids a long merge writes for each new history file.

    That is one more than the merges need to keep up with new files. They make segments of 32 files, of 64, and so on.
    Only half of all ids are written at each of these sizes: files 0 to 31 become a segment of 32, but files 32 to 63 go
    straight into one of 64. So each new file causes half a file of work for each size.
    """
    size_count = (file_count // LONG_MERGE_FILES_MIN).bit_length()
    files_to_keep_up = (size_count + 1) // 2
    return max(files_to_keep_up + 1, SHARE_FILES_MIN)


def _fits(indexed: Sequence[HistoryFile], files: Sequence[HistoryFile]) -> bool:
    """Whether each indexed file equals the file with its number in `files`. Numbers beyond `files` are ignored."""
    return all(file == files[file.number] for file in indexed if file.number < len(files))


def _replace(index: IdIndex, old: Sequence[Segment], new: Sequence[Segment]) -> None:
    """Swap segments in the index. Free the old filters first, because holding both may take 160 MB more.

    Until the new filters are loaded, lookups read the disk more often, but stay correct.
    """
    index.replace(old, new)
    for segment in old:
        segment.filter = None
    _load_filters(new)


def _load_filters(segments: Sequence[Segment]) -> None:
    for segment in segments:
        if segment.filter is None:
            with suppress(SegmentUnusable):  # The segment works without a filter until `compact` repairs it.
                segment.load_filter()
