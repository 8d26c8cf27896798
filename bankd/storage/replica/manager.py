"""Take snapshots of this node, send them to followers, and receive those of the leader.

The work runs as background jobs (jobs.py), which are generators. Their driver, a real node or the simulator, runs each
`io_step`, and lets other tasks run after each slice of CPU work.

Each kind of work has its own queue, so that none waits for another. `taking` has one long job for each snapshot.
`sending` and `receiving` have one short job for each chunk; the job of the last received chunk restores the whole
snapshot. All of them use the same store, so the driver makes one blocking call at a time, across all queues.

What happens after a failure:
- No room on the disk: the file is abandoned, and the node continues. If it was taking a snapshot, it tries again
  later. If it was receiving one, it begins again when the leader next sends a chunk.
- A chunk, or the whole, is not what the leader announced: the received part is dropped, and the transfer begins again.
- A newer program or another cluster wrote the received snapshot: that snapshot is ignored from then on, because the
  same bytes would fail again.
- A snapshot of this node cannot be read: the replica takes a new one.
- The node lacks memory for a snapshot of the leader beside its own state: it restarts with the snapshot. If the
  snapshot does not fit even alone, the node ignores it.
- A snapshot is deleted before any of it was sent: the follower gets a newer one.
- The balances of a currency do not add up to 0: the node stops before it writes anything of that state.
- Any other disk error ends the node, because the log is on the same disk.

The node keeps its two newest snapshots. After it seals one, taken or received, it prunes the log only up to the index
of the older one (`covered_index`). Both snapshots include the pruned entries, so losing one does not lose them.

Since cluster version 5, taking a snapshot begins with writing the oldest rows to history files (history.py).
history_jobs.py looks after these.
"""

from collections.abc import Callable, Iterator
from enum import Enum
from functools import partial
from typing import Final, NamedTuple

import attrs

from bankd.core.ledger.core import Ledger
from bankd.core.ledger.spilled import FILE_ROWS, HistoryFile, RowKind, Spilled, of_kind
from bankd.core.ledger.state.blocks import ROWS_MAX, StateHead
from bankd.core.raft.messages import SnapshotRef
from bankd.core.raft.ready import ChunkReceived, ChunkWanted
from bankd.core.replica.effects import Effects, SnapshotDue
from bankd.core.replica.events import (
    ChunkRead,
    ChunkWritten,
    Event,
    SnapshotFailed,
    SnapshotReceived,
    SnapshotSealed,
    SnapshotUnreadable,
)
from bankd.core.versions import HISTORY_SINCE
from bankd.errors import DataDirForeign, DiskFull, MustRestart, Refusal, Unbalanced
from bankd.status import SnapshotPart
from bankd.storage.files.damage import SnapshotDamaged
from bankd.storage.history.format import file_name
from bankd.storage.history.reader import HistoryUnreadable
from bankd.storage.history.store import ID_BYTES, LINK_BYTES, ROW_BYTES
from bankd.storage.replica.history import extend_history
from bankd.storage.replica.history_jobs import HistoryJobs
from bankd.storage.replica.indexing import Indexer
from bankd.storage.replica.jobs import JobQueue, SnapshotEvent, Work, io_step, keeping_pace
from bankd.storage.replica.restore import blocks_of, restore
from bankd.storage.snapshots.format import CHUNK_BYTES, SnapshotHeader
from bankd.storage.snapshots.reader import SnapshotReader
from bankd.storage.snapshots.store import SnapshotGone, SnapshotStore
from bankd.storage.snapshots.writer import IncomingSnapshot, SnapshotWriter
from bankd.types import ClusterId, LogIndex, Report, no_report
from bankd.wire.operator_calls import (
    PART_BYTES_MAX,
    ReadSnapshot,
    snapshot_damaged,
    snapshot_not_found,
    snapshot_offset_wrong,
)
from bankd.wire.snapshots.rows import encode_block

# The snapshot bytes in one message; a follower writes and syncs them in some milliseconds.
SENT_BYTES: Final = 512 << 10
SPILLED_ROWS_PER_MEMORY_ROW: Final = 80  # This many spilled rows take as much memory as one row in memory.
# A snapshot in progress must do one slice of work for every ROWS_PER_SLICE new rows. If it falls behind, it runs
# several slices without a pause. A snapshot that also writes a history file takes about 1,400 slices. So it ends
# within about 45,000 new rows, which is a sixth of the next history file.
ROWS_PER_SLICE: Final = 32
CHUNKS_WAITING_MAX: Final = 16  # one for each follower, and one from the leader; the rest are repeated requests
READERS_MAX: Final = 4  # open snapshots; one that is deleted meanwhile stays readable
KEEP_OPEN_S: Final = 15.0  # The largest part of a snapshot takes about 6 s over the slowest link of guarantee V2.


class Fit(Enum):
    """Where a node has memory for the state in a snapshot of the leader."""

    BESIDE = "beside its own state"
    INSTEAD = "in place of its own state"
    NOWHERE = "nowhere"


class StateSize(NamedTuple):
    """What decides how much memory the state in a snapshot takes."""

    rows: int
    compressed_bytes: int
    content_bytes: int


class _HistoryUnusable(Exception):
    """A part of a snapshot cannot be sent, because a history file is damaged or cannot be read."""


@attrs.define(eq=False)
class SnapshotManager:
    """Takes, sends, receives and restores the snapshots of a node.

    `post` hands an event to the replica. `log_event` logs a `SnapshotEvent`, with its index and details. `prune`
    deletes the log segments up to an index, and returns their number. `sent_bytes` is how much of a snapshot goes into
    one message. A deleted snapshot stays open for at least `keep_open_s` after its last read, measured by `clock`.
    """

    _store: SnapshotStore
    _cluster_id: ClusterId
    _prune: Callable[[LogIndex], int]
    _post: Callable[[Event], None]
    _log_event: Callable[[SnapshotEvent, LogIndex, str], None]
    _sent_bytes: int = attrs.field(kw_only=True, default=SENT_BYTES)
    _file_rows: int = attrs.field(kw_only=True, default=FILE_ROWS)  # of a history file
    _indexer: Indexer = attrs.field(  # Pass the one that loaded the id index at startup.
        kw_only=True, default=attrs.Factory(lambda own: Indexer(own._store.history), takes_self=True)
    )
    _report: Report = attrs.field(kw_only=True, default=no_report)  # gets the progress of long steps
    # Tells whether the node has memory for a state of the given size.
    _fit: Callable[[StateSize], Fit] = attrs.field(kw_only=True, default=lambda size: Fit.BESIDE)
    _keep_open_s: float = attrs.field(kw_only=True, default=0.0)
    _clock: Callable[[], float] = attrs.field(kw_only=True, default=lambda: 0.0)
    history: HistoryJobs = attrs.field(init=False)
    taking: JobQueue = attrs.field(init=False, factory=lambda: JobQueue(jobs_max=1))
    sending: JobQueue = attrs.field(init=False, factory=lambda: JobQueue(jobs_max=CHUNKS_WAITING_MAX))
    receiving: JobQueue = attrs.field(init=False, factory=lambda: JobQueue(jobs_max=CHUNKS_WAITING_MAX, urgent=True))
    sealed_bytes: int = attrs.field(init=False, default=0)  # the room that sealed snapshots take
    # The time of the last entry in the newest snapshot, or 0 if there is no snapshot.
    newest_time_ns: int = attrs.field(init=False, default=0)
    # The snapshots that are open for sending, the least recently used first.
    _readers: dict[SnapshotRef, SnapshotReader] = attrs.field(init=False, factory=dict)
    _received_index: LogIndex = attrs.field(init=False, default=LogIndex(0))  # of the last installed snapshot
    # These two tell `_delete_covered` which snapshots are still being sent.
    _read_since_seal: set[SnapshotRef] = attrs.field(init=False, factory=set)
    _open_until_s: dict[SnapshotRef, float] = attrs.field(init=False, factory=dict)
    _ignored_content_id: bytes = attrs.field(init=False, default=b"")  # of a snapshot that cannot be restored here

    def __attrs_post_init__(self) -> None:
        self.sealed_bytes = self._store.size_bytes
        self.newest_time_ns = self._store.newest_time_ns
        store = self._store
        self.history = HistoryJobs(store.history, self._indexer, store.newest_files, self._post, self._log_event)

    @property
    def job_queues(self) -> tuple[JobQueue, ...]:
        return self.taking, self.sending, self.receiving, *self.history.job_queues

    def due_history_bytes(self, ledger: Ledger) -> int:
        """Estimate the disk space for the next history file and its index. Return 0 until enough rows are in memory.

        A row that captures, releases or expires a hold takes LINK_BYTES more in the index. If the bank has ever placed
        a hold, the estimate adds these bytes for every row, because many holds can expire together.
        """
        spilled = ledger.spilled
        if ledger.transfer_count - (0 if spilled is None else spilled.rows) < self._file_rows:
            return 0
        # Memos make a file larger than usual, so expect the next file to be at least as large as the newest one.
        newest = () if spilled is None else of_kind(spilled.files, RowKind.TRANSFERS)[-1:]
        sizes = [ROW_BYTES * self._file_rows, *[file.size_bytes + ID_BYTES * self._file_rows for file in newest]]
        hold_link_bytes = LINK_BYTES * self._file_rows if ledger.holds_placed else 0
        return max(sizes) + hold_link_bytes

    def handle_effects(self, effects: Effects) -> None:
        """Queue the snapshot work and the history reads that the replica asks for."""
        if effects.snapshot_due is not None:
            self.taking.put(partial(self._take_paced, effects.snapshot_due))
        for wanted in effects.chunks_wanted:
            self.sending.put(partial(self._send, wanted))
        for history_read in effects.wanted:
            self.history.read_later(history_read)
        for received in effects.chunks_received:
            self.receiving.put(partial(self._receive, received))

    def close(self) -> None:
        """Close what is open. Unsealed snapshots stay on disk, for the next start to remove."""
        for reader in self._readers.values():
            reader.close()
        self._readers.clear()
        self._store.close()
        self.history.kept_amounts.limit(0)  # An application may go on after it has closed an embedded bank.

    # Files that another program has deleted

    def check_history_for_start(self) -> None:
        """Raise DiskFailed if the next start could not use the newest snapshot because history files are missing.

        Blocks.
        """
        self._store.history.require_ids(self._store.newest_files)

    def replace_missing_later(self) -> None:
        """Have the replica take a new snapshot if the newest is missing."""
        self.sending.put(self._replace_missing)

    def _replace_missing(self) -> Work[None]:
        for snapshot in (yield from io_step(self._store.forget_missing)):
            self._log_event(SnapshotEvent.DAMAGED, snapshot.index, "its file was deleted or moved")
            self._post(SnapshotUnreadable(snapshot))

    # Taking

    def _take_paced(self, due: SnapshotDue) -> Work[None]:
        """Take a snapshot, at a pace that keeps up with new writes.

        Rows that arrive meanwhile stay in memory. So the faster they arrive, the fewer pauses the snapshot makes.
        """
        return keeping_pace(self._take(due), lambda: due.state.later_rows // ROWS_PER_SLICE)

    def _take(self, due: SnapshotDue) -> Work[None]:
        """Write the oldest rows to history files, and then the snapshot with the remaining rows."""
        yield from _require_balanced(due)
        spilled = None
        try:
            if due.version >= HISTORY_SINCE:
                spilled = yield from extend_history(
                    self._store.history, self._indexer, due.state, self._file_rows, self._report, due.version
                )
        except (DiskFull, SnapshotDamaged, HistoryUnreadable) as error:
            # An unreadable history file needs no repair here: it was just written, and no snapshot lists it. The next
            # attempt at a snapshot writes the file again.
            self._give_up(due, error)
            return
        yield from self._write(due, spilled)

    def _write(self, due: SnapshotDue, spilled: Spilled | None) -> Work[None]:
        """Write and seal the snapshot, and prune the log. `spilled` describes its history files, if it has any."""
        header = SnapshotHeader(
            cluster_id=self._cluster_id,
            index=due.index,
            term=due.term,
            time_ns=due.time_ns,
            commands_bytes=due.commands_bytes,
            digest=due.state.head.digest,
            configuration=due.configuration,
            cluster_version=due.version,
            files=() if spilled is None else spilled.files,
        )
        try:
            writer = yield from io_step(lambda: self._store.begin(header))
        except DiskFull as error:
            self._give_up(due, error)
            return
        try:
            yield from _write_state(due, spilled, writer, self._report)
            event = yield from io_step(lambda: self._seal(writer, spilled))
        except DiskFull as error:
            yield from io_step(writer.abandon)
            self._give_up(due, error)
            return
        self.newest_time_ns = max(self.newest_time_ns, due.time_ns)
        self.history.record_snapshot_files(header.files)
        pruned = yield from self._delete_covered(event.covered_index)
        self._log_event(SnapshotEvent.TAKEN, due.index, f"{event.snapshot.size_bytes} bytes, {pruned} segments deleted")
        self._post(event)

    def _seal(self, file: SnapshotWriter | IncomingSnapshot, spilled: Spilled | None = None) -> SnapshotSealed:
        snapshot = file.seal()
        self.sealed_bytes = self._store.size_bytes
        return SnapshotSealed(snapshot, self._store.covered_index, spilled)

    def _give_up(self, due: SnapshotDue, error: DiskFull | SnapshotDamaged | HistoryUnreadable) -> None:
        self._log_event(SnapshotEvent.GIVEN_UP, due.index, str(error))
        self._post(SnapshotFailed(str(error)))

    # Sending

    def _send(self, wanted: ChunkWanted) -> Work[None]:
        """Read a chunk for a follower, and post it to the replica. If it cannot be read, post None as its data."""
        try:
            data = yield from self._read_part(wanted.snapshot, self._sent_bytes, wanted.offset)
        except SnapshotDamaged, SnapshotGone:
            # A snapshot is gone if two newer ones were taken before its first chunk was read.
            self._post(ChunkRead(wanted, None))
        except _HistoryUnusable:
            self._post(ChunkRead(wanted, None, lacks_history=True))
        else:
            self._post(ChunkRead(wanted, data))

    def read(self, asked: ReadSnapshot, answer: Callable[[SnapshotPart | Refusal], None]) -> bool:
        """Queue a read of a part of a snapshot for an operator, and call `answer` with the result later.

        Return False if the queue is full.
        """
        return self.sending.put(partial(self._read, asked, answer))

    def _read(self, asked: ReadSnapshot, answer: Callable[[SnapshotPart | Refusal], None]) -> Work[None]:
        offset = asked.offset
        snapshot = self._requested_snapshot(asked)
        if snapshot is None:
            answer(snapshot_not_found(asked.index, asked.term))
        elif offset > snapshot.size_bytes:
            answer(snapshot_offset_wrong(snapshot.index, offset, snapshot.size_bytes))
        else:
            try:
                data = yield from self._read_part(snapshot, PART_BYTES_MAX, offset)
            except SnapshotDamaged as error:
                self._post(SnapshotUnreadable(snapshot))
                answer(snapshot_damaged(snapshot.index, str(error)))
            except _HistoryUnusable as error:
                answer(snapshot_damaged(snapshot.index, str(error)))
            except SnapshotGone:
                answer(snapshot_not_found(snapshot.index, snapshot.term))
            else:
                answer(
                    SnapshotPart(snapshot.index, snapshot.term, snapshot.size_bytes, snapshot.content_id, offset, data)
                )

    def _requested_snapshot(self, asked: ReadSnapshot) -> SnapshotRef | None:
        """Find the requested snapshot, which may be deleted but still open. The index 0 means the newest one."""
        if not asked.index:
            return next(iter(self._store.snapshots), None)
        known = (*self._store.snapshots, *self._readers)
        return next(
            (snapshot for snapshot in known if (snapshot.index, snapshot.term) == (asked.index, asked.term)), None
        )

    def _read_part(self, snapshot: SnapshotRef, size: int, offset: int) -> Work[bytes]:
        """Read up to `size` bytes of a snapshot, starting at `offset`.

        A snapshot is sent as one stream: its own file, and then its history files. `offset` counts in that stream.

        Raises:
          SnapshotDamaged: the snapshot's own file is damaged. This call has marked it as damaged in the store.
          SnapshotGone: the snapshot was deleted.
          _HistoryUnusable: the history file that has this part cannot be read, and is now marked for repair.
        """
        try:
            reader = yield from self._reader(snapshot)
            number = reader.history_at(offset)  # of the history file at this offset; None in the snapshot's own file
            if number is not None:
                return (yield from self._read_history_part(snapshot, reader.header.files, number, size, offset))
            return (yield from io_step(lambda: reader.pread(size, offset)))
        except SnapshotDamaged as error:
            why = str(error)
            self._log_event(SnapshotEvent.DAMAGED, snapshot.index, why)
            yield from io_step(lambda: self._store.mark_damaged(snapshot, why))
            yield from self._close_reader(snapshot)
            raise

    def _read_history_part(
        self, snapshot: SnapshotRef, files: tuple[HistoryFile, ...], number: int, size: int, offset: int
    ) -> Work[bytes]:
        """Read from history file `number`, after verifying the whole file once.

        `offset` is a position in the stream that consists of the snapshot's own file and then all of `files`.
        """
        file = files[number]
        known = self.history.unusable.get(file_name(file))
        if isinstance(known, SnapshotDamaged):  # A follower keeps retrying, so do not verify the file each time.
            raise _HistoryUnusable(str(known))
        try:
            if not self._store.history.is_checked(file):
                yield from self.history.check(file)
            bytes_from_file_on = sum(one.size_bytes for one in files[number:])
            file_start = snapshot.size_bytes - bytes_from_file_on
            offset_in_file = offset - file_start
            # Read through the store. The snapshot's reader may still have a file open that was replaced since.
            return (yield from io_step(lambda: self._store.history.reader(file).pread(size, offset_in_file)))
        except (SnapshotDamaged, HistoryUnreadable) as error:
            self.history.note_unusable(error)
            raise _HistoryUnusable(str(error)) from error

    def _reader(self, snapshot: SnapshotRef) -> Work[SnapshotReader]:
        """Open a snapshot, and verify all of it once before any of it is sent."""
        self._read_since_seal.add(snapshot)
        self._open_until_s[snapshot] = self._clock() + self._keep_open_s
        if (reader := self._readers.pop(snapshot, None)) is not None:
            self._readers[snapshot] = reader  # Move it to the end: the least recently used one is closed first.
            return reader
        reader = yield from io_step(lambda: self._store.open_snapshot(snapshot))
        try:
            yield from _verify(reader.chunks())
        except SnapshotDamaged:
            yield from io_step(reader.close)
            raise
        if len(self._readers) >= READERS_MAX:
            yield from self._close_reader(next(iter(self._readers)))
        self._readers[snapshot] = reader
        return reader

    def _delete_covered(self, covered_index: LogIndex) -> Work[int]:
        """After a snapshot was sealed, delete the log that is no longer needed. Return the count of deleted segments.

        Also close deleted snapshots that are no longer being sent, which frees their disk space. A snapshot counts as
        being sent if it was read since the previous seal, or within `keep_open_s`. The second rule is for slow links,
        where several snapshots can be sealed while one chunk is in flight.
        """
        pruned = yield from io_step(lambda: self._prune(covered_index))
        now_s = self._clock()
        self._open_until_s = {snapshot: until_s for snapshot, until_s in self._open_until_s.items() if until_s > now_s}
        for snapshot in [*self._readers]:
            if snapshot not in (*self._store.snapshots, *self._read_since_seal, *self._open_until_s):
                yield from self._close_reader(snapshot)
        self._read_since_seal.clear()
        deleted = [reader for snapshot, reader in self._readers.items() if snapshot not in self._store.snapshots]
        self.sealed_bytes = self._store.size_bytes + sum(reader.own_bytes for reader in deleted)
        return pruned

    def _close_reader(self, snapshot: SnapshotRef) -> Work[None]:
        if (reader := self._readers.pop(snapshot, None)) is not None:
            yield from io_step(reader.close)

    # Receiving

    def _receive(self, chunk: ChunkReceived) -> Work[None]:
        """Write a chunk of the leader's snapshot, and install the snapshot after the last chunk.

        If the disk is full or the data is unusable, the received part is dropped, and the transfer begins again. If the
        same bytes would fail again, the snapshot is ignored from then on.
        """
        snapshot = chunk.snapshot
        if snapshot.index <= self._received_index or snapshot.content_id == self._ignored_content_id:
            return  # The chunk was queued while its snapshot was being installed, or that snapshot is unusable here.
        try:
            incoming = yield from io_step(lambda: self._store.receive(snapshot))
        except DiskFull as error:
            self._log_event(SnapshotEvent.NOT_RECEIVED, snapshot.index, str(error))
            return
        try:
            received_bytes = yield from io_step(lambda: incoming.write(chunk.data, chunk.offset))
            self._post(ChunkWritten(snapshot, received_bytes))
            self._report(f"bytes of snapshot {snapshot.index} received", received_bytes, snapshot.size_bytes)
            if incoming.is_complete:
                yield from self._install(incoming)
        except (DiskFull, SnapshotDamaged, HistoryUnreadable, DataDirForeign) as error:
            # Damage without an offset means that the checksums are right, but the content is no valid ledger. Receiving
            # the same bytes again would not help.
            has_invalid_content = isinstance(error, SnapshotDamaged) and error.offset is None
            self._log_event(
                SnapshotEvent.DAMAGED if has_invalid_content else SnapshotEvent.NOT_RECEIVED, snapshot.index, str(error)
            )
            if has_invalid_content or isinstance(error, DataDirForeign):
                self._ignored_content_id = snapshot.content_id
            path = error.path if isinstance(error, SnapshotDamaged) else None
            # If the damage is in a history file that was here already, rename it. Otherwise the next transfer would
            # skip that file again.
            if path is not None:
                yield from io_step(lambda: self._store.history.set_aside(path))
            yield from io_step(incoming.abandon)

    def _install(self, incoming: IncomingSnapshot) -> Work[None]:
        """Restore the ledger from a fully received snapshot, seal the snapshot, and hand the ledger to the replica.

        That needs memory for two ledgers. If the new one fits only alone, raise MustRestart instead. If it does not fit
        at all, ignore the snapshot from now on.
        """
        snapshot = incoming.snapshot
        spilled_rows = sum(file.kind.file_rows(self._file_rows) for file in incoming.files)
        rows = yield from _count_rows(incoming, spilled_rows)
        own_bytes = snapshot.size_bytes - sum(file.size_bytes for file in incoming.files)
        fit = self._fit(StateSize(rows, own_bytes, incoming.content_bytes))
        if fit is Fit.NOWHERE:
            self._ignored_content_id = snapshot.content_id
            self._log_event(SnapshotEvent.NOT_RECEIVED, snapshot.index, f"this node lacks memory for its {rows} rows")
            yield from io_step(incoming.abandon)
            return
        if fit is Fit.INSTEAD:
            yield from self._restart_with(incoming)  # This always raises.
        spilled = yield from self._indexer.add(incoming.files, self._report)
        state = yield from restore(snapshot, incoming, self._report, spilled)
        covered_index = (yield from io_step(lambda: self._seal(incoming))).covered_index
        yield from self._delete_covered(covered_index)
        self._received_index = snapshot.index
        self.history.record_snapshot_files(incoming.files)
        self.newest_time_ns = max(self.newest_time_ns, state.header.time_ns)
        self._log_event(SnapshotEvent.RECEIVED, snapshot.index, f"{snapshot.size_bytes} bytes")
        self._post(
            SnapshotReceived(
                snapshot=snapshot,
                covered_index=covered_index,
                ledger=state.ledger,
                commands_bytes=state.header.commands_bytes,
                configuration=state.header.configuration,
            )
        )

    def _restart_with(self, incoming: IncomingSnapshot) -> Work[None]:
        """Seal the snapshot, and raise MustRestart. The node then starts from the snapshot, even if it crashes now."""
        yield from _verify(incoming.chunks())
        yield from io_step(lambda: self._seal(incoming))
        raise MustRestart(f"there is too little memory for snapshot {incoming.snapshot.index} beside the present state")


def _require_balanced(due: SnapshotDue) -> Work[None]:
    """Raise Unbalanced unless the balances of each currency add up to 0 (M1).

    No node could load a snapshot of another state, and the log that gives the right balances would be pruned for it.
    """
    if imbalances := (yield from due.state.imbalances()):
        number, total = min(imbalances.items())
        currencies = due.state.head.currencies
        code = currencies[number].code if number < len(currencies) else ""  # The number may be what is corrupt.
        raise Unbalanced.at(due.index, total, code)


def _verify(chunks: Iterator[bytes]) -> Work[None]:
    """Read all chunks, which verifies them."""
    while (yield from io_step(lambda: next(chunks, None))) is not None:
        pass


def _count_rows(incoming: IncomingSnapshot, spilled_rows: int) -> Work[int]:
    """Estimate the memory that a snapshot needs, in rows, from the counts in its first block.

    Rows in history files count less, because only their ids take memory.
    """
    chunks = incoming.chunks()
    chunk = yield from io_step(lambda: next(chunks, b""))
    head = next(blocks_of(chunk, f"snapshot {incoming.snapshot.index}"), None)
    if not isinstance(head, StateHead):
        return 0
    rows_in_memory = max(0, head.rows - spilled_rows)
    return rows_in_memory + spilled_rows // SPILLED_ROWS_PER_MEMORY_ROW


def _write_state(due: SnapshotDue, spilled: Spilled | None, writer: SnapshotWriter, report: Report) -> Work[None]:
    """Encode the state block by block, a slice each, and write it in chunks.

    Joining the blocks of a chunk takes longer than a slice may, so it is part of the blocking step.
    """
    blocks: list[bytes] = []
    size = 0
    # The total for the progress report leaves out what is in history files: `spilled.rows` transfers, and
    # `spilled.requests` requests to open an account.
    rows = due.state.head.rows - (0 if spilled is None else spilled.rows + spilled.requests)
    for number, block in enumerate(due.state.blocks(spilled)):
        encoded = encode_block(block)
        if size + len(encoded) > CHUNK_BYTES:
            yield from io_step(partial(_write_chunk, writer, blocks))
            blocks, size = [], 0
            report(f"rows of snapshot {due.index} written", min(number * ROWS_MAX, rows), rows)
        blocks.append(encoded)
        size += len(encoded)
        yield None
    yield from io_step(partial(_write_chunk, writer, blocks))
    report(f"rows of snapshot {due.index} written", rows, rows)


def _write_chunk(writer: SnapshotWriter, blocks: list[bytes]) -> None:
    writer.add(b"".join(blocks))
