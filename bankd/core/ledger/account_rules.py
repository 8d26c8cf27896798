"""The rules for the legs that move and reserve no money: `open`, `update`, `check`, `currency` and `close_period`.

These are K27, K30 to K32 and K45. They work as those in `rules` do, and write into the same undo log.
"""

from bankd.core.columns import NO_VALUES, Values
from bankd.core.days import ended_everywhere_ns
from bankd.core.labels import labels_fit, update_labels
from bankd.core.ledger.commands import Closing, Leg, available
from bankd.core.ledger.recording import Recorder
from bankd.core.ledger.rules import UndoLog, Verdict
from bankd.core.ledger.state.currencies import DEFAULT_NUMBER, currency_of_leg
from bankd.core.ledger.state.settings import DEFAULT_BOUNDS, Bounds, make_bounds
from bankd.core.ledger.state.usages import with_limits
from bankd.core.velocity import unpack_limits
from bankd.types import CURRENCIES_MAX, AccountId, AccountState, LegKind, Reason


class AccountRules:
    """Decides such legs of one log entry."""

    def __init__(self, recorder: Recorder, undo_log: UndoLog) -> None:
        self._recorder = recorder
        self._accounts = recorder.accounts
        self._undo_log = undo_log

    def decide(self, leg: Leg) -> Verdict:
        number, figure = self._accounts.numbers.get(leg.source), 0
        if leg.kind is LegKind.CURRENCY:
            reason = self._add_currency(leg.values)
        elif leg.kind is LegKind.CLOSE_PERIOD:
            reason = self._close_period(leg.values["last_day"])
        elif leg.kind is LegKind.OPEN:
            reason = self._open(leg.source, number, leg.values)
        elif number is None:
            reason = Reason.INVALID_ACCOUNT
        elif leg.kind is LegKind.UPDATE:
            reason = self._update(number, leg.values)
        else:
            assert leg.kind is LegKind.CHECK, f"{leg} is malformed"
            reason, figure = self._check(number, leg.values)
        return reason, figure, NO_VALUES

    def _open(self, account: AccountId, number: int | None, values: Values) -> Reason:
        accounts = self._accounts
        currency = accounts.currencies.numbers.get(values.get("currency", ""))
        if number is not None:
            is_accepted = "exist_ok" in values and accounts.settings.currencies[number] == currency
            return Reason.OK if is_accepted else Reason.ACCOUNT_EXISTS
        if currency is None:
            return Reason.UNKNOWN_CURRENCY
        bounds, labels = _updated_bounds(DEFAULT_BOUNDS, values), values.get("account_labels", "")
        accounts.open(account, 0, self._recorder.index, self._recorder.time_ns, currency, bounds, labels)
        self._undo_log.append((accounts.undo_open, ()))
        if "velocity" in values:
            self._set_limits(accounts.numbers[account], values["velocity"])
        return Reason.OK

    def _update(self, number: int, values: Values) -> Reason:
        accounts, settings = self._accounts, self._accounts.settings
        old_bounds, old_labels = settings.bounds[number], settings.labels[number]
        bounds = _updated_bounds(old_bounds, values)
        is_in_use = accounts.balances[number] or accounts.held[number] or accounts.incoming[number]
        if bounds.state is AccountState.CLOSED and is_in_use:
            return Reason.ACCOUNT_NOT_EMPTY
        labels = update_labels(old_labels, values["account_labels"]) if "account_labels" in values else old_labels
        if not labels_fit(labels):
            return Reason.TOO_MANY_LABELS
        self._undo_log.append((accounts.update, (number, old_bounds, old_labels, settings.updated_indexes[number])))
        accounts.update(number, bounds, labels, self._recorder.index)
        if "velocity" in values:
            self._set_limits(number, values["velocity"])
        return Reason.OK

    def _set_limits(self, number: int, packed: str) -> None:
        accounts, recorder = self._accounts, self._recorder
        old = accounts.usages.get(number, ())
        self._undo_log.append((accounts.set_usages, (number, old)))
        accounts.set_usages(number, with_limits(old, unpack_limits(packed), recorder.time_ns, recorder.holds.placed))

    def _check(self, number: int, values: Values) -> tuple[Reason, int]:
        accounts = self._accounts
        balance = accounts.balances[number]
        funds = available(balance, accounts.held[number], accounts.settings.bounds[number].floor)
        for name, found in (("balance", balance), ("available", funds)):
            if not values.get(f"{name}_min", found) <= found <= values.get(f"{name}_max", found):
                return Reason.CHECK_FAILED, found
        return Reason.OK, 0

    def _add_currency(self, values: Values) -> Reason:
        currencies = self._accounts.currencies
        new = currency_of_leg(values)
        if (existing := currencies.find(new.code)) is not None:
            return Reason.OK if existing == new else Reason.CURRENCY_EXISTS
        if new.is_default and currencies.by_number[DEFAULT_NUMBER].code:
            return Reason.CURRENCY_EXISTS
        if not new.is_default and len(currencies.by_number) >= CURRENCIES_MAX:
            return Reason.TOO_MANY_CURRENCIES
        currencies.add(new)
        self._undo_log.append((currencies.undo_add, (new,)))
        return Reason.OK

    def _close_period(self, last_day: str) -> Reason:
        recorder, periods = self._recorder, self._recorder.periods
        if last_day <= periods.last_day:
            return Reason.OK
        if recorder.time_ns < ended_everywhere_ns(last_day):
            return Reason.PERIOD_NOT_OVER
        self._undo_log.append((periods.replace, (periods.closings,)))
        periods.replace((*periods.closings, Closing(last_day, recorder.index, recorder.time_ns)))
        return Reason.OK


def _updated_bounds(old: Bounds, values: Values) -> Bounds:
    return make_bounds(
        values.get("floor", old.floor), values.get("ceiling", old.ceiling), values.get("state", old.state)
    )
