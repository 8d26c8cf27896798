"""Check a leader's flow control: its appends in flight and its queues are bounded.

This is guarantee B1 of docs/reference/guarantees.md. The limits are those of core/raft/options.py:

- An append has at most `append_bytes_max`, unless it has a single entry.
- A follower is sent at most `inflight_messages_max` unanswered appends, and none while `inflight_bytes_max` are
  in flight.
- At most `uncommitted_bytes_max` wait for a quorum, unless that is a single entry.
- At most `reads_waiting_max` read index requests of followers wait for an answer.

The checker counts messages, responses and writes. A follower's window is the list of its unanswered appends. An append
that does not follow the previous append begins a new window, because the leader considers the earlier appends lost. A
follower that has lost data puts a nonce into its responses (`refilling`, otherwise 0) until the leader has restored it.
A change of that nonce also begins a new window. A node that joins begins with an empty window, even if it has the name
of a former member.

Limits: an append without entries asks for the follower's position, and does not count. A leader's own reads send no
requests, so `waiting_calls` checks them.
"""

from collections import deque
from collections.abc import Sequence

import attrs

from bankd.core.raft.log import ENTRY_OVERHEAD_BYTES
from bankd.core.raft.messages import (
    AppendRequest,
    AppendResponse,
    Entry,
    HeartbeatResponse,
    ReadIndexRequest,
    ReadIndexResponse,
    SnapshotResponse,
)
from bankd.core.raft.ready import Persist
from bankd.core.replica.effects import Effects
from bankd.core.replica.events import Event, PeerMessage, Received
from bankd.simulator.world.checkers.log_records import NO_CONFIGURATION, LoggedConfiguration
from bankd.simulator.world.checkers.records import NodeRecord
from bankd.simulator.world.plans.plan import Plan
from bankd.types import LogIndex, NodeId, Term


@attrs.frozen
class SentAppend:
    last_index: LogIndex
    size_bytes: int


@attrs.define(eq=False)
class Replication:
    """What one leader has in flight in one term.

    Invariant: the appends of a window follow each other without gaps, and none of them is answered.
    """

    term: Term
    windows: dict[NodeId, deque[SentAppend]] = attrs.field(factory=dict)  # by follower
    nonces: dict[NodeId, int] = attrs.field(factory=dict)  # of followers that are refilling
    # The follower and id of each waiting read index request.
    reads: list[tuple[NodeId, int]] = attrs.field(factory=list)
    configuration: LoggedConfiguration = NO_CONFIGURATION

    def record_received(self, message: PeerMessage) -> None:
        if message.term != self.term:
            return
        nonce = self.nonces.get(message.sender, 0)
        if isinstance(message, AppendResponse | SnapshotResponse | HeartbeatResponse) and message.refilling != nonce:
            self.nonces[message.sender] = message.refilling
            self.windows.pop(message.sender, None)
        if type(message) is AppendResponse and message.accepted:
            window = self.windows.setdefault(message.sender, deque())
            while window and window[0].last_index <= message.match_index:
                window.popleft()
        elif type(message) is ReadIndexRequest:
            self.reads.append((message.sender, message.read_id))

    def update_members(self, configuration: LoggedConfiguration) -> None:
        """Forget the windows of nodes that became members in this turn."""
        if configuration is not self.configuration:
            before, self.configuration = self.configuration, configuration
            for added in configuration.members.members - before.members.members:
                self.windows.pop(added, None)


class FlowControl:
    def __init__(self, plan: Plan) -> None:
        self._limits = plan.limits
        self._replications = {node: Replication(Term(0)) for node in plan.nodes}

    def turned(self, node: NodeRecord, events: Sequence[Event], effects: Effects) -> None:
        """Check one iteration (turn) of a leader's event loop. `node` already shows the state after the turn."""
        replication = self._replications[node.name]
        if replication.term != node.leads:  # `leads` is the term in which the node leads.
            replication = self._replications[node.name] = Replication(node.leads)
        for event in events:
            if type(event) is Received:
                replication.record_received(event.message)
        if effects.persists:
            replication.update_members(node.log.newest)
        wrong = self._check_sent(replication, effects.send_now) if effects.send_now else None
        if effects.persists:
            wrong = wrong or self._check_proposals(node, effects.persists)
        if wrong is not None:
            raise node.violation("B1", wrong)

    def _check_sent(self, replication: Replication, messages: Sequence[PeerMessage]) -> str | None:
        """Describe the first limit that a leader's messages exceed, or return None."""
        for message in messages:
            if type(message) is AppendRequest and message.entries:
                wrong = self._check_append(replication, message)
                if wrong is not None:
                    return wrong
            elif type(message) is ReadIndexResponse:
                answered = (message.to, message.read_id)
                if answered in replication.reads:  # it is missing if it came in an older term
                    replication.reads.remove(answered)
        if len(replication.reads) > self._limits.reads_waiting_max:
            return f"lets {len(replication.reads)} reads of others wait, at most {self._limits.reads_waiting_max}"
        return None

    def _check_append(self, replication: Replication, append: AppendRequest) -> str | None:
        limits = self._limits
        size_bytes = _bytes_of(append.entries)
        if size_bytes > limits.append_bytes_max and len(append.entries) > 1:
            return f"sends {append.to} {size_bytes} bytes in one append, at most {limits.append_bytes_max}"
        window = replication.windows.setdefault(append.to, deque())
        if window and window[-1].last_index != append.prev_index:
            window.clear()
        before_bytes = sum([sent.size_bytes for sent in window])
        window.append(SentAppend(append.entries[-1].index, size_bytes))
        if len(window) > limits.inflight_messages_max:
            return f"has {len(window)} appends in flight to {append.to}, at most {limits.inflight_messages_max}"
        if before_bytes >= limits.inflight_bytes_max:
            return (
                f"sends {append.to} an append with {before_bytes} bytes in flight, at most {limits.inflight_bytes_max}"
            )
        return None

    def _check_proposals(self, node: NodeRecord, persists: Sequence[Persist]) -> str | None:
        """Check the limit on uncommitted bytes after new proposals.

        The no-op that opens a term is exempt: a leader needs it, however much earlier leaders left uncommitted.
        """
        proposed = node.proposals_in([entry for persist in persists for entry in persist.entries])
        # A single uncommitted entry may have any size.
        if not proposed or proposed[-1].index == node.commit_index + 1:
            return None
        waiting_bytes = _bytes_of(node.log.between(node.commit_index, proposed[-1].index))
        if waiting_bytes > self._limits.uncommitted_bytes_max:
            return f"lets {waiting_bytes} bytes wait for a quorum, at most {self._limits.uncommitted_bytes_max}"
        return None


def _bytes_of(entries: Sequence[Entry]) -> int:
    return sum([len(entry.body) for entry in entries]) + ENTRY_OVERHEAD_BYTES * len(entries)
