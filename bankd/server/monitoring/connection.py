"""One HTTP/1.1 connection of the monitoring server. h11 implements the protocol, and this module does the I/O."""

import re
from collections.abc import Iterable, Iterator
from contextlib import aclosing
from email.utils import formatdate
from http import HTTPStatus
from typing import Final
from urllib.parse import parse_qsl, urlsplit

import anyio
import attrs
import h11
from anyio.abc import ByteStream

from bankd.errors import Code, Refusal
from bankd.server.monitoring.pages import Request, Response, refuse

HEAD_BYTES_MAX: Final = 16 * 1024  # the limit for request line and headers; up to twice as much may get through
QUERY_FIELDS_MAX: Final = 32
SEND_S_MAX: Final = 10.0  # how long a client may take to read a response, or one chunk of a stream


class HttpConnection:
    """Reads requests and writes responses on a stream. Only one task may use it."""

    def __init__(self, stream: ByteStream) -> None:
        self._stream = stream
        self._http = h11.Connection(h11.SERVER, max_incomplete_event_size=HEAD_BYTES_MAX)

    async def receive(self) -> Request | None:
        """Wait for the next request. Return None if the connection should be closed.

        Cancellation: the connection cannot be used any more.

        Raises:
          OSError, anyio.BrokenResourceError: the connection broke.
        """
        http = self._http
        if http.our_state is h11.DONE and http.their_state is h11.DONE:
            http.start_next_cycle()
        if http.our_state is not h11.IDLE:
            return None  # One side has asked to close, or did not finish its message.
        try:
            while (event := http.next_event()) is h11.NEED_DATA:
                try:
                    http.receive_data(await self._stream.receive(HEAD_BYTES_MAX))
                except anyio.EndOfStream:
                    http.receive_data(b"")
            if not isinstance(event, h11.Request):
                return None
            request = _read_request(event)
            # Consume the end of the request. A request with a body is answered too, but then the connection closes.
            http.next_event()
        except (h11.RemoteProtocolError, ValueError) as error:
            # h11 quotes the line that it refuses, which may have a token. So cut the message where that quote begins:
            # at an optional colon, a space, and then b'...' or bytearray(b'...'), with either kind of quotes.
            cause = re.split(r""":? (?:bytearray\()?b['"]""", str(error))[0]
            why = Refusal(Code.INVALID_ARGUMENT, "INVALID_ARGUMENT", f"this is no request that can be read: {cause}")
            status = error.error_status_hint if isinstance(error, h11.RemoteProtocolError) else 400
            await self.send(attrs.evolve(refuse(why), status=status))
            return None
        return request

    async def send(self, response: Response, *, is_head: bool = False) -> None:
        """Write a response. With `is_head`, leave out the body.

        Raises:
          TimeoutError: the other side does not read.
          OSError, anyio.BrokenResourceError: the connection broke.
        """
        body = response.body
        assert not isinstance(body, Iterator), "the server joins the pieces"
        status = HTTPStatus(response.status)
        headers = [
            ("date", formatdate(usegmt=True)),
            ("content-type", response.content_type),
            ("cache-control", "no-store"),
            ("x-content-type-options", "nosniff"),
            *response.headers,
        ]
        if isinstance(body, bytes):
            headers.append(("content-length", str(len(body))))
        else:
            headers.append(("x-accel-buffering", "no"))  # Otherwise nginx keeps the pieces until its buffer is full.
        head = h11.Response(status_code=status, reason=status.phrase, headers=headers)
        if isinstance(body, bytes):
            await self._write([head, h11.Data(b"" if is_head else body), h11.EndOfMessage()])
            return
        async with aclosing(body):
            await self._write([head])
            if not is_head:
                async for piece in body:
                    await self._write([h11.Data(piece)])
            await self._write([h11.EndOfMessage()])

    async def _write(self, events: Iterable[h11.Event]) -> None:
        data = b"".join(self._http.send(event) or b"" for event in events)
        with anyio.fail_after(SEND_S_MAX):
            await self._stream.send(data)


def _read_request(event: h11.Request) -> Request:
    """Convert a request of h11 to ours. Raises ValueError if the target is no path, or has too many fields."""
    target = urlsplit(event.target.decode("ascii"))
    headers = dict(event.headers)
    authorization = headers.get(b"authorization", b"").decode("latin-1")
    scheme, _, token = authorization.partition(" ")
    return Request(
        path=target.path,
        method=event.method.decode("ascii"),
        query=dict(parse_qsl(target.query, max_num_fields=QUERY_FIELDS_MAX)),
        token=token.strip() if scheme.lower() == "bearer" else "",
        host=headers.get(b"host", b"").decode("latin-1"),
    )
