"""The ids of all accounts in order, for pages of accounts.

Most nodes never list accounts, so opening an account sorts nothing. The ids added since the last page are sorted when
the next page is asked for, in steps (`catch_up`), between which a node does its other work.

The ids are in several sorted lists, called *runs*. A page merges the runs from where it begins, as far as it needs
them. New ids become a run, which absorbs the previous ones until it is smaller than the one before it. A run of
RUN_IDS_MAX never changes, so no step takes longer than sorting that many ids, most of which are in order.

Invariant: the runs have the first `count` ids, each once. A run of fewer than RUN_IDS_MAX ids is shorter than the run
before it.

Limits: 8 bytes for each account. With a million accounts the first page after a start takes 0.4 s in all, in steps of
3 ms or less.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from heapq import merge
from typing import Final

import attrs

from bankd.types import AccountId

STEP_IDS: Final = 4_096
RUN_IDS_MAX: Final = 16_384  # a run of this length absorbs no further runs


@attrs.define(eq=False)
class SortedIds:
    """The account ids in sorted order. `ids` belongs to `Accounts`, and only grows."""

    _ids: Sequence[AccountId]
    count: int = 0  # how many of the ids are sorted into runs
    _runs: list[list[AccountId]] = attrs.field(factory=list)

    def catch_up(self) -> bool:
        """Sort some of the new ids. Return whether none is left."""
        if self.count < len(self._ids):
            run = sorted(self._ids[self.count : self.count + STEP_IDS])
            self.count += len(run)
            while self._runs and len(self._runs[-1]) <= len(run) < RUN_IDS_MAX:
                run = self._runs.pop() + run
                run.sort()  # fast: it finds the two sorted halves, and merges them
            self._runs.append(run)
        return self.count == len(self._ids)

    def after(self, id_: str, least: str = "") -> Iterator[AccountId]:
        """Return the sorted ids that are greater than `id_`, and not less than `least`.

        The order is by code point, which is also the byte order of their UTF-8.
        """
        # Only the stricter bound matters. `least` is inclusive, and `id_` is exclusive.
        find, bound = (bisect_left, least) if id_ < least else (bisect_right, id_)
        # Each tail is a lazy `run[start:]`. A slice would copy far more ids than a page needs.
        tails = [map(run.__getitem__, range(find(run, bound), len(run))) for run in self._runs]
        return merge(*tails)
