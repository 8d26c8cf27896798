"""What the velocity limits of an account have counted, and when periods and days end.

A velocity limit caps the amount or the number of an account's payments in a day, week or month. The rules are K43 to
K45 in docs/reference/rules.md.

The calendar is that of Python's `datetime`, so it shares nothing with the ledger's. It also accepts invalid limits and
days, because a call that got no answer may contain them, and the model still has to evaluate that call.
"""

from collections.abc import Iterable
from datetime import date, timedelta
from typing import Final, NamedTuple

from bankd.types import BALANCE_MAX, TIME_NS_MAX
from bankd.values.velocity_limits import Limit, LimitUse

MINUTE_NS: Final = 60 * 10**9
DAY_NS: Final = 24 * 60 * MINUTE_NS
FIRST_DAY: Final = date(1970, 1, 1)

# Identifies one counter in one period (`Counter.tally`). When a hold is released, its amount is given back only to the
# counters that counted it, and not, for example, to those of the next day.
Tally = tuple[str, str, str, int]


def period_end_ns(limit: Limit, time_ns: int) -> int:
    """Return the first midnight after this time at which a new period of the limit begins."""
    offset_ns = limit.utc_offset_minutes * MINUTE_NS
    # The clamp keeps an invalid offset or time within the range of `date`.
    local_ns = min(max(time_ns + offset_ns, -DAY_NS), TIME_NS_MAX)
    end = FIRST_DAY + timedelta(days=local_ns // DAY_NS + 1)  # the next local midnight
    while (limit.period == "week" and end.isoweekday() != 1) or (limit.period == "month" and end.day != 1):
        end += timedelta(days=1)
    return (end - FIRST_DAY).days * DAY_NS - offset_ns


def day_over_ns(day: str) -> int:
    """Return when a day such as 2026-11-30 has ended in the last time zone, UTC-12 (K45). An invalid day never ends."""
    try:
        return ((date.fromisoformat(day) - FIRST_DAY).days + 1) * DAY_NS + 12 * 60 * MINUTE_NS
    except ValueError:
        return TIME_NS_MAX


class Counter(NamedTuple):
    """A limit, and its usage in the period that ends at `ends_ns`. `since` is the id of the leg that set the limit."""

    limit: Limit
    since: str
    ends_ns: int
    amount: int = 0
    payments: int = 0

    def at(self, time_ns: int) -> "Counter":
        """Return the counter of the period that has this time."""
        return self if time_ns < self.ends_ns else Counter(self.limit, self.since, period_end_ns(self.limit, time_ns))

    @property
    def tally(self) -> Tally:
        return self.limit.direction, self.limit.period, self.since, self.ends_ns

    @property
    def use(self) -> LimitUse:
        return LimitUse(self.limit, self.amount, self.payments, self.ends_ns)

    @property
    def room(self) -> int:
        """The largest amount that the limit allows for one more payment."""
        if self.limit.count is not None and self.payments >= self.limit.count:
            return 0
        return self.room_in_amount

    @property
    def room_in_amount(self) -> int:
        """The most that the limit lets an extension or a capture add to an open hold."""
        return BALANCE_MAX if self.limit.amount is None else max(self.limit.amount - self.amount, 0)

    def counting(self, amount: int, payments: int) -> "Counter":
        """Return the counter with this usage added."""
        return self._replace(amount=min(self.amount + amount, BALANCE_MAX), payments=self.payments + payments)

    def giving_back(self, amount: int, payments: int) -> "Counter":
        """Return the counter with the usage of a released hold subtracted."""
        return self._replace(amount=self.amount - amount, payments=self.payments - payments)


def with_limits(counters: Iterable[Counter], limits: Iterable[Limit], leg_id: str, time_ns: int) -> tuple[Counter, ...]:
    """Return the counters of an account after this leg has set its limits."""
    before = {key_of(counter.limit): counter for counter in counters}
    after = []
    for limit in limits:
        fresh = Counter(limit, leg_id, period_end_ns(limit, time_ns))
        counter = before.get(key_of(limit), fresh)
        after.append(counter._replace(limit=limit))
    return tuple(after)


def key_of(limit: Limit) -> tuple[str, str, int]:
    """Return what must stay the same for a limit to keep what it has counted."""
    return limit.direction, limit.period, limit.utc_offset_minutes
