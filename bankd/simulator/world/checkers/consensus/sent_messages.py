"""Check that a node's votes, vote requests and acknowledgements are backed by its disk (S1, S2).

A message that may leave immediately is compared with the disk as it is. A message that waits for a write is compared
with the disk after that write. A message also passes if the disk is already in a newer term: even after a crash, the
node cannot vote or accept entries in the message's term again.

S2: only a node that a majority elected sends messages as a leader. S4: a follower acknowledges only entries that its
leader has, and a leader announces an entry as committed only if it is. S1: a leader sends only durable snapshots.

The ids refer to docs/reference/guarantees.md. `node.leads` is the term that a node leads, and `node.led` the last term
that its process led. Either is 0 if there is no such term.
"""

from collections.abc import Iterable

from bankd.core.raft.messages import (
    AppendRequest,
    AppendResponse,
    HardState,
    HeartbeatRequest,
    HeartbeatResponse,
    SnapshotRequest,
    VoteRequest,
    VoteResponse,
)
from bankd.core.raft.ready import Persist
from bankd.core.replica.events import Event, PeerMessage, Received
from bankd.simulator.world.checkers.consensus.elections import Elections
from bankd.simulator.world.checkers.consensus.refills import Refills
from bankd.simulator.world.checkers.records import ClusterRecord, NodeRecord
from bankd.types import LogIndex, NodeId, Term


class SentMessages:
    def __init__(self, cluster: ClusterRecord, elections: Elections, refills: Refills) -> None:
        self._cluster = cluster
        self._elections = elections
        self._refills = refills

    def sent(self, node: NodeRecord, message: PeerMessage) -> None:
        """Check a message that leaves a node. The most frequent kinds are tested first."""
        if node.lost:  # The node has lost data, and has not recovered it yet.
            self._refills.sent(node, message)
        kind = type(message)
        if kind is HeartbeatResponse:
            return
        if isinstance(message, (HeartbeatRequest, AppendRequest)):
            self._check_leader(node, message.term, message.commit_index)
        elif isinstance(message, SnapshotRequest):
            self._check_leader(node, message.term, message.snapshot.index)
            if message.snapshot not in node.sendable:
                text = f"sends {message.to} snapshot {message.snapshot.index}, which is not durable here"
                raise node.violation("S1", text)
        elif isinstance(message, AppendResponse):
            if message.accepted:
                self._check_acknowledgement(node, message)
        elif isinstance(message, VoteResponse):
            if message.granted and not message.pre_vote:
                self._check_vote(node, message.term, message.to, "votes for")
                if node.durable_state.term > message.term:
                    # The node voted, and campaigned in the next term before it wrote anything. So only the newer term
                    # reached its disk. The checker of elections must learn of this vote from the message instead.
                    self._elections.voted(node, HardState(message.term, message.to))
        elif isinstance(message, VoteRequest) and not message.pre_vote:
            self._check_vote(node, message.term, node.name, "asks for votes as")
            self._elections.campaigned(message)

    def check_arrived(self, node: NodeRecord, events: Iterable[Event]) -> None:
        """S4: the entries of an append follow the entry that it names, without a gap.

        A leader may join appends after its turn (`bankd/server/turns/spare_appends.py`), so they are checked where they
        arrive. A follower ignores a malformed append and gets its entries later, so no other checker would notice.
        """
        for event in events:
            if type(event) is Received and type(append := event.message) is AppendRequest:
                for due, entry in enumerate(append.entries, append.prev_index + 1):  # `due` is the expected index.
                    if entry.index != due:
                        text = f"gets an append from {append.sender} that has entry {entry.index} in the place of {due}"
                        raise node.violation("S4", text)

    def check_reach(self, node: NodeRecord, events: Iterable[Event], persists: Iterable[Persist]) -> None:
        """Check that a follower acknowledges only entries that are committed, or that this turn's appends reach.

        Its log may be longer than that, but those further entries may differ from the leader's.
        """
        match_index_max = node.commit_index
        for event in events:
            if type(event) is Received and isinstance(append := event.message, AppendRequest):
                match_index_max = max(match_index_max, LogIndex(append.prev_index + len(append.entries)))
        for message in (message for persist in persists for message in persist.then_send):
            if isinstance(message, AppendResponse) and message.accepted and message.match_index > match_index_max:
                text = f"acknowledges entry {message.match_index}, and no append went beyond {match_index_max}"
                raise node.violation("S1", text)

    def check_stable_index(self, node: NodeRecord, stable_index: LogIndex) -> None:
        """Check that the log is durable as far as the node believes. A leader counts this index towards commits."""
        log = node.log
        if stable_index > log.last_index or not self._cluster.is_durable(node, stable_index, log.term_at(stable_index)):
            text = f"takes entry {stable_index} of its log for durable, and that is still in progress"
            raise node.violation("S1", text)
        node.stable_index = stable_index

    def _check_leader(self, node: NodeRecord, term: Term, commit_index: LogIndex) -> None:
        if term != node.led:
            raise node.violation("S2", f"speaks as leader of term {term} without being elected")
        if commit_index > node.commit_index:
            raise node.violation("S4", f"calls entry {commit_index} committed, and only {node.commit_index} is")

    def _check_vote(self, node: NodeRecord, term: Term, choice: NodeId, verb: str) -> None:
        state = node.durable_state
        if state.term <= term and state != HardState(term, choice):
            raise node.violation("S2", f"{verb} {choice} in term {term}, and its disk says {_vote(state)}")

    def _check_acknowledgement(self, node: NodeRecord, message: AppendResponse) -> None:
        term = message.term
        match = message.match_index
        state = node.durable_state
        if state.term > term:
            return
        if state.term < term:
            raise node.violation("S1", f"acknowledges in term {term}, and its disk says {_vote(state)}")
        if match > node.durable.last_index:
            raise node.violation("S1", f"acknowledges entry {match}, and its disk ends at {node.durable.last_index}")
        leader = self._cluster.nodes[message.to]
        match_term = node.durable.term_at(match)
        if leader.leads == term and not leader.log.has(match, match_term):
            raise node.violation("S4", f"acknowledges entry {match} of term {match_term}, which {message.to} has not")


def _vote(state: HardState) -> str:
    return f"term {state.term}, vote {state.voted_for or 'none'}"
