"""Days of the Gregorian calendar, as texts such as 2026-11-30, which sort as the days do.

The ledger may not use `datetime`, which has a clock.
"""

import re
from typing import Final

FIRST_DAY: Final = "1970-01-01"  # log time begins on this day

_DAY: Final = re.compile(r"([0-9]{4})-([0-9]{2})-([0-9]{2})")
_MONTH_DAYS: Final = (31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31)
_HOUR_NS: Final = 3600 * 10**9
DAY_NS: Final = 24 * _HOUR_NS
_LAST_ZONE_HOURS: Final = 12  # a day ends last at UTC-12


def is_day(text: str) -> bool:
    """Whether the text is a valid date in the form YYYY-MM-DD."""
    if (found := _DAY.fullmatch(text)) is None:
        return False
    year, month, day = map(int, found.groups())
    return year >= 1 and month in range(1, 13) and 1 <= day <= month_days(year, month)


def day_number(day: str) -> int:
    """Return 20261130 for 2026-11-30, and 0 for an empty text. These numbers sort as the days do."""
    return int(day.replace("-", "") or 0)


def month_days(year: int, month: int) -> int:
    """Return the number of days in a month. January is month 1."""
    is_leap = year % 4 == 0 and (year % 100 != 0 or year % 400 == 0)
    return _MONTH_DAYS[month - 1] + (is_leap and month == 2)


def ended_everywhere_ns(day: str) -> int:
    """Return the time from which this day is over in every time zone: noon of the next day in UTC."""
    year, month, day_of_month = map(int, day.split("-"))
    # Count the days from 1970 up to and including this one, which gives the midnight at its end in UTC.
    days = 365 * (year - 1970) + _leap_days_before(year) - _leap_days_before(1970)
    days += sum([month_days(year, earlier) for earlier in range(1, month)]) + day_of_month
    return (24 * days + _LAST_ZONE_HOURS) * _HOUR_NS


def _leap_days_before(year: int) -> int:
    return (year - 1) // 4 - (year - 1) // 100 + (year - 1) // 400
