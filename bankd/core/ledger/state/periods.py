"""The closed accounting periods. A payment with a value date in a closed period is refused (K45, K46).

A period ends with a day, and includes all days before it. So the rules compare a value date only with the last
`Closing`. Earlier closings are kept for financial statements, which report the log index at which their period became
final.

Days are texts such as 2026-11-30, which sort as the days do.

Invariant: each closing has a later day than the one before, and a day can be closed only after it has ended. So there
is at most one closing for each day since 1970.

See docs/reference/rules.md for K45 and K46.
"""

from bisect import bisect_right
from operator import attrgetter

import attrs

from bankd.core.ledger.commands import Closing


@attrs.define(eq=False)
class Periods:
    """Owns the closings. `closings` is replaced and never changed, so a snapshot in progress can share it."""

    closings: tuple[Closing, ...] = ()

    @property
    def last_day(self) -> str:
        """The last day that is closed, or an empty text, which sorts before every day."""
        return self.closings[-1].last_day if self.closings else ""

    def last_day_at(self, index: int) -> str:
        """Return what `last_day` was right after this log index."""
        count = bisect_right(self.closings, index, key=attrgetter("index"))
        return self.closings[count - 1].last_day if count else ""

    def replace(self, closings: tuple[Closing, ...]) -> None:
        self.closings = closings
