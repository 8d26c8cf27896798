"""List the accounts as they were at a past moment: for a trial balance, and so that all pages of a list are of one.

A list asks for its first page as of now or of a time, and for the others as of the index of that page. Any node that
has applied this index gives the same answer. `past_balances` finds the balances.

What was held is known only if few rows were recorded since, which are then undone (K41).
"""

from collections import Counter

import attrs

from bankd.core.ledger.commands import AccountRecord
from bankd.core.ledger.filed import BalancesWanted
from bankd.core.ledger.queries import AccountsPage, ListAccounts, Moment
from bankd.core.ledger.reads.past_balances import Past, PastBalances
from bankd.core.ledger.state.accounts import Accounts
from bankd.core.ledger.state.holds import Holds
from bankd.core.ledger.state.transfers import Transfers
from bankd.types import LegKind, LogIndex, TimeNs


@attrs.define(eq=False)
class PastAccounts:
    """Answers the queries that have an `at_index` or an `at_ns`."""

    _accounts: Accounts
    _transfers: Transfers
    _balances: PastBalances
    _holds: Holds

    def prepare(self, query: ListAccounts, applied_index: LogIndex) -> bool:
        """Do a part of the work that must be done before `page`. Return whether nothing is left of it."""
        return self._accounts.prepare_page() and self._step(query, applied_index) is not None

    def page(self, query: ListAccounts, applied_index: LogIndex, time_ns: TimeNs) -> AccountsPage | BalancesWanted:
        """Answer a query from the state after the entry with this index. `time_ns` is the present time."""
        while (past := self._step(query, applied_index)) is None:
            pass
        if isinstance(past, BalancesWanted):
            return past
        numbers, next_after = self._accounts.find_page(query, count=past.count)
        balances = dict(zip(numbers, self._balances.balances_of(past, numbers), strict=True))
        if query.at_ns:
            bare = tuple([self._accounts.without_settings(number, balances[number]) for number in numbers])
            return AccountsPage(bare, bool(next_after), next_after, index=past.index, provisional=query.at_ns > time_ns)
        records = {number: self._accounts.record(number, balances[number], time_ns) for number in numbers}
        knows_holds = not self._holds.placed or past.walked is None
        if knows_holds and self._holds.placed:
            self._undo_holds(records, past.row)
        return AccountsPage(tuple(records.values()), bool(next_after), next_after, 0 if knows_holds else applied_index)

    def _step(self, query: ListAccounts, applied_index: LogIndex) -> Past | BalancesWanted | None:
        return self._balances.step(Moment(query.at_index, query.at_ns), applied_index)

    def _undo_holds(self, records: dict[int, AccountRecord], begin: int) -> None:
        """Give these accounts what was held and incoming before a recent row."""
        transfers, end = self._transfers, len(self._transfers)
        pairs = list(transfers.accounts_of(begin, end))
        held, incoming = Counter[int](), Counter[int]()
        for place, left in transfers.block("held", begin, end).items():
            row, (source, target) = begin + place, pairs[place]
            if source in records or target in records:
                is_new = transfers.value(row, "kind") == LegKind.HOLD
                growth = left if is_new else transfers.change((row,), source) - (transfers.value(row, "released") or 0)
                held[source] += growth
                incoming[target] += growth
        for number in records.keys() & {*held, *incoming}:
            now = records[number]
            records[number] = attrs.evolve(now, held=now.held - held[number], incoming=now.incoming - incoming[number])
