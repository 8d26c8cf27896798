"""Cut what a client sends into frames (RFC 9113, 4)."""

from collections.abc import Iterator
from typing import Final

from bankd.grpc_server.frames import (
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
    STREAM_MAX,
    Broken,
    ErrorCode,
)
from bankd.grpc_server.header_fields import BLOCK_BYTES_MAX

Frame = tuple[int, int, int, bytes]  # kind, flags, stream and body

_LAYOUT: Final = END_HEADERS | PADDED | HAS_PRIORITY  # flags of a HEADERS frame; nearly all have only the first


class FrameReader:
    def __init__(self) -> None:
        self.greeted = False  # the client has sent the preface
        self._incomplete = b""  # the beginning of a frame
        self._block: tuple[int, int, bytearray] | None = None  # flags, stream and body of a HEADERS frame that goes on
        self.held_bytes = 0  # of a frame, and of header fields, that have not arrived whole

    def read(self, data: bytes) -> Iterator[Frame]:
        """Yield the whole frames. All fields of a call are in one, without padding and priority. Raises Broken."""
        if self._incomplete:
            data = self._incomplete + data
        start, end = (0, len(data)) if self.greeted else self._take_preface(data)
        while (begin := start + HEAD_BYTES) <= end:
            high, low, kind, flags, number = HEAD.unpack_from(data, start)
            size = high << 8 | low
            if size > FRAME_BYTES_MAX:
                raise Broken(ErrorCode.FRAME_SIZE_ERROR, f"a frame of {size} bytes")
            if begin + size > end:
                break
            start = begin + size
            frame = kind, flags, number & STREAM_MAX, data[begin:start]
            if self._block is None and (flags & _LAYOUT == END_HEADERS if kind == HEADERS else kind != CONTINUATION):
                yield frame
            elif (whole := self._take_headers(*frame)) is not None:
                yield whole
        self._incomplete = data[start:]
        self.held_bytes = len(self._incomplete) + (len(self._block[2]) if self._block else 0)

    def _take_preface(self, data: bytes) -> tuple[int, int]:
        """Return where the frames in `data` begin and end."""
        if not PREFACE.startswith(data[: len(PREFACE)]):
            raise Broken(ErrorCode.PROTOCOL_ERROR, "this port speaks gRPC, which needs HTTP/2")
        self.greeted = len(data) >= len(PREFACE)
        return (len(PREFACE), len(data)) if self.greeted else (0, 0)

    def _take_headers(self, kind: int, flags: int, number: int, body: bytes) -> Frame | None:
        """Return the whole frame, or None if it goes on."""
        if self._block is None:
            if kind == CONTINUATION:
                raise Broken(ErrorCode.PROTOCOL_ERROR, "a header block goes on that has not begun")
            if flags & PADDED:
                body = without_padding(body)
            if flags & HAS_PRIORITY:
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
    if not body or body[0] >= len(body):
        raise Broken(ErrorCode.PROTOCOL_ERROR, "more padding than there is")
    return body[1 : len(body) - body[0]]
