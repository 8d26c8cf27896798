"""The console's statement of an account for a period, as a page and as a CSV file.

Each link to a further page and to the file names the log index of the first page, so that they all have its figures.
"""

import re
from collections.abc import AsyncGenerator
from contextlib import suppress
from datetime import date, tzinfo
from typing import Final

from bankd.base.text.times import local_rfc3339
from bankd.base.text.units import format_money
from bankd.client import Account, StatementLine
from bankd.client.toolkit.answers import late_openings_warning
from bankd.client.toolkit.arguments import moment
from bankd.client.toolkit.periods import period_of, time_zone
from bankd.client.toolkit.statement_cursor import Position, StatementCursor
from bankd.web.console.days import Days, as_of_text
from bankd.web.console.downloads import Records, StreamedCsv, text_cell
from bankd.web.console.page import HISTORY_S, Values, Visit
from bankd.web.places import STATEMENTS

LINES: Final = 100  # on one page
FILE_LINES: Final = 1_000  # A download has this many lines in memory.

_COLUMNS: Final = "day", "time", "entry", "other_account", "amount", "balance", "currency", "tx_id", "memo", "reference"
# The query parameter `page`: the lines to skip, and then perhaps the day and the time from which they are counted.
# No link skips more than the lines of one log entry, so a longer number would only keep the node busy.
_PAGE: Final = re.compile(r"(?P<skip>\d{1,5})(?:_(?P<day>\d{4}-\d\d-\d\d)_(?P<time_ns>\d{1,19}))?", re.ASCII)


async def statement(visit: Visit) -> Values:
    """Return the values for statement.html: the figures of the whole statement, and LINES of its lines."""
    days = Days.of(visit)
    position = _read_position(visit.text("page") or "0", days)
    async with STATEMENTS.take(visit.bank, wait=True):
        cursor = await _open(visit, days)
        page = await cursor.read_page(position, LINES)
    return {
        "days": days,
        "moment": await as_of_text(visit, days.at_index),
        "statement": {"index": cursor.index, "provisional": cursor.reader.provisional},  # for the macro `as_of`
        "warnings": [late_openings_warning(cursor.reader.late_openings)],
        "totals": page.totals,
        "lines": await cursor.reader.with_texts_of_holds(page.lines, cursor.index),
        "next": page.next and f"{page.next.skip}_{page.next.day}_{page.next.time_ns}",
    }


def _read_position(text: str, days: Days) -> Position:
    if (match := _PAGE.fullmatch(text)) is not None:
        with suppress(ValueError):
            day = date.fromisoformat(match["day"]) if match["day"] else days.first
            return Position(day, moment("page", int(match["time_ns"] or 0)), int(match["skip"]))
    raise ValueError("the address names no page of a statement (check that you copied all of it)")


async def _open(visit: Visit, days: Days) -> StatementCursor:
    period = period_of(None, days.first, days.options["until"], time_zone(days.timezone), "a statement")
    return await StatementCursor.open(visit.bank, visit.id(), period, days.by, days.at_index, HISTORY_S)


async def download(visit: Visit) -> StreamedCsv:
    days = Days.of(visit)
    async with STATEMENTS.take(visit.bank, wait=True):
        cursor = await _open(visit, days)
        await cursor.seek()
    account = cursor.account
    first_records = [_COLUMNS, _balance_record(account, days.first, "opening balance", cursor.balance)]
    name_parts = "statement", account.account, account.currency, days.first, days.last
    return StreamedCsv(name_parts, first_records, _more_records(visit, cursor, days))


async def _more_records(visit: Visit, cursor: StatementCursor, days: Days) -> AsyncGenerator[Records]:
    account, zone = cursor.account, time_zone(days.timezone)
    while True:
        async with STATEMENTS.take(visit.bank, wait=True):  # A download holds no place while it waits for the browser.
            lines = await cursor.reader.with_texts_of_holds(await cursor.read(FILE_LINES), cursor.index)
        if not lines:
            break
        yield (_record(account, line, zone) for line in lines)
    yield [_balance_record(account, days.last if days.has_end else "", "closing balance", cursor.balance)]


def _balance_record(account: Account, day: object, entry: str, balance: int) -> tuple[object, ...]:
    return day, "", entry, "", "", format_money(balance, account.exponent), account.currency, "", "", ""


def _record(account: Account, line: StatementLine, zone: tzinfo) -> tuple[object, ...]:
    """Return a CSV row. Texts from users are escaped, so that a spreadsheet does not run them as formulas."""
    time = local_rfc3339(line.time_ns, zone)
    transfer_texts = "" if line.transfer is None else line.transfer.tx_id, line.memo, line.reference
    other_account = text_cell(line.other_account)
    tx_id, memo, reference = map(text_cell, transfer_texts)
    amount = format_money(line.amount, account.exponent)
    balance = format_money(line.balance, account.exponent)
    return line.day, time, line.entry, other_account, amount, balance, account.currency, tx_id, memo, reference
