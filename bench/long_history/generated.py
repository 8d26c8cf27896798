"""Make the backup of a bank with a long history.

This uses no ledger, and takes a fifth of the time of sending the transfers.

The files are written by the code of a node, and `bankd restore` checks them as any other backup.
"""

import os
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
from bankd.core.ledger.filed import FILE_ROWS, HistoryFile, RowKind
from bankd.core.ledger.state.blocks import ROWS_MAX, AccountRows, Block, EntryRows, StateHead, TransferRows
from bankd.core.raft.messages import Configuration
from bankd.core.versions import CLUSTER_VERSION_NEWEST
from bankd.snapshot.indexing import Indexer
from bankd.snapshot.jobs import run_blocking
from bankd.storage.files.disk import OsDisk
from bankd.storage.history.account_table import AccountColumns, Balances
from bankd.storage.history.columns import Ids, Numbers, Texts
from bankd.storage.history.id_table import TableBuilder
from bankd.storage.history.writer import HistoryWriter
from bankd.storage.snapshots.format import SnapshotHeader
from bankd.storage.snapshots.store import SnapshotStore
from bankd.types import ClusterId, Term, TransferStatus
from bankd.wire.entries import encode_configuration
from bankd.wire.snapshot_rows import encode_block
from bench import workloads

CLUSTER: Final = ClusterId(1)
ENTRY_NS: Final = 10_000_000  # between two log entries, each with one block of transfers


def write_backup(directory: Path, files: int, accounts: int, file_rows: int = FILE_ROWS) -> Path:
    """Return the snapshot of a bank with so many history files. They lie beside it, as in a data directory."""
    ledger, began_ns = Ledger(), time.time_ns() - (files * file_rows // ROWS_MAX + 2) * ENTRY_NS
    openings = [CreateAccount(workloads.account(one), workloads.OPENING, str(uuid.uuid4())) for one in range(accounts)]
    ledger.apply(1, began_ns, openings)
    store = SnapshotStore.open(OsDisk(), directory / "snap", CLUSTER)
    indexer, written = Indexer(store.history), list[HistoryFile]()
    balances = np.array([0, *[workloads.OPENING] * accounts], np.int64)
    for number in range(files):
        rows = range(number * file_rows, (number + 1) * file_rows)
        writer = HistoryWriter(store.history, RowKind.TRANSFERS, rows.start, file_rows)
        columns, ids = AccountColumns(), TableBuilder(rows.start)
        for row in rows[::ROWS_MAX]:
            entry, block = _entry(row, began_ns), _transfers(row, accounts)
            writer.encode(entry, block)
            columns.add(block)
            ids.add(block.ids)
        for page in columns.table(rows.start, balances).pages:
            writer.add_page(page)
        written.append(writer.seal(number))
        run_blocking(indexer.add(written, collected={written[-1]: ids}))
        if len(written) % 32 == 0:
            print(f"{len(written)} of {files} history files", file=sys.stderr)
    while run_blocking(indexer.tidy(written)):
        pass
    members = encode_configuration(Configuration(frozenset({"n1"}), version=CLUSTER_VERSION_NEWEST), {"n1": "n1:1"})
    place = entry.indexes[0], Term(1), entry.times[0], 0, ledger.digest
    snapshot = store.begin(SnapshotHeader(CLUSTER, *place, members, CLUSTER_VERSION_NEWEST, tuple(written)))
    for block in _state(ledger, balances, entry, rows.stop):
        snapshot.add(encode_block(block))
    snapshot.seal()
    return next((directory / "snap").iterdir())


def _entry(row: int, began_ns: int) -> EntryRows:
    number = row // ROWS_MAX + 1
    return EntryRows(array("Q", [row]), array("Q", [1 + number]), array("Q", [began_ns + number * ENTRY_NS]))


def _transfers(first_row: int, accounts: int) -> TransferRows:
    """Those of `workloads.request`, with random UUIDs."""
    sources, targets = workloads.pair(np.arange(first_row, first_row + ROWS_MAX), accounts)
    no_numbers, uuids = Numbers(0, 0, None), bytearray(os.urandom(16 * ROWS_MAX))
    uuids[6::16] = b"\x40" * ROWS_MAX  # version 4
    return TransferRows(
        ids=Ids(no_numbers, Texts(no_numbers, b""), bytes(uuids)).values(),
        sources=array("I", (sources + 1).astype(np.uint32).tobytes()),
        targets=array("I", (targets + 1).astype(np.uint32).tobytes()),
        amounts=array("q", [1]) * ROWS_MAX,
        statuses=bytes([TransferStatus.COMMITTED_OK]) * ROWS_MAX,
        available=array("q"),
        unknown_pairs=[],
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
