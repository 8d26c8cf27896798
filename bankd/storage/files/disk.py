"""The few file operations that storage/ uses, and how they fail.

`Disk` is a protocol, so that a simulated disk can replace the real one; `OsDisk` is the real
one. Everything blocks; nothing here knows what the bytes mean.

Rules:
- Every OSError becomes `DiskFailed` or `DiskFull` here and nowhere else. The caller then stops
  using the file: after a failed fsync the kernel may drop the dirty pages and report success next
  time (Rebello et al., "Can Applications Recover from fsync Failures?", ATC 2020).
- A name is durable only after `fsync_dir` on its directory, bytes only after `sync` on their file.
- A person or a tool may delete, move or overwrite what a running node has open, and the kernel lets its writes go on.
  So in a directory that it has locked, `OsDisk` changes nothing once the lock is lost (lock.py). In such a directory, a
  write also fails if another program has overwritten the end of the previous write, and a sync fails if the file was
  moved or deleted.
"""

import errno
import os
import shutil
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final, Protocol

import attrs

from bankd.base.system.file_errors import lacks_inodes, remedy
from bankd.base.system.os_files import changed_ns, delete_file, open_file, pread, pwrite, sync_data, sync_directory
from bankd.errors import DiskFailed, DiskFull
from bankd.storage.files.lock import OsLock, changed_meanwhile, require_same_file

# How many bytes at the end of each write are read back before the next write, to detect that another program has
# overwritten the file. This is one sector, the last of a log batch.
LAST_BYTES: Final = 512
SETTLED_S: Final = 0.05  # several ticks of the kernel clock that sets a directory's ctime
_NO_STAMP: Final[tuple[int, int, int]] = (0, 0, 0)  # stands for an unknown stamp of a folder (see `LockedFile`)


class Readable(Protocol):
    """What can be read like a file."""

    def pread(self, size: int, offset: int) -> bytes: ...


@attrs.frozen(eq=False)
class BytesFile:
    """The content of a file in memory, for code that reads files."""

    data: bytes

    def pread(self, size: int, offset: int) -> bytes:
        return self.data[offset : offset + size]

    def read_ahead(self, size: int, offset: int) -> None:
        """Do nothing: all data is in memory."""

    def size(self) -> int:
        return len(self.data)

    def close(self) -> None:
        """Do nothing: no file is open."""


class DiskFile(Protocol):
    """An open file.

    Offsets and sizes are in bytes. Every method may raise DiskFailed, or DiskFull if space runs out.
    """

    def pread(self, size: int, offset: int) -> bytes:
        """Return up to `size` bytes; fewer only at the end of the file."""

    def read_ahead(self, size: int, offset: int) -> None:
        """Start fetching bytes that will be read soon, without waiting. This is only a hint, and never raises."""

    def pwrite(self, data: bytes | bytearray, offset: int) -> None:
        """Write all of `data`, without making it durable. After an error, an unknown part of it has been written."""

    def sync(self) -> None:
        """Make the written data durable, with the metadata that is needed to read it. This is one fdatasync."""

    def size(self) -> int: ...

    def truncate(self, size: int) -> None: ...

    def close(self) -> None: ...


class DiskLock(Protocol):
    """The right of one process to use a directory."""

    def close(self) -> None:
        """Release the lock. Calling this again does nothing."""


class Disk(Protocol):
    """The file system operations that storage/ needs.

    Every method except `lock` may raise DiskFailed, or DiskFull if space runs out.
    """

    def lock(self, directory: Path) -> DiskLock:
        """Lock a directory, creating it (mode 0700) and its parents if they are missing.

        The lock is held until it is closed or the process ends.

        Raises:
          DataDirLocked: another process holds the lock.
          DataDirUnusable: the directory cannot be created or locked.
        """

    def open(self, path: Path) -> DiskFile:
        """Open an existing file for reading and writing."""

    def open_briefly(self, path: Path) -> DiskFile:
        """Open an existing file for a few reads. This is quicker than `open`, which also prepares to guard writes."""

    def create(self, path: Path) -> DiskFile:
        """Open a file for reading and writing.

        A missing file is created (mode 0600); an existing one keeps its content.
        """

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
    """Convert an OSError to DiskFull or DiskFailed, with a message that says what failed and what to do."""
    if lacks_inodes(error):
        return DiskFull(f"{path}: {operation} failed ({remedy(error)}, then start again)")
    if error.errno in (errno.ENOSPC, errno.EDQUOT):
        return DiskFull(
            f"{path}: {operation} found no room on the disk: {error.strerror} (free some, then start again)"
        )
    to_do = remedy(error, "it was deleted or moved: put it back")
    return DiskFailed(f"{path}: {operation} failed: {error.strerror} ({to_do}, then start again)")


def _disk_operation[**P, R](method: Callable[P, R]) -> Callable[P, R]:
    """Decorate a method so that its OSErrors become disk failures that name the method and the file.

    The file is that of the `OsFile`, or else the method's first argument.
    """

    def guarded(*args: P.args, **kwargs: P.kwargs) -> R:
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
        # One call returns at most 2 GiB minus a page. An empty result means the end of the file.
        while size > 0 and (part := pread(self._descriptor, size, offset)):
            parts.append(part)
            size -= len(part)
            offset += len(part)
        return parts[0] if len(parts) == 1 else b"".join(parts)

    def read_ahead(self, size: int, offset: int) -> None:
        if hasattr(os, "posix_fadvise"):
            with suppress(OSError):
                os.posix_fadvise(self._descriptor, offset, size, os.POSIX_FADV_WILLNEED)

    # Every transfer needs `pwrite` and `sync`, so they avoid the cost of the decorator.

    def pwrite(self, data: bytes | bytearray, offset: int) -> None:
        try:
            written = pwrite(self._descriptor, data, offset)
            # The kernel writes only a part when space runs out. The next call then raises the error.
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
        """Calling this again does nothing, so a forked child can close every file that its parent has opened."""
        descriptor, self._descriptor = self._descriptor, -1
        if descriptor >= 0:
            os.close(descriptor)


class LockedFile(OsFile):
    """A file in a locked directory. It detects being overwritten, moved or deleted by another program."""

    def __init__(self, path: Path, descriptor: int, lock: OsLock) -> None:
        super().__init__(path, descriptor)
        self._lock = lock
        self._folder, self._name = os.path.split(os.fsencode(path.absolute()))
        self._opened = os.fstat(descriptor)
        self._written_tail: bytes | bytearray = b""  # the end of the last write
        self._written_tail_offset = 0
        # Looking for the file's name at every sync would be slow. So `sync` looks only if the folder may have changed,
        # which it tells by the folder's *stamp*: its device, inode and ctime.
        self._folder_stamp = _NO_STAMP
        self._stamp_first_seen_s = 0.0
        self._is_stamp_checked = False  # whether the name was verified after the stamp had been stable for SETTLED_S

    def pwrite(self, data: bytes | bytearray, offset: int) -> None:
        """Write, unless the directory's lock is lost or another program has overwritten the previous write."""
        self._lock.check()
        if self._written_tail and self.pread(len(self._written_tail), self._written_tail_offset) != self._written_tail:
            raise changed_meanwhile(self.path, "overwritten")
        self._written_tail = b""
        super().pwrite(data, offset)
        self._written_tail = data[-LAST_BYTES:]
        self._written_tail_offset = offset + len(data) - len(self._written_tail)

    def sync(self) -> None:
        """Sync, and raise DiskFailed if the file was deleted or moved, because a restart would not find the data."""
        super().sync()
        try:
            folder = os.stat(self._folder)
            stamp = (folder.st_dev, folder.st_ino, changed_ns(folder))
        except OSError:
            stamp = _NO_STAMP
        if not (self._is_stamp_checked and stamp == self._folder_stamp):
            self._check_name(stamp)

    def _check_name(self, stamp: tuple[int, int, int]) -> None:
        """Raise DiskFailed unless the file still has its name.

        Also decide whether `sync` may skip this check for as long as the folder keeps its stamp. A rename or a deletion
        normally changes the stamp, but not if it comes within the same tick of the kernel's clock as the change before.
        So a stamp is trusted only once the name has been checked at least SETTLED_S after the stamp was first seen.
        """
        now_s = time.monotonic()
        if stamp != self._folder_stamp:
            self._folder_stamp, self._stamp_first_seen_s = stamp, now_s
        self._is_stamp_checked = False
        if not self._is_listed():
            require_same_file(os.fsencode(self.path), self._opened)
        # FAT and HFS+ count time in steps of 10 ms to 2 s, too coarse to reveal every change. So a ctime that is a
        # multiple of 10 ms is not trusted.
        _, _, ctime_ns = stamp
        has_fine_clock = ctime_ns % 10**7 != 0
        self._is_stamp_checked = has_fine_clock and now_s - self._stamp_first_seen_s >= SETTLED_S

    def _is_listed(self) -> bool:
        """Whether the folder still lists the file that is open.

        False proves nothing on some file systems, such as overlays, so the caller then checks with `stat`. The listing
        comes first because since Linux 6.13, a `stat` of the file makes the next write update the inode. That would
        slow every sync.
        """
        with suppress(OSError), os.scandir(self._folder) as entries:
            for entry in entries:
                if entry.name == self._name:
                    return entry.inode() == self._opened.st_ino
        return False

    def truncate(self, size: int) -> None:
        self._lock.check()
        self._written_tail = b""
        super().truncate(size)


class OsDisk:
    """The operating system's files."""

    _locks: tuple[OsLock, ...] = ()

    def lock(self, directory: Path) -> OsLock:
        lock = self.take_lock(directory)
        self._locks = (lock, *(earlier for earlier in self._locks if earlier.is_held))
        return lock

    def take_lock(self, directory: Path) -> OsLock:
        """Take the lock. A subclass overrides this to change how it is taken, and `lock` registers it for checks."""
        return OsLock(directory)

    def _check_lock(self, path: Path) -> OsLock | None:
        """Return the lock that this disk holds for a path, if any. Raises DiskFailed if it is lost."""
        for lock in self._locks:
            if lock.is_held and path.is_relative_to(lock.directory):
                lock.check()
                return lock
        return None

    def _open(self, path: Path, flags: int) -> OsFile:
        lock = self._check_lock(path)
        descriptor = open_file(path, flags | os.O_RDWR)
        return OsFile(path, descriptor) if lock is None else LockedFile(path, descriptor, lock)

    @_disk_operation
    def open(self, path: Path) -> OsFile:
        return self._open(path, 0)

    @_disk_operation
    def open_briefly(self, path: Path) -> OsFile:
        return OsFile(path, open_file(path, os.O_RDONLY))

    @_disk_operation
    def create(self, path: Path) -> OsFile:
        return self._open(path, os.O_CREAT)

    @_disk_operation
    def listdir(self, path: Path) -> list[str]:
        self._check_lock(path)
        return sorted(os.listdir(path))

    @_disk_operation
    def mkdir(self, path: Path) -> None:
        self._check_lock(path)
        path.mkdir(mode=0o700, parents=True, exist_ok=True)

    @_disk_operation
    def rename(self, source: Path, target: Path) -> None:
        self._check_lock(target)
        os.replace(source, target)

    @_disk_operation
    def unlink(self, path: Path) -> None:
        self._check_lock(path)
        delete_file(path)

    @_disk_operation
    def rmdir(self, path: Path) -> None:
        self._check_lock(path)
        os.rmdir(path)

    @_disk_operation
    def fsync_dir(self, path: Path) -> None:
        sync_directory(path)

    @_disk_operation
    def free_bytes(self, path: Path) -> int:
        self._check_lock(path)
        return shutil.disk_usage(path).free

    @_disk_operation
    def total_bytes(self, path: Path) -> int:
        return shutil.disk_usage(path).total
