"""Random commands that also close periods, with value dates around the last closed day.

Entries often come right before, at or after the moment when a day has ended in every time zone.
"""

from datetime import date, timedelta

import attrs

from tests.core.ledger.drawn_holds import DrawWithHolds
from tests.core.ledger.naive_bank import earliest_today, period_end
from tests.core.ledger.naive_input import Limit


def around(day, *distances):
    return [(date.fromisoformat(day) + timedelta(distance)).isoformat() for distance in distances]


@attrs.define(eq=False)
class DrawWithPeriods(DrawWithHolds):
    def next_time(self):
        if self.chance(0.75):
            return super().next_time()
        day_ends_ns = period_end(Limit("out", "day", utc_offset_minutes=-720), self.naive.time)
        return max(day_ends_ns + self.random.choice([-1, -1, 0, 1]), self.naive.time + 1)

    def days(self):
        last_closed = self.naive.closings[-1][0] if self.naive.closings else earliest_today(self.naive.time)
        return around(last_closed, -40, 0, 0, 1, 1, 2, 400)

    def legs(self, tx_id, earlier):
        if self.chance(0.85):
            return [leg | self.some(value_date=(0.1, self.days())) for leg in super().legs(tx_id, earlier)]
        last_day = self.random.choice(around(earliest_today(self.naive.time), -3, -2, -1, -1, -1, 0, 0, 1))
        legs = [{"kind": "close_period", "last_day": last_day} | self.some(value_date=(0.2, [last_day]))]
        if self.chance(0.4):  # before it, the day is still open
            legs.insert(self.random.randrange(2), self.transfer() | {"value_date": last_day})
        return legs

    def changed(self, leg):
        if leg["kind"] == "close_period":
            return leg | {"last_day": self.random.choice(around(leg["last_day"], -1, 1))}
        return super().changed(leg)
