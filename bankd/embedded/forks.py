"""Keep a forked child from holding what belongs to the nodes of its parent.

A forked child inherits all file descriptors, but not the node's thread. These descriptors would keep the folder locked
and the port taken after the parent dies. They would also keep closed connections open, and keep deleted files on the
disk. So the child closes them right after the fork.
"""

import threading
from typing import Final, Protocol, TypeVar
from weakref import WeakSet

from bankd.base.system.os_process import around_forks


class Closable(Protocol):
    def close(self) -> None: ...


C = TypeVar("C", bound=Closable)

# A fork waits for this lock, so a child never finds a descriptor that is open and not registered yet. It is the only
# lock of this package that a child takes. It is reentrant because a signal handler may make calls.
guard: Final = threading.RLock()
_parents_own: Final[WeakSet[Closable]] = WeakSet()


def close_in_children(resource: C) -> C:
    """Register a lock, a file or a socket to be closed in forked children, and return it.

    The caller must hold `guard` from before it opens the resource until this function returns.
    """
    _parents_own.add(resource)
    return resource


def _begin_child() -> None:
    guard.release()
    while _parents_own:
        _parents_own.pop().close()


around_forks(before=guard.acquire, in_parent=guard.release, in_child=_begin_child)
