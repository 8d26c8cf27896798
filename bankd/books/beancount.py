"""Write a journal in the format of beancount, the plain-text accounting tool. `bankd.books.journal` returns it.

Each class of the chart of accounts, such as "Income:Fees", becomes one beancount account. The input is one `Turnover`
for each of several consecutive periods, with the balances and the daily changes of each class.

Beancount counts a debit as positive and our ledger counts it as negative, so every sign is reversed. The journal has
one entry for each day and currency. Its balance assertions come from the ledger's own balances, and not from these
entries, so `bean-check` tests the entries.

The income statement of Fava, beancount's web interface, adds up the whole file. So income and expenses begin at 0, and
what was earned before the period is brought forward as equity.
"""

import re
import unicodedata
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from datetime import date, timedelta
from itertools import count
from typing import Final

from bankd.base.text.units import format_money
from bankd.books.chart import EQUITY, SECTIONS, Chart
from bankd.books.reports import (
    EARNINGS,
    OUTSIDE,
    UNMAPPED,
    Amounts,
    by_class,
    closing_balances,
    income_and_expenses,
    opening_balances,
)
from bankd.client import Turnover
from bankd.types import Currency

# Replacements for the currency codes that beancount rejects: the empty code, and three that are literals in its syntax.
# Our currency codes have no hyphen, so a replacement cannot collide with a real code.
COMMODITIES: Final = {"": "NO-CODE", "TRUE": "TRUE-X", "FALSE": "FALSE-X", "NULL": "NULL-X"}


def journal_text(chart: Chart, turnovers: Sequence[Turnover]) -> str:
    """Return the journal of consecutive periods of whole days, which were read with `daily` at one log index."""
    return "".join(f"{line}\n" for line in Journal(chart, turnovers).lines())


class Journal:
    """Renders one journal. Call `lines` to get its text."""

    def __init__(self, chart: Chart, turnovers: Sequence[Turnover]) -> None:
        self._turnovers = turnovers
        self._accounts = account_names([*chart.groups, OUTSIDE, EARNINGS])
        self._width = max(map(len, self._accounts.values()))
        totals = [line for turnover in turnovers for line in turnover.totals]
        self._currencies = list(dict.fromkeys(Currency(line.currency, line.exponent) for line in totals))
        self._used: dict[str, None] = {}  # an ordered set of the classes that have an entry or an assertion
        self._posted: set[Currency] = set()  # the currencies that have an entry

    def lines(self) -> Iterator[str]:
        first, last = self._turnovers[0], self._turnovers[-1]
        first_day, _ = _span(first)
        _, day_after = _span(last)
        last_day = day_after - timedelta(days=1)
        day_before = first_day - timedelta(days=1)
        # Render the body first. That fills `_used` and `_posted`, which the header needs.
        body = list(self._body(day_before))
        yield f'option "title" "{first_day} to {last_day}"'
        # Beancount wants only the main currency here. The bank's default currency is the first, if it has an entry.
        if main := next((currency for currency in self._currencies if currency in self._posted), None):
            yield f'option "operating_currency" "{_commodity(main)}"'
        yield f"; By {last.by.replace('-', ' ')} in {last.timezone}, at log index {last.index}."
        yield ""
        for name in self._used:
            yield f"{day_before} open {self._accounts[name]}"
            yield f"  class: {_string(name)}"
        yield from body

    def _body(self, day_before: date) -> Iterator[str]:
        for currency in self._currencies:
            balances = self._carry_earnings(opening_balances(self._turnovers[0], currency), currency)
            yield from self._entry(day_before, "Balances brought forward", balances, currency)
        for turnover in self._turnovers:
            for day in sorted({day for line in (*turnover.groups, *turnover.unmatched) for day in line.days}):
                for currency in self._currencies:
                    yield from self._entry(day, "Net change of the day", _changes(turnover, day, currency), currency)
            yield from self._assertions(turnover)

    def _carry_earnings(self, balances: Amounts, currency: Currency) -> Amounts:
        """Return these balances with the income and the expenses from before the journal moved to equity."""
        carried = Counter(balances)
        before = opening_balances(self._turnovers[0], currency)
        for name, amount in income_and_expenses(before).items():
            if amount != 0:
                carried[name] -= amount
                carried[EARNINGS] += amount
        return carried

    def _entry(self, day: date, narration: str, amounts: Amounts, currency: Currency) -> Iterator[str]:
        if any(amounts.values()):
            self._posted.add(currency)
            yield ""
            yield f'{day} * "{narration}"'
            for name, amount in amounts.items():
                if amount:
                    yield f"  {self._posting(name, amount, currency)} {_commodity(currency)}"

    def _assertions(self, turnover: Turnover) -> Iterator[str]:
        """Return the balance assertions. Beancount checks an assertion at the beginning of its day.

        `~ 0` sets the tolerance to zero. By default, beancount would accept a difference of one minor unit.
        """
        yield ""
        for currency in self._currencies:
            balances = self._carry_earnings(closing_balances(turnover, currency), currency)
            for name, balance in balances.items():
                posting = self._posting(name, balance, currency)
                yield f"{_span(turnover)[1]} balance {posting} ~ 0 {_commodity(currency)}"

    def _posting(self, name: str, amount: int, currency: Currency) -> str:
        self._used[name] = None
        return f"{self._accounts[name]:{self._width}} {format_money(-amount, currency.exponent):>16}"


def account_names(classes: Iterable[str]) -> dict[str, str]:
    """Return a name that beancount accepts for each class, and for UNMAPPED. No two names are equal.

    An assertion includes the subaccounts of its account. So a class with subclasses books into a subaccount `Other`.
    """
    paths = {name: tuple(name.split(":")) for name in classes}
    parents = {path[:length] for path in paths.values() for length in range(1, len(path))}
    # The colon keeps ":Other" and ":Unmapped" apart from real classes with these names. `_component` drops it later.
    paths |= {name: (*path, ":Other") for name, path in paths.items() if path in parents or len(path) == 1}
    paths[UNMAPPED] = (EQUITY, ":Unmapped")
    accounts: dict[tuple[str, ...], str] = {(section,): section for section in SECTIONS}
    taken: set[str] = set()

    def account_of(path: tuple[str, ...]) -> str:
        """Return the account name of a path. A name that is already taken gets the suffix -2, -3 and so on."""
        if path not in accounts:
            wanted = f"{account_of(path[:-1])}:{_component(path[-1])}"
            numbered = (f"{wanted}-{number}" if number > 1 else wanted for number in count(1))
            accounts[path] = next(account for account in numbered if account not in taken)
            taken.add(accounts[path])
        return accounts[path]

    return {name: account_of(path) for name, path in paths.items()}


def _component(word: str) -> str:
    """Turn a word into a valid component of a beancount account name.

    A component has letters, digits and hyphens, and begins with a capital letter or a digit.
    """
    kept = "".join(char if char.isalpha() or char.isdecimal() else " " for char in unicodedata.normalize("NFC", word))
    joined = "-".join(kept.split())
    first = joined[:1].upper()
    if len(first) == 1 and unicodedata.category(first) in ("Lu", "Nd"):  # an uppercase letter or a digit
        return first + joined[1:]
    return f"X-{joined}".rstrip("-")


def _changes(turnover: Turnover, day: date, currency: Currency) -> Amounts:
    return by_class(turnover, currency, lambda line: line.days.get(day, 0))


def _span(turnover: Turnover) -> tuple[date, date]:
    """Return the first day of a period, and that of the next."""
    assert turnover.until is not None, "a journal has an end"
    first_day = date(1970, 1, 1) if turnover.since is None else turnover.since.date()
    return first_day, turnover.until.date()


def _commodity(currency: Currency) -> str:
    return COMMODITIES.get(currency.code, currency.code)


def _string(text: str) -> str:
    """Return `text` as a quoted string, with a backslash before each quote and backslash."""
    return '"' + re.sub(r'["\\]', r"\\\g<0>", text) + '"'
