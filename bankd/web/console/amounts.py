"""Parse an amount that a user types into the console's search, such as "49,90 €" or "1.250 dollars".

A search moves no money, so an ambiguous text is searched with each meaning that it may have. A *sign* here is a
currency symbol or code, and not a plus or a minus.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Final, Self

import attrs

from bankd.base.text.currency_signs import is_known_sign, is_sign_of, split_signs
from bankd.base.text.money_text import SHOWN_CHARS_MAX, parse_money
from bankd.client import Payment
from bankd.client.rules.lines import amounts_in
from bankd.types import Currency

_QUOTES: Final = "\"'“”„‘’()"
PUNCTUATION: Final = _QUOTES + ",.;!?"  # around a word or an amount that is pasted from a ticket
_SIGNS_BY_NAME: Final = {"euro": "€", "dollar": "$", "pound": "£", "yen": "¥", "franc": "Fr", "rupee": "Rs"}
_CURRENCY_NAME: Final = re.compile(rf"({'|'.join(_SIGNS_BY_NAME)})s?\b", re.IGNORECASE)  # such as "euro" or "Euros"
# Names and ordinary words that would be currency codes in capitals.
_CODE_LOOKALIKES: Final = ("Aud", "Cad", "Cop", "Php", "Ron", "Rub", "Try")
# The ",-" of "49,- €": a point or a comma that follows a digit, and then dashes that no digit follows.
_NO_CENTS: Final = re.compile(r"(?<=[0-9])[.,][-–]+(?![0-9])")
# A number such as 1,250: one to three digits without a leading 0, a point or a comma, and exactly three digits.
_THOUSANDS: Final = re.compile(r"([1-9][0-9]{0,2})[.,]([0-9]{3})")


@attrs.frozen
class Amount:
    meanings: Mapping[str, set[int]]  # in minor units, by the code of the currency

    @classmethod
    def read(cls, text: str, currencies: Sequence[Currency]) -> Self:
        """Parse the text in each currency that it may refer to.

        Raise ValueError if the text is not an amount in any of these currencies. A plus or a minus is ignored.
        """
        plain = " ".join(text.split())  # Pasted amounts often have no-break spaces.
        plain = _NO_CENTS.sub("", plain.lstrip(_QUOTES).rstrip(PUNCTUATION))
        # Turn a name such as "euros" into its symbol, unless the text has one of the bank's own currency codes.
        if not any(one.code in plain.upper().split() for one in currencies):
            plain = _CURRENCY_NAME.sub(lambda name: _SIGNS_BY_NAME[name[1].lower()], plain)
        number, signs = split_signs(plain.lstrip("+-−– "))
        candidates = [one for one in currencies if all(is_sign_of(sign, one.code) for sign in signs)]
        if not candidates and all(is_known_sign(sign) or is_known_sign(sign.upper()) for sign in signs):
            # A default currency that has no code could be any real currency, so every well-known sign matches it.
            candidates = [one for one in currencies if not one.code]
        meanings = {one.code: _minor_units(number.lstrip("-−"), one.exponent) for one in candidates}
        if not any(meanings.values()):
            advice = (
                "write only the number, with the decimals of its currency"
                if candidates
                else f"the bank has no currency {signs[-1]}"
            )
            raise ValueError(f"{text[:SHOWN_CHARS_MAX]!r} is not an amount in a currency of this bank ({advice})")
        return cls(meanings)

    @property
    def minor_units(self) -> list[int]:
        """All its meanings, whatever their currency."""
        return sorted(set[int]().union(*self.meanings.values()))

    def is_in(self, payment: Payment) -> bool:
        return self.is_among(amounts_in(payment, with_whole=True))

    def is_among(self, amounts: Iterable[tuple[str, int]]) -> bool:
        """Whether it is one of these pairs of a currency's code and minor units."""
        return any(amount in self.meanings.get(code, ()) for code, amount in amounts)


def names_currency(word: str, currencies: Sequence[Currency]) -> bool:
    """Whether a word stands for one of these currencies, or for a well-known one. `Ron` is a name, and not RON."""
    is_code = word not in _CODE_LOOKALIKES and is_known_sign(word.upper())
    is_known = is_code or is_known_sign(word) or _CURRENCY_NAME.fullmatch(word) is not None
    return is_known or any(is_sign_of(word, currency.code) for currency in currencies)


def _minor_units(number: str, exponent: int) -> set[int]:
    """Return each amount that a number may mean, in minor units.

    1,250 and 1.250 mean more than a thousand. In a currency with three decimals they also mean one and a quarter.
    """
    ambiguous = _THOUSANDS.fullmatch(number)
    spellings = [f"{ambiguous[1]}{ambiguous[2]}", f"{ambiguous[1]}.{ambiguous[2]}"] if ambiguous else [number]
    amounts = set()
    for spelling in spellings:
        with suppress(ValueError):
            amounts.add(parse_money(spelling, exponent))
    return amounts
