"""The rules of the bank: what each leg does to accounts, holds, currencies and periods, and why it is refused.

Each rule is one condition here, and the first one that fails gives the reason. K26 and similar ids name the rules in
docs/reference/rules.md.

A leg tests all its rules before it changes anything. All values in the books are immutable, so a copy of their dicts
is enough to undo a transaction. `values` defines them.

Further terms and fields:

- A `Place` is the context of a leg: the log index, the timestamp and the caller.
- The legs of a chain or a waterfall are linked by `continues`, and share one amount. Each leg takes what the earlier
  legs left.
- A capture *beyond* a hold takes more than the hold has reserved. The excess is tested like a transfer.
- A leg with `up_to` takes what its source can give, even if that is less than its amount. `at_most` caps a leg's share.
- An account *has ended* once its `spend_until` has passed.

A refusal raises `Declined`. Its second argument, `available`, is an amount for the message, such as what the source
could have paid.
"""

from collections.abc import Mapping, MutableMapping, Sequence
from copy import copy
from typing import Final

import attrs

from bankd.simulator.reference.limits import Tally, day_over_ns, with_limits
from bankd.simulator.reference.values import (
    INT64_MAX,
    INT64_MIN,
    Account,
    Currencies,
    Declined,
    Effect,
    Leg,
    Place,
    ReferenceHold,
    Reversible,
)
from bankd.types import OPENING_ACCOUNT, AccountId, AccountState, Currency, LegKind, LogIndex, Reason

REVERSALS_MAX: Final = 100  # K20
CURRENCIES_MAX: Final = 1_000  # K27
HOLD_PARTS_MAX: Final = 100  # K39
HOLD_EXTENSIONS_MAX: Final = 100  # K61
EXPIRIES_MAX: Final = 1_000  # K40: in one log entry
HOLDS_MAX: Final = 1_000_000  # K42
HOLDS_RESERVED: Final = 100_000  # K42: this many of HOLDS_MAX are reserved for callers with few holds
CALLER_HOLDS_FEW: Final = 1_000  # K42

NO_DEBITS: Final = frozenset({AccountState.NO_DEBITS, AccountState.FROZEN, AccountState.CLOSED})
NO_CREDITS: Final = frozenset({AccountState.NO_CREDITS, AccountState.FROZEN, AccountState.CLOSED})


@attrs.define(slots=False)
class Books:
    """The state of the bank. Holds and reversible payments are kept by the ids of their legs."""

    accounts: MutableMapping[AccountId, Account] = attrs.field(factory=lambda: {OPENING_ACCOUNT: Account()})
    holds: MutableMapping[str, ReferenceHold] = attrs.field(factory=dict)
    reversible: MutableMapping[str, Reversible] = attrs.field(factory=dict)
    currencies: Currencies = attrs.field(factory=Currencies)
    # For each leg that extended the closed period: the new last closed day, and the leg's log index.
    closings: tuple[tuple[str, LogIndex], ...] = ()

    def copy(self) -> "Books":
        return Books(copy(self.accounts), copy(self.holds), copy(self.reversible), self.currencies, self.closings)

    def transact(self, legs: Mapping[str, Leg], place: Place) -> list[Effect]:
        """Run these legs, keyed by their ids. If a leg is refused, roll back the others and raise Declined (K24)."""
        before = self.copy() if len(legs) > 1 else self  # A single leg changes nothing if it is refused.
        effects: list[Effect] = []
        taken = 0  # by the earlier legs of the present chain
        is_waterfall = False
        try:
            for (leg_id, leg), is_in_chain in zip(legs.items(), in_chains([*legs.values()]), strict=True):
                is_dated_back = self._is_closed(leg.value_date)
                # A leg dated into a closed period first runs on a copy, because every other reason for a refusal takes
                # precedence (K46).
                books = self.copy() if is_dated_back else self
                taken = taken + effects[-1].amount if leg.continues and effects else 0
                if not leg.continues:  # The first leg of a chain decides its kind.
                    is_waterfall = leg.to_ceiling
                if is_waterfall:
                    effect = books._run_in_waterfall(leg_id, leg, place, taken)
                elif is_in_chain or leg.at_most is not None:
                    effect = books._run_in_chain(leg_id, leg, place, taken)
                else:
                    effect = books._run(leg_id, leg, place)
                if is_dated_back:
                    raise Declined(Reason.PERIOD_CLOSED)
                effects.append(effect)
        except Declined as refusal:
            vars(self).update(vars(before))  # Roll back all fields.
            refusal.leg = len(effects) + 1
            raise
        return effects

    def _run(self, leg_id: str, leg: Leg, place: Place) -> Effect:
        match leg.kind:
            case LegKind.TRANSFER:
                return self._transfer(leg_id, leg, place)
            case LegKind.HOLD:
                return self._hold(leg_id, leg, place)
            case LegKind.EXTEND:
                return self._extend(leg, place)
            case LegKind.CAPTURE if leg.beyond_hold:
                return self._capture_beyond(leg_id, leg, place)
            case LegKind.CAPTURE | LegKind.RELEASE:
                return self._settle(leg_id, leg, place)
            case LegKind.OPEN:
                self._open(leg_id, leg, place)
            case LegKind.UPDATE:
                [account] = self._existing(leg.source)
                self._configure(leg_id, leg, account._replace(updated_index=place.log_index), place)
            case LegKind.CHECK:
                self._check(leg, place.time_ns)
            case LegKind.CURRENCY:
                self._add_currency(Currency(leg.currency, leg.exponent or 0, leg.is_default))
            case LegKind.CLOSE_PERIOD:
                self._close_period(leg.last_day, place)
        return Effect()

    def _existing(self, *names: AccountId) -> list[Account]:
        accounts = [account for name in names if (account := self.accounts.get(name))]
        if len(accounts) < len(names):
            raise Declined(Reason.INVALID_ACCOUNT, missing=tuple(name for name in names if name not in self.accounts))
        return accounts

    # Transfers (K20, K26 to K30)

    def _transfer(self, leg_id: str, leg: Leg, place: Place) -> Effect:
        source, target = self._parties(leg, place)
        if leg.reverses:
            left = self._left_to_reverse(leg)
            if leg.amount > left:
                raise Declined(Reason.INVALID_REVERSAL, left)
        amount = self._admit(leg, source, target, place.time_ns)
        if amount:
            self._count(leg, source, target, amount, place.time_ns)
            self._move(leg_id, leg, amount)
        return Effect(amount)

    def _parties(self, leg: Leg, place: Place) -> tuple[Account, Account]:
        """Test what every leg with two accounts needs. Return both, without the settings that this leg skips."""
        source, target = self._existing(leg.source, leg.target)
        if AccountState.CLOSED in (source.state, target.state):
            raise Declined(Reason.ACCOUNT_CLOSED)
        self._check_currency(leg, source, target)
        return _as_seen_by(leg, source, leg.source, place), _as_seen_by(leg, target, leg.target, place)

    def _check_currency(self, leg: Leg, source: Account, target: Account) -> None:
        if not source.currency == target.currency == self.currencies.meant_by(leg.currency):
            raise Declined(Reason.CURRENCY_MISMATCH)

    def _left_to_reverse(self, leg: Leg) -> int:
        original = self.reversible.get(leg.reverses)
        if original is None or (original.source, original.target) != (leg.target, leg.source):
            return 0
        return original.left if original.reversals < REVERSALS_MAX else 0

    def _admit(self, leg: Leg, source: Account, target: Account, time_ns: int, payments: int = 1) -> int:
        """Test a transfer or a hold against the settings of its accounts. Return its amount, which `up_to` lowers.

        `payments` is what the leg adds to the payment count of velocity limits: 0 if it only adds to an open hold.
        """
        _check_states(source, target)
        if source.has_ended(time_ns):
            raise Declined(Reason.ACCOUNT_EXPIRED)
        amount = leg.amount
        outgoing = source.counters("out", time_ns)
        if leg.up_to:
            amount = min(amount, _most_from(source, leg, time_ns))
        if amount <= 0:
            return 0
        _check_bounds(source, target, amount)
        if leg.kind in (LegKind.HOLD, LegKind.EXTEND) and max(source.held, target.incoming) + amount > INT64_MAX:
            raise Declined(Reason.LIMIT_EXCEEDED)
        if leg.kind is LegKind.EXTEND and self.holds[leg.hold].held + self.holds[leg.hold].taken + amount > INT64_MAX:
            raise Declined(Reason.LIMIT_EXCEEDED)
        for counter in (*outgoing, *target.counters("in", time_ns)):
            # `room` is also 0 if the number of payments has reached its limit. `room_in_amount` ignores that number.
            if amount > (counter.room if payments else counter.room_in_amount):
                raise Declined(Reason.VELOCITY_EXCEEDED, exceeded=counter.use)
            if counter.amount + amount > INT64_MAX:
                raise Declined(Reason.LIMIT_EXCEEDED)
        return amount

    def _count(
        self, leg: Leg, source: Account, target: Account, amount: int, time_ns: int, payments: int = 1
    ) -> tuple[Tally, ...]:
        """Add a transfer or a hold to the velocity counters of its accounts. Return which ones counted it (K43)."""
        tallies: list[Tally] = []
        for name, party, direction in (leg.source, source, "out"), (leg.target, target, "in"):
            if party.velocity:
                counters = [
                    counter.at(time_ns).counting(amount, payments) if counter.limit.direction == direction else counter
                    for counter in party.velocity
                ]
                self.accounts[name] = self.accounts[name]._replace(velocity=tuple(counters))
                tallies += [counter.tally for counter in counters if counter.limit.direction == direction]
        return tuple(tallies)

    def _move(self, leg_id: str, leg: Leg, amount: int) -> None:
        self._add(leg.source, balance=-amount)
        self._add(leg.target, balance=amount)
        if leg.reverses and (original := self.reversible.get(leg.reverses)):
            self.reversible[leg.reverses] = original._replace(
                left=original.left - amount, reversals=original.reversals + 1
            )
        else:
            self.reversible[leg_id] = Reversible(leg.source, leg.target, amount)

    def _add(self, name: AccountId, *, balance: int = 0, held: int = 0, incoming: int = 0) -> None:
        account = self.accounts[name]
        self.accounts[name] = account._replace(
            balance=account.balance + balance, held=account.held + held, incoming=account.incoming + incoming
        )

    # Chains (K52, K53, K56 to K58)

    def _run_in_chain(self, leg_id: str, leg: Leg, place: Place, taken: int) -> Effect:
        """Run a transfer or a hold for the rest of its chain's amount. The earlier legs have `taken` a part of it.

        A leg with `up_to` may leave something for later legs. Any other leg must cover the whole rest.
        """
        source, target = self._existing(leg.source, leg.target)
        if target.state is AccountState.CLOSED:
            raise Declined(Reason.ACCOUNT_CLOSED)
        self._check_currency(leg, source, target)
        remaining = leg.amount - taken
        part = remaining if leg.at_most is None else min(remaining, leg.at_most)
        if part < remaining and not leg.up_to:
            raise Declined(Reason.INSUFFICIENT_FUNDS, taken + min(part, _most_from(source, leg, place.time_ns)))
        return self._run_part(leg_id, leg, place, taken, part)

    def _run_in_waterfall(self, leg_id: str, leg: Leg, place: Place, taken: int) -> Effect:
        """Run a transfer for as much of the remaining amount as its target and its cap allow.

        A leg with `to_ceiling` may leave something over. Any other leg is refused unless the whole rest fits.
        """
        source, target = self._existing(leg.source, leg.target)
        self._check_currency(leg, source, target)
        part = remaining = leg.amount - taken
        if leg.at_most is not None:
            part = min(part, leg.at_most)
        if target.ceiling < INT64_MAX:
            part = min(part, target.ceiling - target.balance - target.incoming)
        if part < 0 or target.state is AccountState.CLOSED:
            part = 0
        if part < remaining and not leg.to_ceiling:
            raise Declined(Reason.CEILING_EXCEEDED, taken + part, left_over=remaining - part)
        if leg.up_to and source.state not in NO_DEBITS:
            part = min(part, _most_from(source, leg, place.time_ns))
        return self._run_part(leg_id, leg, place, taken, part)

    def _run_part(self, leg_id: str, leg: Leg, place: Place, taken: int, part: int) -> Effect:
        """Run a leg of a chain for `part`, its share of the amount. A closed or expired source counts as empty."""
        source = self.accounts[leg.source]
        if not part or source.state is AccountState.CLOSED or source.has_ended(place.time_ns):
            if part and not leg.up_to:
                raise Declined(Reason.INSUFFICIENT_FUNDS, taken)
            return Effect()
        try:
            return self._run(leg_id, attrs.evolve(leg, amount=part), place)
        except Declined as refusal:
            if refusal.reason is Reason.INSUFFICIENT_FUNDS:
                refusal.available = taken + source.available
            raise

    # Holds (K38 to K42, K44, K61 to K63)

    def _hold(self, leg_id: str, leg: Leg, place: Place) -> Effect:
        source, target = self._parties(leg, place)
        if not self._has_room_for_hold(place.caller):
            raise Declined(Reason.TOO_MANY_HOLDS)
        amount = self._admit(leg, source, target, place.time_ns)
        if amount:
            counted_by = self._count(leg, source, target, amount, place.time_ns)
            expires_ns = leg.expiry_ns(place.time_ns)
            self.holds[leg_id] = ReferenceHold(leg.source, leg.target, amount, expires_ns, place.caller, counted_by)
            self._add(leg.source, held=amount)
            self._add(leg.target, incoming=amount)
        return Effect(amount, held=amount)

    def _has_room_for_hold(self, caller: str) -> bool:
        # The last HOLDS_RESERVED slots are only for callers with few holds, and for calls without a named caller.
        if not caller or len(self.holds) < HOLDS_MAX - HOLDS_RESERVED:
            return len(self.holds) < HOLDS_MAX
        caller_holds = sum(hold.caller == caller for hold in self.holds.values())
        return len(self.holds) < HOLDS_MAX and caller_holds < CALLER_HOLDS_FEW

    def _find_open_hold(self, leg: Leg, place: Place) -> ReferenceHold | None:
        hold = self.holds.get(leg.hold)
        if hold is None or hold.is_due(place.time_ns) or (hold.source, hold.target) != (leg.source, leg.target):
            return None
        return hold

    def _extend(self, leg: Leg, place: Place) -> Effect:
        source, target = self._parties(leg, place)
        if (hold := self._find_open_hold(leg, place)) is None:
            raise Declined(Reason.HOLD_NOT_OPEN)
        if hold.extensions >= HOLD_EXTENSIONS_MAX:
            raise Declined(Reason.TOO_MANY_HOLD_EXTENSIONS)
        if leg.amount:
            self._admit(leg, source, target, place.time_ns, payments=0)
            self._count(leg, source, target, leg.amount, place.time_ns, payments=0)
            self._add(leg.source, held=leg.amount)
            self._add(leg.target, incoming=leg.amount)
        held = hold.held + leg.amount
        expires_ns = leg.extended_ns(hold.expires_ns, place.time_ns)
        self.holds[leg.hold] = hold._replace(held=held, expires_ns=expires_ns, extensions=hold.extensions + 1)
        return Effect(leg.amount, held=held)

    def _capture_beyond(self, leg_id: str, leg: Leg, place: Place) -> Effect:
        """Run a capture with `beyond_hold`. It is an ordinary capture if the hold can give the whole amount.

        Otherwise the hold gives what it can (`covered`), which may be nothing. The excess (`beyond`) is tested like a
        transfer, and then both parts move together.
        """
        try:
            return self._settle(leg_id, leg, place)
        except Declined as refusal:
            if refusal.reason not in (Reason.HOLD_NOT_OPEN, Reason.HOLD_EXCEEDED, Reason.TOO_MANY_HOLD_PARTS):
                raise
            # Of these three refusals, only HOLD_EXCEEDED reports an amount still held.
            covered = refusal.available or 0
        beyond = leg.amount - covered
        payments = 0 if covered else 1  # An open hold has already counted as the payment.
        try:
            self._admit(attrs.evolve(leg, amount=beyond), *self._parties(leg, place), place.time_ns, payments)
        except Declined as refusal:
            refusal.beyond = beyond
            raise
        # A forced capture skips the velocity limits, but still counts towards them. `_parties` would leave them out.
        source, target = self._existing(leg.source, leg.target)
        self._count(leg, source, target, beyond, place.time_ns, payments)
        self._move(leg_id, leg, leg.amount)
        if covered:
            self._reduce(leg.hold, captured=covered, released=0)
        return Effect(leg.amount, beyond=beyond)

    def _settle(self, leg_id: str, leg: Leg, place: Place) -> Effect:
        """Capture or release. Bounds and limits were tested when the hold was placed, so none can refuse this."""
        source, target = self._parties(leg, place)
        if (hold := self._find_open_hold(leg, place)) is None:
            raise Declined(Reason.HOLD_NOT_OPEN)
        amount = hold.held if leg.rest else leg.amount
        if amount > hold.held:
            raise Declined(Reason.HOLD_EXCEEDED, hold.held)
        left = 0 if leg.ends_hold else hold.held - amount
        if left and hold.parts >= HOLD_PARTS_MAX:
            raise Declined(Reason.TOO_MANY_HOLD_PARTS)
        captured = 0
        if leg.kind is LegKind.CAPTURE:
            _check_states(source, target)
            captured = amount
            self._move(leg_id, leg, captured)
        released = hold.held - left - captured
        self._reduce(leg.hold, captured=captured, released=released)
        return Effect(amount, held=left, released=released)

    def expire(self, time_ns: int) -> dict[str, ReferenceHold]:
        """Release up to EXPIRIES_MAX holds that are due at this time. Return them as they were, the earliest first."""
        due = [(hold_id, hold) for hold_id, hold in self.holds.items() if hold.is_due(time_ns)]
        ended = dict(sorted(due, key=lambda item: item[1].expires_ns or 0)[:EXPIRIES_MAX])
        for hold_id, hold in ended.items():
            self._reduce(hold_id, captured=0, released=hold.held)
        return ended

    def _reduce(self, hold_id: str, *, captured: int, released: int) -> None:
        hold = self.holds[hold_id]
        self.unreserve(hold.source, hold, captured=captured, released=released)
        self.unreserve(hold.target, hold, captured=captured, released=released)
        if left := hold.held - captured - released:
            has_captured = hold.has_captured or captured > 0
            taken = hold.taken + captured + released
            self.holds[hold_id] = hold._replace(held=left, parts=hold.parts + 1, has_captured=has_captured, taken=taken)
        else:
            del self.holds[hold_id]

    def unreserve(self, name: AccountId, hold: ReferenceHold, *, captured: int, released: int) -> None:
        """Take a part of a hold off one of its accounts.

        The released amount goes back to the velocity limits that counted the hold. If the hold ends without any
        capture, these limits also take it off their count of payments (K44).
        """
        payments = 1 if released == hold.held and not hold.has_captured else 0
        counters = [
            counter.giving_back(released, payments) if counter.tally in hold.counted_by else counter
            for counter in self.accounts[name].velocity
        ]
        self.accounts[name] = self.accounts[name]._replace(velocity=tuple(counters))
        if name == hold.source:
            self._add(name, held=-captured - released)
        else:
            self._add(name, incoming=-captured - released)

    # Accounts (K6 to K9, K30 to K32)

    def create(self, name: AccountId, balance: int, place: Place) -> None:
        """Open an account whose first balance comes from `@opening`, as `CreateAccount` does. Raises Declined."""
        if name in self.accounts:
            raise Declined(Reason.ACCOUNT_EXISTS)
        if self.accounts[OPENING_ACCOUNT].balance - balance < INT64_MIN:
            raise Declined(Reason.LIMIT_EXCEEDED)
        self._add(OPENING_ACCOUNT, balance=-balance)
        self.accounts[name] = Account(balance, initial_balance=balance, created_index=place.log_index)

    def _open(self, leg_id: str, leg: Leg, place: Place) -> None:
        currency = self.currencies.meant_by(leg.currency)
        existing = self.accounts.get(leg.source)
        if existing is not None:
            if not leg.exist_ok or existing.currency != currency:
                raise Declined(Reason.ACCOUNT_EXISTS)
        elif not self.currencies.has(currency):
            raise Declined(Reason.UNKNOWN_CURRENCY)
        else:
            self._configure(leg_id, leg, Account(currency=currency, created_index=place.log_index), place)

    def _configure(self, leg_id: str, leg: Leg, account: Account, place: Place) -> None:
        """Store an account with the settings that a leg names. A label with an empty value is removed."""
        if leg.state is AccountState.CLOSED and (account.balance or account.held or account.incoming):
            raise Declined(Reason.ACCOUNT_NOT_EMPTY)
        labels = {key: value for key, value in sorted({**account.labels, **leg.account_labels}.items()) if value}
        if not labels_fit(labels):
            raise Declined(Reason.TOO_MANY_LABELS)
        if leg.velocity is not None:
            account = account._replace(velocity=with_limits(account.velocity, leg.velocity, leg_id, place.time_ns))
        self.accounts[leg.source] = account._replace(labels=labels, **leg.settings)

    def _check(self, leg: Leg, time_ns: int) -> None:
        [account] = self._existing(leg.source)
        for least, found, most in (
            (leg.balance_min, account.balance, leg.balance_max),
            (leg.available_min, 0 if account.has_ended(time_ns) else account.available, leg.available_max),
        ):
            if (least is not None and found < least) or (most is not None and found > most):
                raise Declined(Reason.CHECK_FAILED, found)

    # Currencies (K27) and periods (K45, K46)

    def _add_currency(self, new: Currency) -> None:
        default_code, exponents = self.currencies
        if self.currencies.has(new.code):
            if self.currencies.shown(new.code) != new:
                raise Declined(Reason.CURRENCY_EXISTS)
        elif new.is_default:
            if default_code:
                raise Declined(Reason.CURRENCY_EXISTS)
            self.currencies = Currencies(new.code, exponents)
        elif 1 + len(exponents) >= CURRENCIES_MAX:  # The default currency is not in `exponents`.
            raise Declined(Reason.TOO_MANY_CURRENCIES)
        else:
            self.currencies = Currencies(default_code, {**exponents, new.code: new.exponent})

    def _close_period(self, last_day: str, place: Place) -> None:
        if place.time_ns < day_over_ns(last_day):
            raise Declined(Reason.PERIOD_NOT_OVER)
        if not self._is_closed(last_day):
            self.closings += ((last_day, place.log_index),)

    def _is_closed(self, day: str) -> bool:
        return day != "" and any(day <= last_day for last_day, _ in self.closings)


def in_chains(legs: Sequence[Leg]) -> list[bool]:
    """Return for each leg whether it is in a chain: it continues the leg before, or the next leg continues it."""
    return [any(leg.continues for leg in legs[position : position + 2]) for position in range(len(legs))]


def _as_seen_by(leg: Leg, account: Account, name: AccountId, place: Place) -> Account:
    """Return the account without the settings that this leg skips.

    A reversal skips velocity limits (K44) and `spend_until`. A forced leg also skips bounds and freezes (K29).
    """
    is_forced = leg.force and name not in place.unforced
    if is_forced:
        account = account._replace(floor=INT64_MIN, ceiling=INT64_MAX, state=AccountState.OPEN)
    return account._replace(velocity=(), spend_until=INT64_MAX) if is_forced or leg.reverses else account


def _most_from(source: Account, leg: Leg, time_ns: int) -> int:
    """Return the most that a source can give to this leg (K29, K53)."""
    if source.state is AccountState.CLOSED or source.has_ended(time_ns):
        return 0
    bounds = [source.available, *(counter.room for counter in source.counters("out", time_ns))]
    if leg.sweep:
        bounds.append(source.balance - source.held)
    return max(min(bounds), 0)


def _check_states(source: Account, target: Account) -> None:
    if source.state in NO_DEBITS or target.state in NO_CREDITS:
        raise Declined(Reason.ACCOUNT_FROZEN)


def _check_bounds(source: Account, target: Account, amount: int) -> None:
    """Check the floor and the ceiling. Held money counts as gone from its source, and arrived at its target (K28)."""
    if source.balance - source.held - amount < source.floor:
        has_floor = source.floor > INT64_MIN
        raise Declined(Reason.INSUFFICIENT_FUNDS, source.available) if has_floor else Declined(Reason.LIMIT_EXCEEDED)
    room = max(target.ceiling - target.balance - target.incoming, 0)
    if amount > room:
        has_ceiling = target.ceiling < INT64_MAX
        raise Declined(Reason.CEILING_EXCEEDED, room) if has_ceiling else Declined(Reason.LIMIT_EXCEEDED)


def labels_fit(labels: Mapping[str, str]) -> bool:
    """An account or a transaction has at most 16 labels, with 512 bytes in all (K32)."""
    return len(labels) <= 16 and len("".join([*labels, *labels.values()]).encode(errors="surrogatepass")) <= 512
