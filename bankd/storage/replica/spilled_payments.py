"""Read from history files the rows that may count for the turnover of a period.

These are the rows that were recorded in the period. A report by value date also needs rows from outside it, and each
file's directory says which blocks may have matching dates. So a report for one month reads little more than that month,
however long the history is. The rows are returned as numpy columns.

The code names a block by its first row.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import accumulate, islice
from typing import TYPE_CHECKING, Any

from bankd.core.days import day_number
from bankd.core.ledger.spilled import Payments, PaymentsRead, PaymentsWanted
from bankd.core.ledger.state.blocks import ROWS_MAX
from bankd.storage.history.columns import Bitmap, Numbers, RepeatedTexts
from bankd.storage.history.format import HistoryBlock, SparseColumn
from bankd.storage.history.reader import HistoryReader
from bankd.storage.replica.spilled_balances import BLOCKS_STEP, joined
from bankd.values import late_numpy as np

if TYPE_CHECKING:
    import numpy.typing as npt


def read_payments(reader: HistoryReader, wanted: PaymentsWanted, period: range, end: int) -> PaymentsRead:
    """Read up to BLOCKS_STEP relevant blocks of one file, from `wanted.row` on. The result says where to continue.

    `period` is the range of rows recorded in the period. Rows from `end` on are ignored.
    """

    def may_count(first: int) -> bool:
        """Whether the block that begins at row `first` overlaps the period, or may have a value date that matters."""
        if first + ROWS_MAX > period.start and first < period.stop:
            return True
        # A block from before the period counts only if it has a value date from the period's start on, and a later
        # block only if it has one up to the period's end. "" means no bound.
        dates = (wanted.since.date, "") if first < period.start else ("", wanted.until.date)
        return wanted.by_value_date and reader.may_have_value_date(first, *dates)

    stop = min(reader.end_row, end)
    remaining_starts = range(reader.block_rows(wanted.row).start, stop, ROWS_MAX)
    block_starts = list(islice(filter(may_count, remaining_starts), BLOCKS_STEP))
    if len(block_starts) == BLOCKS_STEP:  # More blocks may count, so the next call continues after the last one read.
        stop = min(block_starts[-1] + ROWS_MAX, stop)
    # Optional columns are slow to decode, so read them only for the blocks that have any value date.
    dated = reader.with_value_dates(block_starts, date_min="", date_max="") if wanted.by_value_date else ()
    blocks = [reader.block(first) if first in dated else reader.bare_blocks(first, 1)[0] for first in block_starts]
    return PaymentsRead(wanted, _payments(blocks, wanted, stop) if blocks else None, stop)


def _payments(blocks: Sequence[HistoryBlock], wanted: PaymentsWanted, stop: int) -> Payments:
    """Concatenate the columns of the blocks.

    The first block may begin before `wanted.row`, and the last may reach beyond `stop`. Those extra rows get the amount
    0, so that they do not count.
    """
    offsets = [0, *accumulate(map(len, blocks))]  # where each block starts in the joined columns
    amounts = joined([block.amounts for block in blocks])
    amounts[: max(wanted.row - blocks[0].first_row, 0)] = 0
    last_block_offset = offsets[-2]  # `offsets` ends with the total length.
    stop_in_last_block = stop - blocks[-1].first_row
    amounts[last_block_offset + stop_in_last_block :] = 0
    # Consecutive rows with the same time are a *run*. A block stores the time of each run in `times`, and the number of
    # its first row in `first_rows`. Convert those row numbers to offsets in the joined columns. The blocks need not be
    # adjacent, so each has its own shift.
    shifts = [offset - block.first_row for offset, block in zip(offsets, blocks, strict=False)]
    run_counts = [len(block.first_rows) for block in blocks]
    dated = {
        offset: block.optional["value_date"]
        for offset, block in zip(offsets, blocks, strict=False)
        if wanted.by_value_date and "value_date" in block.optional
    }
    columns: dict[str, Any] = {
        "sources": joined([block.sources for block in blocks]),
        "targets": joined([block.targets for block in blocks]),
        "amounts": amounts,
        "first_rows": joined([block.first_rows for block in blocks]) + np.repeat(shifts, run_counts),
        "times": joined([block.times for block in blocks], np.uint64),
        **(_value_dates(dated) if dated else {}),
    }
    return Payments(statuses=b"".join([block.statuses for block in blocks]), **columns)


def _value_dates(columns: Mapping[int, SparseColumn]) -> dict[str, npt.NDArray[Any]]:
    """Return the `dated_rows` and their `days`. `columns` has the value dates of blocks, by the offset of each.

    Each block has a bitmap of its rows with a date (`places`), a dictionary of its distinct dates (`values.distinct`),
    and an index into that dictionary for each such row (`values.places`). This concatenates the bitmaps and the
    dictionaries, and shifts the indexes to match.
    """
    bits = 0
    days = list[int]()
    date_indexes = list[Numbers]()
    dictionary_starts = list[int]()
    for offset, column in columns.items():
        assert isinstance(column.places, Bitmap), "value dates are a numbered column"
        assert isinstance(column.values, RepeatedTexts), "value dates are texts"
        bits |= column.places.bits << offset
        date_indexes.append(column.values.places)
        dictionary_starts.append(len(days))
        days += map(day_number, column.values.distinct.values())
    bitmap = bits.to_bytes(bits.bit_length() // 8 + 1, "little")
    is_dated = np.unpackbits(np.frombuffer(bitmap, np.uint8), bitorder="little")
    indexes_into_days = joined(date_indexes) + np.repeat(dictionary_starts, list(map(len, date_indexes)))
    return {"dated_rows": np.flatnonzero(is_dated), "days": np.array(days)[indexes_into_days]}
