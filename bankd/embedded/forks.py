"""Keep a forked child from holding what belongs to the nodes of its parent.

A child has no thread but the one that forked, and copies of all descriptors. With these it would keep a folder locked
and a port taken after its parent has died, and keep connections open that a node has closed, and the room of deleted
files in use. So it closes them first.
"""

import os
import threading
from typing import Final, Protocol, TypeVar
from weakref import WeakSet


class Closable(Protocol):
    def close(self) -> None: ...


C = TypeVar("C", bound=Closable)

# A fork waits for this lock, so a child never finds a descriptor that is open and not registered yet. It is the only
# lock of this package that a child takes. It is reentrant because a signal handler may make calls.
guard: Final = threading.RLock()
_parents_own: Final[WeakSet[Closable]] = WeakSet()


def close_in_children(resource: C) -> C:
    """Register a lock, a file or a socket, and return it. The caller has held `guard` since before it was opened."""
    _parents_own.add(resource)
    return resource


def _begin_child() -> None:
    guard.release()
    while _parents_own:
        _parents_own.pop().close()


os.register_at_fork(before=guard.acquire, after_in_parent=guard.release, after_in_child=_begin_child)
