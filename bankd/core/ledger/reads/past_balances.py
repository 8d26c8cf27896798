"""Compute the balances of all accounts at a past time or log index, and list the accounts as they were then (K48).

The ledger stores only the current balances, and the rows of the history. A query names its point in the past with a
`Moment`: a log index, a time, or both, where 0 means "not given". Lists of accounts, sums and turnover reports get the
balances at that moment from `PastBalances`, in one of two ways:

1. Usually few rows were recorded since the moment. Their amounts are then undone from the current balances.
2. Otherwise a *walk* takes a copy of known balances, and replays or undoes rows until it reaches the moment.

Balances are known at two points: before the bank's first row, and before the first row in memory. A walk starts from
the nearer point, so it reads at most half of the history, and for a recent month only the rows since. It runs in steps,
between which the node answers other reads. A step covers some rows in memory, or one history file. For a file, the
ledger returns a `BalancesWanted`, and the driver passes the result to `supply`.

Arrays of balances are indexed by account number. Number 0 is the system account `@opening`, which pays the initial
balance of each new account. No row records these payments, so its past balance is computed separately.

The most recently used walks are cached, so all pages of a list and its sums share one walk. A call that is retried
after a timeout continues the same walk.

Limits: the cache has MOMENTS_MAX walks, each with 8 bytes per account. If all of them are unfinished, a query for
another moment first helps to finish one.

See docs/reference/rules.md for K48 and K41.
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

UNDONE_ROWS_MAX: Final = 20_000  # the most rows that are undone without a walk; that adds a few milliseconds to a page
STEP_ROWS: Final = 65_536  # rows in memory that a walk replays in one step, in a few milliseconds
MOMENTS_MAX: Final = 8


@attrs.frozen(eq=False)
class Past:
    """A resolved moment, to pass to `balances_of` or `all_balances`. It is valid until the next log entry."""

    index: LogIndex  # the last log entry that the moment includes
    row: int  # the first row after the moment
    count: int  # how many accounts there were, `@opening` included
    # The balances that a walk has computed, valid for all accounts but `@opening`. None if the moment is so recent that
    # the later rows are undone on demand.
    walked: "array[int] | None"


@attrs.define(eq=False)
class _Walk:
    """A computation in progress, which moves `balances` through the history until `row` reaches `goal`."""

    moment: Moment
    balances: "array[int]"  # of all accounts, just before `row`
    row: int
    goal: int | None  # the first row after the moment; None until the driver has found it in the history files
    index: LogIndex  # the last log entry that the moment includes; valid once `goal` is known
    # The request in flight. The driver reads `balances` meanwhile, so they must not change.
    wanted: BalancesWanted | None = None

    @property
    def is_done(self) -> bool:
        return self.row == self.goal

    def leads_to(self, moment: Moment) -> bool:
        """Whether this walk computes `moment`.

        The first page of a list may ask for a time. Later pages ask for the log index that this time was resolved to,
        with or without the time, and must find the same walk.
        """
        is_same_index = self.goal is not None and moment.index == self.index
        return moment == self.moment or (is_same_index and moment.time_ns in (0, self.moment.time_ns))


@attrs.define(eq=False)
class PastBalances:
    """Computes past balances, and caches the walks."""

    _accounts: Accounts
    _transfers: Transfers
    _walks: list[_Walk] = attrs.field(init=False, factory=list)  # least recently used first

    def step(self, moment: Moment, applied_index: LogIndex) -> Past | BalancesWanted | None:
        """Do one step of the work for a moment. Call this until it returns a `Past`.

        None means that more steps are needed. A `BalancesWanted` means that the driver must read a history file first.
        """
        transfers = self._transfers
        row = self._first_row_after(moment)
        if row >= transfers.first_row and len(transfers) - row <= UNDONE_ROWS_MAX:
            # `runs.moment(row)` is the log index and the timestamp of the entry that recorded a row.
            index_max = applied_index if row == len(transfers) else transfers.runs.moment(row)[0] - 1
            return self._past(self._last_index(moment, index_max), row, walked=None)
        walk = next((cached for cached in self._walks if cached.leads_to(moment)), None)
        if walk is None:
            walk = self._start_walk(moment, row)
        if walk is None:  # The cache is full of unfinished walks. Help one to finish, so that it can be evicted.
            return self._advance(self._walks[0])
        self._walks.remove(walk)
        self._walks.append(walk)  # It is now the most recently used.
        return self._past(walk.index, walk.row, walk.balances) if walk.is_done else self._advance(walk)

    def supply(self, read: BalancesRead) -> None:
        """Advance the walk that asked for this read. Ignore a stale read, for which no walk is waiting.

        Every walk begins at the first row in memory, and goes backwards if its goal is in the history files. Only the
        driver's answer tells at which row that goal is. So this is where the walk restarts from row 0, if that is
        nearer to the goal.
        """
        for walk in self._walks:
            if walk.wanted is read.wanted:
                walk.balances = read.balances
                walk.row = read.row
                walk.goal = read.goal
                walk.wanted = None
                walk.index = self._last_index(walk.moment, read.goal_index - 1)  # the entry before the goal's
                rows_to_undo = walk.row - read.goal
                if rows_to_undo > read.goal:  # It is shorter to replay the history from row 0 up to the goal.
                    walk.balances = self._accounts.initial_balances(begin=0)
                    walk.row = 0

    def balances_of(self, past: Past, numbers: Sequence[int]) -> list[int]:
        """Return the past balances of the accounts with these numbers."""
        if past.walked is None:
            current = self._accounts.balances
            deltas = self._undo_deltas(past.row)
            past_balances = [current[number] + deltas.get(number, 0) for number in numbers]
        else:
            past_balances = [past.walked[number] for number in numbers]
        if OPENING_NUMBER in numbers:
            past_balances[numbers.index(OPENING_NUMBER)] = self._balance_of_opening_account(past)
        return past_balances

    def all_balances(self, past: Past) -> Sequence[int]:
        """Return a copy of the balances of all accounts that existed at that moment, by number."""
        if past.walked is None:
            balances = self._accounts.balances[: past.count]
            for number, delta in self._undo_deltas(past.row).items():
                if number < past.count:
                    balances[number] += delta
        else:
            balances = past.walked[: past.count]
        balances[OPENING_NUMBER] = self._balance_of_opening_account(past)
        return balances

    def _undo_deltas(self, row: int) -> dict[int, int]:
        """Return what must be added to each account's current balance to undo the rows from `row` on."""
        deltas = defaultdict[int, int](int)
        self._transfers.undo(deltas, row)
        return deltas

    def _balance_of_opening_account(self, past: Past) -> int:
        """Return the past balance of `@opening`, by adding back what it has paid to the accounts opened since."""
        return self._accounts.balances[OPENING_NUMBER] + sum(self._accounts.initial_balances(begin=past.count))

    def _past(self, index: LogIndex, row: int, walked: "array[int] | None") -> Past:
        # Accounts are numbered from 0 as they are opened. If the first one after `index` is number 5, five existed.
        return Past(index, row, count=self._accounts.first_opened_at(index + 1), walked=walked)

    def _first_row_after(self, moment: Moment) -> int:
        """Return the first row after the moment, or the number of rows if there is none.

        The result is exact only if that row is in memory. Otherwise it is some spilled row, and the driver must find
        the right one.
        """
        runs = self._transfers.runs
        by_index = runs.first_row_after(LogIndex(moment.index)) if moment.index else None
        by_time = runs.first_row_at(moment.time_ns) if moment.time_ns else None
        return min([row for row in (by_index, by_time, len(self._transfers)) if row is not None])

    def _last_index(self, moment: Moment, index_max: int) -> LogIndex:
        """Return the index of the last log entry that the moment includes.

        The result is the lowest of three bounds:

        - `index_max`, which the caller finds from the rows: the entry before the first row after the moment.
        - The entry before the first account that was opened at or after `moment.time_ns`, if that is given. The rows
          do not show this bound, because an entry can open an account without recording a row.
        - `moment.index`, if that is given.
        """
        if moment.time_ns and (opened := self._accounts.index_of_opening_since(moment.time_ns)) is not None:
            index_max = min(index_max, opened - 1)
        return LogIndex(min(index_max, moment.index or index_max))

    def _start_walk(self, moment: Moment, row: int) -> _Walk | None:
        """Begin a walk to the moment. `row` is the result of `_first_row_after`.

        If the cache is full, this evicts the least recently used finished walk, or returns None if there is none.
        """
        if len(self._walks) >= MOMENTS_MAX:
            evicted = next((walk for walk in self._walks if walk.is_done), None)
            if evicted is None:
                return None
            self._walks.remove(evicted)
        walk = _Walk(moment, self._balances_before_memory(), self._transfers.first_row, goal=None, index=LogIndex(0))
        if row >= walk.row:  # The goal is in memory. Otherwise the driver finds it.
            walk.goal = row
            walk.index = self._last_index(moment, self._transfers.runs.moment(row)[0] - 1)
        self._walks.append(walk)
        return walk

    def _balances_before_memory(self) -> "array[int]":
        return self._transfers.first_balances_of(len(self._accounts.ids))

    def _advance(self, walk: _Walk) -> BalancesWanted | None:
        """Replay some rows in memory and return None, or return the request for the next history file."""
        first_row = self._transfers.first_row
        if walk.goal is None or walk.goal < first_row:
            walk.wanted = walk.wanted or BalancesWanted(walk.moment, walk.balances, walk.row)
            return walk.wanted
        if walk.row < first_row:  # The next rows were spilled since the last step, so skip to the known balances.
            walk.balances, walk.row = self._balances_before_memory(), first_row
        end = min(walk.row + STEP_ROWS, walk.goal)
        self._transfers.replay(walk.balances, walk.row, end)
        walk.row = end
        return None


@attrs.define(eq=False)
class PastAccounts:
    """Answers `ListAccounts` as of a past log index (`at_index`) or time (`at_ns`).

    That serves trial balances, and keeps the pages of any list consistent: a client asks for each later page as of the
    log index of the first page. Every node that has applied this index gives the same answer.

    An account's `held` and `incoming` are the amounts that its outgoing and incoming holds reserve. Their past values
    are known only if the later rows are few enough to be undone. Otherwise the page has their current values, and its
    `holds_index` is the current log index instead of 0 (K41).
    """

    _accounts: Accounts
    _transfers: Transfers
    _balances: PastBalances
    _holds: Holds

    def prepare(self, query: ListAccounts, applied_index: LogIndex) -> bool:
        """Do one step of the work that `page` needs. Return True once `page` can answer, or needs a history file."""
        return self._accounts.prepare_page() and self._step(query, applied_index) is not None

    def page(self, query: ListAccounts, applied_index: LogIndex, time_ns: TimeNs) -> AccountsPage | BalancesWanted:
        """Answer a query from the state after the entry with this index. `time_ns` is the present time."""
        while (past := self._step(query, applied_index)) is None:
            pass
        if isinstance(past, BalancesWanted):
            return past
        numbers, next_after = self._accounts.find_page(query, count=past.count)
        balances = dict(zip(numbers, self._balances.balances_of(past, numbers), strict=True))
        if query.at_ns:  # A list at a past time has no settings or holds (K48).
            without_settings = tuple([self._accounts.without_settings(number, balances[number]) for number in numbers])
            return AccountsPage(
                without_settings, bool(next_after), next_after, index=past.index, provisional=query.at_ns > time_ns
            )
        records = {number: self._accounts.record(number, balances[number], time_ns) for number in numbers}
        holds_index = 0
        if self._holds.placed:  # This counts all holds since the bank began. Without any, there is nothing to rewind.
            if past.walked is None:
                self._undo_holds(records, past.row)
            else:
                holds_index = applied_index
        return AccountsPage(tuple(records.values()), bool(next_after), next_after, holds_index)

    def _step(self, query: ListAccounts, applied_index: LogIndex) -> Past | BalancesWanted | None:
        return self._balances.step(Moment(query.at_index, query.at_ns), applied_index)

    def _undo_holds(self, records: dict[int, AccountRecord], begin: int) -> None:
        """Rewind `held` and `incoming` in `records` to their values before the row `begin`, which must be in memory."""
        transfers = self._transfers
        end = len(self._transfers)
        pairs = list(transfers.accounts_of(begin, end))
        held, incoming = Counter[int](), Counter[int]()  # the growth since `begin`, by account number
        # Exactly the rows that placed or changed a hold have a value in the column `held`.
        for offset, still_held in transfers.block("held", begin, end).items():
            row = begin + offset
            source, target = pairs[offset]
            if source in records or target in records:
                is_new = transfers.value(row, "kind") == LegKind.HOLD
                growth = still_held if is_new else self._growth_of_hold(row, source)
                held[source] += growth
                incoming[target] += growth
        for number in records.keys() & {*held, *incoming}:
            now = records[number]
            records[number] = attrs.evolve(now, held=now.held - held[number], incoming=now.incoming - incoming[number])

    def _growth_of_hold(self, row: int, source: int) -> int:
        """Return by how much a row has changed the reserved amount of an existing hold.

        An extension adds its `asked` amount. Any other row subtracts what it captured and what it `released`. `beyond`
        is the part of a capture in excess of the hold, which was never reserved.
        """
        transfers = self._transfers
        if transfers.value(row, "kind") == LegKind.EXTEND:
            return transfers.value(row, "asked") or 0
        paid = -transfers.change((row,), source)  # by how much the source's balance fell
        captured: int = paid - (transfers.value(row, "beyond") or 0)
        released: int = transfers.value(row, "released") or 0
        return -(captured + released)
