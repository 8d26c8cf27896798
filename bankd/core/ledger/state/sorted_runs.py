"""Find the ids of large batches that came in ascending order, by bisection in the column of ids.

Clients make the ids of a batch as UUIDv7s of one millisecond, which ascend and are close to each other. Such a batch is
indexed as a whole, as a *run*: its least id, its greatest id, and its rows. That takes a tenth of the time of putting
each id into a dict and deleting it later, and no memory for each id.

Invariant: the ids of a run ascend strictly, and no id of one run is between the least and the greatest of another.
"""

from bisect import bisect_right
from collections import deque
from collections.abc import Iterator, Sequence
from operator import attrgetter, lt
from typing import Final, NamedTuple

import attrs

from bankd.types import TxId


class Run(NamedTuple):
    least: TxId
    greatest: TxId
    rows: range


_LEAST: Final = attrgetter("least")


@attrs.define(eq=False)
class SortedRuns:
    by_id: list[Run] = attrs.field(factory=list)
    _by_row: deque[Run] = attrs.field(factory=deque)

    def can_add(self, tx_ids: Sequence[TxId]) -> bool:
        """Whether these ids, of which there is at least one, can be a run. Then no run has any of them."""
        before = bisect_right(self.by_id, tx_ids[-1], key=_LEAST)
        return (not before or self.by_id[before - 1].greatest < tx_ids[0]) and all(map(lt, tx_ids, tx_ids[1:]))

    def add(self, tx_ids: Sequence[TxId], first_row: int) -> None:
        run = Run(tx_ids[0], tx_ids[-1], range(first_row, first_row + len(tx_ids)))
        self.by_id.insert(bisect_right(self.by_id, run.least, key=_LEAST), run)
        self._by_row.append(run)

    def around(self, tx_id: TxId) -> range | None:
        """Return the rows of the only run that may have this id."""
        runs = self.by_id
        if not runs or not runs[0].least <= tx_id <= runs[-1].greatest:
            return None
        run = runs[bisect_right(runs, tx_id, key=_LEAST) - 1]
        return run.rows if tx_id <= run.greatest else None

    def forget(self, begin: int, end: int) -> Iterator[range]:
        """Forget the runs that end by row `end`. Yield the rows from `begin` to `end` that are in no run."""
        while self._by_row and (run := self._by_row[0]).rows.start < end:
            if begin < run.rows.start:
                yield range(begin, run.rows.start)
            begin = run.rows.stop
            if begin > end:
                return
            del self.by_id[bisect_right(self.by_id, self._by_row.popleft().least, key=_LEAST) - 1]
        yield range(begin, end)
