"""The error that readers of snapshots and of history files raise when a file is not what was written."""

from pathlib import Path

from bankd.errors import NodeError


class SnapshotDamaged(NodeError):
    """A snapshot is not what was written. Raised by every reader; caught by the store, which takes the older
    one, and by the code that sends or receives it. The file is not changed, and reading it again does not help.

    `expected`, and the `offset` at which, are for those who list damage; None: it has no one place. `path`: the file, which may be a history file.
    """

    reason = "SNAPSHOT_DAMAGED"

    def __init__(self, message: str, expected: str = "", offset: int | None = None, path: Path | None = None) -> None:
        super().__init__(message)
        self.expected = expected or message
        self.offset = offset
        self.path = path


def damaged(path: Path, offset: int, expected: str) -> SnapshotDamaged:
    """Name the file, the place and what should be there."""
    return SnapshotDamaged(f"{path} at byte {offset}: expected {expected}", expected, offset, path)
