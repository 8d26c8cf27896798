"""Fetch the figures for a balance sheet, an income statement or a journal.

The figures are a `Turnover`: the opening balance, the movements and the closing balance of each class of the chart of
accounts in a period. A report that needs several reads makes them all at one log index, so that they are consistent.

The coroutines here work with both clients. For the blocking client, the caller runs them with `run_blocking`.
"""

from collections.abc import Sequence
from datetime import UTC, date, datetime, timedelta, tzinfo
from itertools import pairwise
from typing import Any, Final, Literal, TypedDict, Unpack

import attrs

from bankd.base.text.times import local_time
from bankd.books.chart import Chart
from bankd.books.reports import Report, make_balance_sheet, make_income_statement
from bankd.client import Turnover
from bankd.client.toolkit.argument_types import IntLike, TimeLike
from bankd.client.toolkit.periods import Period, period_of, time_zone
from bankd.client.toolkit.reads import Client, read_account, read_currencies, read_turnover
from bankd.core.days import month_days
from bankd.types import AtLeast, Currency, LogIndex, ReadMode
from bankd.wire.turnover import INTERVALS_MAX

Month = str | date | None

JOURNAL_NEEDS_END: Final = "a journal needs a period with an end, on which it asserts the balances"


class CurrencyNeeded(ValueError):
    """A report names no currency, and the bank uses several, but not its default one."""

    def __init__(self, codes: Sequence[str]) -> None:
        super().__init__(codes)
        self.codes = codes

    def __str__(self) -> str:
        return f"the bank uses several currencies, so a report needs its `currency`: {', '.join(self.codes)}"


class PeriodOptions(TypedDict, total=False):
    """The keyword arguments of every report. They mean what they mean for a client's `turnover`."""

    since: "TimeLike | None"
    until: "TimeLike | None"
    timezone: tzinfo | str
    by: Literal["time", "value-date"]
    at_index: "IntLike | None"
    read: ReadMode | None
    timeout_s: float | None


class ReportOptions(PeriodOptions, total=False):
    """The keyword arguments of a balance sheet and of an income statement."""

    currency: str  # its code, or "" for the default currency; without it, the currency that is in use
    compare: bool  # show the period before, too


async def read_balance_sheet(client: Client, chart: Chart, month: Month, **options: Unpack[ReportOptions]) -> Report:
    code, compare, period = _split(options)
    if month is None and period.get("since") is None:
        if period.get("until") is None:
            raise ValueError('a balance sheet needs a month such as "2026-11", or until')
        if compare:
            raise ValueError("compare needs a period whose beginning it can show: give a month, or since and until")
        period["since"] = period["until"]  # An empty period has the balances, and the node adds up no rows for it.
    turnover = await read_turnover(client, month, groups=chart.groups, **period)
    report = make_balance_sheet(chart, turnover, await _currency(client, code, turnover, period), compare=compare)
    return await _with_unmatched_accounts(client, report, period)


async def read_income_statement(client: Client, chart: Chart, month: Month, **options: Unpack[ReportOptions]) -> Report:
    code, compare, period = _split(options)
    span = _period(month, period, "an income statement")
    earlier = period_before(span) if compare else None
    turnover = await read_turnover(client, month, groups=chart.groups, **period)
    before = None
    if earlier is not None:
        at_same_index: PeriodOptions = {**period, **earlier, "at_index": turnover.index}
        before = await read_turnover(client, groups=chart.groups, **at_same_index)
    report = make_income_statement(chart, turnover, before, await _currency(client, code, turnover, period))
    return await _with_unmatched_accounts(client, report, period)


async def _with_unmatched_accounts(client: Client, report: Report, options: PeriodOptions) -> Report:
    """Name the unmapped accounts in the report's currency. Its turnover names those of all currencies."""
    turnover, code = report.turnover, report.currency.code
    codes = {line.currency for line in turnover.unmatched}
    if code not in codes:
        return report
    names = list(turnover.unmatched_accounts)
    if len(codes) > 1:
        timeout_s = options.get("timeout_s")
        accounts = [await read_account(client, name, at_least=turnover.index, timeout_s=timeout_s) for name in names]
        names = [account.account for account in accounts if account.currency == code]
    return attrs.evolve(report, unmatched_accounts=tuple(names))


async def read_days(client: Client, chart: Chart, month: Month, **options: Unpack[PeriodOptions]) -> list[Turnover]:
    """Return the daily changes of a period, oldest first, split into turnovers of at most INTERVALS_MAX days."""
    span = _period(month, options, "a journal")
    span.check_whole_days()
    if span.until_ns is None:
        raise ValueError(f"{JOURNAL_NEEDS_END}: give a month, or an until such as the first day of next year")
    if span.until_ns == span.since_ns:
        raise ValueError("a journal needs a period of at least one day: give a month, or since and until")
    days = (span.last_day - span.first_day).days + 1
    bounds = [span.first_day + timedelta(days=number) for number in (*range(0, days, INTERVALS_MAX), days)]
    turnovers: list[Turnover] = []
    # Read the last period first, because all periods use the log index of the first read. An earlier period may be
    # closed, and reading it first would choose the older index at which it was closed.
    for since, until in reversed(list(pairwise(bounds))):
        period: PeriodOptions = {**options, "since": since, "until": until}
        if turnovers:
            period["at_index"] = turnovers[0].index
        turnovers.insert(0, await read_turnover(client, groups=chart.groups, daily=True, **period))
    return turnovers


def _split(options: ReportOptions) -> tuple[str | None, bool, PeriodOptions]:
    """Return the options `currency` and `compare`, and a copy of the remaining options."""
    period: Any = dict(options)
    return period.pop("currency", None), period.pop("compare", False), period


def _period(month: Month, options: PeriodOptions, report: str) -> Period:
    return period_of(month, options.get("since"), options.get("until"), time_zone(options.get("timezone", UTC)), report)


def period_before(period: Period) -> PeriodOptions:
    """Return the period of the same length that ends where this one begins, such as February for March.

    The length counts in calendar months if possible, otherwise in days, and otherwise in local time.
    """
    if period.until_ns is None:
        raise ValueError(
            "compare needs a period with an end: give a month, or an until such as the first day of next year"
        )
    since = local_time(period.since_ns, period.zone).replace(tzinfo=None)
    until = local_time(period.until_ns, period.zone).replace(tzinfo=None)
    earlier: date
    if period.end_within_day() is None:  # The period consists of whole days.
        # Count in dates. A day whose midnight the clocks skip begins at 01:00, and the days before it do not.
        earlier = _first_day_before(since.date(), until.date())
    elif since.time() == until.time():
        earlier = datetime.combine(_first_day_before(since.date(), until.date()), since.time(), period.zone)
    else:
        # The period is not a whole number of days, so go back by its length in local time.
        earlier = (since - (until - since)).replace(tzinfo=period.zone)
    return {"since": earlier, "until": period.since_ns}


def _first_day_before(since: date, until: date) -> date:
    """Return the first day of the period that precedes [since, until) and has as many months, or else as many days.

    Whole months may begin on any day of the month. If a month is too short for that day, its last day counts instead.
    """
    # A short month may have clamped one of the two days. January 31 to February 28 is one month, with day 31.
    day_of_month = max(since.day, until.day)
    first_month, end_month = _month_number(since), _month_number(until)
    is_whole_months = since == _day_in(first_month, day_of_month) and until == _day_in(end_month, day_of_month)
    if is_whole_months:
        months = end_month - first_month
        return _day_in(first_month - months, day_of_month)
    return since - (until - since)


def _month_number(day: date) -> int:
    """Return the number of months since January of the year 0."""
    return day.year * 12 + day.month - 1


def _day_in(month_number: int, day_of_month: int) -> date:
    """Return this day of a month (see `_month_number`), or the month's last day if the month is too short."""
    year, months_before = divmod(month_number, 12)
    month = months_before + 1
    return date(year, month, min(day_of_month, month_days(year, month)))


async def _currency(client: Client, code: str | None, turnover: Turnover, options: PeriodOptions) -> Currency:
    """Return the currency of a report. The code "" means the default currency, and None the currency in use.

    The bank lists its default currency first.
    """
    currencies = await read_currencies(client, AtLeast(LogIndex(turnover.index)), options.get("timeout_s"))
    if code is None:
        code = _code_in_use(turnover, currencies[0])
    for currency in currencies:
        if currency.code == code:
            return currency
    if not code:
        return currencies[0]
    # Name only the currencies of the caller's accounts, because the others may be those of another tenant.
    known = ", ".join(line.currency for line in turnover.totals if line.currency) or "the default currency"
    raise ValueError(f"the bank has no currency {code!r}: the accounts are in {known}")


def _code_in_use(turnover: Turnover, default: Currency) -> str:
    """Return the code of the currency in use. The default currency wins if it is in use, or if none is.

    Raises CurrencyNeeded if only other currencies are in use, and there are several.
    """
    # The default currency always has one account, from which opening balances are paid.
    used = [
        line.currency
        for line in turnover.totals
        if line.currency != default.code or line.accounts > 1 or line.count or line.closing_balance
    ]
    if default.code in used or not used:
        return default.code
    if len(used) > 1:
        raise CurrencyNeeded(used)
    return used[0]
