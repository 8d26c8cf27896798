"""K20, K26 to K32, K38 to K46: what one leg does to the accounts, currencies, holds and periods of the judges' bank.

Each rule of docs/guarantees.md is one condition here, in the order of that page. A leg that is refused changes nothing.
All values in the books are immutable, so a copy of their dicts is all that a transaction needs to be undone.

A currency is its code, and the default currency is "" even after it has got a code.

Limits: the books have no rule for the number of open holds (K42), because no run comes near 900,000 of them.
"""

from collections.abc import Collection, Iterator, Mapping
from typing import Any, Final, NamedTuple

import attrs

from bankd.core.labels import unpack_labels
from bankd.core.ledger.commands import Closing, Leg
from bankd.core.velocity import LimitUse, unpack_limits
from bankd.simulator.world.clocks import DAY_NS, MS, day_over_ns
from bankd.simulator.world.judges.state.limits import Counter, with_limits
from bankd.simulator.world.judges.state.validity import labels_fit
from bankd.types import BALANCE_MAX, BALANCE_MIN, AccountId, Currency, LegKind, LogIndex, Reason, TimeNs, TxId

REVERSALS_MAX: Final = 100
CURRENCIES_MAX: Final = 1_000
DEFAULT_EXPONENT: Final = 2
LIFETIME_DEFAULT_MS: Final = 7 * DAY_NS // MS
HOLD_PARTS_MAX: Final = 100
EXPIRIES_MAX: Final = 1_000


class Account(NamedTuple):
    balance: int
    initial_balance: int
    created_index: LogIndex
    created_ns: TimeNs
    currency: str = ""
    floor: int = 0
    ceiling: int = BALANCE_MAX
    state: str = "open"
    labels: Mapping[str, str] = {}
    updated_index: LogIndex = LogIndex(0)
    held: int = 0
    incoming: int = 0
    velocity: tuple[Counter, ...] = ()

    @property
    def available(self) -> int:
        return min(max(self.balance - self.held - self.floor, 0), BALANCE_MAX)

    def counters(self, direction: str, time_ns: int) -> list[Counter]:
        return [counter.at(time_ns) for counter in self.velocity if counter.limit.direction == direction]


class Currencies(NamedTuple):
    default_code: str = ""
    exponents: Mapping[str, int] = {}  # of all others, in the order in which they were added

    def meant_by(self, code: str) -> str:
        return "" if code == self.default_code else code

    def has(self, code: str) -> bool:
        return not self.meant_by(code) or code in self.exponents

    def shown(self, code: str) -> Currency:
        """Return a currency as answers have it. A code that the bank does not have gets the default exponent."""
        if not self.meant_by(code):
            return Currency(self.default_code, DEFAULT_EXPONENT, is_default=True)
        return Currency(code, self.exponents.get(code, DEFAULT_EXPONENT))


class Reversible(NamedTuple):
    """A transfer or a capture that moved money, and is no reversal itself."""

    source: AccountId
    target: AccountId
    left: int
    reversals: int = 0


class Hold(NamedTuple):
    """A hold that has not ended."""

    source: AccountId
    target: AccountId
    held: int
    expires_ns: int | None
    parts: int = 0
    has_captured: bool = False

    def is_due(self, time_ns: int) -> bool:
        return self.expires_ns is not None and self.expires_ns <= time_ns


class Decision(NamedTuple):
    reason: Reason
    available: int | None = None
    missing: tuple[AccountId, ...] = ()
    amount: int = 0  # what the leg has moved, reserved or released
    held: int = 0  # what its hold still holds
    released: int = 0
    exceeded: LimitUse | None = None


class Place(NamedTuple):
    """Where in the log a leg runs, and the accounts that its caller does not manage."""

    log_index: LogIndex
    time_ns: TimeNs
    unforced: Collection[AccountId] = ()


OK: Final = Decision(Reason.OK)


@attrs.define
class Books:
    accounts: dict[AccountId, Account] = attrs.field(factory=dict)
    currencies: Currencies = attrs.field(factory=Currencies)
    reversible: dict[TxId, Reversible] = attrs.field(factory=dict)
    holds: dict[TxId, Hold] = attrs.field(factory=dict)  # in the order of their rows
    closings: tuple[Closing, ...] = ()

    def copy(self) -> "Books":
        return Books(dict(self.accounts), self.currencies, dict(self.reversible), dict(self.holds), self.closings)

    def run(self, leg_id: TxId, leg: Leg, place: Place) -> Decision:
        if "value_date" not in leg.values or not self._is_closed(leg.values["value_date"]):
            return self._run(leg_id, leg, place)
        otherwise = self.copy()._run(leg_id, leg, place)
        return Decision(Reason.PERIOD_CLOSED) if otherwise.reason is Reason.OK else otherwise

    def _run(self, leg_id: TxId, leg: Leg, place: Place) -> Decision:
        if leg.kind is LegKind.CLOSE_PERIOD:
            return self._close_period(leg.values["last_day"], place)
        if leg.kind is LegKind.CURRENCY:
            return self._add_currency(leg.values["currency"], leg.values["exponent"], leg.values.get("is_default"))
        if leg.kind is LegKind.OPEN:
            return self._open(leg.source, leg.values, place)
        if missing := tuple(name for name in (leg.source, leg.target) if name and name not in self.accounts):
            return Decision(Reason.INVALID_ACCOUNT, missing=missing)
        if leg.kind is LegKind.UPDATE:
            return self._update(leg.source, leg.values, place)
        if leg.kind is LegKind.CHECK:
            return _check(self.accounts[leg.source], leg.values)
        source, target = self.accounts[leg.source], self.accounts[leg.target]
        if "closed" in (source.state, target.state):
            return Decision(Reason.ACCOUNT_CLOSED)
        if not source.currency == target.currency == self.currencies.meant_by(leg.values.get("currency", "")):
            return Decision(Reason.CURRENCY_MISMATCH)
        if leg.kind in (LegKind.CAPTURE, LegKind.RELEASE):
            return self._take_from_hold(leg_id, leg, place)
        return self._pay(leg_id, leg, place)

    # Transfers and new holds

    def _pay(self, leg_id: TxId, leg: Leg, place: Place) -> Decision:
        if "reverses" in leg.values and leg.amount > (left := self._left_to_reverse(leg)):
            return Decision(Reason.INVALID_REVERSAL, left)
        source, target = self._parties(leg, place)
        decision = _decide_payment(leg, source, target, place.time_ns)
        if not (amount := decision.amount):
            return decision
        holds = [leg_id] if leg.kind is LegKind.HOLD else []
        if source.velocity:
            self._count(leg.source, "out", amount, holds, place.time_ns)
        if target.velocity:
            self._count(leg.target, "in", amount, holds, place.time_ns)
        if not holds:
            self._move(leg_id, leg, amount)
            return decision
        self.holds[leg_id] = Hold(leg.source, leg.target, amount, expiry_of(leg.values, place.time_ns))
        self._reserve(self.holds[leg_id], amount)
        return decision._replace(held=amount)

    def _parties(self, leg: Leg, place: Place) -> Iterator[Account]:
        """Yield the source and the target, without the settings that do not apply to this leg."""
        for name in (leg.source, leg.target):
            account = self.accounts[name]
            if leg.values.get("force") and name not in place.unforced:
                account = account._replace(floor=BALANCE_MIN, ceiling=BALANCE_MAX, state="open", velocity=())
            yield account._replace(velocity=()) if "reverses" in leg.values else account

    def _count(self, name: AccountId, direction: str, amount: int, holds: Collection[TxId], time_ns: int) -> None:
        counters = [
            one.at(time_ns).counting(amount, holds) if one.limit.direction == direction else one
            for one in self.accounts[name].velocity
        ]
        self.accounts[name] = self.accounts[name]._replace(velocity=tuple(counters))

    def _left_to_reverse(self, leg: Leg) -> int:
        first = self.reversible.get(leg.values["reverses"])
        if first is None or (first.source, first.target) != (leg.target, leg.source):
            return 0
        return first.left if first.reversals < REVERSALS_MAX else 0

    def _move(self, leg_id: TxId, leg: Leg, amount: int) -> None:
        self.add(leg.source, -amount)
        self.add(leg.target, amount)
        if original := leg.values.get("reverses"):
            first = self.reversible[original]
            self.reversible[original] = first._replace(left=first.left - amount, reversals=first.reversals + 1)
        else:
            self.reversible[leg_id] = Reversible(leg.source, leg.target, amount)

    def add(self, name: AccountId, amount: int) -> None:
        account = self.accounts[name]
        self.accounts[name] = account._replace(balance=account.balance + amount)

    # Captures, releases and expiry

    def _take_from_hold(self, leg_id: TxId, leg: Leg, place: Place) -> Decision:
        hold_id, is_capture = leg.values["hold"], leg.kind is LegKind.CAPTURE
        hold = self.holds.get(hold_id)
        if hold is None or hold.is_due(place.time_ns) or (hold.source, hold.target) != (leg.source, leg.target):
            return Decision(Reason.HOLD_NOT_OPEN)
        amount = hold.held if leg.values.get("rest") else leg.amount
        if amount > hold.held:
            return Decision(Reason.HOLD_EXCEEDED, hold.held)
        left = 0 if is_capture and not leg.values.get("keep_open") else hold.held - amount
        if left and hold.parts == HOLD_PARTS_MAX:
            return Decision(Reason.TOO_MANY_HOLD_PARTS)
        if is_capture and _is_frozen(*self._parties(leg, place)):
            return Decision(Reason.ACCOUNT_FROZEN)
        captured = amount if is_capture else 0
        released = hold.held - left - captured
        if captured:
            self._move(leg_id, leg, captured)
        self._reduce(hold_id, captured, released)
        return Decision(Reason.OK, amount=amount, held=left, released=released)

    def expire(self, time_ns: int) -> dict[TxId, Hold]:
        """End the holds that an entry of this time ends. Return them as they were, in the order of their new rows."""
        due = [(hold_id, hold) for hold_id, hold in self.holds.items() if hold.is_due(time_ns)]
        ended = dict(sorted(due, key=lambda item: item[1].expires_ns or 0)[:EXPIRIES_MAX])
        for hold_id, hold in ended.items():
            self._reduce(hold_id, 0, hold.held)
        return ended

    def _reduce(self, hold_id: TxId, captured: int, released: int) -> None:
        hold = self.holds[hold_id]
        left, has_captured = hold.held - captured - released, hold.has_captured or captured > 0
        self.holds[hold_id] = hold._replace(held=left, parts=hold.parts + 1, has_captured=has_captured)
        if not left:
            del self.holds[hold_id]
        self._reserve(hold, -captured - released)
        payments = 0 if left or has_captured else 1
        for name in (hold.source, hold.target):
            counters = [one.giving_back(hold_id, released, payments) for one in self.accounts[name].velocity]
            self.accounts[name] = self.accounts[name]._replace(velocity=tuple(counters))

    def _reserve(self, hold: Hold, amount: int) -> None:
        source, target = self.accounts[hold.source], self.accounts[hold.target]
        self.accounts[hold.source] = source._replace(held=source.held + amount)
        self.accounts[hold.target] = target._replace(incoming=target.incoming + amount)

    # Accounts and currencies

    def _open(self, name: AccountId, values: Mapping[str, Any], place: Place) -> Decision:
        currency = self.currencies.meant_by(values.get("currency", ""))
        if name in self.accounts:
            is_wanted = values.get("exist_ok") and self.accounts[name].currency == currency
            return OK if is_wanted else Decision(Reason.ACCOUNT_EXISTS)
        if not self.currencies.has(currency):
            return Decision(Reason.UNKNOWN_CURRENCY)
        self.accounts[name] = _with_settings(Account(0, 0, place.log_index, place.time_ns, currency), values)
        return OK

    def _update(self, name: AccountId, values: Mapping[str, Any], place: Place) -> Decision:
        updated = _with_settings(self.accounts[name], values)._replace(updated_index=place.log_index)
        if updated.state == "closed" and (updated.balance or updated.held or updated.incoming):
            return Decision(Reason.ACCOUNT_NOT_EMPTY)
        if not labels_fit(updated.labels):
            return Decision(Reason.TOO_MANY_LABELS)
        self.accounts[name] = updated
        return OK

    def _add_currency(self, code: str, exponent: int, is_default: bool | None) -> Decision:
        default_code, exponents = self.currencies
        if self.currencies.has(code):
            is_same = self.currencies.shown(code) == Currency(code, exponent, bool(is_default))
            return OK if is_same else Decision(Reason.CURRENCY_EXISTS)
        if is_default and default_code:
            return Decision(Reason.CURRENCY_EXISTS)
        if is_default:
            self.currencies = Currencies(code, exponents)
        elif 1 + len(exponents) == CURRENCIES_MAX:
            return Decision(Reason.TOO_MANY_CURRENCIES)
        else:
            self.currencies = Currencies(default_code, {**exponents, code: exponent})
        return OK

    # Periods

    def _close_period(self, last_day: str, place: Place) -> Decision:
        if place.time_ns < day_over_ns(last_day):
            return Decision(Reason.PERIOD_NOT_OVER)
        if not self._is_closed(last_day):
            self.closings += (Closing(last_day, place.log_index, place.time_ns),)
        return OK

    def _is_closed(self, day: str) -> bool:
        return any(day <= closing.last_day for closing in self.closings)


def expiry_of(values: Mapping[str, Any], time_ns: int) -> int | None:
    """Return when a hold with these values is due if it is placed at this time, or None if it never is."""
    return None if values.get("never_expires") else time_ns + values.get("expires_in_ms", LIFETIME_DEFAULT_MS) * MS


def _is_frozen(source: Account, target: Account) -> bool:
    return source.state in ("no-debits", "frozen") or target.state in ("no-credits", "frozen")


def _decide_payment(leg: Leg, source: Account, target: Account, time_ns: int) -> Decision:
    """Decide a transfer or a hold by the settings of its accounts."""
    if _is_frozen(source, target):
        return Decision(Reason.ACCOUNT_FROZEN)
    amount, outgoing = leg.amount, source.counters("out", time_ns)
    if leg.values.get("up_to"):
        amount = min(amount, source.available, *(counter.room for counter in outgoing))
    if leg.values.get("sweep"):
        amount = min(amount, source._replace(floor=0).available)
    if not amount:
        return OK
    if refusal := _passed_bound(source, target, amount):
        return refusal
    if leg.kind is LegKind.HOLD and max(source.held, target.incoming) + amount > BALANCE_MAX:
        return Decision(Reason.LIMIT_EXCEEDED)
    for counter in (*outgoing, *target.counters("in", time_ns)):
        if amount > counter.room:
            return Decision(Reason.VELOCITY_EXCEEDED, exceeded=counter.use)
        if counter.amount + amount > BALANCE_MAX:
            return Decision(Reason.LIMIT_EXCEEDED)
    return Decision(Reason.OK, amount=amount)


def _passed_bound(source: Account, target: Account, amount: int) -> Decision | None:
    if source.balance - source.held - amount < source.floor:
        has_floor = source.floor > BALANCE_MIN
        return Decision(Reason.INSUFFICIENT_FUNDS, source.available) if has_floor else Decision(Reason.LIMIT_EXCEEDED)
    if amount > (room := max(target.ceiling - target.balance - target.incoming, 0)):
        has_ceiling = target.ceiling < BALANCE_MAX
        return Decision(Reason.CEILING_EXCEEDED, room) if has_ceiling else Decision(Reason.LIMIT_EXCEEDED)
    return None


def _with_settings(account: Account, values: Mapping[str, Any]) -> Account:
    labels = {**account.labels, **unpack_labels(values.get("account_labels", ""))}
    if "velocity" in values:
        account = account._replace(velocity=with_limits(account.velocity, unpack_limits(values["velocity"])))
    return account._replace(
        floor=values.get("floor", account.floor),
        ceiling=values.get("ceiling", account.ceiling),
        state=values.get("state", account.state),
        labels={key: value for key, value in labels.items() if value},
    )


def _check(account: Account, values: Mapping[str, Any]) -> Decision:
    for name, found in (("balance", account.balance), ("available", account.available)):
        if not values.get(f"{name}_min", found) <= found <= values.get(f"{name}_max", found):
            return Decision(Reason.CHECK_FAILED, found)
    return OK
