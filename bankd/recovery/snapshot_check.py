"""Read a complete snapshot, and say what it holds and whether it is sound: bytes, rows, sums, header.

For a damaged snapshot, the result has the offset of the damage, and the header if the header is intact.

`bankd verify` and `bankd inspect` use this module. A "start" here is the startup of a node with the checked directory.
"""

import weakref
from collections.abc import Sequence
from contextlib import ExitStack, closing, suppress
from itertools import zip_longest
from pathlib import Path

import attrs

from bankd.base.system.temporary import temporary_folder
from bankd.core.ledger.core import Ledger
from bankd.core.ledger.frozen import FrozenState
from bankd.core.ledger.spilled import RowKind
from bankd.core.ledger.state.blocks import ROWS_MAX, Block
from bankd.core.raft.messages import Configuration
from bankd.core.versions import CLUSTER_VERSION_FIRST
from bankd.recovery.findings import Finding
from bankd.recovery.rows import describe_configuration
from bankd.storage.files.damage import SnapshotDamaged
from bankd.storage.files.disk import OsDisk
from bankd.storage.files.file_names import HISTORY, IDS_SUFFIX
from bankd.storage.history.format import file_name as history_name
from bankd.storage.history.reader import HistoryReader
from bankd.storage.history.store import HistoryStore
from bankd.storage.replica.backup_history import BackupHistory
from bankd.storage.replica.files import Content, blocks_in, open_snapshot, read_state
from bankd.storage.replica.files import verify as verify_file
from bankd.storage.replica.history_reads import HistoryFiles
from bankd.storage.replica.indexing import Indexer
from bankd.storage.replica.jobs import run_steps
from bankd.storage.snapshots.format import SnapshotHeader, file_name, log_position_in
from bankd.types import ClusterId, LogIndex, Term
from bankd.wire.entries import decode_configuration


@attrs.frozen
class SnapshotCheck:
    """The result of checking one snapshot.

    `file` is its name in messages. A snapshot without damage has a header and, unless it lacks history, content.
    """

    path: Path
    file: str
    size: int
    header: SnapshotHeader | None
    content: Content | None
    damage: Finding | None
    is_foreign: bool = False  # the snapshot belongs to another cluster
    lacks_history: bool = False  # a history file is missing or damaged, but a node would still start from the snapshot

    @property
    def index(self) -> LogIndex:
        return LogIndex(0) if self.header is None else self.header.index

    @property
    def term(self) -> Term:
        return Term(0) if self.header is None else self.header.term

    @property
    def history_files(self) -> frozenset[str]:
        """The history files that it lists, by their names in messages."""
        files = () if self.header is None else self.header.files
        return frozenset(f"{HISTORY}/{history_name(file)}" for file in files)

    def load(self) -> tuple[Ledger, HistoryFiles]:
        """Reread the snapshot into a ledger. Raises SnapshotDamaged if its bytes have changed since the check."""
        # The ledger needs the ids of all spilled rows, and a damaged history file cannot supply them. In that case,
        # reuse the id index that the node has built in the history folder of its data directory.
        ids_directory = self.path.parent.parent / HISTORY if self.lacks_history else None
        reader = open_snapshot(self.path)
        history = BackupHistory(reader)
        files = reader.header.files
        # A single-file backup contains its history, so the file stays open while the history is in use.
        weakref.finalize(history, reader.close)
        # The ledger finds spilled rows through an index of their ids, so build that first.
        spilled = run_steps(Indexer(_temporary_store(ids_directory), history).add(files)) if files else None
        return read_state(reader, spilled=spilled).ledger, HistoryFiles(history, files)


def _temporary_store(ids_directory: Path | None) -> HistoryStore:
    """Return a store for the id index, in a temporary folder that is deleted when the store is garbage collected.

    The folder starts with symlinks to the index segments in `ids_directory`. It is needed because the checked directory
    must not be modified, and an index in memory would take 15 bytes for each transfer.
    """
    with ExitStack() as stack:
        folder = stack.enter_context(temporary_folder("ids")) / HISTORY
        folder.mkdir()
        if ids_directory is not None:
            for segment in ids_directory.absolute().glob(f"*{IDS_SUFFIX}"):
                (folder / segment.name).symlink_to(segment)
        store = HistoryStore(OsDisk(), folder)
        weakref.finalize(store, stack.pop_all().close)
    return store


def check_snapshot(path: Path, file: str) -> SnapshotCheck:
    """Read a snapshot of any cluster, under any name.

    Raises:
      FileUnusable: there is no such file, or permission to read it is missing.
      DataDirForeign: a newer release wrote it.
    """
    verified = verify_file(path)
    damage = None
    if verified.damage is not None:
        damage = Finding(file, verified.damage.offset, f"expected {verified.damage.expected}")
    return SnapshotCheck(path, file, verified.size_bytes, verified.header, verified.content, damage)


def check_own_snapshot(path: Path, file: str, cluster_id: ClusterId | None) -> SnapshotCheck:
    """Run `check_snapshot`, and also check the file name and the cluster id, as a data directory requires."""
    snapshot = check_snapshot(path, file)
    log_position = log_position_in(path.name)
    header = snapshot.header
    if header is None:
        return snapshot
    # A starting node first checks the cluster id of every file that is named like a snapshot.
    is_foreign = log_position is not None and cluster_id not in (None, header.cluster_id)
    expected = None
    if log_position != (snapshot.index, snapshot.term):
        expected = f"snapshot {path.name}, not {file_name(snapshot.index, snapshot.term)} under another name"
    elif is_foreign:
        expected = f"a snapshot of cluster {cluster_id:016x}, not of {header.cluster_id:016x}"
    wrong = None if expected is None else Finding(file, 0, f"expected {expected}")
    return attrs.evolve(snapshot, damage=snapshot.damage or wrong, is_foreign=is_foreign)


def as_start_uses_it(snapshot: SnapshotCheck) -> SnapshotCheck:
    """Reassess a snapshot that lists a damaged history file, as a starting node would.

    A starting node needs only the ids of that file, which its id index may still have. So if the snapshot has the right
    name and cluster, and still loads, return it without damage and with `lacks_history` set. Otherwise return it as is.
    """
    if not snapshot.is_foreign and log_position_in(snapshot.path.name) == (snapshot.index, snapshot.term):
        usable = attrs.evolve(snapshot, damage=None, lacks_history=True)
        with suppress(SnapshotDamaged):
            usable.load()
            return usable
    return snapshot


def newest_sound(snapshots: Sequence[SnapshotCheck]) -> SnapshotCheck | None:
    """Return the newest undamaged snapshot. `snapshots` is sorted with the newest last."""
    return next((snapshot for snapshot in reversed(snapshots) if snapshot.damage is None), None)


def difference(snapshot: SnapshotCheck, ledger: Ledger, configuration: bytes | None, commands_bytes: int) -> str | None:
    """Compare a snapshot with the result of replaying the log: the ledger, the members, and the size of all commands.

    Return None if they agree, and otherwise a description of what was expected.

    `configuration` is the body of the CONFIG entry. The members' addresses are not compared, because a node may have
    learned newer ones. Nor is the cluster version, because a snapshot of version 1 leaves it out.

    Raises SnapshotDamaged: the file has changed since it was checked.
    """
    assert snapshot.header is not None, f"{snapshot.file} is compared, and it is damaged"
    if snapshot.header.digest != ledger.digest:
        return f"digest {ledger.digest.hex()} from replaying the log, not {snapshot.header.digest.hex()}"
    if snapshot.header.commands_bytes != commands_bytes:
        return f"{commands_bytes} bytes of commands in the log up to there, not {snapshot.header.commands_bytes}"
    if configuration is not None and _members(snapshot.header.configuration) != _members(configuration):
        members, _ = describe_configuration(configuration)
        stored_members, _ = describe_configuration(snapshot.header.configuration)
        return f"the configuration that the log has there, {members}, not {stored_members}"
    state = ledger.freeze()
    with closing(open_snapshot(snapshot.path)) as reader, closing(BackupHistory(reader)) as history:
        spilled = history.spilled()
        for replayed, stored in zip_longest(state.blocks(spilled), blocks_in(reader)):
            if replayed != stored:
                return f"the same rows as after replaying the log: {_kind(replayed)} that differ from {_kind(stored)} in the file"  # noqa: E501
        for file in reader.header.files:
            has_same = _has_same_transfers if file.kind is RowKind.TRANSFERS else _has_same_requests
            if not has_same(history.reader(file), state):
                return f"the same {file.kind.value} in history file {file.number} as after replaying the log"
    return None


def _has_same_transfers(reader: HistoryReader, state: FrozenState) -> bool:
    """Return whether a history file matches the replayed rows."""
    if reader.first_row < state.first_row:  # The replayed ledger lacks these rows in memory, so skip the comparison.
        return True
    for block in reader.blocks():
        begin, end = block.first_row, block.first_row + len(block)
        if (block.entries(), block.rows()) != (state.entry_rows(begin, end), state.transfer_rows(begin, end)):
            return False
    return True


def _has_same_requests(reader: HistoryReader, state: FrozenState) -> bool:
    """Do as `_has_same_transfers` does, for a file with the recorded requests to open accounts."""
    blocks = map(reader.requests_block, range(reader.first_row, reader.end_row, ROWS_MAX))
    return reader.first_row < state.first_request or all(
        block.rows() == state.request_rows(block.first_row, block.first_row + len(block)) for block in blocks
    )


def _members(configuration: bytes) -> Configuration:
    return attrs.evolve(decode_configuration(configuration)[0], version=CLUSTER_VERSION_FIRST)


def _kind(block: Block | None) -> str:
    return "none" if block is None else type(block).__name__
