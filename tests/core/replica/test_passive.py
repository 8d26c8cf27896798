"""A passive replica makes no entry of its own, so that its log stays equal to the one that it copies."""

from bankd.core.ledger.commands import SubmitTransactions
from bankd.core.replica import refusals
from bankd.core.replica.events import Calls
from bankd.core.versions import CLUSTER_VERSION_FLOOR
from tests.core.ledger.legs import hold, transaction
from tests.core.replica.group import N1, Group, create, led, refusal, transfer, write_call

S = 10**9


def with_hold():
    group = led(N1)
    held = SubmitTransactions([transaction("held", hold("ann", "shop", 1, expires_in_ms=1000))])
    for mark, command in enumerate([create("ann", 100), create("shop"), held]):
        group.write(N1, f"w{mark}", command)
        group.settle()
    return group, group.replicas[N1]


def test_passive_replica_refuses_queued_and_new_writes_and_still_answers_reads():
    group, replica = with_hold()
    index = replica.raft.last_index
    replica.step(Calls((write_call("queued", transfer("t1", "ann", "shop", 1)),)), group.now_ns)
    replica.set_passive(is_passive=True)
    group.write(N1, "new", transfer("t2", "ann", "shop", 1))
    group.read(N1, "read", "ann")
    group.settle()
    assert refusal(group, "queued") == refusal(group, "new") == refusals.standby()
    assert group.answers["read"].answer.balance == 100
    assert replica.raft.last_index == index

    replica.set_passive(is_passive=False)
    group.write(N1, "again", transfer("t2", "ann", "shop", 1))
    group.settle()
    assert replica.ledger.applied_index == index + 1


def test_hold_that_is_due_expires_only_when_the_replica_is_active_again():
    group, replica = with_hold()
    replica.set_passive(is_passive=True)
    group.now_ns += 2 * S
    group.wall_ns += 2 * S
    group.pass_ticks(N1, 3)
    assert replica.ledger.open_hold_count == 1
    replica.set_passive(is_passive=False)
    group.pass_ticks(N1, 3)
    assert replica.ledger.open_hold_count == 0


def test_cluster_version_is_raised_only_when_the_replica_is_active_again():
    group = Group([N1], version=CLUSTER_VERSION_FLOOR - 1)
    group.replicas[N1].set_passive(is_passive=True)
    replica = group.elect(N1)
    group.pass_ticks(N1, 3)
    assert replica.raft.configuration.version == CLUSTER_VERSION_FLOOR - 1
    replica.set_passive(is_passive=False)
    group.pass_ticks(N1, 3)
    assert replica.raft.configuration.version == CLUSTER_VERSION_FLOOR


def test_passive_replica_that_adopts_the_entries_of_another_gets_its_digest():
    owner_group, owner = with_hold()
    group = led(N1)
    standby = group.replicas[N1]
    standby.set_passive(is_passive=True)
    standby.raft.adopt([(entry.type, entry.body) for entry in owner_group.entries_of(N1)[standby.raft.last_index :]])
    group.pass_ticks(N1, 1)
    assert (standby.ledger.applied_index, standby.ledger.digest) == (owner.ledger.applied_index, owner.ledger.digest)
