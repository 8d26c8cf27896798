"""A new cluster reaches the newest version by itself, and one that had an older program stays at the floor."""

import pytest
import trio

from bankd.core.replica.past_programs import Past, past_of, signed_nonce
from bankd.testing.in_process.world import ELECTION_TIMEOUT_S
from bankd.types import Starts
from tests.faults.in_process.harness.world import NODES
from tests.faults.in_process.steps import NEW, OLD
from tests.server.node.scenarios import in_world

N1, N2, N3 = NODES
OURS, OLDER, UNSIGNED = signed_nonce(1, NEW), signed_nonce(1, OLD), 0x1234_5678_9ABC_DEF0


@pytest.mark.parametrize(
    ("starts", "past"),
    [
        (Starts(2, (OURS, OURS)), Past.SAME_PROGRAM),
        (Starts(3, (OURS, UNSIGNED, OURS)), Past.OTHER_PROGRAM),
        (Starts(2, (OURS, OLDER)), Past.OTHER_PROGRAM),
        (Starts(1, (UNSIGNED,)), Past.UNKNOWN),
        (Starts(2, (OURS, 0)), Past.UNKNOWN),  # restored
        (Starts(17, (OURS,) * 16), Past.UNKNOWN),
        (Starts(), Past.UNKNOWN),
    ],
)
def test_past_follows_from_the_nonces(starts, past):
    assert past_of(starts, NEW) is past


def install_everywhere(world, reads):
    for host in world.hosts.values():
        host.reads = reads


async def write(world):
    async with world.client(N1, N2) as user:
        await user.bank.create_account("ann", timeout_s=20)


async def restart(world, *names, reads=NEW):
    for name in names:
        await world.crash(name)
        world.hosts[name].reads = reads
        await world.start(name)


async def versions(world):
    await world.wait_leader()
    await trio.sleep(2 * ELECTION_TIMEOUT_S)
    return {node.replica.raft.committed_version for node in world.running()}


@pytest.mark.slow
@in_world()
async def test_cluster_is_raised_when_its_last_node_comes_after_writes_and_restarts(world):
    install_everywhere(world, NEW)
    await world.start(N1, N2)
    await write(world)
    await restart(world, N1, N2)
    assert await versions(world) == {OLD}
    await world.start(N3)
    assert await versions(world) == {NEW}


@pytest.mark.slow
@pytest.mark.parametrize("writes", [False, pytest.param(True, marks=pytest.mark.faults)])
@in_world()
async def test_older_program_of_one_node_is_not_forgotten_when_all_restart(world, writes):
    install_everywhere(world, NEW)
    world.hosts[N3].reads = OLD
    await world.start(*NODES)
    if writes:
        await write(world)
    await restart(world, N3, N1, N2)
    assert await versions(world) == {OLD}


@pytest.mark.faults
@in_world()
async def test_older_program_between_two_starts_of_the_new_one_counts(world):
    install_everywhere(world, NEW)
    await world.start(N1, N2)
    await write(world)
    await restart(world, N2, reads=OLD)
    await restart(world, N2)
    await world.start(N3)
    assert await versions(world) == {OLD}


@pytest.mark.faults
@pytest.mark.parametrize("writes", [False, True])
@in_world()
async def test_node_of_an_older_program_counts_after_it_was_removed(world, writes):
    install_everywhere(world, NEW)
    world.hosts[N3].reads = OLD
    await world.start(N1, N2)
    await world.wait_leader()
    await world.start(N3)
    if writes:
        await write(world)
    await versions(world)
    await world.crash(N3)
    async with world.client(N1, N2) as user:
        await user.bank.cluster.remove_node(N3, timeout_s=20)
    await restart(world, N1, N2)
    assert await versions(world) == {OLD}
