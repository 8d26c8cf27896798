"""Make a bank with a long history: its backup (`write_backup`), and nodes that have it (`restore`).

This uses no ledger, and takes a fifth of the time of sending the transfers.

The files are written by the code of a node, and `bankd restore` checks them as any other backup.
"""

import os
import shutil
import subprocess
import sys
import time
import uuid
from array import array
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import attrs
import numpy as np

from bankd.core.ledger.commands import CreateAccount
from bankd.core.ledger.core import Ledger
from bankd.core.ledger.spilled import FILE_ROWS, HistoryFile, RowKind
from bankd.core.ledger.state.blocks import ROWS_MAX, AccountRows, Block, EntryRows, StateHead, TransferRows
from bankd.core.raft.messages import Configuration
from bankd.core.versions import CLUSTER_VERSION_NEWEST
from bankd.local import LocalCluster
from bankd.storage.files.disk import OsDisk
from bankd.storage.history.account_table import AccountColumns, Balances
from bankd.storage.history.columns import Ids, Numbers, Texts
from bankd.storage.history.format import fits_format_1
from bankd.storage.history.id_table import TableBuilder
from bankd.storage.history.writer import HistoryWriter
from bankd.storage.replica.indexing import Indexer
from bankd.storage.replica.jobs import run_steps
from bankd.storage.replica.reference_indexing import ReferenceIndexer
from bankd.storage.snapshots.format import SnapshotHeader
from bankd.storage.snapshots.store import SnapshotStore
from bankd.types import ClusterId, Term, TransferStatus
from bankd.wire.entries import encode_configuration
from bankd.wire.snapshots.rows import encode_block
from bench.harness import workloads

CLUSTER: Final = ClusterId(1)
ENTRY_NS: Final = 10_000_000  # between two log entries, each with one block of transfers


@attrs.frozen
class History:
    """What is generated: the transfers of `workloads.request`, with random UUIDs, all of them in history files."""

    transfers_min: int  # The last file is filled.
    accounts: int = 100_000  # An even number. They are opened before the first transfer.
    file_rows: int = FILE_ROWS
    end_ns: int = attrs.field(factory=time.time_ns)  # All transfers are older.

    @property
    def files(self) -> int:
        return -(-self.transfers_min // self.file_rows)

    @property
    def transfers(self) -> int:
        return self.files * self.file_rows

    def time_ns(self, row: int) -> int:
        """Return when a transfer was recorded. Row -1 gives the time at which the accounts were opened."""
        entries = self.transfers // ROWS_MAX
        return self.end_ns - (entries - row // ROWS_MAX) * ENTRY_NS


def restore(history: History, cluster: LocalCluster) -> None:
    """Give the history to all nodes of a cluster that has not started yet."""
    folder = cluster.directory / "backup"
    folder.mkdir()
    command = [sys.executable, "-m", "bankd", "restore", write_backup(folder, history)]
    runs = [subprocess.Popen([*command, node.config_path], stdout=sys.stderr) for node in cluster.nodes.values()]
    if {run.wait() for run in runs} != {0}:
        raise RuntimeError("the generated backup was not restored")
    shutil.rmtree(folder)


def write_backup(directory: Path, history: History) -> Path:
    """Return the snapshot of the bank. Its history files lie beside it, as in a data directory."""
    ledger, accounts, file_rows = Ledger(), history.accounts, history.file_rows
    openings = [CreateAccount(workloads.account(one), workloads.OPENING, str(uuid.uuid4())) for one in range(accounts)]
    ledger.apply(1, history.time_ns(-1), openings)
    store = SnapshotStore.open(OsDisk(), directory / "snap", CLUSTER)
    indexer, written = Indexer(store.history), list[HistoryFile]()
    balances = np.array([0, *[workloads.OPENING] * accounts], np.int64)
    format_ = 1 if fits_format_1(_transfers(0, history)) else 2
    for number in range(history.files):
        rows = range(number * file_rows, (number + 1) * file_rows)
        writer = HistoryWriter(store.history, RowKind.TRANSFERS, rows.start, file_rows, format_)
        columns, ids = AccountColumns(), TableBuilder(rows.start)
        for row in rows[::ROWS_MAX]:
            entry, block = _entry(row, history), _transfers(row, history)
            writer.encode(entry, block)
            columns.add(block)
            ids.add(block.ids, block)
        for page in columns.table(rows.start, balances).pages:
            writer.add_page(page)
        written.append(writer.seal(number))
        run_steps(indexer.add(written, collected={written[-1]: ids}))
        if len(written) % 32 == 0:
            print(f"{len(written)} of {history.files} history files", file=sys.stderr)
    while run_steps(indexer.compact(written)):
        pass
    run_steps(ReferenceIndexer(store.history).update(written))
    members = encode_configuration(Configuration(frozenset({"n1"}), version=CLUSTER_VERSION_NEWEST), {"n1": "n1:1"})
    place = entry.indexes[0], Term(1), entry.times[0], 0, ledger.digest
    snapshot = store.begin(SnapshotHeader(CLUSTER, *place, members, CLUSTER_VERSION_NEWEST, tuple(written)))
    for block in _state(ledger, balances, entry, rows.stop):
        snapshot.add(encode_block(block))
    snapshot.seal()
    return next((directory / "snap").iterdir())


def _entry(row: int, history: History) -> EntryRows:
    return EntryRows(array("Q", [row]), array("Q", [2 + row // ROWS_MAX]), array("Q", [history.time_ns(row)]))


def _transfers(first_row: int, history: History) -> TransferRows:
    rows = np.arange(first_row, first_row + ROWS_MAX)
    sources, targets = workloads.pair(rows, history.accounts)
    no_numbers, uuids = Numbers(0, 0, None), bytearray(os.urandom(16 * ROWS_MAX))
    uuids[6::16] = b"\x40" * ROWS_MAX  # version 4
    return TransferRows(
        ids=Ids(no_numbers, Texts(no_numbers, b""), bytes(uuids)).values(),
        sources=array("I", (sources + 1).astype(np.uint32).tobytes()),
        targets=array("I", (targets + 1).astype(np.uint32).tobytes()),
        amounts=array("q", [1] * ROWS_MAX),
        statuses=bytes([TransferStatus.COMMITTED_OK]) * ROWS_MAX,
        available=array("q"),
        unknown_pairs=[],
        optional={},
    )


def _state(opened: Ledger, balances: Balances, last: EntryRows, transfers: int) -> Iterator[Block]:
    """The blocks of a ledger that has only opened its accounts, as they are after all transfers."""
    number = 1
    for block in opened.freeze().blocks():
        if isinstance(block, StateHead):
            moment = {"applied_index": last.indexes[0], "last_time_ns": last.times[0]}
            yield attrs.evolve(block, **moment, entries=1, transfers=transfers)
        elif isinstance(block, AccountRows):
            yield attrs.evolve(block, balances=balances[number : number + len(block.ids)].tolist())
            number += len(block.ids)
        else:
            yield block
    yield last
