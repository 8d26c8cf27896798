"""Non-blocking file reads for the event loop, which succeed only if the data is in the kernel's page cache.

This needs Linux's `RWF_NOWAIT` (preadv2(2)). Every failure raises `WouldBlock`, and the caller repeats the work in a
thread. If there is a real I/O error, that thread reports it.

Opening or closing a file may wait for the disk, too. So the loop reads only files that are open already. The thread
that repeats its work opens them for the next time.
"""

import errno
import os
import sys
from contextlib import suppress
from contextvars import ContextVar
from io import FileIO
from pathlib import Path
from threading import Lock
from typing import Final

from bankd.base.system.inherited import close_in_children

READS_MAX: Final = 256  # per `with` block; about 10 ms, including the processing of the data
OPEN_FILES_MAX: Final = 16  # They are among the RESERVED_FILES of a node.


class WouldBlock(Exception):
    """The work must move to a thread: its file is not open, its data is not cached, or it needs too many reads."""


class CachedReads:
    """A context manager that sets `CURRENT`, so that readers use cached reads. It holds the files for these reads."""

    def __init__(self) -> None:
        self.is_supported = hasattr(os, "RWF_NOWAIT")
        self._files: dict[Path, FileIO] = {}  # in the order of their opening
        # The `with` block holds this, so that no file is closed under it. A thread holds it only to remove a file.
        self._lock = Lock()
        self._reads_left = 0
        self._opens_left = 0  # Without this limit, a scan of many files would open one for each of its reads.
        self._last_path: Path | None = None
        # The file at which the last attempt failed. It is opened again, because a sound copy may have replaced it.
        self._failed_path: Path | None = None

    def __enter__(self) -> None:
        self._lock.acquire()
        self._reads_left = READS_MAX
        CURRENT.set(self)

    def __exit__(self, failure: type[BaseException] | None, *_: object) -> None:
        CURRENT.set(None)
        if failure is not None:
            self._opens_left, self._failed_path = OPEN_FILES_MAX, self._last_path
        self._lock.release()

    def pread(self, path: Path, size: int, offset: int) -> bytes:
        """Return exactly `size` bytes, or raise WouldBlock."""
        self._reads_left -= 1
        self._last_path = path
        if sys.platform == "linux" and self._reads_left >= 0 and (file := self._files.get(path)) is not None:
            try:
                data = bytearray(size)
                if os.preadv(file.fileno(), (data,), offset, os.RWF_NOWAIT) == size:
                    return bytes(data)
            except OSError as error:
                if error.errno in (errno.EOPNOTSUPP, errno.ENOSYS):  # The file system or the kernel lacks the flag.
                    self.is_supported = False
        raise WouldBlock

    def keep_open(self, path: Path) -> None:
        """Open a file that a thread is about to read, if the event loop has lately failed to read. This may block."""
        if self._opens_left <= 0 or (path in self._files and path != self._failed_path):
            return
        self._opens_left -= 1
        if path == self._failed_path:
            self._failed_path = None
        self.close_file(path)
        if len(self._files) >= OPEN_FILES_MAX:
            self.close_file(next(iter(self._files)))
        with suppress(OSError):  # The thread's own read reports the error.
            self._files[path] = close_in_children(FileIO(path))

    def close_file(self, path: Path) -> None:
        """Close a file if it is open, because a deleted file keeps its disk space until then. This may block."""
        with self._lock:
            file = self._files.pop(path, None)
        if file is not None:
            with suppress(OSError):  # Nothing was written, so nothing is lost.
                file.close()

    def close(self) -> None:
        for path in list(self._files):
            self.close_file(path)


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
        """Do nothing, because `CachedReads` keeps the file open."""


# The active `with CachedReads()` block, or None if reads may block. history/store.py checks it before each read.
CURRENT: Final[ContextVar[CachedReads | None]] = ContextVar("cached reads", default=None)
