"""Warn of values that the ledger accepts, but that are probably typing mistakes, and cannot be corrected later."""

from collections.abc import Iterable, Sequence
from datetime import UTC, date, datetime

from bankctl.parsing.iso_4217 import iso_exponent
from bankctl.printing.output import Printer
from bankd.shell import shell_command
from bankd.types import Currency


def warn_of_value_dates(printer: Printer, days: Iterable[date | None]) -> None:
    """Warn once if any of these value dates is more than a year ahead, by the clock of this machine."""
    today = datetime.now(UTC).date()
    latest = max(filter(None, days), default=today)
    if (latest.year - 1, latest.month, latest.day) > (today.year, today.month, today.day):
        printer.warn(f"the value date {latest} is more than a year ahead")


def warn_of_currency(printer: Printer, new: Currency, existing: Sequence[Currency]) -> None:
    """Warn of a currency that is about to be added. `existing` are those of the bank, the default one first."""
    usual, default = iso_exponent(new.code), existing[0]
    if usual is None or any(currency.code == new.code for currency in existing):
        return
    if usual != new.exponent:
        printer.warn(f"{new.code} has {usual} decimals in ISO 4217, not {new.exponent}, and an exponent never changes")
    elif not new.is_default and not default.code and usual == default.exponent:
        printer.warn(
            f"the default currency has no code yet, and can never get {new.code} once that is a currency of its own "
            f"(if the accounts without a currency hold {new.code}, the right command is: "
            f"{shell_command('bankctl currency add --default', new.code)})"
        )
