"""Parse dates for the console: the period of a report from its URL, and a day such as "last Tuesday" from a search."""

import calendar
import re
from contextlib import suppress
from datetime import date, datetime, timedelta
from time import time_ns
from typing import Final, Literal, Self

import attrs

from bankd.books.reading import PeriodOptions, period_before
from bankd.client.toolkit.periods import next_month, period_of, time_zone
from bankd.web.console.notation import moment_in_zone
from bankd.web.console.page import HISTORY_S, Visit

YEARS: Final = range(1971, 2261)  # Times are nanoseconds since 1970 in 64 bits.
_DAY: Final = timedelta(days=1)
_WEEKDAYS: Final = ("monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday")
_DAYS_BACK: Final = {"today": 0, "yesterday": 1}
# A day in a search text, as in "49.90, on last Tuesday?". Its parts are, in order:
# - the start of the text, or a space that may follow a comma;
# - the optional words "on" and "last";
# - a weekday, "today", "yesterday", or a date such as 2026-11-30 or 30 Nov 2026, as the console writes it;
# - an optional punctuation mark, and then a space or the end of the text.
_NAMED_DAY: Final = re.compile(
    rf"(?:\A|,? )(?:on )?(?P<last>last )?(?P<day>{'|'.join((*_WEEKDAYS, *_DAYS_BACK))}|\d{{4}}-\d\d-\d\d"
    rf"|\d\d? (?:{'|'.join(calendar.month_abbr[1:])}) \d{{4}})"
    r"[,.?!]?(?:\Z| )",
    re.IGNORECASE | re.ASCII,
)


@attrs.frozen
class Days:
    """The days from `first` to `last`, both included. By default they are the present month.

    A period without an end has `date.max` as its last day, so that forms and links can name it.

    `at_index` is the log index as of which the report is read, or None for the latest state.
    """

    first: date
    last: date
    timezone: str
    by: Literal["time", "value-date"]  # dates a payment by when it was recorded, or by its value date
    at_index: int | None

    @classmethod
    def of(cls, visit: Visit) -> Self:
        """Parse the query parameters `from`, `to`, `timezone`, `by` and `at_index`. Raises ValueError."""
        zone = visit.text("timezone").strip() or "UTC"
        last = read_day(visit, "to", is_end=True)
        # Without "from", start on the 1st of the month of "to", or of the current month if "to" names no end.
        day_in_start_month = datetime.now(time_zone(zone)).date() if last is None or last == date.max else last
        first = read_day(visit, "from") or day_in_start_month.replace(day=1)
        last = last or next_month(first) - _DAY
        check_order(first, last)
        if visit.whole("at_index") == 0:
            raise ValueError("at_index must be a log index, which is 1 or more")
        return cls(first, last, zone, "time" if visit.text("by") == "time" else "value-date", visit.whole("at_index"))

    @property
    def has_end(self) -> bool:
        return self.last != date.max

    @property
    def options(self) -> PeriodOptions:
        """The arguments for a report."""
        return PeriodOptions(
            since=self.first,
            until=self.last + _DAY if self.has_end else None,
            timezone=self.timezone,
            by=self.by,
            at_index=self.at_index,
            timeout_s=HISTORY_S,
        )

    def query(self, at_index: int | None = None) -> dict[str, object]:
        """Return the query of another page about these days. With `at_index`, that page has the same figures."""
        zone = "" if self.timezone == "UTC" else self.timezone
        by = "time" if self.by == "time" else ""
        return {"from": self.first, "to": self.last, "timezone": zone, "by": by, "at_index": at_index}

    def month_before(self) -> Self:
        return self._month(self.first.replace(day=1) - _DAY)

    def month_after(self) -> Self:
        return self._month(next_month(self.last if self.has_end else self.first))

    def before(self) -> Self:
        """Return the previous period, which an income statement shows for comparison."""
        until = self.last + _DAY
        period = period_of(month=None, since=self.first, until=until, zone=time_zone(self.timezone), report="")
        since = period_before(period)["since"]
        assert isinstance(since, date), "it is a date or a datetime"
        return attrs.evolve(self, first=date(since.year, since.month, since.day), last=self.first - _DAY)

    def _month(self, day: date) -> Self:
        return attrs.evolve(self, first=day.replace(day=1), last=next_month(day) - _DAY)


async def as_of_text(visit: Visit, at_index: int | None) -> str:
    """Return the time that a report is as of: now, or that of the last payment up to its log index."""
    if at_index is None:
        return moment_in_zone(time_ns())
    if not visit.readable:  # A tenant may not list the whole bank.
        page = await visit.bank.list_transfers(newest_first=True, until_index=at_index, limit=1, timeout_s=HISTORY_S)
        if page.transfers:
            return moment_in_zone(page.transfers[0].time_ns)
    return "an earlier report"


def read_day(visit: Visit, name: str, *, is_end: bool = False) -> date | None:
    """Parse a day from the query. With `is_end`, a day after the supported years means no end: `date.max`."""
    if not visit.text(name):
        return None
    try:
        day = date.fromisoformat(visit.text(name))
        if day.year in YEARS:
            return day
        if is_end and day.year > YEARS[-1]:
            return date.max
    except ValueError:
        pass
    raise ValueError(f'"{name}" must be a day such as 2026-11-30, in the years {YEARS[0]} to {YEARS[-1]}')


def check_order(first: date, last: date) -> None:
    if last < first:
        raise ValueError("the period ends before it begins (exchange the two days)")


def split_day(text: str, today: date) -> tuple[str, date | None]:
    """Take the day out of a text such as `49.90 last Tuesday`. Return the rest, and the day if there is one."""
    if (named := _NAMED_DAY.search(text)) is None:
        return text, None
    rest = f"{text[: named.start()]} {text[named.end() :]}".strip()
    word = named["day"].lower()
    if word in _DAYS_BACK:
        return rest, today - _DAYS_BACK[word] * _DAY
    if word in _WEEKDAYS:
        # Go back to the most recent such weekday. On a Tuesday, "Tuesday" is today, and "last Tuesday" is a week ago.
        latest = today - _DAY if named["last"] else today
        days_back = (latest.weekday() - _WEEKDAYS.index(word)) % 7
        return rest, latest - days_back * _DAY
    with suppress(ValueError):
        day = date.strptime(word, "%d %b %Y") if " " in word else date.fromisoformat(word)
        if day.year in YEARS:
            return rest, day
    return text, None
