"""Compute the periods of velocity limits, and pack limits into the strings that rows store.

A velocity limit caps the amount or the number of an account's payments per day, week or month (K43).

A packed limit is `direction,period,UTC offset in minutes,amount,count`, where an empty field means no cap. For example,
`out,day,60,5000,` caps the outgoing amount at 5000 a day in UTC+1. Limits are joined by `;`. A packed `LimitUse`, which
says how much of a limit is used, is `limit;amount;count;resets_ns`.

The ledger does not use `datetime`, which has a clock. So the ends of periods are computed here, in the Gregorian
calendar. A week begins on Monday.

See docs/reference/rules.md for K43.
"""

import re
from collections.abc import Iterable
from functools import lru_cache
from operator import attrgetter
from typing import Final

from bankd.core.days import month_days
from bankd.types import BALANCE_MAX, TIME_NS_MAX, VELOCITY_LIMITS_MAX
from bankd.values.velocity_limits import Limit, LimitUse

DIRECTIONS: Final = ("out", "in")
PERIODS: Final = ("day", "week", "month")
UTC_OFFSETS_MINUTES: Final = range(-12 * 60, 14 * 60 + 1)  # the range of the world's time zones
NO_LIMITS: Final = "none"  # the text for an empty list, because no column has an empty text
TEXT_BYTES_MAX: Final = 256  # for a packed list of limits, and for a packed `LimitUse`

_MINUTE_NS: Final = 60 * 10**9
_DAY_NS: Final = 24 * 60 * _MINUTE_NS
_FIRST_MONDAY: Final = 4  # 5 January 1970, in days
_NUMBER: Final = "(?:0|[1-9][0-9]{0,19})"  # at most 20 digits, without leading zeros
# A packed limit: its direction, its period, an offset that may be negative, an optional amount, and an optional count.
_LIMIT: Final = rf"(?:{'|'.join(DIRECTIONS)}),(?:{'|'.join(PERIODS)}),-?{_NUMBER},{_NUMBER}?,{_NUMBER}?"
# From 1 to VELOCITY_LIMITS_MAX limits, joined by ";".
_LIMITS: Final = re.compile(rf"{_LIMIT}(?:;{_LIMIT}){{0,{VELOCITY_LIMITS_MAX - 1}}}")
_USE: Final = re.compile(rf"{_LIMIT};{_NUMBER};{_NUMBER};{_NUMBER}")  # limit;amount;count;resets_ns


def period_end_ns(limit: Limit, time_ns: int) -> int:
    """Return when the period ends that contains this moment."""
    offset_ns = limit.utc_offset_minutes * _MINUTE_NS
    day = (time_ns + offset_ns) // _DAY_NS
    if limit.period == "day":
        end = day + 1
    elif limit.period == "week":
        end = day + 7 - (day - _FIRST_MONDAY) % 7
    else:
        end = _first_day_of_next_month(day)
    return min(end * _DAY_NS - offset_ns, TIME_NS_MAX)


@lru_cache(maxsize=4)
def _first_day_of_next_month(day: int) -> int:
    """Return the first day of the month after `day`. Both count days from 1 January 1970.

    The loop takes a step for each month since 1970, which is cheap enough for a few calls a day.
    """
    first = month = 0
    while first <= day:
        first += month_days(1970 + month // 12, 1 + month % 12)
        month += 1
    return first


def pack_limits(limits: Iterable[Limit]) -> str:
    """Return the text for these limits, which need not be valid. It does not depend on their order."""
    return ";".join(map(_pack_limit, sorted(limits, key=attrgetter("direction", "period")))) or NO_LIMITS


@lru_cache(maxsize=256)  # so that accounts with equal limits share them
def unpack_limits(packed: str) -> tuple[Limit, ...]:
    return () if packed == NO_LIMITS else tuple(map(_unpack_limit, packed.split(";")))


def pack_use(use: LimitUse) -> str:
    return f"{_pack_limit(use.limit)};{use.amount};{use.count};{use.resets_ns}"


def unpack_use(packed: str) -> LimitUse:
    limit, amount, count, resets_ns = packed.split(";")
    return LimitUse(_unpack_limit(limit), int(amount), int(count), int(resets_ns))


def are_limits(packed: str) -> bool:
    """Whether this is the text of valid limits, no two of which have the same direction and period."""
    if packed != NO_LIMITS and _LIMITS.fullmatch(packed) is None:
        return False
    limits = unpack_limits(packed)
    is_each_once = len({(limit.direction, limit.period) for limit in limits}) == len(limits)
    return is_each_once and all(map(_is_valid, limits)) and pack_limits(limits) == packed


def is_use(packed: str) -> bool:
    """Whether this is the text of a valid `LimitUse`."""
    if _USE.fullmatch(packed) is None:
        return False
    use = unpack_use(packed)
    return _is_valid(use.limit) and max(use.amount, use.count) <= BALANCE_MAX and use.resets_ns <= TIME_NS_MAX


def _is_valid(limit: Limit) -> bool:
    caps = [figure for figure in (limit.amount, limit.count) if figure is not None]
    return bool(caps) and max(caps) <= BALANCE_MAX and limit.utc_offset_minutes in UTC_OFFSETS_MINUTES


def _pack_limit(limit: Limit) -> str:
    if limit.direction not in DIRECTIONS or limit.period not in PERIODS:
        return "?"  # An invalid name could contain separators, and so forge the text of valid limits.
    amount, count = ["" if figure is None else figure for figure in (limit.amount, limit.count)]
    return f"{limit.direction},{limit.period},{limit.utc_offset_minutes},{amount},{count}"


def _unpack_limit(packed: str) -> Limit:
    direction, period, offset, amount, count = packed.split(",")
    return Limit(direction, period, int(amount) if amount else None, int(count) if count else None, int(offset))
