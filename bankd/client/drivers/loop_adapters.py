"""What the async driver needs of its event loop, trio's or asyncio's, where anyio has nothing for it or is slower.

Every call waits for one event of its own task, so that is the least that the loop needs for it. What comes is read from the socket as soon as
the loop sees it, and no task is woken but the callers. What a lone caller sends is written to the socket immediately, and the rest through
anyio's stream.
"""

import asyncio
import os
import sys
from collections.abc import Awaitable, Callable, Coroutine
from contextvars import copy_context
from functools import partial
from socket import fromfd, socket
from threading import get_ident
from typing import Final, Never, Protocol, TypeVar

import attrs
from anyio import EndOfStream
from anyio.abc import ByteStream, SocketAttribute, SocketStream

from bankd.client.drivers.poller import Poller, new_poller

RECEIVE_BYTES_MAX: Final = 256 * 1024

F = TypeVar("F", bound=Callable[..., object])
Take = Callable[[bytes], None]
WaitReadable = Callable[[socket], Awaitable[object]]


class Event(Protocol):
    def set(self) -> None: ...

    async def wait(self) -> object: ...


class WatchedSockets(Protocol):
    """The sockets that an event loop waits for."""

    def watch(self, sock: socket, react: Callable[[], None]) -> None:
        """Call `react` whenever the socket can be read or has ended. It raises nothing."""

    def forget(self, sock: socket) -> object: ...


class Transport:
    """The bytes of one connection, for one reader and one writer, through anyio's stream of any kind."""

    def __init__(self, stream: ByteStream) -> None:
        self._stream = stream
        self._poller: Poller | None = None
        if isinstance(stream, SocketStream):
            self._socket: socket = stream.extra(SocketAttribute.raw_socket)
            self._poller = new_poller()
            self._poller.watch(self._socket, lambda: None)

    def has_unread(self) -> bool:
        """Whether bytes, or the end, have come that the reader has not taken yet."""
        try:
            return self._poller is not None and self._poller.wait(0.0)
        except OSError:  # asyncio closes a socket that broke, and select(2) refuses a closed one.
            return True

    async def receive(self, take: Take) -> Never:
        """Call `take` with all that comes. Raises anyio.EndOfStream at the end, OSError or anyio's errors when the connection broke."""
        while True:
            take(await self._stream.receive(RECEIVE_BYTES_MAX))

    async def send(self, data: bytes) -> None:
        """Write all of it. Cancellation: some of it may have been sent."""
        await self._stream.send(data)

    def send_now(self, data: bytes) -> int:
        """Write what the system takes without waiting, and return how many bytes that was. Not while `send` runs.

        When `send` has returned, anyio's stream has nothing left that these bytes could overtake.
        """
        if self._poller is None or sys.platform == "win32":  # there a socket is no file
            return 0
        try:
            return os.write(self._socket.fileno(), data)  # asyncio's socket has no `send`
        except OSError:  # no room, or broken: the writer will find out which
            return 0


class SocketTransport(Transport):
    """Reads from the socket next to anyio's stream, into one buffer for all that comes: a small answer costs a small object."""

    def __init__(self, stream: SocketStream, sockets: WatchedSockets, new_event: Callable[[], Event]) -> None:
        super().__init__(stream)
        self._sockets = sockets
        self._new_event = new_event
        self._buffer = bytearray(RECEIVE_BYTES_MAX)
        self._view = memoryview(self._buffer)

    async def receive(self, take: Take) -> Never:
        errors: list[Exception] = []
        ended = self._new_event()

        def react() -> None:
            try:
                if (data := self._read(source)) is not None:
                    take(data)
            except Exception as error:  # for the task that waits below
                self._sockets.forget(source)
                errors.append(error)
                ended.set()

        # A copy, because asyncio watches no socket that belongs to one of its streams.
        with fromfd(self._socket.fileno(), self._socket.family, self._socket.type) as source:
            source.setblocking(False)
            self._sockets.watch(source, react)
            try:
                await ended.wait()
            finally:
                if not errors:
                    self._sockets.forget(source)
        raise errors[0]

    def _read(self, source: socket) -> bytes | None:
        """None: there was nothing after all."""
        try:
            size = source.recv_into(self._buffer)
        except BlockingIOError:
            return None
        if not size:
            raise EndOfStream
        return bytes(self._view[:size])


@attrs.frozen
class Loop:
    """One event loop.

    `is_current`: whether the caller runs in it, and in the process that started it. `now` is in seconds. `spawn` starts a task that
    belongs to no other. Tasks made with `ki_protected` functions leave Ctrl-C to the program.
    """

    is_current: Callable[[], bool]
    now: Callable[[], float]
    new_event: Callable[[], Event]
    new_transport: Callable[[ByteStream], Transport]
    wait_readable: WaitReadable
    spawn: Callable[[Callable[[], Coroutine[object, None, None]]], object]
    ki_protected: Callable[[F], F]


def running_loop() -> Loop:
    """The loop that the caller runs in."""
    trio = sys.modules.get("trio")  # a program that never imported trio does not run in it
    return _trio_loop() if trio is not None and trio.lowlevel.in_trio_run() else _asyncio_loop()


def _trio_loop() -> Loop:
    from trio import current_time, lowlevel

    from bankd.client.drivers.trio_sockets import CAN_WATCH, TaskEvent, watched_sockets

    thread, process = get_ident(), os.getpid()

    def new_transport(stream: ByteStream) -> Transport:
        if isinstance(stream, SocketStream) and CAN_WATCH:
            return SocketTransport(stream, watched_sockets(), TaskEvent)
        return Transport(stream)

    return Loop(
        # A thread runs one loop at a time, and the client ends with it. A child of a fork has a copy that does not run.
        is_current=lambda: get_ident() == thread and os.getpid() == process,
        now=current_time,
        new_event=TaskEvent,
        new_transport=new_transport,
        wait_readable=lowlevel.wait_readable,
        spawn=lambda function: lowlevel.spawn_system_task(function, name="bank client", context=copy_context()),
        ki_protected=lowlevel.enable_ki_protection,
    )


def _asyncio_loop() -> Loop:
    loop = asyncio.get_running_loop()
    new_event = partial(_FutureEvent, loop)

    def new_transport(stream: ByteStream) -> Transport:
        if isinstance(stream, SocketStream) and sys.platform != "win32":  # the loop of Windows watches no sockets
            return SocketTransport(stream, _AsyncioSockets(loop), new_event)
        return Transport(stream)

    return Loop(
        is_current=lambda: asyncio._get_running_loop() is loop,
        now=loop.time,
        new_event=new_event,
        new_transport=new_transport,
        wait_readable=partial(_wait_readable, loop),
        spawn=lambda function: loop.create_task(function(), name="bank client"),
        ki_protected=lambda function: function,  # asyncio.run gives Ctrl-C to the main task
    )


class _AsyncioSockets:
    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.watch = loop.add_reader
        self.forget = loop.remove_reader


class _FutureEvent:
    """asyncio.Event for a single task, in half the steps."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._future: asyncio.Future[None] = loop.create_future()

    def set(self) -> None:
        if not self._future.done():
            self._future.set_result(None)

    async def wait(self) -> None:
        await self._future


async def _wait_readable(loop: asyncio.AbstractEventLoop, signal: socket) -> None:
    await loop.sock_recv(signal, 1)
