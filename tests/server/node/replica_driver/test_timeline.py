"""What a node remembers for operators."""

import attrs
import pytest

from bankd.core.gossip.messages import MemberState
from bankd.core.gossip.ready import StateChanged
from bankd.core.raft.messages import Configuration
from bankd.core.raft.ready import ConfigurationChanged, Role, RoleChanged
from bankd.core.replica.comparison import DigestsDiffer
from bankd.server.node.replica_driver.timeline import EVENTS_MAX, EventKind, Timeline

FIRST = Configuration(frozenset({"n1", "n2", "n3"}))


@pytest.fixture
def timeline():
    return Timeline("n1", FIRST, lambda: 7)


def texts(timeline):
    return [event.text for event in timeline.events]


def test_timeline_names_each_leader_once_and_why_one_was_lost(timeline):
    for role, term, leader, reason in [
        (Role.FOLLOWER, 1, "n2", "leader_heard"),
        (Role.FOLLOWER, 1, "n2", "leader_heard"),
        (Role.PRE_CANDIDATE, 1, None, "election_timeout"),
        (Role.CANDIDATE, 2, None, "pre_vote_won"),
        (Role.LEADER, 2, "n1", "elected"),
        (Role.FOLLOWER, 3, "n3", "newer_leader"),
    ]:
        timeline.add_replica_event(RoleChanged(role, term, leader, 5, reason))
    assert texts(timeline) == [
        "n1 started",
        "n2 leads term 1",
        "n2 no longer leads (election timeout)",
        "n1 leads term 2",
        "n3 leads term 3",
    ]
    assert [event.kind for event in timeline.events][1:4] == [EventKind.LEADER, EventKind.LEADERLESS, EventKind.LEADER]


def test_timeline_tells_of_a_change_of_the_members_when_it_is_finished(timeline):
    learning = attrs.evolve(FIRST, learners=frozenset({"n4"}))
    joint = Configuration(frozenset({"n1", "n2", "n4"}), voters_outgoing=FIRST.voters)
    finished = attrs.evolve(joint, voters_outgoing=frozenset())
    for configuration in (learning, joint, finished, attrs.evolve(finished, version=2)):
        timeline.add_replica_event(ConfigurationChanged(9, configuration, {}))
    assert texts(timeline)[1:] == [
        "n4 is a learner, and cannot vote",
        "n4 can vote",
        "n3 is no longer a member",
        "the cluster version is 2",
    ]


def test_timeline_tells_what_gossip_and_digests_say(timeline):
    for state in (MemberState.SUSPECT, MemberState.DEAD, MemberState.ALIVE, MemberState.LEFT):
        timeline.add_mesh_event(StateChanged("n3", 1, MemberState.ALIVE, state, suspected_by="n2"))
    timeline.add_replica_event(DigestsDiffer(12, ("n2", "n3")))
    assert texts(timeline)[1:] == [
        "n3 is suspected by n2 to be dead",
        "n3 is dead, as far as gossip knows",
        "n3 is alive again",
        "n3 shut down",
        "the state at log index 12 is not that of n2, n3",
    ]


def test_timeline_forgets_the_oldest_events(timeline):
    for number in range(2 * EVENTS_MAX):
        timeline.add(EventKind.NOTE, str(number))
    assert len(timeline.events) == EVENTS_MAX
    assert timeline.events[-1].text == str(2 * EVENTS_MAX - 1)
