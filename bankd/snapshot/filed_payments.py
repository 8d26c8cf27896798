"""Read from history files the rows that may count for the turnover of a period.

These are the rows that were recorded in it. By value date, others count too, but the directory of a file says which
blocks may have such dates. So a month of a long history reads little more than that month. No row becomes an object.
"""

from collections.abc import Sequence
from itertools import accumulate, islice
from typing import Any, Final

import numpy as np
import numpy.typing as npt

from bankd.core.days import day_number
from bankd.core.ledger.filed import Payments, PaymentsRead, PaymentsWanted
from bankd.core.ledger.state.blocks import ROWS_MAX
from bankd.snapshot.filed_balances import BLOCKS_STEP, joined
from bankd.storage.history.columns import Bitmap, RepeatedTexts
from bankd.storage.history.format import HistoryBlock, SparseColumn
from bankd.storage.history.reader import HistoryReader

_NO_NUMBERS: Final = np.zeros(0, np.int64)


def read_payments(reader: HistoryReader, wanted: PaymentsWanted, period: range, end: int) -> PaymentsRead:
    """Read some blocks of one file. `period` has the rows that were recorded in it, and no row from `end` on counts."""

    def may_count(first: int) -> bool:
        if first + ROWS_MAX > period.start and first < period.stop:
            return True
        dates = (wanted.since.date, "") if first < period.start else ("", wanted.until.date)
        return wanted.by_value_date and reader.may_have_value_date(first, *dates)

    stop = min(reader.end_row, end)
    firsts = list(islice(filter(may_count, range(reader.block_rows(wanted.row).start, stop, ROWS_MAX)), BLOCKS_STEP))
    if len(firsts) == BLOCKS_STEP:
        stop = min(firsts[-1] + ROWS_MAX, stop)
    blocks = list(map(reader.block, firsts))
    return PaymentsRead(wanted, _payments(blocks, wanted, stop) if blocks else None, stop)


def _payments(blocks: Sequence[HistoryBlock], wanted: PaymentsWanted, stop: int) -> Payments:
    """Join the blocks. Their rows before `wanted.row` and from `stop` on get the amount 0."""
    offsets = [0, *accumulate(map(len, blocks))]
    amounts = joined([block.amounts for block in blocks])
    amounts[: max(wanted.row - blocks[0].first_row, 0)] = 0
    amounts[offsets[-2] + stop - blocks[-1].first_row :] = 0
    shifts = [offset - block.first_row for offset, block in zip(offsets, blocks, strict=False)]
    run_counts = [len(block.first_rows) for block in blocks]
    dated = [
        _value_dates(block.optional["value_date"], offset)
        for offset, block in zip(offsets, blocks, strict=False)
        if wanted.by_value_date and "value_date" in block.optional
    ]
    columns: dict[str, Any] = {
        "sources": joined([block.sources for block in blocks]),
        "targets": joined([block.targets for block in blocks]),
        "amounts": amounts,
        "first_rows": joined([block.first_rows for block in blocks]) + np.repeat(shifts, run_counts),
        "times": joined([block.times for block in blocks], np.uint64),
        "dated_rows": np.concatenate([_NO_NUMBERS, *[rows for rows, _ in dated]]),
        "days": np.concatenate([_NO_NUMBERS, *[days for _, days in dated]]),
    }
    return Payments(statuses=b"".join([block.statuses for block in blocks]), **columns)


def _value_dates(column: SparseColumn, offset: int) -> tuple[npt.NDArray[np.intp], npt.NDArray[np.int64]]:
    """Return the rows of a block that have a value date, counted from `offset`, and their days."""
    rows, dates = column.places, column.values
    assert isinstance(rows, Bitmap), "value dates are a numbered column"
    assert isinstance(dates, RepeatedTexts), "value dates are texts"
    bits = np.unpackbits(np.frombuffer(rows.bits.to_bytes(ROWS_MAX // 8, "little"), np.uint8), bitorder="little")
    days = np.array(list(map(day_number, dates.distinct.values())), np.int64)
    return np.flatnonzero(bits) + offset, days[joined([dates.places])]
