"""Read files only as far as the kernel has them in its page cache, so that an event loop can do it.

This needs `RWF_NOWAIT` of Linux (preadv2(2)). Any failure only means that a thread must do the work. That thread meets
the same error, if there is one, and reports it.
"""

import errno
import os
import sys
from contextvars import ContextVar
from pathlib import Path
from typing import Final

READS_MAX: Final = 256  # in one `with` block: about 10 ms, with the work on their bytes


class WouldBlock(Exception):
    """The work needs a thread: its bytes are not in the page cache, or it is too long."""


class CachedReads:
    """Within its `with` block, `CURRENT` tells this thread to open files here. They stay open until the block ends."""

    def __init__(self) -> None:
        self.is_supported = hasattr(os, "RWF_NOWAIT")
        self._descriptors: dict[Path, int] = {}
        self._reads_left = 0

    def __enter__(self) -> None:
        self._reads_left = READS_MAX
        CURRENT.set(self)

    def __exit__(self, *_: object) -> None:
        CURRENT.set(None)
        while self._descriptors:
            os.close(self._descriptors.popitem()[1])

    def pread(self, path: Path, size: int, offset: int) -> bytes:
        """Return exactly `size` bytes, or raise WouldBlock."""
        self._reads_left -= 1
        if sys.platform == "linux" and self._reads_left >= 0:
            try:
                if (descriptor := self._descriptors.get(path)) is None:
                    descriptor = self._descriptors[path] = os.open(path, os.O_RDONLY)
                if os.preadv(descriptor, (data := bytearray(size),), offset, os.RWF_NOWAIT) == size:
                    return bytes(data)
            except OSError as error:
                if error.errno in (errno.EOPNOTSUPP, errno.ENOSYS):  # The file system or the kernel lacks the flag.
                    self.is_supported = False
        raise WouldBlock


class CachedFile:
    """A file whose reads go through `CachedReads`."""

    def __init__(self, reads: CachedReads, path: Path) -> None:
        self._reads, self._path = reads, path

    def pread(self, size: int, offset: int) -> bytes:
        return self._reads.pread(self._path, size, offset)

    def size(self) -> int:
        raise WouldBlock

    def read_ahead(self, size: int, offset: int) -> None:
        """Do nothing, because no read will wait."""

    def close(self) -> None:
        """Do nothing, because the `with` block closes the file."""


CURRENT: Final[ContextVar[CachedReads | None]] = ContextVar("cached reads", default=None)
