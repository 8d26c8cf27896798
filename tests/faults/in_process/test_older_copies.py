"""A node that has really lost data does not vote, although nodes that have caught up keep their logs (D10).

In each history a node acknowledges payments that only a bare majority has, and is then put back from an older copy. The
nodes that were down meanwhile lack the payments, and do not know that the copy is old. Together with it they are a
majority, so its vote would lose the payments.

BANKD_COPY_SEEDS=200 tries more seeds.
"""

import os

import attrs
import pytest
import trio

from bankd.simulator.history.records import BalanceFound, Moved
from bankd.simulator.world.random import Stream
from bankd.testing.in_process.faults import Faults
from bankd.testing.in_process.world import ELECTION_TIMEOUT_S, PATIENCE_S, Settings
from tests.faults.in_process.harness.client import open_two
from tests.faults.in_process.harness.verdict import judge
from tests.faults.in_process.harness.world import World, run
from tests.markers import marked

SEEDS = range(int(os.environ.get("BANKD_COPY_SEEDS", "3")))
PAUSES_S = (0, 0.01, 0.3, 1.5)
SLOW_S = 0.4  # Four such delays fit into a link's time to dial and to exchange Hellos.


async def lose_payments(world, faults, random, victim, unaware):
    """Let `victim` acknowledge payments while `unaware` are down, and put its disk back. Return the sum paid."""
    host, payments = world.hosts[victim], 1 + random.below(3)
    await faults.kill(*unaware)
    await random.pick([host.kill, host.lose_power, host.shut_down])()
    files = host.disk.copy()
    for _ in range(payments):
        await world.start(victim)
        async with world.client() as client:
            assert isinstance(await client.move("a", "b", 1, timeout_s=PATIENCE_S), Moved)
        await trio.sleep(ELECTION_TIMEOUT_S)  # The others write down which start they have met.
        await host.kill()
    host.disk.restore(files)
    return payments


async def wait_voting(world, node_id):
    def votes():
        node = world.hosts[node_id].node
        return node and node.has_caught_up and node.refill is None and all(one.connected for one in node.links.values())

    await world.wait_until(votes, within_s=3 * PATIENCE_S)


def run_history(seed, history):
    async def scenario(world):
        faults, random = Faults(world), Stream(seed, "history")
        await world.start()
        async with world.client() as client:
            await open_two(client)
        await trio.sleep(ELECTION_TIMEOUT_S)
        victim, *others = random.shuffled(world.node_ids)
        aware, unaware = others[: len(others) // 2], others[len(others) // 2 :]
        paid = await lose_payments(world, faults, random, victim, unaware)
        await history(world, faults, random, victim, aware, unaware)
        await faults.end_all()
        await wait_voting(world, victim)
        async with world.client() as client:
            assert await client.balance("b") == BalanceFound(paid)
        await judge(world, faults)

    run(World(Settings(seed=seed, nodes=5 if seed % 3 == 2 else 3)), scenario)


@pytest.mark.parametrize("seed", [SEEDS[0], *marked(pytest.mark.seeds, SEEDS[1:])])
def test_older_copy_that_has_met_a_peer_that_knows_better_elects_no_leader(seed):
    async def history(world, faults, random, victim, aware, unaware):
        if seed % 2 == 0:  # The refusal then answers a later attempt, and not the first one.
            faults.partition(victim)
        await world.start(victim)
        await trio.sleep(random.pick([3, 5]))
        faults.heal()
        await trio.sleep(3)
        await faults.kill(*aware)
        for node_id in random.shuffled([victim, *unaware]):
            await faults.kill(node_id)
            await world.start(node_id)
            await trio.sleep(random.pick(PAUSES_S))
        terms = [node.replica.raft.term for node in world.running()]
        await trio.sleep(4 * ELECTION_TIMEOUT_S)
        assert world.leaders() == []
        assert max(node.replica.raft.term for node in world.running()) == max(terms), "it has granted a pre-vote"

    run_history(seed, history)


async def lead_without_knowing(world, unaware):
    """Start the nodes that do not know the later starts, and make one of them the leader."""
    await world.start(*unaware)
    await world.wait_until(lambda: all(node.has_caught_up for node in world.running()))
    if await world.wait_leader() != unaware[0]:
        async with world.client() as operator:
            await operator.bank.cluster.transfer_leader(unaware[0])
    assert await world.wait_leader() == unaware[0]


@pytest.mark.parametrize("seed", [SEEDS[0], *marked(pytest.mark.seeds, SEEDS[1:])])
def test_older_copy_is_refilled_while_all_run_although_it_catches_up_before_the_refusal_arrives(seed):
    async def history(world, faults, random, victim, aware, unaware):
        await lead_without_knowing(world, unaware)
        faults.delay(aware, victim, by_s=SLOW_S)
        await world.start(victim)
        first = world.node(victim)
        await world.wait_until(lambda: world.hosts[victim].node not in (None, first))
        assert (first.has_caught_up, world.node(victim).copied) == (True, True)

    run_history(seed, history)


@pytest.mark.seeds
@pytest.mark.parametrize("seed", SEEDS)
def test_older_copy_that_has_caught_up_has_all_payments_raises_the_alarm_and_is_refilled_by_a_restart(seed):
    async def history(world, faults, random, victim, aware, unaware):
        await lead_without_knowing(world, unaware)
        faults.partition(victim, aware)
        await world.start(victim)
        node = world.node(victim)
        await trio.sleep(3 + random.pick(PAUSES_S))
        faults.heal()
        await world.wait_until(lambda: node.copy_guard.alarms.keys() == set(aware))
        assert node.replica.ledger.digest == world.node(unaware[0]).replica.ledger.digest
        assert "in that case, restart this node" in node.copy_guard.shortage.text
        await faults.kill(victim)
        await world.start(victim)
        await world.wait_until(lambda: world.hosts[victim].node and world.node(victim).copied)

    run_history(seed, history)


@pytest.mark.faults
async def test_refilled_copy_believes_a_second_peer_that_has_met_a_still_later_start(cluster, faults):
    """That peer checks the start only when the refill ends, and the node has caught up by then."""
    leader, (victim, other) = await cluster.wait_leader(), cluster.followers()
    start = cluster.node(victim).hello().start
    await faults.kill(victim)
    for peer, boots in ((leader, 5), (other, 9)):
        cluster.node(peer).book.known_peers.record_start(victim, attrs.evolve(start, boots=boots, nonce=7))
    await trio.sleep(ELECTION_TIMEOUT_S)
    await faults.kill(other)
    await cluster.start(victim)
    await trio.sleep(ELECTION_TIMEOUT_S)
    assert (cluster.node(victim).copied, cluster.node(victim).starts.boots) == (True, 6)
    faults.delay(other, victim, by_s=SLOW_S)
    await cluster.start(other)
    await cluster.wait_until(lambda: cluster.hosts[victim].node and cluster.node(victim).starts.boots > 9)
    await wait_voting(cluster, victim)
