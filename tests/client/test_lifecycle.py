"""Who may open, use and close an async client: any task of one event loop, in one process."""

import asyncio
import signal
import threading

import anyio
import anyio.lowlevel
import attrs
import pytest

from bankd.client import BankClient
from bankd.client.drivers.environment import SYSTEM
from bankd.errors import Unavailable
from tests.client.forked import in_child


async def ask(client):
    return (await client.get_balance("a")).balance


def in_thread(backend, function, client):
    """What it returns, or raises, in an event loop of another thread."""
    told = []

    async def tell():
        try:
            told.append(await function(client))
        except RuntimeError as error:
            told.append(str(error))

    thread = threading.Thread(target=anyio.run, args=(tell,), kwargs={"backend": backend})
    thread.start()
    thread.join()
    return told


# Tasks


def test_exception_of_the_body_is_raised_although_an_outer_scope_is_cancelled(backend, server):
    async def main():
        with anyio.CancelScope() as scope:
            async with BankClient(server.address) as client:
                await ask(client)
                scope.cancel()
                try:
                    await anyio.lowlevel.checkpoint()
                finally:
                    raise ValueError("could not write the receipt")

    with pytest.raises(ValueError, match="receipt"):
        anyio.run(main, backend=backend)


def test_client_answers_while_a_cancelled_task_cleans_up(backend, server):
    async def main():
        with anyio.CancelScope() as scope:
            async with BankClient(server.address) as client:
                scope.cancel()
                with anyio.CancelScope(shield=True):
                    balances.append(await ask(client))

    balances = []
    anyio.run(main, backend=backend)
    assert balances == [1000]


def test_one_task_opens_and_another_one_closes(backend, server):
    async def main():
        client = BankClient(server.address)
        for step in (client.open, lambda: ask(client), client.aclose):  # as a web server's hooks and handlers
            async with anyio.create_task_group() as tasks:
                tasks.start_soon(step)
        with pytest.raises(Unavailable, match="closed"):
            await ask(client)

    anyio.run(main, backend=backend)
    server.wait_unused()


def test_fixture_may_yield_a_client(server):
    """As one of pytest-asyncio, which takes each step of a generator in a task of its own."""

    async def fixture():
        async with BankClient(server.address) as client:
            yield client

    with asyncio.Runner() as runner:
        steps = fixture()

        async def step():
            return await anext(steps, None)

        client = runner.run(step())
        assert client is not None
        assert runner.run(ask(client)) == 1000
        assert runner.run(step()) is None


def test_client_is_opened_once_at_a_time(backend, server):
    async def main():
        client = BankClient(server.address)
        for _ in range(2):
            async with client:
                with pytest.raises(RuntimeError, match="open already"):
                    await client.open()
                assert await ask(client) == 1000

    anyio.run(main, backend=backend)
    assert server.connections == 2


def test_cancelled_opening_leaves_no_task_and_a_client_that_can_be_opened(server):
    async def main():
        client = BankClient(server.address)
        opening = asyncio.create_task(client.open())
        await asyncio.sleep(0)  # it waits for the client's tasks by now
        opening.cancel()
        with pytest.raises(asyncio.CancelledError):
            await opening
        assert asyncio.all_tasks() == {asyncio.current_task()}
        async with client:
            assert await ask(client) == 1000

    asyncio.run(main())


def test_ctrl_c_ends_the_program_and_not_a_task_of_the_client(server):
    async def connect(host, port):
        signal.raise_signal(signal.SIGINT)
        return await SYSTEM.connect(host, port)

    async def main():
        async with BankClient(server.address, environment=attrs.evolve(SYSTEM, connect=connect)) as client:
            await ask(client)

    with pytest.raises(KeyboardInterrupt):
        anyio.run(main, backend="trio")


def test_bug_in_the_client_is_raised_in_the_program(backend):
    async def connect(host, port):
        raise TypeError("a fault")

    async def main():
        async with BankClient(environment=attrs.evolve(SYSTEM, connect=connect)) as client:
            with pytest.raises(Unavailable):
                await ask(client)
            with pytest.raises(RuntimeError, match="has failed"):
                await ask(client)

    with pytest.raises(RuntimeError, match="has failed"):
        anyio.run(main, backend=backend)


# Event loops


def test_client_is_refused_in_a_second_event_loop(backend, server):
    async def main():
        async with BankClient(server.address) as client:
            for other in ("trio", "asyncio"):
                for use in (ask, BankClient.aclose):
                    [error] = in_thread(other, use, client)
                    assert "make one client for each event loop" in str(error)
            assert await ask(client) == 1000

    anyio.run(main, backend=backend)


def test_client_whose_event_loop_has_ended_can_be_opened_in_the_next_one(backend, server):
    client = BankClient(server.address)
    anyio.run(client.open, backend=backend)

    async def main():
        with pytest.raises(RuntimeError, match="not open in this event loop"):
            await ask(client)
        async with client:
            assert await ask(client) == 1000

    anyio.run(main, backend=backend)


# Processes


@pytest.mark.slow
def test_child_of_a_fork_opens_the_client_again_and_leaves_the_parents_alone(backend, server):
    async def reopen(client):
        async with client:
            return await ask(client)

    async def main():
        async with BankClient(server.address) as client:
            await ask(client)
            with pytest.raises(RuntimeError, match="forked"):
                in_child(lambda: ask(client).send(None))
            in_child(lambda: in_thread(backend, BankClient.aclose, client))
            assert await ask(client) == 1000
            assert server.connections == 1
            assert in_child(lambda: in_thread(backend, reopen, client)) == [1000]
            assert await ask(client) == 1000

    anyio.run(main, backend=backend)
    assert server.connections == 2
