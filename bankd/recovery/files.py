"""Read files that a command must not change, and say why one cannot be read.

There are two kinds of failure. The user can correct a wrong path or a missing permission: that ends the command. If the
disk cannot read a place in a file, that is damage like any other, and is reported with its offset.
"""

import errno
import os
import stat
from contextlib import closing
from pathlib import Path
from typing import Final

import attrs

from bankd.base.system.file_errors import unreadable
from bankd.errors import FileUnusable
from bankd.storage.replica.files import open_read_only

# Only Linux has EUCLEAN, with which a file system reports damage of its own structures.
_DISK_ERRNOS: Final = (errno.EIO, errno.EBADMSG, getattr(errno, "EUCLEAN", errno.EIO))


@attrs.frozen
class Unreadable(Exception):
    """The disk cannot read the file from `offset` on. Caught where damage is reported."""

    offset: int
    reason: str

    @property
    def expected(self) -> str:
        """The text that follows "expected" in a report of damage."""
        return f"readable bytes, not an error of the disk ({self.reason})"


def read_file(path: Path) -> bytes:
    """Return a file's whole content.

    Raises:
      FileUnusable: the path is missing, is not a file, or may not be read.
      Unreadable: the disk failed.
    """
    offset = 0
    try:
        with open(path, "rb", buffering=0) as file:
            if not stat.S_ISREG(os.fstat(file.fileno()).st_mode):  # A device may have no end.
                raise FileUnusable(f"{path} is not a file (check the path)")
            try:
                return file.readall()
            except OSError:
                offset = file.tell()
                raise
    except OSError as error:
        if error.errno in _DISK_ERRNOS:
            raise Unreadable(offset, str(error.strerror)) from error
        raise unreadable(path, error) from error


def is_directory(path: Path) -> bool:
    """Return whether the path is an existing directory. Raises FileUnusable if it cannot be accessed."""
    try:
        return path.is_dir()
    except OSError as error:
        raise unreadable(path, error) from error


def first_bytes(path: Path, size: int) -> bytes:
    """Return up to `size` bytes from the beginning of a file.

    Raises FileUnusable if the path is missing, is not a file, or may not be read.
    """
    with closing(open_read_only(path)) as file:
        return file.pread(size, 0)


def list_names(directory: Path) -> list[str]:
    """Return the names in a directory, sorted.

    Raises FileUnusable.
    """
    try:
        return sorted(os.listdir(directory))
    except OSError as error:
        raise unreadable(directory, error) from error
