"""Tell which of many sockets can be read or written. trio waits for the selector, whose own descriptor is readable while a socket in it is ready.

On Linux this is epoll itself, because the selectors module takes twice as long to ask it. That module serves on macOS.
"""

import select
import selectors
from typing import Final, Protocol

# As epoll numbers them. It also reports errors and the end of a connection, with other bits: the next read or write tells which it is.
READ: Final = 0x1
WRITE: Final = 0x4


class Selector(Protocol):
    """A socket is reported again and again while it is ready."""

    def register(self, descriptor: int, events: int, /) -> None: ...
    def modify(self, descriptor: int, events: int, /) -> None: ...
    def unregister(self, descriptor: int, /) -> None: ...  # before it is closed: the next socket may get its number
    def poll(self, timeout_s: float, count_max: int, /) -> list[tuple[int, int]]: ...  # descriptors and their events
    def fileno(self) -> int: ...
    def close(self) -> None: ...


class PortableSelector:
    def __init__(self) -> None:
        self._selector = selectors.DefaultSelector()
        self.fileno, self.close = self._selector.fileno, self._selector.close

    def register(self, descriptor: int, events: int) -> None:
        self._selector.register(descriptor, _PORTABLE[events])

    def modify(self, descriptor: int, events: int) -> None:
        self._selector.modify(descriptor, _PORTABLE[events])

    def unregister(self, descriptor: int) -> None:
        self._selector.unregister(descriptor)

    def poll(self, timeout_s: float, _count_max: int) -> list[tuple[int, int]]:
        ready: dict[int, int] = {}
        for key, events in self._selector.select(timeout_s):  # kqueue reports reading and writing separately.
            ready[key.fd] = ready.get(key.fd, 0) | _OURS[events]
        return list(ready.items())


_PORTABLE: Final = {
    READ: selectors.EVENT_READ,
    WRITE: selectors.EVENT_WRITE,
    READ | WRITE: selectors.EVENT_READ | selectors.EVENT_WRITE,
}
_OURS: Final = {portable: ours for ours, portable in _PORTABLE.items()}


def make_selector() -> Selector:
    return select.epoll() if hasattr(select, "epoll") else PortableSelector()
