"""Manage the snapshots of one node: list them, track which are damaged, and delete old ones.

Two snapshots are kept: if the newest is damaged, the older one and the log after it lead to the same state. A damaged
snapshot is never used, and is reported with its name and the reason. It is left unchanged until a newer snapshot has
been sealed, as evidence and because it may hold the only copy of some data.

Rules:
- A file gets a snapshot's name only after its content is durable (files/pending_file.py). `open` makes the names
  durable, so a listed snapshot survives a crash.
- An older snapshot is deleted only after the newer one is durable. A crash between the two leaves an extra one, which
  the next seal deletes. Deletions are made durable too; otherwise files could pile up over several crashes.
- There is at most one writer and one receiver at a time, each with its own temporary file.
- A history file is deleted after the last snapshot that lists it. A snapshot is usable without its history files,
  because a start needs only their ids (storage/replica/indexing.py).
- Programs that do not know history files would take the log for damaged. So before the first snapshot that may list
  them, the format version in the data directory's file META is raised, which keeps those programs from starting.

Limits: a sealed snapshot is not read again before it is needed.
"""

from pathlib import Path
from typing import Final

import attrs

from bankd.core.ledger.spilled import HistoryFile
from bankd.core.raft.messages import SnapshotRef
from bankd.core.versions import CLUSTER_VERSION_NEWEST, HISTORY_SINCE
from bankd.errors import DiskFailed
from bankd.storage.files.damage import SnapshotDamaged, damaged
from bankd.storage.files.disk import Disk
from bankd.storage.files.file_names import DRAFT, HISTORY, TEMPORARY_SUFFIX
from bankd.storage.files.pending_file import PendingFile, require_room
from bankd.storage.history.store import HistoryStore
from bankd.storage.install_data_dir import refuse_older_programs
from bankd.storage.snapshots.format import SnapshotHeader, file_name, log_position_in
from bankd.storage.snapshots.reader import SnapshotReader
from bankd.storage.snapshots.writer import IncomingHistory, IncomingSnapshot, SnapshotWriter
from bankd.types import ClusterId, LogIndex, Term

SNAPSHOTS_KEPT: Final = 2

_WRITING: Final = f"writing{TEMPORARY_SUFFIX}"
_RECEIVING: Final = f"receiving{TEMPORARY_SUFFIX}"


class SnapshotGone(Exception):
    """The snapshot was deleted or found damaged after it was listed.

    `SnapshotStore.open_snapshot` raises this. Its caller catches it, because another snapshot exists or soon will.
    """


@attrs.frozen
class _Stored:
    """A snapshot that is durable and not known to be damaged."""

    ref: SnapshotRef
    name: str
    files: tuple[HistoryFile, ...]

    @property
    def own_bytes(self) -> int:
        """The size of the snapshot's file, without its history files."""
        return self.ref.size_bytes - sum(file.size_bytes for file in self.files)


@attrs.frozen
class DamagedSnapshot:
    name: str
    reason: str


class SnapshotStore:
    """The snapshot directory of one node. Only one thread may use it at a time. Every method may raise DiskFailed."""

    def __init__(
        self, disk: Disk, directory: Path, cluster_id: ClusterId, reserve_bytes: int, version_max: int
    ) -> None:
        """Use `open` to create a store."""
        self._disk = disk
        self._directory = directory
        self.cluster_id = cluster_id
        self._reserve_bytes = reserve_bytes
        self._version_max = version_max
        self.newest_time_ns = 0  # of the last entry in the newest snapshot that `open` found
        self.history = HistoryStore(disk, directory.parent / HISTORY, reserve_bytes)
        self._snapshots: list[_Stored] = []  # the newest first
        self._damaged: list[DamagedSnapshot] = []
        self._pending_files: dict[str, PendingFile] = {}
        self._receiving: IncomingSnapshot | None = None

    @classmethod
    def open(
        cls,
        disk: Disk,
        directory: Path,
        cluster_id: ClusterId,
        reserve_bytes: int = 0,
        version_max: int = CLUSTER_VERSION_NEWEST,
    ) -> "SnapshotStore":
        """Open the directory, creating it if necessary.

        Remove unfinished snapshots left by a crash, and list the others.

        Snapshots leave `reserve_bytes` of the disk free for the log. `version_max` is the newest cluster version that
        this program reads (see `core.versions`).

        Raises:
          DataDirForeign: a snapshot belongs to another cluster, or a newer program wrote it.
          DiskFailed, DiskFull.
        """
        disk.mkdir(directory)
        store = cls(disk, directory, cluster_id, reserve_bytes, version_max)
        # Sync at every start: the process that created the directory or a file in it may have been killed before
        # its sync.
        disk.fsync_dir(directory.parent)
        disk.fsync_dir(directory)
        for name in disk.listdir(directory):
            if DRAFT.fullmatch(name):
                disk.unlink(directory / name)
            elif log_position_in(name) is not None:
                store._register_file(name)
        return store

    @property
    def snapshots(self) -> tuple[SnapshotRef, ...]:
        """The snapshots that are durable and not known to be damaged, newest first."""
        return tuple([stored.ref for stored in self._snapshots])

    @property
    def newest_files(self) -> tuple[HistoryFile, ...]:
        """The history files that the newest snapshot lists."""
        return self._snapshots[0].files if self._snapshots else ()

    @property
    def damaged(self) -> tuple[DamagedSnapshot, ...]:
        """The damaged snapshots, in the order in which they were found."""
        return tuple(self._damaged)

    @property
    def covered_index(self) -> LogIndex:
        """The index of the older kept snapshot, up to which the log may be deleted. It is 0 with fewer than two.

        Either snapshot and the remaining log then give the current state, so one of the two may be damaged.
        """
        return self._snapshots[SNAPSHOTS_KEPT - 1].ref.index if len(self._snapshots) >= SNAPSHOTS_KEPT else LogIndex(0)

    @property
    def size_bytes(self) -> int:
        """The total size of the intact snapshots, of those in progress, and of all history files."""
        unfinished = sum(draft.size for draft in self._pending_files.values() if draft.is_open)
        return unfinished + sum(stored.own_bytes for stored in self._snapshots) + self.history.size_bytes

    def begin(self, header: SnapshotHeader) -> SnapshotWriter:
        """Begin a snapshot of this node's state.

        Raises DiskFailed, DiskFull: nothing was begun.
        """
        assert header.cluster_id == self.cluster_id, f"snapshot of cluster {header.cluster_id:016x}"
        draft = self._create_pending(_WRITING)
        try:
            return SnapshotWriter(draft, header, self._publish)
        except DiskFailed:
            draft.abandon()
            raise

    def receive(self, snapshot: SnapshotRef) -> IncomingSnapshot:
        """Begin or resume receiving this snapshot. Any other snapshot that was being received is abandoned.

        Raises DiskFailed, DiskFull: nothing was begun.
        """
        if self._receiving is not None and self._receiving.is_open:
            if self._receiving.snapshot == snapshot:
                return self._receiving
            self._receiving.abandon()
        # History files that are here already are not sent again. Each write checks the room, too.
        new_bytes = max(0, snapshot.size_bytes - self.history.size_bytes)
        require_room(self._disk, self._directory / _RECEIVING, new_bytes, self._reserve_bytes)
        draft = self._create_pending(_RECEIVING)
        self._receiving = IncomingSnapshot(draft, snapshot, self._open, self._publish, IncomingHistory(self.history))
        return self._receiving

    def open_snapshot(self, snapshot: SnapshotRef) -> SnapshotReader:
        """Open one of `snapshots`, to read or to send it.

        Its data must still be verified, by `chunks` or by the receiver.

        Raises:
          SnapshotGone: it was deleted, or found damaged.
          SnapshotDamaged: it is not what was listed.
        """
        stored = self._find(snapshot)
        if stored is None:
            raise SnapshotGone(f"there is no snapshot {snapshot.index} any more")
        path = self._directory / stored.name
        try:
            reader = self._open(path)
        except DiskFailed as error:
            # An operator has probably deleted the file. If the disk is failing instead, the next write will show that.
            raise damaged(path, 0, f"a file that can be opened ({error})") from error
        if reader.ref != snapshot:
            reader.close()
            raise damaged(path, 0, f"{snapshot}, not {reader.ref}")
        return reader

    def mark_damaged(self, snapshot: SnapshotRef, reason: str) -> None:
        """Record that a snapshot was found damaged when it was read."""
        if (stored := self._find(snapshot)) is not None:
            self._snapshots.remove(stored)
            self._damaged.append(DamagedSnapshot(stored.name, reason))

    def forget_missing(self) -> list[SnapshotRef]:
        """Return the snapshots that another program has deleted, and no longer list them."""
        try:
            names = self._disk.listdir(self._directory)
        except DiskFailed:
            # If the whole directory was deleted, create it again. Checking for it first would race with its deletion.
            if self._directory.name in self._disk.listdir(self._directory.parent):
                raise
            self._disk.mkdir(self._directory)
            self._disk.fsync_dir(self._directory.parent)
            names = []
        missing = [stored.ref for stored in self._snapshots if stored.name not in names]
        self._snapshots = [stored for stored in self._snapshots if stored.name in names]
        return missing

    def _find(self, snapshot: SnapshotRef) -> _Stored | None:
        return next((stored for stored in self._snapshots if stored.ref == snapshot), None)

    def close(self) -> None:
        """Close what is open. Unfinished files stay on disk, for the next start to remove."""
        for draft in self._pending_files.values():
            draft.close()
        self.history.close()

    def _create_pending(self, name: str) -> PendingFile:
        assert name not in self._pending_files or not self._pending_files[name].is_open, f"{name} is in progress"
        self._pending_files[name] = draft = PendingFile(self._disk, self._directory / name, self._reserve_bytes)
        return draft

    def _open(self, path: Path) -> SnapshotReader:
        return SnapshotReader.open(self._disk, path, self.cluster_id, self._version_max)

    def _register_file(self, name: str) -> None:
        """Check the header and footer of a snapshot file, and record it as either usable or damaged."""
        path = self._directory / name
        try:
            reader = self._open(path)
            reader.close()
            header = reader.header
            own_name = file_name(header.index, header.term, header.cluster_version)
            if own_name != name:
                raise damaged(path, 0, f"snapshot {name}, not {own_name}")
        except SnapshotDamaged as error:
            self._damaged.append(DamagedSnapshot(name, str(error)))
        else:
            self._add(_Stored(reader.ref, name, header.files))
            if self._snapshots[0].ref == reader.ref:
                self.newest_time_ns = header.time_ns

    def _add(self, stored: _Stored) -> None:
        others = [other for other in self._snapshots if _log_position(other.ref) != _log_position(stored.ref)]
        self._snapshots = sorted([*others, stored], key=lambda other: _log_position(other.ref), reverse=True)

    def _publish(self, draft: PendingFile, snapshot: SnapshotRef, header: SnapshotHeader) -> None:
        """Make a snapshot durable under its name, and list it. Then delete the files that are no longer needed.

        These are the older snapshots that are not kept and, if this snapshot is the newest, unlisted history files.
        """
        if header.cluster_version >= HISTORY_SINCE:
            refuse_older_programs(self._disk, self._directory.parent)
        name = file_name(header.index, header.term, header.cluster_version)
        draft.publish(name)
        self._add(_Stored(snapshot, name, header.files))
        self._damaged = [other for other in self._damaged if other.name != name]  # it has been replaced
        self._delete_older()
        positions = map(log_position_in, self._disk.listdir(self._directory))
        newest_on_disk = max(position for position in positions if position is not None)
        if newest_on_disk == _log_position(snapshot):
            self._delete_history()

    def _delete_older(self) -> None:
        """Delete all snapshots, damaged or not, that are older than the newest intact one and are not kept."""
        kept = {stored.name for stored in self._snapshots[:SNAPSHOTS_KEPT]}
        newest = _log_position(self._snapshots[0].ref)
        older = [
            name
            for name in self._disk.listdir(self._directory)
            if (position := log_position_in(name)) is not None and position < newest and name not in kept
        ]
        for name in older:
            self._disk.unlink(self._directory / name)
        if older:
            self._disk.fsync_dir(self._directory)
        del self._snapshots[SNAPSHOTS_KEPT:]
        self._damaged = [other for other in self._damaged if other.name not in older]

    def _delete_history(self) -> None:
        """Delete the history files that no snapshot lists, counting one that is being received.

        Call this only after publishing a snapshot that is newer than all others in the directory, including damaged
        ones. A snapshot from the leader may be older than this node's own state, which then still needs history files
        that the leader's snapshot does not list.
        """
        listed = [stored.files for stored in self._snapshots]
        if self._receiving is not None and self._receiving.is_open:
            listed.append(self._receiving.files)
        self.history.delete_others({file for files in listed for file in files})


def _log_position(snapshot: SnapshotRef) -> tuple[LogIndex, Term]:
    return snapshot.index, snapshot.term
