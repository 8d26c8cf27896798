"""Convert amounts between minor units and `Decimal` or text, and split them.

The ledger counts in integers of the minor unit, such as cents. `exponent` is the number of decimals of the currency: 2
for EUR, 0 for JPY and 3 for KWD. Accounts, balances and transfers have it as their `exponent`.

These functions are exact, regardless of the `decimal` context. They refuse a float, which cannot hold 0.10 exactly, and
no conversion rounds.
"""

from collections.abc import Iterable, Mapping, Set
from decimal import Decimal
from fractions import Fraction
from math import lcm, log10
from typing import Final

from bankd.base.text.money_text import parse_signed
from bankd.base.text.units import format_money
from bankd.client.toolkit.arguments import money, whole
from bankd.types import EXPONENT_MAX

__all__ = ["split", "to_decimal", "to_minor", "to_text"]

_DIGITS_MAX: Final = 100  # on each side of the point. Written out, Decimal("1e999999999") would take a gigabyte.
_FRACTION_DIGITS_MAX: Final = 10_000  # enough for a monthly rate that is compounded for a century


def to_minor(amount: Decimal | str | int, exponent: int = 2) -> int:
    """Return an amount in minor units: `to_minor("12.50")` is 1250, and `to_minor(12)` is 1200.

    A string is read as `bankctl` reads it, and may begin with a minus. So "12,50" and "1,250.00" work, and "1,250" is
    refused because its comma could separate either decimals or thousands. To round, call `quantize` on a `Decimal`
    first.

    Raises:
      TypeError: the amount is a float, or has another wrong type.
      ValueError: it is not a number, has more decimals than the currency, or does not fit in 64 bits.
    """
    exponent = _exponent(exponent)
    if isinstance(amount, str):
        return parse_signed(amount, exponent)
    number = _checked_decimal("amount", amount, "a Decimal, a text or an int")
    units, _, decimals = f"{number:f}".partition(".")
    decimals = decimals.rstrip("0")
    if len(decimals) > exponent:
        smallest = format_money(1, exponent)
        raise ValueError(f"{amount} has too many decimals: the smallest unit is {smallest} (round it with quantize)")
    return parse_signed(f"{units}.{decimals}" if decimals else units, exponent)


def to_decimal(minor: int, exponent: int = 2) -> Decimal:
    """Return minor units as a number with the decimals of their currency: `to_decimal(1250)` is `Decimal("12.50")`.

    Raises:
      TypeError: `minor` is not an int.
    """
    return Decimal(to_text(minor, exponent))


def to_text(minor: int, exponent: int = 2) -> str:
    """Return minor units as `bankctl` prints them: `to_text(-1250)` is "-12.50", and `to_text(1250, 0)` is "1250".

    Raises:
      TypeError: `minor` is not an int.
    """
    return format_money(money("minor", minor), _exponent(exponent))


def split(minor: int, shares: Iterable[int | Decimal | Fraction]) -> list[int]:
    """Split minor units in proportion to `shares`, so that the parts add up: `split(100, [1, 1, 1])` is [34, 33, 33].

    Each part is first rounded down. The units that are then left go to the parts with the largest remainders, and
    earlier parts win a tie. So each part is less than one unit from its exact value. A part may be 0, which is not a
    valid amount for a leg. A negative amount is split like the positive amount, and each part is negated.

    Raises:
      TypeError: `minor` is not an int, or a share is not an int, a `Decimal` or a `Fraction`.
      ValueError: a share is negative, or none is more than 0. Or a numerator, or the common denominator of the shares,
        has more than 10,000 digits.
    """
    minor = money("minor", minor)
    weights = _weights(shares)
    if not (total := sum(weights)):
        raise ValueError("at least one share must be more than 0")
    exact = [divmod(abs(minor) * weight, total) for weight in weights]
    parts = [part for part, _ in exact]
    by_remainder = sorted(range(len(exact)), key=lambda position: -exact[position][1])
    units_left = abs(minor) - sum(parts)
    for position in by_remainder[:units_left]:
        parts[position] += 1
    return parts if minor >= 0 else [-part for part in parts]


def _weights(shares: Iterable[int | Decimal | Fraction]) -> list[int]:
    """Return integers in the same proportion as the shares."""
    if isinstance(shares, str | bytes | Mapping | Set) or not isinstance(shares, Iterable):
        raise TypeError(f"shares must be a list such as [97, 3], not {type(shares).__name__}")
    ratios = [_ratio(share) for share in shares]
    if any(numerator < 0 for numerator, _ in ratios):
        raise ValueError("a share must be 0 or more")
    common = 1
    for denominator in {denominator for _, denominator in ratios}:
        common = lcm(common, denominator)
        if log10(common) >= _FRACTION_DIGITS_MAX:
            raise ValueError(f"the common denominator of the shares has more than {_FRACTION_DIGITS_MAX:,} digits")
    return [numerator * common // denominator for numerator, denominator in ratios]


def _ratio(share: object) -> tuple[int, int]:
    if not isinstance(share, Fraction):
        return _checked_decimal("a share", share, "a Fraction, a Decimal or an int").as_integer_ratio()
    # Convert to int, because a Fraction keeps numpy's integers, which overflow.
    numerator, denominator = int(share.numerator), int(share.denominator)
    if log10(max(abs(numerator), denominator)) >= _FRACTION_DIGITS_MAX:
        raise ValueError(f"a share has more than {_FRACTION_DIGITS_MAX:,} digits in its numerator or denominator")
    return numerator, denominator


def _checked_decimal(name: str, value: object, types: str) -> Decimal:
    """Return an integer or a Decimal as a finite Decimal that is short enough to be written out."""
    if not isinstance(value, Decimal):
        if isinstance(value, bool) or not hasattr(value, "__index__"):
            why = ' (a float is not exact: write Decimal("0.10"))' if isinstance(value, float) else ""
            raise TypeError(f"{name} must be {types}, not {type(value).__name__}{why}")
        bound = 10**_DIGITS_MAX  # Converting a far longer int would take quadratic time.
        value = Decimal(min(max(whole(name, value), -bound), bound))  # A clamped value still fails the check below.
    if not value.is_finite():
        raise ValueError(f"{name} must be a number, not {value:.20}")
    if value.adjusted() >= _DIGITS_MAX or int(value.as_tuple().exponent) < -_DIGITS_MAX:
        raise ValueError(f"{name} has more than {_DIGITS_MAX} digits before or after the point")
    return value


def _exponent(given: int) -> int:
    exponent = whole("exponent", given)
    if not 0 <= exponent <= EXPONENT_MAX:
        raise ValueError(f"exponent must be the number of decimals of a currency, which is 0 to {EXPONENT_MAX}")
    return exponent
