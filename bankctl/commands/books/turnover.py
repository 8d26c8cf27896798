"""`report turnover`: the opening balance, debits, credits and closing balance of each account in a period."""

from collections.abc import Iterator
from datetime import datetime, tzinfo
from typing import Final, Literal

from bankctl.commands.books.period import period_in_words, period_of_flags
from bankctl.ledger.outcomes import named_values
from bankctl.printing.columns import EXACT_TEXT, INT, MONEY, SMALL_INT, TIME, WORD, YES_NO, Column, Row
from bankctl.printing.output import Format, Listing, Record
from bankctl.printing.table import GAP
from bankctl.session.command_context import HISTORY_S, PAGE_ROWS, CommandContext
from bankd.client import Turnover, TurnoverLine
from bankd.client.toolkit.answers import late_openings_warning
from bankd.client.toolkit.periods import Period
from bankd.errors import Exit
from bankd.types import ReadMode

FIGURES: Final = (
    Column("opening_balance", MONEY, "OPENING"),
    Column("debits", MONEY),
    Column("credits", MONEY),
    Column("closing_balance", MONEY, "CLOSING"),
    Column("count", INT),
)
CURRENCY: Final = (Column("currency", WORD, in_table=False), Column("exponent", SMALL_INT, in_table=False))
ACCOUNTS: Final = (Column("account", EXACT_TEXT), *FIGURES, *CURRENCY)
TOTALS: Final = (*FIGURES, Column("accounts", INT), *CURRENCY)
KEYS: Final = {column.key for column in (*ACCOUNTS, *TOTALS)}
HEAD: Final = (
    *(Column("since", TIME), Column("until", TIME), Column("timezone", WORD), Column("by", WORD)),
    *(Column("index", INT), Column("provisional", YES_NO), Column("closed", YES_NO)),
)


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
    """Print a line for each account and the totals of each currency, or with --sum only the totals.

    The first page already has the totals of all accounts. Later pages are read at its log index, so that they agree.
    """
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
