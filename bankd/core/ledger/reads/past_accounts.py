"""List the accounts as they were at a past log index, so that all pages of a list are of one moment.

A list asks for its first page as of now, and for the others as of the index of that page. Any node that has applied
this index gives the same answer, and keeps nothing for the list.

Mostly few transfers were recorded since, and they are undone. For more of them the balances come from the index by
account, which takes seconds to make. If some of them have left the memory, the driver reads from history files what
the accounts held before them (`BalancesWanted`).
"""

from collections import defaultdict
from collections.abc import Sequence
from typing import Final

import attrs

from bankd.core.ledger.filed import BalancesWanted, PageRead
from bankd.core.ledger.queries import AccountsPage, ListAccounts
from bankd.core.ledger.state.account_index import AccountIndex
from bankd.core.ledger.state.accounts import OPENING_NUMBER, Accounts
from bankd.core.ledger.state.transfers import Transfers
from bankd.types import LogIndex

UNDONE_ROWS_MAX: Final = 20_000  # for one page, which then takes a few milliseconds more


@attrs.define(eq=False)
class PastAccounts:
    """Answers the queries that have an `at_index`."""

    _accounts: Accounts
    _transfers: Transfers
    _index: AccountIndex

    def prepare(self, query: ListAccounts) -> bool:
        """Do a part of the work that must be done before `page`. Return whether nothing is left of it."""
        if not self._accounts.prepare_page():
            return False
        row = max(self._first_row_behind(query), self._transfers.first_row)
        return self._is_recent(row) or self._index.catch_up_to(row, self._find(query)[0])

    def page(self, query: ListAccounts) -> AccountsPage | BalancesWanted:
        """Answer a query. If it needs history files, `filed_accounts` makes the answer of what the driver has read."""
        numbers, next_after = self._find(query)
        row, first_row = self._first_row_behind(query), self._transfers.first_row
        balances = self._balances_before(max(row, first_row), numbers)
        if OPENING_NUMBER in balances:
            paid_since = sum(self._accounts.initial_balances(self._count(query)))
            balances[OPENING_NUMBER] = self._accounts.balances[OPENING_NUMBER] + paid_since
        records = tuple([self._accounts.record(number, balances[number]) for number in numbers])
        page = AccountsPage(records, bool(next_after), next_after)
        return page if row >= first_row else BalancesWanted(page, tuple(numbers), query.at_index, first_row)

    def _find(self, query: ListAccounts) -> tuple[Sequence[int], str]:
        return self._accounts.find_page(query, count=self._count(query))

    def _count(self, query: ListAccounts) -> int:
        """Return how many accounts there were, `@opening` included."""
        return self._accounts.first_opened_at(query.at_index + 1)

    def _first_row_behind(self, query: ListAccounts) -> int:
        """Return the row of the first transfer since. If that is in a history file, it may be a later one in a file."""
        row = self._transfers.runs.first_row_behind(LogIndex(query.at_index))
        return len(self._transfers) if row is None else row

    def _is_recent(self, row: int) -> bool:
        return len(self._transfers) - row <= UNDONE_ROWS_MAX

    def _balances_before(self, row: int, numbers: Sequence[int]) -> dict[int, int]:
        """Return what these accounts held before a row that is not in a history file."""
        if self._is_recent(row):
            undone = defaultdict[int, int](int)
            self._transfers.undo(undone, row)
            return {number: self._accounts.balances[number] + undone[number] for number in numbers}
        while not self._index.catch_up_to(row, numbers):
            pass
        return {number: self._index.balance_before(number, row) for number in numbers}


def filed_accounts(wanted: BalancesWanted, read: PageRead) -> AccountsPage:
    """Return the page with the balances that the driver has read from history files."""
    pairs = zip(wanted.page.records, read.balances, strict=True)
    records = tuple([attrs.evolve(record, balance=balance) for record, balance in pairs])
    return attrs.evolve(wanted.page, records=records)
