"""One node of a Raft group: messages, ticks and completed writes go in, a `Ready` comes out.

`Raft` is the entry point of this package. It owns the shared state, applies the rule about terms that holds for every
message (paper figure 2, "all servers"), and passes each message to the module that handles it:

    election              terms, votes, pre-vote, check quorum          paper 5.2, 5.4.1; thesis 6.2, 9.6
    replication           the leader sends entries and commits them     paper 5.3, 5.4.2; thesis 10.2.1
    follower              a follower receives entries and snapshots     paper 5.3, 7
    snapshot_sender       the leader sends snapshots                    paper 7
    read_index            linearizable reads                            thesis 6.4
    leadership_transfer   the leader makes another voter the leader     thesis 3.10
    preference            when to transfer to a preferred leader
    membership            learners, joint consensus                     paper 6; thesis 4.2
    refill                a voter that lost entries it acknowledged     paper 5.4.3

The driver passes in events, calls `ready()`, and does what the `Ready` says (see ready.py). Only one thread may call
`Raft`. Nothing here blocks, reads a clock or does I/O, so the same calls and the same random numbers give the same run.
No message from a peer can make a method raise.

Appends and read heartbeats are created by `ready()`, so that all proposals and reads since its last call are batched.
An empty `Ready` is one shared object, so calling `ready()` often is cheap.

Limits: all entries that have not been compacted are kept in memory.
"""

from collections.abc import Sequence, Set
from typing import assert_never

import attrs

from bankd.core.raft.configurations import Addresses, ConfigurationCodec, Configurations
from bankd.core.raft.election import Election
from bankd.core.raft.errors import ChangeRefused, InvalidTransferTarget, NotLeader, ProposalRefused
from bankd.core.raft.follower import (
    chunk_written,
    handle_append,
    handle_heartbeat,
    handle_snapshot,
    has_room,
    install_snapshot,
)
from bankd.core.raft.leadership_transfer import LeadershipTransfer
from bankd.core.raft.log import log_after
from bankd.core.raft.membership import Membership
from bankd.core.raft.messages import (
    AppendRequest,
    AppendResponse,
    Configuration,
    Entry,
    EntryType,
    HardState,
    HeartbeatRequest,
    HeartbeatResponse,
    Message,
    ReadIndexRequest,
    ReadIndexResponse,
    SnapshotRef,
    SnapshotRequest,
    SnapshotResponse,
    TimeoutNow,
    VoteRequest,
    VoteResponse,
)
from bankd.core.raft.options import RaftOptions, RandomSource
from bankd.core.raft.read_index import ReadIndex
from bankd.core.raft.ready import ChunkWanted, Ready, Role
from bankd.core.raft.refill import Refill
from bankd.core.raft.replication import Replication
from bankd.core.raft.state import State
from bankd.core.raft.status import RaftStatus
from bankd.types import DirectoryId, LogIndex, NodeId

__all__ = [
    "ChangeRefused",
    "ConfigurationCodec",
    "InvalidTransferTarget",
    "NotLeader",
    "ProposalRefused",
    "Raft",
    "RaftOptions",
    "RandomSource",
]


class Raft(RaftStatus):
    """One node of a Raft group. It starts as a follower that knows no leader."""

    __slots__ = ("_election", "_membership", "_reads", "_transfer")

    def __init__(
        self,
        *,
        node_id: NodeId,
        codec: ConfigurationCodec,
        configuration: bytes,
        hard_state: HardState,
        entries: Sequence[Entry],
        commit_index: LogIndex = LogIndex(0),
        snapshot: SnapshotRef | None = None,
        joined_with: DirectoryId | None = None,
        refilling: int = 0,
        copied: bool = False,
        options: RaftOptions,
        random: RandomSource,
    ) -> None:
        """Start from what is on disk: everything passed in here is durable.

        Args:
          configuration: the body of the CONFIG entry in effect at the snapshot or, without one, before the first entry.
            Newer configurations are found in `entries`. A node that knows none passes b"", and waits to be added.
          entries: the log. Entries up to `commit_index` must be committed and applied, because `ready()` does not
            return them again.
          snapshot: the newest durable snapshot, which the caller has restored. The entries must continue it without a
            gap. They may also begin before it, so that a follower can still be sent the earlier ones.
          joined_with: the id of the data directory, or None for a founding member. It tells this node apart from an
            earlier member with the same name.
          refilling: a nonce if this disk has lost entries that it once held, else 0 (see `refill`).
          copied: whether the data directory is an older copy, so that its term and vote may be out of date as well.
        """
        log = log_after(snapshot, entries, commit_index)
        known = _newest_known(hard_state, snapshot)
        assert known.term >= log.last_term, f"term {known.term} is older than the log's last term {log.last_term}"
        state = State(
            node_id=node_id,
            configurations=Configurations(
                codec, LogIndex(0) if snapshot is None else snapshot.index, configuration, entries
            ),
            options=options,
            random=random,
            log=log,
            term=known.term,
            voted_for=known.voted_for,
            snapshot=snapshot,
            written_hard_state=hard_state,
            stable_hard_state=hard_state,
            joined_with=joined_with,
            refill=Refill(refilling, copied) if refilling else None,
            election_timeout_ticks=options.election_ticks + random.below(options.election_ticks),
        )
        super().__init__(state, Replication(state))
        self._reads = ReadIndex(self._state, self._replication)
        self._transfer = LeadershipTransfer(self._state, self._replication)
        self._membership = Membership(self._state, self._replication, self._reads, self._transfer)
        self._election = Election(self._state, self._replication, self._reads, self._transfer)

    def tick(self) -> None:
        """Advance the time by one tick."""
        self._state.now_tick += 1
        self._reads.tick()
        if not self._state.leads:
            self._election.tick_follower()
            return
        must_step_down = self._membership.tick()
        if must_step_down:
            self._election.step_down()
            return
        self._election.tick_leader()
        self._transfer.tick()
        if self._state.leads:  # The quorum check may just have made it step down.
            self._replication.tick(self._reads.newest_round)

    @property
    def ticks_until_due(self) -> int:
        """The number of ticks, at least 1, until a timer may fire, if no other event comes first."""
        if self._state.leads:
            return 1
        due = self._election.ticks_until_due
        if self._reads.has_forwarded_reads:
            due = min(due, self._reads.ticks_until_due)
        return due if due > 1 else 1

    def advance_ticks(self, ticks: int) -> None:
        """Advance the time by fewer ticks than `ticks_until_due`. Cheaper than calling `tick` for each."""
        assert ticks < self.ticks_until_due, f"cannot skip {ticks} ticks: tick {self.ticks_until_due} is due"
        self._state.now_tick += ticks
        self._state.election_elapsed_ticks += ticks

    def campaign_if_alone(self) -> None:
        """Begin to lead without waiting for the election timeout, if this node is the only member."""
        self._election.campaign_if_alone()

    def step(self, message: Message) -> None:
        """Handle a message from a peer."""
        if message.term > self._state.term:
            must_handle = self._election.handle_newer_term(message)
            if not must_handle:
                return
        elif message.term < self._state.term:
            self._election.reply_to_older_term(message)
            return
        self._step_in_term(message)

    def propose(self, bodies: Sequence[tuple[EntryType, bytes]]) -> LogIndex:
        """Append one entry for each of `bodies` (at least one, none of type CONFIG) and return the index of the first.

        The next `Ready` sends the entries. They may still be lost to a new leader: see `LogTruncated` and
        `RoleChanged`.

        Raises:
            NotLeader: nothing was appended; ask the leader that it names.
            ProposalRefused: nothing was appended: too many entries wait for a quorum, or a leadership transfer is in
                progress. Try again later.
        """
        assert bodies, "nothing to propose"
        self._require_leader()
        if self._transfer.target is not None:
            raise ProposalRefused("leadership_transfer")
        return self._replication.propose(bodies)

    def adopt(self, bodies: Sequence[tuple[EntryType, bytes]]) -> None:
        """Append entries that another copy of this one-member group has made. Raises as `propose` does.

        Of a CONFIG entry only the cluster version counts, because the other copy has its own name and address.
        """
        self._require_leader()
        state = self._state
        for kind, body in bodies:
            if kind is EntryType.CONFIG:
                version = max(self.configuration_codec.decode(body)[0].version, state.configuration.version)
                raised = attrs.evolve(state.configuration, version=version)
                self._replication.append_configuration(raised, state.addresses)
            else:
                self._replication.propose([(kind, body)])

    def change_members(self, wanted: Configuration, addresses: Addresses) -> LogIndex:
        """Start to change the members to those of `wanted`, and return the index of the change's first entry.

        `wanted` is not a joint configuration, and `addresses` has the addresses of its new members. The cluster version
        does not change.

        The change is complete when `self.configuration` is `wanted` and committed. A change of voters takes a second
        entry, which this leader or a later one appends by itself. Until the first entry is committed, the change can be
        reverted: by another leader, or by this one if a majority of the new voters is silent.

        Raises:
            NotLeader: ask the leader that it names.
            ChangeRefused: nothing was appended.
        """
        self._require_leader()
        return self._membership.start_change(wanted, addresses)

    def raise_version(self, version: int) -> LogIndex:
        """Raise the cluster version (see `core.versions`).

        Return the index of the entry, which takes effect with its commit.

        The caller has checked that every member reads this version.

        Raises:
            NotLeader: ask the leader that it names.
            ChangeRefused: nothing was appended.
        """
        self._require_leader()
        return self._membership.raise_version(version)

    def revert_change(self) -> LogIndex:
        """Return to the configuration before a change that cannot commit, because its new voters have no quorum.

        R13 in tests/FAULTS.md describes this situation.

        Raises:
            NotLeader: ask the leader that it names.
            ChangeRefused: no change is in progress, or it may be committed already and can only be completed.
        """
        self._require_leader()
        return self._membership.revert()

    def request_read(self, read_id: int) -> None:
        """Ask for the index that a linearizable read must wait for, on a leader or a follower.

        A later `Ready` answers exactly once, in `read_states` or in `reads_refused`. The caller chooses `read_id` and
        never uses one twice. All reads requested between two calls of `ready()` share one round of heartbeats.
        """
        self._reads.request(read_id)

    def transfer_leadership(self, target: NodeId | None) -> None:
        """Make `target` the leader, or the voter that can lead soonest if it is None. Proposals are refused meanwhile.

        Ends with `RoleChanged`, or with `LeadershipTransferAborted`: after an election timeout, or when the membership
        change that the transfer waits for is reverted.

        Raises:
            NotLeader: this node does not lead.
            InvalidTransferTarget: `target` is not another voter, it is refilling, or there is no other voter.
        """
        self._require_leader()
        self._transfer.start(target)

    def set_unfit_to_lead(self, members: Set[NodeId]) -> None:
        """Name the members that a leadership transfer avoids if it chooses its own target."""
        self._transfer.unfit = members

    def persisted(self, write_seq: int) -> bool:
        """Note that every write up to `write_seq` is durable. Late and repeated calls are harmless.

        Return whether the driver should call `ready()` now, because entries were committed or an election may be won.
        """
        if not self._state.persisted(write_seq):
            return False
        if self._state.leads:
            return self._replication.maybe_commit()
        if self._state.role is not Role.CANDIDATE:
            return False
        self._election.count_own_vote()
        return True

    def set_takes_commands(self, takes_commands: bool, *, catches_up: bool = True) -> None:
        """Say whether this node has room for entries with client commands.

        A follower without room ignores such entries. But a new leader cannot serve until it has committed an entry of
        its own term. So with `catches_up`, the follower still stores all entries until it has one of the leader's term
        (see `follower`).
        """
        self._state.takes_commands, self._state.catches_up = takes_commands, catches_up

    def lacks_room_for(self, index: LogIndex) -> bool:
        """Return whether this node lacks the entry at `index`, and will not store it until it has more room."""
        return not has_room(self._state, self._state.term) and index > self._state.log.last_index

    def set_applies_backlog(self, applies_backlog: bool) -> None:
        """Say whether many committed entries still wait to be applied here. If so, another node should lead."""
        self._state.applies_backlog = applies_backlog

    def report_unreachable(self, peer: NodeId) -> None:
        """Note that messages to `peer` were lost because its connection broke. The leader probes it again."""
        self._replication.report_unreachable(peer)
        self._reads.ask_all()

    def report_receiving(self, peer: NodeId) -> None:
        """Note that `peer` is still receiving earlier messages over a slow link, so its responses are late."""
        self._replication.report_receiving(peer)

    def report_ended(self, peer: NodeId) -> None:
        """Note that the process of `peer` has ended. A node restarts as a follower, so `peer` no longer leads."""
        self._election.peer_ended(peer)

    def snapshot_taken(self, snapshot: SnapshotRef) -> None:
        """Note that this node's own snapshot is durable: it can be sent, and the log can be compacted."""
        newest = self._state.snapshot
        if newest is None or snapshot.index > newest.index:
            self._state.snapshot = snapshot

    @property
    def compactable_index(self) -> LogIndex:
        """The highest index that `compact` accepts now."""
        return self._replication.compactable_index

    def compact(self, index: LogIndex) -> None:
        """Drop the log's entries up to `index`, at most `compactable_index`."""
        assert index <= self.compactable_index, f"cannot compact to {index}: {self.compactable_index} is the limit"
        self._state.log.compact(index)

    def send_chunk(self, wanted: ChunkWanted, data: bytes) -> None:
        """Send the data that was read for `wanted`. Ignored if it is no longer needed."""
        self._replication.send_chunk(wanted, data)

    def chunk_unreadable(self, wanted: ChunkWanted) -> None:
        """Note that a snapshot can no longer be read. The follower is sent another one."""
        self._replication.chunk_unreadable(wanted)

    def chunk_written(self, snapshot: SnapshotRef, received_bytes: int) -> None:
        """Tell the leader that this node has the first `received_bytes` of a snapshot, durable or not."""
        chunk_written(self._state, snapshot, received_bytes)

    def install_snapshot(self, snapshot: SnapshotRef, configuration: bytes) -> bool:
        """Restart the log after a snapshot that was received, verified and made durable. Return whether it was needed.

        If it was, the driver must replace its state with the snapshot's: the next committed entry follows
        `snapshot.index`. `configuration` is the body of the CONFIG entry in effect at the snapshot.
        """
        return install_snapshot(self._state, snapshot, configuration)

    def finish_refill(self) -> None:
        """Count this node in quorums again. Call it after `Refilled`, once the loss is no longer recorded on disk."""
        refill = self._state.refill
        assert refill is not None, "this node is not refilling"
        assert refill.is_done, "the refill is not complete"
        self._state.refill = None

    def ready(self) -> Ready:
        """Return everything that the driver must do now. Nothing is returned twice."""
        if self._state.leads:
            if self._reads.waiting or self._replication.needs_barrier_round:
                self._reads.open_round()
            if self._replication.appends_due:
                self._replication.send_appends()
            if self._transfer.target is not None:
                self._transfer.send_timeout_now()
        return self._state.take_ready()

    def _require_leader(self) -> None:
        if not self._state.leads:
            raise NotLeader(self._state.leader_id)

    def _step_in_term(self, message: Message) -> None:
        # Pre-vote requests and granted pre-votes can carry a later term. Every other message here is of our term.
        leads = self._state.leads
        match message:
            case AppendResponse():
                if leads:
                    self._replication.on_append_response(message)
            case AppendRequest():
                if self._election.accept_leader(message.sender):
                    handle_append(self._state, message)
            case HeartbeatRequest():
                if self._election.accept_leader(message.sender):
                    handle_heartbeat(self._state, message)
            case HeartbeatResponse():
                if leads:
                    self._replication.on_heartbeat_response(message)
                    self._reads.on_heartbeat_response(message)
            case SnapshotRequest():
                if self._election.accept_leader(message.sender):
                    handle_snapshot(self._state, message)
            case SnapshotResponse():
                if leads:
                    self._replication.on_snapshot_response(message)
            case ReadIndexRequest():
                self._reads.on_request(message)
            case ReadIndexResponse():
                self._reads.on_response(message)
            case VoteRequest():
                self._election.on_vote_request(message)
            case VoteResponse():
                self._election.on_vote_response(message)
            case TimeoutNow():
                self._election.on_timeout_now(message)
            case _:
                assert_never(message)


def _newest_known(hard_state: HardState, snapshot: SnapshotRef | None) -> HardState:
    """Return the newest term and vote known on this disk.

    A node may crash after it has saved a snapshot from a leader, but before it has saved that leader's term. The
    snapshot's term may then be newer than the hard state. This node cannot have voted in that term, because a vote is
    sent only once its term is durable.
    """
    if snapshot is None or snapshot.term <= hard_state.term:
        return hard_state
    return HardState(snapshot.term)
