"""Serve the change feed (`ListChanges`): the accounts that were opened and the recorded transfers, in log order.

A reader continues after a `ChangePosition`, which is a log index and a *place*: (40, 2) is just after the second change
of entry 40. A position depends only on the log, so it means the same on every node, and after a restart, a snapshot or
an upgrade. The list of changes is append-only. Places count rows of every kind, so a position does not depend on the
`kinds` that a query selects (K35).

The numbers of rows and of accounts both count up in log order, so a page merges two ranges. The driver reads spilled
rows on request. The rows of one page are all from memory, or all from files.

Within an entry, account openings are listed first. A transaction may really have opened an account after other rows of
the entry, but the ledger does not record that order.

The multiples of INDEX_STEP divide the log indexes into *generations*, and a restore continues the log in a new one. Say
a reader has seen entry 900, and the bank is then restored from a backup that ends at entry 800. The reader's position
is now in an earlier generation, after the last change that has survived there. So its next page has a `Rollback`, which
says that changes were undone. That page ends in a later generation, so the rollback is reported only once.

See docs/reference/rules.md for K35.
"""

from bisect import bisect_right
from itertools import chain, repeat
from operator import attrgetter
from typing import Final

import attrs

from bankd.core.ledger.digest import stamp_hash
from bankd.core.ledger.queries import (
    ChangePosition,
    ChangeRecord,
    ChangesPage,
    ListChanges,
    ListTransfers,
    NotFound,
    Position,
    Rollback,
    Stamp,
    TransfersPage,
    page_limit,
)
from bankd.core.ledger.reads.history import History
from bankd.core.ledger.spilled import LastRow, PageRead, PageWanted
from bankd.core.ledger.state.accounts import OPENING_NUMBER, Accounts
from bankd.core.ledger.state.transfers import Transfers
from bankd.types import INDEX_STEP, AccountId, LegKind, LogIndex

_order: Final = attrgetter("position.index", "position.place")  # of a change; tuples compare faster than positions


def _generation_end(position: ChangePosition) -> LogIndex:
    """Return the last log index of the generation that has this position."""
    return LogIndex((position.index // INDEX_STEP + 1) * INDEX_STEP - 1)


@attrs.define(eq=False)
class Changes:
    _accounts: Accounts
    _transfers: Transfers
    _history: History
    _stamp: Stamp | None = None  # the last result of `newest_stamp`

    def page(self, query: ListChanges, applied_index: LogIndex) -> ChangesPage | NotFound | PageWanted:
        """Answer a query from the state after `applied_index`.

        There are three cases:

        1. The query has no position, or is at the end of the log. It gets no changes, only the position to go on from.
        2. The rows after its position are in history files. Return a `PageWanted`. The driver must read those rows, and
           pass them to `spilled_page`.
        3. They are in memory. Read a page of them, merge the account openings in, and cut the result at the limit.
        """
        number = None if query.account is None else self._accounts.numbers.get(query.account)
        if number is None and query.account is not None:
            return NotFound()
        latest = ChangePosition(LogIndex(applied_index + 1), 0)
        if query.after is None or query.after >= latest:
            return ChangesPage((), query.after or latest, more=False)
        limit = page_limit(query.limit)
        generation_end = _generation_end(query.after)
        if self._is_spilled(query.after):
            cursor = Position(applied_index, rows=len(self._transfers), row=0)
            end = self._transfers.first_row  # the first row in memory
            wanted = PageWanted(
                ListTransfers(query.account, limit=limit, position=cursor, kinds=query.kinds),
                number,
                begin=0,
                end=end,
                opening=0,
                wants_balance=False,
                after=query.after,
                openings=self._openings_at(query.after.index),
            )
            last_spilled_index, _ = self._transfers.runs.moment(end - 1)
            # Passing `generation_end` makes the driver fetch what `_rollback` needs. That is unnecessary if the files
            # end within the position's generation: a row after the position has then survived, so nothing was rolled
            # back.
            return (
                attrs.evolve(wanted, generation_end=generation_end) if generation_end < last_spilled_index else wanted
            )
        # Case 3. A rollback is possible only if the log has gone on to a later generation.
        rollback = (
            self._rollback(query.after, self._last_row(generation_end)) if generation_end < applied_index else None
        )
        first_number, first_row = self._next_after(query.after)
        # These are the numbers of the accounts whose openings may be on the page. One more than the limit shows whether
        # another page follows. A query for one account can only get the opening of that account.
        openings = range(first_number, len(self._accounts.ids))[: limit + 1] if number is None else (number,)
        cursor = Position(applied_index, rows=len(self._transfers), row=first_row)
        rows_wanted = ListTransfers(query.account, limit=limit, position=cursor, kinds=query.kinds)
        transfers = self._history.page(rows_wanted, applied_index)
        assert isinstance(transfers, TransfersPage), f"{query.account} exists"
        changes = [self._opening(opened, number) for opened in openings if opened >= first_number]
        changes = sorted([*changes, *self._transfer_changes(transfers)], key=_order)
        page_end = latest if transfers.next is None else self._position_after(transfers.next.row - 1)
        # Drop the openings after the last row that was read, because unread rows may come before them.
        del changes[bisect_right(changes, (page_end.index, page_end.place), key=_order) :]
        if len(changes) > limit:
            return ChangesPage(tuple(changes[:limit]), changes[limit - 1].position, more=True, rollback=rollback)
        return ChangesPage(tuple(changes), page_end, more=transfers.next is not None, rollback=rollback)

    def spilled_page(
        self, wanted: PageWanted, after: ChangePosition, read: PageRead, applied_index: LogIndex
    ) -> ChangesPage:
        """Build a page of changes from the transfers that the driver has read from history files."""
        rollback = None if wanted.generation_end is None else self._rollback(after, read.last_of_generation)
        page = self._spilled_changes(wanted, after, read, applied_index)
        # A page that `is_unfinished` is filled up by another read before the client gets it. A *scan*, which is a query
        # whose filter may reject most rows, may examine only so many rows for one page (plan.py). If it has stopped
        # inside the files, the page must end here, because another read would count the examined rows from 0 again.
        may_continue = read.end.next_row is None or not wanted.plan.is_scan
        return attrs.evolve(page, rollback=rollback, is_unfinished=page.more and may_continue)

    def _spilled_changes(
        self, wanted: PageWanted, after: ChangePosition, read: PageRead, applied_index: LogIndex
    ) -> ChangesPage:
        """Merge the transfers in `read` with the openings up to the end of that read, and cut the page at the limit."""
        assert read.end_position is not None, f"{read} says not where it ends"
        # The read ended in the entry at `index`, after this many of its rows.
        index, rows_of_entry = read.end_position
        limit = wanted.query.limit
        number = wanted.number
        first_number, _ = self._next_after(after)
        end_number = self._accounts.first_opened_at(LogIndex(index + 1))
        openings = range(first_number, end_number)[: limit + 1] if number is None else (number,)
        changes = [self._opening(opened, number) for opened in openings if first_number <= opened < end_number]
        balances = read.balances or repeat(None)
        entries = {transfer.record.index for transfer in read.transfers}
        opening_counts = {entry: self._openings_at(entry) for entry in entries}
        for transfer, place, balance in zip(read.transfers, read.places, balances, strict=False):
            record = self._transfers.complete(transfer)
            # The files count only an entry's rows. Add its openings, and 1 for the position after this row.
            place += opening_counts[record.index] + 1
            changes.append(ChangeRecord(ChangePosition(record.index, place), record, balance))
        changes.sort(key=_order)
        if len(changes) > limit:
            return ChangesPage(tuple(changes[:limit]), changes[limit - 1].position, more=True)
        has_more_in_memory = wanted.end < len(self._transfers) or end_number < len(self._accounts.ids)
        if read.end.next_row is None and not has_more_in_memory:  # The files are read to their end, too.
            return ChangesPage(tuple(changes), ChangePosition(LogIndex(applied_index + 1), 0), more=False)
        return ChangesPage(tuple(changes), ChangePosition(index, self._openings_at(index) + rows_of_entry), more=True)

    def accounts_changed_after(self, position: ChangePosition) -> set[AccountId] | None:
        """Return the accounts of the changes after a position, or None if that needs history files."""
        if self._is_spilled(position):
            return None
        first_number, first_row = self._next_after(position)
        ids = self._accounts.ids
        pairs = self._transfers.accounts_of(first_row, len(self._transfers))
        return {*ids[first_number:], *map(ids.__getitem__, set(chain.from_iterable(pairs)))}

    def newest_stamp(self, index: int) -> Stamp | None:
        """Return the stamp of the entry at `index`, which is the last entry with a client write.

        A backup uses the stamp to recognize this write later. It is a hash of the entry's first change that is not an
        expiry. Return None if the entry only refused to open an account, or if its rows were spilled before the stamp
        was cached.
        """
        if self._stamp is None or self._stamp.index != index:
            self._stamp = self._find_stamp(index)
        return self._stamp

    def _find_stamp(self, index: int) -> Stamp | None:
        accounts, transfers = self._accounts, self._transfers
        if (number := accounts.first_opened_at(index)) < len(accounts.ids):
            return Stamp(index, stamp_hash(*accounts.created(number), accounts.ids[number]))
        for row in range(self._first_row_after(index - 1), self._first_row_after(index)):
            if row < transfers.first_row:
                return None
            if transfers.value(row, "kind") != LegKind.EXPIRE:
                return Stamp(index, stamp_hash(*transfers.runs.moment(row), transfers.record_at(row).tx_id))
        return None

    def _rollback(self, after: ChangePosition, row: LastRow | None) -> Rollback | None:
        """Return the rollback for a position in an earlier generation, or None if nothing before it was discarded.

        `row` is the last row up to the end of that generation.
        """
        # The last surviving change is `row`, or the last account opening up to the end of the generation.
        last_opened = self._accounts.first_opened_at(_generation_end(after) + 1) - 1
        opened_index, opened_ns = self._accounts.created(last_opened)
        if row is not None and row.index >= opened_index:
            last, time_ns = ChangePosition(row.index, self._openings_at(row.index) + row.rows), row.time_ns
        else:
            index = LogIndex(opened_index)
            last, time_ns = ChangePosition(index, self._openings_at(index)), opened_ns
        # A restore never splits an entry, so every position up to the end of the entry of `last` has survived.
        if after <= ChangePosition(LogIndex(last.index + 1), 0):
            return None
        # If nothing of its generation has survived, the reader followed another history, and may lack earlier changes.
        return Rollback(last, time_ns, may_have_missed=_generation_end(last) < _generation_end(after))

    def _last_row(self, until: LogIndex) -> LastRow | None:
        """Return the last row up to this log index, if there is one. No later row may be in a history file."""
        end = self._first_row_after(until)
        if not end:
            return None
        index, time_ns = self._transfers.runs.moment(end - 1)
        return LastRow(index, end - self._first_row_after(index - 1), time_ns)

    def _is_spilled(self, position: ChangePosition) -> bool:
        """Whether the first transfer after this position is in a history file."""
        transfers = self._transfers
        if not transfers.first_row:
            return False
        last_index, _ = transfers.runs.moment(transfers.first_row - 1)
        if position.index != last_index:
            return position.index < last_index
        _, next_row = self._next_after(position)
        return next_row < transfers.first_row

    def _openings_at(self, index: LogIndex) -> int:
        """Return how many accounts this entry opened."""
        return self._accounts.first_opened_at(LogIndex(index + 1)) - self._accounts.first_opened_at(index)

    def _first_row_after(self, index: int) -> int:
        """Return the first row that was recorded after this log index.

        The result is correct only if the next entry has a row in memory.
        """
        row = self._transfers.runs.first_row_after(LogIndex(index))
        return len(self._transfers) if row is None else row

    def _next_after(self, position: ChangePosition) -> tuple[int, int]:
        """Return the numbers of the first account and of the first row after a position."""
        index, place = position.index, position.place
        first_number, end_number = self._accounts.first_opened_at(index), self._accounts.first_opened_at(index + 1)
        openings = end_number - first_number
        # An entry's first places are its openings, and the remaining ones are its rows.
        row = self._first_row_after(index - 1) + max(place - openings, 0)
        # Do not go past the entry's end. A client may send a position from another bank, where it had more changes.
        next_row = min(row, self._first_row_after(index))
        # `@opening` exists from the start, so it is never listed as a change.
        next_number = max(first_number + min(place, openings), OPENING_NUMBER + 1)
        return next_number, next_row

    def _opening(self, number: int, queried_number: int | None) -> ChangeRecord:
        """Return the change that opened an account. It has a balance only if the query names an account."""
        account = self._accounts.as_opened(number)
        place = number - self._accounts.first_opened_at(account.created_index) + 1
        balance = None if queried_number is None else account.balance
        return ChangeRecord(ChangePosition(account.created_index, place), account, balance)

    def _transfer_changes(self, page: TransfersPage) -> list[ChangeRecord]:
        rows = zip(page.rows, page.records, page.balances or repeat(None), strict=False)
        shifts = {index: self._place_offset(index) for index in {record.index for record in page.records}}
        return [
            ChangeRecord(ChangePosition(record.index, row + shifts[record.index]), record, balance)
            for row, record, balance in rows
        ]

    def _position_after(self, row: int) -> ChangePosition:
        index, _ = self._transfers.runs.moment(row)
        return ChangePosition(index, row + self._place_offset(index))

    def _place_offset(self, index: LogIndex) -> int:
        """Return the offset that converts a row number in this entry to the place just after that row."""
        return self._openings_at(index) - self._first_row_after(index - 1) + 1
