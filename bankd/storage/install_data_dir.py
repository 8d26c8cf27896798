"""Create a complete data directory from a backup, either in an empty place or to replace an older one.

META is the file with the node's identity. A directory counts as complete once it has META, so META always comes last.

**In an empty place** (`create_data_dir`). No node starts on the directory until it is complete:

    1. write META.restoring, which becomes META, durably
    2. remove what an interrupted attempt left, durably
    3. let the caller create the log, the snapshot and the note of the restore
    4. rename META.restoring to META, durably

After an interruption, the same call starts from the beginning. Before step 1 the directory is empty. Between steps 1
and 4, META.restoring shows that the content may be removed. After step 4 it is an ordinary data directory. A directory
that holds anything else is left unchanged.

**Replacing an older one** (`finish_replacement`). A node starts on the complete old directory or on the complete
new one:

    1. create next/ as above; its META appears in one step
    2. move the data files of the old directory below former-<id of its cluster>/, META last
    3. move the data files of next/ up, META last
    4. remove next/

A loss of power before the end of step 1 leaves the old directory unchanged, and the next start removes next/. After
that every start continues where the last one stopped: the top-level META shows which step is next. No step deletes or
changes a file of the old directory.
"""

from collections.abc import Callable
from contextlib import closing
from itertools import count
from pathlib import Path
from typing import Final

from bankd.errors import DataDirUnusable
from bankd.storage.files.disk import Disk
from bankd.storage.files.file_names import (
    FORMER,
    FORMER_DAMAGED,
    HISTORY,
    META,
    META_RESTORING,
    NEXT,
    NON_DATA_NAMES,
    PEERS,
    REFILL,
    SHIPPER,
    SNAPSHOTS,
    WAL,
)
from bankd.storage.files.framed_file import read_if_there, replace_file
from bankd.storage.files.identity import (
    FORMAT_WITH_HISTORY,
    META_BYTES_MAX,
    Identity,
    decode_meta,
    encode_meta,
    inspect_meta,
)

DATA_DIRECTORIES: Final = (WAL, SNAPSHOTS, HISTORY)
_FILES: Final = (PEERS, REFILL)


def create_data_dir(disk: Disk, path: Path, identity: Identity, fill: Callable[[Path, Path], None]) -> None:
    """Create the data directory `path` for `identity`. It is not locked on return.

    `fill` receives the paths for the log and for the snapshots, and must write both durably.

    Raises:
      DataDirLocked: another process uses the directory.
      DataDirUnusable: it cannot be created, or it is not empty.
      DiskFailed, DiskFull: correct the cause, and repeat the call.
    """
    with closing(disk.lock(path)):
        _mark_as_restoring(disk, path, identity)
        fill(path / WAL, path / SNAPSHOTS)
        disk.fsync_dir(path)  # names may reach the disk in any order, and META must be the last
        disk.rename(path / META_RESTORING, path / META)
        disk.fsync_dir(path)


def require_unused(disk: Disk, path: Path) -> None:
    """Raise DataDirUnusable unless `create_data_dir` may use this existing directory."""
    names = disk.listdir(path)
    if META_RESTORING not in names:
        _require_empty(path, names)


def _mark_as_restoring(disk: Disk, path: Path, identity: Identity) -> None:
    """Write META.restoring, and remove what an interrupted attempt has left (steps 1 and 2)."""
    require_unused(disk, path)
    names = disk.listdir(path)
    with closing(disk.create(path / META_RESTORING)) as file:
        file.truncate(0)
        file.pwrite(encode_meta(identity), 0)
        file.sync()
    disk.fsync_dir(path)  # the marker must be durable before any other file appears
    disk.fsync_dir(path.parent)
    for directory in DATA_DIRECTORIES:
        if directory in names:
            _remove_all(disk, path / directory)
    for name in names:
        # These files record what the earlier attempt restored, which may have been another time or archive.
        if name.startswith(SHIPPER):
            disk.unlink(path / name)


def _require_empty(path: Path, names: list[str]) -> None:
    found = [name for name in names if name not in NON_DATA_NAMES]
    if found:
        raise DataDirUnusable(
            f"the data directory {path} is not empty (it holds {', '.join(found)}), and is left as it is: "
            "restore into one that is empty or not there"
        )


def _remove_all(disk: Disk, directory: Path) -> None:
    for name in disk.listdir(directory):
        disk.unlink(directory / name)
    disk.fsync_dir(directory)


def read_identity(disk: Disk, path: Path) -> Identity | None:
    """Return the identity of a data directory, or None if it has no META yet.

    Raises:
      DataDirUnusable: META is damaged.
      DataDirForeign: a newer format wrote it.
      DiskFailed.
    """
    data = read_if_there(disk, path / META, META_BYTES_MAX)
    return None if data is None else decode_meta(data, str(path / META))


def refuse_older_programs(disk: Disk, path: Path) -> None:
    """Durably raise the format version in META, so that programs that do not know history files refuse to start here.

    Raises:
      DiskFailed, DiskFull: META is intact, with either the old version or the new one.
    """
    for name in (META, META_RESTORING):
        data = read_if_there(disk, path / name, META_BYTES_MAX)
        found = None if data is None else inspect_meta(data)
        if found is not None and found.identity is not None and found.format_version < FORMAT_WITH_HISTORY:
            replace_file(disk, path / name, encode_meta(found.identity, FORMAT_WITH_HISTORY))


def replaced_path(path: Path, identity: Identity) -> Path:
    """Return where the data directory of `identity` is kept after another one has replaced it at `path`."""
    return path / f"{FORMER}{identity.cluster_id:016x}"


def set_aside_damaged(disk: Disk, path: Path) -> Path:
    """Move the files of a data directory whose META is damaged into a folder inside it, and return that folder.

    The directory itself stays, because it may be a mount point. META moves last, so after an interruption the same call
    continues. Raises as `create_data_dir` does.
    """
    with closing(disk.lock(path)):
        # Take the first numbered folder without a META. It is either new, or the target of an interrupted call.
        for number in count(1):
            target = path / f"{FORMER_DAMAGED}{number}"
            disk.mkdir(target)
            if META not in disk.listdir(target):
                break
        move_data_dir(disk, path, target)
        for name in set(DATA_DIRECTORIES).intersection(disk.listdir(path)):
            disk.rmdir(path / name)
    return target


def finish_replacement(disk: Disk, path: Path) -> None:
    """Finish a pending replacement at `path`. The caller holds the lock.

    Raises the same errors as `read_identity`, and DiskFull.
    """
    names = disk.listdir(path)
    if NEXT not in names:
        return
    # A process that was killed during this function may have left renames that are not durable. Sync the directories
    # that files move into before those that they leave. A loss of power may then leave a file in both directories, but
    # cannot lose it.
    former_directories = [path / name for name in names if name.startswith(FORMER)]
    for directory in (*former_directories, path, path / NEXT):
        disk.fsync_dir(directory)
    successor = read_identity(disk, path / NEXT)
    present = read_identity(disk, path)  # the old identity until the end of step 2, and the new one after step 3
    # Without a META in next/, either step 1 was interrupted or step 3 is done, and only the removal is left.
    if successor is not None:
        if present is not None and present != successor:  # step 2
            move_data_dir(disk, path, replaced_path(path, present))
            present = None
        if present is None:  # step 3
            move_data_dir(disk, path / NEXT, path)
    remove_data_dir(disk, path / NEXT)


def move_data_dir(disk: Disk, source: Path, target: Path) -> None:
    """Durably move the data files of the directory `source` to `target`, META last.

    The data files are the content of `DATA_DIRECTORIES`, the `_FILES` and META. Others, such as the shipper's notes,
    stay.
    """
    directories = [name for name in disk.listdir(source) if name in DATA_DIRECTORIES]
    for name in directories:
        disk.mkdir(target / name)
    disk.fsync_dir(target)  # the folders must be durable before files move into them
    disk.fsync_dir(target.parent)
    for name in directories:
        _rename_all(disk, source / name, target / name, disk.listdir(source / name))
    _rename_all(disk, source, target, [name for name in disk.listdir(source) if name in _FILES])
    _rename_all(disk, source, target, [META])


def _rename_all(disk: Disk, source: Path, target: Path, names: list[str]) -> None:
    for name in names:
        disk.rename(source / name, target / name)
    disk.fsync_dir(target)
    disk.fsync_dir(source)


def remove_data_dir(disk: Disk, path: Path) -> None:
    """Remove a data directory that is incomplete or was moved, its META first."""
    names = disk.listdir(path)
    for name in sorted(names, key=lambda name: name != META):
        if name in DATA_DIRECTORIES:
            for file in disk.listdir(path / name):
                disk.unlink(path / name / file)
            disk.rmdir(path / name)
        else:
            disk.unlink(path / name)
    disk.rmdir(path)
    disk.fsync_dir(path.parent)
