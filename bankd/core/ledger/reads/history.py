"""Answer `ListTransfers` for the ledger: find one page of the recorded transfers that match a query.

An account `number` of None means that the query names no account.

A `range` of rows is in the order of the page: its step is 1, or -1 with the newest row first. The code uses
`rows[:: rows.step]` to get the same rows in ascending order.

Each call returns one part of a page, in a time that does not grow with the number of transfers. plan.py decides which
rows a part looks at, and where the page ends. full_pages.py joins the parts.

All pages show the transfers that were recorded before the first page was made (`Position`). Rows never change, so any
node that has applied as much as the first one can answer the next page.

For spilled rows the ledger returns a `PageWanted`, and the driver reads the files.

The rows of a prefix are merged from the index by account, if few accounts have the prefix. Otherwise all rows are read.

See docs/reference/rules.md for K49.
"""

from collections.abc import Callable, Iterable, Sequence
from functools import partial
from heapq import merge
from itertools import chain, groupby, islice
from operator import contains, eq, ge, le
from typing import Final

import attrs

from bankd.core.columns import SEARCHED
from bankd.core.ledger.queries import (
    ListChanges,
    ListTransfers,
    NotFound,
    Position,
    TransfersPage,
    selected_prefixes,
)
from bankd.core.ledger.reads.conditions import (
    KEY_COLUMNS,
    deciding_kinds,
    filters_by_amount_or_status,
    has_text,
    matching_payments,
    offsets_by_amount_and_status,
    reasons_of,
    tests_payments,
    tests_values,
    values_match,
)
from bankd.core.ledger.reads.plan import Part, PartEnd, Plan, in_page_order
from bankd.core.ledger.reads.sieve import SIFTED_ROWS_MAX, SIFTED_ROWS_MIN, Sieve
from bankd.core.ledger.reads.within import LOWERING_FLAGS, sees_row
from bankd.core.ledger.spilled import PageRead, PageWanted
from bankd.core.ledger.state.account_index import AccountIndex
from bankd.core.ledger.state.accounts import Accounts
from bankd.core.ledger.state.key_index import KeyIndex
from bankd.core.ledger.state.transfers import Transfers
from bankd.types import OPENING_ACCOUNT, LogIndex
from bankd.values.copies import evolve

ROWS_READ_MAX: Final = 100_000  # for one part of a page, if one column is searched
VALUES_READ_MAX: Final = 5_000  # the same if each row is tested, which takes twenty times as long
PAYMENTS_READ_MAX: Final = 20_000  # the same if texts, or amounts and the ids of accounts are compared
COLUMN_ROWS_MIN: Final = 5_000  # A small bank does not import numpy for a search.
# To filter files by `only_refunded`, the driver needs a copy of the ids that rows in memory reverse. If there are more
# ids than this, it gets none, and leaves the filtering to the client.
COPIED_IDS_MAX: Final = 50_000
# The most accounts of a prefix whose rows are merged. Each takes 10 KB of memory while a history file is read.
MERGED_ACCOUNTS_MAX: Final = 1_000


@attrs.define(eq=False)
class History:
    _accounts: Accounts
    _transfers: Transfers
    _index: AccountIndex = attrs.field(
        default=attrs.Factory(lambda own: AccountIndex(own._accounts, own._transfers), takes_self=True)
    )
    _keys: KeyIndex = attrs.field(init=False, factory=KeyIndex)

    def prepare(self, query: ListTransfers | ListChanges) -> bool:
        """Do one step of the indexing that `page` needs. Return True when it is complete."""
        if isinstance(query, ListTransfers) and (query.reference or query.labels) and not query.within:
            in_memory = range(self._transfers.first_row, len(self._transfers))
            return self._prepare_accounts(query) and self._keys.catch_up(in_memory, self._keys_of)
        return self._prepare_accounts(query)

    def _keys_of(self, begin: int, end: int) -> Iterable[str]:
        return chain(*[self._transfers.block(name, begin, end).values() for name in KEY_COLUMNS])

    def _prepare_accounts(self, query: ListTransfers | ListChanges) -> bool:
        """Do one step of indexing the rows of the query's account or prefix. Return True when nothing is left to do."""
        number = None if query.account is None else self._accounts.numbers.get(query.account)
        if number is None and isinstance(query, ListTransfers) and query.prefix:
            return self._accounts.prepare_page() and (
                self._accounts_to_merge(query) is None or self._index.index_rows()
            )
        return number is None or self._index.catch_up(number)

    def _accounts_to_merge(self, query: ListTransfers) -> tuple[int, ...] | None:
        """Return the numbers of the accounts with the query's prefix, or None if their rows are not to be merged."""
        if not query.prefix or query.account is not None:
            return None
        ids = self._accounts.ids_with(selected_prefixes(query.prefix, query.within))
        first = list(islice((id_ for id_ in ids if id_ != OPENING_ACCOUNT), MERGED_ACCOUNTS_MAX + 1))
        return None if len(first) > MERGED_ACCOUNTS_MAX else tuple([self._accounts.numbers[id_] for id_ in first])

    def forget(self, end: int) -> None:
        """Drop the rows before `end` from the indexes. Call this before `Transfers` evicts them from memory."""
        self._index.forget(end)
        self._keys.forget(end)

    def page(self, query: ListTransfers, applied_index: LogIndex) -> TransfersPage | NotFound | PageWanted:
        """Answer a query from the state after `applied_index`.

        First find the range of rows that may match. If the page starts in a history file, return a `PageWanted`: the
        driver must read those rows, and pass them to `spilled_page`. Otherwise select the matching rows in memory.
        """
        number = None if query.account is None else self._accounts.numbers.get(query.account)
        if number is None and query.account is not None:
            return NotFound()
        while not self._prepare_accounts(query):
            pass
        position = query.position or Position(applied_index, len(self._transfers), 0)
        begin, end = self._bounds(query, position)
        first_in_memory = self._transfers.first_row
        may_be_in_files = first_in_memory > 0 and not self._is_newer_than_files(number)
        has_work = begin < end or query.position is None  # the first page has a balance, even if no transfer matches
        starts_in_files = end <= first_in_memory if query.newest_first else begin < first_in_memory
        if may_be_in_files and has_work and starts_in_files:
            positioned = evolve(query, position=position)
            return self._wanted(positioned, number, begin, min(end, first_in_memory), earlier=query.position)
        plan = Plan.of(query, self._accounts_to_merge(query) if number is None else (number,))
        rows_in_memory = in_page_order(query, max(begin, first_in_memory), end)
        matching_rows, part_end, rows_read = self._select(plan, rows_in_memory)
        next_row = part_end.next_row
        if next_row is None and may_be_in_files and begin < min(end, first_in_memory):
            next_row = first_in_memory  # The page goes backwards, and continues in the files.
        return TransfersPage(
            records=self._transfers.records_at(matching_rows),
            next=None if next_row is None else Position(position.index, position.rows, next_row),
            balances=() if number is None else self._balances(number, matching_rows, newest_first=query.newest_first),
            balance=None if number is None or query.position else self._first_balance(query, number, begin, end),
            rows_read=rows_read,
            rows=tuple(matching_rows),
            is_unfinished=next_row is not None and not part_end.ends_page,
            scanned=part_end.scanned,
            starts=_starts(query, position, matching_rows),
        )

    def _is_newer_than_files(self, number: int | None) -> bool:
        """Whether the account was opened after the last spilled row, so that no file has a row of it."""
        last_spilled_index, _ = self._transfers.runs.moment(self._transfers.first_row - 1)
        return number is not None and self._accounts.created(number)[0] > last_spilled_index

    def _wanted(
        self, query: ListTransfers, number: int | None, begin: int, end: int, earlier: Position | None
    ) -> PageWanted:
        """Describe the page to read. `earlier` is the position that the caller has sent, or None for the first page."""
        has_balance = number is not None and earlier is None and self._was_open(query, number)
        opening = 0
        if number is not None:
            [opening] = self._accounts.initial_balances(number, number + 1)
        # The driver skips the files before `opened_index`. Account 0 is `@opening`, whose index 0 skips none.
        opened_index, _ = self._accounts.created(number or 0)
        reversed_ids = self._transfers.reversed_ids
        # The files' test for reversed rows has false positives, which depend on other callers' rows. That could leak
        # information to a tenant (K49), so its `only_refunded` hint is not applied to files.
        copies_ids = query.only_refunded and not query.within and len(reversed_ids) <= COPIED_IDS_MAX
        return PageWanted(
            query, number, begin, end, opening, has_balance,
            numbers=self._accounts_to_merge(query), ids=self._accounts.ids, opened_index=opened_index,
            reversed_in_memory=frozenset(reversed_ids) if copies_ids else None,
        )  # fmt: skip

    def spilled_page(self, wanted: PageWanted, read: PageRead) -> TransfersPage:
        """Return the page that the driver has read from history files."""
        query = wanted.query
        next_row = read.end.next_row
        assert query.position is not None, f"{wanted} has no position"
        if next_row is None and not query.newest_first and self._bounds(query, query.position)[1] > wanted.end:
            next_row = wanted.end  # The files are exhausted, and the page continues in memory.
        return TransfersPage(
            records=tuple([self._transfers.complete(transfer) for transfer in read.transfers]),
            next=None if next_row is None else evolve(query.position, row=next_row),
            balances=read.balances,
            balance=read.balance if wanted.wants_balance else None,
            is_unfinished=next_row is not None and not read.end.ends_page,
            scanned=read.end.scanned,
            starts=_starts(query, query.position, read.rows),
        )

    def _bounds(self, query: ListTransfers, position: Position) -> tuple[int, int]:
        """Return the half-open range of rows that may match, and that no earlier page has covered.

        Times can be looked up only for rows in memory. So a range that may begin in a history file is returned as
        beginning at row 0, and a range that ends in a file may be returned with too late an end. The driver narrows
        both bounds.
        """
        transfers = self._transfers
        begin = transfers.first_row_at(query.since_ns)
        if begin == transfers.first_row:
            begin = 0
        # The client's position may count more rows than exist, if it is from another bank or from before a restore.
        end = min(position.rows, len(transfers))
        if query.until_ns:
            end = min(end, transfers.first_row_at(query.until_ns))
        if query.until_index:
            end = min(end, transfers.first_row_after(LogIndex(query.until_index)))
        if query.position is not None and query.newest_first:
            end = min(end, position.row)
        elif query.position is not None:
            begin = max(begin, position.row)
        # If the bounds have crossed, return an empty range at the bound where the page starts.
        return (min(begin, end), end) if query.newest_first else (begin, max(begin, end))

    def _select(self, plan: Plan, rows: range) -> tuple[Sequence[int], PartEnd, int]:
        """Return the matching rows of a part in page order, where the part ends, and its cost in rows read.

        `_candidates` narrows the rows down, and each candidate is then tested against the whole query, until the page
        ends or VALUES_READ_MAX were tested. The cost adds up the rows that were searched by column and the tested
        rows. A test is slower, so each tested row counts as several.
        """
        part = Part(plan, rows)
        found = list[int]()
        tested = 0
        candidates, covered, searched = self._candidates(plan, part.window)
        matches = self._predicate_for(plan.query)
        selects_values = plan.selects_values
        for tested, row in enumerate(candidates, 1):
            if selects_values and not self._is_selected(plan, row):
                part.pass_over(row)
            elif part.offer(row, matches=matches(row)):
                found.append(row)
            if part.ends_page or tested == VALUES_READ_MAX:
                searched = min(searched, rows.index(row) + 1)
                break
        else:  # All candidates were tested, so the rest of `covered` has no match.
            if covered:
                part.pass_over(covered[-1])
        return found, part.end(), searched + tested * (ROWS_READ_MAX // VALUES_READ_MAX)

    def _candidates(self, plan: Plan, rows: range) -> tuple[Iterable[int], range, int]:
        """Find the candidates for a match in a leading slice of `rows`.

        Return the candidates, the slice that they cover, and the number of rows that were searched by column. The
        first of these methods that applies is used:

        1. Prefilter many rows at once with numpy (sieve.py), if the plan allows it and there are enough rows.
        2. Take the rows of the plan's accounts from the index. If the plan also selects by a value, such as a
           reference, do so only if the accounts have so few rows that each can be tested.
        3. Search one column for one of the query's conditions. Without such a condition, every row is a candidate.
        """
        query = plan.query
        if plan.uses_sieve and self._is_worth_sifting(plan, batch := rows[:SIFTED_ROWS_MAX]):
            are_reversed = partial(map, self._transfers.reversed_ids.__contains__)  # gives a bool for each id
            sieve = Sieve(query, self._accounts.ids, are_reversed)
            kept = sieve.keep(self._transfers, batch)
            numbers = set(plan.accounts or ())
            if numbers:
                kept = [
                    row for row, *accounts, _ in self._transfers.payments_in(kept) if not numbers.isdisjoint(accounts)
                ]
            return kept, batch, len(batch)
        if plan.accounts is not None:
            account_rows = self._rows_of(plan.accounts, rows)
            if not plan.selects_values:
                return account_rows, rows, 0
            first_rows = list(islice(account_rows, VALUES_READ_MAX))
            if len(first_rows) < VALUES_READ_MAX:
                return first_rows, rows, 0
        is_slow = not plan.selects_values and (query.text or tests_payments(query))
        rows = rows[: PAYMENTS_READ_MAX if is_slow else ROWS_READ_MAX]
        found = self._search(plan, rows)
        return (rows, rows, 0) if found is None else (found, rows, len(rows))

    def _is_worth_sifting(self, plan: Plan, rows: range) -> bool:
        """Whether there are enough candidate rows to pay for the numpy prefilter of sieve.py."""
        account_rows = rows if plan.accounts is None else self._rows_of(plan.accounts, rows)
        return len([*islice(account_rows, SIFTED_ROWS_MIN)]) == SIFTED_ROWS_MIN

    def _rows_of(self, numbers: Sequence[int], rows: range) -> Iterable[int]:
        """Return those of these rows that name one of the accounts. Only the first VALUES_READ_MAX may be used."""
        ascending, newest_first = rows[:: rows.step], rows.step < 0
        row_lists = [
            self._index.rows_between(
                number, ascending.start, ascending.stop, VALUES_READ_MAX, newest_first=newest_first
            )
            for number in numbers
        ]
        return row_lists[0] if len(row_lists) == 1 else _merge_rows(row_lists, newest_first=newest_first)

    def _search(self, plan: Plan, rows: range) -> Iterable[int] | None:
        """Filter `rows` by one condition that can be tested on a whole column. Return None if the query has none."""
        query = plan.query
        rows_with = self._transfers.rows_with
        ascending = rows[:: rows.step]
        if plan.keys:  # The query has a reference or labels. Search for the first, in the chunks that may have all.
            chunks = self._keys.chunks_with([key for _, key in plan.keys], ascending)[:: rows.step]
            column, first_key = plan.keys[0]
            return chain.from_iterable(rows_with(column, first_key, contains, chunk[:: rows.step]) for chunk in chunks)
        if plan.by_value_date:
            day, test = (query.value_date_max, le) if query.value_date_max else (query.value_date_min, ge)
            return rows_with("value_date", day, test, rows)
        if query.caller and not query.within:
            return rows_with("caller", query.caller, eq, rows)
        if query.text and not query.within:
            row_lists = [rows_with(name, query.text.casefold(), has_text, rows) for name in SEARCHED]
            return _merge_rows(row_lists, newest_first=query.newest_first)
        if filters_by_amount_or_status(query) and len(rows) >= COLUMN_ROWS_MIN:
            first = min(rows[0], rows[-1])
            offsets = offsets_by_amount_and_status(query, *self._transfers.amounts_and_statuses(ascending))
            return self._matching_payments(query, map(first.__add__, offsets[:: rows.step]))
        if tests_payments(query):
            return self._matching_payments(query, rows)
        return self._transfers.with_status(rows, reasons_of(query.statuses)) if query.statuses else None

    def _is_selected(self, plan: Plan, row: int) -> bool:
        """Whether a candidate really has the plan's indexed values and accounts. Indexes have false positives."""
        if not plan.selects(partial(self._transfers.value, row)):
            return False
        [(source, target)] = self._transfers.accounts_of(row, row + 1)
        return plan.accounts is None or source in plan.accounts or target in plan.accounts

    def _matching_payments(self, query: ListTransfers, rows: Iterable[int]) -> Iterable[int]:
        return matching_payments(query, self._accounts.ids, self._transfers.payments_in(rows))

    def _predicate_for(self, query: ListTransfers) -> Callable[[int], bool]:
        """Return a predicate for the matching rows. It skips the checks that no row in memory can fail."""
        transfers = self._transfers
        reasons = reasons_of(query.statuses)
        by_payment, by_values = tests_payments(query), tests_values(query, transfers.columns)
        if by_values and (kinds := deciding_kinds(query)):  # The query filters by nothing but the kind.
            return lambda row: transfers.value(row, "kind") in kinds
        # Drop the rows that a tenant may not see before they count towards the page. If they were removed afterwards,
        # the short page would reveal that a hidden row matches. Only a leg whose amount the ledger may lower, as with
        # `up_to`, can be hidden here.
        may_be_hidden = query.within and not LOWERING_FLAGS.isdisjoint(transfers.columns)

        def matches(row: int) -> bool:
            if by_payment and row not in self._matching_payments(query, (row,)):
                return False
            if query.statuses and row not in transfers.with_status((row,), reasons):
                return False
            if by_values and not values_match(query, partial(transfers.value, row)):
                return False
            return not may_be_hidden or sees_row(query.within, transfers.record_at(row))

        return matches

    def _balances(self, number: int, rows: Sequence[int], *, newest_first: bool) -> tuple[int, ...]:
        """Return the account's balance after each row. The index takes the rows in ascending order."""
        order = slice(None, None, -1 if newest_first else 1)
        return tuple(self._index.balances_after(number, rows[order])[order])

    def _first_balance(self, query: ListTransfers, number: int, begin: int, end: int) -> int | None:
        """Return the account's balance where the first page begins, or None if it was not open yet."""
        if not self._was_open(query, number):
            return None
        return self._index.balance_before(number, end if query.newest_first else begin)

    def _was_open(self, query: ListTransfers, number: int) -> bool:
        """Whether the account existed where the first page begins.

        With the oldest row first, that is at `since_ns`. With the newest first, it is at `until_ns` and `until_index`.
        """
        created_index, created_ns = self._accounts.created(number)
        moment_ns = query.until_ns if query.newest_first else query.since_ns
        # A time of 0 means the bank's beginning in `since_ns`, but "no end" in `until_ns`.
        has_moment = moment_ns or not query.newest_first
        if has_moment and created_ns >= moment_ns:
            return False
        return not (query.newest_first and query.until_index and created_index > query.until_index)


def _starts(query: ListTransfers, position: Position, rows: Iterable[int]) -> tuple[Position, ...]:
    """Return the position at which to resume from each row.

    Only a query with hints needs these. Hints are filters such as `only_refunded`, which the client applies again.
    With the newest row first, a page begins before `Position.row`, so 1 is added.
    """
    return tuple([evolve(position, row=row + query.newest_first) for row in rows]) if query.has_hints else ()


def _merge_rows(lists: Sequence[Iterable[int]], *, newest_first: bool) -> Iterable[int]:
    """Merge sorted lists of rows, without duplicates."""
    return (row for row, _ in groupby(merge(*lists, reverse=newest_first)))
