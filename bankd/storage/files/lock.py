"""Lock a data directory on a real disk, so that only one process uses it at a time.

The file LOCK is locked with flock, so the kernel releases it when the process ends. It contains the pid of the holder,
which a second process shows in its error message.

Commands that only read a directory take a shared lock, and do not change the file. A node that starts meanwhile is
refused, and its message names the last process that held the exclusive lock.
"""

import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from bankd.errors import DataDirLocked, DataDirUnusable
from bankd.file_errors import explain
from bankd.os_files import lock_file, sync_directory, unlock_file
from bankd.storage.files.file_names import LOCK

CHECK_ALL: Final = "check the path, its owner and its mode"
STOP_THE_OTHER: Final = ": stop that one, or use another directory"


class OsLock:
    """A lock that is held. See `Disk.lock`."""

    def __init__(self, directory: Path, advice: str = STOP_THE_OTHER) -> None:
        """Take the lock of `directory`, which is made if it is missing. `advice` ends the message of DataDirLocked.

        Raises:
          DataDirLocked: another process holds the lock. The message names its pid.
          DataDirUnusable: the directory or the lock file cannot be created or locked.
        """
        try:
            new_parents = [parent for parent in directory.parents if not os.path.exists(parent)]
            directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            for parent in new_parents:  # A power loss could take them, with all that they hold.
                sync_directory(parent.parent)
            descriptor = os.open(directory / LOCK, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        except FileExistsError as error:
            raise DataDirUnusable(
                f"the data directory {directory} cannot be used: it is not a directory ({CHECK_ALL})"
            ) from error
        except OSError as error:
            why = f"{error.strerror} ({CHECK_ALL})" if isinstance(error, PermissionError) else explain(error)
            where = "" if error.filename == str(directory) else f"{error.filename}: "
            raise DataDirUnusable(f"the data directory {directory} cannot be used: {where}{why}") from error
        self._descriptor: int | None = descriptor
        self._process = os.getpid()
        try:
            _flock(descriptor, directory, advice, shared=False)
            os.ftruncate(descriptor, 0)
            os.pwrite(descriptor, f"{os.getpid()}\n".encode(), 0)
        except BaseException as error:
            self.close()
            if isinstance(error, OSError):
                raise _not_locked(directory, error) from error
            raise

    def close(self) -> None:
        """Release the lock. Calling this again does nothing.

        A forked child shares the lock until it closes its copy. So the process that took the lock releases it for both,
        and a child only closes its copy.
        """
        descriptor, self._descriptor = self._descriptor, None
        if descriptor is not None:
            if self._process == os.getpid():
                with suppress(OSError):
                    unlock_file(descriptor)
            os.close(descriptor)


@contextmanager
def shared_lock(directory: Path) -> Iterator[None]:
    """Keep nodes from starting on the directory while the block runs.

    A directory without LOCK was never used or is a copy, and needs no lock.

    Raises:
      DataDirLocked: another process holds the exclusive lock. The message names its pid.
      DataDirUnusable: the lock file cannot be opened or locked.
    """
    try:
        descriptor = os.open(directory / LOCK, os.O_RDONLY | os.O_CLOEXEC)
    except FileNotFoundError:
        yield
        return
    except OSError as error:
        raise DataDirUnusable(f"{directory / LOCK} cannot be opened: {explain(error)}") from error
    try:
        _flock(descriptor, directory, ", which changes it: stop that one first", shared=True)
        yield
    finally:
        os.close(descriptor)


def _flock(descriptor: int, directory: Path, advice: str, *, shared: bool) -> None:
    try:
        lock_file(descriptor, shared=shared)
    except BlockingIOError as error:
        pid = os.pread(descriptor, 32, 0).decode(errors="replace").strip() or "unknown"
        raise DataDirLocked(
            f"the data directory {directory} is in use by the process with pid {pid}{advice}"
        ) from error
    except OSError as error:
        raise _not_locked(directory, error) from error


def _not_locked(directory: Path, error: OSError) -> DataDirUnusable:
    return DataDirUnusable(f"the data directory {directory} cannot be locked: {explain(error)}")
