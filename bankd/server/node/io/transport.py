"""The connections of a node below TLS: trio streams that can also be read and written without waiting.

A node waits for all its connections in one task (receiver.py), because waking a task for each request costs more than
the request. `Transport` and `Poller` are what that task needs from the system. Tests have both in memory.
"""

import select
from abc import abstractmethod
from collections.abc import Callable
from typing import Protocol

import trio

from bankd.base.system.os_sockets import read_socket, write_socket
from bankd.server.process.selector import READ, make_selector

Receive = Callable[[], None]  # called when its transport is readable


class Transport(trio.abc.Stream):
    @abstractmethod
    def receive_now(self, bytes_max: int) -> bytes | None:
        """Return what has arrived, b"" at the end of the stream, or None if there is nothing yet.

        Raises:
          OSError, trio.BrokenResourceError: the connection broke.
        """

    @abstractmethod
    def send_now(self, data: bytes) -> int:
        """Send as much as the kernel takes, and return the number of bytes.

        For a broken connection that is 0, and `send_all` raises the error.
        """


class Poller(Protocol):
    """Finds the transports that can be read or have ended. A transport with unread data is reported again.

    An *urgent* transport is a connection to another node. The receiver waits only for these while it defers clients.
    """

    def add(self, transport: Transport, receive: Receive, *, is_urgent: bool) -> None: ...
    def remove(self, transport: Transport) -> None: ...  # call it before closing: the descriptor may be reused
    async def wait(self) -> None: ...  # waits until a transport is ready; only one task may wait
    async def wait_urgent(self) -> None: ...  # the same, but may go on waiting while no urgent transport is ready
    def ready(self) -> list[Receive]: ...  # returns the callbacks of the ready transports
    def close(self) -> None: ...


class TcpTransport(Transport):
    def __init__(self, stream: trio.SocketStream) -> None:
        self.socket = stream.socket
        self._stream = stream
        self._descriptor = stream.socket.fileno()  # -1 once it is closed, because the number may be reused

    def receive_now(self, bytes_max: int) -> bytes | None:
        try:
            return read_socket(self._descriptor, bytes_max)
        except BlockingIOError:
            return None

    def send_now(self, data: bytes) -> int:
        try:
            return write_socket(self._descriptor, data)
        except OSError:
            return 0

    async def send_all(self, data: bytes | bytearray | memoryview) -> None:
        await self._stream.send_all(data)

    async def wait_send_all_might_not_block(self) -> None:
        await self._stream.wait_send_all_might_not_block()

    async def receive_some(self, max_bytes: int | None = None) -> bytes | bytearray:
        return await self._stream.receive_some(max_bytes)

    async def aclose(self) -> None:
        self._descriptor = -1
        await self._stream.aclose()


class TcpListener(trio.abc.Listener[TcpTransport]):
    def __init__(self, listener: trio.SocketListener) -> None:
        self._listener = listener

    async def accept(self) -> TcpTransport:
        return TcpTransport(await self._listener.accept())

    async def aclose(self) -> None:
        await self._listener.aclose()


class TcpPoller:
    """The poller for epoll and kqueue. One selector has all sockets, and a second one has only the urgent ones."""

    def __init__(self) -> None:
        self._selector = make_selector()
        self._descriptor = self._selector.fileno()
        self._receives: dict[int, Receive] = {}  # by descriptor
        self._urgent_selector = make_selector()
        self._urgent: set[int] = set()

    def add(self, transport: Transport, receive: Receive, *, is_urgent: bool) -> None:
        assert isinstance(transport, TcpTransport), "the environment mixes two kinds of connections"
        descriptor = transport.socket.fileno()
        self._selector.register(descriptor, READ)
        if is_urgent:
            try:
                self._urgent_selector.register(descriptor, READ)
            except OSError:
                self._selector.unregister(descriptor)
                raise
            self._urgent.add(descriptor)
        self._receives[descriptor] = receive

    def remove(self, transport: Transport) -> None:
        assert isinstance(transport, TcpTransport), "the environment mixes two kinds of connections"
        descriptor = transport.socket.fileno()
        del self._receives[descriptor]
        self._selector.unregister(descriptor)
        if descriptor in self._urgent:
            self._urgent.remove(descriptor)
            self._urgent_selector.unregister(descriptor)

    async def wait(self) -> None:
        await trio.lowlevel.wait_readable(self._descriptor)

    async def wait_urgent(self) -> None:
        await trio.lowlevel.wait_readable(self._urgent_selector.fileno())

    def ready(self) -> list[Receive]:
        return [self._receives[descriptor] for descriptor, _ in self._selector.poll(0, len(self._receives) or 1)]

    def close(self) -> None:
        self._selector.close()
        self._urgent_selector.close()


class SelectPoller:
    """The poller for systems without epoll and kqueue. Each wait starts a task per socket, so it scales poorly."""

    def __init__(self) -> None:
        self._receives: dict[int, Receive] = {}  # by descriptor
        self._waiting = trio.CancelScope()

    def add(self, transport: Transport, receive: Receive, *, is_urgent: bool) -> None:
        assert isinstance(transport, TcpTransport), "the environment mixes two kinds of connections"
        self._receives[transport.socket.fileno()] = receive
        self._waiting.cancel()

    def remove(self, transport: Transport) -> None:
        assert isinstance(transport, TcpTransport), "the environment mixes two kinds of connections"
        del self._receives[transport.socket.fileno()]
        self._waiting.cancel()

    async def wait(self) -> None:
        """This also returns after `add` and `remove`, so that the next wait is for the right sockets."""
        async with trio.open_nursery() as nursery:
            self._waiting = nursery.cancel_scope
            for descriptor in self._receives:
                nursery.start_soon(self._end_wait_when_readable, descriptor)
            await trio.sleep_forever()

    wait_urgent = wait

    async def _end_wait_when_readable(self, descriptor: int) -> None:
        if not self._waiting.cancel_called:  # Otherwise the socket may have been closed before this task began.
            await trio.lowlevel.wait_readable(descriptor)
            self._waiting.cancel()

    def ready(self) -> list[Receive]:
        readable = select.select(list(self._receives), [], [], 0)[0] if self._receives else []
        return [self._receives[descriptor] for descriptor in readable]

    def close(self) -> None:
        """Do nothing: this poller has no descriptor of its own."""
