"""Make the legs of a transaction from what was typed. Their amounts get the decimals of their accounts' currencies."""

import shlex
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any, Final, NamedTuple

import attrs

from bankctl.command_context import CommandContext
from bankctl.currencies import Currencies, read_amount
from bankctl.errors import CommandFailed, usage
from bankctl.money import parse_amount, parse_signed
from bankctl.parsing.parser import parse_within
from bankctl.parsing.transaction_table import LEGS
from bankctl.values import NO_BOUND
from bankd.client import Leg, legs
from bankd.errors import Exit
from bankd.types import DEFAULT_CURRENCY, LEGS_MAX, NO_CEILING, NO_FLOOR, Currency, LegKind

SEE: Final = "see bankctl submit --help"
NO_BOUNDS: Final = {"floor": NO_FLOOR, "ceiling": NO_CEILING}
BALANCES: Final = (*NO_BOUNDS, "balance_min", "balance_max", "available_min", "available_max")


class TypedLeg(NamedTuple):
    """A leg whose amounts are still texts. `values` has its arguments and flags, by their names in the table."""

    kind: LegKind
    values: Mapping[str, Any]


def parse_legs(texts: Sequence[str]) -> list[TypedLeg]:
    """Parse the values of --leg. Raises CommandFailed (usage), which names the leg."""
    if not texts:
        raise usage('submit needs a leg, such as --leg "transfer ann bob 12.50"', SEE)
    if len(texts) > LEGS_MAX:
        raise usage(f"a transaction has at most {LEGS_MAX:,} legs, and this one has {len(texts):,}", SEE)
    typed = []
    for number, text in enumerate(texts, 1):
        with _naming(number):
            try:
                command, values = parse_within(LEGS, shlex.split(text))
            except ValueError:
                raise usage("a quote is not closed, or a backslash ends it") from None
            typed.append(TypedLeg(LegKind(command.typed), values))
    return typed


def make_legs(context: CommandContext, command: str, typed: Sequence[TypedLeg]) -> list[tuple[Leg, Currency | None]]:
    """Return each leg with the currency of its amounts, if it has any. Raises CommandFailed or BankError."""
    currencies = Currencies(context)
    currencies.prepare({one.values.get("source") or one.values.get("account") or "" for one in typed} - {""})
    maker = LegMaker(currencies, command)
    if command != "submit":
        return [maker.make(one) for one in typed]
    made = []
    for number, one in enumerate(typed, 1):
        with _naming(number):
            made.append(maker.make(one))
    return made


@contextmanager
def _naming(number: int) -> Iterator[None]:
    try:
        yield
    except CommandFailed as error:
        failure = error.failure
        if failure.exit not in (Exit.USAGE, Exit.REFUSED):
            raise
        hint = SEE if failure.exit is Exit.USAGE else failure.hint
        metadata = {**failure.metadata, "leg": str(number)}
        named = attrs.evolve(failure, message=f"leg {number}: {failure.message}", hint=hint, metadata=metadata)
        raise CommandFailed(named) from None


class LegMaker:
    """Makes legs in their order, because one may use an account or a currency that an earlier one adds."""

    def __init__(self, currencies: Currencies, command: str) -> None:
        self._currencies = currencies
        self._command = command

    def make(self, typed: TypedLeg) -> tuple[Leg, Currency | None]:
        values = dict(typed.values)
        if "label" in values:
            values["labels"] = values.pop("label")
        if "currency" in values:
            values["currency"] = values["currency"] or ""
        match typed.kind:
            case LegKind.TRANSFER:
                return self._transfer(**values)
            case LegKind.CURRENCY:
                return self._currency(**values), None
            case LegKind.OPEN:
                self._currencies.expect_account(values["account"], values["currency"])
                return self._of_account(legs.open, values)
            case LegKind.UPDATE:
                self._need_one(
                    values, ("floor", "ceiling", "state", "labels"), "--floor, --ceiling, --state or --label"
                )
                return self._of_account(legs.update, values)
            case _:
                self._need_one(values, BALANCES, "--balance-min, --balance-max, --available-min or --available-max")
                return self._of_account(legs.check, values)

    def _transfer(self, *, source: str, target: str, amount: str, currency: str, **rest: Any) -> tuple[Leg, Currency]:
        found = self._currencies.named(currency) if currency else self._currencies.of(source, target)
        minor_units = read_amount("AMOUNT", amount, parse_amount, found, command=self._command)
        return legs.transfer(source, target, minor_units, currency=found.code, **rest), found

    def _currency(self, *, code: str, exponent: int | None, default: bool, **rest: Any) -> Leg:
        if default and exponent not in (None, DEFAULT_CURRENCY.exponent):
            raise usage(
                f"the default currency has {DEFAULT_CURRENCY.exponent} decimals", "leave out --exponent or --default"
            )
        if exponent is None and not default:
            raise usage("a currency needs --exponent, its number of decimals", f"see bankctl {self._command} --help")
        exponent = DEFAULT_CURRENCY.exponent if exponent is None else exponent
        self._currencies.expect_currency(Currency(code, exponent, default))
        return legs.currency(code, exponent=exponent, default=default, **rest)

    def _of_account(self, make: Callable[..., Leg], values: dict[str, Any]) -> tuple[Leg, Currency | None]:
        account = values.pop("account")
        amounts, currency = read_balances(values, lambda: self._currencies.of(account), command=self._command)
        return make(account, **(values | amounts)), currency

    def _need_one(self, values: Mapping[str, Any], names: Sequence[str], flags: str) -> None:
        if not any(values.get(name) for name in names):
            raise usage(f"nothing is named: give {flags}", f"see bankctl {self._command} --help")


def read_balances(
    typed: Mapping[str, Any], find: Callable[[], Currency], *, command: str
) -> tuple[dict[str, int], Currency | None]:
    """Return the minor units of the typed bounds. `find` is asked for their currency only if one is a number."""
    texts = {name: text for name in BALANCES if (text := typed.get(name)) is not None}
    amounts = {name: NO_BOUNDS[name] for name, text in texts.items() if text == NO_BOUND}
    if len(amounts) == len(texts):
        return amounts, None
    currency = find()
    for name, text in texts.items():
        if name not in amounts:
            amounts[name] = read_amount(f"--{name.replace('_', '-')}", text, parse_signed, currency, command=command)
    return amounts, currency
