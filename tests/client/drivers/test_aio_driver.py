"""What the driver writes without its writer: many reads, and the calls of a server, which finds out that some of its
clients have vanished while it passes on answers to others.
"""

import os
from functools import partial

import pytest
import trio
import trio.testing

from bankd.client import BankClient
from bankd.client.core.batches import result_of
from bankd.client.core.calls import get_balance, transfer_row
from bankd.client.core.coalescer import BURST_CALLERS_MIN
from bankd.client.drivers.aio_driver import EARLY_READS, AioDriver
from bankd.client.drivers.loop_adapters import SocketTransport
from bankd.client.toolkit.options import ClientOptions
from bankd.types import LINEARIZABLE
from tests.client.fake_server import FakeServer, NeverAnswer, Refuse
from tests.client.table import leader_is

FAR_S = 60


class Server:
    """Its calls are made by `driver`. `vanished` are those whose callers have gone."""

    def __init__(self, address):
        self.driver = AioDriver(ClientOptions(address), together=self._together)
        self.vanished = []

    def _together(self, work):
        work()
        vanished, self.vanished = self.vanished, []
        if vanished:
            self.driver.cancel(vanished)

    async def start_unanswered_read(self, node):
        node.script(NeverAnswer())
        read = self.driver.submit(get_balance("a", LINEARIZABLE), FAR_S)
        self.driver.flush()
        while not node.requests:  # noqa: ASYNC110  # it runs in threads
            await trio.sleep(0.001)
        return read

    def submit_invalid_transfer(self):
        """Its caller gets the answer when the others are sent."""
        self.driver.submit_row(transfer_row("a", "a", 1, "invalid"), FAR_S)


@pytest.mark.parametrize("room_bytes", [0, 4])
async def test_cancelled_call_does_not_end_up_inside_another_one(server, monkeypatch, room_bytes):
    def send_now(transport, data):
        return os.write(transport._socket.fileno(), data[:room_bytes]) if room_bytes else 0

    monkeypatch.setattr(SocketTransport, "send_now", send_now)
    ours = Server(server.address)
    async with ours.driver:
        read = await ours.start_unanswered_read(server)
        await trio.testing.wait_all_tasks_blocked()
        row = transfer_row("a", "b", 1, "valid")
        ours.driver.submit_row(row, FAR_S)
        ours.submit_invalid_transfer()
        ours.vanished = [read]
        with trio.fail_after(FAR_S / 10):
            await ours.driver.wait(row)
            await ours.driver.run(get_balance("a", LINEARIZABLE), FAR_S)  # behind the cancellation
    assert result_of(row).tx_id == "valid"
    assert (server.connections, len(server.cancelled)) == (1, 1)


async def test_connection_that_ends_with_a_cancelled_call_does_not_disturb_the_others(server):
    with FakeServer(server.bank, node_id="n2") as leader:
        ours = Server(server.address)
        async with ours.driver:
            read = await ours.start_unanswered_read(server)
            server.script(Refuse(leader_is("n2", leader.address)))
            await ours.driver.run(get_balance("a", LINEARIZABLE), FAR_S)
            ours.submit_invalid_transfer()
            ours.vanished = [read]
            ours.driver.flush()
            assert (await ours.driver.run(get_balance("a", LINEARIZABLE), FAR_S)).balance == 1000
        assert leader.connections == 1


@pytest.mark.parametrize(("room_bytes", "writes"), [(10**6, 3), (4, 1)], ids=["room for all", "a full socket"])
async def test_the_first_of_many_reads_leave_before_the_last_ones_are_made(server, monkeypatch, room_bytes, writes):
    sizes, balances = [], []

    def send_now(transport, data):
        sizes.append(len(data))
        return os.write(transport._socket.fileno(), data[:room_bytes])

    async def read():
        balances.append((await client.get_balance("a")).balance)

    async with BankClient(server.address) as client:
        await client.get_balance("a")
        await trio.testing.wait_all_tasks_blocked()
        monkeypatch.setattr(SocketTransport, "send_now", send_now)
        async with trio.open_nursery() as callers:
            for _ in range(1 + 2 * EARLY_READS):
                callers.start_soon(read)
    assert sizes == [sizes[0], *[EARLY_READS * sizes[0]] * 2][:writes]
    assert balances == [1000] * (1 + 2 * EARLY_READS)


async def test_half_of_a_burst_leaves_before_the_rest_has_called_but_only_on_a_connection(server, monkeypatch):
    sizes = []

    def send_now(transport, data):
        sizes.append(data.count(b"burst-"))
        return os.write(transport._socket.fileno(), data)

    async def burst(name):
        async with trio.open_nursery() as callers:
            for number in range(2 * BURST_CALLERS_MIN):
                callers.start_soon(partial(client.transfer, "a", "b", 1, tx_id=f"burst-{name}-{number}"))
        await trio.testing.wait_all_tasks_blocked()

    async with BankClient(server.address) as client:
        await burst("first")
        driver = client._driver
        driver._core.disconnected(driver._core.connections[0], "was cut", driver.now())
        await burst("while it connects")
        monkeypatch.setattr(SocketTransport, "send_now", send_now)
        await burst("connected")
        assert (await client.get_balance("a")).balance == 1000 - 3 * 2 * BURST_CALLERS_MIN
    assert sizes[:2] == [BURST_CALLERS_MIN, BURST_CALLERS_MIN]
