"""Many connections are received in one place.

What they bring joins one turn of the loop, and none of them keeps the others waiting.
"""

import weakref
from errno import ENOSPC

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from bankd.errors import ProtocolError
from bankd.server.node.io.fair_queue import SLICE_S
from bankd.server.node.io.receiver import CLIENT_BYTES, DEFERRED_S_MAX, Reader, Receiver
from bankd.server.node.io.sender import FrameSender
from bankd.server.node.io.transport import TcpPoller, TcpTransport
from bankd.testing.in_process.network import MemoryPoller, make_pair
from bankd.wire import client_codec as codec
from bankd.wire.frames import FRAME_BYTES_MAX, FrameDecoder, FrameKind, encode_frame
from bankd.wire.methods import Method
from tests.server.node.scenarios import in_world

CLIENTS = 20
PING = encode_frame(FrameKind.PING, Method.NONE, 0)


def create(account):
    return codec.encode_create_account(account, 0, None)


def socket_pair():
    return [TcpTransport(trio.SocketStream(one)) for one in trio.socket.socketpair()]


class Connection:
    """What arrives from the other end, `theirs`, is handled by `work`."""

    def __init__(self, receiver, pair=make_pair, *, caller="web", is_client=True, work=lambda frames: None):
        ours, self.theirs = pair()
        self.sender = FrameSender(ours, bytes_max=10**6, caller=caller)
        self.reader = Reader(receiver, self.sender, FrameDecoder(FRAME_BYTES_MAX), is_client=is_client)
        self.frames = []
        self.error = None
        self._work = work

    async def run(self):
        try:
            async with self.sender.transport, self.theirs:
                await self.reader.run(self._take)
        except (ProtocolError, OSError, trio.BrokenResourceError) as error:
            self.error = error

    def _take(self, frames):
        self.frames += frames
        self._work(frames)


@pytest.mark.slow
@in_world()
async def test_calls_that_arrive_together_on_many_connections_make_one_entry_of_the_log(world):
    await world.start()
    leader = await world.wait_leader()
    callers = [await world.dial(leader) for _ in range(CLIENTS)]
    await callers[0].call(Method.CREATE_ACCOUNT, create("first"))
    before = world.node(leader).replica.raft.last_index
    for number, caller in enumerate(callers):
        assert caller.stream.send_now(encode_frame(FrameKind.REQUEST, Method.CREATE_ACCOUNT, 1, create(f"a{number}")))
    for caller in callers:
        assert (await caller.receive()).kind is FrameKind.RESPONSE
    assert world.node(leader).replica.raft.last_index == before + 1


@pytest.mark.parametrize(("make_poller", "pair"), [(TcpPoller, socket_pair), (MemoryPoller, make_pair)])
async def test_connection_ends_alone_and_its_place_is_free_for_the_next(nursery, make_poller, pair):
    """A descriptor is used again as soon as it is closed. What is paused is not reported, and its end neither."""
    receiver = Receiver(make_poller(), submit=None)
    nursery.start_soon(receiver.run)
    connections = [Connection(receiver, pair) for _ in range(3)]
    for connection in connections:
        nursery.start_soon(connection.run)
    await wait_all_tasks_blocked()
    broken, left, neighbour = connections
    await broken.theirs.send_all(b"\xff" * 100)
    await left.theirs.aclose()
    await wait_all_tasks_blocked()
    assert isinstance(broken.error, ProtocolError)
    assert (left.error, left.reader.ended, neighbour.sender.closed) == (None, True, False)
    newcomer = Connection(receiver, pair)
    nursery.start_soon(newcomer.run)
    await wait_all_tasks_blocked()
    neighbour.reader.pause()
    for connection in (neighbour, newcomer):
        await connection.theirs.send_all(PING)
    await wait_all_tasks_blocked()
    assert [len(connection.frames) for connection in (neighbour, newcomer)] == [0, 1]
    neighbour.reader.resume()
    await wait_all_tasks_blocked()
    assert len(neighbour.frames) == 1


@pytest.mark.parametrize(("make_poller", "pair"), [(TcpPoller, socket_pair), (MemoryPoller, make_pair)])
@pytest.mark.parametrize("cause", ["a node", "the time", "no more deferring"])
async def test_deferred_client_is_read_with_a_node_or_soon(mock_clock, nursery, make_poller, pair, cause):
    receiver = Receiver(make_poller(), submit=None)
    receiver.defer_clients(True)
    client, node = Connection(receiver, pair), Connection(receiver, pair, is_client=False)
    for task in (receiver.run, client.run, node.run):
        nursery.start_soon(task)
    await client.theirs.send_all(PING)
    await wait_all_tasks_blocked()
    assert client.frames == []
    if cause == "a node":
        await node.theirs.send_all(PING)
    elif cause == "the time":
        mock_clock.jump(DEFERRED_S_MAX)
    else:
        receiver.defer_clients(False)
    await wait_all_tasks_blocked()
    assert len(client.frames) == 1


class FullPoller(MemoryPoller):
    is_full = False

    def add(self, transport, receive, *, is_urgent):
        if self.is_full:
            raise OSError(ENOSPC, "no more can be watched")
        super().add(transport, receive, is_urgent=is_urgent)


async def test_connection_that_cannot_be_watched_again_ends_alone(nursery):
    poller = FullPoller()
    receiver = Receiver(poller, submit=None)
    connection = Connection(receiver)
    for task in (receiver.run, connection.run):
        nursery.start_soon(task)
    await wait_all_tasks_blocked()
    connection.reader.pause()
    poller.is_full = True
    connection.reader.post(connection.reader.resume)
    await wait_all_tasks_blocked()
    assert connection.error.errno == ENOSPC


async def test_node_is_read_before_clients_whose_calls_take_too_long(mock_clock, nursery):  # X05
    """Each call takes a whole slice."""
    order = []

    def note(name, takes_s):
        def work(frames):
            order.append(name)
            mock_clock.jump(takes_s)

        return work

    receiver = Receiver(MemoryPoller(), submit=None)
    clients = [Connection(receiver, work=note("client", SLICE_S)) for _ in range(CLIENTS)]
    other = Connection(receiver, caller="other", work=note("other", SLICE_S))
    node = Connection(receiver, is_client=False, work=note("node", 0))
    for connection in (*clients, other, node):
        nursery.start_soon(connection.run)
        assert connection.theirs.send_now(PING)
    await wait_all_tasks_blocked()
    nursery.start_soon(receiver.run)
    await wait_all_tasks_blocked()
    assert order.index("node") <= 1
    assert order.index("other") < 5, "however many connections the first caller has"
    assert len(order) == CLIENTS + 2


async def test_client_brings_little_at_a_time_unless_it_is_one_large_frame(nursery):  # B1
    receiver = Receiver(MemoryPoller(), submit=None)
    small, large = Connection(receiver), Connection(receiver)
    for connection in (small, large):
        nursery.start_soon(connection.run)
    assert small.theirs.send_now(PING * 2000) > 2 * CLIENT_BYTES
    await large.theirs.send_all(encode_frame(FrameKind.REQUEST, Method.SUBMIT_TRANSFERS, 1, bytes(3 * CLIENT_BYTES)))
    sizes = []
    small._work = lambda frames: sizes.append(len(frames))
    large._work = lambda frames: sizes.append(len(frames))
    await wait_all_tasks_blocked()
    nursery.start_soon(receiver.run)
    await wait_all_tasks_blocked()
    assert max(sizes) <= CLIENT_BYTES // len(PING) + 1
    assert len(large.frames) == 1


async def test_connection_that_has_ended_is_freed_without_the_garbage_collector():  # B1
    """It may hold megabytes, and the collector runs rarely."""
    connection = Connection(Receiver(MemoryPoller(), submit=None))
    connection.sender.close()
    await connection.run()
    freed = weakref.ref(connection)
    del connection
    assert freed() is None
