"""An optional column of the recorded transfers, such as their memos. Only the rows that have a value take memory.

The column is two parallel sequences: the ascending rows that have a value, and those values. `Transfers` (transfers.py)
has one such column for each optional field in use.
"""

from array import array
from bisect import bisect_left
from collections.abc import Callable, Iterator, Mapping
from functools import lru_cache
from itertools import chain, compress, repeat
from operator import eq
from typing import Any, Final

from bankd.core.columns import Column, Kind
from bankd.core.ledger.state.text_list import TextList

SHARED_MAX: Final = 4096  # this many recent values are shared; a rarer one takes memory for each row or account
SEARCHED_AT_ONCE: Final = 1024  # values; a search holds no more texts uncompressed


@lru_cache(maxsize=SHARED_MAX, typed=True)
def shared(value: Any) -> Any:
    """Intern a value: the cache returns the equal object of a recent call, so that no second copy is kept."""
    return value


class SparseColumn:
    """The values of one column, in the order of their rows.

    Invariant: `rows` and `values` have equal lengths. The first `_forgotten` values are never read.
    """

    def __init__(self, column: Column) -> None:
        self.rows = array("Q")
        # In an array a number takes 8 bytes, and in a list 40.
        is_number = column.kind in (Kind.NUMBER, Kind.SIGNED, Kind.TIME)
        self.values: Any = array("q") if is_number else [] if column.kind is Kind.FLAG else TextList()
        self._repeats = column.repeats  # Equal values are common in this column, so they are interned.
        self._forgotten = 0  # how many leading values `forget` has evicted, but not deleted yet

    def extend(self, first: int, values: Mapping[int, Any]) -> None:
        """Append values, whose keys are offsets from the row `first`."""
        self.rows.fromlist([first + offset for offset in values])
        self.values.extend(map(shared, values.values()) if self._repeats else values.values())

    def block(self, begin: int, end: int) -> dict[int, Any]:
        """Return the values of the rows in `range(begin, end)`, keyed by their offset from `begin`."""
        span = slice(bisect_left(self.rows, begin), bisect_left(self.rows, end))
        return dict(zip([row - begin for row in self.rows[span]], self.values[span], strict=True))

    def rows_with(self, value: Any, rows: range, test: Callable[[Any, Any], bool] = eq) -> Iterator[int]:
        """Yield those of these rows for which `test(their value, value)` holds. All must still be in memory.

        The rows may ascend or descend. With a test from `operator`, no Python code runs for a row that fails it.
        """
        direction = rows.step  # 1 or -1, so `[::direction]` reverses a sequence only if the rows descend
        ascending = rows[::direction]
        begin, end = bisect_left(self.rows, ascending.start), bisect_left(self.rows, ascending.stop)
        starts = range(begin, end, SEARCHED_AT_ONCE)[::direction]
        pieces = (self.values[start : min(start + SEARCHED_AT_ONCE, end)][::direction] for start in starts)
        passes_test = map(test, chain.from_iterable(pieces), repeat(value))
        return compress(self.rows[begin:end][::direction], passes_test)

    def forget(self, end: int) -> None:
        """Forget the values before row `end`."""
        stop = bisect_left(self.rows, end, self._forgotten)
        if isinstance(self.values, TextList):
            self.values.forget(stop)
        self._forgotten = stop
        if 2 * stop >= len(self.rows):  # Deleting moves all later values, so it waits until half are forgotten.
            del self.rows[:stop], self.values[:stop]
            self._forgotten = 0

    def at(self, row: int) -> Any:
        """Return the value of a row, or None if it has none."""
        position = bisect_left(self.rows, row)
        return self.values[position] if position < len(self.rows) and self.rows[position] == row else None

    def fill(self, name: str, values_by_row: dict[int, dict[str, Any]], first: int, last: int) -> None:
        """Set `values_by_row[row][name]` for each row that has a value. `first` and `last` bound the rows."""
        rows = self.rows
        begin, end = bisect_left(rows, first), bisect_left(rows, last + 1)
        if begin < end:
            for row, values in values_by_row.items():
                position = bisect_left(rows, row, begin, end)
                if position < end and rows[position] == row:
                    values[name] = self.values[position]
