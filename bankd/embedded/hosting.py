"""Decide whether this process may host a shared folder, that is, run the node for all processes that use it.

A process may host if it runs as the folder's owner, no server has claimed the folder, and it gets the folder's lock. To
take over from another host, it must also find the same bank in the folder that it has used so far.

A server (`bankd serve --shared`) claims a folder by holding a lock on the file SERVER. The current host then closes,
and no other process competes with the server for the folder's lock. If the server dies, the kernel releases its claim.
"""

import os
import tempfile
import weakref
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Final

from bankd.base.system.file_errors import explain
from bankd.base.system.os_files import lock_file, open_directory
from bankd.base.system.os_process import user_id, user_name
from bankd.base.system.os_sockets import HAS_UNIX_SOCKETS
from bankd.base.system.signal_errors import SuppressOwn
from bankd.base.text.shell import shell_word
from bankd.embedded import forks
from bankd.embedded.acknowledged import Acknowledged
from bankd.embedded.environment import FolderDisk
from bankd.embedded.folder_socket import why_no_socket
from bankd.errors import BankError, DataDirForeign, DataDirLocked, DataDirUnusable, DiskFailed
from bankd.storage.fetched_data_dir import coming_identity
from bankd.storage.files.disk import OsDisk
from bankd.storage.files.file_names import LOCK, META, SERVER, WAL
from bankd.storage.files.identity import Identity
from bankd.storage.files.lock import OsLock

ROOT: Final = 0  # the user id of root


class NotOwner(DataDirUnusable):
    """This process may not host the folder, because it belongs to another user."""


class KnownBank:
    """Identifies the bank that a process has opened. Raises NodeError if the folder holds no bank.

    A copy of the folder has the same identity, but may lack acknowledged writes. To tell a copy from the original, this
    class remembers the inode of the original's log directory. It keeps that directory open until `close`, so that the
    kernel cannot give the same inode to a copy.
    """

    def __init__(self, folder: Path) -> None:
        self.identity = _identity_in(folder)
        self.acknowledged = Acknowledged()  # detects older files that were copied into the same folder
        self._folder = folder
        self._opened = ExitStack()
        weakref.finalize(self, self._opened.close)  # A program may drop its client without `close`.
        try:
            descriptor = open_directory(folder / WAL)  # None on Windows, which cannot open a directory
            self._log_dir_stat = os.stat(folder / WAL if descriptor is None else descriptor)
            if descriptor is not None:
                self._opened.callback(_close_unless_reused, descriptor, self._log_dir_stat)
        except OSError as error:
            raise DataDirUnusable(f"{folder / WAL} cannot be opened: {explain(error)}") from error

    def require_in_place(self) -> None:
        """Raise NodeError unless the folder still holds this bank, and not a copy of it."""
        if self.acknowledged.is_lost:
            raise bank_is_older(self._folder)
        if _identity_in(self._folder).directory_id == self.identity.directory_id:
            with suppress(OSError):
                if os.path.samestat((self._folder / WAL).stat(), self._log_dir_stat):
                    return
        raise bank_is_gone(self._folder)

    def close(self) -> None:
        """Close the log directory. Calling this again does nothing."""
        self._opened.close()


class HostDisk(FolderDisk):
    """The disk of a process that tries to host. For a takeover, `known` is the bank that it has used."""

    def __init__(self, known: KnownBank | None, *, may_create: bool) -> None:
        super().__init__(may_create=may_create)
        self._known = known
        self.has_locked = False  # whether this process has won the folder's lock

    def lock(self, directory: Path) -> OsLock:
        """Take the lock if this process may host.

        Raises:
          DataDirLocked, NotOwner: another process has to host.
          NodeError: the folder cannot be used, or no longer holds the known bank.
        """
        # Check this first. The errors below make the caller wait for another host, which would hide a missing bank.
        self._require_bank(directory)
        require_owner(directory)
        if is_claimed(directory):
            raise locked_error(directory, SERVER)
        try:
            lock = super().lock(directory)
        except DataDirLocked:
            raise locked_error(directory, LOCK) from None
        self.has_locked = True
        return lock

    def _require_bank(self, folder: Path) -> None:
        if self._known is None:
            super()._require_bank(folder)
        else:
            self._known.require_in_place()


def _identity_in(folder: Path) -> Identity:
    """Return which bank a folder holds. Raises NodeError if it holds none, or cannot be read."""
    try:
        identity = coming_identity(OsDisk(), folder) if os.path.isdir(folder) else None
    except DiskFailed as error:
        raise DataDirUnusable(f"the data directory cannot be used: {error}") from error
    if identity is None:
        raise bank_is_gone(folder)
    return identity


def require_owner(folder: Path) -> None:
    """Raise NotOwner if this process would create files that the folder's owner cannot open."""
    owner = _owner_of(folder)
    if owner not in (None, user_id()) and owner != _owner_of_new_files(folder):
        raise NotOwner(
            f"the bank in {folder} belongs to the user {user_name(owner)}, and only that user may run it "
            "(run this program as that user; root can also connect while the owner has it open with shared=True)"
        )


def _owner_of(folder: Path) -> int | None:
    """Return the user id of the bank's owner, or None if any user may create the bank.

    The owner is that of the bank's file META. If there is no such file yet, it is the owner of the folder. But any user
    may create the bank if the folder is missing, or belongs to root and is writable, as a container's volume is.
    """
    with suppress(OSError):
        return (folder / META).stat().st_uid
    with suppress(OSError):
        owner = folder.stat().st_uid
        is_writable = os.access(folder, os.W_OK, effective_ids=os.access in os.supports_effective_ids)
        return None if owner == ROOT and is_writable else owner
    return None


def _owner_of_new_files(folder: Path) -> int | None:
    """Return the user id that a file gets if this process creates it in the folder, or None if it cannot create one.

    That need not be this process's user. For example, all files in a folder mounted into a VM may have one owner.
    """
    with suppress(OSError), tempfile.TemporaryFile(prefix=".", dir=folder) as file:
        return os.fstat(file.fileno()).st_uid
    return None


def is_claimed(folder: Path) -> bool:
    """Return whether a server hosts the folder, or waits to do so."""
    # The test takes a shared lock for a moment. A child that was forked in that moment would keep the shared lock, and
    # no server could claim the folder.
    with forks.guard, suppress(OSError), open(folder / SERVER, "rb") as file:
        try:
            lock_file(file.fileno(), shared=True)
        except BlockingIOError:
            return True
    return False


def _close_unless_reused(descriptor: int, opened: os.stat_result) -> None:
    """Close a descriptor, unless a daemonizing child has already closed it and reused its number for another file."""
    with SuppressOwn(OSError):
        if os.path.samestat(os.fstat(descriptor), opened):
            os.close(descriptor)


def pid_in(path: Path) -> str:
    """Return the pid that the holder of a lock has written into its file."""
    with suppress(OSError), open(path, "rb") as file:
        return file.read(32).decode(errors="replace").strip() or "unknown"
    return "unknown"


def slow_start_advice(folder: Path) -> str:
    """Return the advice for a bank that may be slow to start."""
    if not HAS_UNIX_SOCKETS:  # There is no server for a shared folder then.
        return "if the bank takes long to start, keep one client open"
    return f"if the bank takes long to start, keep it running with `bankd serve {shell_word(folder)} --shared`"


def locked_error(folder: Path, lock_name: str) -> DataDirLocked:
    """Return the error for a folder whose lock is held by a process that does not listen."""
    in_use = f"the data directory {folder} is in use by the process with pid {pid_in(folder / lock_name)}"
    if (why := why_no_socket(folder)) is not None:
        return DataDirLocked(f"{in_use}, which cannot share it: {why}")
    return DataDirLocked(
        f"{in_use}, which is still starting the bank or does not share it "
        f"(open it with shared=True in every process; {slow_start_advice(folder)})"
    )


def bank_is_gone(folder: Path) -> DataDirForeign:
    return DataDirForeign(
        f"the bank that this process has opened is no longer in {folder}: the folder was deleted, moved or replaced "
        "(put it back, or open the folder again to use what is there now)"
    )


def has_lost_bank(error: Exception | None) -> bool:
    """Return whether a call has failed with `bank_is_gone` or `bank_is_older`, so that only a new opening helps."""
    return isinstance(error, BankError) and error.reason == DataDirForeign.reason


def bank_is_older(folder: Path) -> DataDirForeign:
    return DataDirForeign(
        f"the bank in {folder} came back with less than it had acknowledged: older files were put over its own "
        "(close it in every process, and put the newer files back; or open it again to go on without the lost writes)"
    )
