"""Map the rows of the history to the Raft log entries that recorded them, and back.

`Transfers` does not store a log index and a timestamp for each row, but once for each *run*: a range of rows that share
both. An entry that opens accounts between its transfers has several runs. Old rows move to history files on disk, and
their runs are then dropped.

Invariant: the columns are equally long and ascend. An entry's rows may be partly in a history file and partly in
memory, so the entry of the last row in the files keeps all its runs, as every later entry does. Thus the position of
each row in memory within its entry is known. Without history files, no run is dropped.
"""

from array import array
from bisect import bisect_left, bisect_right

import attrs

from bankd.core.ledger.state.blocks import EntryRows
from bankd.types import LogIndex, TimeNs


@attrs.define(eq=False)
class EntryRuns:
    """The first row, the log index and the timestamp of each run. A run ends where the next one begins."""

    _first_rows: "array[int]" = attrs.field(factory=lambda: array("Q"))
    _indexes: "array[int]" = attrs.field(factory=lambda: array("Q"))
    _times: "array[int]" = attrs.field(factory=lambda: array("Q"))

    def append(self, first_row: int, index: LogIndex, time_ns: TimeNs) -> None:
        self._first_rows.append(first_row)
        self._indexes.append(index)
        self._times.append(time_ns)

    def extend(self, rows: EntryRows) -> None:
        """Append runs from a snapshot."""
        self._first_rows += rows.first_rows
        self._indexes += rows.indexes
        self._times += rows.times

    def moment(self, row: int) -> tuple[LogIndex, TimeNs]:
        """Return when a row was recorded: log index and timestamp."""
        run = bisect_right(self._first_rows, row) - 1
        return LogIndex(self._indexes[run]), TimeNs(self._times[run])

    def count(self, begin: int, end: int) -> int:
        """Return the number of runs that overlap `range(begin, end)`."""
        if begin >= end:
            return 0
        first_run = bisect_right(self._first_rows, begin) - 1
        return bisect_left(self._first_rows, end) - first_run

    def first_row_of_entry(self, row: int) -> int:
        """Return the first row of the entry that recorded this one."""
        index, _ = self.moment(row)
        return self._first_rows[bisect_left(self._indexes, index)]

    def rows(self, begin: int, end: int, limit: int) -> tuple[EntryRows, int]:
        """Return at most `limit` runs that overlap `range(begin, end)`, and the first row that they do not cover.

        The first run is clipped to start at `begin`.
        """
        first = bisect_right(self._first_rows, begin) - 1
        stop = min(bisect_left(self._first_rows, end), first + limit)
        runs = slice(first, stop)
        first_rows = self._first_rows[runs]
        first_rows[0] = begin
        end = min(end, self._first_rows[stop]) if stop < len(self._first_rows) else end
        return EntryRows(first_rows, self._indexes[runs], self._times[runs]), end

    def first_row_at(self, time_ns: int) -> int | None:
        """Return the first row that was recorded at this time or later, or None if there is none."""
        return self._first_row_of(bisect_left(self._times, time_ns))

    def first_row_after(self, index: LogIndex) -> int | None:
        """Return the first row that was recorded after this log index, or None if there is none."""
        return self._first_row_of(bisect_right(self._indexes, index))

    def _first_row_of(self, run: int) -> int | None:
        return self._first_rows[run] if run < len(self._first_rows) else None

    def forget(self, end: int) -> None:
        """Forget the entries before the one that recorded row `end - 1`.

        This happens only if they have at least half of all runs, because the remaining runs must be moved in memory.
        """
        first_kept_index, _ = self.moment(end - 1)
        forgotten = bisect_left(self._indexes, first_kept_index)
        if 2 * forgotten >= len(self._first_rows):
            for column in (self._first_rows, self._indexes, self._times):
                del column[:forgotten]
