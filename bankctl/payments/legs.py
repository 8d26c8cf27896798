"""Build the legs of a transaction from the command line.

This needs three kinds of lookups. An amount is parsed with the decimals of its account's currency. A leg that changes a
hold must name the hold's accounts. And the ledger replaces all velocity limits of an account at once, so a leg that
changes one limit must repeat the other limits.

`parse_legs` checks the syntax of each --leg, and gives a `TypedLeg`. `make_legs` does the lookups, and gives the
client's `Leg`. Commands such as `hold create` and `account update` make a single `TypedLeg` from their own flags.
"""

import shlex
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from datetime import UTC, datetime, timedelta, tzinfo
from functools import cached_property
from typing import Any, Final, NamedTuple

import attrs

from bankctl.errors import CommandFailed, Failure, usage
from bankctl.ledger.currencies import READS, Currencies, read_amount
from bankctl.ledger.lookups import Lookups
from bankctl.parsing.limits import LimitChanges
from bankctl.parsing.periods import end_ns
from bankctl.parsing.slips import warn_of_currency, warn_of_end
from bankctl.parsing.values import NO_BOUND
from bankctl.payments.leg_syntax import parse_leg
from bankctl.session.command_context import CommandContext
from bankd.base.text.money_text import parse_amount, parse_money, parse_signed
from bankd.base.text.shell import shell_command
from bankd.client import NEVER, Account, Leg, Limit, Transfer, legs
from bankd.errors import BankError, Code, Exit
from bankd.types import (
    DEFAULT_CURRENCY,
    LEGS_MAX,
    LINEARIZABLE,
    NO_CEILING,
    NO_FLOOR,
    VELOCITY_LIMITS_MAX,
    Currency,
    LegKind,
    ReadMode,
)

SEE_HELP: Final = "see bankctl submit --help"
SUGGESTED_MAX: Final = 3  # ids of holds in one hint
NO_BOUNDS: Final = {"floor": NO_FLOOR, "ceiling": NO_CEILING}
# The arguments whose value is a balance, and so may be negative.
BALANCES: Final = ("floor", "ceiling", "balance_min", "balance_max", "available_min", "available_max")

Parties = tuple[str, str, Currency]  # the source and the target of a hold, and their currency
MadeLeg = tuple[Leg, Currency | None]  # with the currency of its amounts, if it has any


class TypedLeg(NamedTuple):
    """A leg as the user typed it, with unparsed amounts. `values` has its arguments and flags by name."""

    kind: LegKind
    values: Mapping[str, Any]


def parse_legs(texts: Sequence[str]) -> list[TypedLeg]:
    """Parse the values of --leg. Raises CommandFailed (usage), which names the leg."""
    if not texts:
        raise usage('submit needs a leg, such as --leg "transfer ann bob 12.50"', SEE_HELP)
    if len(texts) > LEGS_MAX:
        raise usage(f"a transaction has at most {LEGS_MAX:,} legs, and this one has {len(texts):,}", SEE_HELP)
    typed = []
    for number, text in enumerate(texts, 1):
        with _naming_leg(number):
            try:
                kind, values = parse_leg(shlex.split(text))
            except ValueError:
                raise usage("a quote is not closed, or a backslash ends it") from None
            typed.append(TypedLeg(LegKind(kind), values))
    return typed


def make_legs(context: CommandContext, command: str, typed: Sequence[TypedLeg], tx_id: str | None) -> list[MadeLeg]:
    """Build the legs that the user has typed.

    `tx_id` is the id that the user gave the transaction. Raises CommandFailed or BankError.
    """
    currencies = Currencies(context)
    accounts = {leg.values.get("source") or leg.values.get("account") or "" for leg in typed}
    currencies.prepare(accounts - {""})
    maker = LegMaker(context, currencies, command, tx_id)
    if command != "submit":  # Only `submit` has --leg, so only its errors name a leg by number.
        return [maker.make(leg) for leg in typed]
    made = []
    for number, leg in enumerate(typed, 1):
        with _naming_leg(number):
            made.append(maker.make(leg))
    return made


@contextmanager
def _naming_leg(number: int) -> Iterator[None]:
    """Add the leg's number to usage errors, refusals and not-found errors that are raised in the block."""
    try:
        yield
    except CommandFailed as error:
        failure = error.failure
        if failure.exit not in (Exit.USAGE, Exit.REFUSED, Exit.NOT_FOUND):
            raise
        hint = SEE_HELP if failure.exit is Exit.USAGE else failure.hint
        metadata = {**failure.metadata, "leg": str(number)}
        named = attrs.evolve(failure, message=f"leg {number}: {failure.message}", hint=hint, metadata=metadata)
        raise CommandFailed(named) from None


class LegMaker:
    """Makes legs in their order, because one may use an account, a currency or a hold that an earlier one adds."""

    def __init__(self, context: CommandContext, currencies: Currencies, command: str, tx_id: str | None) -> None:
        self._context = context
        self._currencies = currencies
        self._command = command
        self._tx_id = tx_id
        self._leg_number = 0  # of the leg that is being made
        self._holds: dict[str, Parties] = {}  # by id
        self._limits: dict[str, Sequence[Limit]] = {}  # by account, as the earlier legs leave them

    def make(self, typed: TypedLeg) -> MadeLeg:
        self._leg_number += 1
        values = dict(typed.values)
        if "label" in values:
            values["labels"] = values.pop("label")
        if "currency" in values:
            values["currency"] = values["currency"] or ""
        match typed.kind:
            case LegKind.TRANSFER:
                return self._payment(legs.transfer, **values)
            case LegKind.HOLD:
                return self._hold(**values)
            case LegKind.CAPTURE:
                return self._capture(source=values.pop("from_"), target=values.pop("to"), **values)
            case LegKind.EXTEND:
                return self._extend(**values)
            case LegKind.RELEASE:
                return self._leg_on_hold(legs.release, **values)
            case LegKind.CURRENCY:
                return self._currency(**values), None
            case LegKind.CLOSE_PERIOD:
                return legs.close_period(**values), None
            case LegKind.OPEN:
                self._currencies.expect_account(values["account"], values["currency"])
                return self._leg_on_account(legs.open, values)
            case LegKind.UPDATE:
                self._need_one(
                    values,
                    ("floor", "ceiling", "state", "velocity", "spend_until", "labels"),
                    "--floor, --ceiling, --state, --velocity, --spend-until or --label",
                )
                return self._leg_on_account(legs.update, values)
            case _:  # LegKind.CHECK
                self._need_one(values, BALANCES, "--balance-min, --balance-max, --available-min or --available-max")
                return self._leg_on_account(legs.check, values)

    def _payment(
        self, make: Callable[..., Leg], *, source: str, target: str, amount: str, currency: str, **rest: Any
    ) -> tuple[Leg, Currency]:
        resolved = self._currencies.named(currency) if currency else self._currencies.of(source, target)
        minor_units = read_amount("AMOUNT", amount, parse_amount, resolved, command=self._command)
        if rest.get("at_most") is not None:
            rest["at_most"] = read_amount("--at-most", rest["at_most"], parse_money, resolved, command=self._command)
        return make(source, target, minor_units, currency=resolved.code, **rest), resolved

    def _hold(self, *, expires_in: timedelta | str, **rest: Any) -> MadeLeg:
        lifetime = expires_in if isinstance(expires_in, timedelta) else NEVER  # The only text is "never".
        leg, currency = self._payment(legs.hold, expires_in=lifetime, **rest)
        # A later leg may name this hold as TX_ID#LEG, before the ledger knows it.
        if self._tx_id:
            self._holds[f"{self._tx_id}#{self._leg_number}"] = leg.source, leg.target, currency
        return leg, currency

    def _extend(self, *, expires_in: timedelta | str | None, **rest: Any) -> MadeLeg:
        if rest["amount"] is None and expires_in is None:
            raise usage("nothing is named: give an AMOUNT to add, --expires-in, or both", self._help_hint)
        return self._leg_on_hold(legs.extend, expires_in=NEVER if isinstance(expires_in, str) else expires_in, **rest)

    def _capture(self, *, source: str | None, target: str | None, keep_open: bool, **rest: Any) -> MadeLeg:
        if keep_open and rest["amount"] is None:
            raise usage("--keep-open needs an AMOUNT, or nothing is left to hold", self._help_hint)
        if rest["beyond_hold"] and rest["amount"] is None:
            raise usage(
                "--beyond-hold needs an AMOUNT: without one, a capture takes only what is held", self._help_hint
            )
        if source is None and target is None:
            return self._leg_on_hold(legs.capture, final=not keep_open, **rest)
        if not (source and target and rest["beyond_hold"]):
            raise usage("--from and --to need each other, and --beyond-hold", self._help_hint)
        parties = source, target, self._currencies.of(source, target)
        return self._leg_on_hold(legs.capture, parties, final=not keep_open, **rest)

    def _leg_on_hold(
        self, make: Callable[..., Leg], parties: Parties | None = None, *, hold: str, amount: str | None, **rest: Any
    ) -> MadeLeg:
        """Build a leg that extends, captures or releases a hold. Without `parties`, the hold is looked up."""
        source, target, currency = parties or self._find_hold(hold)
        if amount is not None:
            rest["amount"] = read_amount("AMOUNT", amount, parse_amount, currency, command=self._command)
        return make(hold, source=source, target=target, currency=currency.code, **rest), currency

    def _find_hold(self, hold: str) -> Parties:
        """Return a hold's accounts and currency. They never change, so a read without a quorum is tried first."""
        if hold in self._holds:
            return self._holds[hold]
        for read in READS:
            found = self._context.bank.get_hold(hold, read=read, timeout_s=self._context.left_s())
            if found:
                self._holds[hold] = found.source, found.target, Currency(found.currency, found.exponent)
                return self._holds[hold]
        raise hold_not_found(self._context, hold, LINEARIZABLE, "nothing was sent")

    def _currency(self, *, code: str, exponent: int | None, default: bool, **rest: Any) -> Leg:
        if default and exponent not in (None, DEFAULT_CURRENCY.exponent):
            raise usage(
                f"the default currency has {DEFAULT_CURRENCY.exponent} decimals", "leave out --exponent or --default"
            )
        if exponent is None and not default:
            raise usage("a currency needs --exponent, its number of decimals", self._help_hint)
        exponent = DEFAULT_CURRENCY.exponent if exponent is None else exponent
        new = Currency(code, exponent, default)
        warn_of_currency(self._context.printer, new, self._currencies.existing())
        self._currencies.expect_currency(new)
        return legs.currency(code, exponent=exponent, default=default, **rest)

    def _leg_on_account(self, make: Callable[..., Leg], values: dict[str, Any]) -> MadeLeg:
        """Build a leg that opens, updates or checks an account. `make` is the client's constructor for that leg."""
        account = values.pop("account")
        zone = values.pop("timezone", UTC)
        if "spend_until" in values:
            values["spend_until"] = read_end(self._context, account, values["spend_until"], zone)
        amounts, currency = read_balances(values, lambda: self._currencies.of(account), command=self._command)
        if changes := values.get("velocity"):
            values["velocity"] = limits = self._change_limits(account, changes, is_new=make is legs.open)
            # With --exist-ok, an existing account keeps its limits, so later legs must not start from these.
            if not values.get("exist_ok") or not self._find_account(account):
                self._limits[account] = limits
            if any(limit.amount is not None for limit in limits):
                currency = self._currencies.of(account)
        return make(account, **(values | amounts)), currency

    def _change_limits(self, account: str, changes: LimitChanges, *, is_new: bool) -> list[Limit]:
        present = () if is_new or not changes.named else self._present_limits(account)
        return read_limits(changes, present, lambda: self._currencies.of(account), command=self._command)

    def _present_limits(self, account: str) -> Sequence[Limit]:
        """Return the limits that this leg starts from.

        If the id is already recorded, use the recorded limits. A retry must send the same leg, even if the account's
        other limits have changed since.
        """
        if self._leg_number <= len(self._recorded):
            sent = self._recorded[self._leg_number - 1]
            if sent.source == account and "velocity" in sent.settings:
                return tuple(sent.settings["velocity"])
        if account in self._limits:
            return self._limits[account]
        found = self._find_account(account)
        return [use.limit for use in found.velocity] if found else ()

    def _find_account(self, account: str) -> Account | None:
        return next(iter(Lookups(self._context).settings([account])), None)

    @cached_property
    def _recorded(self) -> Sequence[Transfer]:
        """The legs that are recorded under the user's id."""
        if not self._tx_id:
            return ()
        found = self._context.bank.get_transaction(self._tx_id, timeout_s=self._context.left_s())
        return found.legs if found else ()

    @property
    def _help_hint(self) -> str:
        return f"see bankctl {self._command} --help"

    def _need_one(self, values: Mapping[str, Any], names: Sequence[str], flags: str) -> None:
        """Raise a usage error unless at least one of `names` has a value. `flags` lists them for the message."""
        if not any(values.get(name) for name in names):
            raise usage(f"nothing is named: give {flags}", self._help_hint)


def hold_not_found(context: CommandContext, hold: str, read: ReadMode, *first_hints: str) -> CommandFailed:
    """Return the failure for an unknown hold id. If it is a transaction's id, suggest that transaction's holds."""
    hint = "bankctl hold list shows the open ones; among several legs, a hold has the id TX_ID#LEG"
    with suppress(BankError, CommandFailed):
        found = context.bank.get_transaction(hold, read=read, timeout_s=context.left_s())
        rows = found.legs if found else ()
        placed = [leg.tx_id for leg in rows if leg.kind is LegKind.HOLD]
        # Suggest the holds that the transaction placed, or else those that it changed.
        meant = placed or list(dict.fromkeys(leg.hold for leg in rows if leg.hold))
        if meant:
            later = " or a later leg" if len(meant) > SUGGESTED_MAX else ""
            hint = f"did you mean {' or '.join(meant[:SUGGESTED_MAX])}{later}?"
        if len(placed) > 1:
            settle = shell_command(f"{context.options.program} hold settle", hold)
            hint += f" To end all holds of a reservation: {settle} AMOUNT"
    message, hints = f"no hold has the id {hold}", "; ".join([*first_hints, hint])
    return CommandFailed(
        Failure(Exit.NOT_FOUND, Code.NOT_FOUND, "HOLD_NOT_FOUND", message, hints, metadata={"hold": hold})
    )


def read_end(context: CommandContext, account: str, end: datetime | str | None, zone: tzinfo) -> int | None:
    """Return the value of --spend-until for the client, or None if it was not given. Raises CommandFailed (usage)."""
    if end is None:
        return None
    time_ns = end_ns(end, zone)
    warn_of_end(context.printer, account, time_ns)
    return time_ns


def read_limits(
    changes: LimitChanges, present: Sequence[Limit], find: Callable[[], Currency], *, command: str
) -> list[Limit]:
    """Return all limits of an account after these changes.

    `find` looks up the account's currency. It is called only if a change has an amount to parse.
    """
    limits = changes.applied_to(
        present, lambda text: read_amount("--velocity", text, parse_money, find(), command=command)
    )
    if len(limits) > VELOCITY_LIMITS_MAX:
        names = ", ".join(f"{limit.direction}/{limit.period}" for limit in limits)
        message = f"an account has at most {VELOCITY_LIMITS_MAX} velocity limits, and this one would have {names}"
        raise usage(message, "remove one, as in --velocity in/week=none")
    return limits


def read_balances(
    typed: Mapping[str, Any], find: Callable[[], Currency], *, command: str
) -> tuple[dict[str, int], Currency | None]:
    """Return the typed BALANCES in minor units, and their currency.

    `find` looks up the currency. If there is no number to parse, it is not called, and the currency is None.
    """
    texts = {name: text for name in BALANCES if (text := typed.get(name)) is not None}
    amounts = {name: NO_BOUNDS[name] for name, text in texts.items() if text == NO_BOUND}
    if len(amounts) == len(texts):
        return amounts, None
    currency = find()
    for name, text in texts.items():
        if name not in amounts:
            amounts[name] = read_amount(f"--{name.replace('_', '-')}", text, parse_signed, currency, command=command)
    return amounts, currency
