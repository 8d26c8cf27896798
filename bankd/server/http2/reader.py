"""Split the bytes from a client into HTTP/2 frames (RFC 9113, 4), and validate padding, priorities and settings.

`Http2Connection` feeds a `FrameReader` with each read from the socket. `number` is always a stream id, and `Broken` is
a protocol error that ends the connection.
"""

from collections.abc import Iterator
from typing import Final

from bankd.server.http2.frames import (
    ACK,
    CONTINUATION,
    END_HEADERS,
    FRAME_BYTES_MAX,
    HAS_PRIORITY,
    HEAD,
    HEAD_BYTES,
    HEADERS,
    PADDED,
    PREFACE,
    PRIORITY_BYTES,
    SETTING,
    SETTINGS,
    STREAM_MAX,
    WINDOW_BYTES_MAX,
    Broken,
    ErrorCode,
    Setting,
)
from bankd.server.http2.header_fields import BLOCK_BYTES_MAX

Frame = tuple[int, int, int, bytes]  # kind, flags, stream and body

# The flags that decide how a HEADERS frame is parsed. Nearly all such frames have only END_HEADERS among them.
_LAYOUT: Final = END_HEADERS | PADDED | HAS_PRIORITY


class FrameReader:
    def __init__(self) -> None:
        self.greeted = False  # the client has sent the preface, and the head of its SETTINGS frame
        self._incomplete = b""  # the beginning of a frame
        self._block: tuple[int, int, bytearray] | None = None  # flags, stream and body, awaiting CONTINUATION
        self.held_bytes = 0  # the bytes buffered in `_incomplete` and `_block`

    def read(self, data: bytes) -> Iterator[Frame]:
        """Yield the complete frames. Raises Broken.

        A HEADERS frame is merged with its CONTINUATION frames, and its padding and priority are removed.
        """
        if self._incomplete:
            data = self._incomplete + data
        start, end = (0, len(data)) if self.greeted else self._take_preface(data)
        while (body_start := start + HEAD_BYTES) <= end:
            size_high, size_low, kind, flags, number = HEAD.unpack_from(data, start)
            size = (size_high << 8) | size_low  # 24 bits, which `struct` cannot read as one field
            if size > FRAME_BYTES_MAX:
                raise Broken(ErrorCode.FRAME_SIZE_ERROR, f"a frame of {size} bytes")
            if body_start + size > end:
                break
            start = body_start + size
            frame = kind, flags, number & STREAM_MAX, data[body_start:start]
            # Most frames need no further work. The exceptions are a HEADERS frame that is incomplete or has padding or
            # a priority, a CONTINUATION, and any frame that arrives within a header block.
            is_plain = (flags & _LAYOUT) == END_HEADERS if kind == HEADERS else kind != CONTINUATION
            if self._block is None and is_plain:
                yield frame
            elif (whole := self._take_headers(*frame)) is not None:
                yield whole
        self._incomplete = data[start:]
        self.held_bytes = len(self._incomplete) + (len(self._block[2]) if self._block else 0)

    def _take_preface(self, data: bytes) -> tuple[int, int]:
        """Check the client's preface. Return where the frames in `data` begin and end, or (0, 0) to wait for more."""
        if not PREFACE.startswith(data[: len(PREFACE)]):
            raise Broken(ErrorCode.PROTOCOL_ERROR, "this port speaks gRPC, which needs HTTP/2")
        if len(data) < len(PREFACE) + HEAD_BYTES:
            return 0, 0
        self.greeted = True
        _, _, kind, flags, _ = HEAD.unpack_from(data, len(PREFACE))
        if kind != SETTINGS or flags & ACK:
            raise Broken(ErrorCode.PROTOCOL_ERROR, "the first frame must have the client's settings")
        return len(PREFACE), len(data)

    def _take_headers(self, kind: int, flags: int, number: int, body: bytes) -> Frame | None:
        """Add a HEADERS or CONTINUATION frame to the header block. Return the block once it is complete."""
        if self._block is None:
            if kind == CONTINUATION:
                raise Broken(ErrorCode.PROTOCOL_ERROR, "a header block goes on that has not begun")
            if flags & PADDED:
                body = without_padding(body)
            if flags & HAS_PRIORITY:
                check_priority(number, body[:PRIORITY_BYTES])
                body = body[PRIORITY_BYTES:]
            if flags & END_HEADERS:
                return kind, flags, number, body
            self._block = flags, number, bytearray(body)
            return None
        first_flags, first_number, block = self._block
        block += body
        if kind != CONTINUATION or number != first_number or len(block) > BLOCK_BYTES_MAX:
            raise Broken(ErrorCode.PROTOCOL_ERROR, "a header block does not end")
        if not flags & END_HEADERS:
            return None
        self._block = None
        return HEADERS, first_flags, first_number, bytes(block)


def without_padding(body: bytes) -> bytes:
    """Strip the padding from a frame's body, whose first byte is the length of the padding. Raises Broken."""
    if not body or body[0] >= len(body):
        raise Broken(ErrorCode.PROTOCOL_ERROR, "more padding than there is")
    return body[1 : len(body) - body[0]]


def check_priority(number: int, body: bytes) -> None:
    """Raise Broken unless this is a valid priority of stream `number` (6.3; RFC 7540, 5.3.1).

    The stream may be idle, and an idle stream must not be reset (6.4). So a wrong priority ends the connection.
    """
    if len(body) != PRIORITY_BYTES:
        raise Broken(ErrorCode.FRAME_SIZE_ERROR, f"a priority of {len(body)} bytes")
    depends_on = int.from_bytes(body[:-1], "big") & STREAM_MAX  # The last byte is the weight.
    if number in (0, depends_on):
        raise Broken(ErrorCode.PROTOCOL_ERROR, "a priority of no stream, or a stream that depends on itself")


def read_settings(flags: int, body: bytes) -> dict[int, int]:
    """Return the last value of each setting. Raises Broken if any value is invalid, also an earlier one (6.5.2)."""
    if len(body) % SETTING.size or (flags & ACK and body):
        raise Broken(ErrorCode.FRAME_SIZE_ERROR, f"settings of {len(body)} bytes")
    for name, value in SETTING.iter_unpack(body):
        if name == Setting.INITIAL_WINDOW_SIZE and value > WINDOW_BYTES_MAX:
            raise Broken(ErrorCode.FLOW_CONTROL_ERROR, f"a window of {value} bytes")
        is_wrong_size = name == Setting.MAX_FRAME_SIZE and not FRAME_BYTES_MAX <= value < 2**24
        if is_wrong_size or (name == Setting.ENABLE_PUSH and value > 1):
            raise Broken(ErrorCode.PROTOCOL_ERROR, f"the setting {Setting(name).name} cannot be {value}")
    return dict(SETTING.iter_unpack(body))
