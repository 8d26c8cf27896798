"""Read and verify the write-ahead log at startup, to recover the hard state and the entries.

Segments and batches are replayed in order. A later entry replaces an earlier one at its index.

Reading changes nothing on the disk; `wal.py` repairs what this module says may be repaired. The result is the whole log
up to a torn last write. Any other damage raises an error that names the file and the byte: the log is never cut
elsewhere, and no part is skipped. Only `bankd verify` continues after damage, to list all of it
(recovery/log_check.py).

Besides the checksums, the reader checks that:
- sequence numbers have no gaps and no duplicates
- each segment begins at the index, the batch and the CRC at which the one before it ended
- every segment but the last is sealed, and a sealed one has a successor. The successor is made before the seal is
  written, so a missing last segment is noticed
- indexes have no gaps, from 1 on or from a snapshot on, and terms never fall

Old segments may have been deleted, the oldest first, once a snapshot covered them. The name of the first remaining
segment says at which index the log continues; the caller says up to which index a snapshot reaches (`covered_index`).

Limits: if zeros replace a whole synced last batch, it looks as if it had never been written. If the batch held a term
or a vote, their copy (state_file.py) reveals the loss; otherwise only the peers can detect it. The same is true of a
log that was restored from an older copy.
"""

from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Final, assert_never

import attrs

from bankd.core.raft.messages import Entry, HardState
from bankd.errors import DataDirForeign
from bankd.storage.files.disk import Disk, DiskFile
from bankd.storage.files.identity import Identity
from bankd.storage.log.records import SECTOR_BYTES, Base, BatchPosition, Record, Seal, Sliceable
from bankd.storage.log.scan import (
    Corruption,
    Sound,
    TornWrite,
    first_position,
    first_position_without_header,
    is_zero,
    scan,
)
from bankd.storage.log.segment import (
    HeaderDamaged,
    Owner,
    SegmentHeader,
    cut_short,
    damaged,
    first_index_of,
    parse_header,
    sequence_in,
)
from bankd.types import NO_STARTS, LogIndex, Report, Starts, Term, no_report

FIRST_INDEX: Final = LogIndex(1)
WINDOW_BYTES: Final = 1 << 20  # how much of a segment is read at once, unless a batch is larger


@attrs.frozen
class TornTail:
    """A torn last write that was cut off: it was never acknowledged."""

    file: str
    offset: int
    reason: str


@attrs.frozen
class Recovered:
    """The state that was read from the log. `entries` are contiguous, and begin after `base_index`."""

    hard_state: HardState
    entries: tuple[Entry, ...]
    torn: TornTail | None = None
    base_index: LogIndex = LogIndex(0)
    starts: Starts = NO_STARTS  # the node's boot count and recent start nonces; `Wal.open` fills this in

    @property
    def is_empty(self) -> bool:
        """Whether nothing was ever written: this is the node's first start, or earlier ones ended before any write."""
        return not self.entries and not self.base_index and self.hard_state == HardState()

    @property
    def last_index(self) -> LogIndex:
        return LogIndex(self.base_index + len(self.entries))

    def entry_at(self, index: LogIndex) -> Entry:
        return self.entries[index - self.base_index - 1]

    def continues(self, index: LogIndex, term: Term) -> bool:
        """Whether the log continues the snapshot that was taken after this entry."""
        if index == self.base_index:
            return True  # no term is left to compare, and none is needed: dropped entries were committed
        return self.base_index < index <= self.last_index and self.entry_at(index).term == term


@attrs.frozen
class SegmentEnd:
    """The end of a segment. Unless it is sealed, the next batch goes there. `header` is None if it is damaged."""

    path: Path
    header: SegmentHeader | None
    position: BatchPosition
    is_sealed: bool


@attrs.frozen
class LastBatch:
    """The last batch of the log. It is the only one that may be readable without being durable."""

    path: Path
    offset: int
    data: bytes


@attrs.frozen
class LogRead:
    """The result of `read_log`: the recovered state, and what `Wal.open` needs to repair and continue the log."""

    recovered: Recovered
    end: SegmentEnd
    header: SegmentHeader  # of the segment that the next batch goes to
    last_batch: LastBatch | None
    unused: Path | None  # a segment made by a roll that was interrupted before the seal
    sizes: Mapping[str, int]  # the size of each segment, except `unused`


class LogReader:
    """Reads segments one by one, and holds the state of the log so far.

    If `owner` is None, the owner of the first segment is expected in all others.

    The methods `damaged` and `foreign` raise, so here a call of them never returns. The subclass for `bankd verify`
    records the damage and returns instead. Later records are then still read, but no longer applied.
    """

    def __init__(self, owner: Owner | None, first_needed: LogIndex = FIRST_INDEX) -> None:
        """Entries before `first_needed` are checked and dropped, as if their segments had been deleted."""
        self._first_needed = first_needed
        self.owner = owner
        self.hard_state = HardState()
        self.entries: list[Entry] = []
        self.entries_read = 0  # replaced ones included
        self.base_index = LogIndex(0)  # the index before the first of `entries`
        self.is_readable = True  # no damage so far
        self.torn: TornTail | None = None
        self.last_batch: LastBatch | None = None
        self.unused: Path | None = None  # an empty last segment that an interrupted roll has left
        self.end: SegmentEnd | None = None  # the last segment's end; None if there is none, or damage hides it
        self.last_sequence = 0  # the number of the last segment read; 0 before the first
        self._base_term = Term(0)  # 0 if unknown

    @property
    def next_index(self) -> LogIndex:
        return LogIndex(self.base_index + len(self.entries) + 1)

    @property
    def last_term(self) -> Term:
        """The term of the last entry, 0 without one."""
        return self._term_at(LogIndex(self.next_index - 1))

    @property
    def recovered(self) -> Recovered:
        return Recovered(self.hard_state, tuple(self.entries), self.torn, self.base_index)

    def begins_too_late(self, covered_index: LogIndex) -> bool:
        """Whether there is a gap between a snapshot that ends at `covered_index` and the beginning of the log."""
        return self.base_index > covered_index

    def read_segment(self, path: Path, data: Sliceable, *, is_last: bool) -> None:
        """Read the next segment: check its name and header, check that it continues the log, and apply its batches.

        `is_last` means that no file follows it. During the checks, `self.end` is still the previous segment's end.
        """
        self.check_name(path)
        header = self._read_header(path, data)
        if self.end is not None and not self.end.is_sealed:
            # A roll creates the next segment before it seals the previous one. A crash in between leaves a last
            # segment with only zeros after its header.
            if is_last and header is not None and is_zero(data, start=SECTOR_BYTES):
                self.unused = path
                return
            self.damaged(self.end.path, self.end.position.offset, f"a seal: {path.name} follows")
        if header is not None and self.is_readable:
            self._check_continues(path, header)
        position = first_position_without_header(data) if header is None else first_position(data, header)
        self.end = None if position is None else self._read_batches(path, data, header, position)

    def read_batch(self, path: Path, scanned: Sound) -> None:
        for record in scanned.batch.records:
            if not self.is_readable:
                return
            expected = self._apply(record)
            if expected is not None:
                self.damaged(path, scanned.position.offset, expected)

    def check_name(self, path: Path) -> None:
        """Check that a segment has the next sequence number. The first segment's name says where the log begins."""
        sequence = sequence_in(path.name)
        assert sequence is not None, f"{path.name} is not a segment"
        if self.last_sequence and sequence != self.last_sequence + 1:
            self.damaged(path, 0, f"segment {self.last_sequence + 1}, not {sequence}")
        elif not self.last_sequence and sequence > 1:  # the earlier segments were deleted
            self._begin_after(LogIndex(first_index_of(path.name) - 1), Term(0))
        self.last_sequence = sequence

    def damaged(self, path: Path, offset: int | None, expected: str) -> None:
        raise damaged(path, offset or 0, expected)

    def foreign(self, path: Path, owner: Owner) -> None:
        raise DataDirForeign(f"{path} belongs to {owner}, this is {self.owner}: put back its own log")

    def _read_header(self, path: Path, data: Sliceable) -> SegmentHeader | None:
        try:
            header, owner = parse_header(data[:SECTOR_BYTES], path)
        except HeaderDamaged as damage:
            self.damaged(path, 0, str(damage))
            return None
        self.owner = self.owner or owner
        if owner != self.owner:
            self.foreign(path, owner)
        if header.name != path.name:
            self.damaged(path, 0, f"segment {path.name}, not {header.name} under another name")
        if (expected := cut_short(header, len(data))) is not None:
            self.damaged(path, len(data), expected)
        return header

    def _check_continues(self, path: Path, header: SegmentHeader) -> None:
        """Report damage unless the segment begins at the index, batch and checksum at which the log ends so far."""
        batch, running_crc = 1, 0  # where a new log begins
        if self.end is not None:
            batch, running_crc = self.end.position.number, self.end.position.running_crc
        elif header.sequence > 1:  # the earlier segments were deleted
            batch, running_crc = header.first_batch, header.running_crc
        if (header.first_index, header.first_batch, header.running_crc) != (self.next_index, batch, running_crc):
            expected = f"a segment that continues at index {self.next_index}, batch {batch}, checksum {running_crc:08x}"
            actual = f"{header.first_index}, {header.first_batch}, {header.running_crc:08x}"
            self.damaged(path, 0, f"{expected}, not at {actual}")

    def _read_batches(
        self, path: Path, data: Sliceable, header: SegmentHeader | None, first: BatchPosition
    ) -> SegmentEnd | None:
        """Apply the batches of one segment, and return its end. Return None if corruption hides the end."""
        position: BatchPosition | None = first
        last_batch_offset = 0  # 0 means no batch yet, because a segment begins with its header.
        is_sealed = False
        for scanned in scan(data, first):
            match scanned:
                case Sound():
                    self.read_batch(path, scanned)
                    position = scanned.after
                    last_batch_offset = scanned.position.offset
                    is_sealed = scanned.is_seal
                case TornWrite():
                    self.torn = TornTail(path.name, scanned.position.offset, scanned.reason)
                case Corruption():
                    self.damaged(path, scanned.position.offset, str(scanned))
                    position = None
                case _:
                    assert_never(scanned)
        if position is None:
            return None
        if last_batch_offset:
            self.last_batch = LastBatch(path, last_batch_offset, data[last_batch_offset : position.offset])
        return SegmentEnd(path, header, position, is_sealed)

    def _apply(self, record: Record) -> str | None:
        """Apply one record. If it cannot follow the earlier ones, return a description of what was expected instead."""
        match record:
            case Entry():
                return self._append(record)
            case HardState():
                if record.term < self.hard_state.term:
                    return f"a term of {self.hard_state.term} or more, not {record.term}"
                self.hard_state = record
            case Base():  # A snapshot replaces the log so far.
                self._begin_after(record.index, record.term)
            case Seal():
                if record.next_index != self.next_index:
                    return f"a seal at index {self.next_index}, not at {record.next_index}"
            case _:
                assert_never(record)
        return None

    def _append(self, entry: Entry) -> str | None:
        """Apply an entry, which replaces all entries from its index on. The result is that of `_apply`."""
        if not FIRST_INDEX <= entry.index <= self.next_index:
            return f"an entry at index {self.next_index} or before, not at {entry.index}"
        term_before = self._term_at(LogIndex(entry.index - 1))
        if entry.term < term_before:
            return f"an entry of term {term_before} or later, not of {entry.term}"
        if entry.index <= self.base_index:  # it replaces entries of a deleted segment
            self._begin_after(LogIndex(entry.index - 1), Term(0))
        if entry.index < self._first_needed:  # The entry is not kept. Only its index and term are.
            self._begin_after(entry.index, entry.term)
        else:
            del self.entries[entry.index - self.base_index - 1 :]
            self.entries.append(entry)
        self.entries_read += 1
        return None

    def _begin_after(self, index: LogIndex, term: Term) -> None:
        self.entries.clear()
        self.base_index, self._base_term = index, term

    def _term_at(self, index: LogIndex) -> Term:
        """Return the term of the entry at `index`, or 0 if it is unknown. `index` must not be beyond the last entry."""
        if index > self.base_index:
            return self.entries[index - self.base_index - 1].term
        return self._base_term if index == self.base_index else Term(0)


def read_log(
    disk: Disk,
    directory: Path,
    identity: Identity,
    covered_index: LogIndex = LogIndex(0),
    report: Report = no_report,
    first_needed: LogIndex = FIRST_INDEX,
) -> LogRead:
    """Read the whole log in `directory`. Only the entries from `first_needed` on stay in memory.

    A snapshot covers the entries up to `covered_index`, so the log need not hold them.

    Raises:
      LogDamaged: the log is not what was written, and no unfinished write explains it.
      DataDirForeign: a segment belongs to another node, or a newer program wrote it.
      DiskFailed: reading failed.
    """
    log = LogReader(Owner.of(identity), first_needed)
    sizes = dict[str, int]()
    names = segment_names(disk, directory)
    if not names:
        raise damaged(directory, 0, "at least one segment: a log was begun here")
    for done, name in enumerate(names):
        report("files of the log read", done, len(names))
        with open_segment(disk, directory / name) as data:
            log.read_segment(directory / name, data, is_last=name == names[-1])
        sizes[name] = len(data)
    report("files of the log read", len(names), len(names))
    end = log.end
    assert end is not None, "damage was not raised"
    assert end.header is not None, "damage was not raised"
    if end.is_sealed:
        raise damaged(directory, 0, f"a segment after {names[-1]}, which is sealed")
    if log.begins_too_late(covered_index):
        expected = f"a log that continues after index {covered_index}, not after {log.base_index}"
        raise damaged(directory / names[0], 0, f"{expected}: a snapshot or an earlier segment is missing or damaged")
    if log.unused is not None:
        del sizes[log.unused.name]
    return LogRead(log.recovered, end, end.header, log.last_batch, log.unused, sizes)


class _FileWindow:
    """The bytes of a file, of which only a part is in memory. A whole segment may not fit into a small container."""

    def __init__(self, file: DiskFile) -> None:
        self._file = file
        self._size = file.size()
        self._begin, self._window = 0, b""

    def __len__(self) -> int:
        return self._size

    def __getitem__(self, span: "slice[int | None, int, None]", /) -> bytes:
        begin, end, _ = span.indices(self._size)
        if begin < self._begin or end > self._begin + len(self._window):
            self._begin, self._window = begin, self._file.pread(max(end - begin, WINDOW_BYTES), begin)
        return self._window[begin - self._begin : end - self._begin]


@contextmanager
def open_segment(disk: Disk, path: Path) -> Iterator[Sliceable]:
    """Open a segment for reading. Slicing it may raise DiskFailed."""
    with closing(disk.open(path)) as file:
        yield _FileWindow(file)


def segment_names(disk: Disk, directory: Path) -> list[str]:
    """Return the names of all segments, in order of sequence."""
    return [name for name in disk.listdir(directory) if sequence_in(name) is not None]
