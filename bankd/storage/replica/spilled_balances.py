"""Compute past balances of all accounts by applying or undoing the rows of a history file.

Balances are arrays that are indexed by account number.

The rows are summed with numpy, several blocks at a time, without creating a Python object for each.
"""

from __future__ import annotations

from array import array
from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from bankd.core.ledger.state.blocks import ROWS_MAX
from bankd.storage.history.columns import Numbers
from bankd.storage.history.reader import HistoryReader
from bankd.storage.replica.jobs import Work, io_step
from bankd.types import TransferStatus
from bankd.values import late_numpy as np

if TYPE_CHECKING:
    import numpy.typing as npt

BLOCKS_STEP: Final = 32  # blocks that are added up in one step of 2 to 4 ms

_OK: Final = int(TransferStatus.COMMITTED_OK)


def balances_before(reader: HistoryReader, goal: int, balances: array[int], row: int) -> Work[array[int]]:
    """Return the balances before row `goal`, given those before `row`. The rows between them are in this file."""
    new_balances = balances[:]
    begin, end = sorted((row, goal))
    sign = 1 if row < goal else -1
    rows_per_step = BLOCKS_STEP * ROWS_MAX
    # Start at a block boundary, so that no block is read by two steps.
    offset_in_block = (begin - reader.first_row) % ROWS_MAX
    for first in range(begin - offset_in_block, end, rows_per_step):
        rows = range(max(first, begin), min(first + rows_per_step, end))
        yield from io_step(partial(_move, reader, rows, new_balances, sign))
    return new_balances


def _move(reader: HistoryReader, rows: range, balances: array[int], sign: int) -> None:
    """Apply these rows to the balances, or undo them if `sign` is -1.

    A balance may overflow 64 bits on the way. It wraps around, and is correct in the end.
    """
    first = reader.block_rows(rows.start).start
    block_count = (rows.stop - first + ROWS_MAX - 1) // ROWS_MAX
    blocks = reader.bare_blocks(first, block_count)  # without the optional columns
    part = slice(rows.start - first, rows.stop - first)
    has_moved = np.frombuffer(b"".join([block.statuses for block in blocks]), np.uint8) == _OK
    amounts = (joined([block.amounts for block in blocks]) * has_moved * sign)[part]
    # This view changes `balances` in place. Unlike `+=`, `at` counts an account that occurs several times.
    column = np.frombuffer(balances, np.int64)
    np.subtract.at(column, joined([block.sources for block in blocks])[part], amounts)
    np.add.at(column, joined([block.targets for block in blocks])[part], amounts)


def joined(columns: Sequence[Numbers], kind: npt.DTypeLike = "int64") -> npt.NDArray[Any]:
    """Decode and concatenate columns into one array of the dtype `kind`.

    A column stores its least value, and each value's difference from it in `steps`, which is None if all are 0.
    """
    steps = [
        np.zeros(len(column), np.uint8) if column.steps is None else np.asarray(column.steps) for column in columns
    ]
    values = np.repeat(np.array([column.least for column in columns], kind), list(map(len, columns)))
    values += np.concatenate(steps, dtype=kind, casting="unsafe")
    return values
