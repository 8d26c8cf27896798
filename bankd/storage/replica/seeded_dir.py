"""Make a data directory from a snapshot: for a restore, a recovery, or an instance that fetches its bank."""

from collections.abc import Callable, Iterable, Mapping
from contextlib import closing, suppress
from itertools import chain
from pathlib import Path

import attrs

from bankd.errors import FileUnusable
from bankd.storage.files.damage import SnapshotDamaged
from bankd.storage.files.disk import Disk
from bankd.storage.files.file_names import IDS_SUFFIX, INDEX_SEGMENT
from bankd.storage.files.identity import Identity
from bankd.storage.install_data_dir import create_data_dir
from bankd.storage.log.wal import Wal, WalOptions
from bankd.storage.peer_starts import PeerStarts
from bankd.storage.replica.backup_history import BackupFile
from bankd.storage.replica.files import open_read_only
from bankd.storage.replica.history_reads import Readers
from bankd.storage.replica.start import begin_log_after
from bankd.storage.snapshots.format import SnapshotHeader
from bankd.storage.snapshots.store import SnapshotStore
from bankd.types import LogIndex, NodeId, Start
from bankd.wire.snapshots.rows import with_index


def create_with_state(
    disk: Disk,
    path: Path,
    identity: Identity,
    header: SnapshotHeader,
    base_index: LogIndex,
    chunks: Iterable[bytes],
    options: WalOptions,
    history: Readers,
    ids_from: Iterable[Path],
    peers: Mapping[NodeId, Start] | None = None,
    before_usable: Callable[[LogIndex], None] = lambda base_index: None,
) -> None:
    """Make a data directory with the state of a snapshot. Its log begins after `base_index`, and holds no vote.

    `history` opens the history files that the header lists, which hold the oldest transfers. `ids_from` are directories
    that may have the id index of these files, which finds a transfer by its id. Without an index, the first start takes
    some 20 s for 10 million transfers. `peers` has the last known start of other nodes (storage/peer_starts.py).

    Raises as `create_data_dir`, and SnapshotDamaged.
    """

    def fill(wal_dir: Path, snapshot_dir: Path) -> None:
        store = SnapshotStore.open(disk, snapshot_dir, header.cluster_id)
        for file in header.files:
            store.history.copy(file, history.reader(file))
        # Copying the index is optional, because the first start rebuilds what is missing.
        for segment in _segments_in(ids_from) if header.files else ():
            with suppress(FileUnusable, SnapshotDamaged), closing(open_read_only(segment)) as source:
                store.history.copy_segment(segment.name, BackupFile(segment, source))
        writer = store.begin(attrs.evolve(header, index=base_index))
        # The first chunk also contains the log index, which must match the new header.
        remaining_chunks = iter(chunks)
        for chunk in chain([with_index(next(remaining_chunks), base_index)], remaining_chunks):
            writer.add(chunk)
        snapshot = writer.seal()
        disk.mkdir(wal_dir)
        Wal.create(disk, wal_dir, identity, options)
        wal, recovered = Wal.open(disk, wal_dir, identity, options)
        with closing(wal):
            begin_log_after(snapshot, wal, recovered)
        PeerStarts(disk, path).note(peers or {})
        before_usable(base_index)

    create_data_dir(disk, path, identity, fill)


def _segments_in(directories: Iterable[Path]) -> list[Path]:
    """Return the segments of the id index that a node has made. A start uses those that fit its history files."""
    found = [path for directory in directories for path in sorted(directory.glob(f"*{IDS_SUFFIX}"))]
    return [path for path in found if INDEX_SEGMENT.fullmatch(path.name)]
