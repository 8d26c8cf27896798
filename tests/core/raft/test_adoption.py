"""The only member of a group copies the log of another instance, index by index."""

import attrs
import pytest

from bankd.core.raft.core import RaftOptions
from bankd.core.raft.errors import NotLeader
from bankd.core.raft.messages import Configuration, EntryType
from bankd.core.raft.ready import Role
from bankd.wire.entries import decode_configuration, encode_configuration
from tests.core.raft.solo import N1, N2, QUIET, finish_writes, leader, node, propose, tick

ALONE = Configuration(frozenset({N1}), version=5)
WITHOUT_NOOP = RaftOptions(leads_without_noop=True)


def alone(terms=(1, 1, 2), options=WITHOUT_NOOP):
    raft = node(terms=terms, configuration=ALONE, options=options)
    tick(raft, QUIET.election_ticks)
    for _ in range(3):
        finish_writes(raft)
    assert raft.role is Role.LEADER
    return raft


@pytest.mark.parametrize("terms", [(), (1, 1, 2)])
def test_only_member_commits_its_log_and_serves_without_a_noop(terms):
    raft = alone(terms)
    assert (raft.last_index, raft.commit_index, raft.can_serve) == (len(terms), len(terms), True)


def test_only_member_appends_a_noop_by_default():
    assert alone(options=QUIET).last_index == 4


@pytest.mark.parametrize(
    "members",
    [Configuration(frozenset({N1, N2})), attrs.evolve(ALONE, learners=frozenset({N2}))],
    ids=["voter", "learner"],
)
def test_leader_with_another_member_appends_a_noop_despite_the_option(members):
    assert leader(terms=(1, 1), configuration=members, options=WITHOUT_NOOP).last_index == 3


def test_adopted_entries_keep_their_types_and_bodies_and_commit_once_they_are_durable():
    raft = alone()
    bodies = [(EntryType.NOOP, b""), (EntryType.COMMANDS, b"pay"), (EntryType.NOOP, b"")]
    raft.adopt(bodies)
    assert (raft.last_index, raft.commit_index) == (6, 3)
    stored = finish_writes(raft).persist.entries
    assert [(entry.type, entry.body) for entry in stored] == bodies
    assert {entry.term for entry in stored} == {raft.term}
    assert raft.commit_index == 6
    propose(raft, b"its own")
    assert raft.last_index == 7


@pytest.mark.parametrize(("versions", "expected"), [([6], [6]), ([4], [5]), ([6, 7], [6, 7])])
def test_adopted_configuration_raises_the_version_and_changes_no_member(versions, expected):
    raft = alone()
    others = [Configuration(frozenset({N2}), version=version) for version in versions]
    raft.adopt([(EntryType.CONFIG, encode_configuration(other, {N2: "elsewhere:1"})) for other in others])
    stored = [decode_configuration(entry.body) for entry in finish_writes(raft).persist.entries]
    assert stored == [(attrs.evolve(ALONE, version=version), {N1: ""}) for version in expected]
    assert (raft.commit_index, raft.role) == (3 + len(versions), Role.LEADER)


def test_follower_adopts_nothing():
    raft = node()
    with pytest.raises(NotLeader):
        raft.adopt([(EntryType.NOOP, b"")])
    assert raft.last_index == 0
