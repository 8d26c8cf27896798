"""The write-ahead log: append batches, make them durable, and roll over from one segment to the next.

The *spare* is a preallocated file of zeros that becomes the next segment.

`write` and `sync` must alternate, because recovery takes a batch as proof that the previous one was durable. After a
failure, the log must not be used again. The formats are in records.py and segment.py,
and recovery.py reads the log back.

A roll takes three steps, in an order that is safe at every crash:
1. A preallocated file of zeros gets its header, and is synced and renamed. Then its directory is synced.
2. The old segment gets its seal and is synced.
3. The next batch goes into the new segment.

So a sealed segment always has a successor, and a missing last segment is detected. A crash between steps 1 and 2 leaves
an empty segment after an unsealed one, and `open` removes it.

Every segment begins with the hard state, so earlier segments can be deleted (`prune`) once a snapshot covers their
entries. The oldest is deleted first. The last two are always kept, because the last may not have its first batch yet.

A second copy of term and vote is kept next to the log (state_file.py). It costs a second sync only when they change,
that is, in elections.

If no preallocated file is ready, at the first start or when the load outruns the disk, a roll makes a short segment on
the spot. A segment ends early after SEGMENT_BATCHES_MAX batches, if the next one is ready.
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
from bankd.storage.files.lock import changed_meanwhile
from bankd.storage.log.records import (
    BATCH_BYTES_MAX,
    EDGE,
    SECTOR_BYTES,
    Base,
    BatchPosition,
    Write,
    data_size,
    encode_batch,
    encode_seal,
    padded_size,
)
from bankd.storage.log.recovery import FIRST_INDEX, LogRead, Recovered, open_segment, read_log, segment_names
from bankd.storage.log.scan import is_zero
from bankd.storage.log.segment import PreallocatedSegment, SegmentHeader, begin, damaged, first_index_of, write_zeros
from bankd.storage.log.state_file import FIRST_START, STATE_BYTES, NewStart, StateFile, find_lost_vote, read_state
from bankd.types import LogIndex, Report, no_report

_SPARE_NAME: Final = "spare.tmp"
_SHORT_NAME: Final = "short.tmp"

# How many zeros one step of preallocation writes and syncs. A concurrent commit waits for at most one step: fdatasync
# of the log measured p99 0.7 ms at 128 KiB, and 3.6 ms at 1 MiB. Under heavy load the steps grow, because having the
# next segment ready then matters more than low latency.
FILL_STEP_BYTES_MIN: Final = 128 << 10
FILL_STEP_BYTES_MAX: Final = 4 << 20
_NO_META: Final = "nothing: the directory has no META, so it never held a log (put META back; nothing was changed)"
# This limits the time of a start, which reads at least two segments at 20 us per batch. Without the limit, a segment of
# 64 MiB could hold four times as many batches.
SEGMENT_BATCHES_MAX: Final = 32_768
FILL_PER_BYTE_WRITTEN: Final = 4  # so the next segment is ready when this one is a quarter full


def _random_nonce() -> int:
    return secrets.randbits(64)


@attrs.frozen
class WalOptions:
    """The sizes of segments, in bytes. They must be multiples of 512.

    A short segment is created while a commit waits, when no spare is ready. That happens for the very first segment,
    under a load that outruns preallocation, and on a nearly full disk. Writing 1 MiB of zeros takes about 1 ms,
    and 64 MiB about 100 ms.
    """

    segment_bytes: int = 64 << 20
    short_segment_bytes: int = 1 << 20
    new_nonce: Callable[[], int] = _random_nonce


def log_write(persist: Persist) -> Write | None:
    """Return what a Persist from Raft writes to the log, or None if it only waits for earlier writes."""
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
    """The log of one node, open for appending.

    Only one thread may use it at a time, except where a method says otherwise.
    """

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
        self._position = read.end.position  # where the next batch goes
        self._first_batch = read.header.first_batch  # of the segment being written
        self._next_index = LogIndex(read.recovered.last_index + 1)
        self._hard_state = read.recovered.hard_state
        self._is_hard_state_new = True  # whether it may differ from the copy in `_state_file`
        self._state_file = state
        self._sizes = dict(read.sizes)  # the size of each segment, by file name
        self._name = read.end.path.name
        self._next_call = _Next.WRITE
        self._preallocated = PreallocatedSegment(disk, directory / _SPARE_NAME, options.segment_bytes)
        self._bytes_written = 0
        self._bytes_written_at_last_fill = 0
        self.sequence = read.header.sequence  # the current segment's number; each change calls for a new spare

    @classmethod
    def create(cls, disk: Disk, directory: Path, identity: Identity, options: WalOptions) -> None:
        """Create an empty log in a data directory that has no META yet. Its first segment is durable on return.

        The remains of an earlier attempt are replaced.

        Raises:
          LogDamaged: the directory holds a log that is not empty, or that has been opened before.
          DiskFailed, DiskFull.
        """
        if STATE in disk.listdir(directory):
            raise damaged(directory / STATE, 0, _NO_META)
        for name in segment_names(disk, directory):
            path = directory / name
            with open_segment(disk, path) as data:
                if not is_zero(data, SECTOR_BYTES):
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
        """Read the log, cut off a torn last write, and make everything that is returned durable, including file names.

        A durable snapshot covers the entries up to `covered_index`, so the log need not hold them. Entries before
        `first_needed`, which is at most `covered_index`, are not returned: the two segments that are always kept may
        hold 100 MB of them.

        Raises:
          LogDamaged: there is damage that a torn write cannot explain, or the log has lost a term or a vote.
            Nothing was changed.
          DataDirForeign: a segment belongs to another node, or a newer program wrote it.
          DiskFailed, DiskFull.
        """
        read = read_log(disk, directory, identity, covered_index, report, first_needed)
        hard_state = read.recovered.hard_state
        stored = read_state(disk, directory, identity)
        if (expected := find_lost_vote(hard_state, stored)) is not None:
            raise damaged(directory, 0, expected)
        _repair(disk, read)
        state = StateFile.begin(disk, directory, identity, stored, hard_state, start)
        wal = cls(disk, directory, identity, options, read, state)
        return wal, attrs.evolve(read.recovered, starts=state.starts)

    def write(self, writes: Sequence[Write]) -> None:
        """Append `writes` as one batch, in order, without making it durable. There must be at least one record.

        Entries are contiguous within a write; one whose index is not beyond the log's end replaces
        everything from that index on. A `Base` record restarts the log after a snapshot: it replaces the whole log, and
        must precede the entries of its write. After a crash before `sync` the batch is there as a whole or not at all.

        Raises:
          DiskFailed, DiskFull: the state of the disk is unknown, and the log must not be used again.
        """
        if self.write_here(writes, BATCH_BYTES_MAX):
            return
        self._next_call = _Next.NONE
        # The batch does not fit, so roll to a new segment, which must begin with the hard state. The exception is a
        # segment that has only its header, in sector 0. That segment is kept, and grows to hold the oversized batch.
        if self._position.sector > 1:
            self._roll()
            writes = [(self._hard_state, ()), *writes]
        self._write(writes, data_size(writes))

    def write_here(self, writes: Sequence[Write], data_bytes_max: int) -> bool:
        """Write like `write`, but only if the batch is small and fits into the current segment.

        Header and records may take at most `data_bytes_max`.

        Return whether the batch was written. Raises the same errors as `write`.
        """
        assert self._next_call is _Next.WRITE, f"write while {self._next_call} was due"
        data_bytes = data_size(writes)
        if data_bytes > data_bytes_max or not self.has_room(data_bytes):
            return False
        self._write(writes, data_bytes)
        return True

    def _write(self, writes: Sequence[Write], data_bytes: int) -> None:
        self._next_call = _Next.NONE
        batch, running_crc = encode_batch(self._position, writes, data_bytes)
        self._track_writes(writes)
        self._append(batch, running_crc)
        self._next_call = _Next.SYNC

    def sync(self) -> None:
        """Make the last write durable.

        This takes one fdatasync, or two if the term or the vote changed, or none if nothing was written.

        Raises:
          DiskFailed: the write may or may not be durable. Do not retry, because the kernel may have dropped it.
        """
        if self._next_call is _Next.WRITE:
            return
        assert self._next_call is _Next.SYNC, "sync after a failure"
        self._next_call = _Next.NONE
        self._file.sync()
        # Write the copy second: recovery takes a copy that is ahead of the log as proof that the log lost data.
        if self._is_hard_state_new:
            self._is_hard_state_new = False
            if self._hard_state != self._state_file.hard_state:
                self._state_file.write(self._hard_state)
        self._next_call = _Next.WRITE

    def preallocate_next(self) -> Iterator[None]:
        """Return an iterator that prepares the next segment, writing some zeros at each step. It may be abandoned.

        Call this after every change of `sequence`. Another thread may run it while this one writes.

        It does nothing if the disk has no room for two segments. The next segment is then a short one, so the log uses
        the remaining space gradually.

        Raises:
          DiskFailed, DiskFull.
        """
        return self._preallocated.fill(self._fill_step_bytes, least_free_bytes=2 * self._options.segment_bytes)

    def prune(self, covered_index: LogIndex) -> int:
        """Delete the segments that hold nothing after `covered_index`, which a durable snapshot covers.

        Return how many were deleted. Any thread may call this, because it uses only file names and never touches the
        last two segments.

        Raises:
          DiskFailed.
        """
        # This slice spares the last segment. `pairwise` spares the one before it, which appears only as `following`.
        names = segment_names(self._disk, self._directory)[:-1]
        deleted = 0
        for name, following in pairwise(names):
            last_index = first_index_of(following) - 1
            if last_index > covered_index:
                break
            self._disk.unlink(self._directory / name)
            # Sync after each deletion. Otherwise a crash could keep a later deletion without an earlier one, and
            # recovery would report the gap as damage.
            self._disk.fsync_dir(self._directory)
            del self._sizes[name]
            deleted += 1
        return deleted

    def check_files(self) -> None:
        """Raise DiskFailed if a segment is missing or was cut. Only the thread that prunes may call this."""
        sizes = self._sizes.copy()  # in one step, because another thread may be rolling
        names = self._disk.listdir(self._directory)
        for name, size in sizes.items():
            if name not in names:
                raise changed_meanwhile(self._directory / name, "deleted or moved")
            with closing(self._disk.open(self._directory / name)) as file:
                if file.size() < size:
                    raise changed_meanwhile(self._directory / name, "cut")

    def close(self) -> None:
        """Close the files. Does not sync."""
        self._next_call = _Next.NONE
        self._file.close()
        self._state_file.close()

    def has_room(self, data_bytes: int) -> bool:
        """Whether a batch with `data_bytes` of header and records needs no new segment."""
        seal_at = self._position.sector * SECTOR_BYTES + padded_size(data_bytes)
        if self._position.number - self._first_batch >= SEGMENT_BATCHES_MAX and self.has_preallocated:
            return False
        return seal_at + SECTOR_BYTES <= self._capacity

    @property
    def has_preallocated(self) -> bool:
        """Whether the next roll finds its segment prepared."""
        return self._preallocated.ready

    @property
    def size_bytes(self) -> int:
        """The total size of the log's files, including the spare and the copy of term and vote.

        Any thread may read it.
        """
        segments = tuple(self._sizes.values())  # copied in one step, because another thread may be pruning
        return sum(segments) + self._preallocated.size_bytes + STATE_BYTES

    def _track_writes(self, writes: Sequence[Write]) -> None:
        """Update the hard state and the next index for `writes`, and assert that their entries leave no gap."""
        for hard_state, entries in writes:
            if hard_state is not None:
                self._hard_state = hard_state
                self._is_hard_state_new = True
            if entries:
                first, last = entries[0].index, entries[-1].index
                is_new_base = type(entries[0]) is Base
                assert is_new_base or 1 <= first <= self._next_index, f"entry {first} after {self._next_index - 1}"
                assert last - first == len(entries) - 1, f"entries {first} to {last} have gaps"
                self._next_index = LogIndex(last + 1)

    def _fill_step_bytes(self) -> int:
        """Return how many zeros to preallocate next, in proportion to what the log has written since the last step."""
        written = self._bytes_written - self._bytes_written_at_last_fill
        self._bytes_written_at_last_fill += written
        return min(max(FILL_PER_BYTE_WRITTEN * written, FILL_STEP_BYTES_MIN), FILL_STEP_BYTES_MAX)

    def _append(self, batch: bytearray, running_crc: int) -> None:
        position = self._position
        self._file.pwrite(batch, position.sector * SECTOR_BYTES)
        self._bytes_written += len(batch)
        sector = position.sector + len(batch) // SECTOR_BYTES
        self._position = BatchPosition(position.nonce, sector, position.number + 1, running_crc)
        if sector * SECTOR_BYTES > self._capacity:  # a batch that was too large has made the file grow
            self._sizes[self._name] = max(self._sizes[self._name], sector * SECTOR_BYTES)

    def _roll(self) -> None:
        """Create the next segment, and only then seal the current one. The module docstring explains the order."""
        seal, running_crc = encode_seal(self._position, self._next_index)
        spare = (
            self._preallocated
            if self.has_preallocated
            else _preallocate_short(self._disk, self._directory, self._options)
        )
        nonce, number = self._options.new_nonce(), self._position.number + 1
        header = SegmentHeader(self.sequence + 1, self._next_index, number, nonce, spare.capacity, running_crc)
        file, first_crc = begin(self._disk, spare.path, header, self._identity)
        spare.renamed()
        self._append(seal, running_crc)
        self._file.sync()
        self._file.close()
        self._file = file
        self._capacity = spare.capacity
        self.sequence = header.sequence
        self._name = header.name
        self._sizes[header.name] = spare.capacity
        self._position = BatchPosition(nonce, sector=1, number=number, running_crc=first_crc)
        self._first_batch = number


def create_log(
    disk: Disk,
    directory: Path,
    identity: Identity,
    options: WalOptions,
    *,
    sequence: int = 1,
    hard_state: HardState | None = None,
) -> None:
    """Create a log without entries whose first segment has the number `sequence`.

    The segment and `hard_state` are durable on return.

    Raises:
      DiskFailed, DiskFull.
    """
    spare = _preallocate_short(disk, directory, options)
    header = SegmentHeader(
        sequence, LogIndex(1), first_batch=1, nonce=options.new_nonce(), capacity=spare.capacity, running_crc=0
    )
    file, _ = begin(disk, spare.path, header, identity, hard_state)
    file.close()


def _preallocate_short(disk: Disk, directory: Path, options: WalOptions) -> PreallocatedSegment:
    spare = PreallocatedSegment(disk, directory / _SHORT_NAME, options.short_segment_bytes)
    for _ in spare.fill(lambda: options.short_segment_bytes):
        pass
    return spare


def _repair(disk: Disk, read: LogRead) -> None:
    """Durably bring the disk to the state that was read.

    After a crash during the repair, the log reads the same again.
    """
    if read.recovered.torn is not None:
        _cut_off(disk, read.end.path, read.recovered.torn.offset)
    if read.unused is not None:  # the empty segment of an interrupted roll
        disk.unlink(read.unused)
        # A crash during a rename can leave both names pointing to one file. If this name reappeared after the file was
        # filled with zeros again as the spare, the log would have a segment without a header.
        disk.fsync_dir(read.unused.parent)
    # The last batch may exist only in the page cache, and a failed fsync may even have marked it clean. Writing it
    # again makes it dirty, so that this sync covers it. All earlier batches were synced by their writer.
    if read.last_batch is not None:
        with closing(disk.open(read.last_batch.path)) as file:
            file.pwrite(read.last_batch.data, read.last_batch.offset)
            file.sync()


def _cut_off(disk: Disk, path: Path, start: int) -> None:
    """Durably overwrite a torn write with zeros, up to the end of the file, because its sectors may be anywhere there.

    A sector's *edges* are its first and last byte, and both are EDGE if it was written completely. The zeros are
    written in three steps, each with its own sync:

    1. Everything after the first sector. Until these zeros are durable, the first sector stays recognisably torn. If
       everything were cleared in one step and that sync failed, the next process would read zeros that never reach the
       disk. It would take them for a clean end, and write its batches in front of sectors that a power loss brings
       back.
    2. The back edge of the first sector. Otherwise a crash in step 3 could leave both edges around a destroyed header,
       which would look like corruption.
    3. The whole first sector.
    """
    with closing(disk.open(path)) as file:
        sector_end = start + SECTOR_BYTES
        if not any(file.pread(SECTOR_BYTES, start)):  # Only later sectors were written, so mark the first as torn.
            file.pwrite(EDGE, start)
            file.sync()
        write_zeros(file, sector_end, max(sector_end, file.size()))
        write_zeros(file, sector_end - len(EDGE), sector_end)
        write_zeros(file, start, sector_end)
