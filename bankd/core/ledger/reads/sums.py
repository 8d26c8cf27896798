"""Add up balances for each currency, at one log index (K36).

A million accounts take too long for one turn of a node. So a sum copies the columns that can change, and then goes
through the copy in steps, between which the ledger applies further entries.

Limits: for a million accounts the copy takes 8 MB. So only one sum is computed at a time.
"""

from collections import Counter
from typing import Final

import attrs

from bankd.core.labels import has_labels
from bankd.core.ledger.queries import BalanceSum, SumBalances, SumsFound
from bankd.core.ledger.state.accounts import OPENING_NUMBER, Accounts
from bankd.types import LogIndex

STEP_ACCOUNTS: Final = 8_192  # 2 to 5 ms
FINISHED_MAX: Final = 1_024  # sums that were not fetched yet; the call of an older one has probably given up


class Summation:
    """One sum, of the accounts as they are when it is made."""

    def __init__(self, accounts: Accounts, query: SumBalances, index: LogIndex) -> None:
        self.query = query
        self._index = index
        self._ids, self._currency_numbers = accounts.ids, accounts.settings.currencies  # these only grow
        self._currencies = accounts.currencies.by_number
        self._balances = accounts.balances.copy()
        self._labels = accounts.settings.copy().labels if query.labels else []
        self._next = OPENING_NUMBER if query.system else OPENING_NUMBER + 1
        self._sums = [0] * len(self._currencies)
        self._counts = Counter[int]()

    def step(self) -> SumsFound | None:
        """Add some of the balances. Return the sums if none is left."""
        begin, end = self._next, min(self._next + STEP_ACCOUNTS, len(self._balances))
        sums, balances, currencies = self._sums, self._balances, self._currency_numbers
        numbers = self._matching(begin, end)
        for number in numbers:
            sums[currencies[number]] += balances[number]
        self._counts.update(map(currencies.__getitem__, numbers))
        self._next = end
        if end < len(balances):
            return None
        found = [
            BalanceSum(self._currencies[number], sums[number], count) for number, count in sorted(self._counts.items())
        ]
        return SumsFound(tuple(found), self._index)

    def _matching(self, begin: int, end: int) -> range | list[int]:
        numbers: range | list[int] = range(begin, end)
        ids, labels, prefix, wanted = self._ids, self._labels, self.query.prefix, self.query.labels
        if prefix:
            numbers = [number for number in numbers if ids[number].startswith(prefix)]
        if wanted:
            fitting = {own for own in set(labels[begin:end]) if has_labels(own, wanted)}
            numbers = [number for number in numbers if labels[number] in fitting]
        return numbers


@attrs.define(eq=False)
class Sums:
    """Computes the sums that clients ask for, one after the other. A step for any of them helps the one in progress."""

    _accounts: Accounts
    _running: Summation | None = attrs.field(init=False, default=None)
    _finished: dict[SumBalances, SumsFound] = attrs.field(init=False, factory=dict)

    def prepare(self, query: SumBalances, index: LogIndex) -> bool:
        """Do one step towards the answer to this query. Return whether it is there. `index` is the applied one."""
        if query not in self._finished:
            running = self._running = self._running or Summation(self._accounts, query, index)
            if (found := running.step()) is not None:
                if len(self._finished) >= FINISHED_MAX:
                    del self._finished[next(iter(self._finished))]
                self._finished[running.query], self._running = found, None
        return query in self._finished

    def take(self, query: SumBalances, index: LogIndex) -> SumsFound:
        while not self.prepare(query, index):
            pass
        return self._finished.pop(query)
