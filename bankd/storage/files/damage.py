"""The error that readers of snapshots and of history files raise when a file is not what was written."""

from pathlib import Path

from bankd.errors import DiskFailed, NodeError
from bankd.storage.files.disk import Readable
from bankd.types import Reason


class SnapshotDamaged(NodeError):
    """A snapshot or a history file differs from what was written.

    Every reader raises this error. The store catches it and falls back to the older snapshot; the code that sends or
    receives snapshots catches it too. The file is left unchanged, and reading it again does not help.

    Tools that list damage use the attributes: `path` is the file, `expected` says what should be there, and `offset`
    says where, or is None if the damage has no single position.
    """

    reason = Reason("SNAPSHOT_DAMAGED")

    def __init__(self, message: str, expected: str = "", offset: int | None = None, path: Path | None = None) -> None:
        super().__init__(message)
        self.expected = expected or message
        self.offset = offset
        self.path = path


def damaged(path: Path, offset: int, expected: str) -> SnapshotDamaged:
    """Make an error that names the file, the offset, and what was expected there."""
    return SnapshotDamaged(f"{path} at byte {offset}: expected {expected}", expected, offset, path)


def pread_or_damaged(file: Readable, path: Path, size: int, offset: int) -> bytes:
    """Read from a snapshot or a history file. A bad sector counts as damage, and raises SnapshotDamaged."""
    try:
        return file.pread(size, offset)
    except DiskFailed as error:
        raise damaged(path, offset, f"to be readable ({error})") from error
