"""Put a copy of the bank that was fetched from its archive in place of a missing or outdated data directory.

The copy is a complete data directory in fetched/. It is installed in these steps, under the directory's lock:

    1. move the old META to fetched/META.outdated
    2. delete the old data files, and then META.outdated
    3. move the copy's files up, META last, and remove fetched/

Step 1 is the decision. A start ignores fetched/ while the old META is in place, and otherwise continues with step 2. So
a copy that was left behind never overwrites later writes. Older releases refuse a directory between steps 1 and 3.

The directories wal/, snap/ and hist/ stay, because processes that share the folder recognize it by one of them.
"""

from contextlib import suppress
from pathlib import Path
from typing import Final

from bankd.errors import DiskFailed
from bankd.storage.files.disk import Disk
from bankd.storage.files.file_names import FETCHED, META, PEERS, REPLACED, RESTORE_TIME, SHIPPER, WAL
from bankd.storage.files.identity import Identity
from bankd.storage.install_data_dir import DATA_DIRECTORIES, move_data_dir, read_identity, remove_data_dir
from bankd.storage.log.state_file import copy_starts

_OUTDATED: Final = f"{META}.outdated"


def coming_identity(disk: Disk, path: Path) -> Identity | None:
    """Return the identity with which a node would start here, also during step 2 or 3. Raises as `read_identity`."""
    with suppress(DiskFailed):
        if (identity := read_identity(disk, path) or _fetched_identity(disk, path)) is not None:
            return identity
    # Another process may have moved a META between the two reads, or during one of them.
    return read_identity(disk, path) or _fetched_identity(disk, path)


def _fetched_identity(disk: Disk, path: Path) -> Identity | None:
    return read_identity(disk, path / FETCHED) if FETCHED in disk.listdir(path) else None


def install_fetched(disk: Disk, path: Path) -> None:
    """Replace the data directory by the complete copy in it, if there is one. No node may have its files open.

    The caller holds the lock, and has made sure that no acknowledged write is lost. Raises DiskFailed and DiskFull.
    """
    if (identity := _fetched_identity(disk, path)) is None:
        return
    # Clients then see only one more start, and a note about an earlier start is never taken for one about a later.
    if (outdated := read_identity(disk, path)) is not None:
        copy_starts(disk, path / WAL, outdated, path / FETCHED / WAL, identity)
    disk.rename(path / META, path / FETCHED / _OUTDATED)
    disk.fsync_dir(path / FETCHED)
    disk.fsync_dir(path)
    finish_installing(disk, path)


def finish_installing(disk: Disk, path: Path) -> None:
    """Do steps 2 and 3, if the directory has a complete copy and no META. The caller holds the lock."""
    names = disk.listdir(path)
    fetched = path / FETCHED
    if META in names or _fetched_identity(disk, path) is None:
        return
    if _OUTDATED in disk.listdir(fetched):
        for directory in sorted(set(DATA_DIRECTORIES).intersection(names)):
            for name in disk.listdir(path / directory):
                disk.unlink(path / directory / name)
            disk.fsync_dir(path / directory)
        for name in sorted({PEERS, REPLACED, RESTORE_TIME}.intersection(names)):
            disk.unlink(path / name)
        disk.fsync_dir(path)
        disk.unlink(fetched / _OUTDATED)
        disk.fsync_dir(fetched)
    for name in disk.listdir(fetched):
        if name.startswith(SHIPPER):
            disk.rename(fetched / name, path / name)
    move_data_dir(disk, fetched, path)
    remove_data_dir(disk, fetched)
