"""The gRPC server's I/O loop: a single trio task accepts connections, and reads all sockets through one selector.

Work is batched. After each pass over the ready sockets, `on_received` submits the calls of all connections together,
and each connection's responses are sent in one write.

Unauthenticated ("untrusted") connections have their own memory budget on each listener (rights.py). When it is used up,
or the connection limit is reached, the host that uses the most loses its oldest untrusted connection. A legitimate
client authenticates within a few round trips, so its connection is seldom the oldest.

After a restart all clients connect at once, and each is untrusted at first. So if the budget is nearly used up while
the oldest connection is still making progress, the server pauses accepting, and new ones wait in the listen backlog.
During a flood the server keeps accepting, because real clients would otherwise wait behind the flood.

Connections that only follow the change feed may use every free place. But at the limit they keep only WATCHERS_SHARE of
the places, and a new connection replaces one of the others. So watchers cannot lock out clients that pay.
"""

import socket
from collections import Counter
from collections.abc import Callable, Iterable
from errno import EADDRNOTAVAIL, EAFNOSUPPORT
from functools import partial
from heapq import nlargest
from itertools import islice
from math import inf
from random import uniform
from ssl import SSLContext
from typing import Any, Final

import attrs
import trio

from bankd.base.text.address import is_loopback, join_address
from bankd.errors import AddressUnusable, Refusal
from bankd.server.http2.calls import HOST_SHARE, Call, Service
from bankd.server.http2.connection import Http2Connection
from bankd.server.http2.holdings import Holdings
from bankd.server.http2.transport import BASE_BYTES, ImmediateScheduler, Scheduler, Transport
from bankd.server.process.selector import READ, make_selector
from bankd.wire.tls.session import TlsSession

BACKLOG: Final = 1024  # after a restart all clients connect at once
ACCEPTS_AT_ONCE: Final = 16  # a TLS handshake takes about a millisecond
HELD_BYTES_MAX: Final = 512 * 2**20  # the total limit for buffered responses and partial frames
UNTRUSTED_BYTES_MAX: Final = 512 * 2**20  # memory for untrusted connections, split evenly between the listeners
# Above this part of the untrusted callers' memory, accepting may pause. The rest lets existing connections grow.
NEARLY_FULL: Final = 3 / 4
FLOOD_CLOSED_MIN: Final = 16  # A listener counts as flooded once its `closed_untrusted` reaches this.
WATCHERS_SHARE: Final = 3 / 4  # of the places, which connections that only watch keep at the limit
# Watchers give way to new connections only while untrusted ones hold less than this. So a flood replaces few of them.
STARTING_BYTES_MAX: Final = ACCEPTS_AT_ONCE * BASE_BYTES
POLLS_MAX: Final = 4  # the most polls of the selector in one pass
ENOUGH_READY: Final = 64  # A pass stops polling once it has served this many sockets.
CHECK_INTERVAL_S: Final = 1.0
CHECKED_AT_ONCE: Final = 200  # connections that are checked, in a few milliseconds, before other tasks may run
AGE_VARIES: Final = 0.1  # jitter, so that clients that connected together do not reconnect together

CheckSocket = Callable[[socket.socket], Refusal | None]  # makes the `Call.not_owner` of an accepted socket


@attrs.define(eq=False)
class _Listener:
    """A listening socket.

    `connections` are those that were accepted here and are still open, `by_host` how many each host has.

    `refused` counts the connections that were rejected or replaced at the limit since the last check.
    """

    socket: socket.socket
    tls_context: Callable[[], SSLContext] | None
    check_socket: CheckSocket
    connections_max: int
    untrusted: Holdings[Transport] = attrs.field(factory=Holdings)  # the memory of untrusted connections
    connections: dict[Transport, None] = attrs.field(factory=dict)
    by_host: Counter[str] = attrs.field(factory=Counter)
    refused: int = 0
    # This detects a flood. It rises when an untrusted connection is closed for lack of memory, and falls when one
    # authenticates. The periodic check resets it once the budget is no longer nearly full.
    closed_untrusted: int = 0
    has_replaced_watcher: bool = False  # until a check finds that no connection was rejected or replaced

    def has_room(self, host: str) -> bool:
        """Whether a host may connect once more.

        Its connections are limited to HOST_SHARE times the number of slots that are still free. That limit shrinks as
        the listener fills, so one host leaves room for the others.
        """
        return self.by_host[host] < HOST_SHARE * (self.connections_max - len(self.connections))

    def surplus_watcher(self) -> Transport | None:
        """Return a connection that only watches, and may give way to a new one.

        The oldest connections are spared, up to WATCHERS_SHARE of the limit. The others give way in the order of their
        arrival, so each has had time to get its changes.

        A replaced watcher connects again before it calls again. Such unused connections would soon fill these places,
        so they give way, too, while watchers are being replaced.
        """
        if self.untrusted.sum_bytes >= STARTING_BYTES_MAX:
            return None
        for connection in islice(self.connections, int(WATCHERS_SHARE * self.connections_max), None):
            if connection.http2.only_watches or (self.has_replaced_watcher and connection.http2.is_unused):
                return connection
        return None

    def oldest_untrusted(self) -> Transport:
        """Return the oldest untrusted connection of the host whose untrusted connections use the most memory."""
        return next(iter(self.untrusted.of_largest_host()))

    def is_nearly_full(self, bytes_max: int) -> bool:
        return self.untrusted.sum_bytes > NEARLY_FULL * bytes_max

    def should_pause(self, bytes_max: int) -> bool:
        # Watchers that were replaced come back in bursts. Let the new connections start before more are accepted, or
        # they would replace each other, and the payers among them. In a flood, this pause ends within two checks.
        if self.has_replaced_watcher and self.untrusted.sum_bytes >= STARTING_BYTES_MAX:
            return True
        is_flooded = self.closed_untrusted >= FLOOD_CLOSED_MIN
        return self.is_nearly_full(bytes_max) and not is_flooded and self.oldest_untrusted().is_starting


class GrpcServer:
    """Accepts HTTP/2 connections, and serves a gRPC service on them.

    `connections_max` is for each address, and `tls_connections_max` may lower it for those with TLS.

    Connections are closed gracefully after about `age_s_max`. A process that has other work passes a `scheduler` to
    pace the reads.
    """

    def __init__(
        self,
        service: Service,
        *,
        connections_max: int,
        age_s_max: float = inf,
        on_received: Callable[[], None] = lambda: None,
        held_bytes_max: int = HELD_BYTES_MAX,
        untrusted_bytes_max: int = UNTRUSTED_BYTES_MAX,
        tls_connections_max: int | None = None,
        scheduler: Scheduler = ImmediateScheduler(),  # noqa: B008
    ) -> None:
        self._service = service
        self._connections_max = connections_max
        self._tls_connections_max = min(connections_max, tls_connections_max or connections_max)
        self._untrusted_bytes_max = untrusted_bytes_max
        self._age_s_max = age_s_max
        self._on_received = on_received
        self._held_bytes_max = held_bytes_max
        self._scheduler = scheduler
        self._selector = make_selector()
        self._on_ready: dict[int, Callable[[int], None]] = {}  # by descriptor; gets the events
        self._listeners: list[_Listener] = []
        self._paused_listeners: list[_Listener] = []  # not accepting for now: paused, or out of file descriptors
        self._connections: dict[Transport, float] = {}  # each with the time at which it reaches its maximum age
        self._held = Holdings[Transport]()  # the memory held by authenticated connections
        self._unsent: dict[Transport, None] = {}  # an ordered set of the connections with output to flush
        self._is_batching = False  # true within `together`
        self._has_late_output = trio.Event()
        self._all_closed: trio.Event | None = None  # created by `drain`, so None means "not draining"

    def listen(
        self,
        address: str,
        key: str,
        tls_context: Callable[[], SSLContext] | None = None,
        check_socket: CheckSocket = lambda accepted: None,
    ) -> int:
        """Listen on "host:port" with TLS or without, and return the port. `key` is the setting that gives the address.

        Raises:
          AddressUnusable: with the reason and what to do.
        """
        try:
            listening = _listen(address)
        except OSError as error:
            why = error.strerror or str(error)
            raise AddressUnusable(f"cannot listen on {address}: {why} (set {key} to a free address)") from None
        connections_max = self._tls_connections_max if tls_context else self._connections_max
        for one in listening:
            listener = _Listener(one, tls_context, check_socket, connections_max)
            self._listeners.append(listener)
            self._on_ready[one.fileno()] = partial(self._accept, listener)
            self._selector.register(one.fileno(), READ)
        return int(listening[0].getsockname()[1])

    async def run(self) -> None:
        """Serve until cancelled. Then close every connection."""
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._check_connections)
                nursery.start_soon(self._send_late_output)
                descriptor = self._selector.fileno()
                while True:
                    await trio.lowlevel.wait_readable(descriptor)
                    self.together(self._receive)
        finally:
            self._close_listeners()
            for connection in list(self._connections):
                connection.close()
            self._selector.close()

    def together(self, work: Callable[[], None]) -> None:
        """Run `work`, and then flush the responses that it has produced, with one write for each connection."""
        if self._is_batching:
            work()
            return
        self._is_batching = True
        try:
            work()
        finally:
            self._is_batching = False
            while self._unsent:
                connection, _ = self._unsent.popitem()
                connection.flush()

    @property
    def plaintext_clients(self) -> int:
        """How many clients of gRPC are connected without TLS."""
        plain = (listener for listener in self._listeners if listener.tls_context is None)
        return sum(connection.http2.greeted for listener in plain for connection in listener.connections)

    async def drain(self) -> None:
        """Accept no more connections, ask clients to connect elsewhere, and wait until every call has its answer.

        Each client then gets a few seconds to read its last responses and close its side.

        If this is cancelled, call it again to continue waiting.
        """
        if self._all_closed is None:
            self._all_closed = trio.Event()
            self._resume_listeners()
            for listener in self._listeners:
                self._accept(listener, accepts_max=BACKLOG)  # otherwise the kernel resets those that wait
            self._close_listeners()
            self.together(self._go_away)
        if self._connections:
            await self._all_closed.wait()

    def _go_away(self) -> None:
        for connection in self._connections:
            connection.go_away()

    def _receive(self) -> None:
        """Make one pass over the ready sockets.

        It polls again while several clients are sending, so that their new calls join the same batch.

        No socket is read twice in a pass. A second read could find the end of the stream, and close the connection
        before its answers are sent.
        """
        self._scheduler.begin()
        served: set[int] = set()
        for _ in range(POLLS_MAX):
            before = len(served)
            for descriptor, events in self._selector.poll(0, len(self._on_ready) or 1):
                if descriptor not in served and (on_ready := self._on_ready.get(descriptor)):  # it may be closed by now
                    served.add(descriptor)
                    on_ready(events)
            newly_served = len(served) - before
            if newly_served < 2 or len(served) >= ENOUGH_READY:
                break
        self._on_received()

    def _accept(self, listener: _Listener, events: int = 0, *, accepts_max: int = ACCEPTS_AT_ONCE) -> None:
        """Accept waiting connections. `events` is unused: every callback in `_on_ready` gets it."""
        for _ in range(accepts_max):
            # A draining server never pauses, because it must empty the backlog.
            if self._all_closed is None and listener.should_pause(self._untrusted_bytes_each):
                self._pause_listener(listener)
                return
            try:
                accepted, sockaddr = listener.socket.accept()
            except BlockingIOError:
                return
            except OSError:  # probably out of file descriptors; the next check resumes the listener
                self._pause_listener(listener)
                return
            host = sockaddr[0].removeprefix("::ffff:")
            if not listener.has_room(host) and (watcher := listener.surplus_watcher()) is not None:
                listener.refused += 1
                listener.has_replaced_watcher = True
                watcher.close()
            if not listener.has_room(host) and listener.untrusted.sum_bytes:
                listener.oldest_untrusted().close()
            if not listener.has_room(host):
                listener.refused += 1
                accepted.close()
                continue
            try:
                accepted.setblocking(False)
                accepted.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            except OSError:  # the client has gone already
                accepted.close()
                continue
            not_owner = listener.check_socket(accepted)
            if not_owner is not None and not_owner.retryable:
                accepted.close()  # The check has failed for now. The client connects again, and gets a new one.
            else:
                self._serve(listener, accepted, host, not_owner)

    def _pause_listener(self, listener: _Listener) -> None:
        self._selector.unregister(listener.socket.fileno())
        self._paused_listeners.append(listener)

    def _resume_listeners(self) -> None:
        while self._paused_listeners:
            self._selector.register(self._paused_listeners.pop().socket.fileno(), READ)

    def _serve(self, listener: _Listener, accepted: socket.socket, host: str, not_owner: Refusal | None) -> None:
        tls = None if listener.tls_context is None else TlsSession(listener.tls_context(), dials=False)
        descriptor = accepted.fileno()
        is_remote_plaintext = tls is None and not is_loopback(join_address(host, 1))  # any port will do
        http2 = Http2Connection(
            make_stream=partial(
                Call, self._service, self._service.host_at(host), is_remote_plaintext, not_owner=not_owner
            ),
            on_output=lambda: self._schedule_flush(connection),
            find_standing=self._service.find_standing,
        )
        connection = Transport(
            accepted,
            tls,
            self._selector,
            http2,
            on_held=partial(self._count_held, listener),
            on_closed=lambda: self._closed(listener, connection, descriptor),
            host=host,
            scheduler=self._scheduler,
        )
        self._on_ready[descriptor] = connection.on_ready
        listener.connections[connection] = None
        listener.by_host[host] += 1
        self._connections[connection] = trio.current_time() + self._age_s_max * uniform(1 - AGE_VARIES, 1 + AGE_VARIES)
        self._unsent[connection] = None
        self._count_held(listener, connection)

    def _schedule_flush(self, connection: Transport) -> None:
        self._unsent[connection] = None
        if not self._is_batching:
            self._has_late_output.set()

    async def _send_late_output(self) -> None:
        """Send what was answered outside of `together`."""
        while True:
            await self._has_late_output.wait()
            self._has_late_output = trio.Event()
            self.together(lambda: None)  # There is no work to do. This only flushes `_unsent`.

    @property
    def _untrusted_bytes_each(self) -> int:
        return self._untrusted_bytes_max // max(len(self._listeners), 1)

    def _count_held(self, listener: _Listener, connection: Transport) -> None:
        """Update a connection's memory use. While a budget is exceeded, close connections, possibly this one."""
        size, is_untrusted = connection.held_bytes, connection.is_untrusted
        before = listener.untrusted.sum_bytes
        self._held.set(connection.host, connection, 0 if is_untrusted else size)
        listener.untrusted.set(connection.host, connection, connection.base_bytes + size if is_untrusted else 0)
        # A connection leaves the untrusted budget when it authenticates or closes.
        has_left_budget = not is_untrusted and listener.untrusted.sum_bytes < before
        if has_left_budget:
            self._resume_listeners()
        if connection.closed:
            return
        if has_left_budget:  # It is still open, so it has authenticated.
            listener.closed_untrusted = max(listener.closed_untrusted - 1, 0)
        while listener.untrusted.sum_bytes > self._untrusted_bytes_each:
            listener.closed_untrusted += 1
            listener.oldest_untrusted().close()
        while self._held.sum_bytes > self._held_bytes_max:
            sizes = self._held.of_largest_host()
            max(sizes, key=sizes.__getitem__).close()

    def _closed(self, listener: _Listener, connection: Transport, descriptor: int) -> None:
        del self._on_ready[descriptor]
        del listener.connections[connection]
        listener.by_host[connection.host] -= 1
        if not listener.by_host[connection.host]:
            del listener.by_host[connection.host]
        del self._connections[connection]
        self._unsent.pop(connection, None)
        if self._all_closed is not None and not self._connections:
            self._all_closed.set()

    async def _check_connections(self) -> None:
        while True:
            await trio.sleep(CHECK_INTERVAL_S)
            connections = list(self._connections.items())
            for start in range(0, len(connections), CHECKED_AT_ONCE):
                self.together(partial(self._check, connections[start : start + CHECKED_AT_ONCE]))
                await trio.lowlevel.checkpoint()
            for listener in self._listeners:
                self.together(partial(self._make_room, listener))
                if not listener.is_nearly_full(self._untrusted_bytes_each):
                    listener.closed_untrusted = 0
            self._resume_listeners()

    def _check(self, connections: Iterable[tuple[Transport, float]]) -> None:
        now = trio.current_time()
        for connection, ends_at in connections:
            if connection.closed:
                continue
            if now >= ends_at:
                connection.go_away()
            connection.check()

    def _make_room(self, listener: _Listener) -> None:
        """Ask one idle client to reconnect for each rejected connection, so that other clients get a chance.

        The clients of the host with the most connections are asked first, and among them those that have been
        idle longest.
        """
        idle = [connection for connection in listener.connections if connection.idle_s] if listener.refused else []
        order = lambda connection: (listener.by_host[connection.host], connection.idle_s)  # noqa: E731
        for connection in nlargest(min(listener.refused, ACCEPTS_AT_ONCE), idle, key=order):
            connection.go_away()
        listener.has_replaced_watcher &= listener.refused > 0
        listener.refused = 0

    def _close_listeners(self) -> None:
        for listener in self._listeners:
            if listener not in self._paused_listeners:
                self._selector.unregister(listener.socket.fileno())
            del self._on_ready[listener.socket.fileno()]
            listener.socket.close()
        self._listeners.clear()
        self._paused_listeners.clear()


def _listen(address: str) -> list[socket.socket]:
    """Listen on all IP addresses that `address` resolves to. Skip those that the machine lacks, such as ::1.

    Raises OSError.
    """
    host, _, port = address.rpartition(":")
    resolved = socket.getaddrinfo(host.strip("[]"), int(port), type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
    listening: list[socket.socket] = []
    absent: OSError | None = None
    for family, _, _, _, sockaddr in resolved:
        try:
            listening.append(_listen_at(family, sockaddr))
        except OSError as error:
            if error.errno not in (EAFNOSUPPORT, EADDRNOTAVAIL):
                for one in listening:
                    one.close()
                raise
            absent = error
    if absent is not None and not listening:
        raise absent
    return listening


def _listen_at(family: int, sockaddr: tuple[Any, ...]) -> socket.socket:
    """Open one listening socket. SO_REUSEPORT is not set, so a second process on the same port gets an error."""
    listening = socket.socket(family, socket.SOCK_STREAM)
    try:
        listening.setblocking(False)
        listening.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if family == socket.AF_INET6:
            # "[::]" is every interface, for IPv4 as well.
            listening.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        listening.bind(sockaddr)
        listening.listen(BACKLOG)
    except BaseException:
        listening.close()
        raise
    return listening
