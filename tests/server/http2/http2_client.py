"""A client that speaks HTTP/2 by hand, and a service that it calls, both in memory."""

from collections import defaultdict

import attrs
from hpack import Decoder, Encoder

from bankd.errors import Code
from bankd.server.http2.calls import Call, Method, Service, Status
from bankd.server.http2.connection import Http2Connection
from bankd.server.http2.frames import (
    DATA,
    END_HEADERS,
    END_STREAM,
    FRAME_BYTES_MAX,
    GOAWAY,
    HEAD,
    HEADERS,
    PREFACE,
    SETTINGS,
    encode_frame,
)

REQUEST_BYTES_MAX = 1000
ECHO, LATER, MANY = "/test.Service/Echo", "/test.Service/Later", "/test.Service/Many"


def message(body, *, is_compressed=False):
    return bytes([is_compressed]) + len(body).to_bytes(4, "big") + body


@attrs.define
class Answer:
    """What came on one stream."""

    fields: dict[str, str] = attrs.field(factory=dict)
    data: bytearray = attrs.field(factory=bytearray)
    ended: bool = False
    reset: int | None = None


class Client:
    """Connected to a server that echoes.

    `waiting` has the calls of LATER, which a test answers, and `fields` and `timeouts_s` what came with them.
    """

    def __init__(self, *, greets=True):
        self.host = "10.0.0.1"
        self.waiting = []
        self.fields = []
        self.timeouts_s = []
        self.cancelled = []
        self.service = Service(
            {
                ECHO.encode(): Method(Call.answer),
                LATER.encode(): Method(self._wait),
                MANY.encode(): Method(Call.send, True),
            },
            REQUEST_BYTES_MAX,
            refuse_size=lambda size: Status(Code.INVALID_ARGUMENT, f"{size} bytes"),
            no_room=Status(Code.RESOURCE_EXHAUSTED, "no room"),
            too_slow=Status(Code.UNAVAILABLE, "too slow"),
            too_many_fields=Status(Code.RESOURCE_EXHAUSTED, "too many fields"),
        )
        self.server = Http2Connection(
            lambda connection, number: Call(self.service, self.service.host_at(self.host), False, connection, number),
            lambda: None,
            lambda authorization: self.service.find_standing(authorization),
        )
        self.answers = defaultdict(Answer)
        self.frames = []  # that came, and belong to no call
        self._encoder, self._decoder = Encoder(), Decoder()
        self._received = b""
        if greets:
            self.send(PREFACE, encode_frame(SETTINGS, 0, 0))

    def send(self, *frames):
        self.server.receive(b"".join(frames))
        self.take()

    def take(self):
        """Take in what the server has sent since the last time."""
        output = b"".join(self.server.output)
        self.server.output.clear()
        self.receive(output)

    def receive(self, data):
        received, start = self._received + data, 0
        while len(received) - start >= HEAD.size:
            high, low, kind, flags, number = HEAD.unpack_from(received, start)
            assert high << 8 | low <= FRAME_BYTES_MAX, "a frame that clients and proxies do not accept"
            after = start + HEAD.size + (high << 8 | low)
            if len(received) < after:
                break
            self._take(kind, flags, number, received[start + HEAD.size : after])
            start = after
        self._received = received[start:]

    def headers(self, number, path, *, ended=False, **fields):
        named = {":method": "POST", ":scheme": "http", ":path": path, "content-type": "application/grpc"}
        named |= {name.replace("_", "-"): value for name, value in fields.items()}
        block = self._encoder.encode(list(named.items()))
        return encode_frame(HEADERS, END_HEADERS | (END_STREAM if ended else 0), number, block)

    def call(self, number, path, body, **fields):
        return self.headers(number, path, **fields) + encode_frame(DATA, END_STREAM, number, message(body))

    @property
    def goaway(self):
        """The error code of the last GOAWAY, or None."""
        codes = [int.from_bytes(body[4:8], "big") for kind, body in self.frames if kind == GOAWAY]
        return codes[-1] if codes else None

    def _wait(self, call, body):
        call.on_cancel = lambda: self.cancelled.append(call)
        self.waiting.append((call, body))
        self.fields.append(call.fields)
        self.timeouts_s.append(call.timeout_s)

    def _take(self, kind, flags, number, body):
        if number == 0:
            self.frames.append((kind, body))
            return
        answer = self.answers[number]
        if kind == HEADERS:
            answer.fields |= dict(self._decoder.decode(body))
        elif kind == DATA:
            answer.data += body
        else:
            answer.reset = int.from_bytes(body, "big")
        answer.ended |= kind in (HEADERS, DATA) and bool(flags & END_STREAM)
