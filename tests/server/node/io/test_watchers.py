"""However many clients wait for changes, a node has room for others, and every watch gets its changes."""

from contextlib import AsyncExitStack, aclosing

import pytest
import trio

from bankd.client import TransferRequest
from bankd.core.ledger.queries import ListChanges
from bankd.server.process.descriptors import connection_limits
from bankd.types import LINEARIZABLE, MEMO_BYTES_MAX
from bankd.wire import client_codec as codec
from bankd.wire.frames import FrameKind, encode_frame
from bankd.wire.methods import Method
from bankd.wire.refusal_codec import decode_refusal
from tests.faults.in_process.harness.client import open_two
from tests.server.node.scenarios import in_world
from tests.server.node.tasks.helpers import ended, served

OPEN_FILES_MAX = 128
PLACES = connection_limits(OPEN_FILES_MAX, peers=0).clients


async def start_bank(world):
    """Start a node with few places, and return it with two accounts."""
    world.hosts["n1"].open_files_max = OPEN_FILES_MAX
    await world.start()
    await world.wait_leader()
    async with world.client() as client:
        await open_two(client)
    await world.pause()
    return world.node("n1")


async def poll(node, caller, limit=100):
    body = codec.encode_list_changes(
        ListChanges(None, None, limit), LINEARIZABLE, str(node.replica.ledger.applied_index), 30_000
    )
    return await caller.send(Method.LIST_CHANGES, body)


async def collect(bank, after, amounts):
    async with aclosing(bank.watch("b", after=after)) as changes:
        async for change in changes:
            amounts.append(change.transfer.amount)


@in_world(nodes=1)
async def test_newest_watcher_makes_room_and_an_idle_payer_stays(world):
    node = await start_bank(world)
    payer = await world.dial("n1")
    watchers = [await world.dial("n1") for _ in range(PLACES - 1)]
    for watcher in (*watchers, watchers[-1]):  # The newest has two watches, so the one before it must go.
        await poll(node, watcher)
    await world.pause()
    assert await served(await world.dial("n1"))
    refusal = decode_refusal((await watchers[-2].receive()).body)
    assert (refusal.reason, refusal.retry_after_ms > 0) == ("TOO_MANY_CONNECTIONS", True)
    assert [watcher for watcher in watchers if await ended(watcher)] == [watchers[-2]]
    assert await served(payer)


@in_world(nodes=1)
async def test_watchers_within_their_share_stay_and_an_idle_client_makes_room(world):
    node = await start_bank(world)
    clients = [await world.dial("n1") for _ in range(PLACES)]
    for watcher in clients[: PLACES * 3 // 4]:
        await poll(node, watcher)
    await world.pause()
    assert await served(await world.dial("n1"))
    assert [client for client in clients if await ended(client)] == [clients[PLACES * 3 // 4]]


@pytest.mark.slow
@in_world(nodes=1)
async def test_more_watching_clients_than_places_get_every_change_and_do_not_spin(world, monkeypatch):
    node = await start_bank(world)
    surplus, seconds = 5, 6
    after, seen = node.replica.ledger.applied_index, [[] for _ in range(PLACES + surplus)]
    async with AsyncExitStack() as opened, trio.open_nursery() as nursery:
        for amounts in seen:
            client = await opened.enter_async_context(world.client())
            nursery.start_soon(collect, client.bank, after, amounts)
            await trio.sleep(0.05)
        added, add = [], node.connections.add
        monkeypatch.setattr(node.connections, "add", lambda connection: added.append(add(connection)))
        for amount in range(1, seconds + 1):
            async with world.client() as payer:
                await payer.bank.transfer("a", "b", amount, timeout_s=0.4)
            await trio.sleep(1)
        nursery.cancel_scope.cancel()
    assert seen == [list(range(1, seconds + 1))] * len(seen)
    assert len(added) < 4 * surplus * seconds, "each comes back about twice a second"


@in_world(nodes=1, max_in_flight=9)
async def test_polls_take_no_slots_of_reads_and_a_cancelled_poll_frees_its_own(world):
    node = await start_bank(world)
    caller = await world.dial("n1")
    call_ids = [await poll(node, caller) for _ in range(9)]
    refused = await caller.receive()
    assert (refused.call_id, decode_refusal(refused.body).reason) == (call_ids[-1], "OVERLOADED")
    assert await served(caller)
    await caller.stream.send_all(encode_frame(FrameKind.CANCEL, Method.NONE, call_ids[0]))
    with trio.fail_after(1):
        assert (await caller.receive()).call_id == call_ids[0]
    assert node._change_waits.count == len(call_ids) - 2


@pytest.mark.slow
@in_world(nodes=1, max_in_flight=9)
async def test_watches_beyond_the_slots_for_polls_go_on_when_others_end(world):
    node = await start_bank(world)
    after, amounts = node.replica.ledger.applied_index, []
    other = await world.dial("n1")
    for _ in range(8):
        await poll(node, other)
    async with world.client() as client, trio.open_nursery() as nursery:
        for _ in range(3):
            nursery.start_soon(collect, client.bank, after, amounts)
        await trio.sleep(1)
        await client.bank.transfer("a", "b", 7)
        await world.wait_until(lambda: amounts == [7] * 3)
        nursery.cancel_scope.cancel()


@pytest.mark.slow
@in_world(nodes=1)
async def test_polls_whose_pages_would_overflow_their_connection_are_refused(world):
    node = await start_bank(world)
    caller, polls = await world.dial("n1"), 40
    for _ in range(polls):
        await poll(node, caller, limit=1000)
    async with world.client() as client:
        await client.bank.transfer_many([TransferRequest("a", "b", 1, memo="m" * MEMO_BYTES_MAX)] * 1000)
    await trio.sleep(1)
    kinds = {(await caller.receive()).kind for _ in range(polls)}
    assert kinds == {FrameKind.RESPONSE, FrameKind.ERROR}
    assert await served(caller)
