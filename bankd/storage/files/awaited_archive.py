"""Which archive a bank's folder waits for, and whether the folder has ever answered ahead of that archive.

A folder can have notes of several archives, after a move or with a second shipper. It waits for the one that was last
passed as `backup=` or to `backup keep`, because a restore reads that one. Only that archive has the marker file
`SHIPPER-<hash>.start`. A folder without a marker waits for the archive that it has waited for in 0.12.0, or else for
its only archive, which gets the marker before a second copy is made. An archive that `backup keep` has left gets the
empty file `SHIPPER-<hash>.left`, so that a job with an outdated `backup=` cannot take the folder back there.

The marker's content says whether the folder may be thrown away with its unshipped writes. A start of the node is
*clean* if no client has been told of a write that the archive lacks. The node writes the number of its start into the
marker once that is so. A start with `backup_wait=False` or of an older release leaves the marker alone. But every start
is counted, so the next one finds a number that is too old. A number is synced, because without it an instance needs a
person after a power loss.
"""

import os
from contextlib import suppress
from pathlib import Path
from typing import Final

from bankd.base.system.file_errors import unwritable
from bankd.base.system.os_files import sync_directory, sync_file
from bankd.errors import DataDirLocked
from bankd.storage.files.file_names import SHIPPER
from bankd.storage.files.replaced_note import read_replacement
from bankd.storage.files.shipper_files import archives_of, is_shipped_to, lock_name, open_shipper_file, shipper_files

DIGITS: Final = 20  # Each number has the same length, so that it overwrites the previous one.
_SUFFIX: Final = ".start"
_LEFT_SUFFIX: Final = ".left"
_WAITS_IN_0_12: Final = f"{SHIPPER}all"


def name_of(folder: Path) -> str | None:
    """Return the `lock_name` of the archive that the folder waits for. None means that no shipper may confirm."""
    names = _possible_names(folder)
    if not names and (replacement := read_replacement(folder)) is not None:
        return lock_name(replacement.archive)
    return names.pop() if len(names) == 1 else None


def _possible_names(folder: Path) -> set[str]:
    files = shipper_files(folder)
    marked = {path.stem for path in files if path.suffix == _SUFFIX}
    return marked or _marked_by_0_12(files) or {path.stem for path in files if path.suffix in ("", ".archive")}


def _marked_by_0_12(files: list[Path]) -> set[str]:
    """Return the archives with a `.wait` file. Such a file may be out of date unless `SHIPPER-all.wait` exists, too."""
    names = {path.stem for path in files if path.suffix == ".wait"}
    return names - {_WAITS_IN_0_12} if _WAITS_IN_0_12 in names else set()


def location_of(folder: Path) -> str | None:
    """Return the path or URL of the archive that the folder waits for, if a note has it."""
    name = name_of(folder)
    return next((location for location in archives_of(folder) if lock_name(location) == name), None)


def possible_locations(folder: Path) -> list[str]:
    """Return the archive that the folder waits for, or all that it may be if no marker tells them apart."""
    names = _possible_names(folder)
    return [location for location in archives_of(folder) if lock_name(location) in names]


def is_shipped(folder: Path) -> bool:
    """Return whether a process of the folder ships to the archive that the folder waits for."""
    name = name_of(folder)
    return name is not None and is_shipped_to(folder / name)


def choose(lock_path: Path) -> None:
    """Make the folder wait for the archive with this lock file, durably. Raises FileUnusable and DataDirLocked.

    Each process creates its marker before it looks for others, and gives up if it finds one in use. So of two racing
    processes with different archives, at most one succeeds.
    """
    own = lock_path.with_suffix(_SUFFIX)
    if _markers(own.parent) == [own]:
        return
    _refuse_running_rivals(own)  # Look first, so that an ordinary refusal changes no file.
    _create(own)
    try:
        for rival in _refuse_running_rivals(own):
            _delete(rival)
    except DataDirLocked:
        _delete(own)
        raise
    _delete(lock_path.with_suffix(_LEFT_SUFFIX))


def guard_against_0_12(lock_path: Path) -> None:
    """Write the two markers without which a program of 0.12.0 would pay outside this archive. Raises FileUnusable."""
    own, switch = lock_path.with_suffix(".wait"), lock_path.with_name(f"{_WAITS_IN_0_12}.wait")
    present = [path for path in shipper_files(lock_path.parent) if path.suffix == ".wait"]
    if set(present) != {own, switch}:
        for path in set(present) - {own}:  # The switch has the clean start of the archive that it was made for.
            _delete(path)
        _create(own)
        _create(switch)


def keep(lock_path: Path) -> None:
    """Do `choose` for `backup keep`, and record which archives the folder leaves. Raises as `choose` does."""
    # The record comes first. After a crash in between, a second `keep` would no longer know the former archive.
    for name in _possible_names(lock_path.parent) - {lock_path.name}:
        _create(lock_path.with_name(name + _LEFT_SUFFIX))
    choose(lock_path)


def has_left(folder: Path, location: str) -> bool:
    """Return whether `keep` has made the folder leave this archive, and the folder has not returned since."""
    name = lock_name(location)
    return os.path.lexists(folder / (name + _LEFT_SUFFIX)) and name_of(folder) != name


def mark_before_adding(folder: Path, location: str) -> None:
    """Mark the awaited archive before the folder gets notes of another. The notes of two would not say which it is."""
    name = name_of(folder)
    if name is not None and name != lock_name(location):
        choose(folder / name)


def _markers(folder: Path) -> list[Path]:
    return [path for path in shipper_files(folder) if path.suffix == _SUFFIX]


def _refuse_running_rivals(own: Path) -> list[Path]:
    """Return the markers of other archives. Raises DataDirLocked if a process ships to one of these."""
    rivals = [path for path in _markers(own.parent) if path != own]
    if any(is_shipped_to(rival.with_suffix("")) for rival in rivals):
        raise DataDirLocked(
            f"another process of {own.parent} ships to another archive, and a folder waits for only one (pass the "
            "same backup= in each process; to change the archive, first stop them all; for a second copy, use "
            "`bankctl backup run`)"
        )
    return rivals


def _create(path: Path) -> None:
    try:
        open_shipper_file(path).close()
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


def read_clean_start(lock_path: Path) -> int:
    """Return the number of the last start that was clean for the archive with this lock file, or 0."""
    with suppress(OSError, ValueError), open(lock_path.with_suffix(_SUFFIX), "rb") as file:
        return int(file.read(DIGITS))
    return 0


def write_clean_start(lock_path: Path, start: int) -> None:
    """Record a clean start, if the archive has its marker."""
    if read_clean_start(lock_path) != start:
        with suppress(OSError):
            _overwrite(lock_path, start)


def erase_clean_start(lock_path: Path) -> None:
    """Record durably that the present start is no longer clean. Raises OSError."""
    with suppress(FileNotFoundError):
        _overwrite(lock_path, 0)


def _overwrite(lock_path: Path, start: int) -> None:
    _write_number(lock_path.with_suffix(_SUFFIX), start)
    if os.path.lexists(lock_path.with_suffix(".wait")):
        with suppress(FileNotFoundError):  # 0.12.0 deletes the file if it is opened with `backup_wait=False`.
            _write_number(lock_path.with_name(f"{_WAITS_IN_0_12}.wait"), start)


def _write_number(path: Path, start: int) -> None:
    if path.is_symlink():
        raise FileExistsError(f"{path} is a link")
    with open(path, "r+b", buffering=0) as file:
        os.write(file.fileno(), b"%0*d\n" % (DIGITS, start))
        sync_file(file.fileno())
