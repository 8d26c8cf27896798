"""HTTP/2 constants, and encoders for the frames and header blocks that the server sends (RFC 9113, 6)."""

from collections.abc import Iterable
from enum import IntEnum, unique
from struct import Struct
from typing import Final

from hpack import Encoder, NeverIndexedHeaderTuple

PREFACE: Final = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"  # what a client sends first

HEAD: Final = Struct(">HBBBL")  # the frame header: 24-bit length (as 16 + 8 bits), type, flags, stream id
HEAD_BYTES: Final = HEAD.size
FRAME_BYTES_MAX: Final = 16_384  # the largest frame that this server accepts, which is the protocol's default
WINDOW_BYTES_DEFAULT: Final = 65_535
WINDOW_BYTES_MAX: Final = 2**31 - 1
STREAM_MAX: Final = 2**31 - 1

# Frame types. They are plain ints, because comparing IntEnum members is slower, and happens several times per call.
DATA: Final = 0
HEADERS: Final = 1
PRIORITY: Final = 2
RST_STREAM: Final = 3
SETTINGS: Final = 4
PUSH_PROMISE: Final = 5
PING: Final = 6
GOAWAY: Final = 7
WINDOW_UPDATE: Final = 8
CONTINUATION: Final = 9

# Frame flags.
ACK: Final = 0x1
END_STREAM: Final = 0x1
END_HEADERS: Final = 0x4
PADDED: Final = 0x8
HAS_PRIORITY: Final = 0x20

SETTING: Final = Struct(">HL")  # the id and the value of one setting
NUMBER: Final = Struct(">L")  # a stream id, an error code or a window increment
PING_BYTES: Final = 8
PRIORITY_BYTES: Final = 5  # the size of a PRIORITY frame's body, and of the priority in a HEADERS frame
GOAWAY_BYTES_MIN: Final = 8


@unique
class Setting(IntEnum):
    ENABLE_PUSH = 2
    MAX_CONCURRENT_STREAMS = 3
    INITIAL_WINDOW_SIZE = 4
    MAX_FRAME_SIZE = 5
    MAX_HEADER_LIST_SIZE = 6


@unique
class ErrorCode(IntEnum):
    NO_ERROR = 0
    PROTOCOL_ERROR = 1
    FLOW_CONTROL_ERROR = 3
    STREAM_CLOSED = 5
    FRAME_SIZE_ERROR = 6
    REFUSED_STREAM = 7
    CANCEL = 8
    COMPRESSION_ERROR = 9


class Broken(Exception):
    """A connection error: the client has violated the protocol."""

    def __init__(self, code: ErrorCode, why: str) -> None:
        super().__init__(why)
        self.code = code


_STREAM_ID_OFFSET: Final = HEAD_BYTES - NUMBER.size
_ENCODER: Final = Encoder()


def encode_frame(kind: int, flags: int, stream: int, body: bytes = b"") -> bytes:
    size = len(body)
    return HEAD.pack(size >> 8, size & 0xFF, kind, flags, stream) + body


def encode_fields(fields: Iterable[tuple[str, str]]) -> bytes:
    """Encode a header block without the dynamic table, so that it is valid on any connection at any time."""
    return _ENCODER.encode(
        [NeverIndexedHeaderTuple(name.encode(), value.encode()) for name, value in fields], huffman=False
    )


class ResponseFrames:
    """A pre-encoded template for the three frames of a unary response: headers, data and trailers."""

    def __init__(self, fields: bytes, trailers: bytes) -> None:
        self.fields, self.trailers = fields, trailers
        first, last = (
            encode_frame(HEADERS, END_HEADERS, 0, fields),
            encode_frame(HEADERS, END_HEADERS | END_STREAM, 0, trailers),
        )
        # Keep both frame headers up to the stream id, which `encode` fills in.
        self._first, self._last = first[:_STREAM_ID_OFFSET], last[:_STREAM_ID_OFFSET]

    def encode(self, stream: int, data: bytes) -> bytes:
        stream_id = NUMBER.pack(stream)
        # Three bytes of length, then two zero bytes: the type DATA, and no flags.
        data_head = (len(data) << 16).to_bytes(_STREAM_ID_OFFSET)
        return b"".join(
            (self._first, stream_id, self.fields, data_head, stream_id, data, self._last, stream_id, self.trailers)
        )


def encode_settings(settings: dict[Setting, int]) -> bytes:
    return encode_frame(SETTINGS, 0, 0, b"".join(SETTING.pack(name, value) for name, value in settings.items()))


def encode_window_update(stream: int, size: int) -> bytes:
    return encode_frame(WINDOW_UPDATE, 0, stream, NUMBER.pack(size))


def encode_reset(stream: int, code: ErrorCode) -> bytes:
    return encode_frame(RST_STREAM, 0, stream, NUMBER.pack(code))


def encode_goaway(last_stream: int, code: ErrorCode, why: str = "") -> bytes:
    return encode_frame(GOAWAY, 0, 0, NUMBER.pack(last_stream) + NUMBER.pack(code) + why.encode())
