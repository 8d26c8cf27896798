"""`report`: the turnover of accounts, and the reports by a chart of accounts.

The chart is a TOML file. bankd/books computes the reports from the "turnover": the balances, debits and credits in a
period. This module checks the flags, and prints the result.
"""

from collections.abc import Callable, Coroutine, Iterator, Sequence
from datetime import datetime, tzinfo
from typing import Any, Final, Literal

import attrs

from bankctl.errors import usage
from bankctl.ledger.outcomes import named_values
from bankctl.parsing import read_flags
from bankctl.parsing.command import Group
from bankctl.parsing.period_flags import check_whole_days, period_in_words, period_of_flags
from bankctl.parsing.values import parse_code
from bankctl.printing.columns import EXACT_TEXT, INT, MONEY, SMALL_INT, TEXT, TIME, WORD, YES_NO, Column, Row
from bankctl.printing.output import Format, Listing, Record, visible_lines
from bankctl.session.command_context import HISTORY_S, PAGE_ROWS, CommandContext
from bankd.base.terminal.drawing import width
from bankd.base.terminal.output import GAP
from bankd.base.terminal.parameters import option
from bankd.base.text.units import format_money
from bankd.books.beancount import journal_text
from bankd.books.chart import Chart, ChartInvalid
from bankd.books.reading import JOURNAL_NEEDS_END, PeriodOptions, read_balance_sheet, read_days, read_income_statement
from bankd.books.reports import Report, ReportLine, opening_warnings, unmapped_warning
from bankd.client import Turnover, TurnoverLine
from bankd.client.toolkit.answers import late_openings_warning
from bankd.client.toolkit.blocking import run_blocking
from bankd.client.toolkit.periods import Period
from bankd.errors import Exit
from bankd.types import ReadMode

CURRENCY: Final = (Column("currency", WORD, in_table=False), Column("exponent", SMALL_INT, in_table=False))
LINES: Final = (
    Column("kind", WORD),
    Column("name", TEXT),
    Column("title", TEXT),
    Column("depth", SMALL_INT),
    Column("amount", MONEY),
    Column("previous", MONEY),
    *CURRENCY,
)
By = Literal["time", "value-date"]
ReadReport = Callable[..., Coroutine[Any, Any, Report]]

FIGURES: Final = (
    Column("opening_balance", MONEY, "OPENING"),
    Column("debits", MONEY),
    Column("credits", MONEY),
    Column("closing_balance", MONEY, "CLOSING", is_main=True),
    Column("count", INT),
)
ACCOUNTS: Final = (Column("account", EXACT_TEXT), *FIGURES, *CURRENCY)
TOTALS: Final = (*FIGURES, Column("accounts", INT), *CURRENCY)
KEYS: Final = {column.key for column in (*ACCOUNTS, *TOTALS)}
HEAD: Final = (
    *(Column("since", TIME), Column("until", TIME), Column("timezone", WORD), Column("by", WORD)),
    *(Column("index", INT), Column("provisional", YES_NO), Column("closed", YES_NO)),
)

CHART: Final = option("--chart", metavar="FILE", help="the chart of accounts, which assigns each account to a class")
ONE_CURRENCY: Final = option(
    "--currency", metavar="CODE", type=parse_code, help="only this currency (default: a report for each currency)"
)

report = Group(
    "report",
    help="Reports.",
    examples=("report turnover --month 2026-11", "report income --month 2026-11 --chart chart.toml"),
)


@attrs.frozen(kw_only=True)
class Flags:
    """The flags that all three commands share."""

    chart: str | None
    month: datetime | None
    since: datetime | None
    until: datetime | None
    timezone: tzinfo
    by: By
    at_index: int | None
    read: ReadMode

    def period(self, report: str) -> Period:
        return period_of_flags(report, self.month, self.since, self.until, self.timezone, self.by)

    def options(self, context: CommandContext, span: Period) -> PeriodOptions:
        return PeriodOptions(
            since=span.since_ns,
            until=span.until_ns,
            timezone=self.timezone,
            by=self.by,
            at_index=self.at_index,
            read=self.read,
            timeout_s=context.left_s() or HISTORY_S,
        )

    def load_chart(self) -> Chart:
        if self.chart is None:
            raise usage(
                "this report needs a chart of accounts",
                "add --chart FILE; bankctl report balance-sheet --help says how to write one",
            )
        try:
            return Chart.load(self.chart)
        except ChartInvalid as error:
            raise usage(str(error), "") from None


@report.command(
    "balance-sheet",
    examples=(
        "report balance-sheet --month 2026-11 --chart chart.toml",
        "report balance-sheet --until 2027-01-01 --chart chart.toml -o csv",
    ),
    timeout_s=None,
)
@CHART
@read_flags.REPORT_PERIOD
@ONE_CURRENCY
@option("--compare", is_flag=True, help="also show the balances at the beginning of the period")
@read_flags.READ
def balance_sheet(context: CommandContext, *, currency: str | None, compare: bool, **given: Any) -> Exit:
    """Show assets, liabilities and equity at the end of a month.

    A chart is a TOML file. Below the line `[accounts]` it has a line for each class, such as `"Liabilities:Customers" =
    ["wallet:*", "gifts"]`. A class begins with Assets, Liabilities, Equity, Income or Expenses. A pattern is an id, or
    a prefix that ends with `*`. A `*` between two colons stands for one part of an id, as in `loan:*:principal`. If
    several patterns match, an exact id wins. Otherwise the longest pattern wins, not counting `*`.
    """
    flags = Flags(**given)
    if flags.month is None and flags.since is None:
        if compare:
            raise usage("--compare needs a period", "add --month 2026-11, or --since and --until")
        if flags.until is None:
            raise usage("a balance sheet needs its day", "add --month or --until")
        flags = attrs.evolve(flags, since=flags.until)  # --until alone names a point in time, which is an empty period.
    return _report(context, read_balance_sheet, flags, flags.period("a balance sheet"), currency, compare)


@report.command(
    "income",
    examples=(
        "report income --month 2026-11 --chart chart.toml --compare",
        "report income --since 2026-01-01 --until 2027-01-01 --chart chart.toml",
    ),
    timeout_s=None,
)
@CHART
@read_flags.REPORT_PERIOD
@ONE_CURRENCY
@option("--compare", is_flag=True, help="also show the period before, with as many months or days")
@read_flags.READ
def income(context: CommandContext, *, currency: str | None, compare: bool, **given: Any) -> Exit:
    """Show income and expenses of a month.

    `bankctl report balance-sheet --help` says how to write a chart.
    """
    flags = Flags(**given)
    return _report(context, read_income_statement, flags, flags.period("an income statement"), currency, compare)


@report.command(
    "journal",
    examples=(
        "report journal --month 2026-11 --chart chart.toml",
        "report journal --month 2026-11 --by time --chart chart.toml",
    ),
    timeout_s=None,
    ignores=("--output", "--excel"),
)
@CHART
@read_flags.REPORT_PERIOD
@read_flags.READ
def journal(context: CommandContext, **given: Any) -> Exit:
    """Print the books day by day, for beancount.

    The journal begins with the balances before the period. It has one entry for each day and currency, with the net
    change of each class, and ends with the closing balances as assertions. Every sign is reversed, because beancount
    counts a debit as positive. A name that beancount does not allow is adapted, and its original is kept in `class`. A
    default currency without a code is called NO-CODE.

    `bankctl report balance-sheet --help` says how to write a chart.
    """
    flags = Flags(**given)
    span = flags.period("a journal")
    chart = flags.load_chart()
    check_whole_days(span, "give --since and --until as days, such as 2026-11-01")
    if span.until_ns is None:
        raise usage(JOURNAL_NEEDS_END, "give --month, or an --until such as the first day of next year")
    if span.until_ns == span.since_ns:
        raise usage("a journal needs a period of at least one day", "add a later --until, or give --month")
    # The argument `month` is None, because the options give the period as `since` and `until`.
    days = run_blocking(read_days(context.bank, chart, None, **flags.options(context, span)))
    context.printer.use_utf8()  # Beancount reads no other encoding.
    context.printer.raw(journal_text(chart, days))
    _warn(context, days[-1], [unmapped_warning(days[-1]), late_openings_warning(days[-1].late_openings)])
    return Exit.OK


@report.command(
    "turnover",
    examples=(
        "report turnover --month 2026-11 --prefix shop:",
        "report turnover --since 2026-01-01 --until 2027-01-01 -o csv",
    ),
    timeout_s=None,
)
@read_flags.REPORT_PERIOD
@read_flags.PREFIX
@option("--sum", is_flag=True, help="instead of the accounts, show their totals for each currency")
@read_flags.READ
def turnover(
    context: CommandContext,
    *,
    month: datetime | None,
    since: datetime | None,
    until: datetime | None,
    timezone: tzinfo,
    by: Literal["time", "value-date"],
    prefix: str | None,
    at_index: int | None,
    sum: bool,
    read: ReadMode,
) -> Exit:
    """List the debits and credits of each account in a month.

    Debits are what an account paid, and credits what it received. The figures agree with its statement. The list ends
    with the totals for each currency. They appear in the table, under "totals" in JSON, or on stderr with CSV or
    tab-separated text.
    """
    # The first page already has the totals of all accounts. Later pages are read at its log index, so that they agree.
    span = period_of_flags("a report", month, since, until, timezone, by)

    def fetch_page(after: str, index: int | None) -> Turnover:
        return context.bank.turnover(
            since=span.since_ns,
            until=span.until_ns,
            timezone=timezone,
            by=by,
            prefix=prefix or "",
            after=after,
            limit=1 if sum else PAGE_ROWS,
            at_index=index,
            read=read,
            timeout_s=context.left_s() or HISTORY_S,
        )

    def accounts(page: Turnover) -> Iterator[Row]:
        yield from map(row_of, page.accounts)
        while page.next_after:
            page = fetch_page(page.next_after, page.index)
            yield from map(row_of, page.accounts)

    first_page = fetch_page("", at_index)
    head = head_of(context, span, first_page)
    totals = list(map(row_of, first_page.totals))
    if sum:
        context.printer.listing(Listing("totals", TOTALS, totals, head=head))
    else:
        foot = Listing("totals", TOTALS, totals, total_in_words)
        context.printer.listing(Listing("accounts", ACCOUNTS, accounts(first_page), head=head, foot=lambda: foot))
    if not totals:
        context.printer.note("no account matches in this period")
    if first_page.late_openings:
        context.printer.warn(late_openings_warning(first_page.late_openings))
    if first_page.provisional:
        context.printer.warn("this period is not over, and more transfers may follow")
    return Exit.OK


def _report(
    context: CommandContext, read: ReadReport, flags: Flags, span: Period, currency: str | None, compare: bool
) -> Exit:
    """Print a balance sheet or an income statement. `read` is the function of bankd/books that computes it.

    Without --currency, the report in the default currency is read first. Its totals name the other currencies, whose
    reports are then read at the same log index. Reports with only zeros are left out, unless no other is left.
    """
    chart = flags.load_chart()

    def fetch_report(code: str, at_index: int | None) -> Report:
        options = attrs.evolve(flags, at_index=at_index).options(context, span)
        try:
            # The argument `month` is None, because the options give the period.
            return run_blocking(read(context.bank, chart, None, currency=code, compare=compare, **options))
        except ValueError as error:
            raise usage(str(error)) from None

    first = fetch_report(currency or "", flags.at_index)  # "" is the default currency.
    others = [] if currency else [line.currency for line in first.turnover.totals]
    reports = [first, *(fetch_report(code, first.turnover.index) for code in others if code != first.currency.code)]
    reports = [report for report in reports if any(line.amount or line.previous for line in report.lines)] or [first]
    if context.printer.format in (Format.TEXT, Format.TABLE):
        context.printer.page(visible_lines("\n".join(_as_text(report) for report in reports)))
    else:
        rows = [_row(report, line) for report in reports for line in report.lines]
        head = head_of(context, span, first.turnover, first.title.lower())
        context.printer.listing(Listing("lines", LINES, rows, head=head))
    _warn(context, first.turnover, [unmapped_warning(first if currency else first.turnover), *opening_warnings(first)])
    return Exit.OK


def _warn(context: CommandContext, turnover: Turnover, warnings: Sequence[str]) -> None:
    for warning in filter(None, warnings):
        context.printer.warn(warning)
    if turnover.provisional:
        context.printer.warn("this period is not over, and more transfers may follow")


def _row(report: Report, line: ReportLine) -> Row:
    return {**attrs.asdict(line), "currency": report.currency.code, "exponent": report.currency.exponent}


def _as_text(report: Report) -> str:
    """Lay a report out as accountants print it: indented classes, a rule above each total, two below the result."""
    headings = report.headings
    turnover = report.turnover
    # There is a second heading, for the previous period, only with --compare.
    cells = [[_amount(one, report) for one in (line.amount, line.previous)[: len(headings)]] for line in report.lines]
    titles = ["  " * line.depth + line.title for line in report.lines]
    title_width = max(map(width, titles)) + 2
    amount_width = max(len(cell) for row in (headings, *cells) for cell in row) + 1

    def text_line(title: str, figures: Sequence[str]) -> str:
        padding = " " * (title_width - width(title))
        columns = "".join(f"  {figure:>{amount_width}}" for figure in figures)
        return (title + padding + columns).rstrip() + "\n"

    def body() -> Iterator[str]:
        result = next(line for line in reversed(report.lines) if line.kind == "total")  # the last total
        for number, (line, title, figures) in enumerate(zip(report.lines, titles, cells, strict=True)):
            above = report.lines[number - 1]  # not used for the first line
            # A section, such as Assets, begins and ends with a line of depth 0 that has the section's name. So two
            # adjacent lines of depth 0 with different names need an empty line between them.
            if number and line.depth == above.depth == 0 and line.name != above.name:
                yield "\n"
            elif line.kind == "total":
                yield text_line("", ["-" * amount_width] * len(figures))
            yield text_line(title, figures)
            if line is result:
                yield text_line("", ["=" * amount_width] * len(figures))

    state = ", closed" if turnover.closed else ""
    basis = f"by {'value date' if turnover.by == 'value-date' else 'record time'} in {turnover.timezone}"
    in_currency = f" in {report.currency.code}" if report.currency.code else ""
    title = f"{report.title}{in_currency}\n{basis}, at log index {turnover.index}{state}\n\n"
    return title + text_line("", [f"{heading} " for heading in headings]) + "".join(body())


def _amount(minor_units: int | None, report: Report) -> str:
    """Format an amount with thousands separators, and in parentheses if it is negative."""
    if minor_units is None:
        return ""
    whole, point, fraction = format_money(abs(minor_units), report.currency.exponent).partition(".")
    number = f"{int(whole):,}{point}{fraction}"
    return f"({number})" if minor_units < 0 else f"{number} "  # The space aligns the digits with those in parentheses.


def row_of(line: TurnoverLine) -> Row:
    return {key: getattr(line, key) for key in KEYS}


def total_in_words(row: Row) -> str:
    return GAP.join(["total", *named_values((*FIGURES, Column("accounts", INT)), row)])


def head_of(context: CommandContext, span: Period, report: Turnover, title: str = "turnover") -> Record | None:
    """Return the heading with the period and the log index. In a format without headings, print it as a note."""
    state = "closed" if report.closed else f"repeat with --at-index {report.index}"
    text = f"{title} {period_in_words(span, report.by)}{GAP}as of index {report.index} ({state})"
    if context.printer.has_fixed_columns or context.printer.format is Format.TABLE:
        context.printer.note(text)
        return None
    row: Row = {"since": span.since_ns, "until": span.until_ns, "timezone": str(span.zone), "by": report.by}
    flags: Row = {"provisional": report.provisional or None, "closed": report.closed or None}
    return Record(HEAD, {**row, "index": report.index, **flags}, text)
