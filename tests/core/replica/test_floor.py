"""A leader raises the cluster version of a new or an old bank to the floor, and only then proposes writes."""

import attrs
import pytest

from bankd.core.ledger.commands import AccountCreated, SubmitTransactions
from bankd.core.raft.messages import Configuration, Entry, EntryType, HardState
from bankd.core.replica import refusals
from bankd.core.replica.events import RoomForWrites, SnapshotCall, UpgradeCall
from bankd.core.versions import CLUSTER_VERSION_FLOOR as FLOOR
from bankd.status import ClusterVersion
from bankd.wire.entries import decode_batch, decode_configuration, encode_configuration
from tests.core.ledger.legs import hold, transaction
from tests.core.replica.group import (
    ELECTION_TICKS,
    N1,
    N2,
    N3,
    NAMES,
    NEVER_NS,
    Group,
    calls,
    create,
    entries_of,
    refusal,
)

OLD = 9
LEAVING = Configuration(frozenset({N1, N2}), voters_outgoing=frozenset(NAMES), version=OLD)


def old_bank(*commands, version=OLD, then=None):
    """Stopped nodes whose log has these commands under an old version, and `then` this configuration."""
    group = Group(version=version)
    entries = entries_of(commands or [create("a", 100)], first=1, term=1, version=version)
    if then is not None:
        entries += (Entry(len(entries) + 1, 1, EntryType.CONFIG, encode_configuration(then, {})),)
    for name in NAMES:
        group.store(name, HardState(1), entries)
    return group


def log_of(group, name=N1):
    """The kind and the version of each entry on a node's disk, but for the no-ops."""
    return [
        ("config", decode_configuration(entry.body)[0].version)
        if entry.type is EntryType.CONFIG
        else ("commands", decode_batch(entry.body).version)
        for entry in group.entries_of(name)
        if entry.type is not EntryType.NOOP
    ]


def campaign(group, name=N1):
    """Let a node win an election, and stop before its no-op is committed."""
    for other in set(NAMES) - {name}:
        group.tick(other, ELECTION_TICKS)
    group.drop_messages()
    group.tick(name, 2 * ELECTION_TICKS)
    while not group.replicas[name].leads:
        group.deliver(0) if group.messages_in_transit else group.complete_writes()


@pytest.mark.parametrize("version", range(1, FLOOR))
def test_write_that_waits_for_a_new_leader_follows_the_raise_although_a_member_is_down(version):
    group = old_bank(version=version)
    group.cut = {N3}
    campaign(group)
    group.write(N1, "early", create("b"))
    group.exchange()
    assert isinstance(group.answers["early"], AccountCreated)
    assert log_of(group) == [("commands", version), ("config", FLOOR), ("commands", FLOOR)]


def test_write_waits_for_a_membership_change_that_the_leader_completes_by_itself():
    group = old_bank(then=LEAVING)
    group.elect(N1)
    group.write(N1, "waits", create("b"))
    group.read(N1, "read", "a")
    group.exchange()
    assert "waits" not in group.answers
    assert group.answers["read"].answer.balance == 100
    group.tick(N1)
    group.exchange()  # The commit of the new members is the last event that the write needs.
    assert isinstance(group.answers["waits"], AccountCreated)
    assert log_of(group)[1:] == [("config", OLD), ("config", OLD), ("config", FLOOR), ("commands", FLOOR)]


def test_write_that_waits_for_the_raise_is_refused_at_its_deadline():
    group = old_bank(then=LEAVING)
    group.elect(N1)
    group.stalled = {N2}
    group.write(N1, "waits", create("b"), deadline_ns=1)
    group.now_ns = 1
    group.pass_ticks(N1, 4)
    assert refusal(group, "waits") == refusals.deadline_passed(N1)


def test_leader_that_an_old_change_removes_raises_the_version_and_hands_over():
    group = old_bank(then=attrs.evolve(LEAVING, voters=frozenset({N2, N3})))
    group.elect(N1)
    group.write(N1, "waits", create("b"))
    group.pass_ticks(N1, 3)
    assert isinstance(group.answers["waits"], AccountCreated)
    assert [name for name, replica in group.replicas.items() if replica.leads] in ([N2], [N3])
    assert log_of(group, N2)[-2:] == [("config", FLOOR), ("commands", FLOOR)]


def test_hold_that_is_due_expires_only_after_the_raise():
    holding = SubmitTransactions([transaction("h", hold("a", "b", 1, expires_in_ms=1000))])
    group = old_bank(create("a", 100), create("b"), holding, then=LEAVING)
    group.wall_ns = 5 * 10**9
    leader = group.elect(N1)
    assert leader.ledger.open_hold_count == 1
    group.pass_ticks(N1, 1)
    assert leader.ledger.open_hold_count == 0
    assert log_of(group)[-2:] == [("config", FLOOR), ("commands", FLOOR)]


def test_raise_that_is_truncated_is_made_again():
    group = old_bank()
    campaign(group)
    while group.replicas[N1].raft.configuration.version < FLOOR:
        group.deliver(0) if group.messages_in_transit else group.complete_writes()
    group.cut = {N1}
    group.write(N1, "lost", create("lost"))
    group.settle()
    assert log_of(group)[1:] == [("config", FLOOR), ("commands", FLOOR)]
    group.elect(N2)
    group.cut = set()
    group.write(N2, "kept", create("kept"))
    group.pass_ticks(N2, 3)
    assert refusal(group, "lost").reason == "OUTCOME_UNKNOWN"
    assert log_of(group, N1) == [("commands", OLD), ("config", FLOOR), ("commands", FLOOR)]
    assert len({replica.ledger.digest for replica in group.replicas.values()}) == 1


def test_leader_without_room_for_writes_raises_the_version():
    """Only the raise lets the rows of a bank below version 5 leave the memory."""
    group = old_bank(version=1)
    group.step(N1, RoomForWrites(refusals.overloaded(), takes_commands=False))
    assert group.elect(N1).raft.committed_version == FLOOR


def test_upgrade_call_waits_for_the_floor_instead_of_refusing_because_a_member_is_down():
    group = old_bank(then=LEAVING)
    group.elect(N1)
    group.step(N1, calls(UpgradeCall("upgrade", NEVER_NS)))
    group.pass_ticks(N1, 2)
    assert group.answers["upgrade"] == ClusterVersion(FLOOR, 5)


def test_snapshot_before_the_raise_has_the_old_version():
    group = old_bank(then=LEAVING)
    group.elect(N1)
    group.step(N1, calls(SnapshotCall("before", 0, NEVER_NS)))
    assert [due.version for due in group.snapshots_due[N1]] == [OLD]


def test_stored_configuration_without_a_version_keeps_the_version_before_it():
    """A log has such an entry if a leader that knew no versions changed the members after a raise."""
    group = old_bank(then=attrs.evolve(LEAVING, version=1))
    group.elect(N1)
    group.step(N1, calls(SnapshotCall("after it", 0, NEVER_NS)))
    assert group.replicas[N1].raft.committed_version == OLD
    assert [due.version for due in group.snapshots_due[N1]] == [OLD]
