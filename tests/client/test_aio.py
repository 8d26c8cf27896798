"""What only the async client can do: many calls at a time, cancelled ones, and being closed during one."""

from threading import Event

import anyio
import anyio.lowlevel
import pytest

from bankd.errors import OutcomeUnknown, Unavailable
from tests.client.every_client import async_client
from tests.client.fake_server import FakeServer, Hang, Hold, NeverAnswer, Refuse
from tests.client.table import leader_is


async def cancel_unanswered_read(client, server):
    """Cancel it once the server has the request: an earlier one would leave the script to the next call."""
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(client.get_balance, "a")
        while not server.requests:  # noqa: ASYNC110  # the server runs in threads
            await anyio.sleep(0.001)
        tasks.cancel_scope.cancel()


@async_client
async def test_transfers_of_many_tasks_share_one_connection_and_requests(client, server):
    results = []

    async def pay():
        for _ in range(5):
            results.append(await client.transfer("a", "b", 1))

    async with anyio.create_task_group() as tasks:
        for _ in range(40):
            tasks.start_soon(pay)
    assert len({result.tx_id for result in results}) == 200
    assert (await client.get_balance("b")).balance == 200
    assert server.connections == 1
    assert len(server.batch_rows) < 100
    assert sum(server.batch_rows) == 200


@async_client
async def test_cancelled_call_is_cancelled_on_the_server_and_others_are_answered(client, server):
    server.script(NeverAnswer())
    await cancel_unanswered_read(client, server)
    assert (await client.get_balance("a")).balance == 1000
    assert len(server.cancelled) == 1
    assert server.connections == 1


@async_client
async def test_late_answer_is_dropped(client, server):  # C09
    release = Event()
    server.script(Hold(release))
    await cancel_unanswered_read(client, server)
    release.set()
    for _ in range(20):
        assert (await client.get_balance("b")).balance == 0


@async_client
async def test_closing_ends_waiting_calls(client, server):
    ended = []

    async def pay():
        try:
            await client.transfer("a", "b", 1)
        except OutcomeUnknown as error:
            ended.append(type(error))

    server.script(Hang())
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(pay)
        while not server.requests:
            await anyio.lowlevel.checkpoint()
        await client.aclose()
    assert ended == [OutcomeUnknown]
    await anyio.lowlevel.checkpoint()  # the body of `async with` is not cancelled
    with pytest.raises(Unavailable, match="closed"):
        await client.get_balance("a")
    await client.aclose()


@async_client
async def test_client_that_was_not_opened_says_so(connect):
    with pytest.raises(RuntimeError, match="async with"):
        await connect().get_balance("a")


@async_client
async def test_answer_that_names_another_leader_opens_a_connection_while_a_call_waits(client, server):
    with FakeServer(server.bank, node_id="n2") as leader:
        server.script(NeverAnswer(), Refuse(leader_is("n2", leader.address)))
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(client.get_balance, "a")
            while not server.requests:  # noqa: ASYNC110  # The server runs in threads.
                await anyio.sleep(0.001)
            assert (await client.get_balance("a")).balance == 1000
            tasks.cancel_scope.cancel()
        assert leader.connections == 1
