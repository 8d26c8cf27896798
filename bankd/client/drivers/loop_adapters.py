"""Adapt trio and asyncio to the async driver, where anyio lacks a feature or is slower.

Each call waits for one event, so the events here are as cheap as each loop allows. Incoming bytes are read from the
socket as soon as the loop sees them, so that only the callers' tasks are woken. The request of a single caller is
written to the socket immediately, and everything else goes through anyio's stream.
"""

import asyncio
import os
import sys
import time
from collections.abc import Awaitable, Callable, Coroutine
from contextvars import copy_context
from functools import partial
from socket import fromfd, socket
from threading import get_ident
from typing import Final, Never, Protocol, TypeVar

import anyio.to_thread
import attrs
from anyio import EndOfStream
from anyio.abc import ByteStream, SocketAttribute, SocketStream
from sniffio import current_async_library_cvar

from bankd.base.system.signal_errors import raise_if_from_signal_handler
from bankd.client.drivers.clocks import is_time_frozen, real_monotonic
from bankd.client.drivers.poller import Poller, new_poller

RECEIVE_BYTES_MAX: Final = 256 * 1024
FIRST_RECEIVE_BYTES: Final = 8 * 1024  # Many connections get only a Hello, and filling a large buffer is slow.

F = TypeVar("F", bound=Callable[..., object])
OnData = Callable[[bytes], None]
WaitReadable = Callable[[socket], Awaitable[object]]


class Event(Protocol):
    def set(self) -> None: ...

    async def wait(self) -> object: ...


class WatchedSockets(Protocol):
    """The sockets that an event loop waits for."""

    def watch(self, sock: socket, react: Callable[[], None]) -> None:
        """Call `react` whenever the socket is readable or has ended. `react` must not raise."""

    def forget(self, sock: socket) -> object: ...


class Transport:
    """A transport moves the bytes of one connection through any anyio stream. It has one reader and one writer."""

    def __init__(self, stream: ByteStream) -> None:
        self._stream = stream
        self._poller: Poller | None = None  # None if the stream is not a plain socket
        if isinstance(stream, SocketStream):
            self._socket: socket = stream.extra(SocketAttribute.raw_socket)
            self._poller = new_poller()
            self._poller.watch(self._socket, lambda: None)  # `has_unread` only polls, and needs no callback.

    def has_unread(self) -> bool:
        """Return whether bytes, or the end of the connection, have arrived and the reader has not taken them yet."""
        try:
            return self._poller is not None and self._poller.wait(0.0)
        except OSError:  # asyncio closes a socket that broke, and select(2) refuses a closed one.
            return True

    async def receive(self, on_data: OnData) -> Never:
        """Call `on_data` with all bytes that arrive.

        Raises:
          anyio.EndOfStream: the other side has closed the connection.
          OSError: the connection broke. anyio may raise one of its own errors instead.
        """
        while True:
            on_data(await self._stream.receive(RECEIVE_BYTES_MAX))

    async def send(self, data: bytes) -> None:
        """Write all of `data`. If this is cancelled, a part of it may have been sent."""
        await self._stream.send(data)

    def send_now(self, data: bytes) -> int:
        """Write as much as the socket takes without waiting, and return the number of bytes.

        Do not call this while `send` runs, or `data` could overtake bytes that anyio's stream still buffers. Once
        `send` has returned, that buffer is empty.
        """
        if self._poller is None or sys.platform == "win32":  # on Windows a socket is not a file
            return 0
        try:
            return os.write(self._socket.fileno(), data)  # asyncio's socket has no `send`
        except OSError:  # the socket is full or broken, and the writer will find out which
            return 0


class SocketTransport(Transport):
    """A transport that bypasses anyio's stream when it reads. One buffer is reused, so a small answer is cheap."""

    def __init__(self, stream: SocketStream, sockets: WatchedSockets, new_event: Callable[[], Event]) -> None:
        super().__init__(stream)
        self._sockets = sockets
        self._new_event = new_event
        self._buffer = memoryview(bytearray(FIRST_RECEIVE_BYTES))

    async def receive(self, on_data: OnData) -> Never:
        errors: list[Exception] = []
        ended = self._new_event()

        def react() -> None:
            try:
                if (data := self._read(source)) is not None:
                    on_data(data)
            except Exception as error:  # the task that waits below raises it
                self._sockets.forget(source)
                errors.append(error)
                ended.set()

        # The socket is duplicated because asyncio refuses to watch one that belongs to one of its streams.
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
        """Return the bytes that have arrived, or None if the socket was not readable after all."""
        try:
            size = source.recv_into(self._buffer)
        except BlockingIOError:
            return None
        if not size:
            raise EndOfStream
        data = bytes(self._buffer[:size])
        if size == len(self._buffer) < RECEIVE_BYTES_MAX:
            self._buffer = memoryview(bytearray(RECEIVE_BYTES_MAX))
        return data


@attrs.frozen
class Loop:
    """The functions that the driver needs of one event loop.

    `is_current` returns whether the caller runs in this loop, and in the process that started it. `now` returns
    seconds. `spawn` starts a task that has no parent task. `ki_protected` wraps a task's function so that
    KeyboardInterrupt is not raised inside it. While `is_frozen` is true, the loop's own timers never fire.
    """

    is_current: Callable[[], bool]
    now: Callable[[], float]
    new_event: Callable[[], Event]
    new_transport: Callable[[ByteStream], Transport]
    wait_readable: WaitReadable
    spawn: Callable[[Callable[[], Coroutine[object, None, None]]], object]
    ki_protected: Callable[[F], F]
    is_frozen: Callable[[], bool] = lambda: False

    def in_real_time(self) -> "Loop":
        """Return this loop with a `now` that keeps running while a test freezes time."""
        loop_now = self.now
        # The loop's clock may have another origin. The offset keeps `now` from jumping when time is frozen.
        offset_s = 0.0 if is_time_frozen() else loop_now() - real_monotonic()

        def now() -> float:
            return real_monotonic() + offset_s if is_time_frozen() else loop_now()

        return attrs.evolve(self, now=now, is_frozen=is_time_frozen)

    async def sleep(self, seconds: float) -> None:
        if self.is_frozen():
            await anyio.to_thread.run_sync(time.sleep, max(seconds, 0.0), abandon_on_cancel=True)
        else:
            await anyio.sleep(seconds)


def running_loop() -> Loop:
    """Return the loop that the caller runs in."""
    if sys.modules.get("trio") is None:  # A program that never imported trio does not run in it.
        return _asyncio_loop()
    import trio  # This waits if another thread is still importing it.

    return _trio_loop() if trio.lowlevel.in_trio_run() else _asyncio_loop()


def _trio_loop() -> Loop:
    from trio import current_time, lowlevel

    from bankd.client.drivers.trio_sockets import CAN_WATCH, TaskEvent, watched_sockets

    thread, process = get_ident(), os.getpid()

    def new_transport(stream: ByteStream) -> Transport:
        if isinstance(stream, SocketStream) and CAN_WATCH:
            return SocketTransport(stream, watched_sockets(), TaskEvent)
        return Transport(stream)

    return Loop(
        # The thread identifies the loop, because a thread runs one loop at a time, and the client ends with its loop.
        # The process is compared, too, because a forked child has a copy of the loop that does not run.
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

    def is_current() -> bool:
        try:
            return asyncio.get_running_loop() is loop
        except RuntimeError as no_loop:
            raise_if_from_signal_handler(no_loop)
            return False

    def new_transport(stream: ByteStream) -> Transport:
        if isinstance(stream, SocketStream) and sys.platform != "win32":  # the loop of Windows watches no sockets
            return SocketTransport(stream, _AsyncioSockets(loop), new_event)
        return Transport(stream)

    return Loop(
        is_current=is_current,
        now=loop.time,
        new_event=new_event,
        new_transport=new_transport,
        wait_readable=partial(_wait_readable, loop),
        spawn=lambda function: loop.create_task(function(), name="bank client"),
        ki_protected=lambda function: function,  # asyncio.run gives Ctrl-C to the main task
    )


class _AsyncioSockets:
    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self.forget = loop.remove_reader

    def watch(self, sock: socket, react: Callable[[], None]) -> None:
        # The callback runs outside any task, in a copy of this context. There anyio recognises asyncio only by this
        # variable, and the driver needs anyio when an answer makes it open another connection.
        context = copy_context()
        context.run(current_async_library_cvar.set, "asyncio")
        context.run(self._loop.add_reader, sock, react)


class _FutureEvent:
    """An event that only one task can wait for. It is cheaper than asyncio.Event."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._future: asyncio.Future[None] = loop.create_future()

    def set(self) -> None:
        if not self._future.done():
            self._future.set_result(None)

    async def wait(self) -> None:
        await self._future


async def _wait_readable(loop: asyncio.AbstractEventLoop, wakeup_socket: socket) -> None:
    """Wait until a socket is readable. This may consume a byte, so the socket must carry only wakeups."""
    await loop.sock_recv(wakeup_socket, 1)
