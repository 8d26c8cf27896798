"""Lay out a balance sheet or an income statement, with sections and subtotals as accountants expect them.

The first word of a class, such as "Income" in "Income:Fees", is its *section*. reading.py fetches a `Turnover`, which
has each class's balances and movements in a period.

In the ledger a balance is what an account received less what it paid, so assets and expenses are below 0. These reports
reverse the sign of both. This module reads nothing: it makes reports from a `Turnover`.

An account's *initial balance* is the money that it was opened with. An *opening balance* is the balance at the start of
a period. The texts of the warnings, however, say "opening balance" for an initial balance.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from datetime import timedelta
from typing import Final, Literal

import attrs

from bankd.base.text.times import local_time
from bankd.books.chart import ASSETS, EQUITY, EXPENSES, INCOME, LIABILITIES, Chart
from bankd.client import Turnover, TurnoverLine
from bankd.client.toolkit.answers import SEE_START, late_openings_warning, some_of
from bankd.client.toolkit.periods import Period, next_month
from bankd.core.days import FIRST_DAY
from bankd.types import Currency
from bankd.values.json_result import Json, json_result

EARNINGS: Final = "Equity:Earnings"  # all income so far, less all expenses
OUTSIDE: Final = "Equity:Outside"  # what a tenant's accounts have exchanged with accounts that it cannot see
UNMAPPED: Final = "Unmapped"  # the accounts that match no pattern
BOTH_SIDES: Final = "Liabilities and equity"
NET_INCOME: Final = "Net income"

Amounts = Mapping[str, int]  # by class, with the signs of the ledger


@json_result
@attrs.frozen
class ReportLine:
    """One printed line of a report. Amounts are in minor units. `previous` is the amount in the previous period.

    | `kind` | what the line shows |
    |---|---|
    | "heading" | the title of a class that has subclasses, without amounts |
    | "class" | the sum of the accounts in the class `name`. To list them, pass `name` as `group` to `turnover` |
    | "computed" | a figure without accounts of its own: the earnings, or what a tenant cannot see |
    | "total" | the subtotal of a heading, or the result of the report |
    """

    kind: Literal["heading", "class", "computed", "total"]
    name: str  # the whole path of the class, such as "Income:Fees"
    title: str  # as it is printed, such as "Fees" or "Total Income"
    depth: int  # how far it is indented
    amount: int | None = None
    previous: int | None = None

    def to_dict(self) -> Json:
        """Return the fields ready for JSON."""
        fields: Json = {"kind": self.kind, "name": self.name, "title": self.title, "depth": self.depth}
        if self.amount is not None:
            fields["amount"] = str(self.amount)
        if self.previous is not None:
            fields["previous"] = str(self.previous)
        return fields


@json_result
@attrs.frozen
class Report:
    """A balance sheet or an income statement in one currency. `lines` are in the order in which they are printed.

    `headings` are the titles of the columns, each a day or a period. The first belongs to `amount`, and with `compare`
    a second belongs to `previous`. `turnover` holds the figures behind the report, with their period, time zone and log
    index. `unmatched_accounts` names up to 10 of the accounts in the line "Unmapped".

    Two fields warn that an initial balance, the money that an account was opened with, may distort the report:

    - `late_openings` names accounts whose initial balance the figures lack. Suppose that an account was opened in
      March, and one of its payments was dated back to January. A report for February counts that payment, but not the
      initial balance, which counts only from March.
    - `negative_assets`, in a balance sheet, names asset accounts that got an initial balance and end above 0 in the
      ledger, at most one for each class. The report reverses the sign of assets, so these accounts count as negative.
    """

    title: str
    currency: Currency
    headings: tuple[str, ...]
    lines: tuple[ReportLine, ...]
    turnover: Turnover = attrs.field(repr=False)
    late_openings: tuple[str, ...] = attrs.field(default=(), eq=False)
    negative_assets: tuple[str, ...] = attrs.field(default=(), eq=False)
    unmatched_accounts: tuple[str, ...] = attrs.field(default=(), eq=False)

    def total(self, name: str, *, previous: bool = False) -> int:
        """Return the amount of a class with all classes below it, in minor units.

        `name` may also be "Unmapped", "Liabilities and equity" in a balance sheet, and "Net income" in an income
        statement.

        Raises:
          KeyError: the report has no such class.
          ValueError: `previous` is true, and the report was made without `compare`.
        """
        # A class with subclasses has several lines of its name. Only the last, its total, includes the subclasses.
        last_lines = {line.name: line for line in self.lines}
        if name not in last_lines and name != UNMAPPED:
            raise KeyError(f"the {self.title.lower()} has no class {name!r}")
        if previous and len(self.headings) == 1:
            raise ValueError("the report has no period before: make it with compare=True")
        if name not in last_lines:
            return 0  # The report has no line "Unmapped", because every account has a class.
        line = last_lines[name]
        amount = line.previous if previous else line.amount
        return amount or 0

    def to_dict(self) -> Json:
        """Return the fields ready for JSON."""
        turnover = self.turnover.to_dict()
        suspects = {name: getattr(self, name) for name in ("unmatched_accounts", "late_openings", "negative_assets")}
        shared = ("since", "until", "timezone", "by", "index", "provisional", "closed")
        return {
            "title": self.title,
            **{name: turnover[name] for name in shared if name in turnover},
            **{name: list(accounts) for name, accounts in suspects.items() if accounts},
            "currency": self.currency.code,
            "exponent": self.currency.exponent,
            "headings": list(self.headings),
            "lines": [line.to_dict() for line in self.lines],
        }


def unmapped_warning(figures: Report | Turnover) -> str:
    """Return a warning about the accounts that match no pattern of the chart, or "" if there are none.

    A report covers only the accounts in its currency, and a turnover those in all currencies.
    """
    if isinstance(figures, Report):
        count = sum(line.accounts for line in figures.turnover.unmatched if line.currency == figures.currency.code)
    else:
        count = sum(line.accounts for line in figures.unmatched)
    if count == 0:
        return ""
    named = figures.unmatched_accounts[:3]
    accounts = ", ".join(named) or f"{count:,} account{'' if count == 1 else 's'}"
    if 0 < len(named) < count:
        accounts += f" and {count - len(named):,} more"
    return f"the chart has no class for {accounts} (add patterns for what is in the line {UNMAPPED})"


def opening_warnings(report: Report) -> list[str]:
    """Return a warning for each way in which initial balances distort a report."""
    messages = [late_openings_warning(report.late_openings)] if report.late_openings else []
    if report.negative_assets:
        # `why` uses the ledger's sign, in which an asset is below 0. "Negative" in the message uses the report's sign.
        why = "it raises the account's balance, but an asset needs a balance below 0"
        assets = some_of(report.negative_assets)
        messages.append(f"an opening balance may have made the asset {assets} negative: {why} ({SEE_START})")
    return messages


def make_balance_sheet(chart: Chart, turnover: Turnover, currency: Currency, *, compare: bool) -> Report:
    """Return the balance sheet at the end of the period. `compare` adds a column for the beginning of the period."""
    period = _period_of(turnover)
    columns = [_with_earnings(closing_balances(turnover, currency))]
    headings = [_end_in_words(period, period.until_ns)]
    if compare:
        columns.append(_with_earnings(opening_balances(turnover, currency)))
        headings.append(_end_in_words(period, period.since_ns))
    tree = Tree(chart, columns)
    lines = (
        *tree.section(ASSETS),
        *tree.section(LIABILITIES),
        *tree.section(EQUITY),
        *tree.unmapped(),
        # Without the unmapped accounts, this total would not equal the assets.
        tree.result(BOTH_SIDES, f"Total {BOTH_SIDES.lower()}", (LIABILITIES, EQUITY, UNMAPPED)),
    )
    assets = [line for line in turnover.groups if line.currency == currency.code and _section(line.name) == ASSETS]
    # `funded_account` names an account of the class that got an initial balance and ends above 0 in the ledger, or is
    # "". With the sign reversed for the report, that account is a negative asset.
    negative = tuple([line.funded_account for line in assets if line.funded_account])
    return Report(
        "Balance sheet", currency, tuple(headings), lines, turnover, _late_openings(turnover, currency), negative
    )


def make_income_statement(chart: Chart, turnover: Turnover, before: Turnover | None, currency: Currency) -> Report:
    """Return the income statement. The net income excludes unmapped accounts, because their section is unknown."""
    turnovers = [turnover] if before is None else [turnover, before]
    columns = [by_class(one, currency, lambda line: line.change) for one in turnovers]
    headings = [_period_in_words(_period_of(one)) for one in turnovers]
    tree = Tree(chart, columns)
    lines = (
        *tree.section(INCOME),
        *tree.section(EXPENSES),
        tree.result(NET_INCOME, NET_INCOME, (INCOME, EXPENSES)),
        *tree.unmapped(),
    )
    return Report("Income statement", currency, tuple(headings), lines, turnover, _late_openings(turnover, currency))


def _late_openings(turnover: Turnover, currency: Currency) -> tuple[str, ...]:
    """Return the accounts whose backdated payments the figures include, but whose initial balance they lack."""
    return turnover.late_openings if currency.is_default else ()  # Only the default currency has initial balances.


def _section(name: str) -> str:
    return name.partition(":")[0]


def _period_of(turnover: Turnover) -> Period:
    return Period(turnover.since_ns, turnover.until_ns, turnover.timezone)


def _end_in_words(period: Period, end_ns: int | None) -> str:
    """Format the end of a period for a column heading.

    Accountants name the last day of a period, and not the first day of the next.
    """
    if end_ns is None:
        return "now"
    if not period.begins_day(end_ns):
        return _time_in_words(period, end_ns)
    return str(period.day_of(end_ns) - timedelta(days=1))


def _period_in_words(period: Period) -> str:
    """Format a period for a column heading: "2026-11" for a calendar month, and otherwise "START to END"."""
    end = _end_in_words(period, period.until_ns)
    if period.since_ns == 0:
        return f"{FIRST_DAY} to {end}"
    if not period.begins_day(period.since_ns):
        return f"{_time_in_words(period, period.since_ns)} to {end}"
    first = period.first_day
    is_one_month = first.day == 1 and period.last_day == next_month(first) - timedelta(days=1)
    if is_one_month and period.end_within_day() is None:
        return f"{first:%Y-%m}"
    return f"{first} to {end}"


def _time_in_words(period: Period, time_ns: int) -> str:
    return local_time(time_ns, period.zone).isoformat(" ", "minutes")


def opening_balances(turnover: Turnover, currency: Currency) -> Amounts:
    """Return the balance of each class at the start of the period."""
    return by_class(turnover, currency, lambda line: line.opening_balance)


def closing_balances(turnover: Turnover, currency: Currency) -> Amounts:
    return by_class(turnover, currency, lambda line: line.closing_balance)


def by_class(turnover: Turnover, currency: Currency, figure: Callable[[TurnoverLine], int]) -> Amounts:
    """Return one figure of each class that has accounts in this currency. The result adds up to 0."""
    amounts = Counter[str]()
    for line in (*turnover.groups, *turnover.unmatched):
        if line.currency == currency.code:
            amounts[line.name or UNMAPPED] += figure(line)
    # A tenant sees only one side of a payment to or from an account that it cannot read. Without the other side, its
    # books would not balance.
    seen = amounts.total()
    if seen != 0:
        amounts[OUTSIDE] -= seen
    return amounts


def income_and_expenses(amounts: Amounts) -> Amounts:
    """Return only the classes of these two sections. Their sum is the earnings."""
    return {name: amount for name, amount in amounts.items() if _section(name) in (INCOME, EXPENSES)}


def _with_earnings(balances: Amounts) -> Amounts:
    """Add the earnings to equity. A balance sheet shows no income or expenses, so it would not balance otherwise."""
    earned = sum(income_and_expenses(balances).values())
    booked = balances.get(EARNINGS, 0)  # A chart may have accounts of its own in this class.
    return {**balances, EARNINGS: booked + earned}


class Tree:
    """Arranges the classes as lines with subtotals.

    `columns` has the amounts of the period, and of the previous period.

    Each class of the chart gets a line, also with the amount 0, so that the reports of all periods look alike. The
    class that `Chart.groups` adds for the system account `@opening` gets a line only if it has an amount.
    """

    def __init__(self, chart: Chart, columns: Sequence[Amounts]) -> None:
        self._groups = chart.groups
        self._columns = columns
        self._names: set[str] = set()  # the classes that get a line for their own amounts
        self._children: dict[str, dict[str, None]] = {}  # each class's subclasses, as a set in the chart's order
        self._subtotals = [Counter[str]() for _ in columns]
        for name in chart.classes:
            self._add(name)
        for column in columns:
            for name, amount in column.items():
                if amount != 0 or name == EARNINGS:
                    self._add(name)

    def section(self, name: str) -> Iterator[ReportLine]:
        sign = -1 if name in (ASSETS, EXPENSES) else 1
        return self._lines(name, depth=0, sign=sign)

    def unmapped(self) -> Iterator[ReportLine]:
        if any(UNMAPPED in column for column in self._columns):
            yield ReportLine("class", UNMAPPED, UNMAPPED, 0, *self._own_amounts(UNMAPPED, sign=1))

    def result(self, name: str, title: str, sections: Sequence[str]) -> ReportLine:
        """Return the line that adds up these sections, with the signs of the ledger."""
        amounts = [sum(subtotals[section] for section in sections) for subtotals in self._subtotals]
        return ReportLine("total", name, title, 0, *amounts)

    def _add(self, name: str) -> None:
        """Add the amounts of a class to its own subtotal, and to that of each class above it."""
        if name in self._names:
            return  # A class that is in the chart and in a column, or in both columns, must not count twice.
        self._names.add(name)
        path = name
        while path:
            for subtotals, column in zip(self._subtotals, self._columns, strict=True):
                subtotals[path] += column.get(name, 0)
            parent = path.rpartition(":")[0]
            siblings = self._children.setdefault(parent, {})
            siblings[path] = None
            path = parent

    def _lines(self, name: str, depth: int, sign: int) -> Iterator[ReportLine]:
        title = name.rpartition(":")[2]
        children = self._children.get(name, {})
        kind: Literal["class", "computed"] = "class" if name in self._groups else "computed"
        is_section = depth == 0
        if not children and not is_section:
            yield ReportLine(kind, name, title, depth, *self._own_amounts(name, sign))
            return
        yield ReportLine("heading", name, title, depth)
        for child in children:
            yield from self._lines(child, depth + 1, sign)
        if name in self._names:  # It has accounts of its own. Without their line, the lines would not add up.
            yield ReportLine(kind, name, f"{title}, other", depth + 1, *self._own_amounts(name, sign))
        yield ReportLine("total", name, f"Total {title}", depth, *self._total_amounts(name, sign))

    def _own_amounts(self, name: str, sign: int) -> list[int]:
        """Return the amount of a class without its subclasses, for each column."""
        return [sign * column.get(name, 0) for column in self._columns]

    def _total_amounts(self, name: str, sign: int) -> list[int]:
        """Return the amount of a class with its subclasses, for each column."""
        return [sign * subtotals[name] for subtotals in self._subtotals]
