"""Move the oldest transfers and requests from memory into history files before a snapshot is taken.

Transfers and requests to open an account are the two *kinds* of rows here, and each kind has its own files. Most
functions here are background jobs (jobs.py): `io_step` runs a blocking call, and `yield None` lets other tasks run.

`restore_newest` is the counterpart at startup: it restores a snapshot together with the index of its history files.

All nodes write the same files: file `k` of a kind has its rows `k * file_rows` to `(k + 1) * file_rows - 1`, and no
snapshot lists it before it is full. A crash leaves files that no snapshot lists yet. The next snapshot needs the same
ones, and writes them again.

Each blocking step runs in a thread. It waits for one or two passes of a busy event loop, and for the GIL after every
system call. So these steps are few and large.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing
from functools import partial
from typing import Final

from bankd.core.ledger.frozen import FrozenState
from bankd.core.ledger.spilled import HistoryFile, RowKind, Spilled, of_kind
from bankd.core.ledger.state.blocks import ROWS_MAX
from bankd.core.raft.messages import SnapshotRef
from bankd.core.versions import CLUSTER_VERSION_NEWEST
from bankd.errors import DiskFailed
from bankd.storage.files.damage import SnapshotDamaged
from bankd.storage.history.account_table import AccountColumns, AccountTable, Balances
from bankd.storage.history.id_index import ROWS_END
from bankd.storage.history.id_table import TableBuilder
from bankd.storage.history.store import HistoryStore
from bankd.storage.history.writer import HistoryWriter
from bankd.storage.replica.indexing import Indexer
from bankd.storage.replica.jobs import Work, io_step, run_steps
from bankd.storage.replica.restore import Restored, State, restore
from bankd.storage.snapshots.format import HISTORY_FILES_MAX, spilled_kinds
from bankd.storage.snapshots.reader import SnapshotReader
from bankd.storage.snapshots.store import SnapshotStore
from bankd.types import Report, no_report
from bankd.values import late_numpy as np

PAGES_STEP: Final = 8  # pages of the account table that are encoded in one step of a millisecond
WRITTEN_BYTES_STEP: Final = 4 << 20  # Encoded blocks wait in memory until they have this size.

Written = tuple[HistoryFile, TableBuilder]  # a new file, and its ids


def extend_history(
    store: HistoryStore,
    indexer: Indexer,
    state: FrozenState,
    file_rows: int,
    report: Report = no_report,
    version: int = CLUSTER_VERSION_NEWEST,
) -> Work[Spilled | None]:
    """Write every history file that the rows in memory can fill. Return the state's new `Spilled`, if it has files.

    `file_rows` is the number of rows in a file of transfers, and `version` is the cluster version.

    Raises:
      SnapshotDamaged, HistoryUnreadable: an earlier file is needed, and cannot be read.
      DiskFull: there is no room. What was written stays.
    """
    spilled = state.spilled
    old_files = () if spilled is None else spilled.files
    files = {kind: of_kind(old_files, kind) for kind in RowKind}
    # For each kind, a range with the first row of each file to write. Its step is the number of rows in a file.
    due = {
        kind: _due_file_starts(state, kind, len(files[kind]), kind.file_rows(file_rows))
        for kind in spilled_kinds(version)
    }
    total = sum(len(file_starts) * file_starts.step for file_starts in due.values())
    # If several files are due, as after an upgrade, first check that all of them fit on the disk. Writing only some
    # would use up the space that client writes need.
    if total > file_rows:
        yield from io_step(lambda: store.require_room(total, old_files))
    done = 0
    for kind, file_starts in due.items():
        write: Callable[[range], Work[Written]] = partial(_write_requests, store, state)
        if kind is RowKind.TRANSFERS and file_starts:
            write = partial(_write_transfers, store, state, np.array(state.first_balances(), np.int64))
            yield None  # Let other tasks run after the balances were copied.
        for first in file_starts:
            file, ids = yield from write(range(first, first + file_starts.step))
            files[kind] += (file,)
            all_files = [one for of_one_kind in files.values() for one in of_one_kind]
            # `collected` hands over the new file's ids, so that the indexer need not read them back.
            spilled = yield from indexer.add(all_files, collected={file: ids})
            done += file_starts.step
            report("rows written to history files", done, total)
    return spilled


def _due_file_starts(state: FrozenState, kind: RowKind, files_written: int, file_rows: int) -> range:
    """Return the first row of each further file that the rows in memory can fill."""
    if kind is RowKind.TRANSFERS:
        first, end = state.first_row, state.head.transfers
    else:
        first, end = state.first_request, state.head.requests
    # Stop at the last full file. The id index and the snapshot header also limit how many rows can be spilled.
    last_start = min(end, ROWS_END, HISTORY_FILES_MAX * file_rows) - file_rows
    due = range(files_written * file_rows, last_start + 1, file_rows)
    assert not due or due.start == first, f"history files end with row {due.start}, and memory begins with {first}"
    return due


def _write_transfers(store: HistoryStore, state: FrozenState, balances: Balances, rows: range) -> Work[Written]:
    """Write one history file. `balances` are those before the first row, and are updated to those after the last.

    The first pass over the rows collects their ids, and builds the table that lists the rows of each account. The
    second pass encodes them. One pass is not enough, because a file begins with its format, which depends on all rows.
    """
    columns = AccountColumns()
    ids = TableBuilder(rows.start)
    for begin, end in _blocks(rows):
        block = state.transfer_rows(begin, end)
        columns.add(block)
        ids.add(block.ids, block)
        yield None
    table = yield from io_step(partial(columns.table, rows.start, balances))
    del columns  # they are as large as the table
    encode = partial(_encode_transfers, state, rows, table)
    file = yield from _write_file(store, RowKind.TRANSFERS, rows, table.format, encode)
    return file, ids


def _write_requests(store: HistoryStore, state: FrozenState, rows: range) -> Work[Written]:
    ids = TableBuilder(rows.start)
    encode = partial(_encode_requests, state, rows, ids)  # It also fills `ids`.
    file = yield from _write_file(store, RowKind.REQUESTS, rows, format_=1, encode=encode)
    return file, ids


def _write_file(
    store: HistoryStore, kind: RowKind, rows: range, format_: int, encode: Callable[[HistoryWriter], Work[None]]
) -> Work[HistoryFile]:
    writer = yield from io_step(lambda: HistoryWriter(store, kind, rows.start, len(rows), format_))
    try:
        yield from encode(writer)
        file_number = rows.start // len(rows)
        return (yield from io_step(lambda: writer.seal(file_number)))
    except DiskFailed:
        yield from io_step(writer.abandon)
        raise


def _encode_transfers(state: FrozenState, rows: range, table: AccountTable, writer: HistoryWriter) -> Work[None]:
    for begin, end in _blocks(rows):
        writer.encode(state.entry_rows(begin, end), state.transfer_rows(begin, end))
        yield None
        if writer.unwritten_bytes >= WRITTEN_BYTES_STEP:
            yield from io_step(writer.flush)
    # Encode the pages on the event loop. In a thread, each of the many small numpy calls would wait for the GIL.
    for count, page in enumerate(table.pages, 1):
        writer.add_page(page)
        if count % PAGES_STEP == 0:
            yield None


def _encode_requests(state: FrozenState, rows: range, ids: TableBuilder, writer: HistoryWriter) -> Work[None]:
    for begin, end in _blocks(rows):
        block = state.request_rows(begin, end)
        writer.encode_requests(block)
        ids.add(block.ids)
        yield None


def _blocks(rows: range) -> list[tuple[int, int]]:
    """Return the first row of each block, and the row after its last."""
    return [(begin, min(begin + ROWS_MAX, rows.stop)) for begin in rows[::ROWS_MAX]]


def restore_newest(store: SnapshotStore, indexer: Indexer, report: Report = no_report) -> Restored | None:
    """Restore the newest intact snapshot, and mark any newer ones as damaged in the store. This blocks.

    A restore needs only the index of the ids in the history files. The files themselves are read later: if one is
    damaged, this node gets it from a peer.

    Raises:
      DataDirForeign: a newer program, or another cluster, wrote the snapshot.
      DiskFailed: the snapshot cannot be opened.
    """
    for snapshot in store.snapshots:
        try:
            with closing(store.open_snapshot(snapshot)) as reader:
                return Restored(snapshot, run_steps(_restore_with_history(indexer, snapshot, reader, report)))
        except SnapshotDamaged as error:
            store.mark_damaged(snapshot, str(error))
    return None


def _restore_with_history(
    indexer: Indexer, snapshot: SnapshotRef, reader: SnapshotReader, report: Report
) -> Work[State]:
    spilled = yield from indexer.add(reader.header.files, report)
    return (yield from restore(snapshot, reader, report, spilled))
