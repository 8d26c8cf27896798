"""Copy the log to every member, and commit entries: the leader's side of replication.

`send_appends` runs once for each `Ready`, so everything that arrived since the last one leaves in a few large messages
for each follower. The leader sends entries before its own write is durable, and counts itself only up to what is
durable on its disk (thesis 10.2.1). Followers learn the commit index from the next append, heartbeat or answer to a
read; no message is sent for it alone.

Rules:
- A new leader first appends a no-op. Until it is committed, the commit index may be too low (5.4.2, 6.4).
- The leader counts replicas only for entries of its own term. Older entries are committed with them (5.4.2, figure 8).
- A refilling follower puts a nonce into its responses. It receives everything, but counts in no quorum until it reaches
  its barrier: the leader's last index when the nonce first arrived. The leader sends the barrier only after a round of
  heartbeats has confirmed its leadership (refill.py).
- A lost append is noticed when a heartbeat is answered and the append has been unanswered for `heartbeat_ticks`. The
  leader then sends an append without entries, and the follower's answer says what is missing.

Sources: paper 5.3, 5.4.2; thesis 10.2.1.
"""

from collections.abc import Container, Mapping, Sequence

import attrs

from bankd.core.raft import snapshot_sender
from bankd.core.raft.configurations import Addresses
from bankd.core.raft.errors import ProposalRefused
from bankd.core.raft.log import ENTRY_OVERHEAD_BYTES
from bankd.core.raft.messages import (
    AppendRequest,
    AppendResponse,
    Configuration,
    Entry,
    EntryType,
    HeartbeatRequest,
    HeartbeatResponse,
    SnapshotResponse,
)
from bankd.core.raft.progress import InflightWindow, Progress, ProgressState, ProgressView
from bankd.core.raft.quorum import quorum_index
from bankd.core.raft.ready import ChunkWanted
from bankd.core.raft.state import State
from bankd.types import LogIndex, NodeId

Batches = dict[LogIndex, tuple[tuple[Entry, ...], int]]  # by first index: entries and their bytes


class Replication:
    """The leader's view of the other members. Empty while this node does not lead.

    Invariant: `progress` has every other member, in the order in which messages are sent. Members that are no longer
    needed stay until `track_members`.
    Invariant: `_uncommitted_bytes` is the size of the entries after the commit index.
    """

    __slots__ = (
        "_heartbeat_tick",
        "_noop_index",
        "_reached_at_commit",
        "_state",
        "_uncommitted_bytes",
        "appends_due",
        "needs_barrier_round",
        "progress",
    )

    def __init__(self, state: State) -> None:
        self._state = state
        self._uncommitted_bytes = 0
        self._noop_index = LogIndex(0)
        self._heartbeat_tick = 0
        self._reached_at_commit: Mapping[NodeId, int] = {}  # what each member had when this leader last committed
        self.appends_due = False  # some member may miss entries
        self.needs_barrier_round = False  # a barrier was set, and no heartbeat round has started since
        self.progress: dict[NodeId, Progress] = {}

    def start_leading(self) -> None:
        """Start a term as leader: append a no-op, and probe every other member."""
        log = self._state.log
        is_alone = not self._state.other_members
        if self._state.options.leads_without_noop and is_alone and log.stable_index == log.last_index:
            # The no-op guards against another leader that overwrites an older entry (5.4.2). There can be none.
            self._noop_index, self._uncommitted_bytes = log.last_index, 0
            log.commit_to(log.last_index)
            return
        self._noop_index = LogIndex(log.last_index + 1)
        noop_bytes = ENTRY_OVERHEAD_BYTES
        self._uncommitted_bytes = log.bytes_between(log.commit_index, log.last_index) + noop_bytes
        self._heartbeat_tick = self._state.now_tick
        self.progress = {peer: self._new_progress(self._noop_index) for peer in self._state.other_members}
        self._append([(EntryType.NOOP, b"")])

    def stop_leading(self) -> None:
        """Forget the other members."""
        self.progress = {}
        self.needs_barrier_round = False
        self.appends_due = False

    @property
    def can_serve(self) -> bool:
        """Whether this node leads and has committed its no-op.

        Its commit index then includes everything that earlier leaders committed.
        """
        return self._state.leads and self._state.log.commit_index >= self._noop_index

    @property
    def active_members(self) -> set[NodeId]:
        """This node and every member that responded within an election timeout."""
        heard_after = self._state.now_tick - self._state.options.election_ticks
        active = {peer for peer, progress in self.progress.items() if progress.last_response_tick > heard_after}
        active.add(self._state.node_id)
        return active

    @property
    def counted_members(self) -> set[NodeId]:
        """The active members that count in a quorum: those that are not refilling."""
        return self.active_members - {peer for peer, progress in self.progress.items() if progress.refilling}

    def is_spare(self, peer: NodeId) -> bool:
        """Whether this leader's last commit reached its quorum without `peer`."""
        return self.can_serve and self._reached_at_commit.get(peer, 0) < self._state.log.commit_index

    def progress_views(self) -> dict[NodeId, ProgressView]:
        active = self.active_members
        return {
            peer: ProgressView(
                match_index=progress.match_index,
                next_index=progress.next_index,
                state=progress.state,
                recent_active=peer in active,
                refilling=progress.refilling > 0,
                is_caught_up=progress.is_caught_up,
                snapshot_size_bytes=0 if progress.snapshot is None else progress.snapshot.size_bytes,
                snapshot_received_bytes=0 if progress.snapshot is None else progress.snapshot_received_bytes_max,
                applies_backlog=progress.applies_backlog,
            )
            for peer, progress in self.progress.items()
        }

    def propose(self, bodies: Sequence[tuple[EntryType, bytes]]) -> LogIndex:
        """Append one entry for each body and return the index of the first.

        Raises:
            ProposalRefused: more than `uncommitted_bytes_max` would wait for a quorum. A larger proposal is accepted
                only if nothing else waits.
        """
        size_bytes = 0
        for _, body in bodies:
            size_bytes += len(body) + ENTRY_OVERHEAD_BYTES
        uncommitted_bytes = self._uncommitted_bytes
        if uncommitted_bytes and uncommitted_bytes + size_bytes > self._state.options.uncommitted_bytes_max:
            raise ProposalRefused("uncommitted_limit")
        self._uncommitted_bytes = uncommitted_bytes + size_bytes
        return self._append(bodies)

    def append_configuration(self, configuration: Configuration, addresses: Addresses) -> LogIndex:
        """Append a CONFIG entry, even beyond `uncommitted_bytes_max`, and use it immediately. Return its index."""
        state = self._state
        body = state.configurations.encode(configuration, addresses)
        self._uncommitted_bytes += len(body) + ENTRY_OVERHEAD_BYTES
        index = self._append([(EntryType.CONFIG, body)])
        state.configurations.append(Entry(index, state.term, EntryType.CONFIG, body))
        state.use_newest_configuration()
        self.track_members()
        return index

    def track_members(self) -> None:
        """Replicate to the members of every configuration that some node may use, and to no other node."""
        last_index, known = self._state.log.last_index, self.progress
        self.progress = {peer: known.get(peer) or self._new_progress(last_index) for peer in self._state.other_members}

    def send_appends(self) -> None:
        """Send each follower the entries it misses, as far as its window allows, or a snapshot if they were dropped."""
        self.appends_due = False
        log = self._state.log
        batches: Batches = {}
        for peer, progress in self.progress.items():
            if progress.next_index <= log.base_index and progress.can_send:
                snapshot_sender.start(self._state, peer, progress)
            while progress.next_index <= log.last_index and progress.can_send:
                self._send_batch(peer, progress, batches)

    def send_heartbeats(self, read_round: int) -> None:
        """Send every member its commit index and the number of a read round to confirm."""
        self._heartbeat_tick = self._state.now_tick
        self.ask(self.progress.keys(), read_round)

    def ask(self, members: Container[NodeId], read_round: int) -> None:
        """Send these members a heartbeat before it is due. The regular heartbeat timer is not reset."""
        state = self._state
        for peer, progress in self.progress.items():
            if peer not in members:
                continue
            commit_index = min(state.log.commit_index, progress.match_index)
            heartbeat = HeartbeatRequest(peer, state.node_id, state.term, commit_index, read_round)
            state.send(self._with_barrier(heartbeat, progress) if progress.refilling else heartbeat)

    def _with_barrier(self, heartbeat: HeartbeatRequest, progress: Progress) -> HeartbeatRequest:
        """Add the barrier to a refilling member's heartbeat, or return the heartbeat unchanged if it is too early.

        The barrier is sent once a quorum has answered a round of heartbeats that began after the barrier was set. That
        proves that no later term had a leader then.

        The flag `unanimous` says that every other voter has answered that round, and has the log up to the barrier. A
        member whose disk is an old copy needs this flag, too, to end its refill (refill.py).
        """
        state = self._state
        barrier_round = progress.barrier_round  # 0 until the round that must confirm the barrier has started
        others = {peer: other for peer, other in self.progress.items() if other is not progress}
        confirmed_rounds = {peer: other.confirmed_round for peer, other in others.items() if not other.refilling}
        confirmed_rounds[state.node_id] = barrier_round
        # `quorum_index` returns the highest number that a quorum has reached. Here the numbers are rounds.
        if not 0 < barrier_round <= quorum_index(state.configuration, confirmed_rounds):
            return heartbeat
        possible = state.possible_voters
        voters = [other for peer, other in others.items() if peer in possible]
        unanimous = all(
            voter.confirmed_round >= barrier_round and voter.match_index >= progress.barrier_index for voter in voters
        )
        return attrs.evolve(
            heartbeat, refilling=progress.refilling, barrier_index=progress.barrier_index, unanimous=unanimous
        )

    def record_confirmed_round(self, peer: NodeId, number: int) -> None:
        """Record that a member has answered the heartbeat rounds up to this one."""
        progress = self.progress.get(peer)
        if progress is not None and number > progress.confirmed_round:
            progress.confirmed_round = number

    def record_barrier_round(self, number: int) -> None:
        """Record which round must confirm the barriers that were set before it."""
        self.needs_barrier_round = False
        for progress in self.progress.values():
            if progress.refilling and not progress.barrier_round:
                progress.barrier_round = number

    def tick(self, read_round: int) -> None:
        if self._state.now_tick - self._heartbeat_tick >= self._state.options.heartbeat_ticks:
            self.send_heartbeats(read_round)

    @property
    def ticks_until_heartbeat(self) -> int:
        return max(self._heartbeat_tick + self._state.options.heartbeat_ticks - self._state.now_tick, 1)

    def on_append_response(self, message: AppendResponse) -> None:
        progress = self._record_response(message)
        if progress is None:
            return
        state = self._state
        if not message.accepted:
            agree_index = state.log.find_conflict_by_term(message.hint_index, message.hint_term)
            # In a rejection, `match_index` is the index that did not match. The hint may point below `base_index`, up
            # to which this log is compacted, and that would take a snapshot. But the follower may still match at
            # `base_index`. So probe there first, unless the rejected index was that low already.
            if message.match_index > state.log.base_index:
                agree_index = max(agree_index, state.log.base_index)
            progress.record_rejected(message.match_index, agree_index)
        elif message.match_index > state.log.last_index:
            state.report_ignored(message.sender, "acknowledged_beyond_log")
        elif progress.record_accepted(message.match_index, state.log.base_index, state.now_tick):
            self.maybe_commit()
        if progress.next_index <= state.log.last_index:
            self.appends_due = True

    def on_heartbeat_response(self, message: HeartbeatResponse) -> None:
        progress = self._record_response(message)
        if progress is None:
            return
        progress.applies_backlog = message.applies_backlog
        state = self._state
        if not progress.is_response_overdue(state.now_tick, state.options.heartbeat_ticks):
            return
        # Heartbeats get through, but an append is unanswered: it may be lost.
        progress.waiting_since_tick = state.now_tick
        if progress.state is ProgressState.SNAPSHOT:
            snapshot_sender.ask_received_bytes(state, message.sender, progress)
        elif progress.next_index <= state.log.base_index:  # compacted while the append was in flight
            progress.become_probe()
            self.appends_due = True
        else:
            self._send(message.sender, progress, ())

    def on_snapshot_response(self, message: SnapshotResponse) -> None:
        progress = self._record_response(message)
        if progress is not None:
            snapshot_sender.on_response(self._state, progress, message)

    def send_chunk(self, wanted: ChunkWanted, data: bytes) -> None:
        progress = self.progress.get(wanted.to)
        if progress is not None:
            snapshot_sender.send_chunk(self._state, progress, wanted, data)

    def chunk_unreadable(self, wanted: ChunkWanted) -> None:
        """Stop sending this snapshot. After the follower's next response it gets the newest one."""
        progress = self.progress.get(wanted.to)
        if progress is not None and progress.snapshot == wanted.snapshot:
            progress.become_probe()
            # Act as if a probe were in flight, so that the leader waits for a response before it tries again.
            progress.record_append(progress.match_index, 0, self._state.now_tick)

    @property
    def compactable_index(self) -> LogIndex:
        return snapshot_sender.compactable_index(
            self._state, self.progress, self.active_members if self.progress else set()
        )

    def report_unreachable(self, peer: NodeId) -> None:
        """Everything in flight to `peer` is lost: probe again after its last acknowledged entry.

        A snapshot continues when the peer responds again.
        """
        progress = self.progress.get(peer)
        if progress is not None and progress.state is ProgressState.REPLICATE:
            progress.become_probe()
            self.appends_due = True

    def report_receiving(self, peer: NodeId) -> None:
        """Note that a follower is silent only because its heartbeats wait behind data that it is still receiving.

        The leader then keeps the log for it, as for an active member. This does not count towards a quorum.
        """
        if (progress := self.progress.get(peer)) is not None:
            ticks = snapshot_sender.RECEIVING_ELECTION_TIMEOUTS * self._state.options.election_ticks
            progress.receiving_until_tick = self._state.now_tick + ticks

    def maybe_commit(self) -> bool:
        """Commit what is durable on a quorum, if the last of these entries is of this term (5.4.2).

        Return whether the commit index advanced.
        """
        state = self._state
        log = state.log
        if log.commit_index == log.last_index:
            return False  # All is committed, as when the slowest follower acknowledges the last entry.
        reached = {peer: progress.match_index for peer, progress in self.progress.items() if not progress.refilling}
        reached[state.node_id] = log.stable_index
        index = LogIndex(quorum_index(state.configuration, reached))
        if index > log.commit_index and log.term_at(index) == state.term:
            self._uncommitted_bytes -= log.bytes_between(log.commit_index, index)
            log.commit_to(index)
            self._reached_at_commit = reached
            return True
        return False

    def _append(self, bodies: Sequence[tuple[EntryType, bytes]]) -> LogIndex:
        state = self._state
        first_index = LogIndex(state.log.last_index + 1)
        for index, (entry_type, body) in enumerate(bodies, first_index):
            state.log.append(Entry(LogIndex(index), state.term, entry_type, body))
        self.appends_due = True
        return first_index

    def _record_response(self, message: AppendResponse | HeartbeatResponse | SnapshotResponse) -> Progress | None:
        """Record that a member responded. If its nonce (`refilling`) changed, forget everything else about it."""
        progress = self.progress.get(message.sender)
        if progress is not None and progress.refilling != message.refilling:
            progress = self._reset_progress(message.sender, message.refilling)
        if progress is not None:
            progress.last_response_tick = self._state.now_tick
        return progress

    def _reset_progress(self, peer: NodeId, refilling: int) -> Progress:
        """Forget a member's progress, and probe it from the end of the log. `refilling` is its new nonce, or 0.

        The end of the log is a safe barrier, because the member has acknowledged no later entry to this leader.
        """
        last_index = self._state.log.last_index
        progress = self.progress[peer] = self._new_progress(last_index)
        if refilling:
            progress.refilling, progress.barrier_index = refilling, last_index
            self.needs_barrier_round = True
        self.appends_due = True
        return progress

    def _new_progress(self, next_index: LogIndex) -> Progress:
        options = self._state.options
        return Progress(
            next_index=next_index,
            window=InflightWindow(messages_max=options.inflight_messages_max, bytes_max=options.inflight_bytes_max),
            last_response_tick=self._state.now_tick,  # count it as active until it had time to answer
        )

    def _send_batch(self, peer: NodeId, progress: Progress, batches: Batches) -> None:
        first_index = progress.next_index
        batch = batches.get(first_index)
        if batch is None:
            # Followers at the same index share one tuple, by which the driver knows that it must encode the message
            # only once.
            batch = batches[first_index] = self._state.log.slice(first_index, self._state.options.append_bytes_max)
        entries, size_bytes = batch
        self._send(peer, progress, entries)
        progress.record_append(entries[-1].index, size_bytes, self._state.now_tick)

    def _send(self, peer: NodeId, progress: Progress, entries: tuple[Entry, ...]) -> None:
        state = self._state
        log = state.log
        prev_index = LogIndex(progress.next_index - 1)
        state.send(
            AppendRequest(
                peer, state.node_id, state.term, prev_index, log.term_at(prev_index), log.commit_index, entries
            )
        )
