"""Make the legs of a transaction, for `submit`.

    bank.submit([legs.transfer("ann", "shop", 97_00), legs.transfer("ann", "fees", 3_00)], tx_id="order-7")

Amounts and bounds are whole numbers of minor units. Every leg may have a `memo`, a `reference` and a `value_date` of
its own, and otherwise gets those of its transaction.

These functions send nothing, and a leg can be used again. They raise TypeError for an argument of the wrong type.
Most values are validated when the transaction is submitted.
"""

from collections.abc import Iterable, Mapping
from datetime import date, timedelta
from typing import Any

import attrs

from bankd.client.core.arguments import (
    EXPIRES_IN_DEFAULT,
    NEVER,
    NamedLifetime,
    Never,
    end_of_spending,
    lifetime,
    names_lifetime,
    notes,
    packed_labels,
    packed_limits,
)
from bankd.client.hold_results import Hold
from bankd.client.toolkit.argument_types import IntLike, TextLike, TimeLike
from bankd.client.toolkit.arguments import flag, money, one_of, text, whole
from bankd.client.toolkit.periods import last_day
from bankd.core.columns import NO_VALUES, Values
from bankd.core.ledger.commands import Leg
from bankd.core.ledger.validation import refuse
from bankd.core.velocity import NO_LIMITS
from bankd.errors import InvalidArgument
from bankd.types import EXPIRES_IN_MS_DEFAULT, NO_END, AccountId, AccountState, LegKind
from bankd.values.velocity_limits import Limit

__all__ = [
    "NEVER",
    "AtMost",
    "Never",
    "capture",
    "check",
    "close_period",
    "currency",
    "extend",
    "hold",
    "open",
    "release",
    "reserve",
    "spend",
    "transfer",
    "update",
    "waterfall",
]

# A `Leg` keeps its optional arguments in the dict `values`, without those that have their defaults. `text`, `money` and
# `flag` check the type of an argument and convert it. `notes` returns the values for memo, reference and value date.
# For speed, the most common functions skip these calls for arguments with exactly the right type, or their default.
_TRANSFER, _HOLD, _CAPTURE = LegKind.TRANSFER, LegKind.HOLD, LegKind.CAPTURE  # globals are faster than members


@attrs.frozen(init=False)
class AtMost:
    """An account with a cap, as a source of `spend` or `reserve`, or as a target of `waterfall`.

    The account gives or takes at most `amount` minor units, which may be 0. The rest goes on to the next account. The
    cap is part of the request, so a retry must name the same one.
    """

    account: str
    amount: int

    def __init__(self, account: TextLike, amount: IntLike) -> None:
        self.__attrs_init__(text("account", account), money("amount", amount))


def transfer(
    source: TextLike,
    target: TextLike,
    amount: IntLike,
    *,
    currency: str = "",
    up_to: bool = False,
    sweep: bool = False,
    force: bool = False,
    reverses: TextLike = "",
    memo: TextLike = "",
    reference: TextLike = "",
    value_date: date | str | None = None,
    continues: bool = False,
    to_ceiling: bool = False,
    at_most: IntLike | None = None,
) -> Leg:
    """Return a leg that moves `amount` minor units from the account `source` to `target`.

    Args:
      currency: the code of the currency that both accounts must have. By default this is the bank's default currency.
      up_to: move what the source has available and its velocity limits allow, at most `amount`. If that is nothing,
        the leg still succeeds, as a row of the kind "empty".
      sweep: with `up_to`, take only the balance above 0, even if the floor is lower.
      force: skip the floor, the ceiling, a freeze and velocity limits, as for a chargeback. This needs the permissions
        of a manager.
      reverses: the id of an earlier transfer or leg, whose money this one pays back.
      continues: move only the part of `amount` that the preceding legs have not covered. `spend` sets this for you.
      to_ceiling: move at most what the target can take below its ceiling. If that is nothing, or if the target is
        closed, the leg still succeeds, as a row of the kind "empty".
      at_most: a cap on this leg's share, if several legs cover `amount` together. `AtMost` sets this for you.
    """
    if not (type(source) is type(target) is str and type(amount) is int):  # rare
        source, target, amount = text("source", source), text("target", target), money("amount", amount)
    values: Values
    if (
        up_to is sweep is force is continues is to_ceiling is False
        and reverses == memo == reference == ""
        and value_date is None
        and at_most is None
    ):
        values = NO_VALUES if currency == "" else {"currency": text("currency", currency)}
    else:
        values = notes(memo, reference, value_date) | _non_empty(
            currency=text("currency", currency),
            reverses=text("reverses", reverses),
            up_to=flag("up_to", up_to),
            sweep=flag("sweep", sweep),
            force=flag("force", force),
            continues=flag("continues", continues),
            to_ceiling=flag("to_ceiling", to_ceiling),
        )
        if at_most is not None:
            values = {**values, "at_most": money("at_most", at_most)}
    return Leg(_TRANSFER, source, target, amount, values)  # type: ignore[arg-type]


def hold(
    source: TextLike,
    target: TextLike,
    amount: IntLike,
    *,
    currency: str = "",
    expires_in: timedelta | Never = EXPIRES_IN_DEFAULT,
    up_to: bool = False,
    force: bool = False,
    memo: TextLike = "",
    reference: TextLike = "",
    value_date: date | str | None = None,
    continues: bool = False,
    at_most: IntLike | None = None,
) -> Leg:
    """Return a leg that reserves `amount` minor units of the account `source` for `target`.

    The hold gets the id of the leg. In a transaction of several legs, that is an id such as "order-7#2".

    Args:
      expires_in: the time after which the ledger releases what is left, or `NEVER`. The default is 7 days, and the
        maximum is 3,660 days. It is rounded up to milliseconds.
      up_to: reserve what the source has available and its velocity limits allow, at most `amount`. If that is nothing,
        the leg still succeeds, and no hold opens.
      currency: as in `transfer`.
      force: as in `transfer`.
      continues: as in `transfer`. `reserve` sets this for you.
      at_most: as in `transfer`.

    Raises:
      ValueError: `expires_in` is out of range.
    """
    if not (type(source) is type(target) is str and type(amount) is int):  # rare
        source, target, amount = text("source", source), text("target", target), money("amount", amount)
    # An import of history requires an explicit `expires_in`. But `lifetime` returns {} for an explicit 7 days, because
    # defaults are not stored. The dict subclass `NamedLifetime` then records that the caller has passed the argument.
    values = {} if expires_in is EXPIRES_IN_DEFAULT else (lifetime(expires_in) or NamedLifetime())
    is_plain = up_to is force is continues is False and currency == memo == reference == "" and value_date is None
    if not is_plain:
        values |= notes(memo, reference, value_date) | _non_empty(continues=flag("continues", continues))
        values |= _non_empty(
            currency=text("currency", currency), up_to=flag("up_to", up_to), force=flag("force", force)
        )
    if at_most is not None:
        values["at_most"] = money("at_most", at_most)
    return Leg(_HOLD, source, target, amount, values)  # type: ignore[arg-type]


def spend(
    sources: Iterable[TextLike | AtMost],
    target: TextLike,
    amount: IntLike,
    *,
    currency: str = "",
    memo: TextLike = "",
    reference: TextLike = "",
    value_date: date | str | None = None,
) -> list[Leg]:
    """Return a transfer for each source, in order. Together they move exactly `amount` minor units to `target`.

    Each source gives what it has available, until the amount is reached. If there are several sources, a source that is
    closed or past its `spend_until` gives nothing. If all sources together have too little, the transaction is refused.
    `AtMost` caps a source. Keep the legs together and in order.

    Raises:
      TypeError: `sources` is a dict. Write a cap as `AtMost(account, amount)`.
      InvalidArgument: there is no source.
    """
    values = notes(memo, reference, value_date) | _non_empty(currency=text("currency", currency))
    return _chain(_TRANSFER, sources, target, amount, values)


def reserve(
    sources: Iterable[TextLike | AtMost],
    target: TextLike,
    amount: IntLike,
    *,
    currency: str = "",
    expires_in: timedelta | Never = EXPIRES_IN_DEFAULT,
    memo: TextLike = "",
    reference: TextLike = "",
    value_date: date | str | None = None,
) -> list[Leg]:
    """Return a hold for each source, in order. Together they reserve exactly `amount` minor units for `target`.

    `expires_in` works as in `hold`, and all else as in `spend`.
    """
    values = notes(memo, reference, value_date) | _non_empty(currency=text("currency", currency)) | lifetime(expires_in)
    holds = _chain(_HOLD, sources, target, amount, values)
    if expires_in is EXPIRES_IN_DEFAULT or names_lifetime(values):
        return holds
    # The caller has passed 7 days explicitly, which `values` does not show. Record that, as `hold` does.
    return [attrs.evolve(leg, values=NamedLifetime(leg.values)) for leg in holds]


def waterfall(
    source: TextLike,
    targets: Iterable[TextLike | AtMost],
    amount: IntLike,
    *,
    currency: str = "",
    up_to: bool = False,
    memo: TextLike = "",
    reference: TextLike = "",
    value_date: date | str | None = None,
) -> list[Leg]:
    """Return a transfer for each target, in order. Together they move exactly `amount` minor units from `source`.

    Each target takes what fits below its ceiling, and `AtMost` caps a target. If money is left after the last target,
    or if the source has too little, the transaction is refused. With `up_to`, the legs instead move as much as the
    source has and the targets take. Keep the legs together and in order.

    Raises:
      InvalidArgument: there is no target.
    """
    values = notes(memo, reference, value_date) | _non_empty(currency=text("currency", currency))
    if flag("up_to", up_to):
        values |= {"up_to": True, "to_ceiling": True}
    source, amount = AccountId(text("source", source)), money("amount", amount)
    accounts = _with_caps("target", targets, '["loan:7:interest", "loan:7:principal"]')
    first_target, first_cap = accounts[0]
    if len(accounts) == 1 and not up_to and first_cap.get("at_most", amount) < amount:
        # On a single leg, the ledger treats the cap as a limit of the source. Add a second leg with a cap of 0, so that
        # the ledger sees a waterfall, and its refusal says that the targets could not take the amount.
        accounts.append((first_target, {"at_most": 0}))
    last = len(accounts) - 1
    return [
        Leg(_TRANSFER, source, target, amount, values | cap | _non_empty(to_ceiling=i < last, continues=i > 0))
        for i, (target, cap) in enumerate(accounts)
    ]


def extend(
    hold: Hold | TextLike,
    amount: IntLike = 0,
    *,
    expires_in: timedelta | Never | None = None,
    source: TextLike = "",
    target: TextLike = "",
    currency: str = "",
    memo: TextLike = "",
    reference: TextLike = "",
    value_date: date | str | None = None,
) -> Leg:
    """Return a leg that adds `amount` minor units to an open hold, gives it a later expiry, or both.

    The ledger checks the added amount by the same rules as a new hold.

    Args:
      hold: as in `capture`.
      expires_in: the hold lasts at least this long after the extension, or forever with `NEVER`. Without it, or if the
        hold ends later anyway, the expiry stays.

    Raises:
      ValueError: `expires_in` is out of range, or the accounts are missing or are not those of the `Hold`.
    """
    values = notes(memo, reference, value_date)
    if expires_in is not None:
        # `lifetime` returns {} for 7 days, the default of a new hold. An extension has no default, so it must say so.
        values |= lifetime(expires_in) or {"expires_in_ms": EXPIRES_IN_MS_DEFAULT}
    return _hold_leg(LegKind.EXTEND, hold, money("amount", amount), source, target, currency, values)


def capture(
    hold: Hold | TextLike,
    amount: IntLike | None = None,
    *,
    final: bool = True,
    force: bool = False,
    source: TextLike = "",
    target: TextLike = "",
    currency: str = "",
    memo: TextLike = "",
    reference: TextLike = "",
    value_date: date | str | None = None,
    beyond_hold: bool = False,
) -> Leg:
    """Return a leg that moves `amount` minor units of a hold to its target.

    A capture within the held amount is never refused for insufficient funds.

    Args:
      hold: a `Hold`, or its id. With an id, also pass the hold's `source` and `target`, and its `currency` unless that
        is the default currency.
      amount: by default, all that is still held. 0 is invalid.
      final: release what is left, which ends the hold. Otherwise the hold keeps it for further captures.
      force: skip a freeze. For the part beyond the hold it works as in `transfer`, but velocity limits still count that
        part. This needs the permissions of a manager.
      beyond_hold: take what the hold has, and the rest of `amount` by the rules of a transfer. If the hold is not open,
        the whole amount is beyond it.

    Raises:
      ValueError: the accounts are missing or are not those of the `Hold`, or `final=False` or `beyond_hold` comes
        without an amount.
    """
    values: dict[str, Any] = {}
    is_plain = final is True and force is beyond_hold is False and memo == reference == "" and value_date is None
    if not is_plain:
        values = notes(memo, reference, value_date)
        values |= _non_empty(keep_open=not flag("final", final), force=flag("force", force))
        values |= _non_empty(beyond_hold=flag("beyond_hold", beyond_hold))
        if amount is None and beyond_hold:
            raise ValueError("beyond_hold needs an amount: without one, a capture takes only what is held")
        if amount is None and not final:
            raise ValueError("a capture that is not final needs an amount: without one, nothing is left to keep open")
    return _hold_leg(_CAPTURE, hold, amount, source, target, currency, values)


def release(
    hold: Hold | TextLike,
    amount: IntLike | None = None,
    *,
    source: TextLike = "",
    target: TextLike = "",
    currency: str = "",
    memo: TextLike = "",
    reference: TextLike = "",
    value_date: date | str | None = None,
) -> Leg:
    """Return a leg that gives `amount` minor units of a hold back to its source, by default all that is still held.

    The hold ends if nothing is left. The arguments mean the same as in `capture`, and raise the same errors.
    """
    return _hold_leg(LegKind.RELEASE, hold, amount, source, target, currency, notes(memo, reference, value_date))


def open(
    account: TextLike,
    *,
    currency: str = "",
    floor: IntLike | None = None,
    ceiling: IntLike | None = None,
    state: AccountState | str | None = None,
    labels: Mapping[str, TextLike] | None = None,
    velocity: Iterable[Limit] | None = None,
    exist_ok: bool = False,
    memo: TextLike = "",
    reference: TextLike = "",
    value_date: date | str | None = None,
    spend_until: TimeLike | Never | None = None,
) -> Leg:
    """Return a leg that opens an account with the balance 0.

    Args:
      currency: the code of its currency, which never changes. Without it the account has the default currency.
      floor: the lowest balance that a debit may leave, by default 0. A negative floor is an overdraft. An external
        account, through which money enters and leaves the bank, has `NO_FLOOR`. None gives the default floor of 0.
      ceiling: the highest balance that a credit may leave. By default it has none.
      state: "open", "no-debits", "no-credits", "frozen" or "closed". By default it is open.
      labels: at most 16 pairs of strings, with 512 bytes in all. They stay in the history forever.
      velocity: at most 4 limits on what may leave or reach it in a day, a week or a month.
      exist_ok: if the account exists with this currency, succeed and change none of its settings.
      spend_until: from this time on it has nothing available, and new debits and holds raise `AccountExpired`. Credits,
        refunds, forced legs and captures still work. It is a datetime with a time zone, or a date, which means the
        start of that day in UTC.
    """
    limits = packed_limits(velocity)
    values = _settings(floor, ceiling, state, packed_labels(labels), "" if limits == NO_LIMITS else limits)
    if spend_until is not None and (end_ns := end_of_spending(spend_until)) != NO_END:
        values["spend_until"] = end_ns
    values |= _non_empty(currency=text("currency", currency), exist_ok=flag("exist_ok", exist_ok))
    return _account_leg(LegKind.OPEN, account, values | notes(memo, reference, value_date))


def update(
    account: TextLike,
    *,
    floor: IntLike | None = None,
    ceiling: IntLike | None = None,
    state: AccountState | str | None = None,
    labels: Mapping[str, TextLike | None] | None = None,
    velocity: Iterable[Limit] | None = None,
    memo: TextLike = "",
    reference: TextLike = "",
    value_date: date | str | None = None,
    spend_until: TimeLike | Never | None = None,
) -> Leg:
    """Return a leg that changes the settings of an account. The settings are those of `open`.

    None leaves a setting as it is. `NO_FLOOR` and `NO_CEILING` remove a bound, and `NEVER` removes `spend_until`.
    Labels that you do not name are kept, and the value None or "" removes a label. `velocity` replaces all limits, and
    `[]` removes them. A limit keeps what it has counted so far if its direction, period and offset do not change.

    Raises:
      ValueError: it names no setting.
    """
    values = _settings(floor, ceiling, state, packed_labels(labels, may_remove=True), packed_limits(velocity))
    if spend_until is not None:
        values["spend_until"] = end_of_spending(spend_until)
    if not values:
        raise ValueError(
            "an update must name floor, ceiling, state, labels, velocity or spend_until "
            "(None leaves a setting as it is; to remove a bound, pass NO_FLOOR or NO_CEILING)"
        )
    return _account_leg(LegKind.UPDATE, account, values | notes(memo, reference, value_date))


def check(
    account: TextLike,
    *,
    balance_min: IntLike | None = None,
    balance_max: IntLike | None = None,
    available_min: IntLike | None = None,
    available_max: IntLike | None = None,
    memo: TextLike = "",
    reference: TextLike = "",
    value_date: date | str | None = None,
) -> Leg:
    """Return a leg that refuses the transaction unless the account meets these conditions.

    The check sees the effects of the earlier legs. A value equal to a limit passes. The available amount is the balance
    above the floor, minus what is held, but at least 0.

    So `available_min=0` can never fail. To refuse an account that is overdrawn, check `balance_min=0`. To make sure
    that it can pay an amount, check `available_min=amount` before the leg that pays.

    Raises:
      ValueError: it names no condition.
    """
    values = _bounds(
        balance_min=balance_min, balance_max=balance_max, available_min=available_min, available_max=available_max
    )
    if not values:
        raise ValueError("a check must name balance_min, balance_max, available_min or available_max")
    return _account_leg(LegKind.CHECK, account, values | notes(memo, reference, value_date))


def currency(
    code: str,
    *,
    exponent: IntLike,
    default: bool = False,
    memo: TextLike = "",
    reference: TextLike = "",
    value_date: date | str | None = None,
) -> Leg:
    """Return a leg that adds a currency. If the bank has exactly this one already, it succeeds and changes nothing.

    Args:
      code: 2 to 12 capital letters and digits, the first a letter.
      exponent: its decimals, 0 to 9.
      default: give this code to the default currency instead, which is possible once. Its exponent is 2.
    """
    values = _non_empty(currency=text("code", code), is_default=flag("default", default))
    values["exponent"] = whole("exponent", exponent)
    return Leg(LegKind.CURRENCY, values=values | notes(memo, reference, value_date))


def close_period(
    day: date | str, *, memo: TextLike = "", reference: TextLike = "", value_date: date | str | None = None
) -> Leg:
    """Return a leg that closes all days up to `day`, or to the end of a month such as "2026-11".

    From then on no leg may have a value date on one of these days. This cannot be undone. If the day is closed already,
    the leg succeeds and changes nothing.
    """
    return Leg(LegKind.CLOSE_PERIOD, values={"last_day": last_day(day), **notes(memo, reference, value_date)})


def _chain(
    kind: LegKind, sources: Iterable[TextLike | AtMost], target: TextLike, amount: IntLike, values: dict[str, Any]
) -> list[Leg]:
    """Return a *chain*: one leg for each source, which together move or reserve exactly `amount`.

    Each leg names the whole amount. All but the first have `continues`, so they cover only what is still missing. All
    but the last have `up_to`, so only the last leg can fail for insufficient funds.
    """
    accounts = _with_caps("source", sources, '["gift:4", "wallet:ann"]')
    target, amount = AccountId(text("target", target)), money("amount", amount)
    last = len(accounts) - 1
    return [
        Leg(kind, source, target, amount, values | cap | _non_empty(up_to=i < last, continues=i > 0))
        for i, (source, cap) in enumerate(accounts)
    ]


def _with_caps(noun: str, given: Iterable[TextLike | AtMost], example: str) -> list[tuple[AccountId, dict[str, int]]]:
    """Return the sources or the targets of a chain, each paired with `{"at_most": cap}`, or with {} if it has no cap.

    `noun` and `example` are for error messages.
    """
    if isinstance(given, Mapping):  # Its amounts would be ignored, and the first account might pay or get everything.
        raise TypeError(f"{noun}s must be a list, not {type(given).__name__}: write a cap as AtMost(account, amount)")
    if isinstance(given, str | bytes | set | frozenset) or not hasattr(given, "__iter__"):
        raise TypeError(f"{noun}s must be a list such as {example}, not {type(given).__name__}")
    accounts = []
    for one in given:
        if isinstance(one, AtMost):
            accounts.append((AccountId(one.account), {"at_most": one.amount}))
        else:
            accounts.append((AccountId(text(f"a {noun}", one)), {}))
    if not accounts:
        raise InvalidArgument(refuse(f"NO_{noun.upper()}S", f"the list of {noun}s is empty"))
    return accounts


def _hold_leg(
    kind: LegKind,
    hold: Hold | TextLike,
    amount: IntLike | None,
    source: TextLike,
    target: TextLike,
    currency: str,
    values: dict[str, Any],
) -> Leg:
    """Return a leg that extends, captures or releases a hold. An `amount` of None means all that is still held."""
    if isinstance(hold, Hold):
        if (
            (source and source != hold.source)
            or (target and target != hold.target)
            or (currency and currency != hold.currency)
        ):
            raise ValueError(f"hold {hold.id} has another source, target or currency (with a Hold, leave them out)")
        values["hold"] = hold.id
        source, target, currency = hold.source, hold.target, hold.currency
    else:
        values["hold"] = text("the id of a hold", hold)
        source, target, currency = text("source", source), text("target", target), text("currency", currency)
        if not (source and target):
            raise ValueError("the id of a hold needs its source and its target (or pass the Hold from get_hold)")
    if currency:
        values["currency"] = currency
    if amount is None:
        values["rest"] = True
        amount = 0
    elif type(amount) is not int:
        amount = money("amount", amount)
    return Leg(kind, source, target, amount, values)  # type: ignore[arg-type]


def _account_leg(kind: LegKind, account: TextLike, values: dict[str, Any]) -> Leg:
    return Leg(kind, AccountId(text("account", account)), values=values)


def _settings(
    floor: IntLike | None, ceiling: IntLike | None, state: str | None, labels: str, limits: str
) -> dict[str, Any]:
    values = _bounds(floor=floor, ceiling=ceiling) | _non_empty(account_labels=labels, velocity=limits)
    if state is not None:
        values["state"] = one_of("state", state, tuple(AccountState))
    return values


def _bounds(**given: IntLike | None) -> dict[str, Any]:
    return {name: money(name, value) for name, value in given.items() if value is not None}


def _non_empty(**given: str | bool) -> dict[str, Any]:
    """Return the arguments without empty strings and false flags, which a leg does not store."""
    return {name: value for name, value in given.items() if value}
