"""Read the accounts and the rows of a backup in their stored blocks, as sources.py reads those of nodes.

This is a module of its own because it imports the whole ledger, which would delay an export from nodes.
"""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

from bankd.books.export.sources import TakeAccounts
from bankd.core.ledger.spilled import RowKind, of_kind
from bankd.core.ledger.state.blocks import ROWS_MAX, AccountRows, EntryRows, StateHead, TransferRows
from bankd.core.ledger.state.entry_runs import EntryRuns
from bankd.storage.files.damage import damaged
from bankd.storage.history.format import HistoryBlock, decode_block, encode_block
from bankd.storage.replica.backup_history import BackupHistory
from bankd.storage.replica.files import blocks_in, open_snapshot


class BackupSource:
    """Reads a backup, without building its ledger. All that is read is verified by its checksums.

    Raises:
      FileUnusable: there is no such file, or this user may not read it.
      SnapshotDamaged: the backup is damaged, or lacks a history file.
      DataDirForeign: a newer release wrote it.
    """

    def __init__(self, path: Path) -> None:
        self._snapshot = open_snapshot(path)
        self._history = BackupHistory(self._snapshot)

    def read_accounts(self, take: TakeAccounts) -> StateHead:
        """Call `take` with each block of accounts. The snapshot is read to its end, because only that verifies it."""
        blocks = blocks_in(self._snapshot)
        head = next(blocks, None)
        if not isinstance(head, StateHead):
            raise damaged(self._snapshot.path, 0, "the head of a ledger")
        for block in blocks:
            if isinstance(block, AccountRows):
                take(block, head.transfers)
        return head

    def blocks(self, begin: int, end: int) -> Iterator[HistoryBlock]:
        """Yield the blocks from the one with row `begin` to the end of the backup. `end` does not stop them."""
        spilled = self._history.spilled()
        for file in of_kind(self._snapshot.header.files, RowKind.TRANSFERS):
            reader = self._history.reader(file)
            if begin < reader.end_row:
                # Verify the file's hash. `content_id` hashes in steps, and yields the result last.
                if list(reader.content_id())[-1] != file.content_id:
                    raise damaged(reader.path, 0, f"the content {file.content_id.hex()}")
                first_wanted = max(begin, reader.first_row)
                block_start = reader.block_rows(first_wanted).start
                for row in range(block_start, reader.end_row, ROWS_MAX):  # the first row of each block
                    yield reader.block(row)
        yield from self._blocks_in_snapshot(0 if spilled is None else spilled.rows, begin)

    def _blocks_in_snapshot(self, first_row: int, begin: int) -> Iterator[HistoryBlock]:
        """Yield the blocks of unspilled rows that reach `begin`. `first_row` is the number of the first such row."""
        runs = EntryRuns()  # the log index and time of each row, which a snapshot stores apart from the rows
        for block in blocks_in(self._snapshot):
            if isinstance(block, EntryRows):
                runs.extend(block)
            elif isinstance(block, TransferRows):
                end = first_row + len(block.statuses)
                if begin < end:
                    entries, _ = runs.rows(first_row, end, ROWS_MAX)
                    yield decode_block(encode_block(entries, block), first_row)
                first_row = end

    def close(self) -> None:
        with closing(self._snapshot):
            self._history.close()
