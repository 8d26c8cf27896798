"""The server side of one HTTP/2 connection (RFC 9113), as a state machine without I/O or a clock.

Pass received bytes to `receive`, send what appears in `output`, and call `check` once a second. Each gRPC call is one
stream.

- Incoming data is consumed immediately. A stream's initial window fits a whole request, so it rarely needs a
  WINDOW_UPDATE.
- Outgoing data is buffered until the client's flow-control windows allow it.
- Headers are encoded without HPACK's dynamic table, so all connections can reuse the same bytes.
- `go_away` shuts down gracefully. It sends a GOAWAY and a PING. When the client acknowledges the PING, all its earlier
  streams have arrived, and these are still served.

As in the RFC, *fields* are headers, and numbers such as (6.1) are its sections. `number` is always a stream id. The ids
of a client's streams are odd, which `number & 1` tests. A stream's `credit` is what the client's WINDOW_UPDATEs have
granted it, minus the data sent on it. Its send window is that credit plus the client's initial window size.

Limits: STREAMS_MAX concurrent calls, FIELDS_BYTES_MAX bytes of headers for each, and HELD_BYTES_MAX bytes of buffered
responses. A client that exceeds the last limit, or violates the protocol, is disconnected. Each time a client raises
its initial window size, the server retries every blocked stream. So these retries are limited to TRIES_MAX a second.
"""

from collections import OrderedDict
from collections.abc import Callable
from operator import attrgetter
from typing import Final

from bankd.server.http2.frames import (
    ACK,
    DATA,
    END_HEADERS,
    END_STREAM,
    FRAME_BYTES_MAX,
    GOAWAY,
    GOAWAY_BYTES_MIN,
    HEADERS,
    NUMBER,
    PADDED,
    PING,
    PING_BYTES,
    PRIORITY,
    PUSH_PROMISE,
    RST_STREAM,
    SETTINGS,
    STREAM_MAX,
    WINDOW_BYTES_DEFAULT,
    WINDOW_BYTES_MAX,
    WINDOW_UPDATE,
    Broken,
    ErrorCode,
    ResponseFrames,
    Setting,
    encode_frame,
    encode_goaway,
    encode_reset,
    encode_settings,
    encode_window_update,
)
from bankd.server.http2.header_fields import FIELDS_BYTES_MAX, FieldDecoder, Fields
from bankd.server.http2.reader import FrameReader, check_priority, read_settings, without_padding
from bankd.server.http2.request_head import Malformed, are_trailers
from bankd.server.http2.rights import ConnectionRights, FindStanding, allow_all
from bankd.server.http2.stream import STREAM_WINDOW_BYTES, Stream

STREAMS_MAX: Final = 20_000
CONNECTION_WINDOW_BYTES: Final = 16 * 2**20
RENEWED_BELOW_BYTES: Final = CONNECTION_WINDOW_BYTES // 2
HELD_BYTES_MAX: Final = 64 * 2**20
TRIES_MAX: Final = 5 * STREAMS_MAX
LEAVE_S_MAX: Final = 3  # how long a streaming call may take to drain after the final GOAWAY
SENT_FRAME_BYTES_MAX: Final = 64 * 2**10  # a client may allow larger ones; then one answer would hold up all others

_GREETING: Final = encode_settings(
    {
        Setting.MAX_CONCURRENT_STREAMS: STREAMS_MAX,
        Setting.INITIAL_WINDOW_SIZE: STREAM_WINDOW_BYTES,
        Setting.MAX_HEADER_LIST_SIZE: FIELDS_BYTES_MAX,
    }
) + encode_window_update(0, CONNECTION_WINDOW_BYTES - WINDOW_BYTES_DEFAULT)

_NO_TABLE: Final = b"\x20"  # before the first header block: its sender keeps no dynamic table (RFC 7541, 6.3)
_GOAWAY_PING: Final = b"farewell"  # the payload of the PING that follows the first GOAWAY
_KEEPALIVE_PING: Final = b"alive?  "

# A grpc-go client sends this PING to estimate the bandwidth-delay product (bdp_estimator.go). Once it has the ACK, it
# pings again on the next response. With small responses it learns nothing from that, and each PING wakes the server. So
# the server delays the ACK until it has sent PONG_AFTER_BYTES, or until the next `check`.
BANDWIDTH_PING: Final = bytes((2, 4, 16, 16, 9, 14, 7, 7))
PONG_AFTER_BYTES: Final = WINDOW_BYTES_DEFAULT // 4


class Http2Connection:
    def __init__(
        self,
        make_stream: Callable[["Http2Connection", int], Stream],
        on_output: Callable[[], None],
        find_standing: FindStanding = allow_all,
    ) -> None:
        """Begin a connection without streams.

        `on_output` is called when output becomes available, and when the connection is finished. `find_standing` says
        whether the token of a call is valid. Callers without a valid one get fewer resources (rights.py).
        """
        self.output: list[bytes] = []
        self.streams: dict[int, Stream] = {}
        self.finished = False  # send what is in `output`, and close the connection
        self.held_bytes = 0  # response bytes that are blocked by flow control
        self.rights = ConnectionRights(find_standing)
        self.age_s = 0  # seconds since the connection began, counted by `check`
        self.idle_s = 0  # seconds without a new call or an open unary call
        self._make_stream = make_stream
        self._on_output = on_output
        self.reader = FrameReader()
        self._decoder = FieldDecoder()
        self._greeting = _GREETING  # the first thing that is sent, once the client has shown that it speaks HTTP/2
        self._pong = b""  # the delayed ACK of a BANDWIDTH_PING
        self._bytes_until_pong = 0
        self._last_stream = 0  # the highest stream id that the client has opened
        self._last_reset = 0  # the highest stream that this side has reset

        # Flow control. `_receive_window` and `_send_window` are those of the whole connection.
        self._credit_max = 0  # an upper bound for the credit of every stream
        self._receive_window = CONNECTION_WINDOW_BYTES
        self._send_window = WINDOW_BYTES_DEFAULT
        self._initial_window = WINDOW_BYTES_DEFAULT  # the initial send window of a stream
        self._frame_bytes_max = FRAME_BYTES_MAX  # of frames that are sent
        self._blocked: dict[int, Stream] = {}  # streams that wait for their own send window
        self._awaiting_connection_window: OrderedDict[int, Stream] = OrderedDict()  # the longest wait first
        self._window_grew = False  # whether the initial window has grown since `_blocked` was last retried
        self._tries = 0  # retries of blocked streams in this second

        self._has_sent_fields = False  # whether `_NO_TABLE` has gone out with the first header block

        # Shutdown
        self._going_away = False  # whether any GOAWAY has been sent
        self._accepts_streams = True  # until the final GOAWAY
        self._refuses_since_s = 0  # `age_s` at the final GOAWAY

    @property
    def greeted(self) -> bool:
        """Whether the client has shown that it speaks HTTP/2."""
        return self.reader.greeted

    @property
    def is_unused(self) -> bool:
        """Whether the client has been connected since the last check, and has never made a call."""
        return self.age_s > 0 and not self._last_stream

    @property
    def only_watches(self) -> bool:
        """Whether the client follows the change feed, and has no other unary call in progress."""
        streams = self.streams.values()
        return any(one.is_watch for one in streams) and all(one.is_watch or one.is_long_lived for one in streams)

    def write(self, data: bytes) -> None:
        """Queue bytes in `output`. Put our SETTINGS before the first bytes, and add a delayed PING ACK if it is due."""
        if not self.output:
            self._on_output()
        if self._greeting:
            data, self._greeting = self._greeting + data, b""
        if self._pong:
            self._bytes_until_pong -= len(data)
            if self._bytes_until_pong <= 0:
                data, self._pong = data + self._pong, b""
        self.output.append(data)

    # The end of the connection

    def go_away(self) -> None:
        """Ask the client to make new calls elsewhere.

        The connection is `finished` once the client has acknowledged this and all calls are answered.
        """
        if not self._going_away:
            self._going_away = True
            self.write(
                encode_goaway(STREAM_MAX, ErrorCode.NO_ERROR, "connect again") + encode_frame(PING, 0, 0, _GOAWAY_PING)
            )

    def refuse_streams(self) -> None:
        """Send the final GOAWAY, which names the last stream that will be served, and end all streaming calls."""
        if self._accepts_streams:
            self._going_away = True
            self._accepts_streams = False
            self.write(encode_goaway(self._last_stream, ErrorCode.NO_ERROR, "connect again"))
            self._refuses_since_s = self.age_s
            for stream in self._long_lived_streams():
                stream.leave()
            self.finished |= not self.streams

    def check(self) -> None:
        """Enforce timeouts, and retry the blocked streams that TRIES_MAX has held back. Call this once a second."""
        self.age_s += 1
        self._tries = 0
        if self.greeted:
            self.rights.check()
        if self._window_grew:
            self._retry_blocked()
        self._send_pong()
        self.idle_s = self.idle_s + 1 if all(stream.is_long_lived for stream in self.streams.values()) else 0
        if not self._accepts_streams and self.age_s - self._refuses_since_s >= LEAVE_S_MAX:
            for stream in self._long_lived_streams():
                self.reset(stream, ErrorCode.REFUSED_STREAM)
        for stream in list(self.streams.values()):
            if not stream.closed:  # the end of one call may end others
                stream.check(self.age_s - stream.began_s)

    def _long_lived_streams(self) -> list[Stream]:
        return [stream for stream in self.streams.values() if stream.is_long_lived]

    def send_keepalive(self) -> None:
        """Send a keepalive PING."""
        self.write(encode_frame(PING, 0, 0, _KEEPALIVE_PING))

    def lose(self) -> None:
        """Cancel all streams, because the socket has closed."""
        streams, self.streams = self.streams, {}
        self.finished = True
        self._on_output = lambda: None  # Break the reference cycle, so that the buffers are freed at once.
        for stream in streams.values():
            stream.closed = True
            stream.release()
        for stream in streams.values():  # a second pass, because cancelling one call may answer others
            stream.cancel()

    def _fail(self, code: ErrorCode, why: str) -> None:
        """End the connection with a GOAWAY that names the last accepted stream.

        The client may transparently retry all later streams, so none of them may be served.
        """
        if not self.finished:
            self.finished = self._going_away = True
            self._accepts_streams = False
            if self._greeting and not self.greeted:  # Nothing was sent yet, and the client may not speak HTTP/2.
                self._greeting = b""
                self.write(_http1_error(why))
            else:
                self.write(encode_goaway(self._last_stream, code, why))

    def _fail_unread(self) -> None:
        """Disconnect a client that does not read its responses.

        The code must be NO_ERROR. With any other, gRPC libraries report the calls in flight as refused, although they
        may have taken effect.
        """
        self._fail(ErrorCode.NO_ERROR, "too many answers wait for this client")

    # Sending

    def send_fields(self, stream: Stream, block: bytes, flags: int = END_HEADERS) -> None:
        if not self._has_sent_fields:
            self._has_sent_fields = True
            block = _NO_TABLE + block
        self.write(encode_frame(HEADERS, flags, stream.number, block))

    def send_last_fields(self, stream: Stream, block: bytes) -> None:
        """Send the header block that ends a stream, such as its trailers."""
        self.send_fields(stream, block, END_HEADERS | END_STREAM)
        self._close(stream)

    def send_data(self, stream: Stream, data: bytes, trailers: bytes | None = None) -> None:
        """Send as much as the client's windows allow, and the rest later.

        `trailers` are fields that end the stream after that.
        """
        self.held_bytes += len(data)
        stream.unsent += data
        stream.trailers = trailers
        self._send_buffered(stream)
        if self.held_bytes > HELD_BYTES_MAX:
            self._fail_unread()

    def respond(self, stream: Stream, frames: ResponseFrames, data: bytes) -> None:
        """Send a whole response: its headers, `data` and its trailers.

        Nearly always, one write of prebuilt frames is enough. The general path is needed if the data exceeds a window
        or a frame, if the request has not ended, or if these are the connection's first headers (see `_NO_TABLE`).
        """
        size = len(data)
        has_room = size <= self._send_window and size <= self._initial_window + stream.credit
        if has_room and size <= self._frame_bytes_max and stream.client_ended and self._has_sent_fields:
            self._send_window -= size
            self.write(frames.encode(stream.number, data))
            self._close(stream)
        else:
            self.send_fields(stream, frames.fields)
            self.send_data(stream, data, frames.trailers)

    def make_room(self, stream: Stream, size: int) -> None:
        """Enlarge a stream's receive window by `size` bytes."""
        stream.receive_window += size
        self.write(encode_window_update(stream.number, size))

    def _send_buffered(self, stream: Stream) -> None:
        """Send as much of a stream's buffered data as flow control allows."""
        self._stop_waiting(stream)
        while stream.unsent:
            window = self._initial_window + stream.credit
            if window <= 0:
                self._blocked[stream.number] = stream
                return
            if self._send_window <= 0:
                self._awaiting_connection_window[stream.number] = stream
                return
            piece = bytes(stream.unsent[: min(self._send_window, window, self._frame_bytes_max)])
            del stream.unsent[: len(piece)]
            self._send_window -= len(piece)
            stream.credit -= len(piece)
            self.held_bytes -= len(piece)
            self.write(encode_frame(DATA, 0, stream.number, piece))
        if stream.trailers is not None:
            self.send_last_fields(stream, stream.trailers)
        else:
            stream.unsent_drained()

    def _use_connection_window(self) -> None:
        """Resume the streams that were waiting for the connection's window, until that is used up again."""
        while self._awaiting_connection_window and self._send_window > 0 and not self.finished:
            self._send_buffered(next(iter(self._awaiting_connection_window.values())))

    def _retry_blocked(self) -> None:
        if self._tries + len(self._blocked) > TRIES_MAX:
            return  # until the next check
        self._tries += len(self._blocked)
        self._window_grew = False
        for stream in list(self._blocked.values()):
            self._send_buffered(stream)

    def _stop_waiting(self, stream: Stream) -> None:
        self._blocked.pop(stream.number, None)
        self._awaiting_connection_window.pop(stream.number, None)

    def _close(self, stream: Stream) -> None:
        stream.closed = True
        stream.release()
        del self.streams[stream.number]
        if stream.unsent:
            self.held_bytes -= len(stream.unsent)
            stream.unsent.clear()
            self._stop_waiting(stream)
        if not stream.client_ended:  # Tell the client to stop sending the request.
            self._send_reset(stream.number, ErrorCode.NO_ERROR)
        if not self._accepts_streams and not self.streams:
            self.finished = True
            if not self.output:  # the client has cancelled the last call
                self._on_output()

    def reset(self, stream: Stream, code: ErrorCode) -> None:
        """End this stream without an answer, and cancel its call."""
        stream.client_ended = True
        self._send_reset(stream.number, code)
        self._close(stream)
        stream.cancel()

    def _send_reset(self, number: int, code: ErrorCode) -> None:
        self._last_reset = max(self._last_reset, number)
        self.write(encode_reset(number, code))

    # Receiving

    def receive(self, data: bytes) -> None:
        """Process bytes from the client. After a protocol error, the connection is `finished`."""
        if self.finished:
            return
        was_greeted = self.reader.greeted
        try:
            for kind, flags, number, body in self.reader.read(data):
                if kind == HEADERS:
                    self._take_fields(flags, number, self._decoder.decode(body))
                elif kind == DATA:
                    self._take_data(flags, number, body)
                else:
                    self._take_other(kind, flags, number, body)
                if self.finished:
                    return
            if self._window_grew:
                self._retry_blocked()
        except Broken as broken:
            self._fail(broken.code, str(broken))
        if not was_greeted and self.greeted and not self.rights.has_rights:
            self.rights.check()  # If no token is needed, the connection has rights before its first call.

    def _take_other(self, kind: int, flags: int, number: int, body: bytes) -> None:
        if kind == WINDOW_UPDATE:
            self._take_window_update(number, body)
        elif kind == RST_STREAM:
            self._take_reset(number, body)
        elif number and kind in (PING, SETTINGS, GOAWAY):
            raise Broken(ErrorCode.PROTOCOL_ERROR, f"a frame of the whole connection on stream {number}")
        elif kind == PING:
            self._take_ping(flags, body)
        elif kind == SETTINGS:
            self._take_settings(flags, body)
        elif kind == PUSH_PROMISE:
            raise Broken(ErrorCode.PROTOCOL_ERROR, "a client cannot push")
        elif kind == PRIORITY:
            check_priority(number, body)
        elif kind == GOAWAY and len(body) < GOAWAY_BYTES_MIN:
            raise Broken(ErrorCode.FRAME_SIZE_ERROR, f"a GOAWAY of {len(body)} bytes")
        # Other frames are ignored: unknown ones, and GOAWAY, after which the client closes the connection.

    def _take_fields(self, flags: int, number: int, fields: Fields | None) -> None:
        """Handle a header block. `fields` is None if the request is malformed.

        The block opens a stream if its id is new and odd, and the final GOAWAY has not been sent.
        """
        if number <= self._last_stream or not number & 1 or not self._accepts_streams:
            self._take_later_fields(flags, number, fields)
            return
        self._last_stream = number
        if fields is None or len(self.streams) >= STREAMS_MAX:
            self._send_reset(number, ErrorCode.PROTOCOL_ERROR if fields is None else ErrorCode.REFUSED_STREAM)
            return
        self.idle_s = 0
        stream = self.streams[number] = self._make_stream(self, number)
        try:
            stream.begin(fields)
        except Malformed:
            self.reset(stream, ErrorCode.PROTOCOL_ERROR)
        if flags & END_STREAM and not stream.closed:
            self._take_data(END_STREAM, number, b"")

    def _take_later_fields(self, flags: int, number: int, fields: Fields | None) -> None:
        """Handle a header block that opens no stream.

        On an open stream, it must be the trailers that end the request, or else the stream is reset. Without an open
        stream, it either breaks the protocol, or is a late frame (`_take_late_frame`).
        """
        stream = self.streams.get(number)
        if stream is not None and stream.client_ended:
            self.reset(stream, ErrorCode.STREAM_CLOSED)
        elif stream is not None and (fields is None or not flags & END_STREAM or not are_trailers(fields)):
            self.reset(stream, ErrorCode.PROTOCOL_ERROR)
        elif stream is not None:  # trailers, which say nothing in gRPC
            self._take_data(END_STREAM, number, b"")
        elif not number & 1:
            raise Broken(ErrorCode.PROTOCOL_ERROR, f"stream {number} is not a client's")
        elif self._accepts_streams and fields and fields[0][0].startswith(b":"):
            # A pseudo-header such as :method begins a request, so these are not just late trailers.
            raise Broken(ErrorCode.PROTOCOL_ERROR, f"a second call on stream {number}")
        else:
            self._take_late_frame(number)

    def _take_late_frame(self, number: int) -> None:
        """Answer data or fields for a closed stream with a reset (6.1).

        If this side has already reset the stream, the frame is ignored instead, because the client may have sent it
        before it saw that reset. The server remembers only the highest stream that it has reset, so it ignores late
        frames for all streams up to `_last_reset`.
        """
        self._check_was_open(number)
        if self._last_reset < number <= self._last_stream:
            self._send_reset(number, ErrorCode.STREAM_CLOSED)

    def _take_data(self, flags: int, number: int, body: bytes) -> None:
        size = len(body)
        self._receive_window -= size
        if self._receive_window < RENEWED_BELOW_BYTES:
            self._renew_window()
        if flags & PADDED:
            body = without_padding(body)
        stream = self.streams.get(number)
        if stream is None:
            self._take_late_frame(number)
            return
        stream.receive_window -= size
        if stream.receive_window < 0:
            self.reset(stream, ErrorCode.FLOW_CONTROL_ERROR)
        elif stream.client_ended:
            self.reset(stream, ErrorCode.STREAM_CLOSED)
        elif stream.missing_bytes is not None and not stream.count_content(len(body), flags & END_STREAM != 0):
            self.reset(stream, ErrorCode.PROTOCOL_ERROR)  # The data contradicts the request's content-length.
        else:
            stream.client_ended = flags & END_STREAM != 0
            if stream.trailers is None:  # Otherwise the response is already complete.
                stream.receive(body)

    def _renew_window(self) -> None:
        """Refill the connection's receive window. This happens when half is left, so a client can never exceed it."""
        self.write(encode_window_update(0, CONNECTION_WINDOW_BYTES - self._receive_window))
        self._receive_window = CONNECTION_WINDOW_BYTES

    def _take_window_update(self, number: int, body: bytes) -> None:
        size = _read_uint32(body) & WINDOW_BYTES_MAX  # without the reserved top bit
        if number == 0:
            self._send_window += size
            if size == 0:
                raise Broken(ErrorCode.PROTOCOL_ERROR, "a window that grows by nothing")
            if self._send_window > WINDOW_BYTES_MAX:
                raise Broken(ErrorCode.FLOW_CONTROL_ERROR, f"a window of {self._send_window} bytes")
            self._use_connection_window()
            return
        stream = self.streams.get(number)
        if stream is None:
            self._check_was_open(number)
            return
        stream.credit += size
        self._credit_max = max(self._credit_max, stream.credit)
        if size == 0:
            self.reset(stream, ErrorCode.PROTOCOL_ERROR)
        elif self._initial_window + stream.credit > WINDOW_BYTES_MAX:
            self.reset(stream, ErrorCode.FLOW_CONTROL_ERROR)
        elif stream.unsent:
            self._send_buffered(stream)

    def _take_settings(self, flags: int, body: bytes) -> None:
        settings = read_settings(flags, body)
        if flags & ACK:
            return
        window = settings.get(Setting.INITIAL_WINDOW_SIZE, self._initial_window)
        # A new initial size must not overflow any stream's window (6.9.2). `_credit_max` is only an upper bound, so
        # compute the exact maximum before failing. That visits every stream, and so counts towards TRIES_MAX.
        if window + self._credit_max > WINDOW_BYTES_MAX and self._tries <= TRIES_MAX:
            self._tries += len(self.streams)
            self._credit_max = max(map(attrgetter("credit"), self.streams.values()), default=0)
            if window + self._credit_max > WINDOW_BYTES_MAX:
                raise Broken(ErrorCode.FLOW_CONTROL_ERROR, f"a window of {window + self._credit_max} bytes")
        self._window_grew |= window > self._initial_window
        self._initial_window = window
        self._frame_bytes_max = min(settings.get(Setting.MAX_FRAME_SIZE, self._frame_bytes_max), SENT_FRAME_BYTES_MAX)
        self.write(encode_frame(SETTINGS, ACK, 0))

    def _take_ping(self, flags: int, body: bytes) -> None:
        """Acknowledge a PING, or handle the client's ACK of the PING that `go_away` has sent.

        The ACK of a BANDWIDTH_PING is delayed in `_pong`, unless the ACK of an earlier one was still waiting there.
        """
        if len(body) != PING_BYTES:
            raise Broken(ErrorCode.FRAME_SIZE_ERROR, f"a ping of {len(body)} bytes")
        if not flags & ACK:
            may_wait = body == BANDWIDTH_PING and not self._pong
            self._send_pong()  # The delayed ACK of an earlier PING goes first.
            self._pong = encode_frame(PING, ACK, 0, body)
            self._bytes_until_pong = PONG_AFTER_BYTES
            if not may_wait:
                self._send_pong()
        elif body == _GOAWAY_PING:
            self.refuse_streams()

    def _send_pong(self) -> None:
        if self._pong:
            pong, self._pong = self._pong, b""
            self.write(pong)

    def _take_reset(self, number: int, body: bytes) -> None:
        _read_uint32(body)  # Only validate the size of the error code.
        stream = self.streams.get(number)
        if stream is None:
            self._check_was_open(number)
            return
        stream.client_ended = True
        self._close(stream)
        stream.cancel()

    def _check_was_open(self, number: int) -> None:
        """Raise Broken if this stream was never opened. A frame for a closed stream may just have been in flight.

        After `refuse_streams`, frames for newer streams are tolerated, too.
        """
        if not number & 1 or (number > self._last_stream and self._accepts_streams):
            raise Broken(ErrorCode.PROTOCOL_ERROR, f"stream {number} is not open")


def _http1_error(why: str) -> bytes:
    """Return an HTTP/1.1 error response, for someone who tries the port with curl or a browser."""
    fields = f"content-type: text/plain\r\ncontent-length: {len(why) + 1}\r\nconnection: close"
    return f"HTTP/1.1 505 HTTP Version Not Supported\r\n{fields}\r\n\r\n{why}\n".encode()


def _read_uint32(body: bytes) -> int:
    if len(body) != NUMBER.size:
        raise Broken(ErrorCode.FRAME_SIZE_ERROR, f"a number of {len(body)} bytes")
    return int.from_bytes(body, "big")
