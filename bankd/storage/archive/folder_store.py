"""Keep the objects of an archive as files in a folder.

A file is written and synced under a temporary name. A hard link then gives it its name, because link(2) fails if the
name exists, where rename(2) would replace the file.
"""

import errno
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from bankd.base.system.file_errors import explain
from bankd.base.system.os_files import sync_directory
from bankd.base.system.os_process import user_id
from bankd.base.system.temporary import temporary_path, write_new
from bankd.errors import ArchiveUnreachable, ArchiveUnusable
from bankd.storage.archive.objects import BANK
from bankd.storage.files.file_names import META

DRAFTS: Final = ".drafts"  # the subfolder for files that are still being written

_PERMANENT_ERRNOS: Final = (errno.EACCES, errno.EPERM, errno.ENOENT, errno.ENOTDIR, errno.EEXIST, errno.ENAMETOOLONG)
_NO_LINKS: Final = (errno.EPERM, errno.ENOTSUP, errno.ENOSYS, errno.EINVAL)  # Windows reports EINVAL.


class FolderStore:
    """A `Store` in a folder.

    The first write creates the folder, but never its parent: a missing parent may be a disk that is not mounted.

    The constructor does no I/O, because that disk may hang. It raises ArchiveUnusable if `root` is inside
    `bank_folder`. It does not resolve symbolic links, so the first write repeats the check with resolved paths.
    """

    lists_ranges = False  # A listing always scans the whole folder.
    has_client = True  # There is none to build, so an opening need not wait for it.

    def __init__(self, root: Path, bank_folder: Path | None = None) -> None:
        self.location = str(root)
        self.root = root
        self._bank_folder = bank_folder
        self._require_outside_bank(os.path.abspath)
        self._durable_folders: set[Path] = set()  # the folders whose names this store has synced

    def create(self, name: str, data: bytes) -> bool:
        """Store a new object durably. Return False if the name is taken."""
        with self._draft(name, data) as draft:
            try:
                os.link(draft, self.root / name)
            except FileExistsError:
                return False
            except OSError as error:
                if error.errno not in _NO_LINKS:
                    raise
                why = "its file system has no hard links, which keep one shipper from overwriting another"
                raise ArchiveUnusable(f"{self.root} cannot be used: {why} (choose another disk)") from error
        return True

    def replace(self, name: str, data: bytes) -> None:
        with self._draft(name, data) as draft:
            draft.replace(self.root / name)

    def get(self, name: str, bytes_max: int | None = None) -> bytes | None:
        with self._translating_errors(), suppress(FileNotFoundError), open(self.root / name, "rb") as file:
            size_bytes = os.fstat(file.fileno()).st_size  # `read` allocates all that it is asked for.
            return file.read(size_bytes if bytes_max is None else min(size_bytes, bytes_max))
        return None

    def get_end(self, name: str, bytes_max: int) -> bytes | None:
        with self._translating_errors(), suppress(FileNotFoundError), open(self.root / name, "rb") as file:
            file.seek(max(os.fstat(file.fileno()).st_size - bytes_max, 0))
            return file.read(bytes_max)
        return None

    def stored_ns(self, name: str) -> int:
        with self._translating_errors():
            return (self.root / name).stat().st_mtime_ns

    def listing(self, folder: str, after: str = "", until: str = "") -> dict[str, bool]:
        """List a folder as `Store.listing` does. Every value is False, because a file is never in cold storage."""
        with self._translating_errors():
            try:
                with os.scandir(self.root / folder) as found:
                    return {entry.name: False for entry in found if entry.name > after}
            except FileNotFoundError:
                return {}

    def delete(self, name: str) -> None:
        with self._translating_errors():
            (self.root / name).unlink(missing_ok=True)
            sync_directory((self.root / name).parent)  # Otherwise a crash could bring back a snapshot without its log.

    def close(self) -> None:
        """Do nothing: no file stays open."""

    @contextmanager
    def _draft(self, name: str, data: bytes) -> Iterator[Path]:
        """Yield a synced temporary file with `data`, which the caller links or renames to `name`.

        Afterwards the directory of `name` is synced. That also happens if `name` existed, because its creator may not
        have synced it yet.
        """
        folder = (self.root / name).parent
        with self._translating_errors():
            self._make_folder(folder)
            self._make_folder(self.root / DRAFTS)
            with temporary_path(self.root / DRAFTS / "object") as draft:
                write_new(draft, data, 0o600)
                self._give_to_owner(draft)
                yield draft
            sync_directory(folder)

    def _make_folder(self, folder: Path) -> None:
        if folder in self._durable_folders and folder.is_dir():
            return
        if folder == self.root:
            self._require_outside_bank(os.path.realpath)
        else:
            self._make_folder(folder.parent)
        if not folder.is_dir():
            folder.mkdir(mode=0o700, exist_ok=True)  # Private, because the archive contains every balance.
            self._give_to_owner(folder)
        sync_directory(folder.parent)
        self._durable_folders.add(folder)

    def _require_outside_bank(self, resolve: Callable[[Path], str]) -> None:
        if self._bank_folder is not None and Path(resolve(self.root)).is_relative_to(resolve(self._bank_folder)):
            raise ArchiveUnusable(
                f"{self.root} is in the bank's own folder, and would be lost with it (choose another disk)"
            )

    def _give_to_owner(self, path: Path) -> None:
        """When running as root, chown a new file or folder to the archive's owner.

        Otherwise one command under sudo would leave files that the regular shipper cannot access, and stop the backup.
        """
        if not hasattr(os, "lchown") or user_id() != 0:
            return
        # Copy the owner of the first of these that exists: the archive's file BANK, the bank's file META, the archive's
        # folder. The folder comes last, because it may be a mount point that belongs to root.
        bank_files = [] if self._bank_folder is None else [self._bank_folder / META]
        for reference in (self.root / BANK, *bank_files, self.root):
            with suppress(OSError):  # It is missing, or the file system has no owners.
                owner = reference.stat()
                os.lchown(path, owner.st_uid, owner.st_gid)
                return

    @contextmanager
    def _translating_errors(self) -> Iterator[None]:
        """Turn an OSError into ArchiveUnusable if it is permanent, and otherwise into ArchiveUnreachable."""
        try:
            yield
        except OSError as error:
            kind = ArchiveUnusable if error.errno in _PERMANENT_ERRNOS else ArchiveUnreachable
            why = explain(error, "correct the path, mount its disk, or create the parent folder of a new archive")
            raise kind(f"{self.root} cannot be used: {why}") from error
