"""The few file operations that storage/ uses, and how they fail.

`Disk` is a protocol, so that a simulated disk can replace the real one; `OsDisk` is the real
one. Everything blocks; nothing here knows what the bytes mean.

Rules:
- Every OSError becomes `DiskFailed` or `DiskFull` here and nowhere else. The caller then stops
  using the file: after a failed fsync the kernel may drop the dirty pages and report success next
  time (Rebello et al., "Can Applications Recover from fsync Failures?", ATC 2020).
- A name is durable only after `fsync_dir` on its directory, bytes only after `sync` on their file.
"""

import errno
import os
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import ParamSpec, Protocol, TypeVar

from bankd.errors import DiskFailed, DiskFull
from bankd.file_errors import remedy
from bankd.os_files import O_BINARY, pread, pwrite, sync_data, sync_directory
from bankd.storage.files.lock import OsLock


class Readable(Protocol):
    """What can be read like a file."""

    def pread(self, size: int, offset: int) -> bytes: ...


class DiskFile(Protocol):
    """An open file. Offsets and sizes are bytes. Every method raises DiskFailed, for lack of room DiskFull."""

    def pread(self, size: int, offset: int) -> bytes:
        """Return up to `size` bytes; fewer only at the end of the file."""

    def read_ahead(self, size: int, offset: int) -> None:
        """Begin to fetch bytes that will be read soon, without waiting for them. Only a hint: it raises nothing."""

    def pwrite(self, data: bytes | bytearray, offset: int) -> None:
        """Write all of `data`, or raise with an unknown part of it written. Not durable by itself."""

    def sync(self) -> None:
        """Make what was written durable, and as much metadata as reading it takes. One fdatasync."""

    def size(self) -> int: ...

    def truncate(self, size: int) -> None: ...

    def close(self) -> None: ...


class DiskLock(Protocol):
    """The right of one process to use a directory."""

    def close(self) -> None:
        """Release it. May be called again."""


class Disk(Protocol):
    """A file system, as far as storage/ needs one. Every method but `lock` raises DiskFailed, for lack of room DiskFull."""

    def lock(self, directory: Path) -> DiskLock:
        """Take the lock of a directory, which is made (mode 0700) where it is missing, with its missing parents.

        Held until it is closed, or until the process ends.

        Raises:
          DataDirLocked: another process has it.
          DataDirUnusable: the directory cannot be made, or not be locked.
        """

    def open(self, path: Path) -> DiskFile:
        """Open an existing file for reading and writing."""

    def create(self, path: Path) -> DiskFile:
        """Open a file for reading and writing, making it (mode 0600) where it does not exist. Keeps its content."""

    def listdir(self, path: Path) -> list[str]:
        """Return the names in a directory, sorted."""

    def mkdir(self, path: Path) -> None:
        """Make a directory (mode 0700) and its missing parents; one that exists is left as it is."""

    def rename(self, source: Path, target: Path) -> None: ...

    def unlink(self, path: Path) -> None: ...

    def rmdir(self, path: Path) -> None:
        """Remove an empty directory."""

    def fsync_dir(self, path: Path) -> None:
        """Make the names in a directory durable."""

    def free_bytes(self, path: Path) -> int:
        """Return how many bytes this process may still write on the file system of `path`."""

    def total_bytes(self, path: Path) -> int:
        """Return how large the file system of `path` is."""


def disk_failure(error: OSError, operation: str, path: Path) -> DiskFailed:
    """Say in words what failed, and whether room or permission is what was missing."""
    if error.errno in (errno.ENOSPC, errno.EDQUOT):
        return DiskFull(
            f"{path}: {operation} found no room on the disk: {error.strerror} (free some, then start again)"
        )
    to_do = remedy(error, "it was moved or deleted: put it back")
    return DiskFailed(f"{path}: {operation} failed: {error.strerror} ({to_do}, then start again)")


_P = ParamSpec("_P")
_R = TypeVar("_R")


def _disk_operation(method: Callable[_P, _R]) -> Callable[_P, _R]:
    """Turn the OSErrors of a method into disk failures, which name it and the file: that of an `OsFile`, or the first argument."""

    def guarded(*args: _P.args, **kwargs: _P.kwargs) -> _R:
        try:
            return method(*args, **kwargs)
        except OSError as error:
            path = args[0].path if isinstance(args[0], OsFile) else args[1]
            assert isinstance(path, Path), f"{method.__name__} of {path!r}"
            raise disk_failure(error, method.__name__, path) from error

    return guarded


class OsFile:
    """A real file, owned by one opener at a time."""

    def __init__(self, path: Path, descriptor: int) -> None:
        self.path = path
        self._descriptor = descriptor

    @_disk_operation
    def pread(self, size: int, offset: int) -> bytes:
        parts: list[bytes] = []
        # One call returns at most 2 GiB less a page; end of file is an empty answer.
        while size > 0 and (part := pread(self._descriptor, size, offset)):
            parts.append(part)
            size -= len(part)
            offset += len(part)
        return parts[0] if len(parts) == 1 else b"".join(parts)

    def read_ahead(self, size: int, offset: int) -> None:
        if hasattr(os, "posix_fadvise"):
            with suppress(OSError):
                os.posix_fadvise(self._descriptor, offset, size, os.POSIX_FADV_WILLNEED)

    # Every transfer needs these two, so they do without the wrapper.

    def pwrite(self, data: bytes | bytearray, offset: int) -> None:
        try:
            written = pwrite(self._descriptor, data, offset)
            # The kernel stops short when room runs out in mid-write; the next call then says why.
            while written < len(data):
                written += pwrite(self._descriptor, data[written:], offset + written)
        except OSError as error:
            raise disk_failure(error, "pwrite", self.path) from error

    def sync(self) -> None:
        try:
            sync_data(self._descriptor)
        except OSError as error:
            raise disk_failure(error, "sync", self.path) from error

    @_disk_operation
    def size(self) -> int:
        return os.fstat(self._descriptor).st_size

    @_disk_operation
    def truncate(self, size: int) -> None:
        os.ftruncate(self._descriptor, size)

    @_disk_operation
    def close(self) -> None:
        os.close(self._descriptor)


class OsDisk:
    """The operating system's files."""

    def lock(self, directory: Path) -> OsLock:
        return OsLock(directory)

    @_disk_operation
    def open(self, path: Path) -> OsFile:
        return OsFile(path, os.open(path, os.O_RDWR | O_BINARY))

    @_disk_operation
    def create(self, path: Path) -> OsFile:
        return OsFile(path, os.open(path, os.O_RDWR | os.O_CREAT | O_BINARY, 0o600))

    @_disk_operation
    def listdir(self, path: Path) -> list[str]:
        return sorted(os.listdir(path))

    @_disk_operation
    def mkdir(self, path: Path) -> None:
        path.mkdir(mode=0o700, parents=True, exist_ok=True)

    @_disk_operation
    def rename(self, source: Path, target: Path) -> None:
        os.replace(source, target)

    @_disk_operation
    def unlink(self, path: Path) -> None:
        os.unlink(path)

    @_disk_operation
    def rmdir(self, path: Path) -> None:
        os.rmdir(path)

    @_disk_operation
    def fsync_dir(self, path: Path) -> None:
        sync_directory(path)

    @_disk_operation
    def free_bytes(self, path: Path) -> int:
        stat = os.statvfs(path)
        return stat.f_bavail * stat.f_frsize

    @_disk_operation
    def total_bytes(self, path: Path) -> int:
        stat = os.statvfs(path)
        return stat.f_blocks * stat.f_frsize
