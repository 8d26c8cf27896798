"""An operator hears that a change has had no effect only if no leader can have begun it."""

import pytest
import trio

from bankd.errors import OutcomeUnknown, Unavailable
from bankd.testing.in_process.world import ELECTION_TIMEOUT_S
from tests.server.node.scenarios import in_world

pytestmark = pytest.mark.clusters

CHANGE_S = 30.0
OUTAGE_S = 12.0  # longer than two requests of a change


async def remove_while_the_leader_dies(world, *, returns):
    """Kill the leader and one more of four nodes when the others have logged the removal. Return its last report."""
    await world.start()
    leader = await world.wait_leader()
    second, third, removed = world.followers()
    world.hosts[removed].may_fail = True

    async def kill():
        while not world.node(third).replica.raft.configuration.voters_outgoing:  # noqa: ASYNC110
            await trio.sleep(0.0001)
        await world.crash(leader)
        await world.crash(second)
        if returns:
            await trio.sleep(OUTAGE_S)
            await world.start(second, leader)

    async with world.client() as client, trio.open_nursery() as nursery:
        await client.bank.list_accounts()
        nursery.start_soon(kill)
        try:
            return removed, await client.bank.cluster.remove_node(removed, timeout_s=CHANGE_S)
        except OutcomeUnknown as error:
            return removed, error


@in_world(nodes=4)
async def test_removal_waits_through_an_outage_and_the_next_leader_completes_it(world):
    removed, report = await remove_while_the_leader_dies(world, returns=True)
    assert (report.is_done, removed in report.voters) == (True, False)


@in_world(nodes=4)
async def test_removal_that_outlasts_its_timeout_is_under_way(world):
    _, error = await remove_while_the_leader_dies(world, returns=False)
    assert error.reason == "CHANGE_UNDER_WAY"
    assert "same id" not in str(error)


@in_world()
async def test_removal_that_has_reached_no_leader_fails_soon_and_says_so(world):
    await world.start()
    leader = await world.wait_leader()
    await world.crash(world.followers()[0])
    await world.crash(leader)
    await trio.sleep(3 * ELECTION_TIMEOUT_S)
    async with world.client() as client:
        with trio.fail_after(CHANGE_S / 2), pytest.raises(Unavailable):
            await client.bank.cluster.remove_node(leader, timeout_s=CHANGE_S)
