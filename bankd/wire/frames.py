"""Encode frames, and split a byte stream into frames.

Both sides of every connection speak in frames: a header of 24 bytes and a body, little-endian.

    u32 length       of everything after this field: 20 + the body
    u32 crc32c       of everything after this field
    u8  kind         FrameKind
    u8  flags        FLAG_*; a bit that is not known is ignored
    u16 method       methods.Method; 0 where the kind needs none
    u32 deadline_ms  milliseconds left to the caller; 0: no deadline
    u64 call_id      chosen by the caller, unique among its calls in progress; 0 where there is no call
    body

The length is checked before the body is buffered. After one invalid frame the stream is unusable, because the start of
the next frame cannot be found. This module does not interpret bodies, and does no I/O. docs/internals/protocol.md
describes the format for authors of other clients.
"""

from collections.abc import Mapping
from enum import IntEnum, unique
from struct import Struct
from typing import Final

from fastcrc.crc32 import iscsi as crc32c

from bankd.errors import ProtocolError
from bankd.values.classes import value_class

HEADER_BYTES: Final = 24
FRAME_BYTES_MAX: Final = 4 * 1024 * 1024
# The limit for a request body. It must still fit in a frame once it is wrapped in a log entry and an AppendRequest,
# including any fields that a newer client has added. BATCH_TRANSFERS_MAX rows of the longest ids take 3.2 MiB; with the
# longest memos fewer rows fit.
REQUEST_BYTES_MAX: Final = 3584 * 1024
HELLO_BYTES_MAX: Final = 4096  # the longest frame before a valid Hello
# A node always has room for a frame this small, even from a caller without rights.
SMALL_FRAME_BYTES_MAX: Final = 16 * 1024
# While a large frame arrives, every PROGRESS_BYTES of it count as a sign that the sender is alive. Fewer bytes must not
# count. Suppose that a length field is damaged, and is far too large. The pings and small responses that follow are
# then taken for the body of that frame, and would keep the broken connection alive.
PROGRESS_BYTES: Final = 16 * 1024

FLAG_HOPPED: Final = 1  # forwarded once by a node: never forwarded again
FLAG_BACKGROUND: Final = 2  # a write that is no sign of traffic, so it takes the bank from no other instance
FLAG_PIPELINED: Final = 4  # a write that must not overtake the earlier writes on its connection
FLAG_BUNDLE: Final = 8  # a write that a node has joined from the calls of several clients, and can split again
FLAG_SKIPPED: Final = 0x100  # never sent on the wire: the decoder has dropped the body of this request

_PREFIX: Final = Struct("<II")  # length, crc
_COVERED: Final = Struct("<BBHIQ")  # what the CRC covers of the header
_HEADER: Final = Struct("<IIBBHIQ")
_LENGTH_BYTES: Final = 4
_CRC_END: Final = _PREFIX.size
_LENGTH_MIN: Final = HEADER_BYTES - _LENGTH_BYTES

assert _HEADER.size == HEADER_BYTES == _PREFIX.size + _COVERED.size


@unique
class FrameKind(IntEnum):
    """The numbers are on the wire: never reused."""

    HELLO = 1  # the first frame each way
    REQUEST = 2  # a call
    RESPONSE = 3  # its result
    ERROR = 4  # its refusal; with call id 0, the refusal of the connection
    ITEM = 5  # one message of a stream: between peers, a Raft message
    END = 6  # the stream of this call id is over
    CANCEL = 7  # the caller no longer waits; a write in progress is not undone
    PING = 8  # asks for a PONG with the same call id and body
    PONG = 9
    GOAWAY = 10  # asks for no new requests on this connection
    TRACE = 11  # the trace of the request that follows with the same call id; only for nodes with Feature.TRACE
    # A write that a follower has authorized and forwards with the caller's identity (peers/origins.py).
    CHECKED = 12


# Aliases for the hot path. Python finds a global faster than a member of an enum.
REQUEST: Final = FrameKind.REQUEST
RESPONSE: Final = FrameKind.RESPONSE
ITEM: Final = FrameKind.ITEM
TRACE: Final = FrameKind.TRACE
CHECKED: Final = FrameKind.CHECKED

_KINDS: Final[Mapping[int, FrameKind]] = {int(kind): kind for kind in FrameKind}


@value_class
class Frame:
    kind: FrameKind
    flags: int
    method: int
    deadline_ms: int
    call_id: int
    body: bytes


def encode_frame(
    kind: FrameKind, method: int, call_id: int, body: bytes = b"", *, flags: int = 0, deadline_ms: int = 0
) -> bytes:
    """The bytes of one frame. The body is copied once."""
    assert len(body) <= FRAME_BYTES_MAX - HEADER_BYTES, f"a body of {len(body)} bytes fits no frame"
    covered = _COVERED.pack(kind, flags, method, deadline_ms, call_id)
    return _PREFIX.pack(_LENGTH_MIN + len(body), crc32c(body, crc32c(covered))) + covered + body


def sole_response(data: bytes, call_id: int) -> bytes | None:
    """The body, if `data` is exactly the response to this call, without flags; None for anything else."""
    if len(data) < HEADER_BYTES:
        return None
    length, crc, kind, flags, _method, _deadline_ms, answered_id = _HEADER.unpack_from(data)
    is_whole = length == len(data) - _LENGTH_BYTES and crc32c(data[_CRC_END:]) == crc
    return data[HEADER_BYTES:] if is_whole and answered_id == call_id and kind == RESPONSE and not flags else None


class FrameDecoder:
    """An incremental decoder, which takes bytes in chunks of any size and returns complete frames.

    `frame_bytes_max` limits one frame, header included. The accepting side starts with HELLO_BYTES_MAX, and raises the
    limit once it has accepted the Hello. Earlier bytes are checked against the low limit, so the dialing side must wait
    for the response to its Hello before it sends more. The dialing side chose its peer, and starts with
    FRAME_BYTES_MAX, because the acceptor may send frames right after its own Hello.

    Invariant: `pending_bytes` < `frame_bytes_max`. While `feed` runs, the decoder additionally holds at most one
    received chunk and a copy of it.
    """

    def __init__(self, frame_bytes_max: int = HELLO_BYTES_MAX) -> None:
        self.frame_bytes_max = frame_bytes_max
        self._pending = bytearray()  # the beginning of one frame
        self.missing_bytes = HEADER_BYTES  # how many more bytes `feed` needs before it parses again
        self.has_advanced = False  # The last `feed` completed another PROGRESS_BYTES of an unfinished frame.
        self._fault: str | None = None  # the error message, once the stream is corrupt
        self._skipped_crc: int | None = None  # the running checksum of a request that is being skipped, or else None

    @property
    def pending_bytes(self) -> int:
        return len(self._pending)

    @property
    def pending_call_id(self) -> int:
        """The call id in the header of the frame that `has_advanced`. No checksum has confirmed it yet."""
        call_id: int = _HEADER.unpack_from(self._pending)[-1]
        return call_id

    @property
    def holds_large_frame(self) -> bool:
        """Whether it keeps the beginning of a frame that has more than SMALL_FRAME_BYTES_MAX bytes."""
        return len(self._pending) + self.missing_bytes > SMALL_FRAME_BYTES_MAX and self._skipped_crc is None

    def skip_request(self) -> bool:
        """Drop the body of the large request that is arriving. Return False, and drop nothing, if there is none.

        `feed` returns the request when all of it has passed: with FLAG_SKIPPED, and without a body. Its checksum is
        checked as always, so a refusal never goes to a call id that was damaged on the way.
        """
        if not self.holds_large_frame or self._pending[_CRC_END] != REQUEST:  # The byte after the CRC is the kind.
            return False
        self._skipped_crc = crc32c(bytes(self._pending[_CRC_END:]))
        self._pending = self._pending[:HEADER_BYTES]
        return True

    def feed(self, data: bytes) -> list[Frame]:
        """Consume received bytes, and return the frames that are now complete, in order.

        Raises:
          ProtocolError: the stream is corrupt, and every later call raises too. Intact frames before the fault
            in the same `data` are dropped as well. Their callers see only a lost connection.
        """
        if self._fault is not None:
            raise ProtocolError(self._fault)
        pending = self._pending
        self.has_advanced = False
        if pending:
            if self._skipped_crc is not None:
                return self._skip(data, self._skipped_crc)
            # Gathered in a bytearray and looked at only when enough is there: a frame that trickles in
            # byte by byte costs its size once, not its size squared.
            pending += data
            if len(data) < self.missing_bytes:
                self.missing_bytes -= len(data)
                self.has_advanced = len(pending) // PROGRESS_BYTES > (len(pending) - len(data)) // PROGRESS_BYTES
                return []
            data = bytes(pending)
            pending.clear()  # before bodies are cut out: two copies of a large frame at most, never three
        try:
            frames, consumed = self._split_frames(data)
        except ProtocolError as error:
            self._fault = str(error)
            raise
        if consumed < len(data):
            pending += data[consumed:]
            self.has_advanced = len(pending) >= PROGRESS_BYTES
        return frames

    def _skip(self, data: bytes, crc_before: int) -> list[Frame]:
        """Do as `feed` does while a request is skipped: add its bytes to the checksum, and drop them."""
        dropped, rest = data[: self.missing_bytes], data[self.missing_bytes :]
        self._skipped_crc = crc32c(dropped, crc_before)
        self.missing_bytes -= len(dropped)
        if self.missing_bytes:
            return []
        _, crc, _, flags, method, deadline_ms, call_id = _HEADER.unpack(self._pending)
        if crc != self._skipped_crc:
            self._fault = "a frame fails its checksum"
            raise ProtocolError(self._fault)
        self._pending.clear()
        self._skipped_crc = None
        return [Frame(REQUEST, flags | FLAG_SKIPPED, method, deadline_ms, call_id, b""), *self.feed(rest)]

    def _split_frames(self, data: bytes) -> tuple[list[Frame], int]:
        """Return the complete frames at the start of `data`, and the number of bytes that they take."""
        frames: list[Frame] = []
        start = 0
        size = len(data)
        length_max = self.frame_bytes_max - _LENGTH_BYTES
        while size - start >= HEADER_BYTES:
            length, crc, kind, flags, method, deadline_ms, call_id = _HEADER.unpack_from(data, start)
            if not _LENGTH_MIN <= length <= length_max:
                raise ProtocolError(f"a frame of {length + _LENGTH_BYTES} bytes, {self.frame_bytes_max} are allowed")
            end = start + _LENGTH_BYTES + length
            if end > size:
                self.missing_bytes = end - size
                return frames, start
            covered_end = start + HEADER_BYTES
            body = data[covered_end:end]
            if crc32c(body, crc32c(data[start + _CRC_END : covered_end])) != crc:
                raise ProtocolError("a frame fails its checksum")
            known_kind = _KINDS.get(kind)
            if known_kind is None:
                raise ProtocolError(f"a frame of unknown kind {kind}")
            frames.append(Frame(known_kind, flags, method, deadline_ms, call_id, body))
            start = end
        self.missing_bytes = HEADER_BYTES - (size - start)
        return frames, start
