"""Move bytes between one client's non-blocking socket and its `Http2Connection`.

This layer handles TLS, the write buffer, keepalive pings and the connection's timeouts. No method blocks.

server.py calls `on_ready` for socket events, `flush` to send, and `check` once a second. Timeouts are counted in these
checks, so a number of checks is about that many seconds. A connection is trusted once one of its callers has
authenticated (rights.py).
"""

import logging
import socket
from collections.abc import Callable
from contextlib import suppress
from typing import Final, Protocol

from bankd.errors import TlsFailed
from bankd.server.http2.connection import Http2Connection
from bankd.server.http2.rights import UNTRUSTED_S_MAX
from bankd.server.process.selector import READ, WRITE, Selector
from bankd.wire.tls.session import SESSION_BYTES_MAX, TlsSession

RECEIVE_BYTES: Final = 32 * 1024  # One read holds a few hundred gRPC calls. Then the next client gets its turn.
UNSENT_BYTES_MAX: Final = 2**20  # backpressure: stop reading from a client whose write buffer exceeds this
BASE_BYTES: Final = 64 * 2**10  # the memory of an idle connection: its table of header fields, or its TLS state
TLS_BUFFERS_BYTES_MAX: Final = 64 * 2**10  # in addition to BASE_BYTES; TLS buffers grow with the data they carry
HELLO_RETRY_BYTES_MAX: Final = 512  # a HelloRetryRequest is shorter, and an answer with a certificate is longer

HANDSHAKE_S_MAX: Final = 10  # counted from the accept, even if data keeps arriving
# Checks are made once a second.
QUIET_CHECKS_MAX: Final = 30  # A silent client is then pinged, before a proxy's idle timeout of a minute.
SILENT_CHECKS_MAX: Final = 50  # A silent client is then disconnected.
FAREWELL_CHECKS_MAX: Final = 2  # how long a client gets to acknowledge a GOAWAY
# The checks that a starting client gets for its next step; it may be opening hundreds of connections at once.
STARTING_CHECKS_MAX: Final = 3
# An untrusted connection gets a GOAWAY after UNTRUSTED_S_MAX. After twice that time it is closed, unless it has calls.
UNTRUSTED_CHECKS_MAX: Final = 2 * UNTRUSTED_S_MAX
LINGER_CHECKS_MAX: Final = 5  # for a client to read the last answers, and close its side

_log = logging.getLogger("bankd.grpc_server.transport")

Callback = Callable[[], None]


class Scheduler(Protocol):
    """Decides when clients are read. A node, which has other work, uses `bankd/server/node/io/fair_queue.py`."""

    receive_bytes: int  # of one read

    def begin(self) -> None: ...  # called at the start of each pass over the sockets
    def do_now(self, work: Callback) -> bool: ...  # False if it was not run: others wait, or time is up
    def post(self, caller: str, work: Callback) -> None: ...  # queue it; callers are served round-robin


class ImmediateScheduler:
    """A scheduler that reads every client at once, for a process that has no other work."""

    receive_bytes = RECEIVE_BYTES

    def begin(self) -> None:
        pass

    def do_now(self, work: Callback) -> bool:
        work()
        return True

    def post(self, caller: str, work: Callback) -> None:
        raise AssertionError("nothing waits")


class Transport:
    """One client's connection: its socket, its TLS session, and its HTTP/2 state in `http2`.

    `on_held` is called when `held_bytes`, `base_bytes` or `is_untrusted` has changed.
    """

    def __init__(
        self,
        connected: socket.socket,
        tls: TlsSession | None,
        selector: Selector,
        http2: Http2Connection,
        on_held: Callable[["Transport"], None],
        on_closed: Callable[[], None],
        *,
        host: str = "",
        scheduler: Scheduler = ImmediateScheduler(),  # noqa: B008
    ) -> None:
        self.http2 = http2
        self.closed = False
        self.held_bytes = 0  # buffered responses and partial frames
        self.is_untrusted = True  # until a caller on this connection has authenticated
        self.base_bytes = BASE_BYTES  # the memory that an untrusted connection may take besides `held_bytes`
        self._handshake_bytes_sent = 0
        self._untrusted_checks = 0  # consecutive checks without an authenticated caller
        self._socket = connected
        self._tls = tls
        self._selector = selector
        self._on_held = on_held
        self._on_closed = on_closed
        self.host = host
        self._scheduler = scheduler
        self._is_read_queued = False  # A read is queued in the scheduler.
        self._unsent = bytearray()  # what did not fit into the socket's send buffer
        self._lingers = False  # Our side is shut down, and we wait for the client to close.
        self._quiet_checks = 0  # since the client was heard last
        self._leaving_checks = 0  # 0 until `go_away` sets it to 1; from then on, each check adds 1
        self._events = READ  # the events registered with the selector
        selector.register(connected.fileno(), READ)

    def on_ready(self, events: int) -> None:
        """Handle a selector event: the socket is readable or writable, or has failed."""
        # The tests use `!=` instead of `&`, so that an error bit counts as both writable and readable.
        if events != READ and self._events & WRITE:
            self._continue_sending()
        should_read = events != WRITE and self._events & READ and not self._is_read_queued
        if should_read and not self._scheduler.do_now(self._read):
            self._is_read_queued = True  # The selector is level-triggered, so avoid queueing the read twice.
            self._scheduler.post(self.host, self._read)

    def flush(self) -> None:
        """Send the pending HTTP/2 output, and buffer what the socket does not accept."""
        http2 = self.http2
        data, http2.output = b"".join(http2.output), []
        if self.closed or self._lingers:
            return
        if self._tls is not None:
            data = self._tls.send(data)
            if not self._tls.established:
                self._handshake_bytes_sent += len(data)
        if data:
            self._write(data)
        if http2.finished and not self._unsent and not self.closed:
            self._finish()
        self._count_held()

    def check(self) -> None:
        """Enforce the connection's timeouts, and ping a silent client. Call this once a second."""
        self._quiet_checks += 1
        self.http2.check()
        is_handshake_overdue = not self.http2.greeted and self.http2.age_s > HANDSHAKE_S_MAX
        self._untrusted_checks = 0 if self.http2.rights.has_rights else self._untrusted_checks + 1
        is_authentication_overdue = self._untrusted_checks > UNTRUSTED_CHECKS_MAX and not self.http2.streams
        is_silent = self._quiet_checks > (LINGER_CHECKS_MAX if self._lingers else SILENT_CHECKS_MAX)
        if is_handshake_overdue or is_authentication_overdue or is_silent:
            self.close()
            return
        if self._quiet_checks == QUIET_CHECKS_MAX:
            self.http2.send_keepalive()
        if self._leaving_checks:
            self._leaving_checks += 1
            if self._leaving_checks > FAREWELL_CHECKS_MAX:
                self.http2.refuse_streams()
        if self._untrusted_checks > UNTRUSTED_S_MAX:
            self.go_away()
        self._count_held()

    @property
    def is_starting(self) -> bool:
        """Whether the connection is new and makes progress, or waits for a server that is busy."""
        return self.http2.age_s <= HANDSHAKE_S_MAX and (
            self._is_read_queued or self._quiet_checks <= STARTING_CHECKS_MAX
        )

    @property
    def idle_s(self) -> int:
        """How long the connection has had no call. It is 0 after `go_away`, so the server does not pick it again."""
        return 0 if self._leaving_checks else self.http2.idle_s

    def go_away(self) -> None:
        """Have the client connect again. The connection ends when its calls have ended."""
        self._leaving_checks = self._leaving_checks or 1
        self.http2.go_away()

    def close(self) -> None:
        if self.closed:
            return
        self.closed = True
        self._selector.unregister(self._socket.fileno())
        self._socket.close()
        self._count_held()
        on_closed = self._on_closed
        self._on_closed = lambda: None  # Break the reference cycle.
        on_closed()
        self.http2.lose()  # This comes last, because the calls' callbacks may raise.

    def _close_after_bug(self) -> None:
        """Log an unexpected exception, and close only this connection."""
        _log.exception("connection_failed")
        self.close()

    def _continue_sending(self) -> None:
        self._quiet_checks = 0  # The socket is writable again, so the client is alive and reading.
        try:
            self._write_unsent()
            self.flush()
        except Exception:
            self._close_after_bug()

    def _read(self) -> None:
        self._is_read_queued = False
        if self.closed:
            return  # The connection was closed while this read waited in the scheduler.
        try:
            data = self._socket.recv(self._scheduler.receive_bytes)
        except BlockingIOError:
            return
        except OSError:
            data = b""
        if not self._lingers:
            self._quiet_checks = 0
        try:
            if not data:
                self.close()
            elif self._tls is None:
                self.http2.receive(data)
            else:
                self._receive_encrypted(self._tls, data)
            if not self.http2.rights.has_rights:
                self.flush()  # Its responses must count in `held_bytes` before the next untrusted client is read.
            if len(self._unsent) > UNSENT_BYTES_MAX and not self.closed:
                self._wait_for(WRITE)
            self._count_held()
        except Exception:
            self._close_after_bug()

    def _receive_encrypted(self, tls: TlsSession, data: bytes) -> None:
        try:
            received = tls.receive(data)
        except TlsFailed:
            self._write(tls.send())  # the alert that says why
            self.close()
            return
        if received:
            self.http2.receive(received)
        if tls.has_output:
            self.flush()
        if tls.ended:
            self.close()
        elif tls.needs_new_keys:
            self.go_away()

    def _write(self, data: bytes) -> None:
        """Send `data`, or append it to the write buffer if that is not empty."""
        if self._unsent:
            self._unsent += data
            return
        sent = self._send(data)
        if sent < len(data) and not self.closed:
            self._unsent += memoryview(data)[sent:]
            self._wait_for(READ | WRITE)

    def _write_unsent(self) -> None:
        sent = self._send(self._unsent)
        del self._unsent[:sent]
        if not self._unsent and not self.closed:
            self._wait_for(READ)

    def _wait_for(self, events: int) -> None:
        self._events = events
        self._selector.modify(self._socket.fileno(), events)

    def _send(self, data: bytes | bytearray) -> int:
        """Return how many bytes the kernel had room for."""
        try:
            return self._socket.send(data)
        except BlockingIOError:
            return 0
        except OSError:
            self.close()
            return 0

    def _finish(self) -> None:
        """Half-close the socket after the last response, and wait for the client to close its side.

        After a full close, any further data from the client would cause a TCP reset, which can discard responses that
        it has not read yet.
        """
        self._lingers, self._quiet_checks = True, 0
        try:
            if self._tls is not None:
                self._tls.close()
                with suppress(BlockingIOError):  # The responses are complete without the close_notify.
                    self._socket.send(self._tls.send())
            self._socket.shutdown(socket.SHUT_WR)
        except OSError:
            self.close()

    def _count_held(self) -> None:
        """Recompute the connection's memory use and trust, and tell the server if either has changed."""
        held_bytes = 0 if self.closed else len(self._unsent) + self.http2.held_bytes + self.http2.reader.held_bytes
        is_untrusted = not (self.closed or self.http2.rights.has_rights)
        base_bytes = self._estimate_base_bytes() if is_untrusted else BASE_BYTES
        if held_bytes != self.held_bytes or is_untrusted is not self.is_untrusted or base_bytes != self.base_bytes:
            self.held_bytes, self.is_untrusted, self.base_bytes = held_bytes, is_untrusted, base_bytes
            self._on_held(self)

    def _estimate_base_bytes(self) -> int:
        """Estimate the connection's memory, apart from `held_bytes`.

        Only a ClientHello can make OpenSSL allocate much, because this server asks clients for no certificate.
        """
        tls = self._tls
        if tls is None or not tls.carried_bytes:
            return BASE_BYTES
        # If the server has sent no more than a HelloRetryRequest, a large ClientHello may still arrive.
        if not tls.established and self._handshake_bytes_sent <= HELLO_RETRY_BYTES_MAX:
            return SESSION_BYTES_MAX
        return BASE_BYTES + min(2 * tls.carried_bytes, TLS_BUFFERS_BYTES_MAX)
