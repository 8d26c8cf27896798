"""Find the turnover of a period: each account's opening balance, debits, credits and closing balance (K51).

The driver reads spilled rows when a step returns a `...Wanted`. A *group* is a named set of patterns for account ids,
and *splits* divide the period into intervals, such as months. A report counts each row either at its *record time*,
when the ledger recorded it, or on its value date, which the client may have set to an earlier or later day.

A `Tally` computes one report as of one log index. It works in steps, between which the node serves other calls:

1. `past_balances` finds all balances at the beginning of the period, by record time.
2. Each selected account is assigned to a *line* of the report, by its group and its currency.
3. The rows that were recorded in the period are added (`turnover_columns`). A report by value date also needs the rows
   that were recorded on one side of the period's start or end, but are dated on the other. An account's initial balance
   is added as a payment from the system account `@opening`.
4. The accounts are added up into their lines.

Rows and accounts never change up to a log index, so a tally needs no copy of the ledger. The last tallies are kept for
further pages, and for a call that is repeated after a timeout.

Limits: a tally takes 43 bytes for each account, or up to 76 with value dates and large amounts. So at most TALLIES_MAX
are kept, and fewer in a large bank. If that many are unfinished, a new query first helps to finish one of them.

See docs/reference/rules.md for K51 and K46.
"""

from array import array
from bisect import bisect_left
from collections.abc import Generator, Iterable, Iterator, Sequence
from itertools import compress
from operator import attrgetter
from typing import Final

import attrs

from bankd.core.days import DAY_NS, ended_everywhere_ns
from bankd.core.ledger.commands import Closing
from bankd.core.ledger.queries import (
    LATE_OPENINGS_MAX,
    TURNOVER_CHANGES_MAX,
    Boundary,
    GetTurnover,
    ListAccounts,
    Moment,
    TurnoverLine,
    TurnoverPage,
    selected_prefixes,
)
from bankd.core.ledger.reads.past_balances import Past, PastBalances
from bankd.core.ledger.reads.patterns import Patterns
from bankd.core.ledger.reads.turnover_columns import TurnoverColumns, map_pairs
from bankd.core.ledger.spilled import BalancesWanted, Payments, PaymentsRead, PaymentsWanted
from bankd.core.ledger.state.accounts import OPENING_NUMBER, Accounts
from bankd.core.ledger.state.periods import Periods
from bankd.core.ledger.state.transfers import Transfers
from bankd.types import Currency, LogIndex, Reason

STEP_ACCOUNTS: Final = 2_048  # the accounts of one step, which takes 2 to 4 ms
STEP_ROWS: Final = 8_192  # the rows of one step in memory, which takes 3 ms if each has a value date
TALLIES_MAX: Final = 8
KEPT_ACCOUNTS_MAX: Final = 1_000_000  # the accounts of all cached tallies together; two tallies are always allowed
PAGE_CHANGES_MAX: Final = 5_000  # lines times intervals of the period, on one page
UNMATCHED_MAX: Final = 10  # A report names this many of the accounts that are in no group.

_BEGINNING: Final = Boundary(0, "")
_NO_END: Final = Boundary(2**64 - 1, "9999-99-99")
_UNSELECTED_LINE: Final = 0  # the line of the accounts that the prefixes leave out
_UNSELECTED_GROUP: Final = -1  # the group of those accounts
_selection_of: Final = attrgetter("groups", "prefix", "within")

_Wanted = BalancesWanted | PaymentsWanted
_Steps = Iterator[_Wanted | None]  # Each yield ends a step. None means that nothing is needed from the driver.


@attrs.define(eq=False)
class _Line:
    """The sums of the accounts of one group and one currency."""

    number: int  # its index in `Tally._lines`
    name: str  # of the group; empty: its accounts match no pattern
    currency: int
    opening_balance: int = 0
    debits: int = 0
    credits: int = 0
    count: int = 0  # of debits and credits
    accounts: int = 0
    funded_account: str = ""  # see `Tally._find_funded`; empty: none

    @property
    def figures(self) -> tuple[int, int, int, int]:
        return self.opening_balance, self.debits, self.credits, self.count

    def add(self, figures: tuple[int, int, int, int], accounts: int) -> None:
        self.opening_balance += figures[0]
        self.debits += figures[1]
        self.credits += figures[2]
        self.count += figures[3]
        self.accounts += accounts


class Tally:
    """Computes one report, and keeps the result. `question` is the query with a pinned index, and no paging."""

    _columns: TurnoverColumns

    def __init__(self, accounts: Accounts, transfers: Transfers, past: PastBalances, question: GetTurnover) -> None:
        self.question = question
        self.is_done = False
        # The splits would give more than TURNOVER_CHANGES_MAX figures, so there is no result.
        self.is_too_large = False
        self._accounts, self._transfers, self._past = accounts, transfers, past
        self._index = LogIndex(question.at_index)
        self._since, self._until = question.since or _BEGINNING, question.until or _NO_END
        self._account_count = accounts.first_opened_at(self._index + 1)  # the accounts that exist at `_index`
        self._line_of = array("i")  # by account number: the number of its line
        self._is_listed = bytearray()  # by account number: whether the report includes it
        self.group_of = array("h")  # by account number; append-only, so tallies with the same selection share it
        self._lines = [_Line(_UNSELECTED_LINE, "", 0)]  # by number
        self._shown: list[_Line] = []  # the lines that have an account, in the order of the answer
        self._totals: dict[int, _Line] = {}  # by currency
        self._unmatched: list[str] = []
        self._late_openings: list[str] = []
        self._wanted: PaymentsWanted | None = None  # the spilled rows that the driver is asked for
        self._read: PaymentsRead | None = None  # the driver's answer, from `supply` until the next step adds it
        self._steps = self._run()

    def step(self) -> _Wanted | None:
        """Do one step, or return what the driver must read for it."""
        return next(self._steps, None)

    def supply(self, read: PaymentsRead) -> None:
        if read.wanted is self._wanted:
            self._wanted, self._read = None, read

    def _run(self) -> _Steps:
        start_balances = yield from self._find_balances()
        yield None
        ordered_lines = yield from self._assign_lines()
        splits = self.question.splits
        self.is_too_large = bool(splits) and len(ordered_lines) * (len(splits) + 1) > TURNOVER_CHANGES_MAX
        if not self.is_too_large:
            boundaries = (self._since, *splits, self._until)
            self._columns = TurnoverColumns(boundaries, start_balances, self._line_of, len(self._lines))
            del start_balances  # `TurnoverColumns` has a copy, so free the memory.
            yield from self._add_openings()
            yield from self._add_rows()
            yield from self._add_up_accounts()
            self._shown = [line for line in ordered_lines if line.accounts]
            for line in self._shown:
                total = self._totals.setdefault(line.currency, _Line(number=0, name="", currency=line.currency))
                total.add(line.figures, line.accounts)
        self.is_done = True

    def _find_balances(self) -> Generator[_Wanted | None, None, Sequence[int]]:
        """Return all balances at the start of the period, or () if the period has no start."""
        if not self._since.time_ns:
            return ()
        while True:
            result = self._past.step(Moment(self._index, self._since.time_ns), self._index)
            if isinstance(result, Past):
                return self._past.all_balances(result)
            yield result

    def _assign_lines(self) -> Generator[None, None, list[_Line]]:
        """Fill `_line_of`. Return the lines in the order of their groups, and then of their currencies."""
        groups, ids, currencies = self.question.groups, self._accounts.ids, self._accounts.settings.currencies
        patterns = Patterns(groups)
        prefixes = selected_prefixes(self.question.prefix, self.question.within)
        names = [*[group.name for group in groups], ""]  # The last name is for accounts that match no pattern.
        lines = dict[tuple[int, int], _Line]()

        def line_for(group: int, currency: int) -> int:
            if group == _UNSELECTED_GROUP:
                return _UNSELECTED_LINE
            if (group, currency) not in lines:
                lines[group, currency] = _Line(len(self._lines), names[group], currency)
                self._lines.append(lines[group, currency])
            return lines[group, currency].number

        # The more dictionary lookups the patterns need for each account, the fewer accounts fit into a step.
        accounts_per_step = max(STEP_ACCOUNTS // (1 + patterns.lookups // 8), 1)
        # First find the group of each account. Another tally may share `group_of`, and extend it between two steps.
        while (done := len(self.group_of)) < self._account_count:
            chunk = ids[done : done + accounts_per_step]
            self.group_of.extend(
                [patterns.group_of(id_) if id_.startswith(prefixes) else _UNSELECTED_GROUP for id_ in chunk]
            )
            yield None
        # Then map each account's group and currency to its line.
        for numbers in _chunks(self._account_count, STEP_ROWS):
            selected = slice(numbers.start, numbers.stop)
            self._line_of += map_pairs(line_for, self.group_of[selected], currencies[selected])
            yield None
        return [lines[key] for key in sorted(lines)]

    def _add_openings(self) -> _Steps:
        """Add each account's initial balance as a payment from `@opening`, at the time when it was opened."""
        for numbers in _chunks(self._account_count, STEP_ROWS):
            amounts = self._accounts.initial_balances(numbers.start, numbers.stop)
            if any(amounts):
                times = self._accounts.created_times(numbers.start, numbers.stop)
                sources, statuses = [OPENING_NUMBER] * len(numbers), bytes([Reason.OK.number]) * len(numbers)
                self._columns.add(Payments(sources, numbers, amounts, statuses, range(len(numbers)), times))
            yield None

    def _add_rows(self) -> _Steps:
        """Add the rows of the period. Rows may be spilled between steps, so each step checks where its first row is."""
        transfers = self._transfers
        by_value_date = self.question.by_value_date
        row = 0
        while True:
            end = transfers.first_row_after(self._index)  # the first row that is newer than the report
            if row >= end:
                return
            if row < transfers.first_row:  # The row is no longer in memory.
                row = yield from self._add_spilled_rows(row)
            else:
                # A row from outside the period can count only by its value date. So skip these rows if the report is by
                # record time, or if no row in memory has a value date.
                if not (by_value_date and "value_date" in transfers.columns):
                    row = max(row, transfers.first_row_at(self._since.time_ns))
                    end = min(end, transfers.first_row_at(self._until.time_ns))
                if row >= end:
                    return
                begin, row = row, min(row + STEP_ROWS, end)
                self._columns.add(transfers.payments(begin, row, with_dates=by_value_date))
            yield None

    def _add_spilled_rows(self, row: int) -> Generator[PaymentsWanted, None, int]:
        """Ask the driver for rows from `row` on, and add them once `supply` has got them. Return the next row."""
        self._wanted = PaymentsWanted(row, self._index, self._since, self._until, self.question.by_value_date)
        while self._read is None:
            yield self._wanted
        read, self._read = self._read, None
        if read.payments is not None:
            self._columns.add(read.payments)
        return read.next_row

    def _add_up_accounts(self) -> _Steps:
        """Add the accounts to their lines, and collect those that the report names in its warnings.

        An account that was opened after the period is left out, unless a backdated payment has given it a figure. The
        warnings are about accounts in no group (`_unmatched`), and those of `_find_funded` and `_find_late_openings`.
        """
        ids = self._accounts.ids
        opened_count = self._accounts.count_opened_before(self._until.time_ns)
        for numbers in _chunks(self._account_count, STEP_ACCOUNTS):
            is_listed, sums = self._columns.add_up(numbers, opened_count)
            self._is_listed += is_listed
            for line_number, figures, accounts in sums:
                self._lines[line_number].add(figures, accounts)
            lines = [self._lines[line_number] for line_number, _, _ in sums]
            if self.question.groups and (unmatched := {line.number for line in lines if not line.name}):
                self._unmatched += [
                    ids[number] for number in compress(numbers, is_listed) if self._line_of[number] in unmatched
                ]
            if any(line.name and not line.funded_account for line in lines):
                self._find_funded(range(numbers.start, min(numbers.stop, opened_count)))
            self._unmatched = sorted(self._unmatched)[:UNMATCHED_MAX]
            self._find_late_openings(range(max(numbers.start, opened_count), numbers.stop))
            yield None

    def _find_funded(self, numbers: range) -> None:
        """Set each line's `funded_account`: its oldest account with an initial balance and a closing balance above 0.

        In a group of assets such an account is a mistake, because the balance of an asset is below 0.
        """
        funded = [*compress(numbers, self._accounts.initial_balances(numbers.start, numbers.stop))]
        for number, (opening, debits, credits, _) in zip(funded, self._columns.figures(funded), strict=True):
            line = self._lines[self._line_of[number]]
            if line.name and not line.funded_account and opening - debits + credits > 0:
                line.funded_account = self._accounts.ids[number]

    def _find_late_openings(self, opened_later: range) -> None:
        """Note the accounts that were opened with a balance after the period, but have payments dated before its end.

        An initial balance has no value date. So the report counts those payments, but not the initial balance.
        """
        initial_balances = self._accounts.initial_balances(opened_later.start, opened_later.stop)
        for number in self._columns.with_dated_payments(opened_later):
            if initial_balances[number - opened_later.start] and self._line_of[number] != _UNSELECTED_LINE:
                self._late_openings.append(self._accounts.ids[number])
        self._late_openings = sorted(self._late_openings)[:LATE_OPENINGS_MAX]

    def page(self, query: GetTurnover) -> TurnoverPage:
        """Return the page that this query names. The tally must be done."""
        if self.is_too_large:
            return TurnoverPage(index=self._index, is_too_large=True)
        lines, next_after = self._page_of_groups(query) if query.lists_groups else self._page_of_accounts(query)
        totals = tuple([self._result_of_line(self._totals[currency]) for currency in sorted(self._totals)])
        unmatched, late = tuple(self._unmatched), tuple(self._late_openings)
        return TurnoverPage(tuple(lines), totals, unmatched, next_after, self._index, late_openings=late)

    def _page_of_groups(self, query: GetTurnover) -> tuple[list[TurnoverLine], str]:
        begin = int(query.after or 0)  # For groups, the cursor is a position in `_shown`.
        end = begin + min(query.limit, PAGE_CHANGES_MAX // (len(query.splits) + 1))
        lines = [self._result_of_line(line, self._columns.changes(line.number)) for line in self._shown[begin:end]]
        return lines, str(end) if end < len(self._shown) else ""

    def _page_of_accounts(self, query: GetTurnover) -> tuple[list[TurnoverLine], str]:
        def is_wanted(number: int) -> bool:
            return bool(self._is_listed[number]) and query.group in (None, self._lines[self._line_of[number]].name)

        accounts = self._accounts
        listed = ListAccounts(query.after, query.limit, system=True, prefix=query.prefix, within=query.within)
        numbers, next_after = accounts.find_page(listed, count=self._account_count, is_wanted=is_wanted)
        found = zip(numbers, self._columns.figures(numbers), strict=True)
        return [_result(accounts.ids[one], accounts.currency(one), figures, 1) for one, figures in found], next_after

    def _result_of_line(self, line: _Line, changes: tuple[int, ...] = ()) -> TurnoverLine:
        currency = self._accounts.currencies.by_number[line.currency]
        return _result(line.name, currency, line.figures, line.accounts, changes, line.funded_account)


def _result(
    name: str,
    currency: Currency,
    figures: tuple[int, int, int, int],
    accounts: int,
    changes: tuple[int, ...] = (),
    funded_account: str = "",
) -> TurnoverLine:
    opening, debits, credits, count = figures
    closing = opening - debits + credits
    return TurnoverLine(name, currency, opening, debits, credits, count, closing, accounts, changes, funded_account)


def _chunks(count: int, step: int) -> Iterable[range]:
    return (range(first, min(first + step, count)) for first in range(0, count, step))


@attrs.define(eq=False)
class _Progress:
    """The state of one query. It references its tally, which the cache may evict before the query's next step."""

    question: GetTurnover
    provisional: bool  # The period has not ended yet.
    closed: bool  # The books are closed for the period, so the figures are final.
    tally: Tally | None = None  # None while the cache has no room for it


@attrs.define(eq=False)
class Turnovers:
    """Answers `GetTurnover`."""

    _accounts: Accounts
    _transfers: Transfers
    _past: PastBalances
    _periods: Periods
    _tallies: list[Tally] = attrs.field(init=False, factory=list)  # least recently used first

    def step(self, query: GetTurnover, applied_index: LogIndex, time_ns: int) -> bool | _Wanted:
        """Do one step of the work for a query.

        Return True if `page` can answer now, and False if more steps are needed. Any other result says what the driver
        must first read from history files.
        """
        if query.at_index > applied_index:  # There is nothing to compute, because the node refuses such a query.
            return True
        # `query.progress` is a dict in which the query keeps its state between steps. If a snapshot replaces the
        # ledger, there is a new `Turnovers`. The state is stored under `self`, so the query then starts again.
        if self not in query.progress:
            query.progress.clear()
            query.progress[self] = self._begin(query, applied_index, time_ns)
        progress: _Progress = query.progress[self]
        progress.tally = progress.tally or self._tally_for(progress.question)
        if progress.tally is not None and progress.tally.is_done:
            return query.lists_groups or self._accounts.prepare_page()  # A page of accounts needs the sorted ids.
        # Without a tally of its own, the query advances another one, which can be evicted once it is done.
        tally = progress.tally or self._tallies[0]
        wanted = tally.step()
        return wanted or False

    def page(self, query: GetTurnover, applied_index: LogIndex, time_ns: int) -> TurnoverPage | _Wanted:
        """Return the answer, or what is needed from history files. `applied_index` and `time_ns` are those of now."""
        while (outcome := self.step(query, applied_index, time_ns)) is False:
            pass
        if outcome is not True:  # It is a request to read history files.
            return outcome
        if (progress := query.progress.get(self)) is None:  # `at_index` is not applied yet.
            return TurnoverPage(index=applied_index)
        page: TurnoverPage = progress.tally.page(query)
        return attrs.evolve(page, provisional=progress.provisional, closed=progress.closed)

    def supply(self, read: PaymentsRead) -> None:
        for tally in self._tallies:
            tally.supply(read)

    def _begin(self, query: GetTurnover, applied_index: LogIndex, time_ns: int) -> _Progress:
        """Pin the query's log index: the one that it names, or else that of the period's closing, or the latest."""
        closing = self._closing_of(query.until)
        index = query.at_index or (applied_index if closing is None else closing.index)
        question = attrs.evolve(query, at_index=index, group=None, after="", limit=0)
        provisional = query.until is None or query.until.time_ns > time_ns
        return _Progress(question, provisional, closed=closing is not None and closing.index <= index)

    def _closing_of(self, until: Boundary | None) -> Closing | None:
        """Return the first closing of the books that made the figures before `until` final, or None.

        That closing must cover the period's last day, and be recorded no earlier than the period's end. The ledger
        refuses value dates on closed days (K46), so no entry after that closing can change the report.
        """
        if until is None or not until.date:
            return None
        closings = self._periods.closings
        # Find the first closing whose `last_day` is the period's last day or later. The period's last day is the day
        # before `until.date`. Days are compared by the times at which they end.
        needed_ns = ended_everywhere_ns(until.date) - DAY_NS
        position = bisect_left(closings, needed_ns, key=lambda closing: ended_everywhere_ns(closing.last_day))
        return closings[position] if position < len(closings) and until.time_ns <= closings[position].time_ns else None

    def _tally_for(self, question: GetTurnover) -> Tally | None:
        """Return the cached tally for a question, or start a new one.

        A full cache evicts its least recently used finished tally. Return None if it is full of unfinished ones.
        """
        capacity = min(max(KEPT_ACCOUNTS_MAX // len(self._accounts.ids), 2), TALLIES_MAX)
        tally = next((tally for tally in self._tallies if tally.question == question), None)
        if tally is not None:
            self._tallies.remove(tally)
        elif len(self._tallies) >= capacity:
            evicted = next((tally for tally in self._tallies if tally.is_done), None)
            if evicted is None:
                return None
            self._tallies.remove(evicted)
        if tally is None:
            tally = Tally(self._accounts, self._transfers, self._past, question)
            # A tally with the same groups and prefixes has already matched the accounts, so share its result.
            if alike := [one for one in self._tallies if _selection_of(one.question) == _selection_of(question)]:
                tally.group_of = alike[0].group_of
        self._tallies.append(tally)
        return tally
