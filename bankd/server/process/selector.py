"""Find out which of many sockets are ready for reading or writing.

trio waits only for the selector's own descriptor, which is readable while any of its sockets is ready. On Linux the
selector is epoll itself, because polling through the selectors module takes twice as long. macOS uses that module.
"""

import select
import selectors
from typing import Final, Protocol

# These are epoll's values. epoll sets other bits for errors and closed connections;
# the next read or write reveals which it was.
READ: Final = 0x1
WRITE: Final = 0x4


class Selector(Protocol):
    """A level-triggered selector: each poll reports a socket for as long as it is ready."""

    def register(self, descriptor: int, events: int, /) -> None: ...
    def modify(self, descriptor: int, events: int, /) -> None: ...
    def unregister(self, descriptor: int, /) -> None: ...  # call it before closing: the number may be reused
    def poll(self, timeout_s: float, count_max: int, /) -> list[tuple[int, int]]: ...  # descriptors and their events
    def fileno(self) -> int: ...
    def close(self) -> None: ...


class PortableSelector:
    """Gives the standard `selectors` module the interface of `select.epoll`."""

    def __init__(self) -> None:
        self._selector = selectors.DefaultSelector()
        self.fileno, self.close = self._selector.fileno, self._selector.close

    def register(self, descriptor: int, events: int) -> None:
        self._selector.register(descriptor, _TO_SELECTORS[events])

    def modify(self, descriptor: int, events: int) -> None:
        self._selector.modify(descriptor, _TO_SELECTORS[events])

    def unregister(self, descriptor: int) -> None:
        self._selector.unregister(descriptor)

    def poll(self, timeout_s: float, _count_max: int) -> list[tuple[int, int]]:
        ready: dict[int, int] = {}
        for key, events in self._selector.select(timeout_s):  # kqueue reports reading and writing separately.
            ready[key.fd] = ready.get(key.fd, 0) | _FROM_SELECTORS[events]
        return list(ready.items())


_TO_SELECTORS: Final = {
    READ: selectors.EVENT_READ,
    WRITE: selectors.EVENT_WRITE,
    READ | WRITE: selectors.EVENT_READ | selectors.EVENT_WRITE,
}
_FROM_SELECTORS: Final = {portable: ours for ours, portable in _TO_SELECTORS.items()}


def make_selector() -> Selector:
    return select.epoll() if hasattr(select, "epoll") else PortableSelector()
