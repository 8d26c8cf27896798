"""The simulator's random calls, aimed at the edges of the rules.

The simulator draws its calls before a run, so it cannot know which take effect. A test can look at the reference bank.
So it moves amounts, bounds and times to where a rule begins to refuse, prefers the holds that are open, and spoils some
calls. New kinds of legs belong in `bankd/simulator/world/draw`, and come here by themselves.
"""

from datetime import UTC, date, datetime, timedelta
from itertools import accumulate

import attrs

from bankd.core.labels import pack_labels
from bankd.core.ledger.commands import CreateAccount, Leg, SubmitTransactions, SubmitTransfers, Transaction
from bankd.core.velocity import DIRECTIONS, PERIODS, pack_limits
from bankd.simulator.history.records import Open
from bankd.simulator.reference.limits import DAY_NS, day_over_ns, period_end_ns
from bankd.simulator.reference.validity import broken_rule
from bankd.simulator.reference.values import INT64_MAX, INT64_MIN, Account
from bankd.simulator.world.client import batch_of
from bankd.simulator.world.draw.cards import CardTeller
from bankd.simulator.world.draw.holds import HoldTeller
from bankd.simulator.world.draw.periods import closing_legs
from bankd.simulator.world.draw.spending import PAID, SpendTeller
from bankd.simulator.world.draw.transactions import DAYS, Teller, given, make_leg
from bankd.simulator.world.draw.waterfalls import LoanTeller
from bankd.simulator.world.plans.plan import Move, Submit
from bankd.simulator.world.random import PPM, Stream
from bankd.types import LegKind, Reason
from bankd.values.velocity_limits import Limit

START_NS = int(datetime(2027, 12, 27, tzinfo=UTC).timestamp()) * 10**9  # before the end of a year, and a leap day
DAY_MS = 86_400_000
LIFETIMES_MS = (1, 2, 2, 2, 2, DAY_MS, 7 * DAY_MS, 3660 * DAY_MS)
WINDOWS = [(direction, period) for direction in DIRECTIONS for period in PERIODS]

# Each of these makes a leg of that kind invalid, whatever else it has. None removes a field.
FAULTS = {
    "transfer": [
        {"amount": 0}, {"amount": -1}, {"source": "@opening"}, {"target": ""}, {"source": "a", "target": "a"},
        {"up_to": True, "force": True}, {"up_to": True, "reverses": "t1"}, {"sweep": True, "up_to": None},
        {"currency": "eur"}, {"currency": "E"}, {"currency": "1A"}, {"currency": "E" * 13}, {"currency": "EUR\n"},
        {"memo": "é" * 128 + "x"}, {"value_date": "2026-02-29"}, {"value_date": "20261130"}, {"floor": 0},
    ],
    "open": [
        {"source": "@x"}, {"floor": 1, "ceiling": 0}, {"state": "shut"}, {"account_labels": {"k": ""}},
        {"account_labels": {"": "v"}}, {"account_labels": {"k=": "v"}}, {"account_labels": {"k": "\x1e"}},
        {"account_labels": {"k": "é" * 256}}, {"account_labels": {f"k{n}": "v" for n in range(17)}},
    ],
    "hold": [
        {"amount": 0}, {"expires_in_ms": 0}, {"expires_in_ms": 3660 * 86_400_000 + 1}, {"up_to": True, "force": True},
        {"expires_in_ms": 1, "never_expires": True}, {"up_to": True, "sweep": True}, {"rest": True, "amount": None},
        {"reverses": "t1"}, {"source": "a", "target": "a"}, {"target": "@opening"}, {"held": 1},
    ],
    "capture": [
        {"hold": None}, {"hold": "x" * 129}, {"amount": 1, "rest": True}, {"amount": None, "rest": None},
        {"amount": None, "rest": True, "keep_open": True}, {"up_to": True}, {"source": "a", "target": "a"},
    ],
    "release": [{"hold": None}, {"force": True}, {"keep_open": True}, {"amount": -1}, {"target": ""}, {"released": 1}],
    "update": [{"source": "@opening"}, {"floor": 1, "ceiling": 0}, {"state": "Open"}, {"reference": "a\tb"}],
    "check": [{"source": ""}, {"source": "x" * 129}, {"force": True}],
    "currency": [{"exponent": 10}, {"exponent": None}, {"currency": None}, {"is_default": True, "exponent": 3}],
    "close_period": [{"last_day": None}, {"last_day": "1969-12-31"}, {"last_day": "2027-02-29"}, {"source": "a"}],
}  # fmt: skip
WRONG_IN_CHAINS = [
    {"amount": 2**40 + 1}, {"target": "elsewhere"}, {"currency": "CHF"}, {"force": True, "up_to": None, "sweep": None},
    {"reverses": "t1", "up_to": None, "sweep": None},
]  # fmt: skip
WRONG_LIMITS = [
    {Limit("out", "day")}, {Limit("out", "year", 1)}, {Limit("both", "day", 1)}, {Limit("in", "day", -1)},
    {Limit("in", "day", 1, -1)}, {Limit("in", "day", INT64_MAX + 1)}, {Limit("in", "day", 1, 1, 841)},
    {Limit("in", "day", 1, 1, -721)}, {Limit("in", "day", 1), Limit("in", "day", 2, 2, 60)},
    {Limit(*window, 1) for window in WINDOWS[:5]},
]  # fmt: skip


def changed(leg, **fields):
    """Return the leg with these fields. None removes one."""
    if isinstance(fields.get("account_labels"), dict):
        fields["account_labels"] = pack_labels(fields["account_labels"])
    fields = {"source": leg.source, "target": leg.target, "amount": leg.amount, **leg.values, **fields}
    return make_leg(leg.kind, **given(**fields))


def around(day, *distances):
    return [(date.fromisoformat(day) + timedelta(distance)).isoformat() for distance in distances]


class Aimed(Teller):
    """`edges`: how often a number is near the limits of 64 bits. `plain`: how many commands come before legs."""

    def __init__(self, seed, bank, *, edges=0.0, plain=0, **more):
        super().__init__(Stream(seed, "aimed calls"), **more)
        self.bank, self._edges, self._plain, self._pick = bank, edges, plain, self._stream.pick
        self._unit, self._has_managers = 4, True

    def days(self):
        """The value dates of legs, and the ends of lists by value date."""
        return DAYS

    def next_time(self):
        return self.bank.time_ns + 1000

    def sent(self):
        """Return a command that sends all valid transactions again."""
        return SubmitTransactions([one for one in self._sent if not broken_rule(one)], "late")

    def command(self):
        self._plain -= 1
        if self._plain >= 0:
            return self._creation() if self._one_in(3) else batch_of(attrs.evolve(self._old_move(), caller=""))
        match request := self._write():
            case Open():
                return self._creation()
            case Move(caller=caller):
                batch = batch_of(request)
                callers = {"caller": [caller] * len(batch)} if caller else {}
                return SubmitTransfers(*batch.columns[:4], {**batch.optional, **callers})
        transactions = list(request.transactions)
        if self._one_in(4):  # The same legs are first undone, which must leave no trace.
            last = transactions[-1]
            undone = (*last.legs, make_leg(LegKind.CHECK, "z", balance_min=0))
            transactions.insert(-1, self._remember(Transaction(f"undone {last.tx_id}", undone, last.values)))
        if self._one_in(10):
            transactions.insert(self._stream.below(2), self._malformed(self._transaction()))
        return SubmitTransactions(transactions, request.caller, request.unforced)

    def _write(self):
        return next(one for one in iter(self.request, None) if isinstance(one, Open | Move | Submit))

    def _creation(self):
        initial = self._stream.below(300)
        name = self._pick(("a0", "a1", "a2", "a2", self._pick(["a3", *self._new_accounts[-1:]])))
        request_id = self._pick((None, None, None, "r1", "t1"))
        return CreateAccount(name, INT64_MAX - initial if self._chance(self._edges) else initial, request_id)

    def _malformed(self, valid):
        tx_id, legs, shared = valid.tx_id, valid.legs, valid.values
        place = self._stream.below(len(legs))
        limits = pack_limits(self._pick(WRONG_LIMITS))
        others = [
            ("", legs, shared),
            ("x" * 124, legs * 2, shared),
            (tx_id, [], shared),
            (tx_id, [make_leg(self._pick([LegKind.UPDATE, LegKind.CHECK]), "a0")], shared),
            (tx_id, [Leg(self._pick([LegKind.EMPTY, LegKind.TRANSACTION, LegKind.EXPIRE]))], shared),
            (tx_id, legs, {"labels": pack_labels({"k": ""})}),
            (tx_id, legs, {"value_date": "2026-1-30"}),
            *[(tx_id, [make_leg(kind, "a0", velocity=limits)], {}) for kind in (LegKind.OPEN, LegKind.UPDATE)] * 3,
        ]
        spoilt = changed(legs[place], **self._pick(FAULTS[legs[place].kind]))
        malformed = Transaction(*self._pick(others) if self._one_in(3) else (tx_id, [*legs[:place], spoilt], shared))
        assert broken_rule(malformed), malformed
        return malformed

    # Retries

    def _again(self, before):
        """Also with another leg, and with a leg that repeats what it gets from its transaction."""
        if not self._one_in(4):
            return super()._again(before)
        legs, place = list(before.legs), self._stream.below(len(before.legs))
        texts = {name: text for name, text in before.values.items() if name not in ("labels", *legs[place].values)}
        legs[place] = changed(legs[place], **texts) if self._one_in(2) else self._any_legs()[0]
        return attrs.evolve(before, legs=tuple(legs))

    def _changed(self, leg):
        if leg.kind in (LegKind.TRANSFER, LegKind.OPEN) and leg.values and self._one_in(2):
            return changed(leg, **{self._pick(sorted(leg.values)): None})
        if leg.kind is LegKind.OPEN and "currency" not in leg.values:
            return changed(leg, currency="EUR")
        return super()._changed(leg)

    def _row(self):
        tx_id, leg = super()._row()
        if self._sent[-1].legs == (leg,) and self._sent[-1].tx_id == tx_id:
            leg = changed(leg, **self._texts() | {"value_date": None})
            self._sent[-1], self._transfers[-1] = Transaction(tx_id, (leg,)), (tx_id, leg)
        return tx_id, leg

    # Figures

    def _chance(self, share):
        return self._stream.chance(int(share * PPM))

    def _near(self, *numbers, lowest=INT64_MIN):
        if self._chance(self._edges):
            numbers = (INT64_MAX, INT64_MIN, *numbers)
        return min(max(self._pick(numbers) + self._pick([-1, 0, 0, 1]), lowest), INT64_MAX)

    def _state_of(self, name):
        return self.bank.books.accounts.get(name, Account())

    def _aimed(self, leg):
        """Now and then, ask for about as much as a bound, a velocity limit or 64 bits allow."""
        source, target, now = self._state_of(leg.source), self._state_of(leg.target), self.bank.time_ns
        lowest, highest = source.balance - source.held, target.balance + target.incoming
        if self._chance(self._edges / 2):
            rooms = lowest - INT64_MIN, INT64_MAX - highest, INT64_MAX - source.held, INT64_MAX - target.incoming
            return changed(leg, amount=self._near(*rooms, lowest=1))
        counters = source.counters("out", now) + target.counters("in", now)
        edges = [lowest - source.floor, lowest, target.ceiling - highest]
        edges += [(one.limit.amount or INT64_MAX) - one.amount for one in counters]
        edges = [edge for edge in edges if 0 <= edge < 1000 or self._chance(self._edges)]
        return changed(leg, amount=self._near(*edges, lowest=1)) if edges and self._one_in(3) else leg

    def _plain_transfer(self, source="", target=""):
        return self._aimed(super()._plain_transfer(source, target))

    def _any_legs(self):
        if self._one_in(20):  # Together they may be too many labels.
            name = self._account()
            return [make_leg(LegKind.UPDATE, name, account_labels=self._labels()) for _ in range(4)]
        if not self._one_in(12):
            return super()._any_legs()
        paid = self._plain_transfer()  # It is reversed at once, by the id that its transaction will get.
        back = {"source": paid.target, "target": paid.source, "reverses": f"t{self._count + 1}#1"}
        return [paid, changed(paid, **back, amount=self._near(paid.amount, 1, lowest=1))]

    def _reversal(self):
        paid = [row for row in self.bank.rows.values() if row.record.amount and row.done.reason is Reason.OK]
        if not paid or self._one_in(5):
            return super()._reversal()
        row = self._pick(paid[:: self._pick([1, 12])])
        left = row.record.amount - sum(one.amount for one in self.bank.reversals.get(row.record.tx_id, ()))
        sides = (row.sent.source, row.sent.target) if self._one_in(10) else (row.sent.target, row.sent.source)
        values = {"currency": row.currency, "reverses": row.record.tx_id, "force": self._one_in(5)}
        return make_leg(LegKind.TRANSFER, *sides, self._near(left, 1, 1, lowest=1), **values)

    def _update(self):
        leg = super()._update()
        balance = self._state_of(leg.source).balance
        if self._one_in(4):
            bounds = sorted([self._near(balance, -50), self._near(balance, balance + 30)])
            return changed(leg, floor=bounds[0], ceiling=self._pick([bounds[1], None]))
        return leg

    def _check(self):
        leg = super()._check()
        account = self._state_of(leg.source)
        return changed(leg, **{name: self._near(getattr(account, name[:-4])) for name in leg.values})

    def _texts(self):
        texts = super()._texts()
        return texts | {"value_date": self._pick(self.days())} if "value_date" in texts else texts

    def _new_name(self, letter):
        """Some names are not ASCII, and lists sort them by their bytes."""
        return super()._new_name(self._pick(["n", "nä", "nö"]) if letter == "n" else letter)


class AimedWithHolds(Aimed, HoldTeller):
    """Entries often come right before, at or after an expiry or the end of a period."""

    def __init__(self, seed, bank, **options):
        super().__init__(seed, bank, faults=(), **options)
        self._limited_ppm = 300_000

    def next_time(self):
        books, now, moments = self.bank.books, max(self.bank.time_ns, START_NS), []
        if self._one_in(8):
            moments = [hold.expires_ns for hold in books.holds.values() if hold.expires_ns]
        elif self._one_in(16):
            moments = [period_end_ns(used.limit, now) for one in books.accounts.values() for used in one.velocity]
        moments = [moment for moment in moments if now + 1 < moment < now + 32 * DAY_NS]
        return self._pick([min(moments), *moments]) + self._pick([-1, 0, 0, 1]) if moments else now + 100_000

    def _write(self):
        if "cx" not in self.bank.books.accounts:
            return Submit(tuple(one for call in self.first_calls() for one in getattr(call, "transactions", ())))
        return super()._write() if self._one_in(3) else self._payments()

    def _card_transfer(self):
        return self._aimed(super()._card_transfer())

    def _lifetime(self):
        return super()._lifetime() if self._one_in(3) else {"expires_in_ms": self._pick(LIFETIMES_MS)}

    def _hold_legs(self):
        """Also many holds at once, and one hold in many parts, so that the limits on both are reached."""
        if self._one_in(8):
            return [changed(self._hold(), amount=self._unit)] * self._pick([3, 5])
        if not self.bank.books.holds or not self._one_in(4):
            return super()._hold_legs()
        last = self._take()
        part = changed(last, amount=1, rest=None, keep_open=last.kind is LegKind.CAPTURE)
        return [*[part] * self._pick([0, 0, 1, 2, 3]), last]

    def _recent_hold(self):
        holds = self.bank.books.holds
        if not holds or self._one_in(6):
            return super()._recent_hold()
        id_ = self._pick([*holds, *[id_ for id_ in holds if holds[id_].is_due(self.bank.time_ns)] * 5])
        return id_, changed(self.bank.rows[id_].sent, amount=self._near(holds[id_].held, lowest=1))

    def _limiting(self):
        """Mostly the limits that the account has, with other figures. Sometimes they are removed first."""
        [leg] = super()._limiting()
        present = [counter.limit for counter in self._state_of(leg.source).velocity]
        if present and not self._one_in(3):
            again = [self._limit(one.direction, one.period) for one in present]
            leg = changed(leg, velocity=pack_limits(again))
        return [changed(leg, velocity=pack_limits(()))] * self._one_in(6) + [leg]

    def _limit(self, direction, period):
        limit = super()._limit(direction, period)
        if self._chance(self._edges):
            return attrs.evolve(limit, **self._pick([{"amount": INT64_MAX}, {"amount": None, "count": INT64_MAX}]))
        return limit


class AimedWithPeriods(AimedWithHolds):
    """Value dates are around the last closed day, and entries around the moment when a day has ended everywhere."""

    def _today(self):
        """The date at UTC-12."""
        return around("1970-01-01", (self.bank.time_ns - DAY_NS // 2) // DAY_NS)[0]

    def next_time(self):
        if not self.bank.time_ns or not self._one_in(4):
            return super().next_time()
        return max(day_over_ns(self._today()) + self._pick([-1, -1, 0, 1]), self.bank.time_ns + 1)

    def days(self):
        closings = self.bank.books.closings
        return around(closings[-1][0] if closings else self._today(), -40, 0, 0, 1, 1, 2, 400)

    def _hold_legs(self):
        for day in around(self._today(), -1, 0):
            if abs(day_over_ns(day) - self.bank.time_ns) <= 1 and self._one_in(2):
                return [make_leg(LegKind.CLOSE_PERIOD, last_day=day)]
        if self._one_in(4):
            return list(closing_legs(self._stream, self._pick(around(self._today(), -3, -2, -1, -1, -1, 0, 0, 1))))
        legs = super()._hold_legs()
        return [changed(leg, value_date=self._pick(self.days())) if self._one_in(10) else leg for leg in legs]

    def _changed(self, leg):
        if leg.kind is LegKind.CLOSE_PERIOD:
            return changed(leg, last_day=self._today())
        return super()._changed(leg)


class AimedWithSpending(AimedWithHolds, SpendTeller):
    """Entries often come right before, at or after the end of a grant. Chains ask for about what their sources have."""

    def _time_ns(self):
        return self.bank.time_ns

    def next_time(self):
        now = self.bank.time_ns
        ends = [
            one.spend_until for one in self.bank.books.accounts.values() if now + 1 < one.spend_until < now + DAY_NS
        ]
        return min(ends) + self._pick([-1, 0, 0, 1]) if ends and self._one_in(3) else super().next_time()

    def _hold_legs(self):
        """More chains, and more sources with a state or with limits."""
        if PAID not in self.bank.books.accounts:
            return self._granting()
        if self._one_in(8):
            return [make_leg(LegKind.UPDATE, self._grant(), **(given(**self._settings()) or {"state": "open"}))]
        return self._one_of(self._chain, self._chain, self._granting) if self._one_in(2) else super()._hold_legs()

    def _grant(self):
        """Mostly one that exists and has money, whether it has ended or not."""
        funded = [name for name in self._grants if self._state_of(name).balance > 0]
        return self._pick(funded[-6:]) if funded and not self._one_in(4) else super()._grant()

    def _chain(self):
        legs = super()._chain()
        sources = [self._state_of(name) for name in dict.fromkeys(leg.source for leg in legs)]
        sums = accumulate(0 if one.has_ended(self.bank.time_ns) else one.available for one in sources)
        amount = self._near(*sums, lowest=1)
        return legs if self._one_in(3) else [changed(leg, amount=amount) for leg in legs]

    def _malformed(self, valid):
        if self._one_in(2):
            return super()._malformed(valid)
        first, second, *_ = legs = self._chain()
        other_kind = LegKind.HOLD if first.kind is LegKind.TRANSFER else LegKind.TRANSFER
        wrong = self._pick([
            legs[1:],
            [changed(first, up_to=None, sweep=None), second],
            [make_leg(other_kind, first.source, first.target, first.amount, up_to=True), second],
            *[[first, changed(second, **fields)] for fields in WRONG_IN_CHAINS],
            [first, make_leg(LegKind.CAPTURE, second.source, second.target, second.amount, hold="h", continues=True)],
            *[[make_leg(LegKind.UPDATE, "a0", spend_until=end)] for end in (0, -1, 365 * DAY_NS - 1, INT64_MAX + 1)],
        ])  # fmt: skip
        malformed = Transaction(valid.tx_id, wrong)
        assert broken_rule(malformed), malformed
        return malformed


class AimedWithWaterfalls(AimedWithSpending, LoanTeller):
    """Waterfalls offer about what their targets can take, or what their source has."""

    def _hold_legs(self):
        return super()._hold_legs() if self._one_in(3) else LoanTeller._hold_legs(self)

    def _waterfall(self):
        legs = super()._waterfall()
        targets = [self._state_of(name) for name in dict.fromkeys(leg.target for leg in legs)]
        sums = accumulate(max(-one.balance - one.incoming, 0) for one in targets)
        amount = self._near(*sums, self._state_of(legs[0].source).balance, lowest=1)
        return legs if self._one_in(3) else [changed(leg, amount=amount) for leg in legs]

    def _malformed(self, valid):
        first = make_leg(LegKind.TRANSFER, PAID, "d0", 5, to_ceiling=True)
        second = make_leg(LegKind.TRANSFER, PAID, "d1", 5, continues=True)
        wrong = self._pick([
            *[[changed(first, **fields)] for fields in ({"force": True}, {"reverses": "t"}, {"at_most": -1})],
            *[[first, changed(second, **fields)] for fields in ({"source": "a0"}, {"amount": 4}, {"currency": "JPY"})],
            [changed(first, up_to=True), second],
            [changed(first, up_to=True), changed(second, up_to=True)],
            [changed(first, to_ceiling=None, up_to=True), changed(first, continues=True)],
            [make_leg(LegKind.HOLD, PAID, "d0", 5, to_ceiling=True)],
        ])  # fmt: skip
        malformed = Transaction(valid.tx_id, wrong)
        assert broken_rule(malformed), malformed
        return malformed


class AimedWithCards(AimedWithHolds, CardTeller):
    """What is added to a hold is about as much as a bound, a velocity limit or 64 bits allow."""

    def _added(self, hold):
        return self._aimed(changed(hold, amount=super()._added(hold))).amount

    def _malformed(self, valid):
        more = make_leg(LegKind.EXTEND, "c0", "c1", 5, hold="h")
        wrong = self._pick([
            *[changed(more, **fields) for fields in ({"amount": 0}, {"hold": None}, {"force": True}, {"up_to": True})],
            changed(more, amount=-1, never_expires=True),
            make_leg(LegKind.CAPTURE, "c0", "c1", hold="h", rest=True, beyond_hold=True),
            make_leg(LegKind.CAPTURE, "c0", "c1", 5, hold="h", beyond_hold=True, beyond=1),
        ])  # fmt: skip
        malformed = Transaction(valid.tx_id, [wrong])
        assert broken_rule(malformed), malformed
        return malformed


class AimedWithEverything(AimedWithPeriods, AimedWithWaterfalls, AimedWithCards):
    """Chains, waterfalls and growing holds meet closed periods and each other."""
