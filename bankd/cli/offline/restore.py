"""`bankd restore`: begin a new cluster from a backup. It creates the data directory of one of its nodes.

Run on every node with that node's configuration, it gives all of them the same cluster: the cluster's id follows from
its name, its first members and the backup (storage/replica/start.py), and so do the snapshot's bytes.
So the nodes need not agree on it by a vote.

Unchanged: currencies, accounts, balances, holds, every recorded outcome, term, time, digest and the cluster version. So
a transfer that is sent again gets its recorded answer. Holds whose time has passed since are left to the first leader,
so that they expire in the log. New: the cluster's id, so nodes of the old cluster and of this one refuse each other;
and the members, which are those of `bootstrap`.

The log begins after the snapshot, with the term of its last entry and no vote: no node of this cluster has voted yet.
It also begins after all that the old cluster may have committed since the backup (`base_index_after`).

Limits: two clusters that are restored from one backup, with the same name and members, have the same id. Give the
second another name. The logs of both begin at the same index.
"""

import json
import os
import secrets
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import closing, suppress
from functools import partial
from itertools import chain
from pathlib import Path

import attrs

from bankd.base.config import Config
from bankd.base.terminal.output import show_outcome, tell
from bankd.base.terminal.parser import UsageError
from bankd.base.terminal.terminal import Progress
from bankd.base.text.times import rfc3339
from bankd.cli.offline.findings import holds_json
from bankd.core.raft.messages import Configuration
from bankd.errors import ConfigInvalid, Exit, FileUnusable
from bankd.storage.archive.extract import extracting
from bankd.storage.archive.location import open_catalog
from bankd.storage.archive.timelines import Target
from bankd.storage.files.damage import SnapshotDamaged
from bankd.storage.files.disk import Disk, OsDisk
from bankd.storage.files.file_names import HISTORY, IDS_SUFFIX, INDEX_SEGMENT
from bankd.storage.files.identity import Identity
from bankd.storage.install_data_dir import create_data_dir, require_unused
from bankd.storage.log.wal import Wal, WalOptions
from bankd.storage.peer_starts import PeerStarts
from bankd.storage.replica.account_totals import AccountTotals, add_up_accounts
from bankd.storage.replica.backup_history import BackupFile, BackupHistory
from bankd.storage.replica.files import open_read_only, open_snapshot, read_state
from bankd.storage.replica.history_reads import Readers
from bankd.storage.replica.start import begin_log_after, cluster_id_of, wal_options
from bankd.storage.snapshots.format import SnapshotHeader
from bankd.storage.snapshots.reader import SnapshotReader
from bankd.storage.snapshots.store import SnapshotStore
from bankd.types import INDEX_STEP, ClusterId, DirectoryId, LogIndex, NodeId, Start
from bankd.wire.entries import encode_configuration
from bankd.wire.snapshots.rows import with_index


@attrs.frozen
class Restored:
    """The new data directory and its state."""

    identity: Identity
    header: SnapshotHeader
    backup_cluster_id: ClusterId
    accounts: int
    transfers: int
    totals: AccountTotals


def run(file: Path, config: Config, *, as_table: bool) -> int:
    """Restore the backup `file`, print the result and the next step. Raises as `restore`, and FileUnusable."""
    restored = _restore_file(file, config)
    name = str(file)
    show_outcome(
        "\n".join(_as_text(restored, name, config)) if as_table else json.dumps(_as_json(restored, name, config))
    )
    return Exit.OK


def run_from_archive(archive: str, target: Target, config: Config, *, as_table: bool) -> int:
    """Restore one moment of a continuous backup, and print as `run` does. Raises as `extracting` and `restore`."""
    if len(config.cluster.bootstrap) > 1:
        raise UsageError(
            "all nodes of a cluster must be restored from the same bytes "
            "(run `bankctl backup extract ARCHIVE bank.snap` once, and restore that file on each node)"
        )
    if os.path.isdir(config.node.data_dir):  # The replay may take minutes.
        require_unused(OsDisk(), Path(config.node.data_dir))
    with (
        open_catalog(archive) as catalog,
        Progress(sys.stderr) as progress,
        extracting(catalog, target, progress.report) as extracted,
    ):
        restored = _restore_file(extracted.path, config)
    for warning in extracted.warnings:
        tell(f"warning: {warning}\n")
    if as_table:
        first, *rest = _as_text(restored, archive, config)
        show_outcome("\n".join([first, f"reached  {extracted}", *rest]))
    else:
        reached = extracted.reached
        moment = {
            "timeline": str(extracted.timeline),
            "reached_index": str(reached.index),
            "time": rfc3339(reached.time_ns),
        }
        show_outcome(json.dumps(_as_json(restored, archive, config) | moment))
    return Exit.OK


def _restore_file(file: Path, config: Config) -> Restored:
    try:
        with (
            closing(open_snapshot(file)) as backup,
            Progress(sys.stderr, backup.header.history_bytes, in_bytes=True) as progress,
        ):
            return restore(
                backup, config, OsDisk(), lambda: secrets.randbits(64), partial(progress.advance, doing="checked")
            )
    except SnapshotDamaged as damage:
        raise SnapshotDamaged(f"{damage} (nothing was made; restore from another backup)") from damage


def restore(
    backup: SnapshotReader,
    config: Config,
    disk: Disk,
    new_u64: Callable[[], int],
    watch: Callable[[int], object] = lambda size: None,
) -> Restored:
    """Verify the whole backup, then make the data directory that `config` names. Blocks.

    `watch` gets the size of each history file that was checked. After an interruption, call it again.

    Raises:
      ConfigInvalid: this node is not among the first members of the new cluster; nothing was made.
      SnapshotDamaged, DataDirForeign: the backup is damaged, or a newer program wrote it; nothing was made.
      DataDirLocked, DataDirUnusable: the directory is in use, not empty, or cannot be made.
      DiskFailed, DiskFull: nothing that starts was made.
    """
    if config.node.id not in config.cluster.bootstrap:
        problem = f"{config.node.id} is not in cluster.bootstrap, which names the members of the new cluster"
        raise ConfigInvalid([f"{problem} (write the same list into the file of each node, before you restore any)"])
    # Read all of it first: a damaged backup leaves no trace.
    state = read_state(backup)
    frozen = state.ledger.freeze()
    with closing(BackupHistory(backup)) as history:
        other_rows = history.check(frozen, watch)
    accounts, transfers = state.ledger.account_count, state.ledger.transfer_count - other_rows.total()
    identity = _identity(config, backup.ref.content_id, new_u64() or 1)  # 0 stands for "not known"
    bootstrap = config.cluster.bootstrap
    configuration = Configuration(voters=frozenset(bootstrap), version=state.configuration.version)
    members = encode_configuration(configuration, bootstrap)
    header = attrs.evolve(backup.header, cluster_id=identity.cluster_id, configuration=members)
    path, options = Path(config.node.data_dir), wal_options(config, new_u64)
    with closing(BackupHistory(backup)) as history:
        beside = backup.path.parent
        ids_from = beside, beside.parent / HISTORY  # the second one if the backup is a copy of a data directory
        create_with_state(disk, path, identity, header, backup.chunks(), options, history, ids_from)
    return Restored(identity, header, backup.header.cluster_id, accounts, transfers, add_up_accounts(frozen))


def _identity(config: Config, origin: bytes, directory_id: int) -> Identity:
    cluster = config.cluster
    cluster_id = cluster_id_of(cluster.name, list(cluster.bootstrap), origin)
    return Identity(cluster.name, cluster_id, config.node.id, DirectoryId(directory_id), origin)


def create_with_state(
    disk: Disk,
    path: Path,
    identity: Identity,
    header: SnapshotHeader,
    chunks: Iterable[bytes],
    options: WalOptions,
    history: Readers,
    ids_from: Iterable[Path],
    peers: Mapping[NodeId, Start] | None = None,
) -> None:
    """Make a data directory for a new cluster from the snapshot of an old one.

    Its log begins after the snapshot, and holds no vote.

    `history` has the files that the header lists. `ids_from` are directories that may have the id index of these files.
    Without an index, the first start takes some 20 s for 10 million transfers.

    Raises as `create_data_dir`, and SnapshotDamaged.
    """
    base_index = base_index_after(header.index)

    def fill(wal_dir: Path, snapshot_dir: Path) -> None:
        store = SnapshotStore.open(disk, snapshot_dir, header.cluster_id)
        for file in header.files:
            store.history.copy(file, history.reader(file))
        for segment in _segments_in(ids_from) if header.files else ():
            with suppress(FileUnusable, SnapshotDamaged), closing(open_read_only(segment)) as source:
                store.history.copy_segment(segment.name, BackupFile(segment, source))
        writer = store.begin(attrs.evolve(header, index=base_index))
        rows = iter(chunks)
        for chunk in chain([with_index(next(rows), base_index)], rows):
            writer.add(chunk)
        snapshot = writer.seal()
        disk.mkdir(wal_dir)
        Wal.create(disk, wal_dir, identity, options)
        wal, found = Wal.open(disk, wal_dir, identity, options)
        with closing(wal):
            begin_log_after(snapshot, wal, found)
        PeerStarts(disk, path).note(peers or {})

    create_data_dir(disk, path, identity, fill)


def _segments_in(directories: Iterable[Path]) -> list[Path]:
    """Return the segments of the id index that a node has made. A start uses those that fit its history files."""
    found = [path for directory in directories for path in sorted(directory.glob(f"*{IDS_SUFFIX}"))]
    return [path for path in found if INDEX_SEGMENT.fullmatch(path.name)]


def base_index_after(index: LogIndex) -> LogIndex:
    """Return where the log of a new cluster begins that has the state after this index of an old one.

    The old cluster may have committed more entries, which are lost. A client may have the position of a change there,
    or an index that it has seen. The entries of the new cluster come after all of these, so a watch that continues
    there misses none. The ledger is as if the indexes between were entries without commands. (In etcd,
    `--bump-revision` does this for watches.)
    """
    return LogIndex((index // INDEX_STEP + 1) * INDEX_STEP)


def _as_text(restored: Restored, file: str, config: Config) -> Iterator[str]:
    identity, header = restored.identity, restored.header
    members = sorted(config.cluster.bootstrap)
    others = [member for member in members if member != identity.node_id]
    first = f"run it on {', '.join(others)}, each with its own configuration, then " if others else ""
    yield f"{config.node.data_dir}: node {identity.node_id} of cluster {identity.cluster}, restored from {file}"
    yield f"cluster  {identity.cluster_id:016x}, a new one: nodes of cluster {restored.backup_cluster_id:016x} refuse it"  # noqa: E501
    yield f"members  {' '.join(members)}"
    yield f"ledger   {restored.accounts:,} accounts, {restored.transfers:,} transfers, as after index {header.index}"
    if restored.totals.holds:
        yield f"holds    {restored.totals.holds_text}. Those whose time has passed expire when the cluster starts"
    yield f"digest   {header.digest.hex()}"
    yield f"log      begins after index {base_index_after(header.index)}, so watches of the old cluster can continue where they were"  # noqa: E501
    embedded = "" if others else ", or open the folder with open_bank"
    yield f"next     {first}start each with `bankd serve CONFIG`{embedded}"


def _as_json(restored: Restored, file: str, config: Config) -> dict[str, object]:
    """The promise of `-o json`."""
    identity, header = restored.identity, restored.header
    return {
        "file": file,
        "data_dir": config.node.data_dir,
        "cluster": identity.cluster,
        "cluster_id": f"{identity.cluster_id:016x}",
        "node_id": identity.node_id,
        "members": dict(sorted(config.cluster.bootstrap.items())),
        "restored_from": identity.origin.hex(),
        "backup_cluster_id": f"{restored.backup_cluster_id:016x}",
        "index": str(header.index),
        "log_begins_after": str(base_index_after(header.index)),
        "term": str(header.term),
        "digest": header.digest.hex(),
        "accounts": str(restored.accounts),
        "transfers": str(restored.transfers),
        **holds_json(restored.totals),
    }
