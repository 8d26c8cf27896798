"""The rules of the bank: whether a leg takes effect, and what it changes (K26 to K32 in docs/guarantees.md).

There is one method for each kind of leg. Each goes through its rules in order, and the first one that applies decides.
A leg that is refused has changed nothing. A leg that takes effect notes how to take that back, so that a later leg of
its transaction can still refuse them all (`undo`).

The legs must be well formed (`leg_validation`), and their ids new. What is recorded of them is the appliers' business.
"""

from collections.abc import Callable, Container
from typing import Any, Final

import attrs

from bankd.core.columns import Values
from bankd.core.labels import labels_fit, update_labels
from bankd.core.ledger.commands import Leg
from bankd.core.ledger.reversals import Reversals
from bankd.core.ledger.state.accounts import Accounts
from bankd.core.ledger.state.currencies import DEFAULT_NUMBER, currency_of_leg
from bankd.core.ledger.state.settings import ALLOW_CREDITS, ALLOW_DEBITS, DEFAULT_BOUNDS, Bounds, make_bounds
from bankd.core.ledger.state.transfers import NO_ACCOUNT
from bankd.types import (
    BALANCE_MAX,
    CURRENCIES_MAX,
    NO_CEILING,
    NO_FLOOR,
    AccountId,
    AccountState,
    LegKind,
    LogIndex,
    Reason,
    TimeNs,
)

# The reason, and a figure: for a transfer that took effect what it moved, and for a refusal what was available, if its
# reason is in `state.transfers.WITH_AVAILABLE`. Otherwise the figure is 0.
Verdict = tuple[Reason, int]

# A global is faster than a member of an enum.
_OK: Final = Reason.OK
_CLOSED: Final = AccountState.CLOSED
_DONE: Final[Verdict] = (_OK, 0)
_UNBOUNDED: Final = make_bounds(NO_FLOOR, NO_CEILING, AccountState.OPEN)


@attrs.define(eq=False)
class Rules:
    """Decides the legs of one log entry."""

    _accounts: Accounts
    _reversals: Reversals
    _index: LogIndex
    _time_ns: TimeNs
    _undo: list[tuple[Callable[..., object], tuple[Any, ...]]] = attrs.field(init=False, factory=list)

    def keep(self) -> None:
        """Let the legs so far stand."""
        self._undo.clear()

    def undo(self) -> None:
        """Take back all legs since the last `keep`, the last one first."""
        while self._undo:
            restore, arguments = self._undo.pop()
            restore(*arguments)

    def transfer(
        self, source: int, target: int, amount: int, values: Values, unforced: Container[AccountId] = ()
    ) -> Verdict:
        """Move money between the accounts with these numbers (K26). `force` does not apply to those in `unforced`."""
        if source == NO_ACCOUNT or target == NO_ACCOUNT:
            return Reason.INVALID_ACCOUNT, 0
        accounts = self._accounts
        balances, settings = accounts.balances, accounts.settings
        payer, payee = settings.bounds[source], settings.bounds[target]
        if payer.state is _CLOSED or payee.state is _CLOSED:
            return Reason.ACCOUNT_CLOSED, 0
        currency = accounts.currencies.numbers.get(values.get("currency", ""))
        if not currency == settings.currencies[source] == settings.currencies[target]:
            return Reason.CURRENCY_MISMATCH, 0
        original = None
        if "reverses" in values:
            original = self._reversals.original(values["reverses"])
            left = 0 if original is None else original.left_for(source, target)
            if amount > left:
                return Reason.INVALID_REVERSAL, left
        if "force" in values:
            payer = payer if accounts.ids[source] in unforced else _UNBOUNDED
            payee = payee if accounts.ids[target] in unforced else _UNBOUNDED
        if payer.state not in ALLOW_DEBITS or payee.state not in ALLOW_CREDITS:
            return Reason.ACCOUNT_FROZEN, 0
        if "up_to" in values:
            amount = min(amount, available(balances[source], max(payer.floor, 0) if "sweep" in values else payer.floor))
            if amount == 0:
                return _DONE
        if balances[source] - amount < payer.floor or balances[target] + amount > payee.ceiling:
            return _passed_bound(balances[source], payer.floor, balances[target], payee.ceiling, amount)
        # Nothing may fail from here on: both balances change, or none (M1).
        self._move(source, target, amount)
        self._undo.append((self._move, (target, source, amount)))
        if original is not None:
            original.take(amount)
            self._undo.append((original.give_back, (amount,)))
        return _OK, amount

    def _move(self, source: int, target: int, amount: int) -> None:
        balances = self._accounts.balances
        balances[source] -= amount
        balances[target] += amount

    def decide_other(self, leg: Leg) -> Verdict:
        """Decide a leg that is no transfer."""
        if leg.kind is LegKind.CURRENCY:
            return self._add_currency(leg.values), 0
        number = self._accounts.numbers.get(leg.source)
        if leg.kind is LegKind.OPEN:
            return self._open(leg.source, number, leg.values), 0
        if number is None:
            return Reason.INVALID_ACCOUNT, 0
        if leg.kind is LegKind.UPDATE:
            return self._update(number, leg.values), 0
        assert leg.kind is LegKind.CHECK, f"{leg} is malformed"
        return self._check(number, leg.values)

    def _open(self, account: AccountId, number: int | None, values: Values) -> Reason:
        accounts = self._accounts
        currency = accounts.currencies.numbers.get(values.get("currency", ""))
        if number is not None:
            is_accepted = "exist_ok" in values and accounts.settings.currencies[number] == currency
            return _OK if is_accepted else Reason.ACCOUNT_EXISTS
        if currency is None:
            return Reason.UNKNOWN_CURRENCY
        bounds, labels = _updated_bounds(DEFAULT_BOUNDS, values), values.get("account_labels", "")
        accounts.open(account, 0, self._index, self._time_ns, currency, bounds, labels)
        self._undo.append((accounts.undo_open, ()))
        return _OK

    def _update(self, number: int, values: Values) -> Reason:
        settings = self._accounts.settings
        old_bounds, old_labels = settings.bounds[number], settings.labels[number]
        bounds = _updated_bounds(old_bounds, values)
        if bounds.state is _CLOSED and self._accounts.balances[number] != 0:
            return Reason.ACCOUNT_NOT_EMPTY
        labels = update_labels(old_labels, values["account_labels"]) if "account_labels" in values else old_labels
        if not labels_fit(labels):
            return Reason.TOO_MANY_LABELS
        self._undo.append((settings.update, (number, old_bounds, old_labels, settings.updated_indexes[number])))
        settings.update(number, bounds, labels, self._index)
        return _OK

    def _check(self, number: int, values: Values) -> Verdict:
        balance = self._accounts.balances[number]
        above_floor = available(balance, self._accounts.settings.bounds[number].floor)
        for name, found in (("balance", balance), ("available", above_floor)):
            if not values.get(f"{name}_min", found) <= found <= values.get(f"{name}_max", found):
                return Reason.CHECK_FAILED, found
        return _DONE

    def _add_currency(self, values: Values) -> Reason:
        currencies = self._accounts.currencies
        new = currency_of_leg(values)
        if (existing := currencies.find(new.code)) is not None:
            return _OK if existing == new else Reason.CURRENCY_EXISTS
        if new.is_default and currencies.by_number[DEFAULT_NUMBER].code:
            return Reason.CURRENCY_EXISTS
        if not new.is_default and len(currencies.by_number) >= CURRENCIES_MAX:
            return Reason.TOO_MANY_CURRENCIES
        currencies.add(new)
        self._undo.append((currencies.undo_add, (new,)))
        return _OK


def available(balance: int, floor: int) -> int:
    """Return how much an account can pay: its balance above its floor, as an amount of 64 bits (K31)."""
    return min(max(balance - floor, 0), BALANCE_MAX)


def _passed_bound(source_balance: int, floor: int, target_balance: int, ceiling: int, amount: int) -> Verdict:
    """Refuse a transfer that passes a bound. Where an account has none, that is the limit of 64 bits (K9, K28)."""
    if source_balance - amount < floor:
        if floor != NO_FLOOR:
            return Reason.INSUFFICIENT_FUNDS, available(source_balance, floor)
    elif ceiling != NO_CEILING:
        return Reason.CEILING_EXCEEDED, max(ceiling - target_balance, 0)
    return Reason.LIMIT_EXCEEDED, 0


def _updated_bounds(old: Bounds, values: Values) -> Bounds:
    return make_bounds(
        values.get("floor", old.floor), values.get("ceiling", old.ceiling), values.get("state", old.state)
    )
