"""What clients may rely on, whatever happens to their calls on the way; and what they cannot do to a cluster."""

from contextlib import aclosing
from functools import partial

import pytest
import trio

from bankd.base.config.settings import LimitsSection
from bankd.simulator.history.records import BalanceFound, Moved
from bankd.testing.in_process.world import ELECTION_TIMEOUT_S
from bankd.types import LINEARIZABLE, AtLeast, Bounded, Stale
from tests.faults.in_process.harness.client import OK, open_two

BURST = 100
TIGHT = LimitsSection(max_in_flight=20, drain_timeout_s=5.0)


@pytest.mark.faults
async def test_answer_that_is_lost_is_had_from_another_node_and_the_money_moves_once(cluster, faults, client):  # C01
    await open_two(client)
    for _ in range(5):
        leader = await cluster.wait_leader()
        faults.partition_one_way(leader, "c1")  # the call arrives, its answer does not
        assert isinstance(await client.move("a", "b", 1, timeout_s=15.0), Moved)
        faults.heal()
    assert await client.balance("b") == BalanceFound(5)


@pytest.mark.slow
async def test_one_intent_has_one_id_through_drops_and_new_leaders(cluster, faults, client):  # C02
    """The verdict compares the ids in the log with those that were sent."""
    await open_two(client)
    async with trio.open_nursery() as nursery:
        for amount in range(1, 61):
            nursery.start_soon(client.move, "a", "b", amount)
        for _ in range(3):
            await trio.sleep(0.01)
            faults.drop("c1", cluster.node_ids)
            await faults.kill(leader := await cluster.wait_leader())
            await cluster.start(leader)


@pytest.mark.faults
async def test_account_is_never_overdrawn_by_concurrent_transfers(cluster, faults, client, another_client):  # C08
    await open_two(client, balance=100)
    for _ in range(4):
        async with trio.open_nursery() as nursery:
            for one in (client, another_client):
                for _ in range(4):
                    nursery.start_soon(one.move, "a", "b", 30)
                    nursery.start_soon(one.move_many, [("a", "b", 20), ("a", "b", 20)])
            await faults.kill(leader := await cluster.wait_leader())
            await cluster.start(leader)
        left = await client.balance("a", timeout_s=10.0)
        assert isinstance(left, BalanceFound)
        assert 0 <= left.balance <= 100
        if left.balance < 100:
            await client.move("b", "a", 100 - left.balance)


@pytest.mark.faults
async def test_history_goes_on_at_another_node_with_the_same_transfers(cluster, client):
    """Also if the other node answers stale reads, and others pay meanwhile."""
    await open_two(client, balance=100)
    for _ in range(7):
        await client.move("a", "b", 1)
    bank, token, balances = client.bank, "", []
    for number in range(4):
        page = await bank.list_transfers("b", limit=2, page_token=token, read=LINEARIZABLE if not token else Stale())
        balances += [transfer.balance for transfer in page.transfers]
        token = page.next_page_token
        await client.move("a", "b", 50 + number)
        leader = await cluster.wait_leader()
        await cluster.node(leader).transfer_leadership(ELECTION_TIMEOUT_S, cluster.followers()[0])
    assert (balances, token) == ([*range(1, 8)], "")


@pytest.mark.faults
@pytest.mark.parametrize("newest_first", [False, True])
async def test_a_page_token_of_another_bank_ends_no_node(cluster, client, newest_first):
    """It may count more transfers than this bank has. The client would ask one node after the other."""
    await open_two(client)
    for amount in (1, 2, 3):
        await client.move("a", "b", amount)
    first = await client.bank.list_transfers(limit=1, newest_first=newest_first)
    index, _rows, _row, checksum = first.next_page_token.split(".")
    for row, found in ((0, [[1, 2, 3], []]), (10**18 - 1, [[], [3, 2, 1]])):
        token = f"{index}.{10**18 - 1}.{row}.{checksum}"
        page = await client.bank.list_transfers(page_token=token, newest_first=newest_first)
        assert [transfer.amount for transfer in page.transfers] == found[newest_first]


@pytest.mark.faults
@pytest.mark.world(limits=TIGHT)
async def test_overload_is_refused_or_answered_and_passes(cluster, faults, client, another_client):  # X05
    await open_two(client)
    leader = await cluster.wait_leader()
    for node_id in cluster.node_ids:
        faults.slow_disk(node_id, by_s=0.02)
    async with trio.open_nursery() as nursery:
        for number in range(BURST):
            nursery.start_soon(client.open, f"x{number}")
            nursery.start_soon(another_client.balance, "a")
        for _ in range(20):
            await trio.sleep(0.02)
            assert cluster.node(leader).replica.waiting_calls <= 2 * TIGHT.max_in_flight, "reads and writes, each"
    assert isinstance(await client.move("a", "b", 1), Moved)
    assert cluster.leaders() == [leader]


@pytest.mark.faults
async def test_client_that_cannot_reach_the_leader_is_served_by_another_node_and_not_sent_in_circles(
    cluster, faults, client
):  # X07
    await open_two(client)
    faults.partition("c1", await cluster.wait_leader())
    before = cluster.network.dials_by("c1")
    for _ in range(20):
        done = await client.move("a", "b", 1, timeout_s=10.0)
        assert isinstance(done, Moved)
        assert done.statuses == OK
    assert cluster.network.dials_by("c1") - before <= 12, "the circles of a client are bounded"


@pytest.mark.faults
@pytest.mark.world(snapshot_every=10)
async def test_a_watch_misses_and_repeats_nothing_through_failovers_partitions_and_compaction(cluster, faults, client):
    """Also one that begins again at the last position that it has seen, and one that was away for long."""
    await open_two(client)
    seen, again, errors = [], [], []

    async def watch(found, last=None, **options):
        async with aclosing(client.bank.watch(**options)) as changes:
            async for change in changes:
                found.append(change)
                if last is not None and len(found) == last:
                    return

    async with trio.open_nursery() as nursery:
        nursery.start_soon(partial(watch, seen, after=0, on_error=errors.append))
        await watch(again, 2, after="0")
        for number in range(2):
            for _ in range(12):
                await client.move("a", "b", 1)
            await client.open(f"x{number}")
            await watch(again, len(again) + 7, after=again[-1].position)
            await faults.kill(leader := await cluster.wait_leader())
            if number % 2:
                await client.move("a", "b", 1, timeout_s=10.0)
            await cluster.start(leader)
            faults.partition("c1", await cluster.wait_leader())
            await client.move("b", "a", 1, timeout_s=10.0)
            faults.heal()
        everything = (await client.bank.list_changes(after=0, limit=1000)).changes
        await cluster.wait_until(lambda: len(seen) == len(everything))
        await watch(again, len(seen), after=again[-1].position)
        nursery.cancel_scope.cancel()
    assert tuple(seen) == tuple(again) == everything
    assert len({change.transfer.tx_id for change in seen if change.transfer}) == len(seen) - 4


@pytest.mark.faults
async def test_a_watch_leaves_a_node_that_is_cut_off_from_the_others(cluster, faults, client):
    await open_two(client)
    leader = await cluster.wait_leader()
    found = []

    async def watch():
        async with aclosing(client.bank.watch("b")) as changes:
            async for change in changes:
                found.append(change.transfer.balance)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(watch)
        await trio.sleep(1.0)  # until it waits at the leader
        faults.partition(leader, cluster.followers())
        await client.move("a", "b", 3, timeout_s=30.0)
        await cluster.wait_until(lambda: found, within_s=30.0)
        nursery.cancel_scope.cancel()
    assert found == [3]


@pytest.mark.faults
async def test_a_node_stops_at_once_although_programs_watch_it(cluster, client):
    await open_two(client)
    leader = await cluster.wait_leader()

    async def watch():
        async with aclosing(client.bank.watch()) as changes:
            async for _ in changes:
                pass

    async with trio.open_nursery() as nursery:
        for _ in range(3):
            nursery.start_soon(watch)
        await trio.sleep(1.0)
        began_s = trio.current_time()
        await cluster.hosts[leader].shut_down()
        assert trio.current_time() - began_s < 2 * ELECTION_TIMEOUT_S, "it waits for no answer"
        nursery.cancel_scope.cancel()


@pytest.mark.faults
async def test_followers_and_learners_answer_a_watch_in_every_read_mode(cluster, faults, client):
    """Each is asked by a client that reaches no other node."""
    await open_two(client)
    await cluster.join("n4", cluster.node_ids[0])
    await client.bank.cluster.add_node("n4", learner=True, timeout_s=30.0)
    cluster.took_in("n4")
    for amount, asked in enumerate((cluster.followers()[0], "n4"), 1):
        async with cluster.client(asked) as reader:
            others = [node_id for node_id in cluster.node_ids if node_id != asked]
            faults.partition(f"c{len(cluster.clients)}", others)
            last = await client.move("a", "b", amount)
            index = (await client.bank.list_changes()).index
            for read in (AtLeast(index), LINEARIZABLE, Bounded(5_000), Stale()):
                page = await reader.bank.list_changes("b", after=0, read=read)
                assert page.changes[-1].transfer.amount == amount, f"{read} of {asked} after {last}"
            async with aclosing(reader.bank.watch("b", after=page.position)) as changes:
                await client.move("a", "b", 10 * amount)
                assert (await anext(changes)).transfer.amount == 10 * amount
    await client.bank.cluster.promote("n4", timeout_s=30.0)
