"""Connections as the kernel has them: they fill up, fall silent, grow old, and end without a failed call."""

import socket
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, closing, suppress
from functools import partial

import pytest
import trio

from bankd.server.http2 import server, transport
from bankd.server.http2.calls import Method
from bankd.server.http2.connection import Http2Connection
from bankd.server.http2.frames import (
    ACK,
    GOAWAY,
    HEADERS,
    PING,
    PREFACE,
    RST_STREAM,
    encode_frame,
    encode_window_update,
)
from bankd.server.http2.server import GrpcServer
from bankd.server.http2.transport import HANDSHAKE_S_MAX, QUIET_CHECKS_MAX, SILENT_CHECKS_MAX, Transport
from bankd.server.process.selector import READ, make_selector
from tests.server.http2.helpers import GREETING, HOST, read_until, serving
from tests.server.http2.http2_client import ECHO, LATER, Client, message


@pytest.fixture
def client():
    """For its service, and to write and read frames."""
    return Client()


async def test_drain_takes_what_was_sent_answers_it_and_accepts_no_more(client):
    """It is over when the client has closed its side, and so has the last answers."""
    drained = trio.Event()

    async def drain():
        await made.drain()
        drained.set()

    async with serving(client) as (made, stream), trio.open_nursery() as nursery:
        await stream.send_all(GREETING + client.call(1, LATER, b"") + encode_frame(PING, 0, 0, bytes(8)))
        await read_until(stream, client, lambda: client.waiting)
        nursery.start_soon(drain)
        await read_until(stream, client, lambda: any(kind == GOAWAY for kind, _ in client.frames))
        with pytest.raises(OSError):
            await trio.open_tcp_stream(HOST, made.port)
        await stream.send_all(client.call(3, ECHO, b"on its way") + encode_frame(PING, ACK, 0, b"farewell"))
        await read_until(stream, client, lambda: client.answers[3].ended)
        client.waiting[0][0].answer(b"done")
        await read_until(stream, client, lambda: client.answers[1].ended)
        assert await stream.receive_some() == b""
        await trio.testing.wait_all_tasks_blocked()
        assert not drained.is_set()
        await stream.aclose()
        await drained.wait()
    assert client.answers[1].data == message(b"done")


async def test_connection_that_goes_away_ends_when_its_last_call_is_cancelled(client):
    async with serving(client) as (made, stream), trio.open_nursery() as nursery:
        await stream.send_all(GREETING + client.call(1, LATER, b""))
        await read_until(stream, client, lambda: client.waiting)
        nursery.start_soon(made.drain)
        await read_until(stream, client, lambda: any(kind == GOAWAY for kind, _ in client.frames))
        await stream.send_all(encode_frame(PING, ACK, 0, b"farewell"))
        await read_until(stream, client, lambda: [kind for kind, _ in client.frames].count(GOAWAY) == 2)
        await stream.send_all(encode_frame(RST_STREAM, 0, 1, bytes(4)))
        with trio.fail_after(10):
            assert await stream.receive_some() == b""
        await stream.aclose()


async def test_old_connection_ends_without_a_failed_call(client, monkeypatch):
    monkeypatch.setattr(server, "CHECK_INTERVAL_S", 0.01)
    async with serving(client, age_s_max=0.01) as (_, stream):
        await stream.send_all(GREETING)
        await read_until(stream, client, lambda: any(kind == GOAWAY for kind, _ in client.frames))
        await stream.send_all(client.call(1, ECHO, b"hello"))
        await read_until(stream, client, lambda: client.answers[1].ended)


@pytest.mark.slow
async def test_answer_larger_than_the_kernel_takes_reaches_a_slow_reader_whole(client):
    body = bytes(range(256)) * 40_000
    async with serving(client) as (_, stream):
        room = encode_window_update(0, 2**30) + encode_window_update(1, 2**30)
        await stream.send_all(GREETING + client.call(1, LATER, b"") + room + encode_frame(PING, 0, 0, bytes(8)))
        await read_until(stream, client, lambda: any(kind == PING for kind, _ in client.frames))
        client.waiting[0][0].answer(body)
        await trio.testing.wait_all_tasks_blocked()
        await read_until(stream, client, lambda: client.answers[1].ended)
    assert client.answers[1].data == message(body)


@pytest.mark.seeds
async def test_connection_that_holds_most_answers_is_closed_when_all_hold_too_many(client):
    async with (
        serving(client, held_bytes_max=10**6) as (made, stream),
        await trio.open_tcp_stream(HOST, made.port) as other,
    ):
        room = encode_window_update(0, 2**30) + encode_window_update(1, 2**30)
        await other.send_all(GREETING + client.call(1, LATER, b"") + room + encode_frame(PING, 0, 0, bytes(8)))
        while not client.waiting:
            await other.receive_some()
        client.waiting[0][0].answer(bytes(5 * 10**7))  # more than the kernel takes
        received = 0
        with suppress(trio.BrokenResourceError):
            while received < 5 * 10**7 and (data := await other.receive_some()):
                received += len(data)
        assert received < 5 * 10**7
        await stream.send_all(GREETING + Client().call(1, ECHO, b"hello"))
        await read_until(stream, client, lambda: client.answers[1].ended)


async def test_header_fields_that_do_not_end_cost_the_host_that_sends_most_of_them_a_connection(client):
    begun = encode_frame(HEADERS, 0, 1, bytes(12_000))
    async with serving(client, held_bytes_max=40_000) as (made, stream), AsyncExitStack() as open_streams:
        await stream.send_all(GREETING + encode_frame(HEADERS, 0, 1, bytes(15_000)))
        others = [await trio.open_tcp_stream(HOST, made.port, local_address="127.0.0.2") for _ in range(3)]
        for other in others:
            await open_streams.enter_async_context(other)
            await other.send_all(GREETING + begun)
        with trio.fail_after(10):
            while len(made._connections) == 4 or made._held.sum_bytes < 39_000:
                await trio.lowlevel.checkpoint()
        assert sorted(connection.host for connection in made._connections) == [HOST, "127.0.0.2", "127.0.0.2"]


async def test_client_without_calls_makes_room_when_there_is_none(client, monkeypatch):
    monkeypatch.setattr(server, "CHECK_INTERVAL_S", 0.01)
    async with serving(client, connections_max=1) as (made, stream):
        await stream.send_all(GREETING)
        await read_until(stream, client, lambda: client.frames)
        async with await trio.open_tcp_stream(HOST, made.port) as refused:
            assert await refused.receive_some() == b""
        await read_until(stream, client, lambda: any(kind == GOAWAY for kind, _ in client.frames))


async def call_and_wait(client, connected, number, *, is_watch):
    """Make a call that the server does not answer."""
    waiting = len(client.waiting)
    await connected.send_all((GREETING if number == 1 else b"") + Client(greets=False).call(number, LATER, b""))
    while len(client.waiting) == waiting:
        await trio.lowlevel.checkpoint()
    client.waiting[-1][0].is_watch = is_watch


@asynccontextmanager
async def full_of_watchers(client):
    """A server with four places, the connection of its newest watcher, and a function that connects once more."""

    async def connect():
        return await open_streams.enter_async_context(await trio.open_tcp_stream(HOST, made.port))

    async with AsyncExitStack() as open_streams, serving(client, connections_max=4) as (made, first):
        for connected in (first, *[await connect() for _ in range(3)]):
            await call_and_wait(client, connected, 1, is_watch=True)
        yield made, connected, connect


@pytest.mark.parametrize("is_paying", [False, True])
async def test_watcher_beyond_the_share_of_watchers_makes_room_unless_it_is_paying(client, is_paying):
    async with full_of_watchers(client) as (_, newest, connect):
        if is_paying:
            await call_and_wait(client, newest, 3, is_watch=False)
            assert await (await connect()).receive_some() == b""
        else:
            await call_and_wait(client, await connect(), 1, is_watch=False)
        assert client.cancelled == ([] if is_paying else [client.waiting[3][0]])


async def test_client_that_has_replaced_a_watcher_gets_time_to_start_but_not_to_stay_unused(client, monkeypatch):
    monkeypatch.setattr(server, "CHECK_INTERVAL_S", 1000)
    monkeypatch.setattr(server, "STARTING_BYTES_MAX", 1)
    async with full_of_watchers(client) as (made, _, connect):
        starting, following = await connect(), await connect()
        await starting.send_all(GREETING)
        assert await starting.receive_some(), "the following one waits in the backlog"
        assert await following.receive_some() == b"", "and then finds no room"
        made.together(partial(made._check, list(made._connections.items())))
        await call_and_wait(client, await connect(), 1, is_watch=False)


async def test_one_host_leaves_room_for_the_connections_of_others(client):
    async def is_refused(host):
        connected = await trio.open_tcp_stream(HOST, made.port, local_address=host)
        open_streams.push_async_callback(connected.aclose)
        with suppress(trio.BrokenResourceError):
            await connected.send_all(GREETING + encode_frame(PING, 0, 0, bytes(8)))
            return not await connected.receive_some()
        return True

    async with AsyncExitStack() as open_streams, serving(client) as (made, first):  # of ten connections
        await first.send_all(GREETING)
        await first.receive_some()
        assert [await is_refused(HOST) for _ in range(10)] == [False] * 8 + [True] * 2
        assert not await is_refused("127.0.0.2")


async def test_other_work_goes_on_while_many_connections_are_checked(client, monkeypatch):
    done = []
    monkeypatch.setattr(server, "CHECK_INTERVAL_S", 0.01)
    monkeypatch.setattr(server, "CHECKED_AT_ONCE", 1)
    async with serving(client) as (made, _), AsyncExitStack() as open_streams:
        for _ in range(3):
            await open_streams.enter_async_context(await trio.open_tcp_stream(HOST, made.port))
        while len(made._connections) < 4:
            await trio.lowlevel.checkpoint()
        monkeypatch.setattr(Transport, "check", lambda connection: done.append("check"))
        while done.count("check") < 8:
            done.append("other work")
            await trio.lowlevel.checkpoint()
        # Assert before the connections close, because the checks go on meanwhile.
        assert "check check check" not in " ".join(done)  # trio varies which task runs first


def test_client_that_never_greets_is_closed_however_often_it_sends_something():
    ours, theirs = socket.socketpair()
    with closing(ours), closing(theirs), closing(make_selector()) as selector:
        http2 = Http2Connection(lambda connection, number: None, lambda: None)
        checked = Transport(ours, None, selector, http2, lambda changed: None, lambda: None)
        for place in range(HANDSHAKE_S_MAX + 1):
            assert not checked.closed
            theirs.send(PREFACE[place : place + 1])
            checked.on_ready(READ)
            checked.check()
        assert checked.closed


def test_silent_client_is_asked_whether_it_lives_and_then_closed(client):
    ours, theirs = socket.socketpair()
    ended = []
    with closing(ours), closing(theirs), closing(make_selector()) as selector:
        http2 = Http2Connection(lambda connection, number: None, lambda: None)
        checked = Transport(ours, None, selector, http2, lambda changed: None, partial(ended.append, "closed"))
        theirs.send(GREETING)
        checked.on_ready(READ)
        checked.flush()
        theirs.recv(1000)
        for _ in range(QUIET_CHECKS_MAX):
            checked.check()
        checked.flush()
        assert theirs.recv(1000)[3] == PING
        for _ in range(SILENT_CHECKS_MAX - QUIET_CHECKS_MAX):
            checked.check()
        assert ended == []
        checked.check()
        assert (ended, theirs.recv(1)) == (["closed"], b"")


def test_place_of_a_closed_connection_is_free_although_its_calls_fail(client):
    ours, theirs = socket.socketpair()
    ended = []
    with closing(ours), closing(theirs), closing(make_selector()) as selector:
        checked = Transport(ours, None, selector, client.server, lambda changed: None, partial(ended.append, "closed"))
        client.send(client.call(1, LATER, b""))
        client.waiting[0][0].on_cancel = lambda: 1 // 0
        with pytest.raises(ZeroDivisionError):
            checked.close()
    assert ended == ["closed"]


async def test_bug_costs_only_the_connection_that_meets_it(client, caplog):
    async with serving(client) as (made, stream), await trio.open_tcp_stream(HOST, made.port) as other:
        client.service.methods = None  # unlike a handler's bug, this one is in the server
        await other.send_all(GREETING + client.call(1, ECHO, b""))
        while await other.receive_some():
            pass
        client.service.methods = Client().service.methods
        await stream.send_all(GREETING + Client().call(1, ECHO, b"hello"))
        await read_until(stream, client, lambda: client.answers[1].ended)
    assert "AttributeError" in caplog.text


class NoTime:
    """A scheduler in a process that is busy with other work."""

    receive_bytes = 1000

    def __init__(self):
        self.waiting = []

    def begin(self):
        pass

    def do_now(self, work):
        return False

    def post(self, caller, work):
        self.waiting.append((caller, work))


async def test_client_is_read_once_when_its_turn_comes(client):
    scheduler = NoTime()
    async with serving(client, scheduler=scheduler) as (_, stream):
        await stream.send_all(GREETING + client.call(1, ECHO, b"hello"))
        while not scheduler.waiting:
            await trio.lowlevel.checkpoint()
        for _ in range(10):  # passes in which there is still something to read
            await trio.lowlevel.checkpoint()
        [(caller, read)] = scheduler.waiting
        assert (caller, client.answers[1].ended) == (HOST, False)
        read()
        await read_until(stream, client, lambda: client.answers[1].ended)


@asynccontextmanager
async def connected(made, count):
    """More sockets of clients, which the server has accepted."""
    with ExitStack() as stack:
        sockets = [stack.enter_context(socket.create_connection((HOST, made.port))) for _ in range(count)]
        while len(made._connections) <= count:
            await trio.lowlevel.checkpoint()
        yield sockets


async def test_calls_that_come_during_a_pass_are_sent_on_with_it_and_a_pass_ends(client):
    """Two clients call, and while the server handles a call, one more does."""
    passes, clients = [0], 4 * server.POLLS_MAX

    def call_from_next():
        if silent:
            silent.pop().sendall(GREETING + Client().call(1, LATER, b""))

    def handle(call, body):
        passes[-1] += 1
        call_from_next()

    client.service.methods = {LATER.encode(): Method(handle)}
    async with (
        serving(client, connections_max=100, on_received=lambda: passes.append(0)) as (made, _),
        connected(made, clients) as silent,
    ):
        call_from_next()
        call_from_next()
        while sum(passes) < clients:
            await trio.lowlevel.checkpoint()
    assert max(passes) == 2 * server.POLLS_MAX


async def test_clients_that_close_their_side_after_a_call_get_an_answer_that_is_ready(client):
    async with serving(client) as (made, _), connected(made, 2) as sockets:
        for one in sockets:
            one.sendall(GREETING + Client().call(1, ECHO, b"hello"))
            one.shutdown(socket.SHUT_WR)
        while len(made._connections) > 1:
            await trio.lowlevel.checkpoint()
        assert all(message(b"hello") in one.recv(1000) for one in sockets)


def test_client_that_ends_while_the_server_waits_only_for_room_is_closed(client, monkeypatch):
    """Otherwise its end would be reported again and again."""
    monkeypatch.setattr(transport, "UNSENT_BYTES_MAX", 0)
    ours, theirs = socket.socketpair()
    ours.setblocking(False)
    with closing(ours), closing(make_selector()) as selector:
        checked = Transport(ours, None, selector, client.server, lambda changed: None, lambda: None)
        client.server.write(bytes(2**22))
        checked.flush()
        theirs.send(encode_frame(PING, 0, 0, bytes(8)))
        checked.on_ready(READ)
        theirs.send(encode_frame(PING, 0, 0, bytes(8)))
        assert selector.poll(0, 1) == []
        theirs.close()
        [(_, events)] = selector.poll(0, 1)
        checked.on_ready(events)
        assert checked.closed


async def test_second_server_at_the_same_address_is_refused(client):
    async with serving(client) as (made, _):
        with pytest.raises(
            server.AddressUnusable, match=r"Address already in use \(set gateway.listen to a free address\)"
        ):
            GrpcServer(client.service, connections_max=1).listen(f"{HOST}:{made.port}", "gateway.listen")
