"""Random commands in which most legs are holds, captures, releases or changes of velocity limits, and times for them.

Entries often come right before, at or after an expiry or the end of a period.
"""

from datetime import UTC, datetime

import attrs

from tests.core.ledger.drawn_transactions import Draw
from tests.core.ledger.naive_bank import SIDES, period_end
from tests.core.ledger.naive_input import INT64_MAX, INT64_MIN, Limit

START_NS = int(datetime(2027, 12, 27, tzinfo=UTC).timestamp()) * 10**9  # before the end of a year, and a leap day
DAY_MS = 86_400_000
LIFETIMES = [{}, {"never_expires": True}, *[{"expires_in_ms": ms} for ms in (1, 2, 2, 2, 2, DAY_MS, 3660 * DAY_MS)]]
WINDOWS = [(direction, period) for direction in SIDES.values() for period in ("day", "week", "month")]
OFFSETS = [0, 0, 0, -720, 330, 840]
WRONG_LIMITS = [
    {Limit("out", "day")}, {Limit("out", "year", 1)}, {Limit("both", "day", 1)}, {Limit("in", "day", -1)},
    {Limit("in", "day", 1, -1)}, {Limit("in", "day", INT64_MAX + 1)}, {Limit("in", "day", 1, 1, 841)},
    {Limit("in", "day", 1, 1, -721)}, {Limit("in", "day", 1), Limit("in", "day", 2, 2, 60)},
    {Limit(*window, 1) for window in WINDOWS[:5]},
]  # fmt: skip


@attrs.define(eq=False)
class DrawWithHolds(Draw):
    """`step_ns`: the usual time between two entries."""

    step_ns: int = 100_000

    def next_time(self):
        naive, kind, moments = self.naive, self.random.random(), []
        if kind < 0.12:
            moments = [hold.expires for hold in naive.open_holds.values() if hold.expires]
        elif kind < 0.17:
            moments = [period_end(limit, naive.time) for one in naive.accounts.values() for limit in one.velocity]
        moments = [moment for moment in moments if naive.time + 1 < moment < naive.time + 32 * DAY_MS * 10**6]
        if not moments:
            return naive.time + self.step_ns
        return self.random.choice([min(moments), *moments]) + self.random.choice([-1, 0, 0, 1])

    def names(self):
        """Mostly three accounts, so that their holds and limits meet."""
        names = super().names()
        return names[:3] if self.chance(0.8) else names

    def changed(self, leg):
        match leg["kind"]:
            case "hold":
                leg = without(leg, "expires_in_ms", "never_expires")
                return leg | self.random.choice([*LIFETIMES, {"expires_in_ms": 7 * DAY_MS}])
            case "capture" | "release":
                amount = self.random.choice([{"rest": True}, {"amount": leg.get("amount", 1)}])
                other = self.random.choice([{}, {}, {"hold": "t1"}, {"kind": "release"}])
                return without(leg, "amount", "rest", "keep_open", "force") | amount | other
        return super().changed(leg)

    def malformed(self):
        if self.chance(0.7):
            return super().malformed()
        leg = {"kind": self.random.choice(["open", "update"]), "source": "a"}
        return self.tx_id(), [leg | {"velocity": frozenset(self.random.choice(WRONG_LIMITS))}], {}

    # Legs

    def legs(self, tx_id, earlier):
        kind, holds = self.random.random(), self.naive.open_holds
        if earlier and self.chance(0.5):  # so that more transactions take effect
            return []
        own = [(f"{tx_id}#{number}", leg) for number, leg in enumerate(earlier, 1) if leg["kind"] == "hold"]
        if own and kind < 0.4:
            id_, leg = self.random.choice(own)
            return self.settlements(id_, leg, leg["amount"])
        if kind < 0.3:
            return [self.hold()] * self.random.choice([1, 1, 1, 3, 5])
        if kind < 0.5 and holds:
            id_ = self.random.choice([*holds, *[id_ for id_ in holds if self.naive.is_due(holds[id_])] * 5])
            return self.settlements(id_, self.naive.rows[id_].sent, holds[id_].held)
        others = [(id_, row.sent) for id_, row in self.rows().items() if "target" in row.sent]
        if kind < 0.54 and others:  # holds that have ended or were refused, and rows that are no holds
            return self.settlements(*self.random.choice(others[-20:]), 1)
        if kind < 0.66:
            name = self.name()
            update = {"kind": "update", "source": name}
            first = [update | {"velocity": frozenset()}] * self.chance(0.15)
            return [*first, update | {"velocity": self.limits(name)}]
        if kind < 0.72:
            return [{"kind": "update", "source": self.name(), "floor": self.random.choice([INT64_MIN, -500, -5000])}]
        return super().legs(tx_id, earlier)

    def hold(self):
        if self.chance(self.edges):
            leg = self.huge()
        elif self.chance(0.4):
            leg = self.ordinary(max(self.names(), key=self.funds)) | {"amount": self.random.randint(4, 12)}
        else:
            leg = self.ordinary(self.name()) | self.random.choice([{}, {"up_to": True}, {"force": True}])
        if self.chance(self.edges / 2):
            sums = self.naive.held(leg["source"]), self.naive.incoming(leg["target"])
            leg["amount"] = self.near(*[INT64_MAX - one for one in sums], lowest=1)
        return leg | {"kind": "hold"} | self.random.choice(LIFETIMES) | self.texts()

    def funds(self, name):
        return name in self.naive.accounts and self.naive.available(name)

    def settlements(self, id_, hold, held):
        """One to three captures and releases of one hold. All but the last try to leave it open."""
        sides = {name: hold[name] for name in SIDES} if self.chance(0.95) else self.ordinary(self.name())
        named = {"hold": id_} | without(sides, "kind", "amount") | self.code(hold.get("currency", ""))
        legs = []
        for _ in range(self.random.choice([0, 0, 0, 1, 1, 2])):
            legs.append(named | self.random.choice([{"kind": "capture", "keep_open": True}, {"kind": "release"}]))
            legs[-1]["amount"] = self.random.choice([1, 1, max(held // 3, 1)])
            held -= legs[-1]["amount"]
        last = named | self.random.choice([{"rest": True}, {"amount": self.near(held, held // 2, 1, lowest=1)}])
        if self.chance(0.4):
            return [*legs, last | {"kind": "release"}]
        flags = self.some(force=(0.2, [True]), keep_open=(0.4 * ("amount" in last), [True]))
        return [*legs, last | {"kind": "capture"} | flags]

    def settings(self, name, *, removes=False):
        return super().settings(name, removes=removes) | self.some(velocity=(0.2, [self.limits(name)]))

    def limits(self, name):
        """Mostly the limits that the account has, with other figures."""
        present = self.naive.accounts[name].velocity if name in self.naive.accounts else ()
        offsets = {limit[:2]: limit.utc_offset_minutes for limit in present if self.chance(0.85)}
        for window in self.random.sample(WINDOWS, self.random.randrange(3)):
            offsets[window] = self.random.choice(OFFSETS)
        figures = [(self.random.randrange(200), None), (None, self.random.randrange(8)), (300, 10), (INT64_MAX, None)]
        figures += [(None, INT64_MAX), (None, 50)] * 2 * (self.edges > 0)
        limits = [Limit(*window, *self.random.choice(figures), offset) for window, offset in offsets.items()]
        return frozenset(limits[:4])

    def ordinary(self, name):
        leg = super().ordinary(name)
        known = [(leg[side], direction) for side, direction in SIDES.items() if leg[side] in self.naive.accounts]
        rooms = [(limit.amount or INT64_MAX) - used for one in known for limit, used, _, _ in self.naive.uses(*one)]
        rooms = [room for room in rooms if room < 1000 or self.chance(self.edges)]
        return leg | {"amount": self.near(*rooms, lowest=1)} if rooms and self.chance(0.2) else leg


def without(leg, *names):
    return {name: value for name, value in leg.items() if name not in names}
