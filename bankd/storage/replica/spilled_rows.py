"""Present a range of rows in a history file as numpy columns.

"Spilled" rows are those that have moved from memory to history files. This adapter lets the vectorized pre-filter of
history searches (core/ledger/reads/sieve.py) work on them.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, cast

from bankd.core.ledger.state.blocks import ROWS_MAX
from bankd.storage.history.columns import Bitmap, Numbers
from bankd.storage.history.reader import HistoryReader
from bankd.storage.replica.spilled_balances import joined
from bankd.values import late_numpy as np

if TYPE_CHECKING:
    import numpy.typing as npt


class SpilledRows:
    """Some consecutive blocks of one file. The methods take row numbers that count from the bank's first row."""

    def __init__(self, reader: HistoryReader, first: int, last: int) -> None:
        """Read the blocks that contain the rows from `first` to `last`, inclusive."""
        self._first = reader.block_rows(first).start
        block_count = (last - self._first) // ROWS_MAX + 1  # A full block has ROWS_MAX rows.
        self.blocks = reader.transfer_blocks(first, block_count)

    def amounts_and_statuses(self, rows: range) -> tuple[npt.NDArray[np.int64], bytes]:
        part = self._slice_of(rows)
        amounts = joined([block.amounts for block in self.blocks])
        statuses = b"".join([block.statuses for block in self.blocks])
        return amounts[part], statuses[part]

    def sources_and_targets(self, rows: range) -> tuple[npt.ArrayLike, npt.ArrayLike]:
        part = self._slice_of(rows)
        sources = joined([block.sources for block in self.blocks])
        targets = joined([block.targets for block in self.blocks])
        return sources[part], targets[part]

    def ids_of(self, rows: range) -> list[str]:
        return [id_ for block in self.blocks for id_ in block.ids.values()][self._slice_of(rows)]

    def _slice_of(self, rows: range) -> slice:
        return slice(rows.start - self._first, rows.stop - self._first)

    def numbers(self, name: str, rows: range) -> tuple[npt.ArrayLike, npt.ArrayLike]:
        """Return those of `rows` that have a value in the optional numeric column `name`, and their values."""
        columns = {
            block.first_row - self._first: block.optional[name] for block in self.blocks if name in block.optional
        }
        if not columns:
            return (), ()
        # Each block has a bitmap of its rows with a value. Concatenate the bitmaps, and turn the set bits into rows.
        bits = sum([cast("Bitmap", column.places).bits << offset for offset, column in columns.items()])
        packed = np.frombuffer(bits.to_bytes(bits.bit_length() // 8 + 1, "little"), np.uint8)
        rows_with_value = np.flatnonzero(np.unpackbits(packed, bitorder="little").view(bool)) + self._first
        start, stop = rows_with_value.searchsorted([rows.start, rows.stop])
        values = joined([cast("Numbers", column.values) for column in columns.values()])
        return rows_with_value[start:stop], values[start:stop]

    def value(self, row: int, name: str) -> Any:
        return self.blocks[(row - self._first) // ROWS_MAX].value(row, name)

    def id_at(self, row: int) -> str:
        number, offset_in_block = divmod(row - self._first, ROWS_MAX)
        return self.blocks[number].ids[offset_in_block]
