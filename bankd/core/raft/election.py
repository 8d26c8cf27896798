"""Elect leaders: terms, votes, pre-votes, and the reasons for which a leader steps down.

A follower that hears no leader for an election timeout first runs a pre-vote (thesis 9.6). It asks whether it could
win the next term, without entering that term. It campaigns only if a quorum says yes. So a partitioned node does not
increase its term (N03), and does not depose the leader when it returns. A voter that hears a leader does not answer
vote requests, except those of a leadership transfer (check quorum, thesis 6.2).

A follower does not wait for the election timeout if it learns that the process of its leader has ended (`peer_ended`).
It then knows no leader, so it grants pre-votes, and runs one itself after a short random wait. Each follower judges by
its own connection, and may be wrong. That costs no election, because a pre-vote succeeds only if a quorum has also lost
the leader, in the same way or by a timeout. The mistaken follower follows the leader again with the next heartbeat. An
early election cannot cause a stale read, because there are no leader leases: a quorum confirms each read (see
`read_index`).

Rules for safety:
- A voter votes once in a term, and only for a log at least as up to date as its own (5.4.1). The vote is sent when it
  is durable.
- A candidate asks for votes, and counts its own, only when its new term and vote are durable. Otherwise it could ask,
  crash, lose the end of its log, and campaign again in the same term. Late votes for the first campaign would then
  elect it with the shorter log.
- A voter refuses a candidate whose log equals its own, if the newest configuration in that log does not list the
  candidate as a voter. The cluster does not need that candidate, because the voter can win the election itself.
- A refilling node, whose disk has lost entries, does not vote, does not grant pre-votes, and does not campaign (see
  `refill`).
- A node may be removed, and later added again under the same name. While it catches up, it receives old configurations
  that list that name as a voter. It does not campaign under those configurations. If one of them had no other voter,
  the node would elect itself, and lead beside the real leader.
- A node that has a long backlog to apply could not serve as leader. So it campaigns an election timeout later than
  others, and takes over from a leader only after applying the backlog.
- A leader steps down if it has not heard a quorum for an election timeout, or if its disk has not finished a write for
  as long (D16). A node with a stalled disk does not campaign.

Rules for liveness:
- Pre-vote and check quorum can block each other when a node has a newer term but cannot win (R05). So a node answers
  messages of an older term with its own term (`reply_to_older_term`), and a leader that learns of a newer term from a
  member steps down.
- An election takes at least four syncs in a row: two for the candidate's term and vote, and two for each voter's. On
  slow disks that is longer than the election timeout. So the timer of a node without a leader starts only when its
  term and vote are durable (`State.persisted`).

Sources: paper 5.2, 5.4.1; thesis 3.10, 4.2.3, 6.2, 9.6. The ids of faults are explained in tests/FAULTS.md.
"""

from bankd.core.raft.leadership_transfer import LeadershipTransfer
from bankd.core.raft.messages import (
    AppendRequest,
    AppendResponse,
    HeartbeatRequest,
    HeartbeatResponse,
    Message,
    ReadIndexRequest,
    ReadIndexResponse,
    SnapshotRequest,
    SnapshotResponse,
    TimeoutNow,
    VoteRequest,
    VoteResponse,
)
from bankd.core.raft.quorum import VoteResult, has_quorum, vote_result
from bankd.core.raft.read_index import ReadIndex
from bankd.core.raft.ready import Removed, Role
from bankd.core.raft.replication import Replication
from bankd.core.raft.state import State
from bankd.types import NodeId, Term


class Election:
    """Makes every change of role, term and leader.

    Invariant: `_votes` holds the answers to the current campaign only, including this node's own vote once it counts.
    """

    __slots__ = ("_reads", "_replication", "_state", "_take_over_until_tick", "_transfer", "_votes")

    def __init__(self, state: State, replication: Replication, reads: ReadIndex, transfer: LeadershipTransfer) -> None:
        self._state = state
        self._replication = replication
        self._reads = reads
        self._transfer = transfer
        self._votes: dict[NodeId, bool] = {}
        # The deadline of a leadership transfer to this node, or 0. It is set if a TimeoutNow arrives while this node
        # has a backlog. The node campaigns as soon as it has applied the backlog, unless this tick comes first.
        self._take_over_until_tick = 0

    # Time

    def tick_follower(self) -> None:
        """Advance the election timer of a node that does not lead, which includes a candidate.

        A pending leadership transfer comes first. Otherwise, once the timer has expired, a voter starts a pre-vote if
        it may campaign, and any other node asks whether it was removed.
        """
        state = self._state
        state.election_elapsed_ticks += 1
        if state.now_tick < self._take_over_until_tick and not state.applies_backlog and self._may_campaign():
            self._campaign("leadership_transfer")
            return
        if state.election_elapsed_ticks < self._election_timeout_ticks:
            return
        if not state.is_voter:
            self._ask_whether_removed()
        elif state.is_storing_vote or not self._may_campaign():
            return
        else:
            self._start_pre_vote()

    @property
    def ticks_until_due(self) -> int:
        """The number of ticks until the election timeout, or 1 while `tick_follower` must run on every tick."""
        if self._state.now_tick < self._take_over_until_tick:
            return 1
        # The timer restarts when the vote becomes durable. Count each tick at once, or it would count after that.
        if self._state.is_storing_vote:
            return 1
        return self._election_timeout_ticks - self._state.election_elapsed_ticks

    @property
    def _election_timeout_ticks(self) -> int:
        """The randomized timeout, plus one configured timeout while this node has a backlog to apply."""
        state = self._state
        return state.election_timeout_ticks + (state.options.election_ticks if state.applies_backlog else 0)

    def peer_ended(self, peer: NodeId) -> None:
        """Shorten the election timeout if `peer`, whose process has ended, was the leader."""
        state = self._state
        if state.leader_id == peer:
            self._become(Role.FOLLOWER, state.term, None, "leader_ended")
            state.hurry_election()

    def campaign_if_alone(self) -> None:
        """Campaign now if there is no other member. The election timeout only protects another node that may lead."""
        state = self._state
        if state.role is Role.FOLLOWER and not state.other_members and self._may_campaign():
            self._campaign("only_member")

    def step_down(self) -> None:
        """Stop leading, because the committed configuration excludes this node."""
        self._become(Role.FOLLOWER, self._state.term, None, "no_voter_any_more")

    def tick_leader(self) -> None:
        """Step down if the disk is stalled or no quorum responds."""
        state = self._state
        if state.is_disk_stalled:
            self._become(Role.FOLLOWER, state.term, None, "disk_stalled")
        elif not has_quorum(state.configuration, self._replication.counted_members):
            self._become(Role.FOLLOWER, state.term, None, "quorum_lost")

    # Terms

    def handle_newer_term(self, message: Message) -> bool:
        """Adopt the newer term of a message, if the rules allow it.

        Return whether the message must still be handled.
        """
        match message:
            case VoteRequest():
                if self._hears_leader() and not message.leadership_transfer:
                    self._notify_if_removed(message)
                    return False
                if not message.pre_vote:
                    self._become(Role.FOLLOWER, message.term, None, "newer_term")
            case VoteResponse(pre_vote=True) if message.granted or message.removed_index:
                pass  # it repeats the requested term, which no node has entered yet
            case AppendRequest() | HeartbeatRequest() | SnapshotRequest():
                self._become(Role.FOLLOWER, message.term, message.sender, "newer_leader")
            case _:
                # Only members count: a removed node must not depose a leader (R06).
                if message.sender not in self._state.other_members:
                    return False
                self._become(Role.FOLLOWER, message.term, None, "newer_term")
        return True

    def reply_to_older_term(self, message: Message) -> None:
        """Tell the sender of a message from an older term our term, if it waits for an answer."""
        state = self._state
        to, node_id, term, refilling = message.sender, state.node_id, state.term, state.refilling
        match message:
            case VoteRequest():
                self._answer_vote(message, granted=False)
            case AppendRequest():
                rejection = AppendResponse(
                    to, node_id, term, accepted=False, match_index=message.prev_index, refilling=refilling
                )
                state.send_durable(rejection)
            case HeartbeatRequest():
                state.send(HeartbeatResponse(to, node_id, term, refilling=refilling))
            case SnapshotRequest():
                content_id = message.snapshot.content_id
                state.send(SnapshotResponse(to, node_id, term, content_id, received_bytes=0, refilling=refilling))
            case ReadIndexRequest():
                state.send(ReadIndexResponse(to, node_id, term, message.read_id, refused=True))
            case _:
                pass  # a late answer or a late TimeoutNow

    def accept_leader(self, leader_id: NodeId) -> bool:
        """Follow the leader of this term. Return whether its message must be handled."""
        state = self._state
        if state.leader_id is None:
            self._become(Role.FOLLOWER, state.term, leader_id, "leader_heard")
        elif state.leader_id != leader_id or state.leads:
            state.report_ignored(leader_id, "second_leader_in_term")
            return False
        state.election_elapsed_ticks = 0
        return True

    # Votes

    def on_vote_request(self, message: VoteRequest) -> None:
        """Vote, or answer whether this node would vote (pre-vote).

        The request is granted if this node is free to vote, the candidate's log is up to date, and the candidate is not
        excluded. A refilling node is never free. Any other node is free in three cases: it has already voted for the
        sender, it has neither voted nor heard a leader in this term, or the request is a pre-vote for a later term.
        """
        state = self._state
        is_free = state.refill is None and (
            state.voted_for == message.sender
            or (state.voted_for is None and state.leader_id is None)
            or (message.pre_vote and message.term > state.term)
        )
        granted = is_free and state.log.is_up_to_date(message.last_index, message.last_term)
        if granted and self._is_excluded_candidate(message):
            granted = False
        if granted and not message.pre_vote:
            state.voted_for = message.sender
            state.election_elapsed_ticks = 0
        self._answer_vote(message, granted=granted)

    def on_vote_response(self, message: VoteResponse) -> None:
        """Count an answer to the current campaign, or learn that this node was removed."""
        state = self._state
        if message.removed_index:
            # Ignore the removal if a newer configuration has this node again. The sender may not know of that one yet.
            if message.removed_index > state.configurations.member_index(state.node_id):
                state.outbox.events.append(Removed(message.sender, message.removed_index))
            return
        if message.pre_vote:
            # A granted pre-vote repeats the requested term. With another term, it answers an earlier pre-vote.
            counts = state.role is Role.PRE_CANDIDATE and (not message.granted or message.term == state.term + 1)
        else:
            counts = state.role is Role.CANDIDATE
        if counts:
            self._votes.setdefault(message.sender, message.granted)
            self._count_votes()

    def count_own_vote(self) -> None:
        """Count this candidate's own vote if it is durable."""
        state = self._state
        stable = state.stable_hard_state
        if state.role is Role.CANDIDATE and stable.term == state.term and stable.voted_for == state.node_id:
            self._votes[state.node_id] = True
            self._count_votes()

    def on_timeout_now(self, message: TimeoutNow) -> None:
        """Campaign because the leader transfers its leadership to this node.

        The campaign starts immediately, or as soon as the backlog is applied.

        The leader aborts the transfer one election timeout after it began, which was before this message arrived. So
        this node waits for its backlog for half an election timeout at most.
        """
        state = self._state
        if state.leads or not self._may_campaign():
            return
        if state.applies_backlog:
            self._take_over_until_tick = state.now_tick + state.options.election_ticks // 2
        else:
            self._campaign("leadership_transfer")

    # Helpers

    def _hears_leader(self) -> bool:
        state = self._state
        return state.leader_id is not None and (
            state.leads or state.election_elapsed_ticks < state.options.election_ticks
        )

    def _may_campaign(self) -> bool:
        """Whether this node is a voter that has lost no entries, and whose disk works."""
        state = self._state
        return state.is_voter and state.refill is None and not state.is_disk_stalled

    def _ask_whether_removed(self) -> None:
        """Ask the voters whether this node, which is no voter itself, was removed from the cluster.

        The question is a pre-vote request. If this node was removed, a voter that hears a leader says so in its answer.
        This node stays a follower, so any pre-votes that it is granted, for example as a learner, are not counted.
        """
        state = self._state
        self._become(Role.FOLLOWER, state.term, None, "election_timeout")
        for peer in state.other_voters:
            state.send(self._vote_request(peer, Term(state.term + 1), pre_vote=True))

    def _notify_if_removed(self, message: VoteRequest) -> None:
        """Tell a candidate that it was removed, if the newest configuration lacks it and is committed."""
        state, newest = self._state, self._state.configurations.newest
        if message.sender not in newest.configuration.members and 0 < newest.index <= state.log.commit_index:
            answer = VoteResponse(
                message.sender,
                state.node_id,
                message.term,
                granted=False,
                pre_vote=message.pre_vote,
                removed_index=newest.index,
            )
            state.send(answer)

    def _is_excluded_candidate(self, message: VoteRequest) -> bool:
        """Whether the candidate has the same log as this node, and its last configuration excludes the candidate.

        Raft lets such a candidate lead, because it may be the only node that has this configuration (thesis 4.2.2).
        Here this node has the configuration too, and can win instead.

        `refill` relies on this rule. A node whose data directory was replaced by an older copy may have forgotten that
        it voted for a removed node. The removed node must not win an election with that forgotten vote.
        """
        log, configuration = self._state.log, self._state.configuration
        is_same = (message.last_index, message.last_term) == (log.last_index, log.last_term)
        return is_same and message.sender not in configuration.voters | configuration.voters_outgoing

    def _start_pre_vote(self) -> None:
        state = self._state
        self._become(Role.PRE_CANDIDATE, state.term, None, "election_timeout")
        self._votes[state.node_id] = True
        term = Term(state.term + 1)
        for peer in state.other_voters:
            state.send(self._vote_request(peer, term, pre_vote=True))
        self._count_votes()

    def _campaign(self, reason: str) -> None:
        state = self._state
        self._become(Role.CANDIDATE, Term(state.term + 1), None, reason)
        state.voted_for = state.node_id
        for peer in state.other_voters:
            state.send_durable(self._vote_request(peer, state.term, transfer=reason == "leadership_transfer"))

    def _vote_request(self, peer: NodeId, term: Term, *, pre_vote: bool = False, transfer: bool = False) -> VoteRequest:
        log = self._state.log
        return VoteRequest(peer, self._state.node_id, term, log.last_index, log.last_term, pre_vote, transfer)

    def _answer_vote(self, message: VoteRequest, *, granted: bool) -> None:
        state = self._state
        term = message.term if granted else state.term
        answer = VoteResponse(message.sender, state.node_id, term, granted, message.pre_vote)
        if message.pre_vote:
            state.send(answer)
        else:
            state.send_durable(answer)

    def _count_votes(self) -> None:
        state = self._state
        result = vote_result(state.configuration, self._votes)
        if result is VoteResult.PENDING:
            return
        if state.role is Role.PRE_CANDIDATE:
            if result is VoteResult.WON:
                self._campaign("pre_vote_won")
            else:
                self._become(Role.FOLLOWER, state.term, None, "pre_vote_lost")
        elif result is VoteResult.WON:
            self._become(Role.LEADER, state.term, state.node_id, "elected")
            self._replication.start_leading()
        else:
            self._become(Role.FOLLOWER, state.term, None, "election_lost")

    def _become(self, role: Role, term: Term, leader_id: NodeId | None, reason: str) -> None:
        self._votes = {}
        self._take_over_until_tick = 0
        self._replication.stop_leading()
        self._transfer.stop()
        self._state.become(role, term, leader_id, reason)
        self._reads.refuse_all()  # after the change of term, so that the answers carry the new one
