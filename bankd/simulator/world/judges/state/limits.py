"""K43, K44: what the velocity limits of an account have counted, in the judges' bank.

The calendar is that of Python's `datetime`, so it shares nothing with the ledger's. A counter remembers the ids of the
holds that it has counted, and forgets them with its period. So only these can give anything back to it.
"""

from collections.abc import Iterable
from datetime import date, timedelta
from typing import Final, NamedTuple

from bankd.core.velocity import Limit, LimitUse
from bankd.simulator.world.clocks import DAY_NS, S
from bankd.types import BALANCE_MAX, TxId

FIRST_DAY: Final = date(1970, 1, 1)


def period_end_ns(limit: Limit, time_ns: int) -> int:
    """Return the first midnight after this time at which a new period of the limit begins."""
    offset_ns = limit.utc_offset_minutes * 60 * S
    day = FIRST_DAY + timedelta(days=(time_ns + offset_ns) // DAY_NS + 1)
    while not {"day": True, "week": day.isoweekday() == 1, "month": day.day == 1}[limit.period]:
        day += timedelta(days=1)
    return (day - FIRST_DAY).days * DAY_NS - offset_ns


class Counter(NamedTuple):
    limit: Limit
    ends_ns: int = 0
    amount: int = 0
    payments: int = 0
    holds: frozenset[TxId] = frozenset()

    def at(self, time_ns: int) -> "Counter":
        """Return the counter of the period that has this time."""
        return self if time_ns < self.ends_ns else Counter(self.limit, period_end_ns(self.limit, time_ns))

    @property
    def use(self) -> LimitUse:
        return LimitUse(self.limit, self.amount, self.payments, self.ends_ns)

    @property
    def room(self) -> int:
        """The largest amount that the limit allows for one more payment."""
        if self.limit.count is not None and self.payments >= self.limit.count:
            return 0
        return BALANCE_MAX if self.limit.amount is None else max(self.limit.amount - self.amount, 0)

    def counting(self, amount: int, holds: Iterable[TxId]) -> "Counter":
        return self._replace(amount=self.amount + amount, payments=self.payments + 1, holds=self.holds.union(holds))

    def giving_back(self, hold_id: TxId, amount: int, payments: int) -> "Counter":
        if hold_id not in self.holds:
            return self
        return self._replace(amount=self.amount - amount, payments=self.payments - payments)


def with_limits(counters: Iterable[Counter], limits: Iterable[Limit]) -> tuple[Counter, ...]:
    """Return the counters of an account that gets these limits, in the order in which they are tested."""
    before = {key_of(counter.limit): counter for counter in counters}
    return tuple(before.get(key_of(one), Counter(one))._replace(limit=one) for one in sorted(limits, key=key_of))


def key_of(limit: Limit) -> tuple[str, str, int]:
    """Return what must stay the same for a limit to keep what it has counted."""
    return limit.direction, limit.period, limit.utc_offset_minutes
