"""Create the data directory for `import_history`, so that an unfinished import never looks like a bank.

For speed, the bank is built without fsync in a draft subdirectory. It moves into place only when it is complete:

    1. make the draft, a folder named IMPORTING, in the empty directory, durably
    2. let the caller run a node in the draft
    3. sync all files of the draft
    4. move them up, META last
    5. remove the draft

META is the file with the node's identity, which marks a data directory as complete.

Invariant: until META has moved, the directory has the draft and no META. No node starts on such a directory, not even
as a new bank. So a failed import never takes payments, and the next import knows that it may delete what it finds.
"""

import os
import shutil
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from bankd.errors import DataDirUnusable
from bankd.storage.files.disk import Disk, disk_failure
from bankd.storage.files.file_names import HISTORY, IMPORTING, META, NON_DATA_NAMES, PEERS, SNAPSHOTS, WAL
from bankd.storage.install_data_dir import move_data_dir, remove_data_dir


@contextmanager
def importing_into(disk: Disk, path: Path) -> Iterator[Path]:
    """Lock `path`, and yield an empty folder in it. If the block succeeds, the bank in that folder moves to `path`.

    The block must have closed that bank. `disk` must be a real one.

    Raises:
      DataDirUnusable: `path` holds something other than the remains of an unfinished import.
      DataDirLocked: another process uses it.
      DiskFailed, DiskFull: correct the cause, and import again.
    """
    if os.path.isdir(path):
        # This raises if the folder is unusable. Check that before locking, which would leave a lock file there.
        _leftovers_in(disk, path)
    with closing(disk.lock(path)):
        draft = path / IMPORTING
        _delete(_leftovers_in(disk, path))
        disk.mkdir(draft)
        disk.fsync_dir(path)
        disk.fsync_dir(path.parent)
        _delete([draft / name for name in disk.listdir(draft)])  # A failed import may have left its draft.
        yield draft
        _sync_files(disk, draft)
        move_data_dir(disk, draft, path)
        remove_data_dir(disk, draft)


def require_no_import(path: Path, names: list[str]) -> None:
    """Raise DataDirUnusable if a directory with these names belongs to an import that has not ended."""
    if IMPORTING in names and META not in names:
        raise DataDirUnusable(
            f"there is no bank in {path} yet: an import is running there, or has failed "
            "(wait for it, or run the program that calls import_history again)"
        )


def _leftovers_in(disk: Disk, path: Path) -> list[Path]:
    """Return what an interrupted step 4 has moved up. Raises DataDirUnusable if the directory has anything else."""
    names = {name for name in disk.listdir(path) if name not in NON_DATA_NAMES and not name.startswith(".")}
    if META in names:
        raise DataDirUnusable(
            f"{path} holds a bank already, and a bank's past cannot be written later "
            "(import into a new folder, or add the newer entries with open_bank)"
        )
    was_moving = IMPORTING in names and META in disk.listdir(path / IMPORTING)
    moved = names & {WAL, SNAPSHOTS, HISTORY, PEERS} if was_moving else set()
    if others := names - moved - {IMPORTING}:
        raise DataDirUnusable(f"{path} is not empty: it holds {min(others)!r} (import into a new or empty folder)")
    return [path / name for name in moved]


def _delete(paths: list[Path]) -> None:
    for path in paths:
        try:
            if path.is_dir():
                shutil.rmtree(path)
            else:
                path.unlink()
        except OSError as error:
            raise disk_failure(error, "unlink", path) from error


def _sync_files(disk: Disk, folder: Path) -> None:
    for name in disk.listdir(folder):
        if (folder / name).is_dir():
            _sync_files(disk, folder / name)
        else:
            with closing(disk.open(folder / name)) as file:
                file.sync()
    disk.fsync_dir(folder)
