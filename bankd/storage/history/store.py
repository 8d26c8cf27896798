"""Manage the history files of one node, in `hist/`.

A file is complete and durable once it has its name, and never changes. File names contain a hash of the content, so a
node that writes a file again, or receives it from a leader, gets the same name. The new copy replaces the old one.

A thread opens a file for each read. So the number of files does not affect the number of descriptors, and the read sees
the file that currently has the name. The event loop may read only what the page cache holds of a few files that stay
open. During such a read, the context variable `CURRENT` is set (cached_reads.py).

A file is deleted when no kept snapshot lists it and no snapshot in progress needs it. If a follower finds damage in a
file while it restores the leader's snapshot, it renames that file (`DAMAGED_SUFFIX`),
so that the leader sends it again.

The segments of the id index and of the index by reference are in the same folder (id_segment.py). Only this node uses
them, and storage/replica/indexing.py and storage/replica/reference_indexing.py decide which ones it needs.
"""

from collections.abc import Collection, Iterator, Sequence
from contextlib import closing, suppress
from pathlib import Path
from typing import Final

import attrs

from bankd.core.ledger.spilled import HistoryFile
from bankd.errors import DiskFailed
from bankd.storage.files.cached_reads import CURRENT, CachedFile, CachedReads, WouldBlock
from bankd.storage.files.damage import damaged, pread_or_damaged
from bankd.storage.files.disk import Disk, OsDisk, Readable
from bankd.storage.files.file_names import DAMAGED_SUFFIX, DRAFT, INDEX_SEGMENT, REFERENCES_SUFFIX, TEMPORARY_SUFFIX
from bankd.storage.files.lock import changed_meanwhile
from bankd.storage.files.pending_file import SYNC_BYTES, PendingFile, require_room
from bankd.storage.history.format import content_hash, content_id_in, file_name
from bankd.storage.history.id_segment import OpenFile, is_indexed
from bankd.storage.history.reader import HistoryReader

ID_BYTES: Final = 15  # the disk space of one id in the index
LINK_BYTES: Final = 28  # the extra disk space in the index for a capture, a release or an expiry
ROW_BYTES: Final = 55 + ID_BYTES  # the disk space of a transfer without texts


class HistoryStore:
    """The folder of history files. Only one thread may use it at a time. Every method may raise DiskFailed."""

    def __init__(self, disk: Disk, directory: Path, reserve_bytes: int = 0) -> None:
        """List the existing files, and remove unfinished ones. The folder is created only with the first file."""
        self.directory = directory
        # The files that this process has written without any reference or label. Indexing them needs no read.
        self.without_references: set[HistoryFile] = set()
        self.has_real_files = isinstance(disk, OsDisk)  # False for a simulated or in-memory disk
        self.cached = CachedReads()
        self._disk = disk
        self._reserve_bytes = reserve_bytes
        self._drafts: list[PendingFile] = []
        self._sizes: dict[str, int] = {}  # of the files that are there
        self._readers: dict[str, HistoryReader] = {}  # each keeps its file's table of contents in memory
        self._checked: set[str] = set()  # files that were verified completely since the process started
        self._unlisted: set[str] = set()  # files written by this process that no snapshot lists yet
        if directory.name not in disk.listdir(directory.parent):
            return
        # The previous process may have been killed after it created the folder or a file, but before it synced them.
        disk.fsync_dir(directory.parent)
        disk.fsync_dir(directory)
        for name in disk.listdir(directory):
            if DRAFT.fullmatch(name):
                disk.unlink(directory / name)
            elif content_id_in(name) is not None:
                file = disk.open(directory / name)
                self._sizes[name] = file.size()
                file.close()

    @property
    def size_bytes(self) -> int:
        """The disk space of the history files, not counting the indexes."""
        return sum(self._sizes.values())

    def has(self, file: HistoryFile) -> bool:
        return self._sizes.get(file_name(file)) == file.size_bytes

    def create(self, name: str) -> PendingFile:
        """Begin a file under a temporary name.

        Finish a history file with `add`, and any other file with its `publish`.
        """
        assert DRAFT.fullmatch(name + TEMPORARY_SUFFIX), f"a start would not remove {name}"
        if self.directory.name not in self._disk.listdir(self.directory.parent):
            self._disk.mkdir(self.directory)
            self._disk.fsync_dir(self.directory.parent)
        draft = PendingFile(self._disk, self.directory / f"{name}{TEMPORARY_SUFFIX}", self._reserve_bytes)
        self._drafts = [*(one for one in self._drafts if one.is_open), draft]
        return draft

    def close(self) -> None:
        """Close what is open. Drafts stay on disk, for the next start to remove."""
        self.cached.close()
        for draft in self._drafts:
            draft.close()

    def add(self, draft: PendingFile, file: HistoryFile) -> None:
        """Make a complete file durable under its name. It replaces the one that is there, which may be damaged."""
        name = file_name(file)
        self._forget(name)
        draft.publish(name)
        self._sizes[name] = draft.size
        self._unlisted.add(name)

    def require_room(self, rows: int, listed: Sequence[HistoryFile]) -> None:
        """Raise DiskFull unless the files for `rows` more transfers fit, and leave the node room to take writes."""
        # Files that no snapshot lists were written by an interrupted attempt, and need no new room.
        written = self.size_bytes - sum(file.size_bytes for file in listed)
        self.require_room_for(max(0, ROW_BYTES * rows - written))

    def require_room_for(self, size_bytes: int) -> None:
        """Raise DiskFull unless `size_bytes` more fit, with enough room left for the node to take writes."""
        # The reserve is half of storage.min_free, below which the node refuses writes.
        require_room(self._disk, self.directory, size_bytes, 2 * self._reserve_bytes)

    def copy(self, file: HistoryFile, source: Readable) -> None:
        """Copy a history file from another directory. Raises SnapshotDamaged if its content does not match `file`."""
        draft = HistoryCopy(self, file)
        try:
            while draft.size < file.size_bytes and (data := source.pread(SYNC_BYTES, draft.size)):
                draft.append(data)
            draft.finish()
        finally:
            draft.abandon()  # This does nothing after `finish`.

    def reader(self, file: HistoryFile) -> HistoryReader:
        """Return a reader for the rows of a file.

        Raises:
          SnapshotDamaged: it is missing, or is not a history file.
          HistoryUnreadable: it cannot be read.
        """
        name = file_name(file)
        if name not in self._readers:
            if CURRENT.get() is not None:  # The caller is on the event loop, and opening a reader may block.
                raise WouldBlock
            path = self._path_of(file)
            self._readers[name] = HistoryReader(path, StoredFile(self._disk, path, self.cached))
        return self._readers[name]

    def _path_of(self, file: HistoryFile) -> Path:
        """Return the path of a file. Raises SnapshotDamaged if it is missing, or has the wrong size."""
        path = self.directory / file_name(file)
        with suppress(DiskFailed):
            if not self.has(file) and path.name in self._names():  # an operator has put it back
                self._sizes[path.name] = StoredFile(self._disk, path, self.cached).size()
        if not self.has(file):
            raise damaged(path, 0, f"a file of {file.size_bytes} bytes")
        return path

    def check(self, file: HistoryFile) -> Iterator[None]:
        """Read a whole file in steps, and compare its hash with its name.

        Raises SnapshotDamaged or HistoryUnreadable.
        """
        name = file_name(file)
        self._checked.discard(name)
        reader = self.reader(file)
        for content_id in reader.content_id():  # None after each piece, and the hash at the end
            if content_id is not None and content_id != file.content_id:
                raise damaged(reader.path, 0, f"content {file.content_id.hex()}, not {content_id.hex()}")
            yield
        self._checked.add(name)

    def is_checked(self, file: HistoryFile) -> bool:
        """Whether the whole file has passed `check` since this process started."""
        return file_name(file) in self._checked

    def set_aside(self, path: Path) -> None:
        """Rename a damaged file."""
        name = path.name
        self._forget(name)
        was_known = self._sizes.pop(name, None) is not None
        if was_known and name in self._disk.listdir(self.directory):
            self._disk.rename(path, path.with_name(name + DAMAGED_SUFFIX))
            self._disk.fsync_dir(self.directory)

    def delete_others(self, listed: Collection[HistoryFile]) -> None:
        """Delete the files that are not listed, and the damaged ones.

        A new file is kept until it has been listed once, because the snapshot that needs it may still be in progress.
        """
        if not self._sizes:
            return
        kept = {file_name(file) for file in listed}
        self._unlisted -= kept
        kept |= self._unlisted
        others = [name for name in self._disk.listdir(self.directory) if name not in kept and _is_history_file(name)]
        for name in others:
            self._forget(name)
            self._disk.unlink(self.directory / name)
            self._sizes.pop(name, None)
        if others:
            self._disk.fsync_dir(self.directory)

    def require_ids(self, files: Sequence[HistoryFile]) -> None:
        """Raise DiskFailed if both a file and its segment of the id index are gone. A restart needs one of the two."""
        names = set(self._names())
        for file in files:
            if file_name(file) not in names and not is_indexed(file, names):
                raise changed_meanwhile(self.directory / file_name(file), "deleted or moved")

    def segment_names(self, *, of_references: bool = False) -> list[str]:
        """List the segments of the id index, or those of the index by reference."""
        names = [name for name in self._names() if INDEX_SEGMENT.fullmatch(name)]
        return [name for name in names if name.endswith(REFERENCES_SUFFIX) == of_references]

    def _names(self) -> list[str]:
        is_there = self.directory.name in self._disk.listdir(self.directory.parent)
        return self._disk.listdir(self.directory) if is_there else []

    def open_segment(self, name: str) -> OpenFile:
        path = self.directory / name
        if (cached := CURRENT.get()) is not None:
            return CachedFile(cached, path)
        self.cached.keep_open(path)
        return self._disk.open_briefly(path)

    def copy_segment(self, name: str, source: Readable) -> None:
        """Copy a segment from another directory. It is verified at the next start."""
        draft = self.create(name)
        try:
            while data := source.pread(SYNC_BYTES, draft.size):
                draft.append(data)
            draft.publish(name)
        finally:
            draft.abandon()

    def delete_segments(self, names: Sequence[str]) -> None:
        for name in names:
            self._forget(name)
            self._disk.unlink(self.directory / name)
        if names:
            self._disk.fsync_dir(self.directory)

    def _forget(self, name: str) -> None:
        self.cached.close_file(self.directory / name)
        self._readers.pop(name, None)
        self._checked.discard(name)


class HistoryCopy:
    """Writes a history file that arrives from elsewhere in parts.

    Every method may raise DiskFailed or DiskFull; after that, call only `abandon`.
    """

    def __init__(self, store: HistoryStore, file: HistoryFile, draft_name: str = "copying") -> None:
        self._store = store
        self._file = file
        self._draft = store.create(draft_name)
        self._hash = content_hash()

    @property
    def size(self) -> int:
        return self._draft.size

    def append(self, data: bytes) -> None:
        self._hash.update(data)
        self._draft.append(data)

    def finish(self) -> None:
        """Publish the file under its name. Raises SnapshotDamaged if its content is not the expected one."""
        content_id = self._file.content_id
        if self._hash.digest() != content_id:
            raise damaged(self._draft.path, 0, f"content {content_id.hex()}, not {self._hash.hexdigest()}")
        self._store.add(self._draft, self._file)

    def abandon(self) -> None:
        """Remove the file, unless it has been published."""
        self._draft.abandon()


@attrs.frozen
class StoredFile:
    """A file that is opened for each read."""

    _disk: Disk
    _path: Path
    _cached: CachedReads

    def pread(self, size: int, offset: int) -> bytes:
        if (cached := CURRENT.get()) is not None:
            return cached.pread(self._path, size, offset)
        self._cached.keep_open(self._path)
        # A failure to open does not count as damage, because the file may be intact.
        with closing(self._disk.open_briefly(self._path)) as file:
            return pread_or_damaged(file, self._path, size, offset)

    def size(self) -> int:
        with closing(self._disk.open(self._path)) as file:
            return file.size()


def _is_history_file(name: str) -> bool:
    return content_id_in(name.removesuffix(DAMAGED_SUFFIX)) is not None
