"""When a replica takes a snapshot, which calls it answers, and what it drops from the log."""

import pytest

from bankd.core.ledger.commands import CreateAccount
from bankd.core.raft.messages import SnapshotRef
from bankd.core.raft.ready import ChunkWanted
from bankd.core.replica.events import Calls, ChunkRead, SnapshotCall, SnapshotFailed, SnapshotSealed, SnapshotUnreadable
from bankd.core.replica.snapshot_policy import NO_SNAPSHOTS, SnapshotPolicy
from bankd.status import SnapshotTaken
from tests.core.replica.group import N1, N2, N3, NEVER_NS, Group, led, refusal

EVERY = 5


def alone(policy=NO_SNAPSHOTS):
    """A single node that leads, and has applied its no-op at index 1."""
    return led(N1, snapshot_policy=policy)


def write(group, count):
    """As many entries."""
    for _ in range(count):
        number = len(group.answers)
        group.write(N1, f"write {number}", CreateAccount(f"account {number}", 0))
        group.settle()


def ask(group, mark, *, at_least=0, deadline_ns=NEVER_NS):
    group.step(N1, Calls((SnapshotCall(mark, at_least, deadline_ns),)))


def due(group):
    return group.snapshots_due.get(N1, [])


def sealed(due, *, covered=0):
    return SnapshotSealed(SnapshotRef(due.index, due.term, 100, b"c" * 16), covered)


def test_a_snapshot_is_due_after_so_many_entries_and_again_after_as_many():
    group = alone(SnapshotPolicy(entries=EVERY))
    write(group, EVERY - 2)
    assert due(group) == []
    write(group, 1)
    assert [one.index for one in due(group)] == [EVERY]
    assert due(group)[0].state.head.applied_index == EVERY
    assert due(group)[0].term == group.replicas[N1].raft.term
    group.step(N1, sealed(due(group)[0]))
    write(group, EVERY - 1)
    assert len(due(group)) == 1
    write(group, 1)
    assert [one.index for one in due(group)] == [EVERY, 2 * EVERY]


def test_snapshot_that_is_due_during_another_is_frozen_and_written_next():
    group = alone(SnapshotPolicy(entries=EVERY))
    write(group, 2 * EVERY)
    assert [one.index for one in due(group)] == [EVERY]
    group.step(N1, sealed(due(group)[0]))
    assert [one.index for one in due(group)] == [EVERY, 2 * EVERY], "and not what was applied since"
    assert due(group)[1].state.head.applied_index == 2 * EVERY


def test_failed_snapshot_is_not_retried_before_the_next_is_due():
    group = alone(SnapshotPolicy(entries=EVERY))
    write(group, EVERY + 1)
    group.step(N1, SnapshotFailed("no room"))
    assert [one.index for one in due(group)] == [EVERY]
    write(group, EVERY)
    assert [one.index for one in due(group)] == [EVERY, 2 * EVERY]


def test_requested_snapshot_does_not_change_when_the_next_is_due():
    group = alone(SnapshotPolicy(entries=EVERY))
    write(group, EVERY - 3)
    ask(group, "asked")
    write(group, EVERY)
    assert [one.index for one in due(group)] == [EVERY - 2]
    group.step(N1, sealed(due(group)[0]))
    assert [one.index for one in due(group)] == [EVERY - 2, EVERY]


def test_node_that_receives_many_entries_at_once_takes_the_same_snapshots():
    group = Group([N1, N2, N3], snapshot_policy=SnapshotPolicy(entries=EVERY))
    group.elect(N1)
    group.cut.add(N3)
    write(group, 2 * EVERY)
    assert N3 not in group.snapshots_due
    group.cut.clear()
    group.pass_ticks(N1, 2)
    while group.carry_out(N3).more:
        pass
    assert group.replicas[N3].ledger.applied_index == 2 * EVERY + 1
    group.step(N3, sealed(group.snapshots_due[N3][0]))
    assert [one.index for one in group.snapshots_due[N3]] == [EVERY, 2 * EVERY]


def test_log_is_compacted_where_two_snapshots_cover_it():
    group = alone(SnapshotPolicy(entries=EVERY))
    raft = group.replicas[N1].raft
    write(group, EVERY)
    group.step(N1, sealed(due(group)[0]))
    assert raft.base_index == 0
    write(group, EVERY)
    group.step(N1, sealed(due(group)[1], covered=EVERY))
    assert raft.base_index == EVERY


def test_requested_snapshot_is_recent_enough_and_answers_every_waiting_call():
    group = alone()
    write(group, 2)
    ask(group, "first")
    write(group, 2)
    ask(group, "second")  # while the first is being written
    assert [one.index for one in due(group)] == [3]
    group.step(N1, sealed(due(group)[0]))
    assert group.answers["first"] == SnapshotTaken(3, due(group)[0].term, 100, b"c" * 16)
    assert "second" not in group.answers
    assert [one.index for one in due(group)] == [3, 5]
    group.step(N1, sealed(due(group)[1]))
    ask(group, "third")
    assert group.answers["second"] == group.answers["third"], "nothing was applied since"
    assert len(due(group)) == 2


def test_requested_index_is_covered_when_it_is_applied():
    group = alone()
    write(group, 2)
    ask(group, "asked", at_least=5)
    write(group, 1)
    assert due(group) == [], "nothing is written that would not do"
    write(group, 1)
    group.step(N1, sealed(due(group)[0]))
    assert group.answers["asked"] == SnapshotTaken(5, due(group)[0].term, 100, b"c" * 16)
    write(group, 1)
    ask(group, "again", at_least=5)
    assert group.answers["again"] == group.answers["asked"]
    assert len(due(group)) == 1


def test_request_for_an_index_that_is_never_applied_names_the_applied_index():
    group = alone()
    write(group, 2)
    ask(group, "asked", at_least=9, deadline_ns=10)
    group.now_ns = 10
    group.pass_ticks(N1, 8)
    answer = refusal(group, "asked")
    assert (answer.reason, str(answer.message)) == (
        "NOT_APPLIED",
        "this node has applied the log up to index 3, and the call needs index 9",
    )
    assert due(group) == []


def test_failed_snapshot_is_reported_to_the_calls_that_requested_it():
    group = alone()
    write(group, 1)
    ask(group, "asked")
    group.step(N1, SnapshotFailed("no room"))
    answer = refusal(group, "asked")
    assert (answer.reason, answer.retryable) == ("SNAPSHOT_FAILED", True)


def test_node_without_a_state_refuses_to_take_a_snapshot():
    group = Group([N1, N2])
    ask(group, "asked")
    answer = refusal(group, "asked")
    assert answer.reason == "SNAPSHOT_FAILED"
    assert due(group) == []


@pytest.mark.parametrize("newest", [True, False])
def test_unreadable_newest_snapshot_is_replaced(newest):
    group = alone(SnapshotPolicy(entries=EVERY))
    write(group, EVERY)
    event = sealed(due(group)[0])
    group.step(N1, event)
    unreadable = event.snapshot if newest else SnapshotRef(1, event.snapshot.term, 1, b"x" * 16)
    group.step(N1, ChunkRead(ChunkWanted(N2, unreadable, 0), None))
    assert len(due(group)) == (2 if newest else 1)


def test_damaged_newest_snapshot_found_by_an_operator_is_not_offered_again():
    group = alone(SnapshotPolicy(entries=EVERY))
    write(group, EVERY - 1)  # nothing is applied after it
    event = sealed(due(group)[0])
    group.step(N1, event)
    group.step(N1, SnapshotUnreadable(event.snapshot))
    ask(group, "asked")
    assert "asked" not in group.answers
    group.step(N1, sealed(due(group)[1]))
    assert isinstance(group.answers["asked"], SnapshotTaken)
