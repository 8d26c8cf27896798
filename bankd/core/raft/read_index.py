"""Serve linearizable reads with ReadIndex (thesis 6.4): no entry is written for a read.

On the leader:

1. A read waits for the next round of heartbeats. `ready()` starts a round, so all reads since the last one share it.
   No round starts before the leader's no-op is committed: until then the leader's commit index may be older than what
   an earlier leader has acknowledged (R02).
2. The round records the commit index and sends its number in heartbeats. To wake as few nodes as possible, these go
   only to the quorum that answered the last round first. The periodic heartbeats go to all members, and carry the
   newest number as well. So if a member of that quorum does not answer, the others confirm the round at most a
   heartbeat interval later, and are asked from then on. If a connection breaks, all members are asked immediately.
3. An answer confirms the rounds up to the number that it repeats. So a late answer cannot confirm a read that was
   requested after it was sent (R03). When a quorum has confirmed a round, no newer leader can have committed anything
   before the round started, and the reads can be served at the recorded index.

Rounds belong to one term of one leader. When that ends, their reads are refused, and answers of another term do not
get here.

On a follower the read is forwarded to the leader, with a number of this node's own that counts from a random start. So
an answer to a request from before a restart matches no current request. A forwarded read is refused when the leader
changes or does not answer within an election timeout. Every read gets an answer.

If the leader and that follower form a quorum, as in a cluster of three, a forwarded read needs no round. The follower
had not voted in a newer term when it sent the request, and the leader has not when the request arrives. So no newer
leader can have committed anything before the read. A refilling follower may have forgotten its vote, so its reads wait
for a round.

Limits: if the followers answer heartbeats but cannot write, reads wait for the no-op without a time limit. Their
number is limited by `reads_waiting_max`.

See tests/FAULTS.md for R02 and R03.
"""

from collections import deque
from collections.abc import Set
from typing import Final

from bankd.core.raft.messages import HeartbeatResponse, ReadIndexRequest, ReadIndexResponse
from bankd.core.raft.quorum import has_quorum, quorum_index
from bankd.core.raft.ready import ReadRefused, ReadState
from bankd.core.raft.replication import Replication
from bankd.core.raft.state import State
from bankd.types import LogIndex, NodeId
from bankd.values.classes import value_class

READ_NUMBER_START_BOUND: Final = 1 << 62  # leaves enough numbers to count up within a u64


@value_class
class ReadRequest:
    origin: NodeId  # the node on which the read was requested
    read_id: int


@value_class
class HeartbeatRound:
    number: int
    index: LogIndex  # the commit index when the round started
    reads: list[ReadRequest]


@value_class
class ForwardedRead:
    read_id: int
    forwarded_tick: int


class ReadIndex:
    """All reads that this node has not answered yet.

    Invariant: round numbers increase along `_rounds`, up to `newest_round`.
    Invariant: `waiting` and `_rounds` are empty unless this node leads, `_forwarded` unless it follows.
    Invariant: at most `reads_waiting_max` reads are in `waiting` and `_rounds`, and as many in `_forwarded`.
    Invariant: `_quickest` decides only who is asked, never what is confirmed.
    """

    __slots__ = (
        "_confirmed",
        "_forwarded",
        "_next_number",
        "_quickest",
        "_read_count",
        "_replication",
        "_rounds",
        "_state",
        "newest_round",
        "waiting",
    )

    def __init__(self, state: State, replication: Replication) -> None:
        self._state = state
        self._replication = replication
        self.waiting: list[ReadRequest] = []  # for the next round
        self._rounds: deque[HeartbeatRound] = deque()
        self._confirmed: dict[NodeId, int] = {}  # the newest round that each member has confirmed
        self._quickest: Set[NodeId] = frozenset()  # the voters that confirmed the last round before all others
        self._read_count = 0  # reads in waiting and _rounds
        self._forwarded: dict[int, ForwardedRead] = {}  # by the number in the message, oldest first
        self._next_number = state.random.below(READ_NUMBER_START_BOUND)
        self.newest_round = 0

    def request(self, read_id: int) -> None:
        """Handle a read requested on this node."""
        if self._state.leads:
            self._admit(ReadRequest(self._state.node_id, read_id))
        else:
            self._forward_to_leader(read_id)

    def on_request(self, message: ReadIndexRequest) -> None:
        """Handle a read forwarded by a follower. Refuse it if this node does not lead."""
        state = self._state
        read = ReadRequest(message.sender, message.read_id)
        if not state.leads:
            self._refuse(read)
        elif (
            message.confirms  # false if the sender is refilling
            and self._replication.can_serve  # The no-op is committed.
            and has_quorum(state.configuration, (state.node_id, message.sender))
        ):
            self._serve(read, state.log.commit_index)
        else:
            self._admit(read)

    def on_response(self, message: ReadIndexResponse) -> None:
        """Pass on the leader's answer, if the read still waits for it."""
        forwarded = self._forwarded.pop(message.read_id, None)
        if forwarded is None:
            return
        state, log = self._state, self._state.log
        if message.refused:
            state.outbox.reads_refused.append(ReadRefused(forwarded.read_id))
            return
        if state.refill is None and log.last_term == state.term:
            # The last entry came from this leader, so the whole log matches the leader's. The answer has the leader's
            # commit index, so commit up to it now. Otherwise the read would wait for the next heartbeat.
            log.commit_to(min(message.index, log.last_index))
        state.outbox.read_states.append(ReadState(forwarded.read_id, message.index))

    def on_heartbeat_response(self, message: HeartbeatResponse) -> None:
        """Record which rounds a member confirms, unless it is refilling, and serve what a quorum confirmed."""
        confirmed = min(message.read_round, self.newest_round)
        self._replication.record_confirmed_round(message.sender, confirmed)
        if message.refilling:
            return
        if confirmed > self._confirmed.get(message.sender, 0):
            self._confirmed[message.sender] = confirmed
            self.serve_confirmed()

    def open_round(self) -> None:
        """Start a round for all waiting reads, if the no-op is committed.

        The heartbeats go only to the `_quickest` voters if these are a quorum, and otherwise to all members.

        A *barrier round* starts even without reads, and always goes to all members. The barrier of a refilling member
        is the index that it must reach to count again. The leader announces a barrier only after a new round has
        confirmed its leadership (refill.py).
        """
        serves = bool(self.waiting) and self._replication.can_serve
        if not serves and not self._replication.needs_barrier_round:
            return
        self.newest_round += 1
        if serves:
            self._rounds.append(HeartbeatRound(self.newest_round, self._state.log.commit_index, self.waiting))
            self.waiting = []
        self._confirmed[self._state.node_id] = self.newest_round
        if has_quorum(self._state.configuration, self._quickest) and not self._replication.needs_barrier_round:
            self._replication.ask(self._quickest, self.newest_round)
        else:
            self._replication.record_barrier_round(self.newest_round)
            self._replication.send_heartbeats(self.newest_round)
        if len(self._state.configuration.voters) == 1:  # it may be a quorum already
            self.serve_confirmed()

    def ask_all(self) -> None:
        """Send the open and the next rounds to all members, because the connection to one member has broken."""
        self._quickest = frozenset()
        if self._rounds:
            self._replication.send_heartbeats(self.newest_round)

    @property
    def has_forwarded_reads(self) -> bool:
        """Whether reads wait for an answer from the leader."""
        return bool(self._forwarded)

    @property
    def ticks_until_due(self) -> int:
        """The number of ticks until the oldest forwarded read is refused. There must be one."""
        oldest = next(iter(self._forwarded.values()))
        return oldest.forwarded_tick + self._state.options.election_ticks - self._state.now_tick

    def tick(self) -> None:
        """Refuse forwarded reads that the leader has not answered for an election timeout."""
        forwarded_before = self._state.now_tick - self._state.options.election_ticks
        while self._forwarded:
            number, forwarded = next(iter(self._forwarded.items()))
            if forwarded.forwarded_tick > forwarded_before:
                break
            del self._forwarded[number]
            self._state.outbox.reads_refused.append(ReadRefused(forwarded.read_id))

    def refuse_all(self) -> None:
        """Refuse every read: the role, term or leader changed, so none can be confirmed any more."""
        for forwarded in self._forwarded.values():
            self._state.outbox.reads_refused.append(ReadRefused(forwarded.read_id))
        self._forwarded.clear()
        for round_ in self._rounds:
            for read in round_.reads:
                self._refuse(read)
        for read in self.waiting:
            self._refuse(read)
        self._rounds.clear()
        self.waiting = []
        self._confirmed = {}
        self._quickest = frozenset()
        self._read_count = 0
        self.newest_round = 0

    def _admit(self, read: ReadRequest) -> None:
        if self._read_count >= self._state.options.reads_waiting_max:
            self._refuse(read)
            return
        self._read_count += 1
        self.waiting.append(read)

    def _forward_to_leader(self, read_id: int) -> None:
        state = self._state
        if state.leader_id is None or len(self._forwarded) >= state.options.reads_waiting_max:
            state.outbox.reads_refused.append(ReadRefused(read_id))
            return
        number = self._next_number
        self._next_number += 1
        self._forwarded[number] = ForwardedRead(read_id, state.now_tick)
        confirms = state.refill is None
        state.send(ReadIndexRequest(state.leader_id, state.node_id, state.term, number, confirms))

    def serve_confirmed(self) -> None:
        """Serve the reads of every round that a quorum of the current configuration has confirmed."""
        # `quorum_index` is given round numbers here, so `reached` is a round, and not a log index.
        reached = quorum_index(self._state.configuration, self._confirmed)
        if self._rounds and self._rounds[0].number <= reached:
            learners = self._state.configuration.learners  # their answers do not count
            self._quickest = {peer for peer, number in self._confirmed.items() if number >= reached} - learners
        while self._rounds and self._rounds[0].number <= reached:
            round_ = self._rounds.popleft()
            self._read_count -= len(round_.reads)
            for read in round_.reads:
                self._serve(read, round_.index)

    def _serve(self, read: ReadRequest, index: LogIndex) -> None:
        state = self._state
        if read.origin == state.node_id:
            state.outbox.read_states.append(ReadState(read.read_id, index))
        else:
            state.send(ReadIndexResponse(read.origin, state.node_id, state.term, read.read_id, index))

    def _refuse(self, read: ReadRequest) -> None:
        state = self._state
        if read.origin == state.node_id:
            state.outbox.reads_refused.append(ReadRefused(read.read_id))
        else:
            state.send(ReadIndexResponse(read.origin, state.node_id, state.term, read.read_id, refused=True))
