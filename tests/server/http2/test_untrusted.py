"""Callers without rights get small requests, little time, and memory of their own (tests/FAULTS.md, N09)."""

import gzip
import socket
from contextlib import AsyncExitStack, closing, suppress

import pytest
import trio

from bankd.errors import Code
from bankd.server.http2 import server
from bankd.server.http2.calls import Method
from bankd.server.http2.frames import (
    DATA,
    END_STREAM,
    FRAME_BYTES_MAX,
    SETTING,
    SETTINGS,
    ErrorCode,
    Setting,
    encode_frame,
    encode_window_update,
)
from bankd.server.http2.rights import (
    UNTRUSTED_REQUEST_BYTES_MAX,
    UNTRUSTED_S_MAX,
    UNTRUSTED_SENT_BYTES_MAX,
    Standing,
)
from bankd.server.http2.transport import BASE_BYTES, HANDSHAKE_S_MAX, UNTRUSTED_CHECKS_MAX, Transport
from bankd.server.process.selector import READ, make_selector
from bankd.wire.tls.session import SESSION_BYTES_MAX, TlsSession
from tests.server.http2.helpers import GREETING, HOST, read_until, serving, status_of
from tests.server.http2.http2_client import ECHO, LATER, MANY, Client, message
from tests.wire.tls.certificates import Certificates, node

LARGE = bytes(100_000)


@pytest.fixture
def standings():
    return {b"good": Standing.HAS_RIGHTS, b"new": Standing.UNDECIDED}


@pytest.fixture
def client(standings):
    client = Client()
    client.service.find_standing = lambda authorization: standings.get(authorization, Standing.REFUSED)
    client.service.request_bytes_max, client.service.open_bytes_max = len(LARGE), 8 * len(LARGE)
    client.server.check()
    return client


def send(client, number, framed, *, ended=True, **fields):
    pieces = [framed[start : start + FRAME_BYTES_MAX] for start in range(0, len(framed), FRAME_BYTES_MAX)]
    client.send(client.headers(number, LATER, **fields), *[encode_frame(DATA, 0, number, piece) for piece in pieces])
    if ended:
        client.send(encode_frame(DATA, END_STREAM, number))


@pytest.mark.parametrize("encoding", ["identity", "gzip"])
def test_only_a_small_request_is_taken_without_rights_also_beside_a_caller_with_rights(client, encoding):
    def framed(size):
        return message(gzip.compress(bytes(size)), is_compressed=True) if encoding == "gzip" else message(bytes(size))

    send(client, 1, framed(len(LARGE)), grpc_encoding=encoding, authorization="good")
    send(client, 3, framed(UNTRUSTED_REQUEST_BYTES_MAX), grpc_encoding=encoding)
    send(client, 5, framed(UNTRUSTED_REQUEST_BYTES_MAX + 1), grpc_encoding=encoding)
    assert [len(body) for _, body in client.waiting] == [len(LARGE), UNTRUSTED_REQUEST_BYTES_MAX]
    assert status_of(client, 5)[0] is Code.UNAUTHENTICATED


def test_requests_with_unchecked_tokens_leave_all_room_to_callers_with_rights(client):
    """They count while a handler keeps them, too."""
    for number in (1, 3, 5, 7):
        send(client, number, message(LARGE), authorization="new")
    assert (len(client.waiting), status_of(client, 7)[0]) == (3, Code.RESOURCE_EXHAUSTED)
    for number in range(9, 21, 2):
        send(client, number, message(LARGE), ended=False, authorization="good")
    assert len(client.server.streams) == 3 + 6
    client.server.lose()
    assert (client.service.open_bytes, client.service.untrusted_bytes) == (0, 0)


def test_request_goes_on_or_ends_when_its_token_is_decided(client, standings):
    standings[b"other"] = Standing.UNDECIDED
    for number, token in ((1, "new"), (3, "other")):
        send(client, number, message(LARGE)[:-1], ended=False, authorization=token)
    standings.update({b"new": Standing.HAS_RIGHTS, b"other": Standing.REFUSED})
    client.send(encode_frame(DATA, END_STREAM, 1, b"\0"), encode_frame(DATA, 0, 3, b"\0"))
    assert ([body for _, body in client.waiting], status_of(client, 3)[0]) == ([LARGE], Code.UNAUTHENTICATED)
    assert client.service.untrusted_bytes == 0


def test_untrusted_caller_has_little_time_to_send_a_request_and_to_read_an_answer(client):
    client.send(encode_frame(SETTINGS, 0, 0, SETTING.pack(Setting.INITIAL_WINDOW_SIZE, 0)))
    client.send(client.headers(1, ECHO), client.call(3, ECHO, b"unread"), client.headers(5, ECHO, authorization="good"))
    for _ in range(UNTRUSTED_S_MAX + 1):
        assert len(client.server.streams) == 3
        client.server.check()
    client.take()
    assert (status_of(client)[0], client.answers[3].reset) == (Code.UNAUTHENTICATED, ErrorCode.CANCEL)
    assert list(client.server.streams) == [5]


def test_small_questions_of_an_untrusted_caller_get_a_bounded_amount_of_answers(client):
    client.service.methods = {MANY.encode(): Method(lambda call, body: call.send(LARGE), takes_many=True)}
    room = encode_window_update(0, 2**30) + encode_window_update(1, 2**30)
    client.send(client.headers(1, MANY), room, encode_frame(DATA, 0, 1, message(b"") * 100))
    assert status_of(client)[0] is Code.RESOURCE_EXHAUSTED
    assert len(LARGE) < len(client.answers[1].data) < UNTRUSTED_SENT_BYTES_MAX


@pytest.mark.parametrize(
    ("token", "is_revoked", "stays"), [("bad", False, False), ("good", False, True), ("good", True, False)]
)
def test_connection_without_rights_is_asked_to_leave_and_closed_however_much_it_says(
    client, standings, token, is_revoked, stays
):
    ours, theirs = socket.socketpair()
    with closing(ours), closing(theirs), closing(make_selector()) as selector:
        checked = Transport(ours, None, selector, client.server, lambda changed: None, lambda: None)
        client.send(client.call(1, ECHO, b"", authorization=token))
        if is_revoked:
            standings.clear()
        for second in range(UNTRUSTED_CHECKS_MAX + 1):
            assert (checked.closed, client.goaway is not None) == (False, second > UNTRUSTED_S_MAX and not stays)
            checked._quiet_checks = 0
            checked.check()
            client.take()
        assert checked.closed is not stays


def test_unfinished_client_hello_counts_with_all_that_it_may_take(client, tmp_path):
    credentials = Certificates(tmp_path).credentials(node("n1"))
    hello = TlsSession(credentials.dialing, dials=True).send()
    ours, theirs = socket.socketpair()
    with closing(ours), closing(theirs), closing(make_selector()) as selector:
        tls, counted = TlsSession(credentials.accepting, dials=False), []
        checked = Transport(
            ours, tls, selector, client.server, lambda one: counted.append(one.base_bytes), lambda: None
        )
        for piece in (hello[:-1], hello[-1:]):
            theirs.send(piece)
            checked.on_ready(READ)
    assert counted[0] == SESSION_BYTES_MAX > 2 * counted[-1]


async def is_closed(stream):
    with trio.move_on_after(10), suppress(trio.BrokenResourceError):
        while await stream.receive_some():
            pass
        return True
    return False


@pytest.mark.parametrize("limit", [{"untrusted_bytes_max": 3 * BASE_BYTES + 1000}, {"connections_max": 4}])
async def test_oldest_untrusted_caller_gives_way_when_memory_or_places_run_out(client, limit, monkeypatch):
    monkeypatch.setattr(server, "FLOOD_CLOSED_MIN", 0)
    async with serving(client, **limit) as (made, honest), AsyncExitStack() as streams:
        await honest.send_all(GREETING + client.call(1, ECHO, b"", authorization="good"))
        await read_until(honest, client, lambda: client.answers[1].ended)
        others = [await streams.enter_async_context(await trio.open_tcp_stream(HOST, made.port)) for _ in range(4)]
        assert await is_closed(others[0])
        assert len(made._connections) == 4
        newcomer = Client()
        await others[-1].send_all(GREETING + newcomer.call(1, ECHO, b"", authorization="good"))
        await read_until(others[-1], newcomer, lambda: newcomer.answers[1].ended)
        assert made.plaintext_clients == 2, "the silent ones are no clients of gRPC"


async def test_clients_that_connect_at_once_wait_for_each_other_and_none_is_closed(client):
    async with serving(client, untrusted_bytes_max=BASE_BYTES) as (made, first), AsyncExitStack() as streams:
        others = [await streams.enter_async_context(await trio.open_tcp_stream(HOST, made.port)) for _ in range(4)]
        for stream in (first, *others):
            caller = Client()
            await stream.send_all(GREETING + caller.call(1, ECHO, b"", authorization="good"))
            await read_until(stream, caller, lambda: caller.answers[1].ended)  # noqa: B023


async def test_no_client_waits_behind_a_flood_of_untrusted_callers(client, monkeypatch):
    """The first untrusted caller is old. Once it has been closed, the others are closed although they are new."""
    monkeypatch.setattr(server, "FLOOD_CLOSED_MIN", 1)
    monkeypatch.setattr(server, "CHECK_INTERVAL_S", 1000)
    async with serving(client, untrusted_bytes_max=BASE_BYTES) as (made, _), AsyncExitStack() as streams:
        while not made._connections:
            await trio.lowlevel.checkpoint()
        next(iter(made._connections)).http2.age_s = HANDSHAKE_S_MAX + 1
        made._resume_listeners()
        others = [await streams.enter_async_context(await trio.open_tcp_stream(HOST, made.port)) for _ in range(4)]
        await others[-1].send_all(GREETING + client.call(1, ECHO, b"", authorization="good"))
        with trio.fail_after(10):
            await read_until(others[-1], client, lambda: client.answers[1].ended)
