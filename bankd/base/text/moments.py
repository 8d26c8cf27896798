"""Parse a date or a timestamp that a user has typed. Here a moment is a timestamp, not a whole day.

Only the forms of ISO 8601 are read. `datetime.fromisoformat` alone would guess: it takes any character between day and
time, reads 12.30 as 0.3 seconds after noon, and drops the nanoseconds that bankctl itself prints.
"""

import re
from datetime import date, datetime, timedelta, timezone, tzinfo
from typing import Final

_MOMENT: Final = re.compile(
    r"""
    (?P<day> \d{4}-\d\d-\d\d | \d{8} | \d{4}-W\d\d(-\d)? | \d{4}W\d{2,3} )
    ( [T _/] (?P<hour> \d\d )
      ( (?P<colon> :? ) (?P<minute> \d\d ) ( (?P=colon) (?P<second> \d\d ) ( [.,] (?P<fraction> \d{1,9} ) 0* )? )? )?
      ( [ ]? (?P<offset> Z | (?P<sign> [+-] ) (?P<hours> \d\d ) ( :? (?P<minutes> [0-5]\d ) (:00)? )? ) )?
    )?
    """,
    re.ASCII | re.IGNORECASE | re.VERBOSE,
)


class Moment(datetime):
    """A datetime with nanosecond precision, like the ledger's timestamps."""

    nanosecond: int = 0  # 0 to 999, in addition to `microsecond`


def in_zone(moment: datetime, zone: tzinfo) -> datetime:
    """Attach `zone` to a naive timestamp. A timestamp that has an offset keeps it."""
    local = moment.replace(tzinfo=moment.tzinfo or zone)
    if isinstance(moment, Moment) and isinstance(local, Moment):
        local.nanosecond = moment.nanosecond  # `replace` drops it
    return local


def parse_moment(text: str) -> Moment:
    """Parse a date, or a time such as 2026-11-01T12:30 or 2026-11-01T12:30:00+01:00. Raises ValueError."""
    match = _MOMENT.fullmatch(text)
    if match is None:
        forms = "2026-11-01, 2026-11-01T12:30 or 2026-11-01T12:30:00+01:00"
        raise ValueError(f"{text[:64]!r} is not a time: write it as {forms}")
    hour, minute, second, offset_hours, offset_minutes = (
        int(part or 0) for part in match.group("hour", "minute", "second", "hours", "minutes")
    )
    microsecond, nanosecond = divmod(int((match["fraction"] or "").ljust(9, "0")), 1000)
    try:
        offset = timedelta(hours=offset_hours, minutes=offset_minutes) * (-1 if match["sign"] == "-" else 1)
        zone = timezone(offset) if match["offset"] else None
        day = date.fromisoformat(match["day"])
        moment = Moment(day.year, day.month, day.day, hour, minute, second, microsecond, zone)
    except ValueError:
        raise ValueError(f"{text[:64]!r} is not a time: there is no such day, time of day or offset") from None
    moment.nanosecond = nanosecond
    return moment


def parse_day_or_moment(text: str) -> date:
    """Return a date if the text has no time of day, and otherwise what `parse_moment` returns."""
    moment = parse_moment(text)
    parts = _MOMENT.fullmatch(text)
    return moment if parts and parts["hour"] else moment.date()
