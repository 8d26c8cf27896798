"""gRPC on a stream: messages whole and in pieces, compressed, too large; deadlines and statuses."""

import gc
import gzip
import zlib

import pytest

from bankd.errors import Code
from bankd.server.http2 import calls
from bankd.server.http2.calls import MESSAGE_CHARS_MAX, Status
from bankd.server.http2.frames import (
    DATA,
    END_HEADERS,
    END_STREAM,
    HEADERS,
    NUMBER,
    RST_STREAM,
    SETTING,
    SETTINGS,
    ErrorCode,
    Setting,
    encode_fields,
    encode_frame,
)
from bankd.server.http2.request_head import HEADS_KEPT, read_head
from bankd.server.http2.stream import REQUEST_S_MAX
from tests.server.http2.helpers import status_of
from tests.server.http2.http2_client import ECHO, LATER, MANY, REQUEST_BYTES_MAX, Client, message


@pytest.fixture
def client():
    return Client()


def test_request_in_several_frames_is_whole_when_the_last_has_come(client):
    request = message(b"hello")
    client.send(client.headers(1, ECHO), encode_frame(DATA, 0, 1, request[:3]), encode_frame(DATA, 0, 1, request[3:]))
    assert client.service.open_bytes > len(request)
    client.send(encode_frame(DATA, END_STREAM, 1))  # as grpc-js ends each call
    assert (client.answers[1].data, client.service.open_bytes) == (request, 0)


@pytest.mark.slow
@pytest.mark.parametrize(("encoding", "compress"), [("gzip", gzip.compress), ("deflate", zlib.compress)])
def test_compressed_request_is_unpacked_as_far_as_the_limit(client, encoding, compress):
    for number, size in ((1, REQUEST_BYTES_MAX), (3, REQUEST_BYTES_MAX + 1), (5, 10**7)):
        body = message(compress(bytes(size)), is_compressed=True)
        client.service.request_bytes_max = REQUEST_BYTES_MAX
        headers = client.headers(number, ECHO, grpc_encoding=encoding)
        pieces = [body[start : start + 10_000] for start in range(0, len(body), 10_000)]
        client.send(headers, *[encode_frame(DATA, 0, number, piece) for piece in pieces])
        client.send(encode_frame(DATA, END_STREAM, number))
    assert client.answers[1].data == message(bytes(REQUEST_BYTES_MAX))
    assert encoding in client.answers[1].fields["grpc-accept-encoding"]
    assert status_of(client, 3)[0] is status_of(client, 5)[0] is Code.INVALID_ARGUMENT


@pytest.mark.parametrize(
    ("encoding", "body", "code"),
    [
        ("snappy", b"", Code.UNIMPLEMENTED),
        ("identity", b"", Code.INTERNAL),
        ("gzip", b"not compressed", Code.INTERNAL),
        ("gzip", gzip.compress(b"one") + gzip.compress(b"two"), Code.INTERNAL),
    ],
    ids=["unknown", "identity", "not compressed", "two parts"],
)
def test_request_that_cannot_be_unpacked_says_why(client, encoding, body, code):
    data = encode_frame(DATA, END_STREAM, 1, message(body, is_compressed=True))
    client.send(client.headers(1, ECHO, grpc_encoding=encoding), data)
    assert status_of(client)[0] is code
    assert client.answers[1].fields["grpc-accept-encoding"] == "identity,deflate,gzip"


@pytest.mark.parametrize(("flag", "fields"), [(1, {}), (2, {"grpc_encoding": "gzip"})])
def test_compressed_flag_without_an_encoding_or_above_one_is_an_internal_error(client, flag, fields):
    data = encode_frame(DATA, END_STREAM, 1, message(gzip.compress(b""), is_compressed=flag))
    client.send(client.headers(1, ECHO, **fields), data)
    code, why = status_of(client)
    assert (code, f"compressed flag {flag}" in why) == (Code.INTERNAL, True)


def test_calls_end_after_their_deadline_unless_a_handler_owes_the_only_answer(client):
    client.send(*[client.call(number, LATER, b"", grpc_timeout="2S") for number in (1, 3, 5)])
    client.send(client.headers(7, MANY, grpc_timeout="2S"), client.headers(9, ECHO, grpc_timeout="2S"))
    client.send(client.headers(11, MANY))
    _, watch, unread = (call for call, _ in client.waiting)
    ends = []
    watch.on_end = ends.append
    watch.send(b"first page")
    unread.answer(bytes(10**5))
    for _ in range(3):  # the first check may come immediately
        assert len(client.server.streams) == 6
        client.server.check()
    client.take()
    assert [status_of(client, number)[0] for number in (3, 7, 9)] == ends * 3 == [Code.DEADLINE_EXCEEDED] * 3
    assert (client.answers[5].reset, list(client.server.streams)) == (ErrorCode.CANCEL, [1, 11])


def test_request_too_large_is_refused_before_it_has_come(client):
    head = message(bytes(REQUEST_BYTES_MAX + 1))[:10]
    client.send(client.headers(1, ECHO), encode_frame(DATA, 0, 1, head))
    assert status_of(client) == (Code.INVALID_ARGUMENT, f"{REQUEST_BYTES_MAX + 1} bytes")
    assert client.answers[1].reset == ErrorCode.NO_ERROR  # the client need not send the rest
    client.send(encode_frame(DATA, 0, 1, bytes(10)), client.call(3, ECHO, b"next"))
    assert client.answers[3].data == message(b"next")


def test_open_calls_of_all_hosts_hold_a_bounded_number_of_bytes(client):
    client.service.open_bytes_max, client.service.open_bytes = 10**6, 10**6 - 10_000
    client.send(client.headers(1, ECHO), encode_frame(DATA, 0, 1, message(bytes(500))[:60]))
    before = client.service.open_bytes
    client.send(client.headers(3, ECHO, large="x" * 7000), client.call(5, ECHO, b"small"))
    assert status_of(client, 3) == (Code.RESOURCE_EXHAUSTED, "no room")
    assert client.answers[5].data == message(b"small")
    assert client.service.open_bytes == before


@pytest.mark.seeds
@pytest.mark.parametrize("part", ["request", "metadata"])
def test_many_connections_of_one_host_leave_room_for_the_calls_of_others(client, part):
    client.service.open_bytes_max = 10**6
    client.service.request_bytes_max = 10**6
    senders = []  # a service forgets a host once the garbage collector has taken all its calls

    def refused(host):
        """Whether a new connection may not begin a call."""
        sender = Client()
        senders.append(sender)
        sender.service = client.service
        sender.host = host
        if part == "metadata":
            sender.send(sender.headers(1, MANY, large="x" * 7000))
        else:
            data = [encode_frame(DATA, 0, 1, piece) for piece in (message(bytes(10**5))[:5], *[bytes(9000)] * 3)]
            sender.send(sender.headers(1, ECHO), *data)
        return sender.answers[1].ended

    seen = [refused("10.0.0.1") for _ in range(40)]
    assert (seen[0], seen[-1], seen) == (False, True, sorted(seen))
    assert not refused("10.0.0.2")


@pytest.mark.seeds
def test_call_that_waits_for_its_answer_or_for_its_client_holds_no_metadata(client):
    client.send(encode_frame(SETTINGS, 0, 0, SETTING.pack(Setting.INITIAL_WINDOW_SIZE, 0)))
    client.send(*[client.call(number, LATER, b"", large="x" * 3700) for number in (1, 3)])
    client.waiting[0][0].answer(b"not taken")
    assert [call.fields for call, _ in client.waiting] == [{}, {}]
    assert client.service.open_bytes == 2 * calls.CALL_BYTES
    client.send(encode_frame(RST_STREAM, 0, 1, NUMBER.pack(8)))
    client.server.lose()
    assert (client.service.open_bytes, client.service.hosts[client.host].open_bytes) == (0, 0)
    client.waiting.clear()
    client.cancelled.clear()
    gc.collect()
    assert not client.service.hosts, "a host is forgotten with its last connection"


def test_request_that_does_not_arrive_whole_in_time_is_refused(client):
    """Calls that wait for their answer go on, and so do those whose client may ask more."""
    request = message(b"hello")
    client.send(client.headers(1, ECHO), encode_frame(DATA, 0, 1, request[:3]), client.call(3, LATER, b""))
    client.send(client.headers(5, MANY), encode_frame(DATA, 0, 5, request))
    for _ in range(REQUEST_S_MAX - 1):
        client.server.check()
    client.send(client.headers(7, ECHO))
    assert not client.answers[1].ended
    client.server.check()
    client.take()
    assert status_of(client) == (Code.UNAVAILABLE, "too slow")
    assert client.server.streams.keys() == {3, 5, 7}


def test_fields_that_are_small_on_the_wire_and_large_in_memory_are_refused(client):
    client.send(client.call(1, ECHO, b"", large="x" * 3700))
    in_table = client.headers(3, ECHO, large="x" * 3700)[9:]
    client.send(encode_frame(HEADERS, END_HEADERS, 3, in_table + in_table[-1:] * 2), client.call(5, ECHO, b"next"))
    assert (len(in_table) < 20, status_of(client, 3)) == (True, (Code.RESOURCE_EXHAUSTED, "too many fields"))
    assert client.answers[5].data == message(b"next")


def test_call_without_a_request_holds_no_copy_of_repeated_fields(client):
    client.send(client.call(1, ECHO, b"", large="x" * 3700))
    in_table = client.headers(3, LATER, large="x" * 3700)[9:]
    client.send(encode_frame(HEADERS, END_HEADERS, 3, in_table + in_table[-1:]))
    assert len(client.server.streams[3].fields[b"large"]) == 3700
    client.send(encode_frame(DATA, END_STREAM, 3, message(b"")))
    assert len(client.fields[0][b"large"]) == 2 * 3700 + len(",")


def test_calls_share_their_head_only_if_all_fields_are_the_same(client):
    """Otherwise a caller would get the token of another one, or its time."""
    sent = [("Bearer a", "5S"), ("Bearer b", "5S"), ("Bearer a", "7m"), ("Bearer a", "5S")]
    for place, (token, timeout) in enumerate(sent):
        client.send(client.call(2 * place + 1, LATER, b"", authorization=token, grpc_timeout=timeout))
    assert [fields[b"authorization"].decode() for fields in client.fields] == [token for token, _ in sent]
    assert client.timeouts_s == [5, 5, 0.007, 5]
    assert client.fields[0] is client.fields[3]


def test_two_timeouts_are_none(client):
    fields = [(":method", "POST"), (":scheme", "http"), (":path", LATER), ("content-type", "application/grpc")]
    block = encode_fields([*fields, ("grpc-timeout", "5S"), ("grpc-timeout", "1m")])
    client.send(encode_frame(HEADERS, END_HEADERS, 1, block), encode_frame(DATA, END_STREAM, 1, message(b"")))
    assert client.timeouts_s == [None]


def test_call_before_a_broken_frame_is_served(client):
    """Wherever TCP cuts the bytes."""
    client.send(client.call(1, ECHO, b"hello"), encode_frame(DATA, 0, 3, bytes(2**15)))
    assert (client.answers[1].data, client.server.finished) == (message(b"hello"), True)


def test_few_heads_are_kept_and_none_that_is_too_large(client):
    read_head.cache_clear()
    client.send(client.call(1, ECHO, b"", large="x" * 9000))
    assert read_head.cache_info().currsize == 0
    client.send(*[client.call(2 * place + 3, ECHO, b"", trace=str(place)) for place in range(2 * HEADS_KEPT)])
    assert read_head.cache_info().currsize == HEADS_KEPT


def test_call_of_many_answers_ends_when_its_client_does_not_take_them(client, monkeypatch):
    monkeypatch.setattr(calls, "UNSENT_BYTES_MAX", 2000)
    client.send(encode_frame(SETTINGS, 0, 0, SETTING.pack(Setting.INITIAL_WINDOW_SIZE, 0)), client.headers(1, MANY))
    for _ in range(2):
        assert not client.answers[1].ended
        client.send(encode_frame(DATA, 0, 1, message(bytes(REQUEST_BYTES_MAX))))
    assert status_of(client)[0] is Code.RESOURCE_EXHAUSTED
    assert client.server.held_bytes == 0


def test_call_ends_once_though_the_client_cancels_it_before_it_has_the_whole_answer(client):
    ends = []
    client.send(client.call(1, LATER, b""))
    [(call, _)] = client.waiting
    call.on_end = ends.append
    call.answer(bytes(10**6))
    client.send(encode_frame(RST_STREAM, 0, 1, NUMBER.pack(8)))
    assert (ends, client.cancelled) == ([Code.OK], [])


@pytest.mark.parametrize(
    "body", [b"", message(b"a") + message(b"b"), message(b"abc")[:-1]], ids=["none", "two", "half"]
)
def test_method_that_takes_one_message_gets_no_other_number(client, body):
    client.send(client.headers(1, ECHO), encode_frame(DATA, END_STREAM, 1, body))
    assert status_of(client)[0] is Code.UNIMPLEMENTED


def test_method_that_takes_many_answers_each_until_the_client_ends(client):
    client.send(client.headers(1, MANY), encode_frame(DATA, 0, 1, message(b"a") + message(b"b")))
    assert (client.answers[1].data, client.answers[1].ended) == (message(b"a") + message(b"b"), False)
    client.send(encode_frame(DATA, END_STREAM, 1, message(b"c")))
    assert client.answers[1].data.endswith(message(b"c"))
    assert status_of(client) == (Code.OK, "")


def test_stream_that_ends_within_a_message_fails(client):
    client.send(client.headers(1, MANY), encode_frame(DATA, END_STREAM, 1, message(b"a") + message(b"bc")[:-1]))
    assert client.answers[1].data == message(b"a")
    assert status_of(client)[0] is Code.INTERNAL


def test_unknown_method_and_other_content_are_refused(client):
    client.send(client.call(1, "/test.Service/Other", b""), client.call(3, ECHO, b"", content_type="text/html"))
    assert status_of(client)[0] is Code.UNIMPLEMENTED
    assert client.answers[3].fields[":status"] == "415"


def test_status_fits_into_a_frame_however_long_the_name_of_the_method_was(client):
    client.send(client.call(1, "/" + "%" * 7000, b""))
    assert status_of(client)[0] is Code.UNIMPLEMENTED


@pytest.mark.parametrize(
    ("value", "seconds"),
    [
        ("2S", 2.0),
        ("1500m", 1.5),
        ("250000u", 0.25),
        ("1H", 3600.0),
        ("5M", 300.0),
        ("10n", 1e-8),
        ("x", None),
        ("S", None),
        ("1000000000S", None),
    ],
)
def test_deadline_of_the_client(client, value, seconds):
    client.send(client.call(1, LATER, b"", grpc_timeout=value))
    assert client.timeouts_s[0] == (None if seconds is None else pytest.approx(seconds))


def test_fields_with_one_name_are_one(client):
    headers = client.headers(1, LATER, authorization="Bearer a")
    block = headers[9:] + client._encoder.encode([("authorization", "Bearer b")])
    client.send(encode_frame(headers[3], headers[4], 1, block), encode_frame(DATA, END_STREAM, 1, message(b"")))
    assert client.fields[0][b"authorization"] == b"Bearer a,Bearer b"


def test_message_of_a_status_may_be_any_text(client):
    client.send(client.call(1, LATER, b""))
    client.waiting[0][0].fail(Status(Code.NOT_FOUND, "100 % for Bücher\n", b"\0\1"))
    client.take()
    assert status_of(client) == (Code.NOT_FOUND, "100 %25 for B%C3%BCcher%0A")
    assert client.answers[1].fields["grpc-status-details-bin"] == "AAE"


@pytest.mark.parametrize("text", [" no ", "x" * (MESSAGE_CHARS_MAX - 1) + " cut here"], ids=["short", "long"])
def test_message_of_a_status_neither_begins_nor_ends_with_a_space(text):  # RFC 9113, 8.2.1
    assert dict(Status(Code.NOT_FOUND, text).fields())["grpc-message"] == text.split()[0]


def test_handler_that_fails_costs_only_its_own_call(client, caplog):
    def fail(call, body):
        raise ZeroDivisionError

    client.service.methods = {**client.service.methods, b"/test.Service/Bug": calls.Method(fail)}
    client.send(client.call(1, "/test.Service/Bug", b""), client.call(3, ECHO, b"hello"))
    assert status_of(client)[0] is Code.INTERNAL
    assert client.answers[3].data == message(b"hello")
    assert "ZeroDivisionError" in caplog.text
