"""Format the ledger's timestamps, which are nanoseconds since 1970, in UTC or in a time zone."""

import time
from datetime import datetime, timedelta, tzinfo
from datetime import timezone as fixed_offset
from functools import lru_cache

from bankd.values.times import to_datetime


def rfc3339(time_ns: int) -> str:
    """Format a time as RFC 3339 in UTC, with all nine digits of the nanoseconds."""
    seconds, rest_ns = divmod(time_ns, 1_000_000_000)
    return f"{_to_the_second(seconds)}.{rest_ns:09}Z"


@lru_cache(maxsize=4)  # The rows of a history come in the order of their times.
def _to_the_second(seconds: int) -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(seconds))


def is_utc(zone: tzinfo) -> bool:
    return str(zone) == "UTC"


def local_time(time_ns: int, zone: tzinfo) -> datetime:
    """Return a time as the clocks of the zone show it, with the fixed offset of that moment.

    With `zone` itself as the tzinfo, subtracting two results would ignore a daylight saving change between them. Also,
    a time in the repeated hour at the end of daylight saving would not be equal to the same time in UTC.
    """
    moment = to_datetime(time_ns)
    return moment.astimezone(fixed_offset(moment.astimezone(zone).utcoffset() or timedelta()))


def local_rfc3339(time_ns: int, zone: tzinfo, digits: int = 9) -> str:
    """Format a time as RFC 3339 with the offset of the zone, and with the given number of decimals for the seconds."""
    text = local_time(time_ns, zone).isoformat(timespec="seconds")
    decimals = f"{time_ns % 10**9:09}"[:digits]
    # The first 19 characters are YYYY-MM-DDTHH:MM:SS, and the rest is the offset.
    return f"{text[:19]}.{decimals}{'Z' if is_utc(zone) else text[19:]}"
