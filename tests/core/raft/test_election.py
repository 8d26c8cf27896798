"""Terms, votes, pre-votes and check quorum: paper 5.2 and 5.4.1, thesis 6.2 and 9.6.

Complete examples are in golden/raft.
"""

import pytest

from bankd.core.raft.messages import Configuration, HardState, HeartbeatResponse, TimeoutNow, VoteRequest, VoteResponse
from bankd.core.raft.ready import MessageIgnored, Role
from tests.core.nodes import Draws, node_ids
from tests.core.raft.cluster import Cluster
from tests.core.raft.solo import (
    N1,
    N2,
    N3,
    N4,
    N5,
    QUIET,
    candidate,
    finish_writes,
    heartbeat,
    leader,
    node,
    sent,
    serving_leader,
    tick,
    vote,
)

# Campaigns


def test_election_timeouts_are_drawn_between_one_and_two():
    class Highest:
        def below(self, bound):
            return bound - 1

    cluster = Cluster(node_ids(1), draws=lambda _: Highest())
    cluster.tick(N1, 38)
    assert cluster.raft("n1").role is Role.FOLLOWER
    cluster.tick(N1)
    assert cluster.raft("n1").role is not Role.FOLLOWER


def test_election_after_the_end_of_the_leader_begins_soon_and_is_repeated_soon_for_one_timeout():
    raft, asked = node(), []
    raft.step(heartbeat(N2, 1))
    raft.report_ended(N2)
    for number in range(1, 62):
        tick(raft)
        if any(isinstance(message, VoteRequest) for message in finish_writes(raft).send_now):
            asked.append(number)
    assert asked == [1, 6, 11, 16, 21, 41, 61]


def test_candidate_asks_for_votes_only_when_its_term_and_vote_are_durable():  # D19
    ready = candidate().ready()
    assert [message for message in ready.send_now if not message.pre_vote] == []
    assert ready.persist.hard_state == HardState(1, N1)
    assert [type(held) for held in ready.persist.then_send] == [VoteRequest, VoteRequest]


def test_candidate_counts_its_own_vote_only_when_that_is_durable():
    raft = node()
    raft.step(heartbeat(N2, 1))
    earlier = raft.ready().persist
    raft.step(TimeoutNow(N1, N2, 1))
    own_vote = raft.ready().persist
    raft.step(VoteResponse(N1, N3, 2, granted=True))
    raft.persisted(earlier.write_seq)
    assert raft.role is Role.CANDIDATE
    raft.persisted(own_vote.write_seq)
    assert raft.role is Role.LEADER


def test_vote_of_an_earlier_campaign_does_not_count():  # N10
    raft = candidate()
    finish_writes(raft)
    raft.step(heartbeat(N2, 1))
    raft.step(TimeoutNow(N1, N2, 1))
    finish_writes(raft)
    raft.step(VoteResponse(N1, N3, 1, granted=True))
    assert (raft.role, raft.term) == (Role.CANDIDATE, 2)


def test_second_leader_in_a_term_is_ignored_and_reported():
    raft, follower = leader(), node()
    follower.step(heartbeat(N2, 1))
    for one in (raft, follower):
        one.ready()
        one.step(heartbeat(N3, 1))
        assert one.ready().events == (MessageIgnored(N3, "second_leader_in_term"),)
    assert (raft.leader_id, follower.leader_id) == (N1, N2)


# Votes


@pytest.mark.parametrize(
    ("last", "granted"), [((3, 2), True), ((9, 2), True), ((1, 3), True), ((2, 2), False), ((9, 1), False)]
)
@pytest.mark.parametrize("pre_vote", [False, True])
def test_vote_refused_when_log_is_shorter(last, granted, pre_vote):
    raft = node(terms=[1, 1, 2])
    raft.step(vote(N2, 3, last, pre_vote=pre_vote))
    term = 3 if granted or not pre_vote else 2
    assert sent(raft.ready()) == [VoteResponse(N2, N1, term, granted, pre_vote)]


def test_vote_is_given_once_a_term_and_leaves_with_the_write_that_makes_it_durable():  # D19
    raft = node(term=1)  # the term is durable already
    for candidate_id in (N2, N3, N2):
        raft.step(vote(candidate_id, 1, (0, 0)))
    ready = raft.ready()
    assert ready.send_now == ()
    assert ready.persist.hard_state == HardState(1, N2)
    assert [(held.to, held.granted) for held in ready.persist.then_send] == [(N2, True), (N3, False), (N2, True)]


def test_granted_vote_delays_the_voters_own_campaign():
    giving, refusing = node(terms=[1]), node(terms=[1])
    for raft, last in ((giving, (1, 1)), (refusing, (0, 0))):
        tick(raft, 10)
        raft.step(vote(N2, 1, last))
        finish_writes(raft)
        tick(raft, 15)
    assert (giving.role, refusing.role) == (Role.FOLLOWER, Role.PRE_CANDIDATE)


def test_restarted_node_remembers_its_vote():  # D19
    cluster = Cluster(node_ids(3))
    for candidate_id in (N2, N3):
        cluster.network.clear()
        cluster.deliver(vote(candidate_id, 1, (0, 0)))
        cluster.persist(N1)
        cluster.crash(N1)
        cluster.start(N1)
    assert cluster.network == [VoteResponse(N3, N1, 1, granted=False)]


@pytest.mark.parametrize("pre_vote", [False, True])
def test_voter_that_hears_a_leader_answers_no_candidate(pre_vote):  # R06
    raft = node()
    raft.step(heartbeat(N2, 1))
    finish_writes(raft)
    tick(raft, 19)
    raft.step(vote(N3, 9, (9, 9), pre_vote=pre_vote))
    assert raft.term == 1
    assert raft.ready().send_now == ()
    tick(raft)
    raft.step(vote(N3, 9, (9, 9), pre_vote=pre_vote))
    assert VoteResponse(N3, N1, 9, granted=True, pre_vote=pre_vote) in sent(raft.ready())


# Newer terms


def test_answer_of_a_removed_node_deposes_no_leader():  # R06, N10
    raft = serving_leader()
    raft.step(HeartbeatResponse(N1, N5, 9))
    raft.step(vote(N5, 9, (9, 9)))
    raft.step(vote(N5, 9, (9, 9), pre_vote=True))
    raft.step(TimeoutNow(N1, N5, 9))
    assert (raft.role, raft.term) == (Role.LEADER, 1)
    assert raft.ready().send_now == ()


# A disk that hangs (D16)


def test_follower_whose_write_hangs_does_not_campaign_until_it_is_done():
    raft = node()
    raft.step(heartbeat(N2, 1))
    ready = raft.ready()
    tick(raft, 100)
    assert raft.role is Role.FOLLOWER
    raft.step(TimeoutNow(N1, N2, 1))
    assert raft.role is Role.FOLLOWER
    raft.persisted(ready.persist.write_seq)
    tick(raft)
    assert raft.role is Role.PRE_CANDIDATE


# Partial partitions (N03, N04)


@pytest.mark.parametrize("receives_nothing", [True, False])
@pytest.mark.parametrize("name", [N1, N2, N3])
def test_one_way_partition_costs_at_most_one_election(name, receives_nothing):
    cluster = Cluster(node_ids(3), draws=Draws)
    cluster.elect("n1")
    for other in {N1, N2, N3} - {name}:
        cluster.cuts.add((other, name) if receives_nothing else (name, other))
    cluster.pass_time(60)
    settled = max(cluster.terms())
    cluster.pass_time(400)
    assert max(cluster.terms()) == settled <= 2
    connected = [node.raft for other, node in cluster.nodes.items() if other != name]
    assert len({raft.leader_id for raft in connected} - {None}) == 1


def test_bridge_between_two_halves_keeps_one_leader():
    """Only n3 reaches all others."""
    cluster = Cluster(node_ids(5), draws=Draws)
    cluster.elect("n1")
    for one, other in ((N1, N4), (N1, N5), (N2, N4), (N2, N5)):
        cluster.cut(one, other)
    cluster.pass_time(400)
    assert cluster.leader() == N1
    assert max(cluster.terms()) == 1


def test_leader_that_reaches_only_the_bridge_is_replaced():
    cluster = Cluster(node_ids(5), draws=Draws)
    cluster.elect("n1")
    for other in (N2, N4, N5):
        cluster.cut(N1, other)
    cluster.pass_time(200)
    term = max(cluster.terms())
    chosen = cluster.leader()
    assert chosen not in (None, N1)
    cluster.pass_time(400)
    assert (cluster.leader(), max(cluster.terms())) == (chosen, term)


@pytest.mark.parametrize("terms", [(1, 1, 9), (1, 9, 1), (9, 1, 1), (3, 5, 9), (9, 5, 3)], ids=str)
def test_healed_cluster_with_pre_vote_and_check_quorum_always_elects(terms):  # R05
    cluster = Cluster(node_ids(3))
    cluster.elect("n1")
    cluster.propose(N1, b"x")
    cluster.settle()
    for name, term in zip(node_ids(3), terms, strict=True):
        cluster.disks[name].hard_state = HardState(term)
        cluster.start(name)
    cluster.pass_time(60)
    assert cluster.leader() is not None


@pytest.mark.parametrize(
    ("settings", "role"),
    [
        ({"configuration": Configuration(frozenset({N1}))}, Role.LEADER),
        ({"configuration": Configuration(frozenset({N1})), "refilling": 7}, Role.FOLLOWER),
        ({"configuration": Configuration(frozenset({N1}), learners=frozenset({N2}))}, Role.FOLLOWER),
        ({}, Role.FOLLOWER),
    ],
)
def test_only_a_sound_node_without_other_members_leads_before_its_election_timeout(settings, role):
    raft = node(**settings)
    for _ in range(2):
        raft.campaign_if_alone()
        finish_writes(raft)
    assert (raft.role, raft.term) == (role, int(role is Role.LEADER))


@pytest.mark.parametrize(
    ("directory_ids", "term", "role"),
    [
        pytest.param({}, 5, Role.FOLLOWER, id="the first member had its name"),
        pytest.param({N1: 6}, 5, Role.FOLLOWER, id="a later member had its name"),
        pytest.param({}, 2, Role.LEADER, id="it begins a new cluster"),
        pytest.param({N1: 7}, 5, Role.LEADER, id="the others were removed"),
    ],
)
def test_node_that_returns_under_an_old_name_does_not_lead_alone_with_the_old_members(directory_ids, term, role):
    alone = Configuration(frozenset({N1}), directory_ids=frozenset(directory_ids.items()))
    raft = node(terms=(2,), term=term, configuration=alone, joined_with=7)
    for _ in range(3 * QUIET.election_ticks):
        raft.tick()
        finish_writes(raft)
    assert raft.role is role
