"""The cluster version is raised: who may do it, when, and what old and new programs do with it."""

import pytest

from bankd.core.ledger.commands import AccountCreated
from bankd.core.raft.messages import EntryType
from bankd.core.replica.events import ChangeCall, PeerUnreachable, SnapshotCall, UpgradeCall, WriteCall
from bankd.core.replica.waiting_calls import CALLS_MAX, REPORT_NS
from bankd.core.versions import CLUSTER_VERSION_FLOOR
from bankd.errors import UnknownEntryVersion
from bankd.status import ClusterVersion, Newcomer
from bankd.wire.entries import decode_batch, decode_configuration
from tests.core.replica.group import (
    ELECTION_TICKS,
    N1,
    N2,
    N3,
    N4,
    NAMES,
    NEVER_NS,
    Group,
    calls,
    create,
    raw_of,
    refusal,
)

FLOOR = CLUSTER_VERSION_FLOOR
NEXT = FLOOR + 1  # of a pretend next release
NEW = dict.fromkeys((*NAMES, N4), NEXT)
ONE_OLD = {**NEW, N3: FLOOR}


def led(reads=NEW, *, waiting=()):
    """n1 leads, a client has written, and nodes are connected only since then."""
    group = Group(
        waiting=waiting, reads={name: version for name, version in reads.items() if name in (*NAMES, *waiting)}
    )
    group.elect(N1)
    group.write(N1, "first", create("a", 100))
    group.settle()
    group.connect()
    return group


def upgrade(group, mark="upgrade", *, leader=N1):
    group.step(leader, calls(UpgradeCall(mark, NEVER_NS)))


def raised(group):
    upgrade(group)
    group.settle()
    group.tick(N1)  # the next heartbeat tells the others that it is committed
    group.settle()
    return group


def versions(group):
    return {name: replica.raft.committed_version for name, replica in group.replicas.items()}


def entry_versions(group, name=N1):
    """The version of each entry with commands, on a node's disk."""
    bodies = [entry.body for entry in group.entries_of(name) if entry.type is EntryType.COMMANDS]
    return [decode_batch(body, NEXT + 1).version for body in bodies]


def same_state(group, leader=N1):
    """Whether all nodes have applied the same, once the leader has told them how far to go."""
    group.pass_ticks(leader, 3)
    states = {(replica.ledger.applied_index, replica.ledger.digest) for replica in group.replicas.values()}
    return len(states) == 1


def reason(group, mark):
    refused = refusal(group, mark)
    return refused.reason, refused.metadata.get("nodes", "")


# Who may raise it


def test_call_is_answered_when_the_raise_is_committed_and_repeats_harmlessly():
    group = led()
    group.write(N1, "before", create("b"))
    upgrade(group)
    assert "upgrade" not in group.answers
    group.settle()
    assert group.answers["upgrade"] == ClusterVersion(NEXT, 4)
    upgrade(group, "again")
    assert group.answers["again"] == ClusterVersion(NEXT, 4)
    group.write(N1, "after", create("c"))
    group.settle()
    assert entry_versions(group) == [FLOOR, FLOOR, NEXT]
    assert same_state(group)


@pytest.mark.parametrize(
    ("reads", "silent", "expected"),
    [
        (ONE_OLD, None, ("PROGRAM_TOO_OLD", "n3")),
        ({**NEW, N2: FLOOR, N3: FLOOR}, None, ("PROGRAM_TOO_OLD", "n2,n3")),
        (NEW, N2, ("MEMBER_NOT_CONNECTED", "n2")),
    ],
)
def test_upgrade_is_refused_unless_every_member_reads_the_new_version(reads, silent, expected):
    group = led(reads)
    if silent is not None:
        group.step(N1, PeerUnreachable(silent))
    upgrade(group)
    assert reason(group, "upgrade") == expected
    assert group.replicas[N1].raft.configuration.version == FLOOR


def test_answer_names_the_committed_configuration_while_a_later_one_waits_for_its_commit():
    group = raised(led(waiting=[N4]))
    group.step(N1, calls(ChangeCall("remove", (), frozenset({N3}), False, {}, NEVER_NS)))
    assert group.replicas[N1].raft.configuration_index == 4
    upgrade(group, "again")
    assert group.answers["again"] == ClusterVersion(NEXT, 3)


def test_call_is_not_left_waiting_without_a_quorum_and_the_number_of_calls_is_limited():  # B1
    group = led()
    group.stalled = {N2, N3}
    marks = [f"upgrade-{number}" for number in range(CALLS_MAX + 1)]
    group.step(N1, calls(*(UpgradeCall(mark, NEVER_NS) for mark in marks)))
    assert reason(group, marks[-1])[0] == "OVERLOADED"
    group.now_ns += REPORT_NS
    group.tick(N1)
    assert reason(group, marks[0])[0] == "UPGRADE_IN_PROGRESS"


def test_leader_of_a_new_cluster_raises_the_version_before_the_first_write():
    group = Group(reads=NEW, version=1)
    group.connect()
    group.elect(N1)
    group.write(N1, "first", create("a", 100))
    group.settle()
    assert entry_versions(group) == [NEXT]
    assert isinstance(group.answers["first"], AccountCreated)


def test_leader_of_a_new_cluster_waits_for_its_members_and_not_beyond_the_first_write():
    for reads, is_early, expected in ((NEW, False, NEXT), (ONE_OLD, False, FLOOR), (NEW, True, FLOOR)):
        group = Group(reads={name: reads[name] for name in NAMES}, version=1)
        group.elect(N1)
        group.pass_ticks(N1, 3)
        assert versions(group)[N1] == FLOOR, "no member is connected"
        if is_early:
            group.write(N1, "first", create("a", 100))
            group.settle()
        group.connect()
        group.pass_ticks(N1, 3)
        assert versions(group) == dict.fromkeys(NAMES, expected), (reads, is_early)


def test_leader_of_a_new_cluster_that_waits_for_a_member_can_lose_its_leadership():
    group = Group(reads=NEW, version=1)
    group.cut = {N3}
    group.elect(N1)
    group.connect()
    group.cut = {N2, N3}
    group.pass_ticks(N1, 2 * ELECTION_TICKS)
    assert not group.replicas[N1].leads
    assert versions(group)[N1] == FLOOR


def test_cluster_of_the_version_before_the_newest_is_raised_by_one():
    """The last one that each program reads counts, and no version is special."""
    group = raised(led())
    for name in NAMES:
        group.restart(name, reads=NEXT + 1)
    group.elect(N1)
    group.connect()
    upgrade(group, "next")
    group.settle()
    assert group.answers["next"].version == NEXT + 1
    group.write(N1, "after", create("c"))
    group.settle()
    assert same_state(group)


# What entries do


def test_waiting_writes_are_decoded_again_after_a_raise():
    """The leader applies what it decoded; the others decode the entry."""
    group = led()
    command = create("b", 5)
    read_before = WriteCall("w", create("read otherwise"), raw_of(command), NEVER_NS, version=FLOOR)
    group.step(N1, calls(UpgradeCall("upgrade", NEVER_NS), read_before))
    group.settle()
    assert entry_versions(group) == [FLOOR, NEXT]
    assert same_state(group)


def test_program_that_does_not_read_the_version_ends_at_the_first_entry_of_it():  # K14
    group = raised(led())
    group.restart(N3, reads=FLOOR)
    group.write(N1, "new", create("b"))
    with pytest.raises(UnknownEntryVersion, match=f"reads versions up to {FLOOR}: start this node with a newer bankd"):
        group.pass_ticks(N1, 3)


# Snapshots


def test_snapshot_has_the_version_at_its_index():
    group = led()
    group.step(N1, calls(SnapshotCall("before", 0, NEVER_NS)))
    raised(group)
    group.step(N2, calls(SnapshotCall("after", 0, NEVER_NS)))
    [before], [after] = group.snapshots_due[N1], group.snapshots_due[N2]
    assert (before.version, after.version) == (FLOOR, NEXT)
    assert decode_configuration(after.configuration)[0].version == NEXT


# Members


def test_node_with_an_old_program_is_not_added_after_the_raise():
    group = raised(led(waiting=[N4]))
    old = Newcomer(N4, "n4:1", identity=4, cluster_version_max=FLOOR)
    group.step(N1, calls(ChangeCall("add", (old,), frozenset(), False, {}, NEVER_NS)))
    assert reason(group, "add") == ("PROGRAM_TOO_OLD", "n4")
