"""What a leader knows about one follower, and how much it may send to it.

    PROBE      the leader does not know where the logs match: it sends one append and waits for the answer
    REPLICATE  the logs match: the leader sends appends without waiting, up to the size of the in-flight window
    SNAPSHOT   the leader has dropped entries that the follower needs: it sends a snapshot, one chunk at a time

The follower's answers change the state. If an append stays unanswered for too long (`is_response_overdue`), the answer
to a heartbeat restarts replication, so a lost message cannot stop it for good. Each follower has its own window, which
limits the memory that a stuck follower can occupy.

A refilling follower identifies its loss by a random nonce, and the leader sets a barrier for it (refill.py). The leader
first confirms with a *heartbeat round*, a numbered heartbeat that a quorum answers, that it still led when it set the
barrier.

Sources: thesis 10.2.1 (pipelining), paper section 7 (snapshots); the states are those of etcd-io/raft.
"""

from collections import deque
from enum import IntEnum, unique

import attrs

from bankd.core.raft.messages import SnapshotRef
from bankd.types import LogIndex


@unique
class ProgressState(IntEnum):
    PROBE = 1
    REPLICATE = 2
    SNAPSHOT = 3


class InflightWindow:
    """The appends to one follower that are not answered yet, oldest first.

    Invariant: `_bytes` is the sum over `sent`; the last indexes increase along `sent`.
    """

    __slots__ = ("_bytes", "_bytes_max", "_messages_max", "sent")

    def __init__(self, *, messages_max: int, bytes_max: int) -> None:
        self._messages_max = messages_max
        self._bytes_max = bytes_max
        self.sent: deque[tuple[LogIndex, int]] = deque()  # the last index of each, and its size
        self._bytes = 0

    @property
    def is_full(self) -> bool:
        return len(self.sent) >= self._messages_max or self._bytes >= self._bytes_max

    def add(self, last_index: LogIndex, size_bytes: int) -> None:
        self.sent.append((last_index, size_bytes))
        self._bytes += size_bytes

    def free_to(self, index: LogIndex) -> None:
        """Remove every append that ends at or before `index`."""
        sent = self.sent
        while sent and sent[0][0] <= index:
            self._bytes -= sent.popleft()[1]

    def clear(self) -> None:
        self.sent.clear()
        self._bytes = 0


@attrs.define(eq=False, kw_only=True)
class Progress:
    """The leader's view of one follower.

    Invariant: match_index < next_index.
    Invariant: match_index never decreases within a term, because the follower has acknowledged it as durable.
    Invariant: all fields date from after the follower's last data loss. A new `refilling` nonce resets them.
    Invariant: the window is empty except in REPLICATE, and `snapshot` is None except in SNAPSHOT.
    """

    next_index: LogIndex  # first entry of the next append
    window: InflightWindow
    last_response_tick: int  # when an answer last came
    match_index: LogIndex = LogIndex(0)  # the follower's log is durable and equal to ours up to here
    state: ProgressState = ProgressState.PROBE
    probe_sent: bool = False  # an append (PROBE), or a chunk or an offset request (SNAPSHOT), is unanswered
    waiting_since_tick: int = 0  # when the wait for the next answer began
    snapshot: SnapshotRef | None = None
    snapshot_advanced_tick: int = 0  # when `snapshot_received_bytes_max` last increased
    snapshot_received_bytes_max: int = 0  # the most that the follower ever had of the snapshot
    chunk_offset: int | None = None  # of the chunk that is being read or is unanswered
    receiving_until_tick: int = 0  # until then it counts as receiving data over a slow link, and so as alive
    # A follower that has installed a snapshot still needs the entries after it. The leader keeps them in its log only
    # while the follower lags by fewer entries than this. The limit is 0 until a snapshot is sent.
    kept_entries_max: int = 0

    # The refill after a data loss
    refilling: int = 0  # the nonce of the loss, or 0 if the follower is not refilling
    barrier_index: LogIndex = LogIndex(0)  # the refill is complete at this index
    barrier_round: int = 0  # the heartbeat round that must confirm the barrier; 0: none yet
    confirmed_round: int = 0  # the newest heartbeat round that it answered

    # A learner's catch-up rounds (`measure_catch_up_round`), which are unrelated to heartbeat rounds
    round_index: LogIndex = LogIndex(0)  # the current round ends at this index; 0: no round has begun
    round_started_tick: int = 0
    is_caught_up: bool = False  # the last catch-up round was fast enough

    applies_backlog: bool = False  # Its last heartbeat response said that it has many entries left to apply.

    @property
    def can_send(self) -> bool:
        """Whether an append may be sent now."""
        if self.state is ProgressState.REPLICATE:
            return not self.window.is_full
        return self.state is ProgressState.PROBE and not self.probe_sent

    def is_response_overdue(self, now_tick: int, ticks: int) -> bool:
        """Return whether an answer is missing for at least `ticks`: the message may be lost."""
        waits = bool(self.window.sent) if self.state is ProgressState.REPLICATE else self.probe_sent
        return waits and now_tick - self.waiting_since_tick >= ticks

    def record_append(self, last_index: LogIndex, size_bytes: int, now_tick: int) -> None:
        """Record that an append with entries up to `last_index` was sent."""
        if self.state is ProgressState.PROBE:
            self.probe_sent = True
            self.waiting_since_tick = now_tick
            return
        if not self.window.sent:
            self.waiting_since_tick = now_tick
        self.window.add(last_index, size_bytes)
        self.next_index = LogIndex(last_index + 1)

    def record_accepted(self, match_index: LogIndex, base_index: LogIndex, now_tick: int) -> bool:
        """Record an accepted append. Return whether the follower's match index increased.

        The leader's log is compacted up to `base_index`. A follower that has reached it needs no snapshot.
        """
        has_advanced = match_index > self.match_index
        if has_advanced:
            self.match_index = match_index
            self.next_index = max(self.next_index, LogIndex(match_index + 1))
        match self.state:
            case ProgressState.REPLICATE:
                self.window.free_to(match_index)
            case ProgressState.PROBE if match_index == self.match_index:  # A lower one is an outdated answer.
                self._become_replicate()
            case ProgressState.SNAPSHOT if match_index >= base_index:
                self._become_replicate()
            case ProgressState.SNAPSHOT if self.snapshot is not None and match_index >= self.snapshot.index:
                # The follower has installed the snapshot, but the leader has meanwhile dropped the entries after it.
                # Start over, so that a newer snapshot is sent.
                self.become_probe()
            case _:
                pass
        self.waiting_since_tick = now_tick
        return has_advanced

    def record_rejected(self, prev_index: LogIndex, agree_index: LogIndex) -> None:
        """Record the rejection of the append after `prev_index`. The logs cannot match after `agree_index`.

        In REPLICATE, the leader falls back to PROBE. In PROBE, it moves `next_index` back, and may probe again.

        In PROBE, only the answer to the last probe counts.
        """
        # The follower has already acknowledged this entry. So the rejection is late, or the follower's disk has lost
        # the entry. After such a loss, every probe would be rejected in a busy loop. Leave `probe_sent` set, so that
        # the next probe waits for a heartbeat.
        if prev_index <= self.match_index:
            return
        if self.state is ProgressState.REPLICATE:
            self.become_probe()
        elif self.state is ProgressState.PROBE and prev_index == self.next_index - 1:
            # Go back by at least one entry, or as far as `agree_index` says, but never to an acknowledged entry.
            next_index = min(prev_index, agree_index + 1)
            self.next_index = LogIndex(max(next_index, self.match_index + 1))
            self.probe_sent = False

    def measure_catch_up_round(self, last_index: LogIndex, now_tick: int, ticks_max: int) -> None:
        """Measure whether a learner receives the log fast enough to become a voter.

        The learner catches up in *rounds* (thesis 4.2.1). A round ends when the learner has every entry that the log
        had when the round began, and the next round starts at once. `is_caught_up` is set if a round takes fewer than
        `ticks_max` ticks, and cleared as soon as one takes longer. `last_index` is the end of the leader's log.
        """
        is_first = not self.round_index
        round_ticks = now_tick - self.round_started_tick
        if is_first or self.match_index >= self.round_index:
            self.is_caught_up = not is_first and round_ticks < ticks_max
            self.round_index, self.round_started_tick = last_index, now_tick
        elif round_ticks >= ticks_max:
            self.is_caught_up = False

    def become_probe(self) -> None:
        """Forget everything in flight, and start again after the last acknowledged entry."""
        self.state = ProgressState.PROBE
        self.next_index = LogIndex(self.match_index + 1)
        self.probe_sent = False
        self.window.clear()
        self._drop_snapshot()

    def become_snapshot(self, snapshot: SnapshotRef, now_tick: int) -> None:
        """Send this snapshot instead of anything in flight. The entries after it come next."""
        self.state = ProgressState.SNAPSHOT
        self.window.clear()
        self.snapshot = snapshot
        self.snapshot_advanced_tick = now_tick
        self.snapshot_received_bytes_max = 0
        self.next_index = LogIndex(snapshot.index + 1)

    def record_offset_request(self, now_tick: int) -> None:
        """Record that the follower was asked how much of the snapshot it has. Earlier chunks no longer count."""
        self.chunk_offset = None
        self.probe_sent = True
        self.waiting_since_tick = now_tick

    def record_received_bytes(self, received_bytes: int, now_tick: int) -> bool:
        """Record how much of the snapshot the follower has. Return whether the next chunk must be read.

        A repeated answer only restarts the wait for the next one.
        """
        self.waiting_since_tick = now_tick
        if self.snapshot is None or received_bytes >= self.snapshot.size_bytes or received_bytes == self.chunk_offset:
            return False
        self.chunk_offset = received_bytes
        if received_bytes > self.snapshot_received_bytes_max:
            self.snapshot_received_bytes_max = received_bytes
            self.snapshot_advanced_tick = now_tick
        self.probe_sent = False  # now the leader waits for its own disk
        return True

    def record_chunk(self, now_tick: int) -> None:
        self.probe_sent = True
        self.waiting_since_tick = now_tick

    def _become_replicate(self) -> None:
        self.state = ProgressState.REPLICATE
        self.next_index = LogIndex(self.match_index + 1)
        self.probe_sent = False
        self._drop_snapshot()

    def _drop_snapshot(self) -> None:
        self.snapshot = self.chunk_offset = None


@attrs.frozen
class ProgressView:
    """A copy of a follower's progress, for status reports."""

    match_index: LogIndex
    next_index: LogIndex
    state: ProgressState
    recent_active: bool  # it responded within an election timeout
    refilling: bool  # it lost acknowledged entries, and counts in no quorum
    is_caught_up: bool = False  # a learner that can become a voter
    snapshot_size_bytes: int = 0  # of the snapshot that it is being sent
    snapshot_received_bytes: int = 0  # how much of it has arrived
    applies_backlog: bool = False  # it has so much to apply that it could not serve as leader
