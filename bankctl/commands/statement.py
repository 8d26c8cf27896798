"""`statement`: what changed the balance of an account in a period, by the time of recording or by value date.

The client's `StatementReader` computes the lines, and this module turns them into output rows between an opening and a
closing balance. A statement by time is streamed in pages. One by value date is read as a whole, because its order
differs from that of the log.
"""

from collections.abc import Iterator
from datetime import datetime, tzinfo
from functools import partial
from itertools import chain, islice
from time import time_ns
from typing import Final

import attrs

from bankctl.errors import opened_later, refusal, usage
from bankctl.ledger.outcomes import optional_columns, row_of
from bankctl.ledger.rows import HOLD, leg_columns, needs_wide
from bankctl.parsing import read_flags
from bankctl.parsing.command import command
from bankctl.parsing.period_flags import for_people, period_of_flags
from bankctl.parsing.values import parse_count
from bankctl.printing.columns import EXACT_TEXT, INT, MONEY, TEXT, TIME, WORD, Column, Row, currency_values
from bankctl.printing.output import Listing, Record
from bankctl.session.command_context import HISTORY_S, PAGE_ROWS, CommandContext
from bankd.base.terminal.parameters import OneOf, option
from bankd.base.text.times import is_utc, local_rfc3339
from bankd.client import Account, Statement, StatementLine
from bankd.client.toolkit.answers import late_openings_warning
from bankd.client.toolkit.blocking import run_blocking
from bankd.client.toolkit.periods import Period
from bankd.client.toolkit.statement_reader import StatementReader
from bankd.errors import AccountNotFound, Exit
from bankd.types import ReadMode

STATEMENT: Final = (
    Column("account", EXACT_TEXT, in_table=False),
    Column("time", TIME),
    Column("entry", TEXT),
    Column("other_account", EXACT_TEXT, "FROM OR TO"),
    Column("amount", MONEY),  # less than 0: the account paid
    Column("balance", MONEY),
    Column("tx_id", EXACT_TEXT, "TX ID", below_if_narrow=True),
    Column("memo", EXACT_TEXT, below_if_narrow=True),
    Column("reference", EXACT_TEXT, below_if_narrow=True),
    Column("reverses", EXACT_TEXT, in_table=False),
    Column("index", INT, in_table=False),
    *optional_columns(EXACT_TEXT, newer_fields=True, below_if_narrow=True),
    *leg_columns(EXACT_TEXT),
    HOLD,
)
# The same columns, with `day` in second place instead of `time`, which moves to the end. `day` is the day on which a
# line counts, so a table leaves out `value_date`.
BY_VALUE_DATE: Final = (
    STATEMENT[0],
    Column("day", WORD),
    *(attrs.evolve(one, in_table=False) if one.key == "value_date" else one for one in STATEMENT[2:]),
    Column("time", TIME, "RECORDED", below_if_narrow=True),
)
PERIOD: Final = (Column("account", EXACT_TEXT), Column("since", TIME), Column("until", TIME))
DAYS: Final = (*PERIOD, Column("first_day", WORD), Column("last_day", WORD), Column("index", INT))


@command(
    "statement",
    examples=(
        "statement acct1 --month 2026-11 --by value-date",
        "statement acct1 --month 2026-11 --timezone Europe/Zurich -o csv",
    ),
    timeout_s=None,
)
@read_flags.ACCOUNT
@read_flags.MONTH
@read_flags.SINCE
@read_flags.UNTIL
@read_flags.TIMEZONE.but(help="time zone of the period and of the times that are shown, such as Europe/Zurich")
@option(
    "--by",
    metavar="ORDER",
    type=OneOf(read_flags.ORDERS),
    default="time",
    help="time or value-date: what decides the period and the order of a transfer",
)
@option(
    "--at-index",
    metavar="INDEX",
    type=parse_count,
    help="with --by value-date: only what was recorded up to this log index",
)
@read_flags.WIDE
@read_flags.READ
def statement(
    context: CommandContext,
    *,
    account: str,
    month: datetime | None,
    since: datetime | None,
    until: datetime | None,
    timezone: tzinfo,
    by: str,
    at_index: int | None,
    wide: bool,
    read: ReadMode,
) -> Exit:
    """List what changed the balance of an account in a month.

    Begins with the opening balance and ends with the closing balance. Each line has the balance after it. A negative
    amount is money that the account paid. Refusals and holds move no money, so they are not listed, but the captures of
    a hold are. Times are shown in --timezone, with their offset. JSON keeps `time`, `since` and `until` in UTC, and
    adds `local_time` and `timezone`.

    With --by value-date, a transfer without a value date counts on the day on which it was recorded, in --timezone. A
    later transfer may be dated back into any open period. So this statement names its log index, and --at-index prints
    the same statement again. The statement of a closed period never changes, with one exception: if the default
    currency gets a code later, the statement shows that code.
    """
    span = period_of_flags("a statement", month, since, until, timezone, by)
    if by == "time" and at_index is not None:
        raise usage("--at-index works only with --by value-date", "a period that is over never changes without it")
    account_info = context.bank.get_account(account, read=read, timeout_s=context.left_s())
    reader = StatementReader(context.bank, account_info, span, read, lambda: context.left_s() or HISTORY_S)
    if at_index is not None and at_index > account_info.index:
        raise refusal("NOT_APPLIED", f"the log has not reached index {at_index}", f"it ends at {account_info.index}")
    dated: Statement | None = None
    if by == "time":
        listing = by_time(context, reader, account_info, span, wide=wide)
    else:
        dated = run_blocking(reader.by_value_date(at_index))
        listing = by_value_date(dated, account_info, span)
    context.printer.listing(in_zone(listing, timezone, is_json=context.printer.for_programs))
    if dated is not None and dated.late_openings:
        context.printer.warn(late_openings_warning(dated.late_openings))
    if span.until_ns is not None and span.until_ns > time_ns():
        context.printer.warn("this period is not over, and more transfers may follow")
    return Exit.OK


def by_time(context: CommandContext, reader: StatementReader, account: Account, span: Period, *, wide: bool) -> Listing:
    """Return the statement in the order of recording. Later pages are fetched while the rows are printed."""
    name = account.account
    common = account_values(account)
    since_ns, until_ns = span.since_ns, span.until_ns
    try:
        first_page = run_blocking(reader.first_page())
    except AccountNotFound as error:  # The account exists, so it was opened after the period.
        raise opened_later(error) from None

    def all_lines() -> Iterator[StatementLine]:
        yield from first_page.lines
        while (page := run_blocking(reader.next_page())) is not None:
            yield from page.lines

    # Choose the columns from the first PAGE_ROWS lines, not from the first page. That page ends where the node's
    # history files end, so a closed statement's columns would change when its rows are moved into those files.
    lines = all_lines()
    first_lines = list(islice(lines, PAGE_ROWS))

    def rows() -> Iterator[Row]:
        balance = first_page.opening_balance
        yield {**common, "time": since_ns, "entry": "opening balance", "balance": balance}
        for line in chain(first_lines, lines):
            balance = line.balance
            yield row_of_line(account, line)
        yield {**common, "time": until_ns, "entry": "closing balance", "index": first_page.index, "balance": balance}

    period_row: Row = {"account": name, "since": since_ns, "until": until_ns}
    end = "now" if until_ns is None else for_people(until_ns, span.zone)
    zone = "" if is_utc(span.zone) else f" ({span.zone})"
    head = Record(PERIOD, period_row, f"{name}, from {for_people(since_ns, span.zone)} to {end}{zone}")
    sample = [common, *(row_of(line.transfer) for line in first_lines if line.transfer is not None)]
    # Wide CSV or tab-separated output also has the columns of rarely used features.
    is_wide = wide or needs_wide(context, STATEMENT, sample, more=False)
    return Listing("lines", STATEMENT, rows(), head=head, is_wide=is_wide)


def by_value_date(dated: Statement, account: Account, span: Period) -> Listing:
    """Return the output for a statement by value date. Its heading names the log index that reproduces it."""
    index = dated.index
    common = account_values(account)
    first_day = str(span.first_day)
    last_day = None if span.until_ns is None else str(span.last_day)
    rows: list[Row] = [
        {**common, "day": first_day, "entry": "opening balance", "balance": dated.opening_balance},
        *({**row_of_line(account, line), "day": str(line.day)} for line in dated.lines),
        {**common, "day": last_day, "entry": "closing balance", "index": index, "balance": dated.closing_balance},
    ]
    period_row: Row = {
        **common,
        "since": span.since_ns,
        "until": span.until_ns,
        "first_day": first_day,
        "last_day": last_day,
    }
    end = f"to {last_day}" if last_day else "on"
    text = f"{account.account}, by value date from {first_day} {end} ({span.zone})"
    head = Record(DAYS, {**period_row, "index": index}, f"{text}  as of index {index} (repeat with --at-index {index})")
    return Listing("lines", BY_VALUE_DATE, rows, head=head, is_wide=True)


def in_zone(listing: Listing, zone: tzinfo, *, is_json: bool) -> Listing:
    """Show a statement's times in `zone`. JSON keeps its UTC times for scripts, and gets a `local_time` key."""
    if is_utc(zone):
        return listing
    exact = partial(local_rfc3339, zone=zone)
    local = attrs.evolve(TIME, json=exact, cell=partial(for_people, zone=zone), csv=exact)
    if not is_json:
        columns = [attrs.evolve(one, kind=local) if one.kind is TIME else one for one in listing.columns]
        return attrs.evolve(listing, columns=columns)
    head = listing.head
    assert head is not None, "a statement names its period"
    return attrs.evolve(
        listing,
        columns=[*listing.columns, Column("local_time", local)],
        rows=({**row, "local_time": row.get("time")} for row in listing.rows),
        head=Record([*head.columns, Column("timezone", WORD)], {**head.row, "timezone": str(zone)}, head.text),
    )


def account_values(account: Account) -> Row:
    """Return the values that all lines share: the account's id and its currency."""
    return {"account": account.account, **currency_values(account.currency, account.exponent)}


def row_of_line(account: Account, line: StatementLine) -> Row:
    line_values: Row = {"account": account.account, "entry": line.entry, "amount": line.amount, "balance": line.balance}
    if line.transfer is None:  # The line is the opening of the account.
        return {"time": line.time_ns, "index": account.created_index, **account_values(account), **line_values}
    texts: Row = {"memo": line.memo or None, "reference": line.reference or None}
    return {**row_of(line.transfer), **line_values, **texts, "other_account": line.other_account}
