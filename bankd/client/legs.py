"""Make the legs of a transaction, for `submit`.

    bank.submit([legs.transfer("ann", "shop", 97_00), legs.transfer("ann", "fees", 3_00)], tx_id="order-7")

Amounts and bounds are whole numbers of minor units. Every leg may have a `memo`, a `reference` and a `value_date` of
its own, and otherwise gets those of its transaction.

These functions send nothing, and a leg can be used again. They raise TypeError for an argument of the wrong type. The
values are validated when the transaction is submitted.
"""

from collections.abc import Mapping
from datetime import date
from typing import Any, Final

from bankd.client.core.arguments import flag, money, notes, packed_labels, text, whole
from bankd.core.columns import NO_VALUES
from bankd.core.ledger.commands import Leg
from bankd.types import AccountId, AccountState, LegKind

__all__ = ["check", "currency", "open", "transfer", "update"]

_TRANSFER: Final = LegKind.TRANSFER  # a global is faster than a member of an enum


def transfer(
    source: str,
    target: str,
    amount: int,
    *,
    currency: str = "",
    up_to: bool = False,
    sweep: bool = False,
    force: bool = False,
    reverses: str = "",
    memo: str = "",
    reference: str = "",
    value_date: date | str | None = None,
) -> Leg:
    """Return a leg that moves `amount` minor units from the account `source` to `target`.

    Args:
      currency: the code of the currency that both accounts have. Without it they must have the default currency.
      up_to: move what the source has above its floor, at most `amount`. If that is nothing, the leg still succeeds, as
        a row of the kind "empty".
      sweep: with `up_to`, take only the balance above 0, even if the floor is lower.
      force: skip the floor, the ceiling and a freeze, as for a chargeback. It needs the role of a manager.
      reverses: the id of an earlier transfer or leg, whose money this one pays back.
    """
    if not (type(source) is type(target) is str and type(amount) is int):  # rare
        source, target, amount = text("source", source), text("target", target), money("amount", amount)
    values = NO_VALUES
    if not (
        up_to is sweep is force is False and currency == reverses == memo == reference == "" and value_date is None
    ):
        values = notes(memo, reference, value_date) | _named(
            currency=text("currency", currency),
            reverses=text("reverses", reverses),
            up_to=flag("up_to", up_to),
            sweep=flag("sweep", sweep),
            force=flag("force", force),
        )
    return Leg(_TRANSFER, source, target, amount, values)  # type: ignore[arg-type]


def open(
    account: str,
    *,
    currency: str = "",
    floor: int | None = None,
    ceiling: int | None = None,
    state: AccountState | str | None = None,
    labels: Mapping[str, str] | None = None,
    exist_ok: bool = False,
    memo: str = "",
    reference: str = "",
    value_date: date | str | None = None,
) -> Leg:
    """Return a leg that opens an account with the balance 0.

    Args:
      currency: the code of its currency, which never changes. Without it the account has the default currency.
      floor: the lowest balance that a debit may leave, by default 0. A negative floor is an overdraft. An external
        account, through which money enters and leaves the bank, has `NO_FLOOR`. None never means that.
      ceiling: the highest balance that a credit may leave. By default it has none.
      state: "open", "no-debits", "no-credits", "frozen" or "closed". By default it is open.
      labels: at most 16 pairs of texts, with 512 bytes in all. They stay in the history forever.
      exist_ok: if the account exists with this currency, succeed and change none of its settings.
    """
    values = _settings(floor, ceiling, state, packed_labels(labels))
    values |= _named(currency=text("currency", currency), exist_ok=flag("exist_ok", exist_ok))
    return _of_account(LegKind.OPEN, account, values | notes(memo, reference, value_date))


def update(
    account: str,
    *,
    floor: int | None = None,
    ceiling: int | None = None,
    state: AccountState | str | None = None,
    labels: Mapping[str, str | None] | None = None,
    memo: str = "",
    reference: str = "",
    value_date: date | str | None = None,
) -> Leg:
    """Return a leg that changes the settings that it names. They are those of `open`.

    None leaves a setting as it is. `NO_FLOOR` and `NO_CEILING` remove a bound. Labels that are not named stay, and the
    value None or "" removes one.

    Raises:
      ValueError: it names no setting.
    """
    values = _settings(floor, ceiling, state, packed_labels(labels, may_remove=True))
    if not values:
        raise ValueError(
            "an update must name floor, ceiling, state or labels "
            "(None leaves a setting as it is; to remove a bound, pass NO_FLOOR or NO_CEILING)"
        )
    return _of_account(LegKind.UPDATE, account, values | notes(memo, reference, value_date))


def check(
    account: str,
    *,
    balance_min: int | None = None,
    balance_max: int | None = None,
    available_min: int | None = None,
    available_max: int | None = None,
    memo: str = "",
    reference: str = "",
    value_date: date | str | None = None,
) -> Leg:
    """Return a leg that refuses the transaction unless the account meets these conditions, after the legs before it.

    The limits are included. What is available is the balance above the floor.

    Raises:
      ValueError: it names no condition.
    """
    values = _bounds(
        balance_min=balance_min, balance_max=balance_max, available_min=available_min, available_max=available_max
    )
    if not values:
        raise ValueError("a check must name balance_min, balance_max, available_min or available_max")
    return _of_account(LegKind.CHECK, account, values | notes(memo, reference, value_date))


def currency(
    code: str,
    *,
    exponent: int,
    default: bool = False,
    memo: str = "",
    reference: str = "",
    value_date: date | str | None = None,
) -> Leg:
    """Return a leg that adds a currency. If the bank has exactly this one already, it succeeds and changes nothing.

    Args:
      code: 2 to 12 capital letters and digits, the first a letter.
      exponent: its decimals, 0 to 9.
      default: give this code to the default currency instead, which is possible once. Its exponent is 2.
    """
    values = _named(currency=text("code", code), is_default=flag("default", default))
    values["exponent"] = whole("exponent", exponent)
    return Leg(LegKind.CURRENCY, values=values | notes(memo, reference, value_date))


def _of_account(kind: LegKind, account: str, values: dict[str, Any]) -> Leg:
    return Leg(kind, AccountId(text("account", account)), values=values)


def _settings(floor: int | None, ceiling: int | None, state: str | None, labels: str) -> dict[str, Any]:
    values = _bounds(floor=floor, ceiling=ceiling) | _named(account_labels=labels)
    if state is not None:
        if (state := text("state", state)) not in tuple(AccountState):
            raise ValueError(f"state must be one of {', '.join(AccountState)}, not {state[:64]!r}")
        values["state"] = state
    return values


def _bounds(**given: int | None) -> dict[str, Any]:
    return {name: money(name, value) for name, value in given.items() if value is not None}


def _named(**given: str | bool) -> dict[str, Any]:
    """Leave out empty texts and false flags, which are not values in a row."""
    return {name: value for name, value in given.items() if value}
