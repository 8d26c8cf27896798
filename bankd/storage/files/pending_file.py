"""Write a file under a temporary name, and rename it when all of it is durable.

What a crash leaves, by the step that it interrupts:

    append       a partial file under the temporary name. The next start of the store removes it
    sync         the same. Nothing reads a temporary file, however much of it is durable
    rename       the old name, the new name, or both. The file is complete and durable under each
    fsync_dir    the same, until it returns. Then the new name is durable

The file is synced while it grows, so that no single sync takes long, because a sync of the log would wait behind it. A
pending file always begins empty. It never continues what an earlier process wrote, because after a failed sync those
bytes may be readable from the page cache without ever reaching the disk.

DiskFull does no harm to the node: abandon the file, and everything is as before. After any other DiskFailed the process
ends, because the log is on the same disk.
"""

from pathlib import Path
from typing import Final

from bankd.errors import DiskFailed, DiskFull
from bankd.storage.files.disk import Disk

# A file is synced whenever this many bytes are unsynced. A concurrent fdatasync of the log measured p99 0.7 ms at
# 128 KiB and 3.6 ms at 1 MiB (see log/wal.py). A growing file also needs its metadata synced each time.
SYNC_BYTES: Final = 256 << 10


def require_room(disk: Disk, path: Path, size_bytes: int, reserve_bytes: int) -> None:
    """Raise DiskFull if writing `size_bytes` more would leave less than `reserve_bytes` free for the log."""
    if reserve_bytes and (free_bytes := disk.free_bytes(path.parent)) < size_bytes + reserve_bytes:
        raise DiskFull(
            f"{path}: writing {size_bytes} more bytes would use space that is reserved for the log: "
            f"{free_bytes} bytes are free, and {reserve_bytes} must stay free (free some disk space)"
        )


class PendingFile:
    """One file under a temporary name.

    Every method may raise DiskFailed or DiskFull; after that, call only `abandon`.
    """

    def __init__(self, disk: Disk, path: Path, reserve_bytes: int = 0) -> None:
        """Create the file, or empty an existing one. Appends fail rather than leave less than `reserve_bytes` free."""
        self.path = path
        self.size = 0
        self.is_open = True  # neither published nor abandoned
        self._disk = disk
        self._reserve_bytes = reserve_bytes
        self._unsynced_bytes = 0
        self._is_usable = True  # False during an operation, and after one has failed
        self._file = disk.create(path)
        self._is_closed = False
        try:
            self._file.truncate(0)
        except DiskFailed:
            self.abandon()
            raise

    def append(self, data: bytes) -> None:
        """Write at the end of the file, and sync it once SYNC_BYTES are unsynced."""
        self._begin_step()
        require_room(self._disk, self.path, len(data), self._reserve_bytes)
        self._file.pwrite(data, self.size)
        self.size += len(data)
        self._unsynced_bytes += len(data)
        if self._unsynced_bytes >= SYNC_BYTES:
            self._file.sync()
            self._unsynced_bytes = 0
        self._is_usable = True

    def append_in_pieces(self, data: bytes) -> None:
        """Append data of any size in pieces of SYNC_BYTES, so that no sync takes long."""
        for begin in range(0, len(data), SYNC_BYTES):
            self.append(data[begin : begin + SYNC_BYTES])

    def publish(self, name: str) -> None:
        """Sync the file, and durably rename it to `name` in the same directory."""
        self._begin_step()
        self._file.sync()
        self.close()  # Windows cannot rename an open file.
        self._disk.rename(self.path, self.path.parent / name)
        self._disk.fsync_dir(self.path.parent)
        self.is_open = False

    def abandon(self) -> None:
        """Remove the file, unless it was already published or abandoned.

        If `publish` failed, the file may already have its final name. It is complete then, and is kept.
        """
        if not self.is_open:
            return
        self.is_open = self._is_usable = False
        self.close()
        if self.path.name in self._disk.listdir(self.path.parent):
            self._disk.unlink(self.path)

    def close(self) -> None:
        """Close the file, and leave it on the disk. Calling this again does nothing."""
        if not self._is_closed:
            self._is_closed = True
            self._file.close()

    def _begin_step(self) -> None:
        """Mark the file as unusable until the operation succeeds, so that an exception leaves it marked."""
        assert self.is_open, f"{self.path.name} is closed"
        assert self._is_usable, f"{self.path.name} is used after a failure"
        self._is_usable = False
