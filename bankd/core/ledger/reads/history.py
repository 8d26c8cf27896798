"""Find recorded transfers, by page.

A page ends when it is full, or when many rows were read that do not match. Then it may be empty, and the next one goes
on there. So each page takes some milliseconds at most, however many transfers there are.

All pages show the transfers that were recorded before the first page was made (`Position`). Rows never change, so any
node that has applied as much as the first one can answer the next page.

Transfers that have left the memory are read by the driver (`PageWanted`). A page has rows from memory or from files,
never from both. So it may be short, and the next one begins with the first row in memory, or ends before it.

The rows of a prefix are merged from the index by account, if few accounts have the prefix. Otherwise all rows are read.
"""

from collections.abc import Iterable, Sequence
from functools import partial
from heapq import merge
from itertools import count, groupby, islice
from typing import Final

import attrs

from bankd.core.ledger.filed import PageRead, PageWanted
from bankd.core.ledger.queries import (
    PAGE_RECORDS_MAX,
    ListChanges,
    ListTransfers,
    NotFound,
    Position,
    TransfersPage,
    selected_prefixes,
)
from bankd.core.ledger.reads.conditions import (
    exact_value,
    matching_payments,
    reasons_of,
    tests_payments,
    tests_values,
    values_match,
)
from bankd.core.ledger.reads.within import LOWERING_FLAGS, sees_row
from bankd.core.ledger.state.account_index import AccountIndex
from bankd.core.ledger.state.accounts import Accounts
from bankd.core.ledger.state.transfers import Transfers
from bankd.types import OPENING_ACCOUNT, LogIndex

ROWS_READ_MAX: Final = 100_000  # for one page
VALUES_READ_MAX: Final = 5_000  # the same if optional columns are compared, which takes twenty times as long
PAYMENTS_READ_MAX: Final = 20_000  # the same if amounts and the ids of accounts are compared
MERGED_ACCOUNTS_MAX: Final = 1_000  # For each, a read of a history file keeps 10 KB of its table by account in memory.


@attrs.define(eq=False)
class History:
    _accounts: Accounts
    _transfers: Transfers
    _index: AccountIndex = attrs.field(
        default=attrs.Factory(lambda own: AccountIndex(own._accounts, own._transfers), takes_self=True)
    )

    def prepare(self, query: ListTransfers | ListChanges) -> bool:
        """Do a part of the work that must be done before `page`. Return whether nothing is left of it."""
        number = None if query.account is None else self._accounts.numbers.get(query.account)
        if number is None and isinstance(query, ListTransfers) and query.prefix:
            return self._accounts.prepare_page() and (self._merged(query) is None or self._index.index_rows())
        return number is None or self._index.catch_up(number)

    def _merged(self, query: ListTransfers) -> tuple[int, ...] | None:
        """Return the numbers of the accounts with the query's prefix, or None if their rows are not to be merged."""
        if not query.prefix or query.account is not None:
            return None
        ids = self._accounts.ids_with(selected_prefixes(query.prefix, query.within))
        first = list(islice((id_ for id_ in ids if id_ != OPENING_ACCOUNT), MERGED_ACCOUNTS_MAX + 1))
        return None if len(first) > MERGED_ACCOUNTS_MAX else tuple([self._accounts.numbers[id_] for id_ in first])

    def forget(self, end: int) -> None:
        """The transfers are about to forget the rows before row `end`."""
        self._index.forget(end)

    def page(self, query: ListTransfers, applied_index: LogIndex) -> TransfersPage | NotFound | PageWanted:
        """Answer a query from the state after `applied_index`.

        If it needs a `PageWanted`, `filed_page` has the answer.
        """
        number = None if query.account is None else self._accounts.numbers.get(query.account)
        if number is None and query.account is not None:
            return NotFound()
        while not self.prepare(query):
            pass
        position = query.position or Position(applied_index, len(self._transfers), 0)
        begin, end = self._bounds(query, position)
        first = self._transfers.first_row
        has_work = begin < end or query.position is None  # the first page has a balance, even if no transfer matches
        if first and has_work and (end <= first if query.newest_first else begin < first):
            return self._wanted(attrs.evolve(query, position=position), number, begin, min(end, first), query.position)
        found, next_row, rows_read = self._select(query, number, max(begin, first), end)
        if next_row is None and begin < min(end, first):
            next_row = first  # newest first: files have the rest
        return TransfersPage(
            records=tuple([self._transfers.record_at(row) for row in found]),
            next=None if next_row is None else attrs.evolve(position, row=next_row),
            balances=() if number is None else self._balances(number, found, newest_first=query.newest_first),
            balance=None if number is None or query.position else self._first_balance(query, number, begin, end),
            rows_read=rows_read,
            rows=tuple(found),
        )

    def _wanted(
        self, query: ListTransfers, number: int | None, begin: int, end: int, earlier: Position | None
    ) -> PageWanted:
        """`earlier`: the position that the caller has sent; None: this is the first page."""
        has_balance = number is not None and earlier is None and self._was_open(query, number)
        [opening] = (0,) if number is None else self._accounts.initial_balances(number, number + 1)
        return PageWanted(
            query, number, begin, end, opening, has_balance, numbers=self._merged(query), ids=self._accounts.ids
        )

    def filed_page(self, wanted: PageWanted, read: PageRead) -> TransfersPage:
        """Return the page that the driver has read from history files."""
        query, next_row = wanted.query, read.next_row
        assert query.position is not None, f"{wanted} has no position"
        if next_row is None and not query.newest_first and self._bounds(query, query.position)[1] > wanted.end:
            next_row = wanted.end
        return TransfersPage(
            records=tuple([self._transfers.complete(transfer) for transfer in read.transfers]),
            next=None if next_row is None else attrs.evolve(query.position, row=next_row),
            balances=read.balances,
            balance=read.balance if wanted.wants_balance else None,
            rows_read=read.rows_read,
        )

    def _bounds(self, query: ListTransfers, position: Position) -> tuple[int, int]:
        """Return the first row that may match and was not on a page before, and the one after the last.

        If the first one can be in a history file, it is row 0, and the driver finds it by its time. Likewise, the end
        may be too late, and the driver corrects it.
        """
        transfers = self._transfers
        # A client sent the position. It may come from another bank, or from this one before an older backup
        # was restored.
        begin, end = transfers.first_row_at(query.since_ns), min(position.rows, len(transfers))
        if begin == transfers.first_row:
            begin = 0
        if query.until_ns:
            end = min(end, transfers.first_row_at(query.until_ns))
        if query.until_index:
            end = min(end, transfers.first_row_behind(LogIndex(query.until_index)))
        if query.position is not None and query.newest_first:
            end = min(end, position.row)
        elif query.position is not None:
            begin = max(begin, position.row)
        return (min(begin, end), end) if query.newest_first else (begin, max(begin, end))

    def _select(
        self, query: ListTransfers, number: int | None, begin: int, end: int
    ) -> tuple[Sequence[int], int | None, int]:
        """Return the rows of the page in order, where the next page begins (or None), and how many rows were read.

        A row whose values were compared counts as several rows, because it takes that much longer.

        A reference, a label or a caller is searched for in its column, unless the accounts have so few rows that all
        can be read.
        """
        limit = min(max(query.limit, 1), PAGE_RECORDS_MAX)
        by_values = tests_values(query, self._transfers.columns) or tests_payments(query)
        reads_max = VALUES_READ_MAX if by_values else ROWS_READ_MAX if query.statuses else limit
        all_rows = range(end - 1, begin - 1, -1) if query.newest_first else range(begin, end)
        numbers = self._merged(query) if number is None else (number,)
        rows: Sequence[int] = all_rows[: reads_max + 1]
        if numbers is not None:
            rows = self._rows_of(numbers, begin, end, reads_max + 1, newest_first=query.newest_first)
        exact, searched = exact_value(query), range(0)
        if exact is not None and (numbers is None or len(rows) > reads_max):
            searched = all_rows[:ROWS_READ_MAX]
            rows = list(islice(self._transfers.rows_with(*exact, searched), reads_max + 1))
        elif numbers is None and tests_payments(query):
            searched = all_rows[:PAYMENTS_READ_MAX]
            rows = list(islice(self._matching_payments(query, searched), reads_max + 1))
        reads = count()
        read: Iterable[int] = (row for row, _read in zip(rows[:reads_max], reads, strict=False))
        if searched and number is not None:
            read = (row for row in read if number in next(self._transfers.accounts_of(row, row + 1)))
        found = list(islice(self._matching(query, read, by_values=by_values), limit + 1))
        rows_read = len(searched) + next(reads) * (ROWS_READ_MAX // VALUES_READ_MAX if by_values else 1)
        if len(found) > limit:
            last = found[limit - 1]
        elif len(rows) > reads_max:
            last = rows[reads_max - 1]
        elif 0 < len(searched) < len(all_rows):
            last = searched[-1]
        else:
            return found, None, rows_read
        return found[:limit], last if query.newest_first else last + 1, rows_read

    def _rows_of(
        self, numbers: Sequence[int], begin: int, end: int, limit: int, *, newest_first: bool
    ) -> Sequence[int]:
        """Return the first `limit` rows of these accounts, in the order of a page."""
        of_each = [self._index.rows_between(number, begin, end, limit, newest_first=newest_first) for number in numbers]
        if len(of_each) == 1:
            return of_each[0]
        return [row for row, _ in islice(groupby(merge(*of_each, reverse=newest_first)), limit)]

    def _matching_payments(self, query: ListTransfers, rows: Iterable[int]) -> Iterable[int]:
        return matching_payments(query, self._accounts.ids, self._transfers.payments_in(rows))

    def _matching(self, query: ListTransfers, rows: Iterable[int], *, by_values: bool) -> Iterable[int]:
        if tests_payments(query):
            rows = self._matching_payments(query, rows)
        if query.statuses:
            rows = self._transfers.with_status(rows, reasons_of(query.statuses))
        if by_values:
            rows = (row for row in rows if values_match(query, partial(self._transfers.value, row)))
        # A short page would show that a hidden row matches.
        if query.within and any(flag in self._transfers.columns for flag in LOWERING_FLAGS):
            rows = (row for row in rows if sees_row(query.within, self._transfers.record_at(row)))
        return rows

    def _balances(self, number: int, rows: Sequence[int], *, newest_first: bool) -> tuple[int, ...]:
        order = slice(None, None, -1 if newest_first else 1)
        return tuple(self._index.balances_after(number, rows[order])[order])

    def _first_balance(self, query: ListTransfers, number: int, begin: int, end: int) -> int | None:
        """Return what the account held where the first page begins, or None if it was not open yet."""
        if not self._was_open(query, number):
            return None
        return self._index.balance_before(number, end if query.newest_first else begin)

    def _was_open(self, query: ListTransfers, number: int) -> bool:
        """Whether the account existed where the first page begins."""
        created_index, created_ns = self._accounts.created(number)
        moment_ns = query.until_ns if query.newest_first else query.since_ns
        if (moment_ns or not query.newest_first) and created_ns >= moment_ns:
            return False
        return not (query.newest_first and query.until_index and created_index > query.until_index)
