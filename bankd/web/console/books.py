"""The console's accounting reports, as pages and as CSV files: totals, turnover, balance sheet and income statement.

A figure of a report links to the turnover of its accounts, and each of these to its statement. The links name the log
index, so the figures on all three pages agree while payments go on.

The *turnover* is each account's opening balance, debits, credits and closing balance in a period. The menu calls it the
trial balance. Each public function takes a request (`Visit`), and returns the values for its template or a download.
"""

from collections.abc import Awaitable, Iterator, Mapping, Sequence
from functools import partial
from typing import Final, cast

import attrs
from starlette.responses import Response

from bankd.base.text.units import format_money
from bankd.books import Chart, Report
from bankd.books.chart import EQUITY, EXPENSES, INCOME, LIABILITIES
from bankd.books.reading import CurrencyNeeded, ReportOptions, read_balance_sheet, read_income_statement
from bankd.books.reports import BOTH_SIDES, EARNINGS, NET_INCOME, OUTSIDE, UNMAPPED, opening_warnings, unmapped_warning
from bankd.client import BalanceSum, TurnoverLine
from bankd.client.toolkit.answers import late_openings_warning
from bankd.types import OPENING_ACCOUNT
from bankd.web.charts import visible_chart
from bankd.web.console import notation
from bankd.web.console.days import Days, as_of_text
from bankd.web.console.downloads import csv_file, text_cell
from bankd.web.console.finding import SCAN_BATCH_ROWS, fill, truncate_page
from bankd.web.console.page import HISTORY_S, NotFound, Values, Visit
from bankd.web.console.scopes import offered_currencies
from bankd.web.places import REPORTS

LINES_PER_PAGE: Final = 50
LINES_MAX: Final = 50_000  # A downloaded turnover is kept in memory. `bankctl` prints one of any length.

# The sections of the chart that each of these report lines adds up. Any other line covers only the class of its name.
_SECTIONS: Final = {
    EARNINGS: (INCOME, EXPENSES),
    NET_INCOME: (INCOME, EXPENSES),
    EQUITY: (EQUITY, INCOME, EXPENSES),
    BOTH_SIDES: (LIABILITIES, EQUITY, INCOME, EXPENSES),
}


async def totals(visit: Visit) -> Values:
    sums, held = await _read_totals(visit)
    figures = [
        (total, figure) for total in sums for figure in (total.positive, total.balance, held.get(total.currency.code))
    ]
    decimal_places = notation.places_of((figure or 0, total.currency.exponent) for total, figure in figures)
    return {"sums": sums, "held": held, "places": decimal_places}


async def totals_file(visit: Visit) -> Response:
    sums, held = await _read_totals(visit)
    records: list[Sequence[object]] = [("currency", "accounts", "above_0", "below_0", "held", "sum")]
    for total in sums:
        code = total.currency.code
        positive = total.positive or 0
        figures = positive, total.balance - positive, held.get(code, 0), total.balance
        records.append((code, total.accounts, *(format_money(figure, total.currency.exponent) for figure in figures)))
    return await csv_file(["totals"], records)


async def _read_totals(visit: Visit) -> tuple[Sequence[BalanceSum], Mapping[str, int]]:
    """Return the sums of each currency in use, and the held amounts by currency code.

    This takes two reads: only the current sums have `held`, and only the sums at a given log index have `positive`.
    """
    now = await visit.bank.sum_balances(system=True, timeout_s=HISTORY_S)
    at_index = await visit.bank.sum_balances(system=True, at_index=now.index, timeout_s=HISTORY_S)
    # Hide the default currency if the bank does not use it. Even then it has one account, OPENING_ACCOUNT.
    used = [one for one in at_index.sums if not one.currency.is_default or one.accounts > 1 or one.balance]
    return used or at_index.sums, {one.currency.code: one.held for one in now.sums}


async def turnover(visit: Visit) -> Values:
    """Return the sums of the selected accounts for each currency, and one page of the accounts' own lines.

    `prefix` and the query parameters of `_selection` select the accounts, and `currency` filters them further.
    """
    days = Days.of(visit)
    code = visit.text("currency")
    groups, group = await _selection(visit)
    read = partial(visit.bank.turnover, prefix=visit.text("prefix"), groups=groups, **days.options)
    # This first read gets the sums, and fixes the log index at which `read_lines` then reads the accounts. So it lists
    # as few accounts as it can: one. With `groups` it lists none, and the client would refuse a limit.
    summary = await read(limit=None if groups else 1)

    async def read_lines(after: str, count: int) -> tuple[Sequence[TurnoverLine], str]:
        limit = SCAN_BATCH_ROWS if code else count  # Read ahead if the filter by currency will drop some accounts.
        page = await read(group=group, after=after, limit=limit, at_index=summary.index)
        return truncate_page(_in_currency(page.accounts, code), count, page.next_after, lambda line: line.name)

    sums: Sequence[TurnoverLine] = summary.totals
    if group is not None:
        sums = [one for one in (*summary.groups, *summary.unmatched) if one.name == group]
    found = await fill(read_lines, visit.text("page"), LINES_PER_PAGE)
    sums = sorted(_in_currency(sums, code), key=_is_unused)  # The unused currencies come last.
    # As in `_read_totals`, hide an unused default currency, and with it its only account, OPENING_ACCOUNT.
    default = visit.currencies[0].code
    shown = [line for line in sums if line.currency != default or line.accounts > 1 or not _is_unused(line)]
    if shown and shown != sums:
        sums = shown
        found = attrs.evolve(found, rows=[line for line in found.rows if line.name != OPENING_ACCOUNT])
    moment = await as_of_text(visit, days.at_index)
    warnings = [late_openings_warning(summary.late_openings)]
    return {
        "days": days,
        "moment": moment,
        "warnings": warnings,
        "turnover": summary,
        "sums": sums,
        "found": found,
        "offered": await offered_currencies(visit),
    }


def _is_unused(line: TurnoverLine) -> bool:
    return not (line.count or line.opening_balance or line.debits or line.credits)


async def turnover_file(visit: Visit) -> Response:
    days = Days.of(visit)
    groups, group = await _selection(visit)
    async with REPORTS.take(visit.bank, wait=True):
        read = partial(visit.bank.turnover, prefix=visit.text("prefix"), groups=groups, **days.options)
        report = await read(group=group, limit=LINES_MAX)
        if report.next_after:
            advice = 'narrow the list with "Account begins with", or use `bankctl report turnover`'
            raise ValueError(f"a download has at most {LINES_MAX:,} accounts ({advice})")
        code = visit.text("currency")
        records = _turnover_records(_in_currency(report.accounts, code))
        return await csv_file(("turnover", group, visit.text("prefix"), code, days.first, days.last), records)


def _turnover_records(lines: Sequence[TurnoverLine]) -> Iterator[Sequence[object]]:
    yield "account", "opening_balance", "paid", "received", "closing_balance", "currency", "entries"
    for line in lines:
        figures = line.opening_balance, line.debits, line.credits, line.closing_balance
        amounts = [format_money(figure, line.exponent) for figure in figures]
        yield text_cell(line.name), *amounts, line.currency, line.count


def _in_currency(lines: Sequence[TurnoverLine], code: str) -> list[TurnoverLine]:
    """Filter lines by the URL's `currency`: "" keeps all, and "default" means a default currency without a code."""
    return [line for line in lines if code in ("", line.currency or "default")]


async def balance_sheet(visit: Visit, *, as_file: bool = False) -> Values | Response:
    days, chart = Days.of(visit), await _chart(visit)
    # The argument `month` is None, here and below, because the options give the period.
    reading = read_balance_sheet(visit.bank, chart, None, **_options(visit, days, compare=True))
    return await _report(visit, reading, days, before=None, as_file=as_file)


async def income_statement(visit: Visit, *, as_file: bool = False) -> Values | Response:
    days, chart = Days.of(visit), await _chart(visit)
    before = days.before() if days.has_end else None
    reading = read_income_statement(visit.bank, chart, None, **_options(visit, days, compare=days.has_end))
    return await _report(visit, reading, days, before, as_file=as_file)


async def _report(
    visit: Visit, reading: Awaitable[Report], days: Days, before: Days | None, *, as_file: bool
) -> Values | Response:
    """Await a report, and return it as a file or as template values. `before` is the period it is compared with.

    If the currency is ambiguous, the page offers a choice of currencies instead.
    """
    try:
        report = await reading
    except CurrencyNeeded as needed:
        if as_file:
            raise
        return {"choices": needed.codes}
    return await _report_file(report, days) if as_file else await _report_values(visit, report, days, before)


async def _report_file(report: Report, days: Days) -> Response:
    records = [("class", "kind", *report.headings, "currency")]
    for line in report.lines:
        if line.kind != "heading":
            figures = (line.amount, line.previous)[: len(report.headings)]  # `previous` only in a comparison
            amounts = [format_money(figure or 0, report.currency.exponent) for figure in figures]
            records.append((text_cell(line.name), line.kind, *amounts, report.currency.code))
    return await csv_file((report.title.lower(), report.currency.code, days.first, days.last), records)


async def _report_values(visit: Visit, report: Report, days: Days, before: Days | None) -> Values:
    warnings = [unmapped_warning(report), *opening_warnings(report)]
    moment = await as_of_text(visit, days.at_index)
    return {
        "report": report,
        "days": days,
        "moment": moment,
        "before": before,
        "warnings": warnings,
        "outside": OUTSIDE,
        "offered": await offered_currencies(visit),
    }


def _options(visit: Visit, days: Days, *, compare: bool) -> ReportOptions:
    options = cast("ReportOptions", {**days.options, "compare": compare})
    if code := visit.text("currency"):
        options["currency"] = "" if code == "default" else code
    return options


async def _chart(visit: Visit) -> Chart:
    if visit.chart is None:
        raise NotFound("this report needs a chart of accounts (start `bankd web` with --chart FILE)")
    return await visible_chart(visit.bank, visit.chart, timeout_s=HISTORY_S)


async def _selection(visit: Visit) -> tuple[Mapping[str, Sequence[str]] | None, str | None]:
    """Return the arguments `groups` and `group` for the client's `turnover`.

    `groups` maps names to account patterns, and `group` names the group whose accounts are listed. They follow from the
    query parameters `customer`, `class` and `below`:

    - Without any, the result is `(None, None)`, which selects all accounts.
    - `customer` selects the account with this id, and those below it (see scopes.py).
    - The name UNMAPPED selects the group "", which has the accounts that match no pattern.
    - `class` with a class of the chart selects exactly that class.
    - Any other name, as in `below=Income`, selects the class with its subclasses, or the sections in `_SECTIONS`.
    """
    if customer := visit.text("customer"):
        if customer.endswith("*"):
            raise ValueError("a trial balance cannot select an account whose id ends in *, which is its wildcard")
        return {customer: [customer, f"{customer}:*"]}, customer
    name = visit.text("class") or visit.text("below")
    if not name:
        return None, None
    groups = (await _chart(visit)).groups
    if name == UNMAPPED:
        return groups, ""
    if visit.text("class") and name in groups:
        return groups, name
    # Merge the selected classes into one group, and all other classes into the group "others". Their patterns are still
    # needed, because the most specific pattern decides an account's group. If `fee:*` is selected and `fee:tax` belongs
    # to another class, then leaving out `fee:tax` would put that account into the selection.
    prefixes = tuple(f"{section}:" for section in _SECTIONS.get(name, (name,)))
    merged: dict[str, list[str]] = {name: [], "others": []}
    for class_name, patterns in groups.items():
        is_selected = f"{class_name}:".startswith(prefixes)
        merged[name if is_selected else "others"] += patterns
    if name == BOTH_SIDES and not any("*" in patterns for patterns in groups.values()):
        merged[name].append("*")  # This total includes the unmapped accounts.
    return {key: patterns for key, patterns in merged.items() if patterns or key == name}, name
