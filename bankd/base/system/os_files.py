"""Portable wrappers for the file operations that differ between Linux, macOS and Windows. All raise OSError.

Banks run on Linux, and for development on macOS and Windows.
"""

import errno
import os
import sys
import threading
from collections.abc import Callable
from operator import attrgetter
from pathlib import Path
from typing import Final

try:
    import fcntl
except ImportError:  # Windows lacks it.
    fcntl = None  # type: ignore[assignment]

if sys.platform == "win32":
    from bankd.base.system import windows_files

# A flag for `os.open`. Without it Windows changes line ends, and takes the byte 1A for the end of the file.
O_BINARY: Final[int] = getattr(os, "O_BINARY", 0)

_F_FULLFSYNC: Final[int | None] = getattr(fcntl, "F_FULLFSYNC", None)

# The file systems of macOS that lack F_FULLFSYNC answer with one of these, such as SMB, WebDAV and ZFS.
_NOT_SUPPORTED: Final = (errno.ENOTSUP, errno.EINVAL, errno.ENOTTY)

_seek_lock: Final = threading.RLock()  # Without pread(2), threads that share a file also share its position.

# The time of the last change in a result of `stat`. On Windows `st_ctime` is the time of creation.
changed_ns: Final[Callable[[os.stat_result], int]] = attrgetter(
    "st_mtime_ns" if sys.platform == "win32" else "st_ctime_ns"
)


def open_file(path: Path, flags: int) -> int:
    """Open a file so that it can be renamed and deleted while it is open, which `os.open` prevents on Windows.

    `flags` is O_RDONLY or O_RDWR, and may include O_CREAT. A new file gets the mode 0600.
    """
    if sys.platform == "win32":
        return windows_files.open_file(path, flags)
    return os.open(path, flags, 0o600)


def open_private(path: str, flags: int) -> int:
    """An `opener` for the built-in `open`. A new file gets the mode 0600, and an existing one keeps its mode."""
    return os.open(path, flags, 0o600)


def open_directory(path: Path) -> int | None:
    """Return a descriptor of a directory, or None on Windows, where `os.open` opens no directory."""
    return os.open(path, os.O_RDONLY | os.O_DIRECTORY) if hasattr(os, "O_DIRECTORY") else None


def delete_file(path: Path) -> None:
    """Delete a file, and free its name at once. Windows may keep the name until the last reader closes the file."""
    if sys.platform == "win32":
        path = path.rename(path.with_name(f".deleted-{os.urandom(8).hex()}"))
    os.unlink(path)


def sync_file(descriptor: int) -> None:
    """Make the content and the metadata of a file durable.

    On macOS, fsync(2) only hands the data to the drive, whose cache loses it with the power. F_FULLFSYNC also empties
    that cache. If it fails for another reason than a lack of support, fsync is not tried: it might report success.
    """
    if _F_FULLFSYNC is not None:
        try:
            fcntl.fcntl(descriptor, _F_FULLFSYNC)
            return
        except OSError as error:
            if error.errno not in _NOT_SUPPORTED:
                raise
    os.fsync(descriptor)


# Make the content of a file durable, and only as much metadata as reading it takes.
sync_data: Final[Callable[[int], None]] = getattr(os, "fdatasync", sync_file) if _F_FULLFSYNC is None else sync_file


def sync_directory(path: Path) -> None:
    """Make the names in a directory durable. This does nothing on Windows."""
    if (descriptor := open_directory(path)) is not None:
        try:
            sync_file(descriptor)
        finally:
            os.close(descriptor)


def _seek_and_read(descriptor: int, size: int, offset: int) -> bytes:
    with _seek_lock:
        os.lseek(descriptor, offset, os.SEEK_SET)
        return os.read(descriptor, size)


def _seek_and_write(descriptor: int, data: bytes | bytearray, offset: int) -> int:
    with _seek_lock:
        os.lseek(descriptor, offset, os.SEEK_SET)
        return os.write(descriptor, data)


pread: Final[Callable[[int, int, int], bytes]] = getattr(os, "pread", _seek_and_read)
pwrite: Final[Callable[[int, bytes | bytearray, int], int]] = getattr(os, "pwrite", _seek_and_write)


def lock_file(descriptor: int, *, shared: bool = False) -> None:
    """Lock a file until it is closed or the process ends.

    Raises:
      BlockingIOError: another process holds the lock.
    """
    if sys.platform == "win32":
        windows_files.lock_file(descriptor, shared=shared)
    elif fcntl is not None:
        fcntl.flock(descriptor, (fcntl.LOCK_SH if shared else fcntl.LOCK_EX) | fcntl.LOCK_NB)


def unlock_file(descriptor: int) -> None:
    """Release the lock of `lock_file`, also for the copies of the descriptor that forked children hold."""
    if sys.platform == "win32":
        windows_files.unlock_file(descriptor)
    elif fcntl is not None:
        fcntl.flock(descriptor, fcntl.LOCK_UN)


def free_inodes(path: Path) -> int | None:
    """Return how many more files this process may create on the file system of `path`, or None if it has no limit.

    Windows has no such limit, and file systems such as btrfs report a total of 0.
    """
    if sys.platform == "win32":
        return None
    counts = os.statvfs(path)
    return counts.f_favail if counts.f_files else None
