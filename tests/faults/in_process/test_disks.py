"""Disks that hang, are slow, fail, or have lost something, under whole clusters with clients."""

import pytest
import trio

from bankd.server.node.peers.links import RETRY_S_MAX
from bankd.server.node.replica_driver.view import node_status
from bankd.simulator.history.records import Moved
from bankd.simulator.world.plans.plan import DiskOdds
from bankd.testing.in_process.world import ELECTION_TIMEOUT_S
from tests.faults.in_process.harness.client import OK, open_two

TRANSFERS = 20
UNHARMED_S = 0.05


async def move_money(client):
    """One transfer after the other; the time of the slowest."""
    slowest_s = 0.0
    for _ in range(TRANSFERS):
        began_s = trio.current_time()
        assert isinstance(await client.move("a", "b", 1), Moved)
        slowest_s = max(slowest_s, trio.current_time() - began_s)
    return slowest_s


async def wait_refilled(cluster, node_id):
    await cluster.wait_until(
        lambda: cluster.hosts[node_id].running and not cluster.node(node_id).replica.raft.is_refilling
    )


@pytest.mark.parametrize("was_fast", [False, True])
# D16.
@pytest.mark.faults
async def test_leader_whose_disk_hangs_is_replaced_and_continues_as_a_follower(cluster, faults, client, was_fast):
    """The event loop of a node with peers goes on, however fast the disk has been."""
    for host in cluster.hosts.values():
        await faults.kill(host.name)
        host.inline = was_fast
        await cluster.start(host.name)
    await open_two(client)
    old = await cluster.wait_leader()
    faults.hang_disk(old)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(client.move, "a", "b", 1)
        new = await cluster.wait_leader(other_than=old)
        assert cluster.hosts[old].process.loop_runs
    assert isinstance(await client.move("a", "b", 1), Moved)
    await faults.release_disk()
    await trio.sleep(ELECTION_TIMEOUT_S)
    assert cluster.leaders() == [new]


@pytest.mark.faults
@pytest.mark.parametrize("slow", ["follower", "leader"])
async def test_one_slow_disk_does_not_slow_the_rest(cluster, faults, client, slow):  # D17
    leader = await cluster.wait_leader()
    await open_two(client)
    healthy_s = await move_money(client)
    faults.slow_disk(leader if slow == "leader" else cluster.followers()[0], by_s=0.3)
    assert await move_money(client) < max(3 * healthy_s, UNHARMED_S)
    assert cluster.leaders() == [leader]


@pytest.mark.world(latency_s_max=0.0005, disk=DiskOdds(sync_ns_max=20_000_000))
async def test_every_acknowledged_transfer_survives_the_loss_of_all_power_at_any_moment(
    cluster, faults, client, another_client
):  # D20
    await open_two(client)
    for _ in range(5):
        async with trio.open_nursery() as nursery:
            for number in range(5):
                nursery.start_soon(another_client.move, "a", "b", number + 1)
            assert isinstance(await client.move("a", "b", 1), Moved)
            await faults.lose_power(*cluster.node_ids)
            await cluster.start()
            await cluster.wait_leader()


@pytest.mark.parametrize("operation", ["sync", "pwrite"])
# D14, D2.
@pytest.mark.faults
async def test_disk_that_fails_under_load_ends_its_node_and_costs_no_answer(cluster, faults, client, operation):
    await open_two(client)
    host = cluster.hosts[await cluster.wait_leader()]
    faults.fail_disk(host.name, operation)
    done = await client.move("a", "b", 1, timeout_s=10.0)
    assert isinstance(done, Moved)
    assert done.statuses == OK
    await host.stopped.wait()
    assert host.failure is not None


@pytest.mark.faults
async def test_voter_with_an_empty_disk_is_kept_out_until_its_directory_is_put_back(cluster, faults, client):  # D09
    """Also by nodes that were restarted since they met it."""
    await open_two(client)
    wiped = cluster.followers()[0]
    disk = cluster.hosts[wiped].disk
    await faults.kill(wiped)
    files = disk.copy()
    disk.wipe()
    await faults.lose_power(*(node_id for node_id in cluster.node_ids if node_id != wiped))
    await cluster.start(wiped)  # No other node answers, so it makes a directory.
    await cluster.start()
    assert isinstance(await client.move("a", "b", 1), Moved)
    leader = await cluster.wait_leader()
    await trio.sleep(2 * RETRY_S_MAX)
    assert cluster.node(wiped).replica.ledger.account_count == 0
    [shown] = [member for member in node_status(cluster.node(leader)).members if member.node_id == wiped]
    assert "put that one back" in shown.outside
    await faults.kill(leader)
    await trio.sleep(5 * ELECTION_TIMEOUT_S)
    assert cluster.leaders() == [], "the node with the empty disk must not count in a majority"
    await faults.kill(wiped)
    disk.restore(files)
    await cluster.start(wiped)
    assert isinstance(await client.move("a", "b", 1, timeout_s=10.0), Moved)


@pytest.mark.faults
async def test_directory_put_back_from_an_older_copy_is_refilled_under_another_leader(cluster, faults, client):  # D10
    """What it acknowledged since, it acknowledged to a leader that is gone."""
    await open_two(client)
    old, other = cluster.followers()
    leader = await cluster.wait_leader()
    host = cluster.hosts[old]
    await faults.kill(old)
    copy = host.disk.copy()
    await cluster.start(old)
    await trio.sleep(ELECTION_TIMEOUT_S)  # until the others have met it, and noted that
    await faults.kill(other)
    await move_money(client)
    await faults.kill(old, leader)
    host.disk.restore(copy)
    await cluster.start(leader, other)
    new = await cluster.wait_leader()
    await faults.kill(new)
    await cluster.start(old)
    await trio.sleep(5 * ELECTION_TIMEOUT_S)
    assert cluster.leaders() == [], "it gives no vote that a leader could be made of"
    assert cluster.node(old).replica.raft.is_refilling
    await cluster.start(new)
    await wait_refilled(cluster, old)
    await faults.kill(new)
    assert isinstance(await client.move("a", "b", 1, timeout_s=10.0), Moved)


@pytest.mark.faults
async def test_node_with_a_flipped_bit_in_its_log_is_refilled_and_counts_again(cluster, faults, client):  # D04, D05
    await open_two(client)
    await move_money(client)
    damaged, other = cluster.followers()
    await faults.kill(damaged)
    cluster.hosts[damaged].flip_bit_in_log()
    await cluster.start(damaged)
    assert cluster.node(damaged).replica.raft.is_refilling
    await wait_refilled(cluster, damaged)
    await faults.kill(other)  # now the leader needs it for every commit
    await move_money(client)


@pytest.mark.faults
async def test_leader_whose_state_differs_from_the_others_fetches_it_again(cluster, faults, client):  # R17
    await open_two(client)
    await move_money(client)
    wrong = await cluster.wait_leader()
    before = cluster.node(wrong)
    ledger = before.replica.ledger
    ledger.digest = bytes(len(ledger.digest))  # as if an entry had been applied wrongly
    await move_money(client)
    await cluster.wait_until(lambda: cluster.hosts[wrong].node is not before)
    await wait_refilled(cluster, wrong)
    leader = await cluster.wait_leader()
    await faults.kill(next(node_id for node_id in cluster.followers() if node_id != wrong))
    await move_money(client)  # the leader needs it for every commit now
    repaired, right = cluster.node(wrong).replica.ledger, cluster.node(leader).replica.ledger
    await cluster.wait_until(lambda: repaired.applied_index == right.applied_index)
    assert repaired.digest == right.digest
