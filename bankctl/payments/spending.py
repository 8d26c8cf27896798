"""Read the flags of a payment from or to several accounts."""

from collections.abc import Mapping, Sequence
from typing import Any

from bankctl.errors import usage
from bankctl.ledger.currencies import Currencies, read_amount
from bankctl.parsing.slips import refuse_future_dates
from bankctl.payments.sending import before_sending
from bankctl.session.command_context import CommandContext
from bankd.base.text.money_text import parse_amount, parse_money
from bankd.base.text.prefixes import lacks_separator
from bankd.client import AtMost, Prefix
from bankd.types import Currency


def with_caps(
    accounts: Sequence[str], flag: str, typed_caps: Sequence[str], currency: Currency, command: str
) -> list[str | AtMost]:
    """Return `accounts`, with each one that --at-most caps wrapped in `AtMost`. Raises CommandFailed (usage).

    `typed_caps` has texts such as "ann:promo=6.00". `flag` is "--from" or "--to", for error messages.
    """
    capped: dict[str, AtMost] = {}
    see = f"see bankctl {command} --help"
    for typed in typed_caps:
        account, _, amount = typed.rpartition("=")  # An id may contain "=", and an amount may not.
        if not account:
            raise usage(f"--at-most needs ACCOUNT=AMOUNT, not {typed!r}", see)
        if accounts.count(account) != 1:
            raise usage(f"--at-most names {account}, which must be given exactly once with {flag}", see)
        if account in capped:
            raise usage(f"--at-most names {account} twice", see)
        capped[account] = AtMost(account, read_amount("--at-most", amount, parse_money, currency, command=command))
    return [capped.get(account, account) for account in accounts]


def read_payment(
    context: CommandContext,
    command: str,
    tx_id: str | None,
    *,
    from_: Sequence[str],
    at_most: Sequence[str],
    prefix: str | None,
    target: str,
    amount: str,
    currency: str | None,
    label: Mapping[str, str],
    allow_future_dates: bool,
    **options: Any,
) -> dict[str, Any]:
    """Return the arguments that the client's `spend` and `reserve` share. Raises CommandFailed or BankError."""
    if bool(from_) == bool(prefix):
        wrong = "takes --from or --prefix, not both" if prefix else "needs the accounts that pay"
        raise usage(f"{command} {wrong}", "give --from for each account, or --prefix for all whose id begins with it")
    if prefix and lacks_separator(prefix):
        raise usage(
            f"--prefix {prefix} ends in a letter or a digit, so it would also spend from {prefix}0",
            f"end it with a separator, as in {prefix}:, or give --from for each account",
        )
    refuse_future_dates([options["value_date"]], allow_future_dates=allow_future_dates)
    currencies = Currencies(context)
    with before_sending("transaction", tx_id):
        if currency:
            unit = currencies.named(currency)
        else:
            unit = currencies.of_prefix(target, prefix) if prefix else currencies.of(target, *from_)
    sources = with_caps(from_, "--from", at_most, unit, command)
    return {
        "sources": Prefix(prefix) if prefix else sources,
        "target": target,
        "amount": read_amount("AMOUNT", amount, parse_amount, unit, command=command),
        "currency": unit.code,
        "labels": label,
        **options,
    }
