"""The state that all modules of a Raft node share: its term, vote, role, log and outgoing messages.

Each module (election, replication, read_index, ...) keeps its own state and decides by its own rules. This module
enforces what they all rely on:

- The term never decreases, and a node votes at most once in a term.
- Messages that promise something about this node's disk go through `send_durable`: votes, vote requests and
  acknowledged entries. All others go through `send`.
- Everything that happened since the last `Ready` leaves with the next one, once. As in etcd, a `Ready` is the batch of
  writes, messages and committed entries that the caller must handle.
"""

from collections import deque
from typing import Final

import attrs

from bankd.core.raft.configurations import Addresses, Configurations
from bankd.core.raft.log import RaftLog
from bankd.core.raft.messages import Configuration, HardState, Message, SnapshotRef
from bankd.core.raft.options import RaftOptions, RandomSource
from bankd.core.raft.ready import (
    ChunkReceived,
    ChunkWanted,
    ConfigurationChanged,
    LogTruncated,
    MessageIgnored,
    Persist,
    RaftEvent,
    ReadRefused,
    ReadState,
    Ready,
    Refilled,
    Role,
    RoleChanged,
)
from bankd.core.raft.refill import Refill
from bankd.types import DirectoryId, LogIndex, NodeId, Term

EMPTY_READY = Ready()
# After the leader's process has ended, the election timeout is divided by this. That still leaves a candidate many
# round trips to win.
QUICK_ELECTION_DIVISOR: Final = 4
# A voter may need two writes before it can answer: one for the new term, and one for its vote.
VOTER_WRITES: Final = 2
VOTE_WAIT_TIMEOUTS_MAX: Final = 3  # how many election timeouts a slow disk may add to a candidate's wait for votes


@attrs.define(eq=False)
class DiskWrite:
    write_seq: int
    hard_state: HardState | None
    stable_index: LogIndex  # the log is durable up to here once this write is
    begun_tick: int


class DiskWrites:
    """The writes to the log that are not durable yet, oldest first.

    Numbers increase by one. A completion with number n says that every write up to n is durable, so late and repeated
    completions change nothing. Each write records up to which index it makes the log durable.

    The ABA race. Entry (5, term 1) is being written. A leader of term 2 replaces it, in a second write. Then the leader
    of term 1 is elected again, and the same entry comes back in a third write. When the first write completes, the
    entry must not count as durable, because the second write is about to overwrite it. So when the log is truncated,
    `clamp` lowers the index of every pending write to the last entry that is kept.

    Stalled disks. If a completion does not arrive, the disk hangs. Such a node must not lead or campaign, because it
    could not do a leader's work. The time that a write waits behind earlier ones does not count. Under load a write
    first waits for the fsync in progress, and then for its own. If both counted, a working disk would seem to hang as
    soon as one fsync took half of the time limit.

    Invariant: numbers increase by one along `_pending`, and stable indexes never decrease.

    Sources: thesis 10.2.1; etcd-io/raft, test "async storage writes append ABA race".
    """

    __slots__ = ("_finished_tick", "_last_seq", "_pending")

    def __init__(self) -> None:
        self._last_seq = 0
        self._finished_tick = 0  # when the disk last completed a write
        self._pending: deque[DiskWrite] = deque()

    def begin(self, hard_state: HardState | None, stable_index: LogIndex, now_tick: int) -> int:
        """Record a new write, and return its number."""
        self._last_seq += 1
        self._pending.append(DiskWrite(self._last_seq, hard_state, stable_index, now_tick))
        return self._last_seq

    def pop_finished(self, write_seq: int, now_tick: int) -> DiskWrite | None:
        """Remove and return the oldest write if `write_seq` says that it is durable."""
        assert write_seq <= self._last_seq, f"write {write_seq} was never handed out"
        if self._pending and self._pending[0].write_seq <= write_seq:
            self._finished_tick = now_tick
            return self._pending.popleft()
        return None

    def clamp(self, index: LogIndex) -> None:
        """The log was truncated after `index`: no pending write makes more than that durable."""
        for write in self._pending:
            write.stable_index = min(write.stable_index, index)

    def is_stalled(self, now_tick: int, ticks: int) -> bool:
        """Return whether the disk has had work for at least `ticks`, and has completed none of it."""
        return bool(self._pending) and now_tick - max(self._pending[0].begun_tick, self._finished_tick) >= ticks


@attrs.define(eq=False)
class Outbox:
    """What the next `Ready` contains, besides entries of the log."""

    send_now: list[Message] = attrs.field(factory=list)
    send_durable: list[Message] = attrs.field(factory=list)
    read_states: list[ReadState] = attrs.field(factory=list)
    reads_refused: list[ReadRefused] = attrs.field(factory=list)
    events: list[RaftEvent] = attrs.field(factory=list)
    chunks_wanted: list[ChunkWanted] = attrs.field(factory=list)
    chunks_received: list[ChunkReceived] = attrs.field(factory=list)
    base: SnapshotRef | None = None  # the log was reset to this snapshot since the last Ready


@attrs.define(eq=False, kw_only=True)
class State:
    """The shared state of one node.

    Invariant: the term never decreases; stable_hard_state.term <= written_hard_state.term <= term.
    Invariant: `leads` is true, and leader_id is node_id, exactly if role is LEADER; candidates and pre-candidates know
    no leader.
    Invariant: configuration is that of `configurations.newest`.
    """

    node_id: NodeId
    configurations: Configurations
    options: RaftOptions
    random: RandomSource
    log: RaftLog
    term: Term
    voted_for: NodeId | None
    snapshot: SnapshotRef | None  # the newest durable one on this node
    written_hard_state: HardState  # handed to the disk
    stable_hard_state: HardState  # confirmed by the disk
    # The id of the data directory with which this node joined; None for a founding member.
    joined_with: DirectoryId | None = None
    refill: Refill | None = None  # set while this node recovers entries that its disk lost, and counts in no quorum

    # Load. `takes_commands` is false while disk or memory is short. A follower then ignores entries with commands,
    # except those that a new leader needs (follower.py). If there is no room even for those, `catches_up` is false too.
    takes_commands: bool = True
    catches_up: bool = True
    applies_backlog: bool = False  # this node has so much to apply that another one should lead

    # The role and the election timer
    role: Role = Role.FOLLOWER
    leads: bool = False
    leader_id: NodeId | None = None
    now_tick: int = 0
    election_elapsed_ticks: int = 0  # since a leader was heard, a vote given or a campaign begun
    election_timeout_ticks: int = 0  # drawn again with every change of role

    quick_until_tick: int = 0  # Until this tick, election timeouts are short if there is no leader (`hurry_election`).
    writes: DiskWrites = attrs.field(factory=DiskWrites)
    outbox: Outbox = attrs.field(factory=Outbox)
    # These two are cached from `configurations.newest`, because every quorum check reads the configuration.
    configuration: Configuration = attrs.field(init=False)
    addresses: Addresses = attrs.field(init=False)

    def __attrs_post_init__(self) -> None:
        newest = self.configurations.newest
        self.configuration, self.addresses = newest.configuration, newest.addresses

    @property
    def possible_voters(self) -> frozenset[NodeId]:
        """The voters of every configuration that some node may use. Each may campaign, and may have to lead."""
        possible = [members.configuration for members in self.configurations.possible(self.log.commit_index)]
        return frozenset().union(*(configuration.voters | configuration.voters_outgoing for configuration in possible))

    @property
    def is_voter(self) -> bool:
        return self.node_id in self.possible_voters and not self._is_namesake

    @property
    def _is_namesake(self) -> bool:
        """Whether this node's name in the configuration means an earlier node, which this node has replaced.

        For example, n2 has lost its disk, and has joined again with a new data directory. While it catches up, its log
        has old configurations that name n2 as a voter. The ids of the data directories tell the two nodes apart.
        """
        if self.joined_with is None:
            return False
        recorded = dict(self.configuration.directory_ids).get(self.node_id)
        if recorded is not None:
            return recorded != self.joined_with
        # The configuration records no id for a founding member, nor for the survivor of `force-new-cluster`, which
        # makes one node the only member. If that only member has this node's name, this node may be the survivor, or a
        # later node of the same name. The term tells them apart, because the survivor starts every new term itself, and
        # votes for itself. So in a term that is newer than the log's last entry, a node without that vote is not the
        # survivor.
        is_term_of_another = self.term > self.log.last_term and self.voted_for != self.node_id
        return is_term_of_another and self.configuration.members == {self.node_id}

    @property
    def other_members(self) -> list[NodeId]:
        """The other members of every configuration that some node may use, in the order in which messages are sent."""
        possible = [members.configuration.members for members in self.configurations.possible(self.log.commit_index)]
        return sorted(frozenset().union(*possible) - {self.node_id})

    @property
    def other_voters(self) -> list[NodeId]:
        """The other voters of the configuration that this node uses. It asks them for votes."""
        return sorted((self.configuration.voters | self.configuration.voters_outgoing) - {self.node_id})

    @property
    def refilling(self) -> int:
        """The nonce for this node's answers if it is refilling (see `refill`), else 0."""
        return 0 if self.refill is None else self.refill.nonce

    @property
    def is_disk_stalled(self) -> bool:
        return self.writes.is_stalled(self.now_tick, self.options.election_ticks)

    @property
    def is_storing_vote(self) -> bool:
        """Whether this node knows no leader, and its disk is still writing a new term or vote."""
        return self.leader_id is None and self.stable_hard_state != self.written_hard_state

    def send(self, message: Message) -> None:
        """Send a message immediately. It must not promise anything about this node's disk."""
        self.outbox.send_now.append(message)

    def send_durable(self, message: Message) -> None:
        """Send a message when everything that this node knows now is durable."""
        self.outbox.send_durable.append(message)

    def report_ignored(self, sender: NodeId, reason: str) -> None:
        """Report a message that no correct peer sends. The caller ignores it."""
        self.outbox.events.append(MessageIgnored(sender, reason))

    def become(self, role: Role, term: Term, leader_id: NodeId | None, reason: str) -> None:
        """Change role, term or leader, and draw a new election timeout. A new term resets the vote."""
        assert term >= self.term, f"term {term} is lower than {self.term}"
        changed = (role, term, leader_id) != (self.role, self.term, self.leader_id)
        if term > self.term:
            self.term = term
            self.voted_for = None
        self.role = role
        self.leads = role is Role.LEADER
        self.leader_id = leader_id
        self.election_elapsed_ticks = 0
        self.election_timeout_ticks = self._draw_election_timeout()
        if changed:  # not when a pre-candidate only tries again
            self.outbox.events.append(RoleChanged(role, term, leader_id, self.log.last_index, reason))

    def hurry_election(self) -> None:
        """Campaign after a short random wait, which makes it unlikely that another node campaigns at the same time.

        The vote may still be split. So the timeouts stay short until one normal election timeout has passed.
        """
        self.quick_until_tick = self.now_tick + self.options.election_ticks
        self.election_timeout_ticks = 1 + self.random.below(self._quick_election_ticks)

    @property
    def _quick_election_ticks(self) -> int:
        return max(self.options.election_ticks // QUICK_ELECTION_DIVISOR, 1)

    def _draw_election_timeout(self) -> int:
        is_quick = self.leader_id is None and self.now_tick < self.quick_until_tick
        ticks = self._quick_election_ticks if is_quick else self.options.election_ticks
        return ticks + self.random.below(ticks)

    def record_truncation(self, from_index: LogIndex) -> None:
        """Update what depends on the log after it was truncated at `from_index`."""
        self.writes.clamp(LogIndex(from_index - 1))
        self.outbox.events.append(LogTruncated(from_index))
        self.configurations.truncate(from_index)
        self.use_newest_configuration()

    def reset_to_snapshot(self, snapshot: SnapshotRef, configuration: bytes) -> None:
        """Replace the whole log by an installed snapshot. Pending writes no longer make entries durable."""
        self.log.restart(snapshot.index, snapshot.term)
        self.writes.clamp(snapshot.index)
        self.snapshot = self.outbox.base = snapshot
        self.configurations.reset(snapshot.index, configuration)
        self.use_newest_configuration()

    def use_newest_configuration(self) -> None:
        """Use the newest configuration in the log, and report it if anything changed."""
        newest = self.configurations.newest
        if newest.configuration != self.configuration or newest.addresses != self.addresses:
            event = ConfigurationChanged(newest.index, newest.configuration, newest.addresses)
            self.outbox.events.append(event)
        self.configuration, self.addresses = newest.configuration, newest.addresses

    def persisted(self, write_seq: int) -> bool:
        """Note that every write up to `write_seq` is durable. Return whether that is new."""
        progressed = False
        while (write := self.writes.pop_finished(write_seq, self.now_tick)) is not None:
            progressed = True
            self.log.stable_to(write.stable_index)
            if write.hard_state is not None:
                self.stable_hard_state = write.hard_state
                if self.leader_id is None:
                    self._restart_election_timer(self.now_tick - write.begun_tick)
        return progressed

    def _restart_election_timer(self, write_ticks: int) -> None:
        """Restart the election timer after a new term or vote has become durable, which took `write_ticks`.

        A vote or a request for votes is sent only after that write, so the election needs its full time from now on.

        The voters' disks may be as slow as this one, so a candidate also extends its timeout by the time of their
        writes. Otherwise it would begin the next term just before their votes arrive, again and again.
        """
        self.election_elapsed_ticks = 0
        if self.role is Role.CANDIDATE and not self.is_storing_vote:
            ticks_max = VOTE_WAIT_TIMEOUTS_MAX * self.options.election_ticks
            self.election_timeout_ticks += min(VOTER_WRITES * write_ticks, ticks_max)

    def take_ready(self) -> Ready:
        """Return everything that came up since the last call.

        This is a hot path. So the outbox is replaced only if it has one of the rare items, and is otherwise reused.
        """
        outbox = self.outbox
        if self.refill is not None:
            self._report_refilled(self.refill)
        log, written = self.log, self.written_hard_state
        is_hard_state_new = written.term != self.term or written.voted_for != self.voted_for
        persist = None
        # Messages in `send_durable` get a write number even if nothing new must be written: they may depend on
        # a pending write, and must not overtake it.
        if is_hard_state_new or log.written_index != log.last_index or outbox.send_durable or outbox.base is not None:
            persist = self._take_persist(is_hard_state_new)
        committed = log.take_committed() if log.delivered_index != log.commit_index else ()
        if outbox.reads_refused or outbox.events or outbox.chunks_wanted or outbox.chunks_received:  # rare
            self.outbox = Outbox()
            return Ready(
                tuple(outbox.send_now),
                persist,
                committed,
                tuple(outbox.read_states),
                tuple(outbox.reads_refused),
                tuple(outbox.events),
                tuple(outbox.chunks_wanted),
                tuple(outbox.chunks_received),
            )
        if not (outbox.send_now or committed or outbox.read_states or persist is not None):
            return EMPTY_READY
        ready = Ready(tuple(outbox.send_now), persist, committed, tuple(outbox.read_states))
        outbox.send_now, outbox.read_states = [], []
        return ready

    def _report_refilled(self, refill: Refill) -> None:
        """Report, once, that the log is durable up to the *barrier*: the index that the leader set for the refill."""
        barrier_index = refill.take_reached_barrier(self.term, self.log.stable_index)
        if barrier_index is not None:
            self.outbox.events.append(Refilled(barrier_index))

    def _take_persist(self, is_hard_state_new: bool) -> Persist:
        hard_state = None
        if is_hard_state_new:
            hard_state = self.written_hard_state = HardState(self.term, self.voted_for)
        write_seq = self.writes.begin(hard_state, self.log.last_index, self.now_tick)
        outbox = self.outbox
        persist = Persist(write_seq, hard_state, self.log.take_unwritten(), tuple(outbox.send_durable), outbox.base)
        outbox.send_durable, outbox.base = [], None
        return persist
