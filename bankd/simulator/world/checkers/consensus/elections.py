"""Check that a term has at most one leader, elected by a quorum of durable votes. A node votes once per term (S2).

The newest configuration in the candidate's own log says which voters are a quorum, so votes of learners do not count. A
vote counts when it is durable; `sent_messages` checks that no node sends it before.
A vote that is lost in a crash counts as never given.

S4: no node votes for a candidate whose log ends before its own (paper 5.4.1).

V1: a follower gives up on a leader before the election timeout only if the process that led has ended.

The ids refer to docs/reference/guarantees.md, and "paper" is the Raft paper. A `Persist` is a log write, with the
messages to send once it is durable.
"""

from collections.abc import Sequence

from bankd.core.raft.messages import HardState, VoteRequest, VoteResponse
from bankd.core.raft.ready import Persist, Role, RoleChanged
from bankd.simulator.world.checkers.log_records import is_quorum
from bankd.simulator.world.checkers.records import ClusterRecord, NodeRecord
from bankd.types import LogIndex, NodeId, Term


class Elections:
    def __init__(self, cluster: ClusterRecord) -> None:
        self._cluster = cluster
        self.leaders: dict[Term, NodeId] = {}
        self._votes: dict[Term, dict[NodeId, NodeId]] = {}  # by term and voter: the chosen candidate
        self._log_ends: dict[tuple[Term, NodeId], tuple[Term, LogIndex]] = {}  # by term and candidate

    def voted(self, voter: NodeRecord, state: HardState) -> None:
        """Record the vote in a hard state that has become durable."""
        if state.voted_for is None:
            return
        first_vote = self._votes.setdefault(state.term, {}).setdefault(voter.name, state.voted_for)
        if first_vote != state.voted_for:
            raise voter.violation("S2", f"voted for {first_vote} in term {state.term}, and now for {state.voted_for}")

    def role_changed(self, node: NodeRecord, event: RoleChanged) -> None:
        if event.role is not Role.LEADER:
            node.leads = Term(0)
            if event.reason == "leader_ended":
                self._check_leader_ended(node, event.term)
            return
        term = event.term
        if term in self.leaders:
            raise node.violation("S2", f"leads term {term}, which {self.leaders[term]} led before")
        voters = [voter for voter, choice in self._votes.get(term, {}).items() if choice == node.name]
        if not is_quorum(node.log.newest.members, voters):
            raise node.violation("S2", f"leads term {term} by the durable votes of {voters or 'no node'} alone")
        self.leaders[term] = node.name
        node.leads = term
        node.led = term  # Unlike `leads`, this stays when the node steps down.
        node.configuration_index = node.log.newest.index

    def _check_leader_ended(self, node: NodeRecord, term: Term) -> None:
        leader = self._cluster.nodes[self.leaders[term]]
        if leader.running and leader.led == term:
            raise node.violation("V1", f"gives up {leader.name}, the leader of term {term}, whose process runs")

    def campaigned(self, request: VoteRequest) -> None:
        self._log_ends[request.term, request.sender] = (request.last_term, request.last_index)

    def check_votes(self, node: NodeRecord, persists: Sequence[Persist]) -> None:
        """Compare the logs of the candidates with the log of the voter.

        A turn that also wrote entries is not checked: it is not known whether the log grew before or after the vote.
        """
        if any(persist.entries or persist.base is not None for persist in persists):
            return
        own_end = (node.log.last_term, node.log.last_index)
        for message in (message for persist in persists for message in persist.then_send):
            if type(message) is VoteResponse and message.granted:
                their_end = self._log_ends.get((message.term, message.to), own_end)
                if their_end < own_end:
                    ends = f"whose log ends at {their_end[1]}@{their_end[0]}, with {own_end[1]}@{own_end[0]} here"
                    raise node.violation("S4", f"votes for {message.to}, {ends}")
