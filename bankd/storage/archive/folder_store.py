"""Keep the objects of an archive as files in a folder.

A file is written and synced under a temporary name. A hard link then gives it its name, because link(2) fails if the
name exists, where rename(2) would replace the file.
"""

import errno
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from bankd.base.system.file_errors import explain
from bankd.base.system.os_files import sync_directory
from bankd.base.system.temporary import temporary_path, write_new
from bankd.errors import ArchiveUnreachable, ArchiveUnusable

DRAFTS: Final = ".drafts"

_WRONG_PLACE: Final = (errno.EACCES, errno.EPERM, errno.ENOENT, errno.ENOTDIR, errno.EEXIST, errno.ENAMETOOLONG)
_NO_LINKS: Final = (errno.EPERM, errno.ENOTSUP)


class FolderStore:
    """A `Store`. The folder is made at the first write, but its parent is not: that may be a disk to be mounted."""

    def __init__(self, root: Path) -> None:
        self.location = str(root)
        self.root = root
        self._durable_folders: set[Path] = set()

    def create(self, name: str, data: bytes) -> bool:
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
        with self._using():
            try:
                with open(self.root / name, "rb") as file:
                    return file.read(bytes_max)
            except FileNotFoundError:
                return None

    def listing(self, folder: str, after: str = "") -> dict[str, bool]:
        with self._using():
            try:
                with os.scandir(self.root / folder) as found:
                    return {entry.name: False for entry in found if entry.name > after}
            except FileNotFoundError:
                return {}

    def delete(self, name: str) -> None:
        with self._using():
            (self.root / name).unlink(missing_ok=True)
            sync_directory((self.root / name).parent)  # Otherwise a crash could bring back a base without its log.

    def close(self) -> None:
        """Do nothing: no file stays open."""

    @contextmanager
    def _draft(self, name: str, data: bytes) -> Iterator[Path]:
        """Yield a durable file with this content, and afterwards make `name` durable, even if it existed."""
        folder = (self.root / name).parent
        with self._using():
            self._make_folder(folder)
            self._make_folder(self.root / DRAFTS)
            with temporary_path(self.root / DRAFTS / "object") as draft:
                write_new(draft, data, 0o600)
                yield draft
            sync_directory(folder)

    def _make_folder(self, folder: Path) -> None:
        if folder in self._durable_folders and folder.is_dir():
            return
        if folder != self.root:
            self._make_folder(folder.parent)
        folder.mkdir(mode=0o700, exist_ok=True)  # It holds every balance.
        sync_directory(folder.parent)
        self._durable_folders.add(folder)

    @contextmanager
    def _using(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            kind = ArchiveUnusable if error.errno in _WRONG_PLACE else ArchiveUnreachable
            why = explain(error, "correct the path, or mount its disk")
            raise kind(f"{self.root} cannot be used: {why}") from error
