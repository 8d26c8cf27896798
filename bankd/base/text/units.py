"""Durations, sizes and amounts in the forms that people use: 150ms, 1.5m, 64MiB, 12.50."""

import re
from collections.abc import Mapping
from typing import Final

from bankd.types import DEFAULT_CURRENCY

SECONDS_PER_UNIT: Final = {"ms": 0.001, "s": 1.0, "m": 60.0, "h": 3600.0}
BYTES_PER_UNIT: Final = {"B": 1, "KiB": 2**10, "MiB": 2**20, "GiB": 2**30, "TiB": 2**40}

# A number and a unit. The lookahead requires at least one digit, as in "5s" or ".5s".
_QUANTITY: Final = re.compile(r"(?=\.?[0-9])([0-9]{0,15}\.?[0-9]{0,15})([A-Za-z]+)")


def parse_quantity(text: str, units: Mapping[str, float]) -> float | None:
    """Convert a number with one of these units to the base unit. Return None if the text has another form."""
    found = _QUANTITY.fullmatch(text)
    return float(found[1]) * units[found[2]] if found and found[2] in units else None


def counted(count: int, noun: str, plural: str = "") -> str:
    """Write a count with its noun: "1 node", "3 nodes"."""
    return f"1 {noun}" if count == 1 else f"{count:,} {plural or noun + 's'}"


def byte_size(count: float) -> str:
    """Format a size in the largest unit that gives a number of at least 1."""
    unit = next((unit for unit, size in reversed(BYTES_PER_UNIT.items()) if count >= size), "B")
    return f"{count:.0f} B" if unit == "B" else f"{count / BYTES_PER_UNIT[unit]:.1f} {unit}"


def rough_duration(seconds: float) -> str:
    """Write a duration in the largest unit that gives a number of at least 2: 40 s, 90 min, 31 days, 10 years."""
    for unit, size in (("years", 365 * 86_400), ("days", 86_400), ("h", 3_600), ("min", 60)):
        if seconds >= 2 * size:
            return f"{seconds / size:.0f} {unit}"
    return f"{seconds:.0f} s"


def format_money(minor_units: int, exponent: int = DEFAULT_CURRENCY.exponent, code: str = "") -> str:
    """Write an amount of any size with `exponent` decimals: `format_money(1250, 2, "EUR")` is "12.50 EUR"."""
    whole, fraction = divmod(abs(minor_units), 10**exponent)
    sign = "-" if minor_units < 0 else ""
    number = f"{sign}{whole}.{str(fraction).zfill(exponent)}" if exponent else f"{sign}{whole}"
    return f"{number} {code}" if code else number
