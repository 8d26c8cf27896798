"""HTTP/2 as clients of all kinds speak it, and as it should not be spoken (RFC 9113)."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from bankd.server.http2 import connection
from bankd.server.http2.calls import Method
from bankd.server.http2.connection import BANDWIDTH_PING, LEAVE_S_MAX, PONG_AFTER_BYTES, Http2Connection
from bankd.server.http2.frames import (
    ACK,
    CONTINUATION,
    DATA,
    END_HEADERS,
    END_STREAM,
    GOAWAY,
    HAS_PRIORITY,
    HEADERS,
    NUMBER,
    PADDED,
    PING,
    PREFACE,
    PRIORITY,
    PUSH_PROMISE,
    RST_STREAM,
    SETTING,
    SETTINGS,
    WINDOW_BYTES_DEFAULT,
    WINDOW_UPDATE,
    ErrorCode,
    Setting,
    encode_fields,
    encode_frame,
    encode_window_update,
)
from tests.server.http2.http2_client import ECHO, LATER, MANY, Client, message


@pytest.fixture
def client():
    return Client()


def setting(name, value):
    return encode_frame(SETTINGS, 0, 0, SETTING.pack(name, value))


def windows(size):
    return setting(Setting.INITIAL_WINDOW_SIZE, size)


def test_request_is_the_same_in_one_piece_and_byte_by_byte(client):
    request = client.call(1, ECHO, b"hello")
    for place in range(len(request)):
        client.send(request[place : place + 1])
    client.send(client.call(3, ECHO, b"hello"))
    assert client.answers[1] == client.answers[3]
    assert (client.answers[3].data, client.answers[3].fields["grpc-status"]) == (message(b"hello"), "0")


def test_padding_priority_and_continued_header_blocks_change_nothing(client):
    whole = client.headers(1, ECHO)[9:]
    client.send(
        encode_frame(HEADERS, PADDED | HAS_PRIORITY, 1, b"\x03" + bytes(5) + whole[:4] + bytes(3)),
        encode_frame(CONTINUATION, 0, 1, whole[4:9]),
        encode_frame(CONTINUATION, END_HEADERS, 1, whole[9:]),
        encode_frame(DATA, PADDED | END_STREAM, 1, b"\x02" + message(b"hello") + bytes(2)),
    )
    assert client.answers[1].data == message(b"hello")


def test_fields_are_the_same_whether_they_are_written_out_or_stand_in_the_table(client):
    for number, timeout in ((1, "1S"), (3, "1S"), (5, "2S"), (7, "2S")):
        client.send(client.call(number, LATER, b"", grpc_timeout=timeout, authorization="Bearer bank_x"))
    first, second, third, fourth = client.fields
    assert first == second
    assert third == fourth == {**first, b"grpc-timeout": b"2S"}


def test_large_answer_waits_for_both_windows_of_the_client(client):
    """It sends no more than each allows, and the trailers come last."""
    client.send(client.call(1, LATER, b""))
    [(call, _)] = client.waiting
    body = bytes(range(256)) * 400
    call.answer(body)
    client.take()
    answer = client.answers[1]
    assert len(answer.data) == WINDOW_BYTES_DEFAULT
    client.send(encode_window_update(0, 10_000))
    assert len(answer.data) == WINDOW_BYTES_DEFAULT
    client.send(encode_window_update(1, 5_000))
    assert len(answer.data) == WINDOW_BYTES_DEFAULT + 5_000
    client.send(encode_frame(SETTINGS, 0, 0, SETTING.pack(Setting.INITIAL_WINDOW_SIZE, 10**6)))
    assert (len(answer.data), answer.ended) == (WINDOW_BYTES_DEFAULT + 10_000, False)
    client.send(encode_window_update(0, 10**6))
    assert (answer.data, answer.ended) == (message(body), True)
    assert client.server.held_bytes == 0


def test_small_answer_passes_one_that_waits_for_its_window(client):
    client.send(encode_window_update(0, 10**6), client.call(1, LATER, b""))
    client.waiting[0][0].answer(bytes(WINDOW_BYTES_DEFAULT))
    client.send(client.call(3, ECHO, b"hello"))
    assert (client.answers[1].ended, client.answers[3].ended) == (False, True)


def test_client_that_takes_no_answers_loses_its_connection(client, monkeypatch):
    monkeypatch.setattr(connection, "HELD_BYTES_MAX", 10**6)
    client.send(*[client.call(number, LATER, b"") for number in range(1, 9, 2)])
    for call, _ in client.waiting:
        call.answer(bytes(300_000))
    client.take()
    assert (client.goaway, client.server.finished) == (ErrorCode.NO_ERROR, True)  # others mean "refused" to libraries


@pytest.mark.slow
def test_any_number_of_answers_may_wait_for_their_own_windows(client, monkeypatch):
    """However often the client changes them, the server looks after the answers a bounded number of times a second."""
    monkeypatch.setattr(connection, "TRIES_MAX", 4000)
    numbers = range(1, 4000, 2)
    client.send(windows(0), *[client.call(number, LATER, b"") for number in numbers])
    for call, _ in client.waiting:
        call.answer(b"done")
    for size in (1, 2, 3):
        client.send(windows(size))
    assert {len(client.answers[number].data) for number in numbers} == {2}
    client.send(windows(100))
    client.server.check()
    client.take()
    assert {bytes(client.answers[number].data) for number in numbers} == {message(b"done")}
    assert client.goaway is None


def test_connection_that_fails_says_once_which_call_was_the_last_and_serves_none_after_it(client, monkeypatch):
    monkeypatch.setattr(connection, "HELD_BYTES_MAX", 500)
    handled = []

    def answer(call, body):
        handled.append(call.number)
        call.answer(bytes(501))

    client.service.methods = {ECHO.encode(): Method(answer)}
    no_window = encode_frame(SETTINGS, 0, 0, SETTING.pack(Setting.INITIAL_WINDOW_SIZE, 0))
    client.send(no_window, *[client.call(number, ECHO, b"") for number in (1, 3, 5)])
    client.server.go_away()
    client.server.refuse_streams()
    client.take()
    assert [int.from_bytes(body[:4], "big") for kind, body in client.frames if kind == GOAWAY] == handled == [1]
    assert client.server.finished


def test_cancelled_call_is_forgotten(client):
    client.send(client.call(1, LATER, b""), encode_frame(RST_STREAM, 0, 1, NUMBER.pack(8)))
    [(call, _)] = client.waiting
    assert client.cancelled == [call]
    call.answer(b"late")
    client.take()
    assert 1 not in client.answers


def test_lost_connection_cancels_its_calls(client):
    client.send(client.call(1, LATER, b""), client.call(3, LATER, b""))
    client.server.lose()
    assert client.cancelled == [call for call, _ in client.waiting]


def test_cancelled_call_may_answer_another_one_of_the_lost_connection(client):
    client.send(client.call(1, LATER, b""), client.call(3, LATER, b""))
    (first, _), (second, _) = client.waiting
    first.on_cancel = lambda: second.answer(b"too late")
    client.server.lose()
    assert client.cancelled == [second]


def test_no_call_fails_when_a_connection_goes_away(client):
    """What was sent before the client heard it is served, and what comes later the client sends elsewhere."""
    client.send(client.call(1, LATER, b""))
    client.server.go_away()
    client.take()
    [farewell] = [body for kind, body in client.frames if kind == PING]
    client.send(client.call(3, LATER, b""))  # it was on its way
    client.send(encode_frame(PING, ACK, 0, farewell), client.call(5, LATER, b""))
    assert [int.from_bytes(body[:4], "big") for kind, body in client.frames if kind == GOAWAY] == [2**31 - 1, 3]
    for call, _ in client.waiting:
        assert not client.server.finished
        call.answer(b"done")
    client.take()
    assert [client.answers[number].data for number in (1, 3)] == [message(b"done")] * 2
    assert (len(client.waiting), client.server.finished) == (2, True)


def pongs(client):
    return [body for kind, body in client.frames if kind == PING]


def test_ping_that_measures_bandwidth_is_answered_after_many_bytes_or_a_second(client):
    ping = encode_frame(PING, 0, 0, BANDWIDTH_PING)
    client.send(ping, *[client.call(number, LATER, b"") for number in (1, 3)])
    client.waiting[0][0].answer(bytes(PONG_AFTER_BYTES // 2))
    client.take()
    assert pongs(client) == []
    client.waiting[1][0].answer(bytes(PONG_AFTER_BYTES // 2))
    client.take()
    assert pongs(client) == [BANDWIDTH_PING]
    client.send(ping)
    client.server.check()
    client.take()
    assert pongs(client) == [BANDWIDTH_PING] * 2


def test_every_ping_is_answered_however_many_come(client):
    client.send(*[encode_frame(PING, 0, 0, BANDWIDTH_PING)] * 3, encode_frame(PING, 0, 0, b"answer!!"))
    assert pongs(client) == [BANDWIDTH_PING] * 3 + [b"answer!!"]


def test_call_with_answers_without_end_ends_when_the_connection_goes_away(client):
    client.send(client.call(1, LATER, b""))
    client.waiting[0][0].send(b"serving")
    client.server.go_away()
    client.send(encode_frame(PING, ACK, 0, b"farewell"))
    assert (client.answers[1].fields["grpc-status"], client.server.finished) == ("0", True)


def test_call_that_the_client_keeps_open_for_more_questions_ends_when_the_connection_goes_away(client):
    client.send(client.headers(1, MANY), encode_frame(DATA, 0, 1, message(b"hello")))
    client.server.go_away()
    client.send(encode_frame(PING, ACK, 0, b"farewell"))
    assert (client.answers[1].fields["grpc-status"], client.server.finished) == ("0", True)


def test_connection_with_nothing_but_a_watch_counts_as_one_without_calls(client):
    """So it is asked to connect again when others find no room."""
    client.send(client.headers(1, MANY), encode_frame(DATA, 0, 1, message(b"hello")), client.call(3, LATER, b""))
    client.server.check()
    assert client.server.idle_s == 0
    client.waiting[0][0].answer(b"")
    client.server.check()
    assert client.server.idle_s == 1


def test_watch_whose_client_takes_nothing_does_not_keep_a_connection_that_goes_away(client):
    client.send(client.headers(1, MANY), client.call(3, LATER, b""))
    client.send(encode_frame(DATA, 0, 1, message(bytes(900))), windows(10))
    client.send(encode_frame(DATA, 0, 1, message(bytes(900))))
    client.server.refuse_streams()
    for _ in range(LEAVE_S_MAX):
        assert list(client.server.streams) == [1, 3]
        client.server.check()
    assert (list(client.server.streams), client.server.finished) == ([3], False)
    client.waiting[0][0].answer(b"")
    assert client.server.finished


def test_call_beyond_the_limit_may_be_sent_again(client, monkeypatch):
    monkeypatch.setattr(connection, "STREAMS_MAX", 1)
    client.send(client.call(1, LATER, b""), client.call(3, ECHO, b""))
    assert client.answers[3].reset == ErrorCode.REFUSED_STREAM
    client.waiting[0][0].answer(b"")
    client.send(client.call(5, ECHO, b""))
    assert client.answers[5].ended


BREACHES = {
    "frame too large": (b"\xff\xff\xff" + bytes(6), ErrorCode.FRAME_SIZE_ERROR),
    "data on no stream": (encode_frame(DATA, 0, 1, b"x"), ErrorCode.PROTOCOL_ERROR),
    "reset of no stream": (encode_frame(RST_STREAM, 0, 7, bytes(4)), ErrorCode.PROTOCOL_ERROR),
    "stream of a server": (encode_frame(HEADERS, END_HEADERS, 2, b"\x82"), ErrorCode.PROTOCOL_ERROR),
    "push": (encode_frame(PUSH_PROMISE, 0, 1, b""), ErrorCode.PROTOCOL_ERROR),
    "bad fields": (encode_frame(HEADERS, END_HEADERS, 1, b"\xff\xff\xff\xff"), ErrorCode.COMPRESSION_ERROR),
    "fields without end": (
        encode_frame(HEADERS, 0, 1, b"\x82") + encode_frame(CONTINUATION, 0, 1, bytes(16_000)) * 5,
        ErrorCode.PROTOCOL_ERROR,
    ),
    "only padding": (encode_frame(HEADERS, END_HEADERS | PADDED, 1, b"\xff"), ErrorCode.PROTOCOL_ERROR),
    "window that grows by nothing": (encode_window_update(0, 0), ErrorCode.PROTOCOL_ERROR),
    "window too large": (encode_window_update(0, 2**31 - 1), ErrorCode.FLOW_CONTROL_ERROR),
    "half a number": (encode_frame(WINDOW_UPDATE, 0, 0, b"x"), ErrorCode.FRAME_SIZE_ERROR),
    "half a setting": (encode_frame(SETTINGS, 0, 0, b"x"), ErrorCode.FRAME_SIZE_ERROR),
    "settings that are confirmed with a body": (encode_frame(SETTINGS, ACK, 0, bytes(6)), ErrorCode.FRAME_SIZE_ERROR),
    "frames too small": (setting(Setting.MAX_FRAME_SIZE, 16_383), ErrorCode.PROTOCOL_ERROR),
    "frames too large": (setting(Setting.MAX_FRAME_SIZE, 2**24), ErrorCode.PROTOCOL_ERROR),
    "push that is neither on nor off": (setting(Setting.ENABLE_PUSH, 2), ErrorCode.PROTOCOL_ERROR),
    "settings of one stream": (encode_frame(SETTINGS, 0, 1), ErrorCode.PROTOCOL_ERROR),
    "ping on a stream": (encode_frame(PING, 0, 1, bytes(8)), ErrorCode.PROTOCOL_ERROR),
    "goaway of one stream": (encode_frame(GOAWAY, 0, 1, bytes(8)), ErrorCode.PROTOCOL_ERROR),
    "short ping": (encode_frame(PING, 0, 0, b"x"), ErrorCode.FRAME_SIZE_ERROR),
    "priority of no stream": (encode_frame(PRIORITY, 0, 0, b"\0\0\0\1\0"), ErrorCode.PROTOCOL_ERROR),
    "short priority": (encode_frame(PRIORITY, 0, 1, bytes(4)), ErrorCode.FRAME_SIZE_ERROR),
    "stream that depends on itself": (encode_frame(PRIORITY, 0, 1, b"\x80\0\0\1\0"), ErrorCode.PROTOCOL_ERROR),
    "call that depends on itself": (
        encode_frame(HEADERS, END_HEADERS | HAS_PRIORITY, 1, b"\0\0\0\1\0\x82"),
        ErrorCode.PROTOCOL_ERROR,
    ),
    "call without its priority": (encode_frame(HEADERS, END_HEADERS | HAS_PRIORITY, 1), ErrorCode.FRAME_SIZE_ERROR),
    "short goaway": (encode_frame(GOAWAY, 0, 0, bytes(7)), ErrorCode.FRAME_SIZE_ERROR),
    "wrong setting before a right one": (
        encode_frame(SETTINGS, 0, 0, SETTING.pack(Setting.ENABLE_PUSH, 2) + SETTING.pack(Setting.ENABLE_PUSH, 0)),
        ErrorCode.PROTOCOL_ERROR,
    ),
    "data on a stream of a server": (
        Client().call(3, ECHO, b"") + encode_frame(DATA, 0, 2),
        ErrorCode.PROTOCOL_ERROR,
    ),
    "setting that makes a window too large": (
        Client().headers(1, ECHO) + encode_window_update(1, 2**30) + windows(2**30),
        ErrorCode.FLOW_CONTROL_ERROR,
    ),
    "half a reason for a reset": (encode_frame(RST_STREAM, 0, 1, b"x"), ErrorCode.FRAME_SIZE_ERROR),
}


@pytest.mark.parametrize("breach", BREACHES)
def test_breach_of_the_protocol_ends_the_connection_and_says_why(client, breach):
    data, code = BREACHES[breach]
    client.send(data)
    assert (client.goaway, client.server.finished) == (code, True)


def test_stream_is_used_once(client):
    """A call on an old one would wait forever."""
    client.send(client.call(5, ECHO, b""), client.call(3, ECHO, b""))
    assert client.goaway == ErrorCode.PROTOCOL_ERROR


def test_trailers_of_a_request_end_it(client):
    client.send(client.headers(1, ECHO), encode_frame(DATA, 0, 1, message(b"hello")))
    trailers = encode_frame(HEADERS, END_HEADERS | END_STREAM, 1, encode_fields([("x-test", "1")]))
    client.send(trailers, trailers)  # the second ones come too late
    assert (client.answers[1].data, client.goaway) == (message(b"hello"), None)


@pytest.mark.seeds
@settings(max_examples=100, derandomize=True, deadline=None)
@given(st.data())
def test_whatever_a_client_sends_is_answered_or_ends_its_connection(data):
    """Frames with valid heads and drawn contents, between valid calls."""
    client = Client()
    for number in range(1, 20, 2):
        kind, flags = data.draw(st.integers(0, 10)), data.draw(st.integers(0, 255))
        stream = data.draw(st.sampled_from([0, number, number - 2, 2**31 - 1]))
        client.send(
            client.call(number, ECHO, b"hello"),
            encode_frame(kind, flags, abs(stream), data.draw(st.binary(max_size=40))),
        )
        if client.server.finished:
            assert client.goaway
            return
        assert client.server.streams.keys() <= {number, number - 2, 2**31 - 1, *client.server.streams}


def test_client_of_http1_gets_an_answer_that_people_can_read():
    server = Http2Connection(None, lambda: None)
    server.receive(b"GET / HTTP/1.1\r\nhost: bank\r\n\r\n")
    [answer] = server.output
    assert answer.startswith(b"HTTP/1.1 505 ")
    assert answer.endswith(b"\r\n\r\nthis port speaks gRPC, which needs HTTP/2\n")
    assert server.finished


def test_settings_are_the_first_frame_though_the_connection_goes_away_immediately():
    server = Http2Connection(None, lambda: None)
    server.go_away()
    assert server.output[0][3] == SETTINGS


@pytest.mark.parametrize("first", [encode_frame(PING, 0, 0, bytes(8)), encode_frame(SETTINGS, ACK, 0)])
def test_settings_must_be_the_first_frame_of_a_client(client, first):
    client.server.reader.greeted = False
    client.send(PREFACE, first)
    assert client.goaway == ErrorCode.PROTOCOL_ERROR


def test_large_window_of_a_call_that_has_ended_limits_no_setting(client):
    client.send(client.headers(1, ECHO), encode_window_update(1, 2**30), encode_frame(RST_STREAM, 0, 1, bytes(4)))
    client.send(windows(2**31 - 1))
    assert client.goaway is None


def test_preface_may_come_in_pieces():
    client = Client()
    client.server.reader.greeted = False
    client.send(PREFACE[:10])
    assert not client.server.finished
