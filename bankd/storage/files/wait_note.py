"""The marker file by which a bank's folder remembers `backup_wait=True`.

The mode belongs to the folder, because a process that knows nothing of the backup may run the node, as `bankctl --data`
does. The file's presence turns the mode on.

Its content says whether the folder may be thrown away with its unshipped writes. A start of the node is *clean* if no
client has been told of a write that the archive lacks. The node writes the number of its start into the file once that
is so, and otherwise 0 or nothing. An older release ignores the file, and answers early. But it counts its starts,
so the next start finds a number that is too old. The content is never synced, because an old number errs on the safe
side, too.
"""

import os
from contextlib import suppress
from pathlib import Path
from typing import Final

from bankd.base.system.file_errors import unwritable
from bankd.base.system.os_files import sync_directory
from bankd.storage.files.file_names import WAIT
from bankd.storage.files.shipper_files import open_shipper_file

DIGITS: Final = 20  # Each number has the same length, so that it overwrites the previous one.


def exists(folder: Path) -> bool:
    return os.path.lexists(folder / WAIT)


def create(folder: Path) -> None:
    """Create the file durably, unless it exists. Raises FileUnusable."""
    try:
        open_shipper_file(folder / WAIT).close()
        sync_directory(folder)
    except OSError as error:
        raise unwritable(folder / WAIT, error) from error


def delete(folder: Path) -> None:
    """Delete the file durably, if it exists. Raises FileUnusable."""
    try:
        with suppress(FileNotFoundError):
            (folder / WAIT).unlink()
            sync_directory(folder)
    except OSError as error:
        raise unwritable(folder / WAIT, error) from error


def read_clean_start(folder: Path) -> int:
    """Return the number of the node's last start if that is clean, and otherwise 0."""
    with suppress(OSError, ValueError), open(folder / WAIT, "rb") as file:
        return int(file.read(DIGITS))
    return 0


def write_clean_start(folder: Path, start: int) -> None:
    """Record a clean start, or with 0 that this start is not clean. This never creates the file."""
    if not (folder / WAIT).is_symlink():
        with suppress(OSError), open(folder / WAIT, "r+b") as file:
            file.write(b"%0*d\n" % (DIGITS, start))
