"""Take snapshots when they are due, and compact the log after them.

`Replica` (core.py) calls this module, and its driver does the I/O. The replica freezes the ledger's state, so that the
driver can write it in the background.

    a snapshot is due or requested          freeze the state, and pass `SnapshotDue` to the driver
    the driver has written it               `SnapshotSealed`: it can be sent to followers, and the log is compacted
    the driver could not write it           `SnapshotFailed`: the next try is when the next snapshot is due

*Regular* snapshots are due at the same indexes on every node (`snapshot_policy`). The applier, which applies committed
entries to the ledger, stops at such an index until the state is frozen. Snapshots are written one at a time. If another
one becomes due meanwhile, its state is frozen immediately and written next. If a third one becomes due before that, it
replaces the second. So a slow disk skips regular snapshots, but never takes them at other indexes.

An *extra* snapshot is taken when a call requests one, or when the newest one is damaged. It has the state at the time
when it starts, and does not shift the indexes at which the regular ones are due.

Writing a snapshot also spills the oldest transfers to history files. Once the snapshot is durable, `forget` evicts them
from memory, in steps. The next snapshot is written only after that. So no transfer is evicted while a snapshot needs
it.

The log is compacted up to where **two** snapshots cover it, in memory as on disk. So a follower that missed less than
one snapshot's worth of entries finds them in the log, and a damaged newest snapshot does no harm.
"""

from typing import Final

from bankd.core.ledger.core import Ledger
from bankd.core.raft.core import Raft
from bankd.core.raft.messages import SnapshotRef
from bankd.core.replica.applying import Applied, Applier
from bankd.core.replica.effects import AnswerCall, SnapshotDue
from bankd.core.replica.events import (
    ChunkRead,
    ChunkWritten,
    SnapshotCall,
    SnapshotFailed,
    SnapshotReceived,
    SnapshotSealed,
    SnapshotUnreadable,
    SnapshotWorkDone,
)
from bankd.core.replica.refusals import not_applied, snapshot_failed, snapshot_under_way
from bankd.core.replica.snapshot_policy import ENTRY_ROWS
from bankd.errors import Refusal
from bankd.status import SnapshotTaken
from bankd.types import LogIndex

REPLAYED_ROWS_MIN: Final = 20_000  # Replaying this many rows takes about 0.2 s, which is not worth a snapshot.


class Snapshots:
    """The snapshots of this node, and the calls that wait for one.

    Invariant: every call gets exactly one answer: a snapshot that covers the requested index, or the reason why there
    is none.
    """

    def __init__(self, raft: Raft, applier: Applier, newest: SnapshotRef | None) -> None:
        self.newest = newest
        self.in_progress_index: LogIndex | None = None  # the index of the snapshot that is being written
        self._raft = raft
        self._applier = applier
        self.can_forget = False  # the ledger has transfers in memory that are in history files
        self._next: SnapshotDue | None = None  # frozen, to write after the one in progress
        self._newest_is_lost = False  # The newest snapshot is damaged, and must be replaced.
        self._calls: list[tuple[LogIndex, SnapshotCall]] = []  # with the index that each needs

    @property
    def is_due(self) -> bool:
        """Whether `take` has work: to freeze the state for a regular snapshot, or to start a snapshot that waits."""
        if self._applier.distance_left <= 0:  # The applier has stopped at the index of a regular snapshot.
            return True
        is_wanted = self._next is not None or self._newest_is_lost or (bool(self._calls) and self._is_asked_for)
        return is_wanted and self._can_begin

    @property
    def would_shorten_start(self) -> bool:
        """Whether a new snapshot would make the next start noticeably faster, because fewer entries are replayed."""
        ledger = self._applier.ledger
        index = LogIndex(0) if self.newest is None else self.newest.index
        # The unit of work is one row, such as a transfer. Each entry costs ENTRY_ROWS more, besides its own rows.
        replayed = ledger.rows_since(index) + ENTRY_ROWS * (ledger.applied_index - index)
        loaded = ledger.account_count + ledger.open_hold_count  # A start loads these rows even with a new snapshot.
        return replayed >= max(REPLAYED_ROWS_MIN, loaded // 4)

    @property
    def _can_begin(self) -> bool:
        return self.in_progress_index is None and not self.can_forget

    @property
    def _is_asked_for(self) -> bool:
        """Whether a snapshot of the present state would satisfy a waiting call."""
        return min(index for index, _ in self._calls) <= self._applier.applied_index

    def ask(self, call: SnapshotCall, answer: AnswerCall) -> None:
        """Answer a call with the newest snapshot if that covers the requested index, or else let the call wait.

        If `call.at_least` is 0, the requested index is the applied one. A node that has applied nothing refuses.
        """
        newest = self.newest
        applied = self._applier.applied_index
        index = call.at_least or applied
        if not applied:
            answer(call.reply_to, snapshot_failed("this node has no state yet (it waits for a leader)"))
        elif newest is not None and newest.index >= index:
            answer(call.reply_to, _taken(newest))
        else:
            self._calls.append((index, call))

    def take(self, ledger: Ledger) -> SnapshotDue | None:
        """Return the snapshot that the driver must write now, or None if it has to wait. Call this only if `is_due`.

        At the index of a regular snapshot, first freeze the state into `_next`, so that the applier can go on. Then, if
        a snapshot can begin, start `_next`. If that is empty, start an extra snapshot of the present state.
        """
        if self._applier.distance_left <= 0:
            self._next = self._freeze(ledger)
            self._applier.schedule_next_snapshot()
        if not self._can_begin:
            return None
        due = self._next or self._freeze(ledger)
        self._next = None
        self.in_progress_index = due.index
        self._newest_is_lost = False
        return due

    def _freeze(self, ledger: Ledger) -> SnapshotDue:
        applier = self._applier
        return SnapshotDue(
            index=ledger.applied_index,
            term=applier.applied_term,
            time_ns=ledger.last_time_ns,
            commands_bytes=applier.commands_bytes,
            configuration=applier.configuration,
            state=ledger.freeze(),
            version=applier.version,
        )

    def forget(self) -> None:
        """Free a part of the memory of transfers that are in history files, if `can_forget`."""
        ledger = self._applier.ledger
        ledger.forget()
        self.can_forget = ledger.can_forget

    def step(self, event: SnapshotWorkDone, answer: AnswerCall) -> None:
        match event:
            case SnapshotSealed():
                self.in_progress_index = None
                if event.spilled is not None:
                    self._applier.ledger.note_spilled(event.spilled)
                    self.can_forget = self._applier.ledger.can_forget
                self._became_durable(event.snapshot, event.covered_index, answer)
            case SnapshotFailed():
                self._failed(event, answer)
            case ChunkRead(wanted=wanted, data=None, lacks_history=lacks_history):
                self._raft.chunk_unreadable(wanted)
                if not lacks_history:  # If only a history file is unreadable, a new snapshot would list it again.
                    self._unreadable(wanted.snapshot)
            case ChunkRead(wanted=wanted, data=bytes() as data):
                self._raft.send_chunk(wanted, data)
            case SnapshotUnreadable(snapshot=snapshot):
                self._unreadable(snapshot)
            case ChunkWritten(snapshot=snapshot, received_bytes=received_bytes):
                self._raft.chunk_written(snapshot, received_bytes)
            case SnapshotReceived():
                self._install(event, answer)
            case _:
                raise AssertionError(f"{event} is not about a snapshot")

    def _install(self, event: SnapshotReceived, answer: AnswerCall) -> None:
        """Replace this node's state by the leader's snapshot, unless the log has caught up meanwhile."""
        if self._raft.install_snapshot(event.snapshot, event.configuration):
            applied = Applied(event.snapshot.term, event.configuration, event.commands_bytes)
            self._applier.restart(event.ledger, applied)
            self.can_forget = event.ledger.can_forget
        self._became_durable(event.snapshot, event.covered_index, answer)

    def _failed(self, event: SnapshotFailed, answer: AnswerCall) -> None:
        assert self.in_progress_index is not None, "no snapshot was in progress"
        for call in self._pop_calls(self.in_progress_index):
            answer(call.reply_to, snapshot_failed(event.reason))
        self.in_progress_index = None

    def _became_durable(self, snapshot: SnapshotRef, covered_index: LogIndex, answer: AnswerCall) -> None:
        """Make the snapshot available to followers, compact the log up to `covered_index`, and answer calls."""
        if self.newest is None or snapshot.index > self.newest.index:
            self.newest = snapshot
        if self._next is not None and self._next.index <= snapshot.index:
            self._next = None  # a snapshot from the leader covers it
        self._raft.snapshot_taken(snapshot)
        self._raft.compact(min(covered_index, self._raft.compactable_index))
        for call in self._pop_calls(snapshot.index):
            answer(call.reply_to, _taken(snapshot))

    def _pop_calls(self, up_to: LogIndex) -> list[SnapshotCall]:
        """Remove and return the calls that a snapshot at this index satisfies."""
        served = [call for index, call in self._calls if index <= up_to]
        self._calls = [(index, call) for index, call in self._calls if index > up_to]
        return served

    def _unreadable(self, snapshot: SnapshotRef) -> None:
        """A snapshot of this node is damaged. If it was the newest, another one is due."""
        if snapshot == self.newest:
            self.newest = None
            self._newest_is_lost = self.in_progress_index is None  # A snapshot in progress will replace it.

    def expire(self, now_ns: int, answer: AnswerCall) -> None:
        """Answer the calls whose deadline has passed. The snapshot continues."""
        applied = self._applier.applied_index
        for index, call in self._calls:
            if call.deadline_ns <= now_ns:
                answer(call.reply_to, snapshot_under_way() if index <= applied else not_applied(index, applied))
        self._calls = [(index, call) for index, call in self._calls if call.deadline_ns > now_ns]

    def refuse_all(self, refusal: Refusal, answer: AnswerCall) -> None:
        """Refuse the calls that wait, and drop the queued snapshot. This is for a state that must not be saved."""
        self.refuse_calls(refusal, answer)
        self._next = None

    def refuse_calls(self, refusal: Refusal, answer: AnswerCall) -> None:
        """Refuse the calls that wait. The snapshots that are due are still taken."""
        for _, call in self._calls:
            answer(call.reply_to, refusal)
        self._calls = []


def _taken(snapshot: SnapshotRef) -> SnapshotTaken:
    return SnapshotTaken(snapshot.index, snapshot.term, snapshot.size_bytes, snapshot.content_id)
