"""The disk of a bank in memory. The node writes its usual files, which are lost when the node stops.

The node's threads share the disk. Each file has one writer at a time, and each operation is a single step on a
bytearray or a dictionary, so there is no lock.
"""

from contextlib import ExitStack
from pathlib import Path
from typing import Final

from bankd.errors import DiskFailed
from bankd.storage.files.disk import DiskLock

SIZE_BYTES: Final = 1 << 50  # so large that it never fills up; the node checks free memory instead


class MemoryFile:
    """A `DiskFile`. Like a real one, it stays readable after its name is gone."""

    def __init__(self) -> None:
        self._content = bytearray()

    def pread(self, size: int, offset: int) -> bytes:
        return bytes(self._content[offset : offset + size])

    def pwrite(self, data: bytes | bytearray, offset: int) -> None:
        if offset > len(self._content):
            self.truncate(offset)
        self._content[offset : offset + len(data)] = data

    def size(self) -> int:
        return len(self._content)

    def truncate(self, size: int) -> None:
        """Cut the file to `size`, or extend it with zeros."""
        self._content[size:] = bytes(max(size - len(self._content), 0))

    def read_ahead(self, size: int, offset: int) -> None: ...
    def sync(self) -> None: ...
    def close(self) -> None: ...


class MemoryDisk:
    """A `Disk` for one node."""

    def __init__(self) -> None:
        self._names: dict[Path, MemoryFile | None] = {}  # None stands for a directory.

    def lock(self, directory: Path) -> DiskLock:
        self.mkdir(directory)
        return ExitStack()  # No other node can reach this disk, so there is nothing to release.

    def open(self, path: Path) -> MemoryFile:
        if (file := self._names.get(path)) is None:
            raise DiskFailed(f"{path}: there is no such file")
        return file

    def open_briefly(self, path: Path) -> MemoryFile:
        return self.open(path)

    def create(self, path: Path) -> MemoryFile:
        self._names.setdefault(path, MemoryFile())
        return self.open(path)

    def listdir(self, path: Path) -> list[str]:
        if path not in self._names:
            raise DiskFailed(f"{path}: there is no such directory")
        return sorted(name.name for name in self._names.copy() if name.parent == path)

    def mkdir(self, path: Path) -> None:
        self._names.setdefault(path, None)

    def rename(self, source: Path, target: Path) -> None:
        self._names[target] = self.open(source)
        del self._names[source]

    def unlink(self, path: Path) -> None:
        self.open(path)
        del self._names[path]

    def rmdir(self, path: Path) -> None:
        self._names.pop(path, None)

    def fsync_dir(self, path: Path) -> None: ...

    def free_bytes(self, path: Path) -> int:
        return SIZE_BYTES

    def total_bytes(self, path: Path) -> int:
        return SIZE_BYTES
