"""Wait for the sockets of all clients in one trio event loop.

A program may have many clients, each with its own connection. Waking a trio task for each answer costs as much as the
rest of a call. So one task waits for all sockets through a selector, and reads from those that are ready.
"""

from collections.abc import Callable
from selectors import EVENT_READ, DefaultSelector
from socket import socket
from typing import Final

from trio import lowlevel

CAN_WATCH: Final = hasattr(DefaultSelector, "fileno")  # false on Windows, where trio cannot wait for the selector


class WatchedSockets:
    """A set of sockets, each with a function to call when it is readable or has ended."""

    def __init__(self) -> None:
        self._selector = DefaultSelector()
        self._callbacks: dict[int, Callable[[], None]] = {}

    def watch(self, sock: socket, react: Callable[[], None]) -> None:
        """Call `react` whenever the socket is readable. `react` must not raise."""
        self._selector.register(sock, EVENT_READ)
        self._callbacks[sock.fileno()] = react

    def forget(self, sock: socket) -> None:
        """Stop watching the socket. Call this before you close it."""
        self._selector.unregister(sock)
        del self._callbacks[sock.fileno()]

    async def run(self) -> None:
        """Call the functions of readable sockets until the event loop ends."""
        while True:
            await lowlevel.wait_readable(self._selector)
            for key, _events in self._selector.select(0):
                if key.fd in self._callbacks:  # otherwise an earlier callback has removed the socket
                    self._callbacks[key.fd]()


_sockets_of_loop: Final = lowlevel.RunVar[WatchedSockets]("bankd.client.trio_sockets")


def watched_sockets() -> WatchedSockets:
    """Return the watched sockets of this event loop. The first call starts the task that waits for them."""
    try:
        return _sockets_of_loop.get()
    except LookupError:
        ours = WatchedSockets()
        _sockets_of_loop.set(ours)
        lowlevel.spawn_system_task(ours.run, name="bank clients")
        return ours


class TaskEvent:
    """An event that only one task can wait for. It is cheaper than trio.Event."""

    __slots__ = ("_is_set", "_task")

    def __init__(self) -> None:
        self._is_set = False
        self._task: lowlevel.Task | None = None

    def set(self) -> None:
        self._is_set = True
        if self._task is not None:
            task, self._task = self._task, None
            lowlevel.reschedule(task)

    async def wait(self) -> None:
        if self._is_set:
            await lowlevel.checkpoint()
            return
        self._task = lowlevel.current_task()
        await lowlevel.wait_task_rescheduled(self._abort)

    def _abort(self, _raise_cancel: object) -> lowlevel.Abort:
        self._task = None
        return lowlevel.Abort.SUCCEEDED
