"""Declare the commands for accountants: `statement`, `report`, `reconcile`, `period` and `seal`."""

from typing import Final

import attrs

from bankctl.command_table.read_flags import (
    ACCOUNT,
    FILE,
    FILE_FLAGS,
    MONTH,
    ORDERS,
    PREFIX,
    READ,
    SINCE,
    TIMEZONE,
    UNTIL,
    WIDE,
)
from bankctl.command_table.write_flags import IRREVERSIBLE, TX_ID
from bankctl.parsing.command_types import Argument, Command, Flag
from bankctl.parsing.values import one_of, parse_code, parse_count, parse_heading, parse_last_day, to_headings
from bankd.base.text.moments import parse_moment

BACKUP: Final = Flag("--backup", "read this backup instead of a cluster", "FILE")
REPORT_PERIOD: Final = (
    MONTH,
    Flag("--since", "in place of --month: the first day, such as 2026-01-01", "TIME", parse_moment),
    Flag("--until", "the first day after the period (default: no end)", "TIME", parse_moment),
    attrs.evolve(TIMEZONE, summary="time zone in which months and days begin, such as Europe/Zurich"),
    Flag(
        "--by",
        "value-date or time: what decides the period of a transfer",
        "ORDER",
        one_of(ORDERS),
        "value-date",
        ORDERS,
    ),
    Flag("--at-index", "only what was recorded up to this log index", "INDEX", parse_count),
)

CHART: Final = Flag("--chart", "the chart of accounts, which assigns each account to a class", "FILE")
ONE_CURRENCY: Final = Flag("--currency", "only this currency (default: a report for each currency)", "CODE", parse_code)

CHART_ABOUT: Final = """\
A chart is a TOML file. Below the line `[accounts]` it has a line for each class, such as `"Liabilities:Customers" =
["wallet:*", "gifts"]`. A class begins with Assets, Liabilities, Equity, Income or Expenses. A pattern is an id, or a
prefix that ends with `*`. A `*` between two colons stands for one part of an id, as in `loan:*:principal`. If
several patterns match, an exact id wins. Otherwise the longest pattern wins, not counting `*`."""
SEE_CHART: Final = "`bankctl report balance-sheet --help` says how to write a chart."
JOURNAL_ABOUT: Final = f"""\
The journal begins with the balances before the period. It has one entry for each day and currency, with the net
change of each class, and ends with the closing balances as assertions. Every sign is reversed, because beancount
counts a debit as positive. A name that beancount does not allow is adapted, and its original is kept in `class`. A
default currency without a code is called NO-CODE.

{SEE_CHART}"""
TURNOVER_ABOUT: Final = """\
Debits are what an account paid, and credits what it received. The figures agree with its statement. The list ends
with the totals for each currency. They appear in the table, under "totals" in JSON, or on stderr with CSV or
tab-separated text."""
MINUS: Final = ("debit=ordinary", "debit=correction", "credit=ordinary", "credit=correction")
SIGNS: Final = ("same", "opposite")
RECONCILE_ABOUT: Final = """\
The file has the columns reference and amount, or reference, debit and credit, and optionally direction and currency.
-12.50, 12.50-, (12.50) and 12.50 DR are the same amount. If --column maps several headings to one column, the first
that has a value is used. Notices, balances and totals are left out, and a warning says so. A row called Total or
Subtotal must equal the sum of the rows, unless the ledger has that reference. A last row without a reference counts
as the total if it equals that sum, and either has no date or has a text such as Total or Monthly total.

All rows with one reference are added up. A reversal counts under its own reference if the file has that, and
otherwise under the reference of its original. A capture without a reference counts under that of its hold. The exit
code is 8 if any difference is left to resolve. The comparison is made in memory: 100,000 rows on each side need
about 260 MB."""
SEAL_CREATE_ABOUT: Final = """\
Reads every account and every row that is recorded so far, and writes SHA-256 hashes of them. The seal has no names
or amounts."""
SEAL_CHECK_ABOUT: Final = """\
Computes the hashes again, and says which rows differ from the seal. The exit code is 8 if any differ, and otherwise
5 if a node could not be read."""

BOOKS_COMMANDS: Final = (
    Command(
        ("report", "balance-sheet"),
        "show assets, liabilities and equity at the end of a month",
        "bankctl.commands.books.reports:balance_sheet",
        (
            "report balance-sheet --month 2026-11 --chart chart.toml",
            "report balance-sheet --until 2027-01-01 --chart chart.toml -o csv",
        ),
        (),
        (
            CHART,
            *REPORT_PERIOD,
            ONE_CURRENCY,
            Flag("--compare", "also show the balances at the beginning of the period"),
            READ,
        ),
        about=CHART_ABOUT,
        timeout_s=None,
    ),
    Command(
        ("report", "income"),
        "show income and expenses of a month",
        "bankctl.commands.books.reports:income",
        (
            "report income --month 2026-11 --chart chart.toml --compare",
            "report income --since 2026-01-01 --until 2027-01-01 --chart chart.toml",
        ),
        (),
        (
            CHART,
            *REPORT_PERIOD,
            ONE_CURRENCY,
            Flag("--compare", "also show the period before, with as many months or days"),
            READ,
        ),
        about=SEE_CHART,
        timeout_s=None,
    ),
    Command(
        ("report", "journal"),
        "print the books day by day, for beancount",
        "bankctl.commands.books.reports:journal",
        (
            "report journal --month 2026-11 --chart chart.toml",
            "report journal --month 2026-11 --by time --chart chart.toml",
        ),
        (),
        (CHART, *REPORT_PERIOD, READ),
        about=JOURNAL_ABOUT,
        timeout_s=None,
        ignores=("--output", "--excel"),
    ),
    Command(
        ("report", "turnover"),
        "list the debits and credits of each account in a month",
        "bankctl.commands.books.turnover:turnover",
        (
            "report turnover --month 2026-11 --prefix shop:",
            "report turnover --since 2026-01-01 --until 2027-01-01 -o csv",
        ),
        (),
        (*REPORT_PERIOD, PREFIX, Flag("--sum", "instead of the accounts, show their totals for each currency"), READ),
        about=TURNOVER_ABOUT,
        timeout_s=None,
    ),
    Command(
        ("reconcile",),
        "compare an account with a bank's or payment provider's file",
        "bankctl.commands.books.reconcile.command:reconcile",
        (
            "reconcile payouts.csv --account ext:cards --month 2026-11",
            "reconcile bank.xlsx --account bank --month 2026-11 --signs opposite",
        ),
        (FILE,),
        (
            Flag("--account", "the account that the file is about (required)", "ACCOUNT"),
            *REPORT_PERIOD,
            Flag(
                "--signs",
                "same if a plus or a credit in the file is money to the account, else opposite (default: as most "
                "references show)",
                "SIGNS",
                one_of(SIGNS),
                offers=SIGNS,
            ),
            Flag(
                "--minus",
                "whether a negative figure in the debit or credit column is ordinary or a correction, as in "
                "debit=ordinary; may be repeated (default: as the file suggests)",
                "COLUMN=MEANING",
                one_of(MINUS),
                offers=MINUS,
                collect=lambda given: to_headings([*map(parse_heading, given)]),
            ),
            Flag(
                "--fee-column",
                "heading of a column with fees, whose sum is compared too; may be repeated",
                "HEADING",
                collect=tuple,
            ),
            Flag("--fee-reference", "the reference under which the ledger has the sum of these fees", "REFERENCE"),
            Flag("--only-open", "list only what is left to resolve; the totals still cover everything"),
            Flag(
                "--skip-other-currencies",
                "leave out the rows whose currency column differs from the account's currency",
            ),
            *FILE_FLAGS,
        ),
        about=RECONCILE_ABOUT,
        timeout_s=None,
    ),
    Command(
        ("seal", "create"),
        "write a file that proves later that the history is unchanged",
        "bankctl.commands.books.seal:create",
        ("seal create november.seal", "seal create november.seal --backup bank.snap"),
        (Argument("file", "FILE", "the seal to write; it must not exist", takes_file=True),),
        (BACKUP, Flag("--node", "node to read from (default: a follower, if there is one)", "NODE")),
        about=SEAL_CREATE_ABOUT,
        timeout_s=None,
    ),
    Command(
        ("seal", "check"),
        "check that the history covered by a seal is unchanged",
        "bankctl.commands.books.seal:check",
        ("seal check november.seal", "seal check november.seal --backup bank.snap"),
        (Argument("file", "FILE", "a seal", takes_file=True),),
        (BACKUP, Flag("--node", "check only this node (default: every node)", "NODE")),
        about=SEAL_CHECK_ABOUT,
        timeout_s=None,
    ),
)

STATEMENT_ABOUT: Final = """\
Begins with the opening balance and ends with the closing balance. Each line has the balance after it. A negative
amount is money that the account paid. Refusals and holds move no money, so they are not listed, but the captures of
a hold are. Times are shown in --timezone, with their offset. JSON keeps `time`, `since` and `until` in UTC, and adds
`local_time` and `timezone`.

With --by value-date, a transfer without a value date counts on the day on which it was recorded, in --timezone. A
later transfer may be dated back into any open period. So this statement names its log index, and --at-index prints
the same statement again. The statement of a closed period never changes, with one exception: if the default currency
gets a code later, the statement shows that code."""
STATEMENT: Final = Command(
    ("statement",),
    "list what changed the balance of an account in a month",
    "bankctl.commands.books.statement:statement",
    (
        "statement acct1 --month 2026-11 --by value-date",
        "statement acct1 --month 2026-11 --timezone Europe/Zurich -o csv",
    ),
    (ACCOUNT,),
    (
        MONTH,
        SINCE,
        UNTIL,
        attrs.evolve(
            TIMEZONE, summary="time zone of the period and of the times that are shown, such as Europe/Zurich"
        ),
        Flag(
            "--by",
            "time or value-date: what decides the period and the order of a transfer",
            "ORDER",
            one_of(ORDERS),
            default="time",
            offers=ORDERS,
        ),
        Flag("--at-index", "with --by value-date: only what was recorded up to this log index", "INDEX", parse_count),
        WIDE,
        READ,
    ),
    about=STATEMENT_ABOUT,
    timeout_s=None,
)

PERIOD: Final = Argument("day", "PERIOD", "a month such as 2026-11, or a last day such as 2026-11-15", parse_last_day)
PERIOD_ABOUT: Final = """\
Closes the period and all days before it. From then on their statements never change: a transfer with a value date on
one of these days is refused. This cannot be undone. The last day must have ended in every time zone, which it has at
12:00 UTC of the next day. Only an admin may close a period."""
CLOSE_PERIOD: Final = Command(
    ("period", "close"),
    "close a month, so that its statements never change",
    "bankctl.commands.books.closed_periods:close_period",
    ("period close 2026-11 --confirm", "period close 2026-12-15 --dry-run"),
    (PERIOD,),
    (TX_ID, *IRREVERSIBLE),
    about=PERIOD_ABOUT,
)

LIST_PERIODS: Final = Command(
    ("period", "list"),
    "list the closed periods",
    "bankctl.commands.books.closed_periods:list_periods",
    ("period list", "period list -o json"),
    (),
    (READ,),
)
