"""The rules for each kind of leg (docs/guarantees.md, K20, K26 to K32, and K38 to K46).

Limits: holds expire exactly at their time, however many are due, and any number may be open (`Times.crowded_ns`).
"""

from typing import Any, Final, NamedTuple

import attrs

from bankd.simulator.history.legs.books import Books, Hold, Reserved, Settings, Tally, Used
from bankd.simulator.history.legs.times import ends_hold, expiry, over_everywhere, period_end
from bankd.simulator.history.records import Leg, Limit
from bankd.types import (
    BALANCE_MAX,
    BALANCE_MIN,
    CURRENCIES_MAX,
    HOLD_PARTS_MAX,
    LABELS_BYTES_MAX,
    LABELS_MAX,
    REVERSALS_MAX,
    AccountId,
    AccountState,
    LegKind,
    Reason,
)

NO_DEBITS: Final = frozenset({AccountState.NO_DEBITS, AccountState.FROZEN, AccountState.CLOSED})
NO_CREDITS: Final = frozenset({AccountState.NO_CREDITS, AccountState.FROZEN, AccountState.CLOSED})

_DEFAULT_CODE: Final = ("currencies", "default")
_CURRENCY_COUNT: Final = ("currencies", "count")
_LAST_CLOSED_DAY: Final = ("period", "")


class Refusal(Exception):
    def __init__(self, reason: Reason, available: int | None = None) -> None:
        self.reason, self.available = reason, available


class _Account(NamedTuple):
    settings: Settings
    balance: int
    reserved: Reserved

    @property
    def available(self) -> int:
        return min(max(self.balance - self.reserved.held - self.settings.floor, 0), BALANCE_MAX)


@attrs.frozen
class Rules:
    """Runs legs on these books, in which the clocks of their accounts show `time_ns`. A refusal leaves them spoilt."""

    books: Books
    time_ns: int

    def run(self, leg: Leg, id_: str) -> int:
        """Return the money that the leg moved, reserved or released. Raises Refusal."""
        is_late = leg.value_date and leg.value_date <= (self.books.get(_LAST_CLOSED_DAY) or "")
        amount = self._run(leg, id_)
        if is_late:  # This rule comes after all others.
            raise Refusal(Reason.PERIOD_CLOSED)
        return amount

    def _run(self, leg: Leg, id_: str) -> int:
        match leg.kind:
            case LegKind.TRANSFER:
                return self._transfer(leg, id_)
            case LegKind.HOLD:
                return self._hold(leg, id_)
            case LegKind.CAPTURE | LegKind.RELEASE:
                return self._settle(leg, id_)
            case LegKind.OPEN:
                self._open(leg, id_)
            case LegKind.UPDATE:
                self._configure(leg, id_, self._existing(leg.source))
            case LegKind.CHECK:
                _check(leg, self._existing(leg.source))
            case LegKind.CLOSE_PERIOD:
                self._close_period(leg.last_day)
            case _:
                self._add_currency(leg)
        return 0

    def _existing(self, name: AccountId) -> _Account:
        if (settings := self.books.get(("account", name))) is None:
            raise Refusal(Reason.INVALID_ACCOUNT)
        return _Account(settings, self.books.get(("balance", name)) or 0, self.books.reserved(name))

    # Money

    def _transfer(self, leg: Leg, id_: str) -> int:
        """The rules are in the order of K26."""
        source, target = self._sides(leg)
        if leg.reverses:
            self._reverse(leg)
        amount = _admitted(leg, source, target)
        self._count(leg, amount)
        self._pay(leg, id_, amount)
        return amount

    def _hold(self, leg: Leg, id_: str) -> int:
        if amount := _admitted(leg, *self._sides(leg)):
            hold = Hold(leg.source, leg.target, expiry(leg, self.time_ns), amount, self._count(leg, amount))
            self.books.put(("hold", id_), hold)
            for name in leg.source, leg.target:
                self.books.put(("reserved", name), self.books.reserved(name).with_hold(name, id_, hold))
        return amount

    def _settle(self, leg: Leg, id_: str) -> int:
        """Capture or release, by the rules of K39."""
        sides, is_capture = self._sides(leg), leg.kind is LegKind.CAPTURE
        hold: Hold | None = self.books.get(("hold", leg.hold))
        if hold is None or not hold.held or hold.due_ns <= self.time_ns or hold[:2] != (leg.source, leg.target):
            raise Refusal(Reason.HOLD_NOT_OPEN)
        if (amount := hold.held if leg.rest else leg.amount) > hold.held:
            raise Refusal(Reason.HOLD_EXCEEDED, hold.held)
        left, captured = 0 if ends_hold(leg) else hold.held - amount, amount * is_capture
        if left and hold.parts >= HOLD_PARTS_MAX:
            raise Refusal(Reason.TOO_MANY_HOLD_PARTS)
        if is_capture:
            _check_states(leg, *sides)
            self._pay(leg, id_, amount)
        for name in leg.source, leg.target:
            reserved = self.books.reserved(name).reduced(name, hold, captured, hold.held - left - captured)
            self.books.put(("reserved", name), reserved)
        after = hold._replace(held=left, parts=hold.parts + 1, is_captured=hold.is_captured or is_capture)
        self.books.put(("hold", leg.hold), after)
        return amount

    def _sides(self, leg: Leg) -> tuple[_Account, _Account]:
        source, target = self._existing(leg.source), self._existing(leg.target)
        if AccountState.CLOSED in (source.settings.state, target.settings.state):
            raise Refusal(Reason.ACCOUNT_CLOSED)
        if not source.settings.currency == target.settings.currency == meaning(self.books, leg.currency):
            raise Refusal(Reason.CURRENCY_MISMATCH)
        return source, target

    def _pay(self, leg: Leg, id_: str, amount: int) -> None:
        self.books.pay(leg.source, leg.target, amount)
        if not leg.reverses:
            self.books.new["reversible", id_] = (leg.target, leg.source), amount, REVERSALS_MAX

    def _count(self, leg: Leg, amount: int) -> tuple[Tally, ...]:
        """Let the velocity limits count a transfer or a hold, and return those that do (K43, K44)."""
        tallies = list[Tally]()
        for name, direction in (leg.source, "out"), (leg.target, "in"):
            reserved = self.books.reserved(name)
            if reserved.limits and amount and not (leg.force or leg.reverses):
                limits = [_counted(one, amount) if one.limit.direction == direction else one for one in reserved.limits]
                self.books.put(("reserved", name), reserved._replace(limits=tuple(limits)))
                tallies += [used.tally for used in limits if used.limit.direction == direction]
        return tuple(tallies)

    def _reverse(self, leg: Leg) -> None:
        sides, left, times = self.books.get(("reversible", leg.reverses)) or (None, 0, 0)
        left = left if times and sides == (leg.source, leg.target) else 0
        if leg.amount > left:
            raise Refusal(Reason.INVALID_REVERSAL, left)
        self.books.new["reversible", leg.reverses] = sides, left - leg.amount, times - 1

    # Accounts and currencies

    def _open(self, leg: Leg, id_: str) -> None:
        currency, existing = meaning(self.books, leg.currency), self.books.get(("account", leg.source))
        if existing is not None:
            if not leg.exist_ok or existing.currency != currency:
                raise Refusal(Reason.ACCOUNT_EXISTS)
        elif currency and self.books.get(("currency", currency)) is None:
            raise Refusal(Reason.UNKNOWN_CURRENCY)
        else:
            self._configure(leg, id_, _Account(Settings(currency), 0, self.books.reserved(leg.source)))

    def _configure(self, leg: Leg, id_: str, account: _Account) -> None:
        before, balance, reserved = account
        if leg.state is AccountState.CLOSED and (balance or reserved.held or reserved.incoming):
            raise Refusal(Reason.ACCOUNT_NOT_EMPTY)
        labels = tuple(sorted(pair for pair in {**dict(before.labels), **leg.account_labels}.items() if pair[1]))
        size = len("".join(map("".join, labels)).encode(errors="surrogatepass"))
        if len(labels) > LABELS_MAX or size > LABELS_BYTES_MAX:
            raise Refusal(Reason.TOO_MANY_LABELS)
        self.books.put(("account", leg.source), before._replace(labels=labels, **settings_in(leg)))
        if leg.velocity is not None:
            kept = {_calendar(used.limit): used for used in reserved.limits}
            fresh = [Used(limit, id_, period_end(limit, self.time_ns)) for limit in leg.velocity]
            limits = [kept.get(_calendar(used.limit), used)._replace(limit=used.limit) for used in fresh]
            self.books.put(("reserved", leg.source), reserved._replace(limits=tuple(limits)))

    def _add_currency(self, leg: Leg) -> None:
        default, exponent = self.books.get(_DEFAULT_CODE), self.books.get(("currency", leg.currency))
        count = self.books.get(_CURRENCY_COUNT) or 1
        if leg.currency == default if leg.is_default else exponent == (leg.exponent,):
            return
        if leg.currency == default or exponent is not None or (leg.is_default and default is not None):
            raise Refusal(Reason.CURRENCY_EXISTS)
        if leg.is_default:
            self.books.new[_DEFAULT_CODE] = leg.currency
        elif count < CURRENCIES_MAX:
            self.books.new["currency", leg.currency], self.books.new[_CURRENCY_COUNT] = (leg.exponent,), count + 1
        else:
            raise Refusal(Reason.TOO_MANY_CURRENCIES)

    def _close_period(self, last_day: str) -> None:
        """The latest day counts in any order of the closings, so it is not part of the fingerprint."""
        if self.time_ns < over_everywhere(last_day):
            raise Refusal(Reason.PERIOD_NOT_OVER)
        self.books.new[_LAST_CLOSED_DAY] = max(last_day, self.books.get(_LAST_CLOSED_DAY) or "")


def settings_in(leg: Leg) -> dict[str, Any]:
    """The bounds and the state that an `open` or an `update` names."""
    named = {"floor": leg.floor, "ceiling": leg.ceiling, "state": leg.state}
    return {name: value for name, value in named.items() if value is not None}


def meaning(books: Books, code: str) -> str:
    """The code of the default currency means the same as none."""
    return "" if not code or code == books.get(_DEFAULT_CODE) else code


def _check_states(leg: Leg, source: _Account, target: _Account) -> None:
    if not leg.force and (source.settings.state in NO_DEBITS or target.settings.state in NO_CREDITS):
        raise Refusal(Reason.ACCOUNT_FROZEN)


def _admitted(leg: Leg, source: _Account, target: _Account) -> int:
    """Test a transfer or a hold against states and bounds, and return its amount (K28, K29, K38)."""
    _check_states(leg, source, target)
    floor, ceiling, amount = source.settings.floor, target.settings.ceiling, leg.amount
    lowest, highest = source.balance - source.reserved.held, target.balance + target.reserved.incoming
    if leg.up_to:
        rooms = [_room(used) for used in source.reserved.limits if used.limit.direction == "out"]
        if (amount := min(amount, source.available, lowest if leg.sweep else amount, *rooms)) <= 0:
            return 0
    if not leg.force and floor != BALANCE_MIN and lowest - amount < floor:
        raise Refusal(Reason.INSUFFICIENT_FUNDS, source.available)
    if lowest - amount < BALANCE_MIN:
        raise Refusal(Reason.LIMIT_EXCEEDED)
    if not leg.force and ceiling != BALANCE_MAX and highest + amount > ceiling:
        raise Refusal(Reason.CEILING_EXCEEDED, max(ceiling - highest, 0))
    sums = (source.reserved.held, target.reserved.incoming) if leg.kind is LegKind.HOLD else ()
    if max([highest, *sums]) + amount > BALANCE_MAX:
        raise Refusal(Reason.LIMIT_EXCEEDED)
    return amount


def _calendar(limit: Limit) -> tuple[str, str, int]:
    return limit.direction, limit.period, limit.utc_offset_minutes


def _room(used: Used) -> int:
    """The most that a limit lets one more payment have."""
    if used.limit.count is not None and used.payments >= used.limit.count:
        return 0
    return BALANCE_MAX if used.limit.amount is None else used.limit.amount - used.amount


def _counted(used: Used, amount: int) -> Used:
    if amount > _room(used):
        raise Refusal(Reason.VELOCITY_EXCEEDED)
    if used.amount + amount > BALANCE_MAX:
        raise Refusal(Reason.LIMIT_EXCEEDED)
    return used._replace(amount=used.amount + amount, payments=used.payments + 1)


def _check(leg: Leg, account: _Account) -> None:
    balance, available = account.balance, account.available
    for least, found, most in (
        (leg.balance_min, balance, leg.balance_max),
        (leg.available_min, available, leg.available_max),
    ):
        if (least is not None and found < least) or (most is not None and found > most):
            raise Refusal(Reason.CHECK_FAILED, found)
