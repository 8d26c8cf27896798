"""K20, K26 to K32: what one leg does to the accounts and currencies of the judges' bank.

Each rule of docs/guarantees.md is one condition here, in the order of that page. A leg that is refused changes nothing.
All values in the books are immutable, so a copy of three dicts is all that a transaction needs to be undone.

A currency is its code, and the default currency is "" even after it has got a code.
"""

from collections.abc import Collection, Mapping
from typing import Any, Final, NamedTuple

import attrs

from bankd.core.labels import unpack_labels
from bankd.core.ledger.commands import Leg
from bankd.simulator.world.judges.state.validity import labels_fit
from bankd.types import BALANCE_MAX, BALANCE_MIN, AccountId, Currency, LegKind, LogIndex, Reason, TimeNs, TxId

REVERSALS_MAX: Final = 100
CURRENCIES_MAX: Final = 1_000
DEFAULT_EXPONENT: Final = 2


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

    @property
    def available(self) -> int:
        return min(max(self.balance - self.floor, 0), BALANCE_MAX)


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
    """A transfer that moved money, and is no reversal itself."""

    source: AccountId
    target: AccountId
    left: int
    reversals: int = 0


class Decision(NamedTuple):
    reason: Reason
    available: int | None = None
    missing: tuple[AccountId, ...] = ()
    moved: int = 0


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

    def copy(self) -> "Books":
        return Books(dict(self.accounts), self.currencies, dict(self.reversible))

    def run(self, leg_id: TxId, leg: Leg, place: Place) -> Decision:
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
        decision = self._decide_transfer(leg, place.unforced)
        if decision.moved:
            self._move(leg_id, leg, decision.moved)
        return decision

    def _decide_transfer(self, leg: Leg, unforced: Collection[AccountId]) -> Decision:
        source, target, values = self.accounts[leg.source], self.accounts[leg.target], leg.values
        if "closed" in (source.state, target.state):
            return Decision(Reason.ACCOUNT_CLOSED)
        if not source.currency == target.currency == self.currencies.meant_by(values.get("currency", "")):
            return Decision(Reason.CURRENCY_MISMATCH)
        if "reverses" in values and leg.amount > (left := self._left_to_reverse(leg)):
            return Decision(Reason.INVALID_REVERSAL, left)
        if values.get("force") and leg.source not in unforced:
            source = source._replace(floor=BALANCE_MIN, state="open")
        if values.get("force") and leg.target not in unforced:
            target = target._replace(ceiling=BALANCE_MAX, state="open")
        if source.state in ("no-debits", "frozen") or target.state in ("no-credits", "frozen"):
            return Decision(Reason.ACCOUNT_FROZEN)
        amount = min(leg.amount, source.available) if values.get("up_to") else leg.amount
        if values.get("sweep"):
            amount = min(amount, max(source.balance, 0))
        return _within_bounds(source, target, amount) if amount else OK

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
        if updated.state == "closed" and updated.balance != 0:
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


def _within_bounds(source: Account, target: Account, amount: int) -> Decision:
    if source.balance - amount < source.floor:
        has_floor = source.floor > BALANCE_MIN
        return Decision(Reason.INSUFFICIENT_FUNDS, source.available) if has_floor else Decision(Reason.LIMIT_EXCEEDED)
    if target.balance + amount > target.ceiling:
        has_ceiling, room = target.ceiling < BALANCE_MAX, max(target.ceiling - target.balance, 0)
        return Decision(Reason.CEILING_EXCEEDED, room) if has_ceiling else Decision(Reason.LIMIT_EXCEEDED)
    return Decision(Reason.OK, moved=amount)


def _with_settings(account: Account, values: Mapping[str, Any]) -> Account:
    labels = {**account.labels, **unpack_labels(values.get("account_labels", ""))}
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
