"""Keep the amounts and statuses that searches have read from history files, so that the next search need not read them.

A search by amount has no index. It tests two columns of every block, and reading them takes nearly all of its time.
History files never change, so what is kept stays valid.

If more files are scanned than fit, those with the newest rows stay. To drop the least recently used one instead would
make a scan of all files drop each one before it is needed again.
"""

from __future__ import annotations

import mmap
from collections.abc import Mapping
from itertools import accumulate
from typing import TYPE_CHECKING, Final

from bankd.core.ledger.spilled import HistoryFile
from bankd.core.ledger.state.blocks import ROWS_MAX
from bankd.storage.history.reader import HistoryReader
from bankd.storage.replica.spilled_balances import joined
from bankd.values import late_numpy as np

if TYPE_CHECKING:
    import numpy.typing as npt

KEPT_BYTES_MAX: Final = 72 << 20  # 32 history files, or 8.4 million rows
ROW_BYTES: Final = 9  # an amount and a status


class _Columns:
    """The amounts and statuses of one file, as far as they have been read."""

    def __init__(self, number: int, rows: int) -> None:
        self.number = number
        self.size_bytes = rows * ROW_BYTES
        # Unlike memory from malloc, a mapping is sure to return to the system when it is dropped. It is filled at once,
        # so that the node's next measurement of its memory includes all of it.
        memory = np.frombuffer(mmap.mmap(-1, self.size_bytes, access=mmap.ACCESS_COPY), np.uint8)
        memory.fill(0)
        self.amounts = memory[:-rows].view(np.int64)
        self.statuses = memory[-rows:]
        self.known_blocks = set[int]()  # each as the offset of its first row


class KeptAmounts:
    """The kept columns of all files. Page reads use them one step at a time, and `limit` may run in another thread.

    That needs no lock, because the dictionary is replaced and never changed. At worst, a race drops a file too early,
    or keeps one until the next call of `limit`.
    """

    def __init__(self) -> None:
        self._bytes_max = KEPT_BYTES_MAX
        self._by_content: Mapping[bytes, _Columns] = {}

    @property
    def size_bytes(self) -> int:
        return sum(kept.size_bytes for kept in self._by_content.values())

    def limit(self, bytes_max: int) -> None:
        """Keep at most this much from now on, and never more than KEPT_BYTES_MAX."""
        self._bytes_max = min(bytes_max, KEPT_BYTES_MAX)
        self._keep_newest(self._by_content)

    def read(
        self, file: HistoryFile, reader: HistoryReader, first_row: int, blocks: int
    ) -> tuple[npt.NDArray[np.int64], bytes, bool]:
        """Return the amounts and statuses of some blocks, and whether they were kept already. This blocks if not.

        `first_row` is that of the first block.
        """
        begin = first_row - reader.first_row
        end = min(begin + blocks * ROWS_MAX, reader.end_row - reader.first_row)
        offsets = range(begin, end, ROWS_MAX)
        kept = self._columns_of(file, reader.end_row - reader.first_row)
        if kept is not None and kept.known_blocks.issuperset(offsets):
            return kept.amounts[begin:end], kept.statuses[begin:end].tobytes(), True
        decoded = reader.bare_blocks(first_row, blocks)
        amounts = joined([block.amounts for block in decoded])
        statuses = b"".join([block.statuses for block in decoded])
        if kept is not None:
            kept.amounts[begin:end] = amounts
            kept.statuses[begin:end] = np.frombuffer(statuses, np.uint8)
            kept.known_blocks.update(offsets)
        return amounts, statuses, False

    def _columns_of(self, file: HistoryFile, rows: int) -> _Columns | None:
        """Return the columns of a file, which may be new and empty, or None if there is no room for them."""
        by_content = self._by_content
        if file.content_id in by_content:
            return by_content[file.content_id]
        newer_bytes = sum(kept.size_bytes for kept in by_content.values() if kept.number >= file.number)
        if newer_bytes + rows * ROW_BYTES > self._bytes_max:
            return None
        try:
            kept = _Columns(file.number, rows)
        except OSError:  # The system has refused the memory. The search works without it.
            return None
        self._keep_newest({**by_content, file.content_id: kept})
        return kept

    def _keep_newest(self, by_content: Mapping[bytes, _Columns]) -> None:
        """Keep the newest of these files, as far as they fit."""
        newest_first = sorted(by_content.items(), key=lambda item: -item[1].number)
        totals = accumulate(kept.size_bytes for _, kept in newest_first)
        self._by_content = dict(newest_first[: sum(total <= self._bytes_max for total in totals)])
