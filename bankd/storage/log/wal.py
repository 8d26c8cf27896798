"""The write-ahead log: appends batches, makes them durable, moves from segment to segment.

One `write`, then one `sync`, in turn: what a batch says about its forerunner (it was durable) rests on
that. After a failure nothing more may be called. Formats are in records.py and segment.py, reading back
in recovery.py.

A roll, in the order that every crash survives:
1. a prepared file of zeros gets its header, is synced, renamed, and its directory synced;
2. the old segment gets its seal and is synced;
3. the next batch goes into the new one.
So a sealed segment always has a next one, and a missing last segment shows. A crash between 1 and 2
leaves an untouched segment after an unsealed one: `open` removes it.

Every segment begins with the hard state, so that those before it may be deleted (`prune`), once a snapshot covers the
entries that they hold. The oldest goes first, and the last two stay: the last may not have come to its first batch.

Term and vote are kept once more, next to the log (state_file.py). That costs a second sync when they change, which is when
leaders do, and none otherwise.
"""

import secrets
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from enum import Enum, auto
from itertools import pairwise
from pathlib import Path
from typing import Final

import attrs

from bankd.core.raft.messages import HardState
from bankd.core.raft.ready import Persist
from bankd.storage.files.disk import Disk
from bankd.storage.files.file_names import STATE
from bankd.storage.files.identity import Identity
from bankd.storage.log.records import (
    BATCH_BYTES_MAX,
    EDGE,
    SECTOR_BYTES,
    Base,
    Place,
    Write,
    data_size,
    encode_batch,
    encode_seal,
    padded_size,
)
from bankd.storage.log.recovery import FIRST_INDEX, LogRead, Recovered, read_file, read_log, segment_names
from bankd.storage.log.scan import is_zero
from bankd.storage.log.segment import PreallocatedSegment, SegmentHeader, begin, damaged, first_index_of, write_zeros
from bankd.storage.log.state_file import FIRST_START, STATE_BYTES, NewStart, StateFile, find_lost_vote, read_state
from bankd.types import LogIndex, Report, no_report

_SPARE_NAME: Final = "spare.tmp"
_SHORT_NAME: Final = "short.tmp"

# Zeros written and synced in one step of filling. A commit at the same time waits for at most one step: fdatasync of the log
# measured p99 0.7 ms at 128 KiB, 3.6 ms at 1 MiB. A log that is written fast needs faster filling more than low latency.
FILL_STEP_BYTES_MIN: Final = 128 << 10
FILL_STEP_BYTES_MAX: Final = 4 << 20
_NO_META: Final = "nothing: the directory has no META, so it never held a log (put META back; nothing was changed)"
# A start reads two segments at least, at 20 us a batch. One of 64 MiB could have four times as many.
SEGMENT_BATCHES_MAX: Final = 32_768
FILL_PER_BYTE_WRITTEN: Final = 4  # so the next segment is ready when this one is a quarter full


def _random_nonce() -> int:
    return secrets.randbits(64)


@attrs.frozen
class WalOptions:
    """Sizes in bytes, multiples of 512.

    `short_segment_bytes`: of a segment made while a commit waits, because no spare is ready: the first one of
    all, under a load that outruns the filling, and on a disk that is nearly full. 1 MiB of zeros takes about 1 ms, 64 MiB about 100.
    """

    segment_bytes: int = 64 << 20
    short_segment_bytes: int = 1 << 20
    new_nonce: Callable[[], int] = _random_nonce


def log_write(persist: Persist) -> Write | None:
    """What a write of Raft's puts into the log; None: nothing, it only waits for those before it."""
    if persist.base is not None:
        return persist.hard_state, (Base(persist.base.index, persist.base.term), *persist.entries)
    if persist.entries or persist.hard_state is not None:
        return persist.hard_state, persist.entries
    return None


class _Next(Enum):
    """Which call may come next."""

    WRITE = auto()
    SYNC = auto()
    NONE = auto()  # closed, or an operation failed: what is on the disk is unknown


class Wal:
    """The log of one node, open for appending. One thread at a time, but see `preallocate_next`."""

    def __init__(
        self, disk: Disk, directory: Path, identity: Identity, options: WalOptions, read: LogRead, state: StateFile
    ) -> None:
        """Take over a log that was read and repaired; see `open`."""
        self._disk = disk
        self._directory = directory
        self._identity = identity
        self._options = options
        self._file = disk.open(read.end.path)
        self._capacity = read.header.capacity
        self._place = read.end.place
        self._first_batch = read.header.first_batch  # of the segment being written
        self._next_index = LogIndex(read.recovered.last_index + 1)
        self._hard_state = read.recovered.hard_state
        self._is_hard_state_new = True  # it may differ from the copy in `_state`
        self._state = state
        self._sizes = dict(read.sizes)
        self._name = read.end.path.name
        self._next = _Next.WRITE
        self._preallocated = PreallocatedSegment(disk, directory / _SPARE_NAME, options.segment_bytes)
        self._bytes_written = 0
        self._bytes_filled_for = 0
        self.sequence = read.header.sequence  # of the segment being written; each wants one spare after it

    @classmethod
    def create(cls, disk: Disk, directory: Path, identity: Identity, options: WalOptions) -> None:
        """Begin an empty log: its first segment is durable on return.

        For a data directory that has no META yet. What an earlier attempt left is replaced.

        Raises:
          LogDamaged: there is a log with something in it, or one was opened here.
          DiskFailed, DiskFull.
        """
        if STATE in disk.listdir(directory):
            raise damaged(directory / STATE, 0, _NO_META)
        for name in segment_names(disk, directory):
            path = directory / name
            if not is_zero(read_file(disk, path), SECTOR_BYTES):
                raise damaged(path, SECTOR_BYTES, _NO_META)
            disk.unlink(path)
        create_log(disk, directory, identity, options)

    @classmethod
    def open(
        cls,
        disk: Disk,
        directory: Path,
        identity: Identity,
        options: WalOptions,
        covered_index: LogIndex = LogIndex(0),
        start: NewStart = FIRST_START,
        report: Report = no_report,
        first_needed: LogIndex = FIRST_INDEX,
    ) -> tuple["Wal", Recovered]:
        """Read the log, cut off an unfinished last write, and make everything that is answered durable, names included.

        `covered_index`: a durable snapshot covers the entries up to there, so that the log need not hold them. `first_needed`: at most that; earlier
        entries are not returned. The two segments that always stay may have 100 MB of them.

        Raises:
          LogDamaged: damage that no unfinished write explains, or a term or a vote that the log has lost; nothing was
            changed.
          DataDirForeign: a segment is another node's, or a newer program's.
          DiskFailed, DiskFull.
        """
        read = read_log(disk, directory, identity, covered_index, report, first_needed)
        hard_state = read.recovered.hard_state
        found = read_state(disk, directory, identity)
        if (expected := find_lost_vote(hard_state, found)) is not None:
            raise damaged(directory, 0, expected)
        _repair(disk, read)
        state = StateFile.begin(disk, directory, identity, found, hard_state, start)
        wal = cls(disk, directory, identity, options, read, state)
        return wal, attrs.evolve(read.recovered, starts=state.starts)

    def write(self, writes: Sequence[Write]) -> None:
        """Append `writes` as one batch, in order, without making it durable. At least one record.

        Entries are contiguous within a write; one whose index is not beyond the log's end replaces
        everything from that index on. A base comes before the entries after it, and replaces the whole log. After a
        crash before `sync` the batch is there as a whole or not at all.

        Raises:
          DiskFailed, DiskFull: what is on the disk is unknown. Never call again.
        """
        if self.write_here(writes, BATCH_BYTES_MAX):
            return
        self._next = _Next.NONE
        if self._place.sector > 1:  # a batch that no segment can hold grows an empty one
            self._roll()
            writes = [(self._hard_state, ()), *writes]
        self._write(writes, data_size(writes))

    def write_here(self, writes: Sequence[Write], data_bytes_max: int) -> bool:
        """Do what `write` does, if `writes` take at most so many bytes of header and records, and need no new segment. Otherwise do nothing.

        Returns whether it was done. Raises as `write`.
        """
        assert self._next is _Next.WRITE, f"write while {self._next} was due"
        data_bytes = data_size(writes)
        if data_bytes > data_bytes_max or not self.has_room(data_bytes):
            return False
        self._write(writes, data_bytes)
        return True

    def _write(self, writes: Sequence[Write], data_bytes: int) -> None:
        self._next = _Next.NONE
        batch, running_crc = encode_batch(self._place, writes, data_bytes)
        self._note(writes)
        self._append(batch, running_crc)
        self._next = _Next.SYNC

    def sync(self) -> None:
        """Make the last write durable. One fdatasync, two if it brought another term or vote; with nothing written, none.

        Raises:
          DiskFailed: it may or may not be durable. Never call again: the kernel may have dropped it.
        """
        if self._next is _Next.WRITE:
            return
        assert self._next is _Next.SYNC, "sync after a failure"
        self._next = _Next.NONE
        self._file.sync()
        # The copy comes second: ahead of the log, it would be the proof of a loss.
        if self._is_hard_state_new:
            self._is_hard_state_new = False
            if self._hard_state != self._state.hard_state:
                self._state.write(self._hard_state)
        self._next = _Next.WRITE

    def preallocate_next(self) -> Iterator[None]:
        """Prepare the segment after this one, some zeros at each step. May be abandoned.

        Does nothing if the disk has no room for two: the next segment is a short one then, so the log uses what is left little by little.
        The one thing that another thread may do while this one writes. Wanted after every change of `sequence`.

        Raises:
          DiskFailed, DiskFull.
        """
        return self._preallocated.fill(self._fill_step_bytes, 2 * self._options.segment_bytes)

    def prune(self, covered_index: LogIndex) -> int:
        """Delete the segments that hold nothing after `covered_index`, which a durable snapshot covers.

        Returns how many. Any thread may call it: it looks at names alone, and never at the two segments in use.

        Raises:
          DiskFailed.
        """
        names = segment_names(self._disk, self._directory)[:-1]
        deleted = 0
        for name, following in pairwise(names):
            if first_index_of(following) - 1 > covered_index:
                break
            self._disk.unlink(self._directory / name)
            # Each by itself: a disk may keep a later deletion without an earlier one, and that gap would be damage.
            self._disk.fsync_dir(self._directory)
            del self._sizes[name]
            deleted += 1
        return deleted

    def close(self) -> None:
        """Close the files. Does not sync."""
        self._next = _Next.NONE
        self._file.close()
        self._state.close()

    def has_room(self, data_bytes: int) -> bool:
        """Whether a batch with `data_bytes` of header and records needs no new segment."""
        seal_at = self._place.sector * SECTOR_BYTES + padded_size(data_bytes)
        if self._place.number - self._first_batch >= SEGMENT_BATCHES_MAX and self.has_preallocated:
            return False
        return seal_at + SECTOR_BYTES <= self._capacity

    @property
    def has_preallocated(self) -> bool:
        """Whether the next roll finds its segment prepared."""
        return self._preallocated.ready

    @property
    def size_bytes(self) -> int:
        """The room that the log's files take, the spare and the copy of term and vote included. Any thread may ask."""
        segments = tuple(self._sizes.values())  # in one step, for `prune` may be at work in another thread
        return sum(segments) + self._preallocated.size_bytes + STATE_BYTES

    def _note(self, writes: Sequence[Write]) -> None:
        for hard_state, entries in writes:
            if hard_state is not None:
                self._hard_state, self._is_hard_state_new = hard_state, True
            if entries:
                first, last = entries[0].index, entries[-1].index
                is_new_base = type(entries[0]) is Base
                assert is_new_base or 1 <= first <= self._next_index, f"entry {first} after {self._next_index - 1}"
                assert last - first == len(entries) - 1, f"entries {first} to {last} have gaps"
                self._next_index = LogIndex(last + 1)

    def _fill_step_bytes(self) -> int:
        written = self._bytes_written - self._bytes_filled_for
        self._bytes_filled_for += written
        return min(max(FILL_PER_BYTE_WRITTEN * written, FILL_STEP_BYTES_MIN), FILL_STEP_BYTES_MAX)

    def _append(self, batch: bytearray, running_crc: int) -> None:
        place = self._place
        self._file.pwrite(batch, place.sector * SECTOR_BYTES)
        self._bytes_written += len(batch)
        sector = place.sector + len(batch) // SECTOR_BYTES
        self._place = Place(place.nonce, sector, place.number + 1, running_crc)
        if sector * SECTOR_BYTES > self._capacity:  # a batch that was too large has made the file grow
            self._sizes[self._name] = max(self._sizes[self._name], sector * SECTOR_BYTES)

    def _roll(self) -> None:
        seal, running_crc = encode_seal(self._place, self._next_index)
        spare = (
            self._preallocated
            if self.has_preallocated
            else _preallocate_short(self._disk, self._directory, self._options)
        )
        nonce, number = self._options.new_nonce(), self._place.number + 1
        header = SegmentHeader(self.sequence + 1, self._next_index, number, nonce, spare.capacity, running_crc)
        file, first_crc = begin(self._disk, spare.path, header, self._identity)
        spare.renamed()
        self._append(seal, running_crc)
        self._file.sync()
        self._file.close()
        self._file, self._capacity, self.sequence = file, spare.capacity, header.sequence
        self._name, self._sizes[header.name] = header.name, spare.capacity
        self._place, self._first_batch = Place(nonce, 1, number, first_crc), number


def create_log(
    disk: Disk,
    directory: Path,
    identity: Identity,
    options: WalOptions,
    *,
    sequence: int = 1,
    hard_state: HardState | None = None,
) -> None:
    """Begin a log without entries, whose first segment has that number: it is durable on return, `hard_state` with it.

    Raises:
      DiskFailed, DiskFull.
    """
    spare = _preallocate_short(disk, directory, options)
    header = SegmentHeader(sequence, LogIndex(1), 1, options.new_nonce(), spare.capacity, 0)
    file, _ = begin(disk, spare.path, header, identity, hard_state)
    file.close()


def _preallocate_short(disk: Disk, directory: Path, options: WalOptions) -> PreallocatedSegment:
    spare = PreallocatedSegment(disk, directory / _SHORT_NAME, options.short_segment_bytes)
    for _ in spare.fill(lambda: options.short_segment_bytes):
        pass
    return spare


def _repair(disk: Disk, read: LogRead) -> None:
    """Bring the disk to the state that was read, durably; after a crash in here it reads the same."""
    if read.recovered.torn is not None:
        _cut_off(disk, read.end.path, read.recovered.torn.offset)
    if read.unused is not None:
        disk.unlink(read.unused)
        # A rename that a crash left half done has both names stand for one file. If this one came back after the next
        # roll had begun to fill that file with zeros again, a segment without a header would stand here.
        disk.fsync_dir(read.unused.parent)
    # The last batch may be in the page cache only, even marked clean by an fsync that failed: written again, it is
    # dirty, and this sync is about it. Everything before it was synced by the process that wrote it.
    if read.last_batch is not None:
        with closing(disk.open(read.last_batch.path)) as file:
            file.pwrite(read.last_batch.data, read.last_batch.offset)
            file.sync()


def _cut_off(disk: Disk, path: Path, start: int) -> None:
    """Put zeros over an unfinished write, durably, and over the rest of the file: its sectors may be anywhere there.

    Its first sector stays a torn one until the others are durable. If all were written in one step and that sync failed,
    the next process would read zeros that never reach the disk, take them for a clean end, and write its batches
    in front of sectors that a power loss brings back. Its back edge goes first of it: a write of zeros that came to a part
    of the sector, of which the disk kept a part, would leave both edges around a header that is gone: corruption.
    """
    with closing(disk.open(path)) as file:
        after = start + SECTOR_BYTES
        if not any(file.pread(SECTOR_BYTES, start)):
            file.pwrite(EDGE, start)
            file.sync()
        write_zeros(file, after, max(after, file.size()))
        write_zeros(file, after - len(EDGE), after)
        write_zeros(file, start, after)
