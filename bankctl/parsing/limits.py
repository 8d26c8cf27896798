"""Read the values of --velocity, such as out/day=1000.00, and apply them to the limits that an account has.

In such a value, `out/day=1000.00` caps the amount, `in/week=20x` the number of payments, and `@+09:00` moves the start
of the period to that UTC offset. Without `@`, a limit keeps its offset, and a new one has UTC.

`printing.limits` writes limits in the same way.
"""

import re
from collections.abc import Callable, Iterable, Sequence
from typing import Final, NamedTuple

from bankctl.parsing.values import check_balance
from bankd.base.text.money_text import SHOWN_CHARS_MAX
from bankd.core.velocity import DIRECTIONS, NO_LIMITS, PERIODS, UTC_OFFSETS_MINUTES
from bankd.values.velocity_limits import Limit

# The pattern has one line for each part of a limit:
# 1. the direction and the period, as in `out/day`;
# 2. an optional UTC offset, as in `@+09:00`;
# 3. `=`, and then `none`, a count (`20x`), an amount (`1000.00`), or an amount and a count (`1000.00+20x`).
_LIMIT: Final = (  # compiled on use, because every command loads this module
    rf"(?P<direction>{'|'.join(DIRECTIONS)})/(?P<period>{'|'.join(PERIODS)})"
    r"(?:@(?P<sign>[+-])(?P<hours>[0-9]{2}):(?P<minutes>[0-5][0-9]))?"
    rf"=(?:{NO_LIMITS}|(?P<count_alone>[0-9]{{1,18}})x|(?P<amount>[0-9][^+x]*)(?:\+(?P<count>[0-9]{{1,18}})x)?)"
)
_EXAMPLES: Final = "out/day=1000.00, in/week=20x, out/month=1000.00+20x, out/day@+09:00=1000.00, out/day=none or none"


class TypedLimit(NamedTuple):
    """A limit as the user typed it. With neither an amount nor a count, it removes the limit that has its `key`."""

    key: tuple[str, str]  # its direction and its period, which no two limits of an account share
    amount: str | None  # still text, because its decimals depend on the account's currency
    count_max: int | None
    utc_offset_minutes: int | None  # None keeps that of the present limit, whose count a change would reset


class LimitChanges(NamedTuple):
    """All values of --velocity. Unless `removes_others` is set, the limits that they do not name stay."""

    named: tuple[TypedLimit, ...]
    removes_others: bool  # `--velocity none` was given

    def applied_to(self, present: Iterable[Limit], read_amount: Callable[[str], int]) -> list[Limit]:
        """Return the `present` limits with these changes applied. `read_amount` converts a text to minor units."""
        before: dict[tuple[str, str], Limit] = {(limit.direction, limit.period): limit for limit in present}
        limits = {} if self.removes_others else dict(before)
        for key, amount, count, offset in self.named:
            if amount is None and count is None:
                limits.pop(key, None)
            else:
                minor_units = None if amount is None else read_amount(amount)
                if offset is None:
                    offset = before[key].utc_offset_minutes if key in before else 0
                limits[key] = Limit(*key, minor_units, count, offset)
        return [*limits.values()]


def parse_limit(text: str) -> TypedLimit | None:
    """Parse one value of --velocity. Return None for `none`, which removes all other limits. Raises ValueError."""
    if text == NO_LIMITS:
        return None
    match = re.fullmatch(_LIMIT, text)
    if match is None:
        raise ValueError(f"{text[:SHOWN_CHARS_MAX]!r} is not a limit: write it as {_EXAMPLES}")
    sign = -1 if match["sign"] == "-" else 1
    offset = sign * (int(match["hours"] or 0) * 60 + int(match["minutes"] or 0))
    if offset not in UTC_OFFSETS_MINUTES:
        raise ValueError("an offset from UTC is -12:00 to +14:00")
    amount = check_balance(match["amount"]) if match["amount"] else None  # Like a balance, a limit may be 0.
    count = match["count"] or match["count_alone"]
    key = match["direction"], match["period"]
    return TypedLimit(key, amount, int(count) if count else None, offset if match["sign"] else None)


def to_limit_changes(given: Sequence[TypedLimit | None]) -> LimitChanges | None:
    """Combine all values of --velocity. Return None if there are none. Raises ValueError if two conflict."""
    named: dict[tuple[str, str], TypedLimit] = {}
    for limit in filter(None, given):
        if named.setdefault(limit.key, limit) != limit:
            key = "/".join(limit.key)
            raise ValueError(f"{key} is given twice: write an amount and a count together, as {key}=1000.00+20x")
    return LimitChanges(tuple(named.values()), removes_others=None in given) if given else None
