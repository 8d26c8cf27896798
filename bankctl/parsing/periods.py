"""Parse the times, months and time zones in flags such as --since, --month and --timezone.

This takes two steps, because a time without an offset depends on --timezone, whose default is UTC. The `parse_`
functions check the text of one flag, and raise ValueError. The command then converts the results to nanoseconds since
1970 with `nanoseconds`, `end_ns` or `period`.
"""

from contextlib import suppress
from datetime import UTC, datetime, time, tzinfo

from bankctl.errors import usage
from bankctl.parsing.values import NO_BOUND, NO_EXPIRY
from bankd.base.terminal.output import suggestion
from bankd.base.text.moments import Moment, in_zone, parse_moment
from bankd.client.toolkit.arguments import moment as to_ns
from bankd.client.toolkit.periods import end_or_none, first_of_month, time_zone
from bankd.types import NO_END, SPEND_UNTIL_MIN


def parse_end(text: str) -> Moment | str:
    """Parse the value of --spend-until. Return NO_BOUND if the account never expires."""
    if text in (NO_BOUND, NO_EXPIRY):
        return NO_BOUND
    moment = parse_moment(text)
    if to_ns("time", in_zone(moment, UTC)) < SPEND_UNTIL_MIN:
        raise ValueError(f"{text!r} is before 1971: write a later time, or {NO_BOUND} for no end")
    return moment


def parse_month(text: str) -> datetime:
    """The beginning of a month such as 2026-11, in no zone yet."""
    return datetime.combine(first_of_month(text), time())


def parse_zone(text: str) -> tzinfo:
    """A time zone by its name, such as Europe/Zurich."""
    with suppress(ValueError):
        return time_zone(text)
    from zoneinfo import available_timezones  # imported late, to save other commands some milliseconds

    known = available_timezones() - {"localtime"}
    if not known:
        raise ValueError(
            f"{text!r} cannot be looked up, because this machine has no time zone database: "
            "install it with pip install tzdata, or give times with their offset, as in 2026-11-01T00:00+01:00"
        )
    meant = suggestion(text, known) or ": write it as Europe/Zurich"
    raise ValueError(f"{text!r} is not a time zone that this machine knows{meant}")


def nanoseconds(flag: str, moment: datetime | None, zone: tzinfo) -> int | None:
    """Return the time of a flag in nanoseconds since 1970, or None if it was not given.

    Raises CommandFailed (usage) if a clock change, such as daylight saving time, skips or repeats this local time.
    Midnight is never refused, because it stands for the beginning of its day.
    """
    if moment is None:
        return None
    local = in_zone(moment, zone)
    # `fold` changes the UTC offset only of a local time that a clock change skips or repeats (PEP 495).
    other = local.replace(fold=1)
    if local.utcoffset() != other.utcoffset() and local.time() != time():
        raise usage(
            f"{flag}: the clocks of {zone} are changed around {local:%Y-%m-%d %H:%M}, so they skip it or show it twice",
            f"write {local.isoformat()} or {other.isoformat()}",
        )
    return to_ns(flag, local)


def end_ns(end: datetime | str, zone: tzinfo = UTC) -> int:
    """Convert a result of `parse_end` to nanoseconds, or NO_END. Raises CommandFailed (usage) as `nanoseconds` does."""
    if isinstance(end, str):  # The only text that `parse_end` returns is NO_BOUND.
        return NO_END
    return min(nanoseconds("--spend-until", end, zone) or 0, NO_END)


def period(since: datetime | None, until: datetime | None, zone: tzinfo) -> tuple[int, int | None]:
    """Return --since and --until in nanoseconds. Raises CommandFailed (usage).

    Without --since, the start is 0. The end is None without --until, and also for a far date such as 9999-12-31.
    """
    since_ns = nanoseconds("--since", since, zone) or 0
    until_ns = nanoseconds("--until", until, zone)
    if until_ns is not None and until_ns < since_ns:
        raise usage("--until is before --since", "exchange them")
    return since_ns, end_or_none(until_ns)
