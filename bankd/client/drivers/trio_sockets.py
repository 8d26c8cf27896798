"""Wait for the sockets of all clients in one event loop of trio.

A program may have many clients, each with its connection. A task of trio that is woken for each answer costs as much as all else that a client
does for a call. So one task waits for all of them, through a selector, and reads what has come on each.
"""

from collections.abc import Callable
from selectors import EVENT_READ, DefaultSelector
from socket import socket
from typing import Final

from trio import lowlevel

CAN_WATCH: Final = hasattr(DefaultSelector, "fileno")  # not on Windows: trio cannot wait for its selector


class WatchedSockets:
    """Sockets, and what to call when each of them can be read or has ended."""

    def __init__(self) -> None:
        self._selector = DefaultSelector()
        self._reactions: dict[int, Callable[[], None]] = {}

    def watch(self, sock: socket, react: Callable[[], None]) -> None:
        """`react` raises nothing."""
        self._selector.register(sock, EVENT_READ)
        self._reactions[sock.fileno()] = react

    def forget(self, sock: socket) -> None:
        """Before it is closed."""
        self._selector.unregister(sock)
        del self._reactions[sock.fileno()]

    async def run(self) -> None:
        """Until the event loop ends."""
        while True:
            await lowlevel.wait_readable(self._selector)
            for key, _events in self._selector.select(0):
                if key.fd in self._reactions:  # otherwise an earlier reaction has ended it
                    self._reactions[key.fd]()


_of_loop: Final = lowlevel.RunVar[WatchedSockets]("bankd.client.trio_sockets")


def watched_sockets() -> WatchedSockets:
    """Those of this event loop."""
    try:
        return _of_loop.get()
    except LookupError:
        ours = WatchedSockets()
        _of_loop.set(ours)
        lowlevel.spawn_system_task(ours.run, name="bank clients")
        return ours


class TaskEvent:
    """trio.Event for a single task, in a third of the steps."""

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
