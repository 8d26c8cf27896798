"""An approximate set of the transfers that have been reversed, which speeds up searches for refunded payments.

The set is filled lazily from the history files. A reversal comes after its original, so a search needs the reversals of
all later files. Each search scans some more of them, and uses the set only once all have been scanned.

The set is a Bloom filter with one hash function: each id sets one mark in a table of fixed size. Marks are never
removed, because a false positive only adds a candidate row.
"""

from collections.abc import Iterable, Sequence
from functools import cached_property
from typing import Final
from zlib import crc32

from bankd.core.ledger.spilled import HistoryFile
from bankd.storage.history.reader import HistoryReader

MARKS: Final = 2**22  # One byte each. After 400,000 reversals, a tenth of all rows seem to be reversed.
STEP_BLOCKS: Final = 16


class ReversedIds:
    """The set of reversed ids. It needs no lock, because only page reads use it, one step at a time."""

    def __init__(self) -> None:
        self._rows_known: dict[bytes, int] = {}  # how many rows of each file have been scanned, by content id

    @cached_property
    def _marks(self) -> bytearray:
        return bytearray(MARKS)

    def knows(self, file: HistoryFile, file_rows: int) -> bool:
        """Whether all `file_rows` rows of the file have been scanned."""
        return self._rows_known.get(file.content_id, 0) >= file_rows

    def scan_next_blocks(self, file: HistoryFile, reader: HistoryReader, file_rows: int) -> int:
        """Read the next blocks of a file, and return how many. This blocks."""
        scanned_rows = self._rows_known.get(file.content_id, 0)
        first_row = reader.end_row - file_rows
        blocks = reader.transfer_blocks(first_row + scanned_rows, STEP_BLOCKS)
        for block in blocks:
            for original in block.values("reverses").values():
                self._marks[crc32(original.encode()) % MARKS] = 1
        self._rows_known[file.content_id] = scanned_rows + sum(map(len, blocks))
        return len(blocks)

    def may_have(self, in_memory: frozenset[str], ids: Sequence[str]) -> Iterable[int]:
        """Return for each id whether it may be reversed, according to the scanned files or to `in_memory`.

        `in_memory` has the ids whose reversals are too recent to be in a history file.
        """
        marks = self._marks
        return [marks[crc32(id_.encode()) % MARKS] or id_ in in_memory for id_ in ids]
