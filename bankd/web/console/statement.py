"""The console's statement of an account for a period, as a page and as a CSV file."""

from collections.abc import Iterator
from typing import Final

from starlette.responses import Response

from bankd.base.text.times import local_rfc3339
from bankd.base.text.units import format_money
from bankd.client import Statement
from bankd.client.toolkit.answers import late_openings_warning
from bankd.client.toolkit.periods import period_of, time_zone
from bankd.client.toolkit.statement_reader import StatementReader, with_texts_of_holds
from bankd.types import LINEARIZABLE
from bankd.web.console.days import Days, as_of_text
from bankd.web.console.downloads import LINES_MAX, csv_file, text_cell
from bankd.web.console.page import HISTORY_S, Values, Visit
from bankd.web.places import STATEMENTS

LINES: Final = 100  # on one page


async def statement(visit: Visit) -> Values:
    """Return the values for statement.html. Each page reads the whole statement, and shows LINES of its lines."""
    days = Days.of(visit)
    offset = visit.whole("page") or 0  # This query parameter counts lines, not pages.
    report = await _read(visit, days, reads_holds=False)
    shown = report.lines[offset : offset + LINES]
    return {
        "days": days,
        "moment": await as_of_text(visit, None if days.by == "time" else days.at_index),
        "statement": report,
        "warnings": [late_openings_warning(report.late_openings)],
        "paid": -sum(line.amount for line in report.lines if line.amount < 0),
        "received": sum(line.amount for line in report.lines if line.amount > 0),
        "lines": await with_texts_of_holds(visit.bank, shown, report.index, lambda: HISTORY_S),
        "next": offset + LINES if report.lines[offset + LINES :] else None,
    }


async def download(visit: Visit) -> Response:
    days = Days.of(visit)
    report = await _read(visit, days, reads_holds=True)
    return await csv_file(("statement", report.account, report.currency, days.first, days.last), _records(report, days))


async def _read(visit: Visit, days: Days, *, reads_holds: bool) -> Statement:
    """Read the statement. STATEMENTS limits how many are read at once, because each is kept in memory."""
    period = period_of(None, days.first, days.options["until"], time_zone(days.timezone), "a statement")
    async with STATEMENTS.take(visit.bank, wait=True):
        account = await visit.bank.get_account(visit.id(), read=LINEARIZABLE)
        reader = StatementReader(
            visit.bank, account, period, LINEARIZABLE, lambda: HISTORY_S, LINES_MAX, reads_holds=reads_holds
        )
        # By record time, new rows only appear at the end, so the pages need not be pinned to a log index.
        return await (reader.by_time() if days.by == "time" else reader.by_value_date(days.at_index))


def _records(report: Statement, days: Days) -> Iterator[tuple[object, ...]]:
    """Yield the CSV rows. Texts from users are escaped, so that a spreadsheet does not run them as formulas."""

    def balance_line(day: object, entry: str, balance: int) -> tuple[object, ...]:
        return day, "", entry, "", "", format_money(balance, report.exponent), report.currency, "", "", ""

    yield "day", "time", "entry", "other_account", "amount", "balance", "currency", "tx_id", "memo", "reference"
    yield balance_line(days.first, "opening balance", report.opening_balance)
    for line in report.lines:
        row = line.transfer
        time = local_rfc3339(line.time_ns, report.timezone)
        transfer_texts = "" if row is None else row.tx_id, line.memo, line.reference
        other_account = text_cell(line.other_account)
        tx_id, memo, reference = map(text_cell, transfer_texts)
        amount = format_money(line.amount, report.exponent)
        balance = format_money(line.balance, report.exponent)
        yield line.day, time, line.entry, other_account, amount, balance, report.currency, tx_id, memo, reference
    yield balance_line(days.last if days.has_end else "", "closing balance", report.closing_balance)
