"""Recognize the sign or the code of a currency beside a number, as in €49.90 or 1,250 EUR.

In this module a *sign* is a currency symbol, not a plus or a minus. One symbol may stand for several currencies.
"""

import re
from collections.abc import Mapping
from typing import Final

# The codes that each sign can stand for.
SIGNS: Final[Mapping[str, str]] = {
    "$": "USD CAD AUD NZD SGD HKD TWD MXN ARS CLP COP UYU DOP BBD BMD BND BSD BZD FJD GYD JMD KYD NAD TTD XCD "
    "CUP LRD SBD SRD",
    "US$": "USD", "C$": "CAD NIO", "CA$": "CAD", "A$": "AUD", "AU$": "AUD", "NZ$": "NZD", "S$": "SGD", "HK$": "HKD",
    "NT$": "TWD", "MX$": "MXN", "R$": "BRL", "€": "EUR", "¥": "JPY CNY", "JP¥": "JPY",
    "CN¥": "CNY", "円": "JPY", "元": "CNY TWD", "₩": "KRW", "원": "KRW", "₹": "INR",
    "₽": "RUB", "₴": "UAH", "₺": "TRY", "₪": "ILS", "₫": "VND", "₱": "PHP", "₦": "NGN", "฿": "THB", "₸": "KZT",
    "₿": "BTC", "kr": "SEK NOK DKK ISK", "zł": "PLN", "Kč": "CZK", "Ft": "HUF", "lei": "RON MDL",
    "R": "ZAR", "Rp": "IDR", "RM": "MYR", "KD": "KWD", "BD": "BHD",
    "£": "GBP EGP FKP GIP SHP LBP SDG SSP SYP", "Rs": "INR PKR LKR NPR MUR SCR",
    "Fr": "CHF XAF XOF XPF BIF CDF DJF GNF KMF RWF",
}  # fmt: skip
CURRENCY_NAMES: Final = {"dollar": "$", "dollars": "$", "euro": "€", "euros": "€", "pounds": "£", "yen": "¥"}
ZERO_DASHES: Final = frozenset({"-", "\N{EN DASH}", "\N{EM DASH}"})  # The accounting format shows 0 as a dash.
AMOUNT_CHARS_MAX: Final = 100  # longer texts are not searched for a currency sign

# Any symbol, with an optional dot as in "kr.". Longer ones come first, so that "R$" is not read as "R".
_SIGN: Final = "(?:{})\\.?".format("|".join(map(re.escape, sorted(SIGNS, key=len, reverse=True))))
_CODE: Final = "[A-Za-z][A-Za-z0-9]{1,11}"
# An optional minus, a currency before the number, the number, and a currency after it. Both currencies are optional. A
# code may touch the number without a space only if it has three letters, so that 12E5 is not 12 of a currency E5.
_WITH_SIGNS: Final = re.compile(
    r"(?P<minus>[-−]?)"
    rf"(?:(?P<before>{_SIGN}|{_CODE}(?= )|[A-Za-z]{{3}}) *)?"
    r"(?P<number>[-−]?[0-9](?:.*?[0-9])??)"
    rf"(?: *(?P<after>{_SIGN}|[A-Za-z]{{3}}|(?<= ){_CODE}))?"
)
_FULL_WIDTH: Final = {0xFFE5: "¥", 0xFFE6: "₩", 0xFF04: "$"}  # as Japanese and Korean programs write these signs


def split_signs(text: str) -> tuple[str, tuple[str, ...]]:
    """Return the number in a text, and the signs or codes of a currency before and after it.

    For example, "-€49.90" gives ("-49.90", ("€",)). A text of any other form is returned unchanged, with no signs.
    """
    match = _WITH_SIGNS.fullmatch(text.translate(_FULL_WIDTH)) if len(text) <= AMOUNT_CHARS_MAX else None
    if match is None:
        return text, ()
    return match["minus"] + match["number"], tuple(filter(None, match.group("before", "after")))


def is_sign_of(sign: str, code: str) -> bool:
    return sign.upper() == code or code in SIGNS.get(sign.removesuffix("."), "").split()


def is_known_sign(sign: str) -> bool:
    """Whether this is the sign or the code of a well-known currency, and not just any short word."""
    return sign.removesuffix(".") in SIGNS or any(sign in codes.split() for codes in SIGNS.values())
