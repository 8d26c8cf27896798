"""The rules of leadership transfer (thesis 3.10). Complete examples are in golden/raft."""

import pytest

from bankd.core.raft.core import InvalidTransferTarget
from bankd.core.raft.messages import (
    Configuration,
    HeartbeatResponse,
    TimeoutNow,
    VoteRequest,
)
from tests.core.raft.solo import (
    N1,
    N2,
    N3,
    N4,
    QUIET,
    accept,
    answer_votes,
    append,
    finish_writes,
    heartbeat,
    heartbeat_answer,
    node,
    propose,
    sent,
    serving_leader,
    tick,
)


def asked_to_campaign(raft):
    """Return who is now asked to campaign."""
    return [message.to for message in raft.ready().send_now if isinstance(message, TimeoutNow)]


def test_transfer_without_a_target_chooses_the_longest_log():
    raft = serving_leader()
    propose(raft, b"x")
    finish_writes(raft)
    accept(raft, N3, 2)
    raft.transfer_leadership(None)
    assert asked_to_campaign(raft) == [N3]


def test_transfer_without_a_target_avoids_a_voter_that_still_applies_its_log():
    raft = serving_leader()
    heartbeat_answer(raft, N2, applies_backlog=True)
    heartbeat_answer(raft, N3)
    raft.transfer_leadership(None)
    assert asked_to_campaign(raft) == [N3]


@pytest.mark.parametrize(("unfit", "chosen"), [({N2}, N3), ({N3}, N2), ({N2, N3}, N2)])
def test_transfer_without_a_target_chooses_an_unfit_voter_only_if_there_is_no_other(unfit, chosen):
    raft = serving_leader()
    heartbeat_answer(raft, N2)
    heartbeat_answer(raft, N3)
    raft.set_unfit_to_lead(unfit)
    raft.transfer_leadership(None)
    assert asked_to_campaign(raft) == [chosen]


def campaigns(raft):
    """Let the node write, and return whether it asks for votes because the leader wants it to."""
    return any(
        isinstance(message, VoteRequest) and message.leadership_transfer for message in sent(finish_writes(raft))
    )


def follower_that_applies_its_log():
    raft = node(terms=[1])
    raft.step(append(N2, 1, (1, 1)))
    raft.set_applies_backlog(True)
    finish_writes(raft)
    return raft


def test_target_applies_its_log_before_it_campaigns():
    raft = follower_that_applies_its_log()
    raft.step(TimeoutNow(N1, N2, 1))
    tick(raft, 2)
    assert not campaigns(raft)
    raft.set_applies_backlog(False)
    assert raft.ticks_until_due == 1
    tick(raft)
    assert campaigns(raft)


def test_node_that_applies_its_log_says_so_and_leaves_the_first_campaign_to_others():
    raft = follower_that_applies_its_log()
    raft.step(heartbeat(N2, 1))
    assert [answer.applies_backlog for answer in sent(raft.ready()) if isinstance(answer, HeartbeatResponse)] == [True]
    tick(raft, 2 * QUIET.election_ticks - 1)
    assert not sent(raft.ready())
    assert raft.ticks_until_due == 1
    tick(raft)
    assert [message.to for message in sent(raft.ready())] == [N2, N3]


def test_another_target_replaces_the_first():
    raft = serving_leader()
    propose(raft, b"x")
    finish_writes(raft)
    raft.transfer_leadership(N2)
    raft.transfer_leadership(N3)
    accept(raft, N2, 2)
    accept(raft, N3, 2)
    assert asked_to_campaign(raft) == [N3]


@pytest.mark.parametrize("target", [N1, N4, "n9"], ids=["itself", "a-learner", "not-a-member"])
def test_leadership_goes_to_another_voter_only(target):
    raft = serving_leader(configuration=Configuration(frozenset({N1, N2, N3}), learners=frozenset({N4})))
    with pytest.raises(InvalidTransferTarget):
        raft.transfer_leadership(target)
    assert propose(raft, b"x") == 2


def test_a_leader_without_other_voters_says_that_it_has_no_target():
    with pytest.raises(InvalidTransferTarget, match="there is no other voter"):
        serving_leader(configuration=Configuration(frozenset({N1}))).transfer_leadership(None)


def test_a_deposed_leader_forgets_its_followers_and_its_transfer():
    raft = serving_leader()
    raft.transfer_leadership(N2)
    raft.step(heartbeat(N2, 2))
    assert raft.progress == {}
    raft.step(TimeoutNow(N1, N2, 2))
    answer_votes(raft, 3)
    assert propose(raft, b"x") == 3


@pytest.mark.parametrize(("ticks", "takes_over"), [(8, True), (9, False)])
def test_target_takes_over_only_within_half_an_election_timeout(ticks, takes_over):
    raft = follower_that_applies_its_log()
    raft.step(TimeoutNow(N1, N2, 1))
    tick(raft, ticks)
    raft.set_applies_backlog(False)
    tick(raft)
    assert campaigns(raft) == takes_over


def test_target_whose_disk_stalls_while_it_applies_its_log_does_not_campaign():
    raft = follower_that_applies_its_log()
    raft.step(append(N2, 1, (1, 1)))
    raft.ready()
    tick(raft, QUIET.election_ticks - 1)
    raft.step(TimeoutNow(N1, N2, 1))
    raft.set_applies_backlog(False)
    tick(raft)
    assert not campaigns(raft)
