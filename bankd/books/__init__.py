"""Reports for accountants: a balance sheet, an income statement, a journal, and a reconciliation.

See docs/finance/books.md.

    balance_sheet(bank, "chart.toml", "2026-11").total("Assets")

Each function takes a `SyncBankClient` or a `BankClient`. With a `BankClient`, await the result. The functions only read
from the bank. The `chart` is a chart of accounts that the caller keeps (chart.py). It assigns each account to a class,
such as "Income:Fees". The figures come from the client's `turnover`, which sums up a period for each class.

The folders `export/` and `seal/` serve the commands of `bankctl`, and are not public.
"""

import os
import sys
import warnings
from collections.abc import Callable, Coroutine
from typing import Any, Unpack, overload

from bankd.books.beancount import journal_text
from bankd.books.chart import Chart, ChartInvalid
from bankd.books.matching import ReconciledItem
from bankd.books.reading import (
    Month,
    PeriodOptions,
    ReportOptions,
    read_balance_sheet,
    read_days,
    read_income_statement,
)
from bankd.books.reconciliation import ReconcileOptions, Reconciliation, Rows, read_reconciliation
from bankd.books.reports import Report, ReportLine, opening_warnings, unmapped_warning
from bankd.client import BankClient, SyncBankClient
from bankd.client.toolkit.answers import late_openings_warning
from bankd.client.toolkit.blocking import run_blocking
from bankd.client.toolkit.options import FilePath

__all__ = [
    "Chart",
    "ChartInvalid",
    "ReconciledItem",
    "Reconciliation",
    "Report",
    "ReportLine",
    "UnmappedWarning",
    "balance_sheet",
    "income_statement",
    "journal",
    "reconcile",
]

type Pending[T] = Coroutine[Any, Any, T]  # what a function returns for the async client
Warn = Callable[[str, type[Warning]], None]


class UnmappedWarning(UserWarning):
    """Warns that some accounts match no pattern of the chart. The report has them in its line "Unmapped"."""


@overload
def balance_sheet(
    bank: SyncBankClient, chart: Chart | FilePath, month: Month = None, **options: Unpack[ReportOptions]
) -> Report: ...
@overload
def balance_sheet(
    bank: BankClient, chart: Chart | FilePath, month: Month = None, **options: Unpack[ReportOptions]
) -> Pending[Report]: ...
def balance_sheet(
    bank: SyncBankClient | BankClient, chart: Chart | FilePath, month: Month = None, **options: Unpack[ReportOptions]
) -> Report | Pending[Report]:
    """Return the assets, the liabilities and the equity at the end of a month such as "2026-11", or before `until`.

    `chart` is a `Chart`, or the path of its file, which each call then reads.

    The line "Equity:Earnings" shows the earnings so far, so assets equal liabilities plus equity. A report has one
    `currency`: by default the bank's default currency, or if that has no accounts, the one currency that has. With
    `compare=True` the report also shows the balances at the beginning of the period.

    `since`, `until`, `timezone`, `by`, `at_index`, `read` and `timeout_s` work as in a client's `turnover`. So the
    report assigns transfers to periods by their value date, unless you pass `by="time"`. Accounts without a class cause
    an `UnmappedWarning`. Opening balances that count too late, or have made an asset negative, cause a `UserWarning`.

    Raises:
      ChartInvalid: the file of the chart cannot be read, or has a mistake.
      ValueError: the period is missing or invalid, the bank has no such currency, or it uses several named
        currencies and no `currency` is given.
    """
    return _run_if_sync(bank, _with_warning(read_balance_sheet(bank, _load_chart(chart), month, **options), _warner()))


@overload
def income_statement(
    bank: SyncBankClient, chart: Chart | FilePath, month: Month = None, **options: Unpack[ReportOptions]
) -> Report: ...
@overload
def income_statement(
    bank: BankClient, chart: Chart | FilePath, month: Month = None, **options: Unpack[ReportOptions]
) -> Pending[Report]: ...
def income_statement(
    bank: SyncBankClient | BankClient, chart: Chart | FilePath, month: Month = None, **options: Unpack[ReportOptions]
) -> Report | Pending[Report]:
    """Return the income and the expenses of a month such as "2026-11", or of the time from `since` to before `until`.

    With `compare=True` the report also shows the previous period. That has as many calendar months, which may begin on
    any day of the month, or else as many days. The other arguments and the errors are those of `balance_sheet`.
    """
    return _run_if_sync(
        bank, _with_warning(read_income_statement(bank, _load_chart(chart), month, **options), _warner())
    )


@overload
def journal(
    bank: SyncBankClient, chart: Chart | FilePath, month: Month = None, **options: Unpack[PeriodOptions]
) -> str: ...
@overload
def journal(
    bank: BankClient, chart: Chart | FilePath, month: Month = None, **options: Unpack[PeriodOptions]
) -> Pending[str]: ...
def journal(
    bank: SyncBankClient | BankClient, chart: Chart | FilePath, month: Month = None, **options: Unpack[PeriodOptions]
) -> str | Pending[str]:
    """Return the text of a beancount file for a month, or for the days from `since` to before `until`.

    The journal covers all currencies. It begins with the balances before the period, has one entry for each day and
    currency, and ends with balance assertions. Earlier income and expenses are brought forward in "Equity:Earnings".
    Save the text as UTF-8, because beancount reads no other encoding.

    The other arguments and the errors are those of `balance_sheet`.
    """
    loaded = _load_chart(chart)
    warn = _warner()

    async def read() -> str:
        turnovers = await read_days(bank, loaded, month, **options)
        warn(unmapped_warning(turnovers[-1]), UnmappedWarning)
        warn(late_openings_warning(turnovers[-1].late_openings), UserWarning)
        return journal_text(loaded, turnovers)

    return _run_if_sync(bank, read())


@overload
def reconcile(
    bank: SyncBankClient, account: str, rows: Rows, month: Month = None, **options: Unpack[ReconcileOptions]
) -> Reconciliation: ...
@overload
def reconcile(
    bank: BankClient, account: str, rows: Rows, month: Month = None, **options: Unpack[ReconcileOptions]
) -> Pending[Reconciliation]: ...
def reconcile(
    bank: SyncBankClient | BankClient,
    account: str,
    rows: Rows,
    month: Month = None,
    **options: Unpack[ReconcileOptions],
) -> Reconciliation | Pending[Reconciliation]:
    """Compare what a bank or a payment processor reports for a period with the payments of an account, by reference.

    Each of `rows` is a reference and an amount in minor units, such as `("ch_1", 80_00)`. A third value is the row's
    `line`, which is otherwise its number. `rows` may also be a function that gets the references which the ledger has
    in the period, and returns the rows. All rows and payments of the period are kept in memory.

    With `signs="same"`, the default, an amount above 0 is money to the account. With "opposite" it is money from the
    account. "auto" takes what most references show. During long reads, `report(stage, done, total)` is called. The
    other arguments are those of `balance_sheet`.

    Raises:
      AccountNotFound: the account does not exist.
      ValueError: the period is missing or invalid.
      InvalidArgument: with "auto", each reading of the signs fits as many references (reason "SIGNS_UNCLEAR").
    """
    return _run_if_sync(bank, read_reconciliation(bank, account, rows, month, **options))


def _run_if_sync[T](bank: SyncBankClient | BankClient, reading: Pending[T]) -> T | Pending[T]:
    return run_blocking(reading) if isinstance(bank, SyncBankClient) else reading


def _load_chart(given: Chart | FilePath) -> Chart:
    if isinstance(given, Chart):
        return given
    if not isinstance(given, str | os.PathLike):
        raise TypeError(f"chart must be a Chart, or the path of its file, not {type(given).__name__}")
    return Chart.load(given)


async def _with_warning(reading: Pending[Report], warn: Warn) -> Report:
    report = await reading
    warn(unmapped_warning(report), UnmappedWarning)
    for message in opening_warnings(report):
        warn(message, UserWarning)
    return report


def _warner() -> Warn:
    """Return a function that issues each non-empty warning, attributed to the line that asked for the report.

    A `stacklevel` cannot find that line later: a coroutine that runs as a task has only the event loop above it.
    """
    caller = sys._getframe(2)  # above this function and the public one
    file, line, namespace = caller.f_code.co_filename, caller.f_lineno, caller.f_globals

    def warn(message: str, category: type[Warning]) -> None:
        if message:
            module = namespace.get("__name__", "<string>")
            shown_before = namespace.setdefault("__warningregistry__", {})  # where `warnings.warn` keeps them, too
            warnings.warn_explicit(message, category, file, line, module, shown_before)

    return warn
