"""A node whose disk was lost comes back by one command: as a learner first, and as a voter once it has everything."""

from functools import partial

import pytest
import trio

from bankd.recovery.recover import serve_until_member
from bankd.storage.replica.start import as_joining
from bankd.testing.in_process.world import ELECTION_TIMEOUT_S, Settings
from tests.faults.in_process.harness.world import World, run
from tests.faults.in_process.steps import works


async def recover(cluster, host, file, *, was_started):
    """Run the command on the machine of a node, in the place of its service; return its report,
    if it came to its end.
    """
    done = []
    client = cluster.make_client(*(node for node in cluster.node_ids if node != host.name)).bank
    host.config = file if was_started else as_joining(file)
    has_begun = any(path.name == "META" for path in host.disk.copy())
    host.serve_node = partial(
        serve_until_member, client=client, has_begun=has_begun, watch=lambda report: None, done=done.append
    )
    await cluster.start_host(host)
    host.serve_node, host.config = None, file
    return done


@pytest.mark.faults
@pytest.mark.parametrize("was_started", [False, True], ids=["empty directory", "started on its new disk"])
async def test_wiped_node_comes_back_by_one_command_however_often_that_is_interrupted(
    cluster, client, faults, was_started
):  # D09, R14
    lost, other = cluster.followers()
    assert await works(client, "a")
    await faults.kill(lost)
    host = cluster.hosts[lost]
    file = host.config
    host.disk.wipe()
    if was_started:
        faults.partition(lost)  # Otherwise it would wait, and make no directory.
        await cluster.start(lost)
        faults.heal()
        await trio.sleep(ELECTION_TIMEOUT_S)
        await host.shut_down()
    for moment_s, end in ((0.3, host.kill), (0.2, host.shut_down), (1.2, host.kill), (1.8, host.kill)):
        with trio.move_on_after(moment_s):
            await recover(cluster, host, file, was_started=was_started)
        await end()
    [report] = await recover(cluster, host, file, was_started=was_started)
    assert report.voters == cluster.node_ids
    await cluster.start(lost)
    await faults.kill(other)
    assert await works(client, "b"), "it votes"


@pytest.mark.faults
@pytest.mark.world(nodes=5)
async def test_node_that_was_down_during_a_recover_follows_the_recovered_leader(cluster, client, faults):  # D09
    assert await works(client, "a")
    await faults.kill("n5")
    await faults.kill("n1")
    host = cluster.hosts["n1"]
    host.disk.wipe()
    await cluster.wait_leader()
    await recover(cluster, host, host.config, was_started=False)
    await cluster.start("n1")
    await trio.sleep(ELECTION_TIMEOUT_S)
    await client.bank.cluster.transfer_leader("n1")
    await cluster.start("n5")
    await faults.kill("n3")
    await faults.kill("n4")
    assert await works(client, "b")
    assert cluster.leaders() == ["n1"]


@pytest.mark.faults
def test_last_survivor_does_not_follow_a_node_that_was_recovered_in_a_second_bank():  # D09
    async def scenario(world):
        await world.start()
        await world.wait_leader()
        async with world.client() as client:
            assert await works(client, "real")
        await trio.sleep(ELECTION_TIMEOUT_S)
        *lost, survivor = world.node_ids
        for name in world.node_ids:
            await world.crash(name)
        for name in lost:
            world.hosts[name].disk.wipe()
        await world.start(*lost)
        await world.wait_leader()
        await world.crash("n1")
        (host := world.hosts["n1"]).disk.wipe()
        await trio.sleep(5 * ELECTION_TIMEOUT_S)
        await recover(world, host, host.config, was_started=False)
        await world.start("n1")
        await trio.sleep(2 * ELECTION_TIMEOUT_S)
        async with world.client(*lost) as client:
            assert await works(client, "second")
            await client.bank.cluster.transfer_leader("n1")
        await world.start(survivor)
        await trio.sleep(15 * ELECTION_TIMEOUT_S)
        assert [world.node(name).replica.raft.leader_id for name in (survivor, "n1")] == [None, "n1"]

    run(World(Settings(nodes=5, seed=1)), scenario)
