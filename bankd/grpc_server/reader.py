"""Cut what a client sends into frames (RFC 9113, 4), and decode its header fields (RFC 7541)."""

import re
from collections.abc import Iterator, Sequence
from typing import Final

from hpack import Decoder, HPACKError
from hpack.table import HeaderTable

from bankd.grpc_server.frames import (
    CONTINUATION,
    END_HEADERS,
    FRAME_BYTES_MAX,
    HAS_PRIORITY,
    HEAD,
    HEADERS,
    PADDED,
    PREFACE,
    PRIORITY_BYTES,
    STREAM_MAX,
    ErrorCode,
)

BLOCK_BYTES_MAX: Final = 64 * 2**10  # of the encoded fields of one call

TABLE_FIELDS_MAX: Final = 32  # that are taken without the library, which limits the rest; each has at most 4 KiB
# A field of the table is named by INDEXED plus its index, in one byte or as the sum of two (RFC 7541, 5.1 and 6.1).
INDEXED: Final = 0x80
LONG_INDEX: Final = 0xFF  # the first of two
TABLE_SIZE_UPDATES: Final = range(0x20, 0x40)  # their first byte; allowed only before the first field (4.2)
FROM_TABLE: Final = re.compile(rb"[\x81-\xfe]|\xff[\x00-\x7f]")
ALL_FROM_TABLE: Final = re.compile(rb"(?:%b){1,%d}" % (FROM_TABLE.pattern, TABLE_FIELDS_MAX))

NAME: Final = re.compile(rb":?[!#$%&'*+.^_`|~0-9a-z-]+")
NOT_IN_VALUE: Final = re.compile(rb"[\0\r\n]")
MALFORMED: Final = (b"", b"")  # stands for a field that breaks these rules

Fields = Sequence[tuple[bytes, bytes]]
Frame = tuple[int, int, int, bytes]  # kind, flags, stream and body

_STATIC_TABLE: Final[Fields] = (MALFORMED, *HeaderTable.STATIC_TABLE)  # indexes begin with 1


class Broken(Exception):
    """The client broke the protocol."""

    def __init__(self, code: ErrorCode, why: str) -> None:
        super().__init__(why)
        self.code = code


class FrameReader:
    def __init__(self) -> None:
        self.greeted = False  # the client has sent the preface
        self._incomplete = b""  # the beginning of a frame
        self._block: tuple[int, int, bytearray] | None = (
            None  # a HEADERS frame that goes on: its flags, stream and body
        )
        self._decoder = Decoder(BLOCK_BYTES_MAX)
        self._table = _STATIC_TABLE  # a copy of the decoder's, by index
        self._saw_malformed = False  # such a field enters the table like any other

    def read(self, data: bytes) -> Iterator[Frame]:
        """Whole frames. All fields of a call are in one, without padding and priority. Raises Broken."""
        if self._incomplete:
            data = self._incomplete + data
        start, end = 0, len(data)
        if not self.greeted:
            start = self._take_preface(data)
        while self.greeted and end - start >= HEAD.size:
            high, low, kind, flags, number = HEAD.unpack_from(data, start)
            size = high << 8 | low
            if size > FRAME_BYTES_MAX:
                raise Broken(ErrorCode.FRAME_SIZE_ERROR, f"a frame of {size} bytes")
            after = start + HEAD.size + size
            if after > end:
                break
            frame = kind, flags, number & STREAM_MAX, data[start + HEAD.size : after]
            start = after
            if kind in (HEADERS, CONTINUATION) or self._block is not None:
                whole = self._take_headers(*frame)
                if whole is None:
                    continue
                frame = whole
            yield frame
        self._incomplete = data[start:]

    @property
    def held_bytes(self) -> int:
        """Of a frame, and of header fields, that have not arrived whole."""
        return len(self._incomplete) + (len(self._block[2]) if self._block else 0)

    def decode(self, block: bytes) -> Fields | None:
        """Nearly all fields of a client's later calls only name an entry of the table. The library takes many times as long for these, and
        decodes only the rest.

        None if a name or a value is malformed (RFC 9113, 8.2). Raises Broken.
        """
        end = found.end() if (found := ALL_FROM_TABLE.match(block)) else 0
        named = block[:end]
        codes = map(sum, FROM_TABLE.findall(named)) if LONG_INDEX in named else named
        try:
            fields = [self._table[code - INDEXED] for code in codes]
        except IndexError:
            raise Broken(ErrorCode.COMPRESSION_ERROR, "a field that the table does not have") from None
        if end < len(block):
            if end and block[end] in TABLE_SIZE_UPDATES:
                raise Broken(ErrorCode.COMPRESSION_ERROR, "the size of the table changes after a field")
            fields += self._decode_by_library(block[end:])
        return None if self._saw_malformed and MALFORMED in fields else fields

    def _decode_by_library(self, block: bytes) -> Fields:
        try:
            fields = list(map(_checked, self._decoder.decode(block, raw=True)))
        except HPACKError as error:
            raise Broken(ErrorCode.COMPRESSION_ERROR, str(error)) from None
        self._saw_malformed |= MALFORMED in fields
        dynamic = self._decoder.header_table.dynamic_entries
        self._table = (*_STATIC_TABLE, *(map(_checked, dynamic) if self._saw_malformed else dynamic))
        return fields

    def _take_preface(self, data: bytes) -> int:
        if not PREFACE.startswith(data[: len(PREFACE)]):
            raise Broken(ErrorCode.PROTOCOL_ERROR, "this port speaks gRPC, which needs HTTP/2")
        self.greeted = len(data) >= len(PREFACE)
        return len(PREFACE) if self.greeted else 0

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


def _checked(field: tuple[bytes, bytes]) -> tuple[bytes, bytes]:
    name, value = field
    return field if NAME.fullmatch(name) and not NOT_IN_VALUE.search(value) else MALFORMED


def without_padding(body: bytes) -> bytes:
    if not body or body[0] >= len(body):
        raise Broken(ErrorCode.PROTOCOL_ERROR, "more padding than there is")
    return body[1 : len(body) - body[0]]
