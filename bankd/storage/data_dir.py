"""The data directory: who it belongs to, and that one process alone uses it.

    LOCK    held for the life of the process, see lock.py
    META    identity, see identity.py
    PEERS   the last start of each peer, see peer_starts.py
    REFILL  exists while the node may lack data that it acknowledged, see damaged_log.py
    wal/    the log, see segment.py, and a second copy of term and vote, see state_file.py
    snap/   snapshots, see snapshot_store.py; made by the store, so that a directory of before there were any has them too
    next/, former-<id>/   another data directory that will replace this one, or that this one replaced, see install_data_dir.py

Invariant: META is written last. A directory with META has had everything; one without it never voted, never
acknowledged, and is created again. A crash between the two is completed by the next start; but not if it was being restored
from a backup (install_data_dir.py), which has to be asked for again.

Limits: of missing parents, which are made too, only the last is synced.
"""

from collections.abc import Callable
from pathlib import Path

from bankd.errors import DataDirForeign, DataDirUnusable, DiskFailed, MustJoin
from bankd.storage.files.disk import Disk, DiskLock, OsDisk
from bankd.storage.files.file_names import META, META_RESTORING, SNAPSHOT_SUFFIXES, SNAPSHOTS, WAL
from bankd.storage.files.framed_file import replace_file
from bankd.storage.files.identity import Identity, encode_meta, restored_cluster_id
from bankd.storage.install_data_dir import finish_replacement, read_identity
from bankd.storage.log.wal import Wal, WalOptions
from bankd.types import ClusterId, DirectoryId, NodeId

__all__ = ["DataDir", "Identity"]


class DataDir:
    """An open data directory. Holds the lock until `close`, or until the process ends."""

    def __init__(self, path: Path, identity: Identity, lock: DiskLock, *, is_new: bool) -> None:
        self.path = path
        self.identity = identity
        self.is_new = is_new  # `open_or_create` made it
        self._lock = lock

    @classmethod
    def open_or_create(
        cls,
        path: Path | str,
        *,
        cluster: str,
        cluster_id: ClusterId | None,
        node_id: NodeId,
        new_directory_id: Callable[[], int],
        id_given: bool = False,
        disk: Disk | None = None,
        wal_options: WalOptions | None = None,
    ) -> "DataDir":
        """Lock the directory and check whose it is, or make it (mode 0700) with an empty log.

        `cluster_id` is that of a cluster of this name that began with nothing; if this one was restored from a
        backup, the one that is checked follows from it and from META. None: only META knows it.
        `new_directory_id` gives a random u64; it is called only when the directory is made. `id_given`: `cluster_id` is what a
        seed said, and holds from then on, whatever first members the configuration file names.

        Raises:
          DataDirLocked: another process has it; names its pid.
          DataDirForeign: it belongs to another node or cluster, or to a newer format; names whose it is.
          DataDirUnusable: it cannot be made, read or written, META is damaged, or missing although there are snapshots, or a restore was
            interrupted.
          LogDamaged: META is missing from a directory that holds a log.
          MustJoin: there is no META, and `cluster_id` is None.
        """
        path = Path(path)
        disk = disk or OsDisk()
        lock = disk.lock(path)
        try:
            finish_replacement(disk, path)
            identity = read_identity(disk, path)
            is_new = identity is None
            if identity is None:
                _require_not_restoring(disk, path)
                _require_no_remains(disk, path)
                if cluster_id is None:
                    raise MustJoin(
                        f"the data directory {path} is new: a seed must say which cluster it is to belong to"
                    )
                identity = Identity(cluster, cluster_id, node_id, DirectoryId(new_directory_id()), id_given=id_given)
                _create(disk, path, identity, wal_options or WalOptions())
            if cluster_id is None or identity.id_given:
                expected_id = identity.cluster_id
            else:
                expected_id = restored_cluster_id(cluster_id, identity.origin)
            _check_owner(path, identity, cluster, expected_id, node_id)
            # At every start: the process that made the directory may have been killed before this, and the names
            # that we read are then in memory only.
            disk.fsync_dir(path)
            disk.fsync_dir(path.parent)
        except DiskFailed as error:
            lock.close()
            raise DataDirUnusable(f"the data directory cannot be used: {error}") from error
        except BaseException:
            lock.close()
            raise
        return cls(path, identity, lock, is_new=is_new)

    @property
    def path_text(self) -> str:
        """The path for people. A folder's name may hold bytes that are not UTF-8; they are shown escaped."""
        return str(self.path).encode("utf-8", "backslashreplace").decode()

    @property
    def wal_dir(self) -> Path:
        return self.path / WAL

    @property
    def snapshot_dir(self) -> Path:
        return self.path / SNAPSHOTS

    def close(self) -> None:
        """Release the lock. Close the files in the directory first."""
        self._lock.close()


def _require_not_restoring(disk: Disk, path: Path) -> None:
    if META_RESTORING in disk.listdir(path):
        raise DataDirUnusable(
            f"a restore into the data directory {path} was interrupted: run the same `bankd restore` again"
        )


def _require_no_remains(disk: Disk, path: Path) -> None:
    """Refuse snapshots without META. `Wal.create` refuses a log without META."""
    if SNAPSHOTS in disk.listdir(path) and any(
        name.endswith(SNAPSHOT_SUFFIXES) for name in disk.listdir(path / SNAPSHOTS)
    ):
        raise DataDirUnusable(
            f"the data directory {path} holds snapshots, but no META: a part of it is missing (put back META and wal/, or move it "
            "away; `bankd restore` makes a new cluster of such a snapshot)"
        )


def _create(disk: Disk, path: Path, identity: Identity, options: WalOptions) -> None:
    """Make what is missing. The caller syncs the names."""
    disk.mkdir(path / WAL)
    Wal.create(disk, path / WAL, identity, options)
    disk.fsync_dir(path)  # META's name may not outlive that of the log
    replace_file(disk, path / META, encode_meta(identity))


def _check_owner(path: Path, found: Identity, cluster: str, cluster_id: ClusterId, node_id: NodeId) -> None:
    if (found.cluster, found.cluster_id, found.node_id) == (cluster, cluster_id, node_id):
        return
    to_correct = "node.data_dir, node.id or cluster.name"
    if (found.cluster, found.node_id) == (cluster, node_id):
        # The id also follows from the first members: an operator who adds one to the file gets this error.
        to_correct = "cluster.bootstrap, whose ids stay those of the first start"
    raise DataDirForeign(
        f"the data directory {path} belongs to node {found.node_id} of cluster {found.cluster} "
        f"({found.cluster_id:016x}), this is {node_id} of {cluster} ({cluster_id:016x}): "
        f"correct {to_correct}"
    )
