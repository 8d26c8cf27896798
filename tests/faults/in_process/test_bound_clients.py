"""Real nodes tell their clients which bank they have, and an emptied cluster decides nothing for a running client."""

import pytest
import trio

from bankd.errors import BankError, Unavailable
from bankd.testing.in_process.world import Settings
from tests.faults.in_process.harness.world import World, run


async def empty_all_disks(world):
    for host in world.hosts.values():
        await host.kill()
        host.disk.wipe()
    await world.start()
    await world.wait_leader()


@pytest.mark.parametrize("opens_the_account", [True, pytest.param(False, marks=pytest.mark.clusters)])
def test_client_that_connected_before_the_first_account_pays_in_no_second_bank(opens_the_account):
    async def scenario(world):
        await world.start()
        await world.wait_leader()
        async with world.client() as running, world.client() as other:
            await running.bank.list_accounts()
            if opens_the_account:  # The disks are lost at once after the answer.
                await running.bank.create_account("tag", initial_balance=50)
            else:
                await other.bank.create_account("tag", initial_balance=50)
                await trio.sleep(1)
            await empty_all_disks(world)
            with pytest.raises(Unavailable, match="has no accounts"):
                await running.bank.transfer("tag", "road", 3, tx_id="toll")
            async with world.client() as restarted:
                await restarted.bank.create_account("tag", initial_balance=50)
                await trio.sleep(1)
                with pytest.raises(BankError) as raised:
                    await running.bank.transfer("tag", "road", 3, tx_id="toll")
                assert raised.value.reason == "WRONG_CLUSTER"
                assert await restarted.bank.get_transaction("toll") is None

    run(World(Settings(seed=1)), scenario)


@pytest.mark.clusters
async def test_bound_client_pays_on_while_a_follower_has_no_account_yet(cluster, faults):
    behind = cluster.followers()[0]
    others = [node for node in cluster.node_ids if node != behind]
    for other in others:
        faults.partition_one_way(other, behind)
    async with cluster.client(behind, *others) as client:
        await client.open("a", 10, timeout_s=10.0)
        await client.bank.aclose()
        await client.bank.open()  # It tries its first endpoint first.
        with trio.fail_after(1):
            assert (await client.bank.get_balance("a")).balance == 10
        statuses = dict(await client.bank.cluster.statuses())
    assert statuses[cluster.hosts[behind].config.listen.address].accounts == 0


@pytest.mark.clusters
async def test_node_that_restarts_without_a_quorum_says_whether_its_log_has_writes(cluster, client, faults):
    for has_writes in (False, True):
        await faults.kill(*cluster.node_ids)
        await cluster.start("n1")
        assert bool((await cluster.dial("n1")).hello.index_at_start) is has_writes
        await cluster.start()
        await client.open("a", timeout_s=10)
        await trio.sleep(1)
