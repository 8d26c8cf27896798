"""The table of the bank's currencies, which finds a currency by its code or its number (K27).

Currencies are numbered in the order in which they were added, so that an account names its currency in two bytes.

Invariant: number 0 is the default currency. A new bank's default currency has no code, and can be given one later. The
empty code means the default currency both before and after that.

See docs/reference/rules.md for K27.
"""

from collections.abc import Iterable
from typing import Final

import attrs

from bankd.core.columns import Values
from bankd.types import DEFAULT_CURRENCY, Currency

DEFAULT_NUMBER: Final = 0


@attrs.define(eq=False)
class Currencies:
    """Owns the currencies. `by_number` is replaced and never changed, so a snapshot in progress can share it."""

    by_number: tuple[Currency, ...] = (DEFAULT_CURRENCY,)
    numbers: dict[str, int] = attrs.field(init=False, factory=lambda: {"": DEFAULT_NUMBER})  # by code

    def replace(self, currencies: tuple[Currency, ...]) -> None:
        self.by_number = currencies
        self.numbers = {"": DEFAULT_NUMBER} | {currency.code: number for number, currency in enumerate(currencies)}

    def add(self, currency: Currency) -> None:
        """Add a currency with a new code, or give the default one its code."""
        self.numbers[currency.code] = DEFAULT_NUMBER if currency.is_default else len(self.by_number)
        self.by_number = (currency, *self.by_number[1:]) if currency.is_default else (*self.by_number, currency)

    def undo_add(self, currency: Currency) -> None:
        """Take back the last `add`. Its transaction was refused."""
        del self.numbers[currency.code]
        self.by_number = (DEFAULT_CURRENCY, *self.by_number[1:]) if currency.is_default else self.by_number[:-1]

    def find(self, code: str) -> Currency | None:
        number = self.numbers.get(code)
        return None if number is None else self.by_number[number]

    def named(self, codes: Iterable[str]) -> tuple[Currency, ...]:
        """Return the currencies with these codes, each once. An empty or unknown code is left out."""
        return tuple(
            [self.by_number[self.numbers[code]] for code in dict.fromkeys(codes) if code and code in self.numbers]
        )

    def stored(self, code: str) -> str:
        """Return what a recorded transfer stores for a code: "" for the default currency, and otherwise the code."""
        return "" if code == self.by_number[DEFAULT_NUMBER].code else code


def currency_of_leg(values: Values) -> Currency:
    """Return the currency that a transaction's leg of the kind `currency` adds. `values` are the leg's fields."""
    return Currency(values["currency"], values["exponent"], "is_default" in values)
