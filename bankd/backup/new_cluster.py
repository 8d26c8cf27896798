"""Begin a new cluster from a backup: create the data directory of one of its nodes.

The restore runs separately on each node, and all nodes arrive at the same cluster: the cluster's id follows from
its name, its first members and the backup (storage/replica/start.py), and so do the snapshot's bytes.
So the nodes need not agree on it by a vote.

The restore preserves currencies, accounts, balances, holds, every recorded outcome, term, time, digest and the cluster
version. So a transfer that is sent again gets its recorded answer. Overdue holds are expired by the first leader,
through the log. The cluster id is new, so nodes of the old and the new cluster refuse each other. The members are those
of `bootstrap`.

The log begins after the snapshot, with the term of its last entry and no vote: no node of this cluster has voted yet.
It also begins after all that the old cluster may have committed since the backup (`base_index_after`).

Limits: two clusters that are restored from one backup, with the same name and members, have the same id. Give the
second another name. The logs of both begin at the same index.
"""

import secrets
import time
from collections.abc import Callable
from contextlib import closing
from functools import partial
from pathlib import Path

import attrs

from bankd.base.config import Config
from bankd.core.ledger.frozen import FrozenState
from bankd.core.raft.messages import Configuration
from bankd.errors import ConfigInvalid
from bankd.storage.archive import objects
from bankd.storage.archive.fetching import in_mebibytes
from bankd.storage.files.damage import SnapshotDamaged
from bankd.storage.files.disk import Disk, OsDisk
from bankd.storage.files.file_names import HISTORY, RESTORE_TIME
from bankd.storage.files.framed_file import replace_file
from bankd.storage.files.identity import Identity
from bankd.storage.files.shipper_files import has_archive, note_archive
from bankd.storage.replica.account_totals import AccountTotals, add_up_accounts
from bankd.storage.replica.backup_history import BackupHistory
from bankd.storage.replica.files import open_snapshot, read_state
from bankd.storage.replica.seeded_dir import create_with_state
from bankd.storage.replica.start import cluster_id_of, wal_options
from bankd.storage.snapshots.format import SnapshotHeader
from bankd.storage.snapshots.reader import SnapshotReader
from bankd.types import INDEX_STEP, ClusterId, DirectoryId, LogIndex, Report, no_report
from bankd.wire.entries import encode_configuration

Check = Callable[[SnapshotReader, FrozenState], None]  # gets a verified backup and its state, and raises to refuse it


def no_check(backup: SnapshotReader, state: FrozenState) -> None:
    """Accept any backup."""


@attrs.frozen
class NewNode:
    """The new data directory and its state."""

    identity: Identity
    header: SnapshotHeader
    backup_cluster_id: ClusterId  # the id of the old cluster, which wrote the backup
    accounts: int
    transfers: int
    totals: AccountTotals


def restore_file(
    file: Path,
    config: Config,
    report: Report = no_report,
    before_usable: Callable[[LogIndex], None] = lambda base_index: None,
    check: Check = no_check,
) -> NewNode:
    """Restore the backup in a file. Raises as `restore` does, and FileUnusable."""

    # This is recorded as the time of the restore. A later `bankctl backup keep` overrules the restore.
    began_ns = time.time_ns()
    folder = Path(config.node.data_dir)

    def write_notes(base_index: LogIndex) -> None:
        """Record in the new directory which state was restored and when, for the continuous backup."""
        restored = objects.Point(base_index, backup.header.digest, backup.header.time_ns, seen_ns=began_ns)
        replace_file(OsDisk(), folder / RESTORE_TIME, objects.encode(restored))
        before_usable(base_index)
        # A single node waits for the archive that it names. Its first shipper must not begin that one again.
        if config.cluster.backed_up and len(config.cluster.bootstrap) == 1 and not has_archive(folder):
            note_archive(folder, config.cluster.backed_up)

    try:
        with closing(open_snapshot(file)) as backup:
            watch = partial(in_mebibytes(report, "MiB checked"), total_bytes=backup.header.history_bytes)
            return restore(backup, config, OsDisk(), lambda: secrets.randbits(64), watch, write_notes, check)
    except SnapshotDamaged as damage:
        raise SnapshotDamaged(f"{damage} (nothing was made; restore from another backup)") from damage


def restore(
    backup: SnapshotReader,
    config: Config,
    disk: Disk,
    new_u64: Callable[[], int],
    watch: Callable[[int], object] = lambda size: None,
    before_usable: Callable[[LogIndex], None] = lambda base_index: None,
    check: Check = no_check,
) -> NewNode:
    """Verify the whole backup, then make the data directory that `config` names. Blocks.

    `watch` gets the size of each history file that was checked. `before_usable` gets the index at which the new log
    begins, and may add files to the directory: no node can start there until `before_usable` has returned. `new_u64`
    returns random numbers. `check` gets the verified backup, and may raise to refuse it before anything is made. After
    an interruption, call this function again.

    Raises:
      ConfigInvalid: this node is not among the first members of the new cluster; nothing was made.
      SnapshotDamaged, DataDirForeign: the backup is damaged, or a newer release wrote it; nothing was made.
      DataDirLocked, DataDirUnusable: the directory is in use, not empty, or cannot be made.
      DiskFailed, DiskFull: the directory is incomplete, and no node can start from it.
    """
    if config.node.id not in config.cluster.bootstrap:
        problem = f"{config.node.id} is not in cluster.bootstrap, which names the members of the new cluster"
        raise ConfigInvalid([f"{problem} (write the same list into the file of each node, before you restore any)"])
    # Read all of it first: a damaged backup leaves no trace.
    state = read_state(backup)
    frozen = state.ledger.freeze()
    with closing(BackupHistory(backup)) as history:
        other_rows = history.check(frozen, watch)  # counts the rows that are not payments, such as holds
    check(backup, frozen)
    accounts = state.ledger.account_count
    transfers = state.ledger.transfer_count - other_rows.total()
    directory_id = new_u64() or 1  # 0 would mean "not known".
    identity = _identity(config, backup.ref.content_id, directory_id)
    bootstrap = config.cluster.bootstrap
    configuration = Configuration(voters=frozenset(bootstrap), version=state.configuration.version)
    members = encode_configuration(configuration, bootstrap)
    header = attrs.evolve(backup.header, cluster_id=identity.cluster_id, configuration=members)
    path = Path(config.node.data_dir)
    options = wal_options(config, new_u64)
    with closing(BackupHistory(backup)) as history:
        backup_folder = backup.path.parent
        # The id index is beside the backup, or in ../hist if the backup is part of a copied data directory.
        ids_from = backup_folder, backup_folder.parent / HISTORY
        index, chunks = base_index_after(header.index), backup.chunks()
        create_with_state(
            disk, path, identity, header, index, chunks, options, history, ids_from, before_usable=before_usable
        )
    return NewNode(identity, header, backup.header.cluster_id, accounts, transfers, add_up_accounts(frozen))


def _identity(config: Config, origin: bytes, directory_id: int) -> Identity:
    cluster = config.cluster
    cluster_id = cluster_id_of(cluster.name, list(cluster.bootstrap), origin)
    return Identity(cluster.name, cluster_id, config.node.id, DirectoryId(directory_id), origin)


def base_index_after(index: LogIndex) -> LogIndex:
    """Return the log index at which a new cluster begins, if it is restored from an old cluster's state at `index`.

    The old cluster may have committed more entries, which are lost. Clients may still hold positions or indexes of
    these entries. The new log skips past all of them, so a watch that resumes from such a position misses no new entry.
    The ledger is as if the indexes between were entries without commands. (In etcd, `--bump-revision` does this for
    watches.)
    """
    return LogIndex((index // INDEX_STEP + 1) * INDEX_STEP)
