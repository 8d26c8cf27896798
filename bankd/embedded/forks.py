"""Keep a forked child from holding what belongs to the nodes of its parent.

A forked child inherits all file descriptors, but not the node's thread. These descriptors would keep the folder locked
and the port taken after the parent dies. They would also keep closed connections open, and keep deleted files on the
disk. So the child closes them right after the fork.

Hold `guard` from before you open a resource until `close_in_children` has registered it.
"""

import threading
from typing import Final

from bankd.base.system.inherited import close_in_children
from bankd.base.system.os_process import around_forks

__all__ = ["close_in_children", "guard"]

# A fork waits for this lock, so a child never finds a descriptor that is open and not registered yet. It is the only
# lock of this package that a child takes. It is reentrant because a signal handler may make calls.
guard: Final = threading.RLock()

around_forks(before=guard.acquire, in_parent=guard.release, in_child=guard.release)
