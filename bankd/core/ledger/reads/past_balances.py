"""Compute the balances of all accounts at a past time or log index, and list the accounts as they were then (K48).

Usually few rows were recorded since that moment, and they are simply undone. Otherwise a *walk* starts at a row where
all balances are known, and replays or undoes rows until it reaches the moment. The balances are known before the bank's
first row, and before the first row in memory, and the walk begins at the nearer one. So it reads at most half of the
history, and for a recent month only the rows since. It goes in steps: some rows in memory, or one history file, which
the driver reads (`BalancesWanted`). Other reads are answered in between.

The most recently used walks are cached, so all pages of a list and its sums share one walk. A call that is retried
after a timeout continues the same walk.

Limits: the cache has MOMENTS_MAX walks, each with 8 bytes per account. If all of them are unfinished, a query for
another moment first helps to finish one.
"""

from array import array
from collections import Counter, defaultdict
from collections.abc import Sequence
from typing import Final

import attrs

from bankd.core.ledger.commands import AccountRecord
from bankd.core.ledger.queries import AccountsPage, ListAccounts, Moment
from bankd.core.ledger.spilled import BalancesRead, BalancesWanted
from bankd.core.ledger.state.accounts import OPENING_NUMBER, Accounts
from bankd.core.ledger.state.holds import Holds
from bankd.core.ledger.state.transfers import Transfers
from bankd.types import LegKind, LogIndex, TimeNs

UNDONE_ROWS_MAX: Final = 20_000  # for one page, which then takes a few milliseconds more
STEP_ROWS: Final = 65_536  # of a walk in memory: a few milliseconds
MOMENTS_MAX: Final = 8


@attrs.frozen(eq=False)
class Past:
    """The bank at a moment. It is valid until the ledger applies the next entry."""

    index: LogIndex  # the last entry that counts
    row: int  # the first row that does not count
    count: int  # how many accounts there were, `@opening` included
    # The balances by account number, valid for all but `@opening`. None if the moment is so recent that the later rows
    # are undone on demand.
    walked: "array[int] | None"


@attrs.define(eq=False)
class _Walk:
    moment: Moment
    balances: "array[int]"  # before `row`
    row: int
    goal: int | None  # the first row that does not count; None: it is in a history file that was not read yet
    index: LogIndex  # the last entry that counts, once `goal` is known
    wanted: BalancesWanted | None = None  # the driver reads `balances` meanwhile, so they must not change

    @property
    def is_done(self) -> bool:
        return self.row == self.goal

    def leads_to(self, moment: Moment) -> bool:
        """Whether this walk computes `moment`. Later pages of a list identify it by the first page's log index."""
        is_same_index = self.goal is not None and moment.index == self.index
        return moment == self.moment or (is_same_index and moment.time_ns in (0, self.moment.time_ns))


@attrs.define(eq=False)
class PastBalances:
    _accounts: Accounts
    _transfers: Transfers
    _walks: list[_Walk] = attrs.field(init=False, factory=list)  # least recently used first

    def step(self, moment: Moment, applied_index: LogIndex) -> Past | BalancesWanted | None:
        """Do one step towards a moment. Return None if more are needed, or what the driver must read for the next."""
        transfers = self._transfers
        row = self._first_row_after(moment)
        if row >= transfers.first_row and len(transfers) - row <= UNDONE_ROWS_MAX:
            last = applied_index if row == len(transfers) else transfers.runs.moment(row)[0] - 1
            return self._past(self._last_index(moment, last), row, None)
        walk = next((walk for walk in self._walks if walk.leads_to(moment)), None) or self._begin(moment, row)
        if walk is None:
            return self._advance(self._walks[0])
        self._walks.remove(walk)
        self._walks.append(walk)
        return self._past(walk.index, walk.row, walk.balances) if walk.is_done else self._advance(walk)

    def supply(self, read: BalancesRead) -> None:
        """Advance the walk that asked for this read. Ignore a stale read, for which no walk is waiting."""
        for walk in self._walks:
            if walk.wanted is read.wanted:
                walk.balances, walk.row, walk.goal, walk.wanted = read.balances, read.row, read.goal, None
                walk.index = self._last_index(walk.moment, read.goal_index - 1)
                if walk.row - read.goal > read.goal:  # the beginning of the history is nearer
                    walk.balances, walk.row = self._accounts.initial_balances(0), 0

    def balances_of(self, past: Past, numbers: Sequence[int]) -> list[int]:
        """Return the past balances of the accounts with these numbers."""
        if past.walked is None:
            now, undone = self._accounts.balances, self._undone(past.row)
            found = [now[number] + undone.get(number, 0) for number in numbers]
        else:
            found = [past.walked[number] for number in numbers]
        if OPENING_NUMBER in numbers:
            found[numbers.index(OPENING_NUMBER)] = self._opening_balance(past)
        return found

    def all_balances(self, past: Past) -> Sequence[int]:
        """Return a copy of the balances of all accounts that existed at that moment, by number."""
        balances = (self._accounts.balances if past.walked is None else past.walked)[: past.count]
        for number, gain in self._undone(past.row).items() if past.walked is None else ():
            if number < past.count:
                balances[number] += gain
        balances[OPENING_NUMBER] = self._opening_balance(past)
        return balances

    def _undone(self, row: int) -> dict[int, int]:
        undone = defaultdict[int, int](int)
        self._transfers.undo(undone, row)
        return undone

    def _opening_balance(self, past: Past) -> int:
        return self._accounts.balances[OPENING_NUMBER] + sum(self._accounts.initial_balances(past.count))

    def _past(self, index: LogIndex, row: int, walked: "array[int] | None") -> Past:
        return Past(index, row, self._accounts.first_opened_at(index + 1), walked)

    def _first_row_after(self, moment: Moment) -> int:
        """Return the first row after the moment. If that row is spilled, the result may be a later spilled row."""
        runs = self._transfers.runs
        by_index = runs.first_row_behind(LogIndex(moment.index)) if moment.index else None
        by_time = runs.first_row_at(moment.time_ns) if moment.time_ns else None
        return min([row for row in (by_index, by_time, len(self._transfers)) if row is not None])

    def _last_index(self, moment: Moment, last: int) -> LogIndex:
        """Return the index of the last entry that the moment includes.

        `last` is the entry before the first excluded row. An excluded account opening, or `moment.index`, may lower it.
        """
        if moment.time_ns and (opened := self._accounts.index_of_opening_since(moment.time_ns)) is not None:
            last = min(last, opened - 1)
        return LogIndex(min(last, moment.index or last))

    def _begin(self, moment: Moment, row: int) -> _Walk | None:
        """Begin a walk, replacing the least recently used finished one. Return None if all walks are unfinished."""
        if len(self._walks) >= MOMENTS_MAX:
            unused = next((walk for walk in self._walks if walk.is_done), None)
            if unused is None:
                return None
            self._walks.remove(unused)
        walk = _Walk(moment, self._first_balances(), self._transfers.first_row, None, LogIndex(0))
        if row >= walk.row:
            walk.goal, walk.index = row, self._last_index(moment, self._transfers.runs.moment(row)[0] - 1)
        self._walks.append(walk)
        return walk

    def _first_balances(self) -> "array[int]":
        return self._transfers.first_balances_of(len(self._accounts.ids))

    def _advance(self, walk: _Walk) -> BalancesWanted | None:
        first_row = self._transfers.first_row
        if walk.goal is None or walk.goal < first_row:
            walk.wanted = walk.wanted or BalancesWanted(walk.moment, walk.balances, walk.row)
            return walk.wanted
        if walk.row < first_row:  # the rows before it have left the memory meanwhile
            walk.balances, walk.row = self._first_balances(), first_row
        end = min(walk.row + STEP_ROWS, walk.goal)
        self._transfers.replay(walk.balances, walk.row, end)
        walk.row = end
        return None


@attrs.define(eq=False)
class PastAccounts:
    """Lists accounts as of an `at_index` or an `at_ns`: for a trial balance, and so that all pages are of one moment.

    A list asks for its first page as of now or of a time, and for the others as of the index of that page. Any node
    that has applied this index gives the same answer. `PastBalances` finds the balances.

    The past `held` and `incoming` are known only if the later rows are few enough to be undone. Otherwise the page has
    their current values, and says so in its `holds_index` (K41).
    """

    _accounts: Accounts
    _transfers: Transfers
    _balances: PastBalances
    _holds: Holds

    def prepare(self, query: ListAccounts, applied_index: LogIndex) -> bool:
        """Do one step of the work that `page` needs. Return True when no more can be done in memory."""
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
        """Rewind `held` and `incoming` in `records` to their values before the row `begin`, which must be in memory."""
        transfers, end = self._transfers, len(self._transfers)
        pairs = list(transfers.accounts_of(begin, end))
        held, incoming = Counter[int](), Counter[int]()
        for place, left in transfers.block("held", begin, end).items():
            row, (source, target) = begin + place, pairs[place]
            if source in records or target in records:
                is_new = transfers.value(row, "kind") == LegKind.HOLD
                growth = left if is_new else self._growth_of_hold(row, source)
                held[source] += growth
                incoming[target] += growth
        for number in records.keys() & {*held, *incoming}:
            now = records[number]
            records[number] = attrs.evolve(now, held=now.held - held[number], incoming=now.incoming - incoming[number])

    def _growth_of_hold(self, row: int, source: int) -> int:
        """Return what a row has added to an open hold, which is negative if it took money out."""
        transfers = self._transfers
        if transfers.value(row, "kind") == LegKind.EXTEND:
            return transfers.value(row, "asked") or 0
        captured = -transfers.change((row,), source) - (transfers.value(row, "beyond") or 0)
        return -captured - (transfers.value(row, "released") or 0)
