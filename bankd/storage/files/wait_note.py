"""The marker files by which a bank's folder remembers `backup_wait=True`.

The mode belongs to the folder, because a process that knows nothing of the backup may run the node, as `bankctl --data`
does. The file's presence turns the mode on.

Its content says whether the folder may be thrown away with its unshipped writes. A start of the node is *clean* if no
client has been told of a write that the archive lacks. The node writes the number of its start into the file once that
is so, and otherwise 0 or nothing. An old folder may have had starts that ignored the file, and answered early. But
they were counted, so the next start finds a number that is too old. The content is never synced, because an
old number errs on the safe side, too.

A second file beside an archive's notes says that the mode waits for that archive. A folder can ship to several, and
only the shippers of this one may confirm writes. Ending the mode leaves that file, because the mode can stay on for a
process that has passed True. It is empty, unless the mode has moved there from another archive. That fact must outlast
the process, because a bank can open, and so move the mode, before its store has shown that the new place is empty.
"""

import os
from contextlib import suppress
from pathlib import Path
from typing import Final

from bankd.base.system.file_errors import unwritable
from bankd.base.system.os_files import sync_directory, sync_file
from bankd.errors import DataDirLocked
from bankd.storage.files.file_names import WAIT
from bankd.storage.files.shipper_files import is_locked, open_shipper_file, shipper_files

DIGITS: Final = 20  # Each number has the same length, so that it overwrites the previous one.
_SUFFIX: Final = ".wait"
_MOVED: Final = b"moved\n"


def exists(folder: Path) -> bool:
    return os.path.lexists(folder / WAIT)


def create(lock_path: Path) -> None:
    """Turn the mode on durably, for the archive with this lock file. Raises FileUnusable and DataDirLocked.

    Each process creates its archive's file before it looks for others, and gives up if it finds one in use. So of two
    racing processes with different archives, at most one opens the bank.
    """
    own = lock_path.with_suffix(_SUFFIX)
    if _archive_files(own.parent) != [own]:
        earlier = _refuse_running_rivals(own)  # Look first, so that an ordinary refusal changes no file.
        _create(own, _MOVED if earlier and exists(own.parent) else b"")
        try:
            for rival in _refuse_running_rivals(own):
                write_clean_start(own.parent, 0)  # The new archive may lack what the old one has confirmed.
                _delete(rival)
        except DataDirLocked:
            _delete(own)
            raise
    _create(own.with_name(WAIT))


def delete(folder: Path) -> None:
    """Turn the mode off durably. Raises FileUnusable."""
    _delete(folder / WAIT)


def awaited_archive(folder: Path) -> str | None:
    """Return the `lock_name` of the archive that the mode waits for, if it is on. None means that none may confirm."""
    files = _archive_files(folder)
    return files[0].stem if len(files) == 1 else None


def has_waited_elsewhere(lock_path: Path) -> bool:
    """Return whether the mode is on, and has waited for another archive than the one with this lock file."""
    if not exists(lock_path.parent):
        return False
    # `create` marks the move before it deletes the other archive's file, so look in the opposite order.
    if awaited_archive(lock_path.parent) == lock_path.name:
        with suppress(OSError):
            return lock_path.with_suffix(_SUFFIX).stat().st_size > 0
    return True


def lacks_shipper(folder: Path) -> bool:
    """Return whether the mode is on, and no process of the folder ships to the archive that it waits for."""
    return exists(folder) and not any(map(_is_shipped_to, _archive_files(folder)))


def _is_shipped_to(archive_file: Path) -> bool:
    return any(is_locked(archive_file.with_suffix(suffix)) for suffix in ("", ".run"))


def _archive_files(folder: Path) -> list[Path]:
    return [path for path in shipper_files(folder) if path.suffix == _SUFFIX and path.name != WAIT]


def _refuse_running_rivals(own: Path) -> list[Path]:
    """Return the files of other archives. Raises DataDirLocked if a process ships to one of these."""
    rivals = [path for path in _archive_files(own.parent) if path != own]
    if any(map(_is_shipped_to, rivals)):
        raise DataDirLocked(
            f"another process of {own.parent} ships to another archive, which was given with backup_wait=True (pass "
            "the same backup= in each process; to change the archive, first stop them all)"
        )
    return rivals


def _create(path: Path, content: bytes = b"") -> None:
    try:
        with open_shipper_file(path, os.O_RDWR if content else os.O_RDONLY) as file:
            if content:
                os.write(file.fileno(), content)
                sync_file(file.fileno())
        sync_directory(path.parent)
    except OSError as error:
        raise unwritable(path, error) from error


def _delete(path: Path) -> None:
    try:
        with suppress(FileNotFoundError):
            path.unlink()
            sync_directory(path.parent)
    except OSError as error:
        raise unwritable(path, error) from error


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
