"""Run one export: read the accounts, make sure that the folder is from this bank, and add the rows that it lacks.

`bankctl export --format parquet` calls `export`. Exports are incremental, so the folder must hold a prefix of the
bank's history. The exported table interleaves the ledger's rows with the openings (history.py). A position in that
table is therefore two counts: ledger rows and openings.
"""

from collections.abc import Callable, Iterable, Iterator
from itertools import chain
from typing import Final

import attrs
import pyarrow as pa

from bankd.books.export.accounts import Accounts, currencies_table
from bankd.books.export.folder import OTHER_FOLDER, ExportFolder
from bankd.books.export.history import OPENING, History
from bankd.books.export.sources import BankSource
from bankd.core.ledger.state.blocks import ROWS_MAX
from bankd.errors import FileUnusable
from bankd.storage.history.format import HistoryBlock

# The columns by which a row is compared. The currency is left out, because it may have been given a code since.
_COMPARED: Final = ["seq", "log_index", "time", "kind", "tx_id", "source", "target", "amount", "status"]

ReportProgress = Callable[[int, int], None]  # gets how many of the new rows are written, and how many there are


@attrs.frozen
class Exported:
    added: int  # the rows that this export has written
    rows: int  # the rows that the folder has now
    accounts: int  # without `@opening`
    index: int  # the last log entry that the accounts and the rows include


def export(source: BankSource, folder: ExportFolder, report_progress: ReportProgress) -> Exported:
    """Bring the folder up to the state of the source. Errors of the source and of the folder propagate.

    Raises:
      FileUnusable: the folder has accounts or rows that the source lacks. Nothing was changed.
    """
    accounts = Accounts()
    head = source.read_accounts(accounts.add)
    accounts.finish(head)
    _check_accounts(folder, accounts)
    history = History(accounts)
    rows_before = folder.rows
    tables = _new_tables(source, folder, accounts, history)
    report_progress(0, len(history) - rows_before)
    folder.begin(head.currencies[0].code)
    folder.append(_with_progress(tables, len(history) - rows_before, report_progress))
    assert folder.rows == len(history), f"{folder.rows} of {len(history)} rows were exported"
    folder.finish(currencies_table(head.currencies), accounts.table())
    return Exported(folder.rows - rows_before, folder.rows, head.accounts, head.applied_index)


def _check_accounts(folder: ExportFolder, accounts: Accounts) -> None:
    """Raise FileUnusable unless the accounts that were exported earlier are the first accounts of this bank."""
    exported = folder.accounts(["account", "created_at"])
    if exported is None:
        return
    count = min(len(exported), len(accounts.ids))
    current = pa.table({"account": accounts.ids, "created_at": accounts.created_at})
    # Skip account 0, the system account `@opening`, which has no creation time.
    if not exported[1:count].equals(current[1:count]):
        raise _diverged_error(folder, "accounts")
    if count < len(exported):
        raise _folder_ahead_error(folder, "accounts")


def _new_tables(source: BankSource, folder: ExportFolder, accounts: Accounts, history: History) -> Iterator[pa.Table]:
    """Return the rows that the folder lacks.

    The folder's last row is read from the source, too, and compared before this returns. A row has the time of its log
    entry, so two histories that have diverged share no later row.
    """
    end = accounts.head.transfers  # the number of ledger rows in the source
    if not folder.rows:
        return history.tables(_blocks(source, accounts, row=0), row=0, opening=0)
    if folder.rows > len(history):
        raise _folder_ahead_error(folder, "rows")
    last = folder.last_row().select(_COMPARED)
    # Split the folder's row count into the two counts of a position: its openings, and its ledger rows.
    opening = history.openings_until(last["log_index"][0].as_py())
    row = folder.rows - opening
    # Step back by one opening or one ledger row, so that the first row read is the folder's last row.
    if last["kind"][0].as_py() == OPENING:
        opening -= 1
    else:
        row -= 1
    if not (0 <= row <= end and opening >= 0):
        raise _diverged_error(folder, "rows")
    tables = history.tables(_blocks(source, accounts, row), row, opening)
    first = next(tables, None)
    if first is None or not first[:1].select(_COMPARED).equals(last):
        raise _diverged_error(folder, "rows")
    return chain([first[1:]], tables)


def _blocks(source: BankSource, accounts: Accounts, row: int) -> Iterator[HistoryBlock]:
    """Yield the blocks from this row on, and apply each block to the accounts.

    If the accounts came from a node that was behind the folder, earlier blocks are applied, too, but not yielded.
    """
    begin = min(row, accounts.first_new_row)
    end = accounts.head.transfers
    if begin >= end:
        return
    # A node cuts its rows in memory into blocks from the row that was asked for, and those in files at multiples of
    # ROWS_MAX. Begin at such a multiple, or two blocks would overlap if the node moves its rows to files meanwhile.
    for block in source.blocks(begin - begin % ROWS_MAX, end):
        accounts.catch_up(block)
        if row < min(block.first_row + len(block), end):
            yield block


def _with_progress(tables: Iterable[pa.Table], total: int, report_progress: ReportProgress) -> Iterator[pa.Table]:
    count = 0
    for table in tables:
        yield table
        count += len(table)
        report_progress(count, total)


def _diverged_error(folder: ExportFolder, what: str) -> FileUnusable:
    causes = "it is from another bank, or they were undone when a backup was restored"
    return FileUnusable(f"{folder.path} has {what} that this bank does not have: {causes} ({OTHER_FOLDER})")


def _folder_ahead_error(folder: ExportFolder, what: str) -> FileUnusable:
    causes = "it is from a later moment or from another bank, or a backup was restored since"
    return FileUnusable(f"{folder.path} has more {what} than this bank: {causes} ({OTHER_FOLDER})")
