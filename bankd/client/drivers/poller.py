"""Wait for sockets in the thread of the caller, and call a function for each one that is ready.

The selectors module does the same, but takes twice the processor time for each wait of a single caller. epoll and
kqueue are avoided because their state is in the kernel, so that a parent and its forked child would share it.
"""

import select
import time
from collections.abc import Callable
from math import ceil
from socket import socket
from typing import Final

from bankd.base.system.signal_errors import SuppressOwn
from bankd.client.drivers.clocks import real_monotonic

Callback = Callable[[], object]

SELECT_S_MAX: Final = 0.2  # On Windows, Ctrl-C takes effect only when `select` has returned.


class Poller:
    """A set of sockets, each with a function to call when it is ready or broken.

    A KeyboardInterrupt can come between any two statements. So `watch` stores the callback first, and `forget` removes
    it last: a registered socket always has its callback.
    """

    def __init__(self) -> None:
        self._poll = select.poll()
        self._callbacks: dict[int, Callback] = {}

    def __contains__(self, sock: socket) -> bool:
        return sock.fileno() in self._callbacks

    def watch(self, sock: socket, react: Callback, *, read: bool = True, write: bool = False) -> None:
        """Call `react` whenever the socket is ready. This replaces an earlier `watch` of the same socket."""
        events = (select.POLLIN if read else 0) | (select.POLLOUT if write else 0)
        self._callbacks[sock.fileno()] = react
        self._poll.register(sock, events)

    def forget(self, sock: socket) -> None:
        """Stop watching the socket, if it is watched. Call this before you close it."""
        if sock in self:
            with SuppressOwn(KeyError):  # an interrupt came before it was registered
                self._poll.unregister(sock)
            del self._callbacks[sock.fileno()]

    def has_ready(self) -> bool:
        """Return whether a socket is ready now, without calling its function."""
        return bool(self._poll.poll(0))

    def wait(self, seconds: float) -> bool:
        """Wait up to `seconds`, and call the functions of the sockets that are ready. Return whether there were any."""
        ready = self._poll.poll(ceil(seconds * 1000))
        for fd, _events in ready:
            if fd in self._callbacks:  # otherwise an earlier callback has closed it
                self._callbacks[fd]()
        return bool(ready)


class SelectPoller(Poller):
    """A poller that uses select(2), because `select.poll` is missing on Windows and under eventlet."""

    def __init__(self) -> None:
        self._watched: dict[int, tuple[bool, bool, Callback]] = {}  # (read, write, callback) by file descriptor

    def __contains__(self, sock: socket) -> bool:
        return sock.fileno() in self._watched

    def watch(self, sock: socket, react: Callback, *, read: bool = True, write: bool = False) -> None:
        self._watched[sock.fileno()] = read, write, react

    def forget(self, sock: socket) -> None:
        self._watched.pop(sock.fileno(), None)

    def has_ready(self) -> bool:
        return bool(self._select(0.0))

    def wait(self, seconds: float) -> bool:
        until = real_monotonic() + seconds
        while not (ready := self._select(min(seconds, SELECT_S_MAX))):
            seconds = until - real_monotonic()
            if seconds <= 0.0:
                return False
        for fd in ready:
            if fd in self._watched:  # Otherwise an earlier callback has closed it.
                _, _, react = self._watched[fd]
                react()
        return True

    def _select(self, seconds: float) -> set[int]:
        readers = [fd for fd, (read, _, _) in self._watched.items() if read]
        writers = [fd for fd, (_, write, _) in self._watched.items() if write]
        if not readers and not writers:  # Windows refuses to wait for no socket.
            time.sleep(seconds)
            return set()
        # Windows reports a connection that could not be made only in the third list.
        readable, writable, failed = select.select(readers, writers, writers, seconds)
        return {*readable, *writable, *failed}


def new_poller() -> Poller:
    """Return a poller that works now. eventlet may remove `select.poll` after this module was imported."""
    return Poller() if hasattr(select, "poll") else SelectPoller()
