"""Non-blocking file reads for the event loop, which succeed only if the data is in the kernel's page cache.

This needs Linux's `RWF_NOWAIT` (preadv2(2)). Every failure raises `WouldBlock`, and the caller repeats the work in a
thread. If there is a real I/O error, that thread reports it.
"""

import errno
import os
import sys
from contextvars import ContextVar
from pathlib import Path
from typing import Final

READS_MAX: Final = 256  # per `with` block; about 10 ms, including the processing of the data


class WouldBlock(Exception):
    """The work must move to a thread: its data is not in the page cache, or it needs too many reads."""


class CachedReads:
    """A context manager that sets `CURRENT`, so that readers use cached reads. It closes their files on exit."""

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
                data = bytearray(size)
                if os.preadv(descriptor, (data,), offset, os.RWF_NOWAIT) == size:
                    return bytes(data)
            except OSError as error:
                if error.errno in (errno.EOPNOTSUPP, errno.ENOSYS):  # The file system or the kernel lacks the flag.
                    self.is_supported = False
        raise WouldBlock


class CachedFile:
    """A file whose reads go through `CachedReads`."""

    def __init__(self, reads: CachedReads, path: Path) -> None:
        self._reads = reads
        self._path = path

    def pread(self, size: int, offset: int) -> bytes:
        return self._reads.pread(self._path, size, offset)

    def size(self) -> int:
        raise WouldBlock

    def read_ahead(self, size: int, offset: int) -> None:
        """Do nothing, because no read will wait."""

    def close(self) -> None:
        """Do nothing, because the `with` block closes the file."""


# The active `with CachedReads()` block, or None if reads may block. history/store.py checks it before each read.
CURRENT: Final[ContextVar[CachedReads | None]] = ContextVar("cached reads", default=None)
