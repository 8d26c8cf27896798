"""Nodes that are killed, suspended or busy, or whose clocks are wrong."""

import pytest
import trio

from bankd.simulator.history.records import BalanceFound, Moved
from bankd.testing.in_process.world import ELECTION_TIMEOUT_S
from bankd.types import LINEARIZABLE, NodeId
from bankd.wire import client_codec as codec
from bankd.wire.frames import FrameKind
from bankd.wire.methods import Method
from tests.faults.in_process.harness.client import open_two

STOPPED = pytest.mark.parametrize("stop", ["freeze", "keep_busy"])


@pytest.mark.faults
@STOPPED
async def test_leader_that_stops_for_less_than_a_timeout_continues_to_lead(cluster, faults, client, stop):  # P02, P05
    await open_two(client)
    leader = await cluster.wait_leader()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(client.move, "a", "b", 7)
        getattr(faults, stop)(leader)
        await trio.sleep(0.4 * ELECTION_TIMEOUT_S)
        await faults.thaw()
    assert await client.balance("b") == BalanceFound(7)
    assert cluster.leaders() == [leader]


@pytest.mark.faults
@STOPPED
async def test_leader_that_stops_for_long_is_replaced_and_answers_nothing_stale_afterwards(
    cluster, faults, client, stop
):  # P02, P05, R1
    await open_two(client)
    leader = await cluster.wait_leader()
    caller = await cluster.dial(leader)
    getattr(faults, stop)(leader)
    assert isinstance(await client.move("a", "b", 7, timeout_s=10.0), Moved), "another one leads"
    await trio.sleep(ELECTION_TIMEOUT_S)
    await caller.send(Method.GET_BALANCE, codec.encode_get_balance("b", LINEARIZABLE), deadline_ms=500)
    await trio.sleep(0.1)
    await faults.thaw()
    frame = await caller.receive()
    assert frame.kind is FrameKind.ERROR or codec.decode_get_balance(frame.body)[0] == 7


@pytest.mark.parametrize("restarts", [False, True])
# P01, V1.
@pytest.mark.faults
async def test_leader_that_is_killed_is_replaced_within_half_an_election_timeout(cluster, faults, client, restarts):
    await open_two(client)
    leader, began_s = await cluster.wait_leader(), trio.current_time()
    await faults.kill(leader)
    if restarts:
        await cluster.start(leader)
    assert isinstance(await client.move("a", "b", 7), Moved)
    assert trio.current_time() - began_s < ELECTION_TIMEOUT_S / 2


@pytest.mark.faults
async def test_only_the_end_of_its_process_costs_a_leader_its_office(cluster, faults, client):  # P02, P05, N07, N12
    """Under load: pauses, connections that break or are replaced, a follower that reads nothing, a firewall."""
    await open_two(client)
    leader, follower = await cluster.wait_leader(), cluster.followers()[0]
    term = cluster.node(leader).replica.raft.term

    async def pay():
        while True:
            await client.move("a", "b", 1)
            await trio.sleep(0.02)

    async def stop(how):
        how(leader)
        await trio.sleep(0.4 * ELECTION_TIMEOUT_S)
        await faults.thaw()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(pay)
        for _ in range(2):
            await trio.sleep(1.1)  # a link that lasted dials again at once
            faults.drop(leader)
            await stop(faults.freeze)
            faults.drop(leader)
            await stop(faults.keep_busy)
            for node in cluster.running():
                for link in node.links.values():
                    link.reconnect()  # as for new keys of TLS
        faults.stall(leader, follower)
        await trio.sleep(2 * ELECTION_TIMEOUT_S)
        faults.unstall()
        cluster.network.wall_off(leader, follower)
        faults.drop(leader, follower)
        await trio.sleep(2 * ELECTION_TIMEOUT_S)
        cluster.network.tear_down_wall(leader, follower)
        nursery.cancel_scope.cancel()
    assert cluster.leaders() == [leader]
    assert cluster.node(leader).replica.raft.term == term


@pytest.mark.faults
async def test_rolling_restart_costs_one_election_by_which_leadership_is_transferred(cluster, client):  # P03
    await open_two(client)
    leader = await cluster.wait_leader()
    term = cluster.node(leader).replica.raft.term
    for node_id in [leader, *cluster.followers()]:
        transfers = cluster.leaders() == [node_id]
        await cluster.hosts[node_id].shut_down()
        await trio.sleep(ELECTION_TIMEOUT_S)
        term += transfers
        assert cluster.node(await cluster.wait_leader()).replica.raft.term == term
        await cluster.start(node_id)
        await trio.sleep(ELECTION_TIMEOUT_S)


@pytest.mark.faults
async def test_wall_clocks_that_jump_change_neither_order_nor_leader(cluster, client):  # P04
    await open_two(client)
    leader = await cluster.wait_leader()
    times_ns = []
    for jump_s in (0, 3600, -7200, 86_400, -86_400, 0):
        cluster.hosts[leader].wall_offset_ns = jump_s * 1_000_000_000
        tx_id = client.bank.make_tx_id()
        await client.move("a", "b", 1, tx_id=tx_id)
        times_ns.append((await client.bank.get_transfer_status(tx_id)).time_ns)
        await trio.sleep(ELECTION_TIMEOUT_S / 2)
    assert times_ns == sorted(set(times_ns))
    assert cluster.leaders() == [leader]


@pytest.mark.world(clock_rates={NodeId("n1"): 2.0, NodeId("n2"): 0.5})
# P04.
@pytest.mark.faults
async def test_clocks_of_different_rates_cost_neither_leadership_nor_truth(cluster, faults, client, another_client):
    await open_two(client)
    for node_id in cluster.node_ids:  # each leads for a while, as far as it can
        await cluster.node(await cluster.wait_leader()).transfer_leadership(ELECTION_TIMEOUT_S)
        leader = await cluster.wait_leader()
        term = cluster.node(leader).replica.raft.term
        for _ in range(20):
            await client.move("a", "b", 1)
            await another_client.balance("b")
        assert cluster.node(leader).replica.raft.term == term, f"{leader} was deposed without a fault"
        faults.partition(node_id)
        await trio.sleep(2 * ELECTION_TIMEOUT_S)
        faults.heal()


async def test_node_killed_at_any_step_of_a_transfer_leaves_all_or_nothing(cluster, faults, client):  # P01, P06
    await open_two(client)
    for steps in range(0, 40, 3):
        leader = await cluster.wait_leader()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(client.move, "a", "b", 1)
            for _ in range(steps):
                await trio.lowlevel.checkpoint()
                await trio.sleep(0.0001)
            await faults.kill(leader)
        await cluster.start(leader)


@pytest.mark.faults
async def test_call_cancelled_at_any_step_spoils_nothing_for_the_next(cluster, client):  # P06
    await open_two(client)
    for steps in range(60):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(client.move, "a", "b", 1)
            for _ in range(steps):
                await trio.sleep(0.0001)
            nursery.cancel_scope.cancel()
        assert isinstance(await client.balance("b"), BalanceFound)
    assert cluster.network.dials_by("c1") <= 4


@pytest.mark.faults
async def test_idle_nodes_wake_for_few_ticks(cluster):
    """A leader wakes for its heartbeats, and the others a few times in a second, for pings."""
    leader = await cluster.wait_leader()
    nodes = [cluster.node(node_id) for node_id in cluster.node_ids]
    before = [sum(node.counters.event_loop_delay.counts) for node in nodes]
    await trio.sleep(10.0)
    wakes = {
        node.identity.node_id: sum(node.counters.event_loop_delay.counts) - count
        for node, count in zip(nodes, before, strict=True)
    }
    assert wakes.pop(leader) <= 101
    assert max(wakes.values()) <= 30
