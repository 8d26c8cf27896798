"""An optional column of the recorded transfers, such as their memos. Only the rows that have a value take memory."""

from array import array
from bisect import bisect_left
from collections.abc import Mapping
from typing import Any

import attrs


@attrs.define(eq=False)
class SparseColumn:
    """The values of one column, in the order of their rows.

    Invariant: `rows` and `values` have equal lengths, and only a forgotten value is None.
    """

    rows: "array[int]" = attrs.field(factory=lambda: array("Q"))
    values: list[Any] = attrs.field(factory=list)
    _forgotten: int = attrs.field(init=False, default=0)  # the number of forgotten places at the front

    def extend(self, first: int, values: Mapping[int, Any]) -> None:
        """Append the values of a block. Row 0 of the block is row `first` here."""
        self.rows.extend([first + row for row in values])
        self.values += values.values()

    def block(self, begin: int, end: int) -> dict[int, Any]:
        """Return the values of these rows as those of a block that starts at row `begin`."""
        found = range(bisect_left(self.rows, begin), bisect_left(self.rows, end))
        return {self.rows[place] - begin: self.values[place] for place in found}

    def forget(self, end: int) -> None:
        """Forget the values before row `end`."""
        stop = bisect_left(self.rows, end, self._forgotten)
        self.values[self._forgotten : stop] = [None] * (stop - self._forgotten)
        self._forgotten = stop
        if 2 * stop >= len(self.rows):  # This is done seldom, because all values that follow must move.
            del self.rows[:stop], self.values[:stop]
            self._forgotten = 0

    def at(self, row: int) -> Any:
        """Return the value of a row, or None if it has none."""
        place = bisect_left(self.rows, row)
        return self.values[place] if place < len(self.rows) and self.rows[place] == row else None
