"""Nodes are added, replaced and removed while the cluster serves.

A removed node learns of its removal, and disturbs no other node if it comes back.
"""

from collections import Counter

import pytest
import trio

from bankd.errors import BankError, NodeRemoved
from bankd.server.node.replica_driver.view import mesh_status, node_status
from bankd.simulator.history.records import Opened
from bankd.testing.in_process.world import ELECTION_TIMEOUT_S
from bankd.types import NodeId, Stale
from tests.faults.in_process.steps import works

pytestmark = pytest.mark.faults

N1, N2, N3, N4, N5 = map(NodeId, ("n1", "n2", "n3", "n4", "n5"))
CHANGE_S = 20.0
TOLD_S = 2.0  # by then all clients know where the members are


async def ended(host):
    """Wait until a node ends by itself, and return why it did."""
    with trio.fail_after(CHANGE_S):
        await host.stopped.wait()
    return host.failure


async def grow_to_three(cluster, client):
    """From one node, whose own file names no other."""
    assert await works(client, "a")
    for name in (N2, N3):
        await cluster.join(name, N1)
        report = await client.bank.cluster.add_node(name, timeout_s=CHANGE_S)
        assert (name in report.voters, report.is_done) == (True, True)
    cluster.took_in(N2, N3)
    await trio.sleep(TOLD_S)


@pytest.mark.world(nodes=1)
async def test_first_node_with_a_damaged_log_is_replaced_and_refilled_by_those_that_came_later(cluster, client, faults):
    await grow_to_three(cluster, client)
    await faults.kill(N1)
    assert await works(client, "b")
    cluster.hosts[N1].flip_bit_in_log()
    await cluster.start(N1)
    await cluster.wait_until(lambda: not cluster.node(N1).replica.raft.is_refilling)
    assert cluster.node(N1).replica.ledger.account_count == 2


@pytest.mark.world(nodes=1)
@pytest.mark.parametrize("alone_s", [0.0, 5 * ELECTION_TIMEOUT_S])
async def test_first_node_that_lost_its_disk_does_not_begin_the_cluster_once_more(
    cluster, client, faults, caplog, alone_s
):  # D09, R14
    """By its own file it alone is a majority. It may lead before it hears from the others."""
    await grow_to_three(cluster, client)
    await faults.kill(N1)
    cluster.hosts[N1].disk.wipe()
    for _ in range(3):
        if alone_s:
            faults.partition(N1)
        await cluster.start(N1)
        await trio.sleep(alone_s)
        faults.heal()
        await trio.sleep(3 * ELECTION_TIMEOUT_S)
        assert N1 not in cluster.leaders()
        assert cluster.node(N1).replica.raft.is_refilling
        await faults.kill(N1)
    await cluster.start(N1)
    told = Counter(record.getMessage() for record in caplog.records if "replace-node n1" in record.getMessage())
    assert max(told.values()) <= 4, "once in each life of the process, which restarts once"
    await client.bank.cluster.replace_node(N1, N1, timeout_s=CHANGE_S)
    await faults.kill(N2)
    assert await works(client, "b"), "it votes again"


async def test_dead_node_is_replaced_in_one_step(cluster, client, faults):
    dead, *_ = cluster.followers()
    await faults.kill(dead)
    await cluster.join("n4", cluster.leaders()[0])
    voters = set()
    await client.bank.cluster.replace_node(
        dead, "n4", watch=lambda report: voters.add(report.voters), timeout_s=CHANGE_S
    )
    cluster.let_go(dead)
    cluster.took_in(N4)
    assert {len(one) for one in voters} == {3}
    await faults.kill(next(name for name in cluster.followers() if name != N4))
    assert await works(client, "a"), "the new one votes"


async def test_removed_leader_transfers_leadership_and_ends_with_a_message(cluster, client):  # R11
    leader = cluster.leaders()[0]
    host = cluster.let_go(leader)
    await client.bank.cluster.remove_node(leader, timeout_s=CHANGE_S)
    began_s = trio.current_time()
    await cluster.wait_leader()
    assert trio.current_time() - began_s < ELECTION_TIMEOUT_S, "the others need not miss it first"
    assert isinstance(failure := await ended(host), NodeRemoved)
    assert "this node was removed from the cluster" in str(failure)
    known = mesh_status(cluster.node(cluster.leaders()[0])).members
    assert {one.node_id: one.role for one in known}[leader] == "removed"
    assert await works(client, "a")


async def test_node_that_was_removed_while_it_was_away_ends_when_it_is_back(cluster, client, faults):  # R06, N10
    gone, leader = cluster.followers()[0], cluster.leaders()[0]
    term = cluster.node(leader).replica.raft.term
    await faults.kill(gone)
    await client.bank.cluster.remove_node(gone, timeout_s=CHANGE_S)
    host = cluster.let_go(gone)
    await cluster.start_host(host)
    assert isinstance(await ended(host), NodeRemoved)
    assert (cluster.leaders(), cluster.node(leader).replica.raft.term) == ([leader], term)


async def test_member_that_returns_to_a_cluster_of_new_members_follows_them(cluster, client, faults):
    (away, other), leader = cluster.followers(), cluster.leaders()[0]
    await faults.kill(away)
    for old, new in ((leader, N4), (other, N5)):
        await cluster.join(new, other)
        await client.bank.cluster.replace_node(old, new, timeout_s=CHANGE_S)
        cluster.took_in(new)
        await ended(cluster.let_go(old))
    await cluster.start(away)
    assert await works(client, "a")


async def test_learner_gets_everything_and_votes_for_nothing_until_it_is_promoted(cluster, client):  # R12
    await cluster.join("n4", cluster.node_ids[0])
    report = await client.bank.cluster.add_node("n4", learner=True, timeout_s=CHANGE_S)
    assert (report.voters, report.learners) == (cluster.node_ids, (N4,))
    assert await works(client, "a")
    cluster.took_in(N4)
    await cluster.wait_until(lambda: cluster.node(N4).replica.ledger.account_count == 1)
    async with cluster.client(N4) as reader:
        assert (await reader.bank.get_balance("a", read=Stale())).balance == 100
    assert node_status(cluster.node(N4)).role == "learner"
    assert (await client.bank.cluster.promote("n4", timeout_s=CHANGE_S)).voters == cluster.node_ids


async def test_learner_by_its_own_configuration_never_votes(cluster, client):
    first, admin = cluster.node_ids[0], client.bank.cluster
    await cluster.join("n4", first, role="learner")
    for change in (admin.add_node, admin.promote):
        report = await change("n4", timeout_s=CHANGE_S)
        assert (report.voters, report.learners, report.is_done) == (cluster.node_ids, (N4,), True)
    await cluster.join("n5", first, role="learner")
    with pytest.raises(BankError) as refused:
        await admin.replace_node(first, "n5", timeout_s=CHANGE_S)
    assert refused.value.reason == "ONLY_LEARNS"


@pytest.mark.world(nodes=1)
async def test_change_that_waits_for_a_hung_disk_is_taken_back_and_writes_go_on(cluster, client, faults):  # R13
    host = await cluster.join("n2", N1)
    await client.bank.cluster.add_node("n2", learner=True, timeout_s=CHANGE_S)
    await cluster.wait_until(lambda: cluster.node(N1).replica.raft.progress[N2].is_caught_up)
    host.committer.hang()
    with pytest.raises(BankError):
        await client.bank.cluster.promote("n2", timeout_s=3 * ELECTION_TIMEOUT_S)
    assert {member.change for member in node_status(cluster.node(N1)).members} == {"", "arriving"}
    assert not isinstance(await client.open("a", 100, timeout_s=ELECTION_TIMEOUT_S), Opened), "two voters need both"
    report = await client.bank.cluster.remove_node("n2", timeout_s=CHANGE_S)
    assert (report.voters, report.learners) == ((N1,), ())
    assert await works(client, "b")
    host.may_fail = True


@pytest.mark.world(nodes=2)
# P03, R13.
async def test_leader_that_ends_while_a_change_is_given_up_transfers_leadership_all_the_same(cluster, client, faults):
    leader, other = cluster.leaders()[0], cluster.followers()[0]
    host = await cluster.join("n3", leader)
    await client.bank.cluster.add_node("n3", learner=True, timeout_s=CHANGE_S)
    await cluster.wait_until(lambda: cluster.node(leader).replica.raft.progress[N3].is_caught_up)
    host.committer.hang()
    with pytest.raises(BankError):
        await client.bank.cluster.replace_node(other, "n3", timeout_s=1.0)
    await host.kill()
    cluster.hosts[leader].shutdown.set()
    await cluster.wait_leader(other_than=leader)
