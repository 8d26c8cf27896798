"""HTTP/2 and gRPC on one connection of the server. Each part of an input is what one receive returns."""

from bankd.server.http2 import frames
from bankd.server.http2.frames import encode_frame, encode_settings, encode_window_update
from tests.fuzz.targets import MIB, join, split
from tests.server.http2.helpers import GREETING
from tests.server.http2.http2_client import ECHO, LATER, MANY, Client, message

COVERED = ("bankd.server.http2",)
MEMORY_BYTES_MAX = 4 * MIB


def seeds():
    first, second, third = Client(), Client(), Client()  # Each has its own table of header fields.
    block = third.headers(1, ECHO, content_length="10")[frames.HEAD_BYTES :]
    return [
        join(
            GREETING + first.call(1, ECHO, b"hello", grpc_timeout="1S", authorization="Bearer bank_x"),
            first.call(3, LATER, b"", grpc_timeout="20m") + encode_frame(frames.PING, 0, 0, b"12345678"),
            first.call(5, MANY, b"watch", grpc_encoding="gzip"),
            frames.encode_reset(5, frames.ErrorCode.CANCEL) + frames.encode_goaway(5, frames.ErrorCode.NO_ERROR, "end"),
        ),
        join(
            frames.PREFACE + encode_settings({frames.Setting.INITIAL_WINDOW_SIZE: 2}),
            second.call(1, ECHO, b"more than the window") + second.headers(3, LATER),
            encode_window_update(1, 5) + encode_window_update(0, 5) + encode_frame(frames.DATA, 0, 3, message(b"a")),
            encode_settings({frames.Setting.INITIAL_WINDOW_SIZE: 100, frames.Setting.MAX_FRAME_SIZE: 2**15}),
            encode_frame(frames.HEADERS, frames.END_HEADERS | frames.END_STREAM, 3, b"\x00\x01a\x01b"),
        ),
        GREETING
        + encode_frame(frames.HEADERS, frames.PADDED | frames.HAS_PRIORITY, 1, b"\x01" + bytes(5) + block[:4] + b"\0")
        + encode_frame(frames.CONTINUATION, frames.END_HEADERS, 1, block[4:])
        + encode_frame(frames.PRIORITY, 0, 3, bytes(5))
        + encode_frame(frames.DATA, frames.PADDED | frames.END_STREAM, 1, b"\x01" + message(b"hello") + b"\0"),
    ]


def read(data):
    client = Client(greets=False)
    connection = client.server
    for received in split(data):
        connection.receive(received)
        connection.check()
        while client.waiting:
            call, body = client.waiting.pop()
            call.answer(body)
    is_accepted = not connection.finished
    assert connection.held_bytes == sum(len(stream.unsent) for stream in connection.streams.values())
    connection.lose()
    return is_accepted
