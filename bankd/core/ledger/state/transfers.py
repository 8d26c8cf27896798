"""Store the history: one row for each transfer or other leg of a transaction, accepted or refused (K10).

The appliers `add` the ids of a Raft log entry and then `record` its rows, and the modules in reads/ query them. Spilled
rows are evicted from memory (`forget`). `first_row` is the oldest row that is not evicted. The columns are trimmed only
now and then, so they may begin earlier, at row `self.index.base`. Row `r` is at offset `r - base` in them. A `begin`
and an `end` are a half-open range of rows.

A transfer is a row in a few columns, which an index finds by its id. There is no object for each transfer, so the
garbage collector has nothing to visit. With an id of 36 characters, a transfer takes 175 to 200 bytes of memory: 96 for
the id, 32 for the row number, 20 to 40 for the dict, 8 for the list of ids, and 18 for the columns. A batch of
ascending ids can be indexed as a sorted run (`SortedRuns`), which needs neither row numbers nor the dict. Each log
entry takes another 24 bytes.

Invariants
- Rows are in the order in which the transfers were decided, and never change. Those before `first_row` are in history
  files, and have left the memory. `read_back` has some of them while one entry or one read needs them.
- The rows of an entry are consecutive. So its log index and timestamp are stored once, and found by bisection (`runs`).
- A row has the number `NO_ACCOUNT` for a source or target that it does not name, or that did not exist at the time. If
  such a row was refused, `_unknown_pairs` has the ids of its source and its target. The row does not change if the
  account is opened later.
- Only transfers and captures have an amount other than 0, so every sum over the rows that took effect is right.
- `_reversals` maps an original's id to its successful reversals in memory (K20). An original has at most REVERSALS_MAX
  reversals, files included, and together they return at most its amount.
- `first_balances` has the balance of each account before `first_row`, by number. An account whose number is beyond
  the end of that array had its opening balance.

Limits: a column can name 2**32 accounts.

See docs/reference/rules.md for codes such as K10.
"""

from array import array
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from itertools import accumulate, chain, pairwise
from operator import countOf
from typing import Any, Final

import attrs

from bankd.core.columns import NO_VALUES, STORED, Values
from bankd.core.days import day_number
from bankd.core.ledger.commands import TransferRecord
from bankd.core.ledger.spilled import Payments, Spilled, SpilledTransfer
from bankd.core.ledger.state.accounts import OPENING_NUMBER, Accounts
from bankd.core.ledger.state.blocks import TransferRows
from bankd.core.ledger.state.currencies import currency_of_leg
from bankd.core.ledger.state.entry_runs import EntryRuns
from bankd.core.ledger.state.read_back import NOTHING_READ, ReadBack
from bankd.core.ledger.state.sparse_column import SparseColumn
from bankd.core.ledger.state.transfer_index import TransferIndex, add_some
from bankd.types import (
    DEFAULT_CURRENCY,
    RECORDED_REASONS,
    REVERSALS_MAX,
    AccountId,
    Currency,
    LegKind,
    LogIndex,
    Reason,
    TimeNs,
    TransferStatus,
    TxId,
)

# No transfer can name `@opening` (K5), so its number is free to mean "no such account".
NO_ACCOUNT: Final = OPENING_NUMBER

# The reasons of rows for which `available` is recorded, and what it is then.
WITH_AVAILABLE: Final = (
    Reason.INSUFFICIENT_FUNDS.number,  # what the source had available
    Reason.INVALID_REVERSAL.number,  # what was left to reverse
    Reason.CEILING_EXCEEDED.number,  # the target's room below its ceiling, at least 0
    Reason.CHECK_FAILED.number,  # the value that was found, which may be negative
    Reason.HOLD_EXCEEDED.number,  # what the hold still had
)

# The fewest ids that `add_whole` indexes as a sorted run. A shorter run saves little time, and slows searches down.
RUN_ROWS_MIN: Final = 16

_OK: Final = int(TransferStatus.COMMITTED_OK)
_INVALID_ACCOUNT: Final = Reason.INVALID_ACCOUNT
_REASON_AND_STATUS: Final = {
    number: (reason, reason.status) for number, reason in RECORDED_REASONS.items()
}  # by status byte


class RowsByHold:
    """The index by hold id: which rows in memory have changed a hold. Only reads of holds use it.

    History files have an index of their own.
    """

    def __init__(self) -> None:
        # Tuples take the least memory. They are cheap to copy, because at most 201 rows change one hold: 100 partial
        # captures or releases (K39), 100 extensions (K61), and the row that ends it.
        self._rows: dict[str, tuple[int, ...]] = {}

    def find(self, hold_id: str) -> tuple[int, ...]:
        return self._rows.get(hold_id, ())

    def add(self, rows: Iterable[tuple[int, str]]) -> None:
        """Add rows that took effect, in order, each with the id of its hold."""
        known = self._rows
        for row, hold_id in rows:
            known[hold_id] = (*known[hold_id], row) if hold_id in known else (row,)

    def forget(self, hold_ids: Iterable[str]) -> None:
        """Forget the oldest row of each of these holds."""
        for hold_id in hold_ids:
            if later := self._rows.pop(hold_id)[1:]:
                self._rows[hold_id] = later


@attrs.define(eq=False)
class Original:
    """A transfer that moved money and is no reversal itself, with what is left to reverse (K20)."""

    source: int
    target: int
    left: int
    reversals: int = 0

    def left_for(self, source: int, target: int) -> int:
        """Return how much a transfer from `source` to `target` may return."""
        is_opposite = (source, target) == (self.target, self.source)
        return self.left if is_opposite and self.reversals < REVERSALS_MAX else 0

    def take(self, amount: int) -> None:
        self.left -= amount
        self.reversals += 1

    def give_back(self, amount: int) -> None:
        """Undo `take`."""
        self.left += amount
        self.reversals -= 1


@attrs.define(eq=False)
class Transfers:
    """Owns the recorded transfers. The accounts are only read here.

    `spilled` says what the history files have: all rows before `first_row`, and perhaps some that are still in memory.
    """

    _accounts: Accounts
    spilled: Spilled | None = None
    # The count of rows that are neither transfers nor captures, history files included.
    other_rows: int = attrs.field(init=False, default=0)
    runs: EntryRuns = attrs.field(init=False, factory=EntryRuns)  # the first row, log index and time of each entry
    index: TransferIndex = attrs.field(init=False)  # finds a row by its id
    _sources: "array[int]" = attrs.field(init=False, factory=lambda: array("I"))
    _targets: "array[int]" = attrs.field(init=False, factory=lambda: array("I"))
    _amounts: "array[int]" = attrs.field(init=False, factory=lambda: array("q"))
    _statuses: bytearray = attrs.field(init=False, factory=bytearray)  # one `Reason` per row
    _available: dict[int, int] = attrs.field(init=False, factory=dict)  # by row; see WITH_AVAILABLE
    _unknown_pairs: dict[int, tuple[AccountId, AccountId]] = attrs.field(init=False, factory=dict)
    _optional: dict[str, SparseColumn] = attrs.field(init=False, factory=dict)  # by name; created on first use
    _reversals: dict[str, list[int]] = attrs.field(init=False, factory=dict)
    _by_hold: RowsByHold = attrs.field(init=False, factory=RowsByHold)
    first_balances: "array[int]" = attrs.field(init=False, factory=lambda: array("q"))
    read_back: ReadBack = attrs.field(init=False, default=NOTHING_READ)

    def __attrs_post_init__(self) -> None:
        self.index = TransferIndex(0 if self.spilled is None else self.spilled.rows)

    @property
    def reversed_ids(self) -> Collection[str]:
        """The ids of the rows that have a reversal in memory."""
        return self._reversals

    @property
    def reversal_count(self) -> int:
        """The number of reversals that are in memory, whatever their outcome."""
        return len(self._optional["reverses"].rows) if "reverses" in self._optional else 0

    @property
    def columns(self) -> Collection[str]:
        """The names of the optional columns in which a row in memory may have a value."""
        return self._optional.keys()

    def __len__(self) -> int:
        """Return the number of transfers that were ever recorded."""
        return self.index.base + len(self._statuses)

    @property
    def first_row(self) -> int:
        """The first row that is in memory."""
        return self.index.first

    def find_write_index(self) -> int | None:
        """Return the log index of the newest row other than an expiry, or 0. Return None if it may be in a file."""
        kinds = self._optional.get("kind")
        for row in reversed(range(self.first_row, len(self))):
            if kinds is None or kinds.at(row) != LegKind.EXPIRE:
                return self.runs.moment(row)[0]
        return None if self.first_row else 0

    # Rows in history files

    def forget(self, end: int) -> None:
        """Forget the rows before row `end`. They are in history files."""
        begin, base = self.first_row, self.index.base
        rows = slice(begin - base, end - base)
        statuses = self._statuses[rows]
        balances = self.first_balances
        balances += self._accounts.initial_balances(len(balances))
        self.replay(balances, begin, end)
        for offset in places(statuses, *WITH_AVAILABLE):
            del self._available[begin + offset]
        for offset in named_rows(statuses, self._sources[rows], self._targets[rows]):
            del self._unknown_pairs[begin + offset]
        for offset, original in self.block("reverses", begin, end).items():
            if statuses[offset] == _OK:
                self._reversals[original].remove(begin + offset)
                if not self._reversals[original]:
                    del self._reversals[original]
        self._by_hold.forget([id_ for offset, id_ in self.block("hold", begin, end).items() if statuses[offset] == _OK])
        for optional in self._optional.values():
            optional.forget(end)
        self.runs.forget(end)
        forgotten = self.index.forget(end)  # how many rows to trim from the columns now, which may be 0
        for column in (self._sources, self._targets, self._amounts, self._statuses):
            del column[:forgotten]

    def first_balance(self, number: int) -> int:
        """Return an account's balance before `first_row`, or its opening balance if it was opened later."""
        if number < len(self.first_balances):
            return self.first_balances[number]
        return self._accounts.initial_balances(number, number + 1)[0]

    def first_balances_of(self, accounts: int) -> "array[int]":
        """Return the `first_balance` of each account whose number is below `accounts`."""
        return self.first_balances[:accounts] + self._accounts.initial_balances(len(self.first_balances), accounts)

    def replay(self, balances: "array[int]", begin: int, end: int) -> None:
        """Add to the balances, which are by account number, what these rows in memory have moved."""
        rows = slice(begin - self.index.base, end - self.index.base)
        sources, targets = self._sources[rows], self._targets[rows]
        self._accounts.arrays.replay(balances, sources, targets, self._amounts[rows], self._statuses[rows])

    def undo(self, gains: list[int] | defaultdict[int, int], begin: int = 0) -> None:
        """Subtract from `gains` what the rows in memory, from row `begin` on, have added to each account."""
        columns = (self._sources, self._targets, self._amounts, self._statuses)
        skipped = begin - self.index.base
        rows = zip(*[column[skipped:] if skipped > 0 else column for column in columns], strict=True)
        for source, target, amount, status in rows:
            if status == _OK:
                gains[source] += amount
                gains[target] -= amount

    # Recording

    def add(self, tx_ids: Sequence[TxId]) -> list[bool] | None:
        """Add the ids that are not recorded yet, in order. The caller then passes their rows to `record`.

        Return for each id whether it is new, or None if all are.
        """
        spilled = self.read_back.by_id
        if spilled and not spilled.keys().isdisjoint(tx_ids):
            return add_some(self.index.add, tx_ids, [tx_id not in spilled for tx_id in tx_ids])
        if len(tx_ids) >= self._accounts.large_batch_rows and self.index.add_as_run(tx_ids):
            return None
        return self.index.add(tx_ids)

    def add_each(self, batches: Sequence[Sequence[TxId]]) -> list[bool] | None:
        """Like `add` with the ids of all batches. Each is added separately, so that it may become a sorted run."""
        added = list(map(self.add, batches))
        if not any(added):  # Every result is None, so all ids are new.
            return None
        return list(chain.from_iterable([new or [True] * len(ids) for new, ids in zip(added, batches, strict=True)]))

    def add_whole(self, tx_ids: Sequence[TxId], sizes: Sequence[int]) -> list[bool] | None:
        """Add the row ids of transactions, in order. A transaction is skipped entirely if one of its ids is taken.

        `sizes` has the number of ids of each transaction. Return for each transaction whether it is new, or None if all
        are.
        """
        spilled, index = self.read_back.by_id.keys(), self.index
        is_large = len(tx_ids) >= min(self._accounts.large_batch_rows, RUN_ROWS_MIN)
        if is_large and spilled.isdisjoint(tx_ids) and index.add_as_run(tx_ids):
            return None
        added = dict.fromkeys(tx_ids)  # an ordered set
        is_new: list[bool] | None = None
        # Go through the transactions one by one only if an id occurs twice, or is already recorded.
        if len(added) < len(tx_ids) or not spilled.isdisjoint(added) or index.has_any(added):
            added, is_new = {}, []
            for begin, end in pairwise([0, *accumulate(sizes)]):
                ids = tx_ids[begin:end]
                is_new.append(added.keys().isdisjoint(ids) and spilled.isdisjoint(ids) and not index.has_any(ids))
                added.update(dict.fromkeys(ids if is_new[-1] else ()))
        all_new = index.add(list(added)) is None
        assert all_new, "an id was added twice"
        return is_new

    def record(self, rows: TransferRows, index: LogIndex, time_ns: TimeNs) -> None:
        """Record the transfers whose ids were just added."""
        if not rows.statuses:
            return  # only retries: an entry without rows would make the bisection longer
        self.runs.append(len(self), index, time_ns)
        self._append(rows)
        if "kind" in rows.optional:
            kinds = rows.optional["kind"]
            self.other_rows += len(kinds) - countOf(kinds.values(), LegKind.CAPTURE)
        if "reverses" in rows.optional:
            possible = self._add_reversals(rows)
            assert possible, "a reversal returned more than was left"
        assert len(self._statuses) == len(self.index.ids), f"{len(self.index.ids)} ids for {len(self._statuses)} rows"

    def extend(self, rows: TransferRows) -> bool:
        """Append transfers from a snapshot. Return whether all their ids are new, and their reversals valid."""
        self._append(rows)
        return self.index.extend(rows.ids) and self._add_reversals(rows)

    def _append(self, rows: TransferRows) -> None:
        """Append all columns except the ids, which are in the index."""
        first = len(self)
        self._sources += rows.sources
        self._targets += rows.targets
        self._amounts += rows.amounts
        self._statuses += rows.statuses
        if rows.available:
            refused = places(rows.statuses, *WITH_AVAILABLE)
            self._available.update(zip([first + row for row in refused], rows.available, strict=True))
        if rows.unknown_pairs:
            refused = named_rows(rows.statuses, rows.sources, rows.targets)
            self._unknown_pairs.update(zip([first + row for row in refused], rows.unknown_pairs, strict=True))
        for name, values in rows.optional.items():
            if name not in self._optional:
                self._optional[name] = SparseColumn(STORED[name])
            self._optional[name].extend(first, values)
            if name == "hold":
                self._by_hold.add([(first + row, id_) for row, id_ in values.items() if rows.statuses[row] == _OK])

    def _add_reversals(self, rows: TransferRows) -> bool:
        """Add the successful reversals among `rows`, which were just appended, to `_reversals`.

        Return whether all were possible. A reversal passes untested if its original may be in an unread history file.
        """
        first = len(self) - len(rows.statuses)
        for offset, reverses in rows.reverses.items():
            if rows.statuses[offset] != _OK:
                continue
            row = self.find_row(TxId(reverses))
            if row is None:
                # The original is not in memory. That is valid only if a history file may contain it.
                if self.spilled is None or not self.spilled.ids.in_doubt((reverses,)):
                    return False
            else:
                precedes_reversal = row < first + offset
                original = self.original(row) if precedes_reversal else None
                if original is None:
                    return False
                if rows.amounts[offset] > original.left_for(rows.sources[offset], rows.targets[offset]):
                    return False
            self._reversals.setdefault(reverses, []).append(first + offset)
        return True

    # Single transfers

    def find_row(self, tx_id: TxId) -> int | None:
        """Return the row with this id, if it is in memory or was read back."""
        row = self.index.find(tx_id)
        return self.read_back.by_id.get(tx_id) if row is None else row

    def find(self, tx_id: TxId) -> TransferRecord | None:
        """Return what was recorded, if it is in memory or was read back."""
        row = self.find_row(tx_id)
        if row is None:
            return None
        record, reversals = self.record_at(row), self._reversals_of(tx_id)
        if not reversals:
            return record
        return attrs.evolve(record, reversed=sum(reversals.values()), reversals=tuple(reversals))

    def find_with_sum(self, tx_id: TxId) -> TransferRecord | None:
        """Like `find`, but without the ids of its reversals, whose rows need not have been read back."""
        row = self.find_row(tx_id)
        if row is None:
            return None
        record = self.record_at(row)
        returned, _ = self.returned(tx_id, self.read_back, len(self))
        return attrs.evolve(record, reversed=returned) if returned else record

    def original(self, row: int) -> Original | None:
        """Return what is left to reverse of the transfer in a row, or None if it cannot be reversed."""
        if row < self.first_row:
            spilled = self.read_back.rows[row]
            record, source, target = spilled.record, spilled.source, spilled.target
            tx_id, amount = record.tx_id, record.amount
            can_be_reversed = record.status == _OK and not record.reverses
        else:
            place = row - self.index.base
            source, target, amount = self._sources[place], self._targets[place], self._amounts[place]
            tx_id = self.index.ids[place]
            can_be_reversed = self._statuses[place] == _OK and not self.value(row, "reverses")
        if not can_be_reversed or amount == 0:
            return None
        returned, count = self.returned(tx_id, self.read_back, len(self))
        return Original(source, target, amount - returned, count)

    def returned(self, tx_id: TxId, read_back: ReadBack, end: int) -> tuple[int, int]:
        """Return the total amount and the number of the reversals of a transfer that are before row `end`."""
        returned, count = read_back.returned.get(tx_id, (0, 0))
        if tx_id not in self._reversals:
            return returned, count
        # `read_back` already counts the reversals in files, even if they are still in memory.
        spilled_rows = 0 if self.spilled is None else self.spilled.rows
        recent = [row for row in self._reversals[tx_id] if spilled_rows <= row < end]
        return returned + sum([self._amounts[row - self.index.base] for row in recent]), count + len(recent)

    def without_reversals_in_memory(self, tx_ids: Iterable[TxId]) -> frozenset[str]:
        """Return those of these ids that no row in memory reverses."""
        return frozenset([tx_id for tx_id in tx_ids if tx_id not in self._reversals])

    def _reversals_of(self, tx_id: TxId) -> dict[TxId, int]:
        """Return the ids and amounts of the successful reversals of a transfer, in order."""
        spilled = [self.read_back.rows[row].record for row in self.read_back.reversals.get(tx_id, ())]
        amounts = {record.tx_id: record.amount for record in spilled}
        for row in self._reversals.get(tx_id, ()):
            offset = row - self.index.base
            amounts[self.index.ids[offset]] = self._amounts[offset]
        return amounts

    def rows_of_hold(self, hold_id: TxId) -> list[int]:
        """Return the rows that changed a hold, as far as they are in memory or were read back."""
        return sorted({*self.read_back.of_hold.get(hold_id, ()), *self._by_hold.find(hold_id)})

    def value(self, row: int, name: str) -> Any:
        """Return the value of a row in memory in an optional column, or None if it has none."""
        return self._optional[name].at(row) if name in self._optional else None

    def id_at(self, row: int) -> TxId:
        return self.index.ids[row - self.index.base]

    def record_at(self, row: int) -> TransferRecord:
        """Return what was recorded in a row, without later reversals."""
        if row < self.first_row:
            return self.complete(self.read_back.rows[row])
        values = {name: value for name, column in self._optional.items() if (value := column.at(row)) is not None}
        return self._record_in_memory(row, values)

    def records_at(self, rows: Sequence[int]) -> tuple[TransferRecord, ...]:
        """Return `record_at` of rows in memory that ascend or descend. Reading column by column is quicker."""
        values_by_row: dict[int, dict[str, Any]] = {row: {} for row in rows}
        if rows:
            first, last = sorted((rows[0], rows[-1]))
            for name, column in self._optional.items():
                column.fill(name, values_by_row, first, last)
        return tuple([self._record_in_memory(row, values) for row, values in values_by_row.items()])

    def _record_in_memory(self, row: int, values: Values) -> TransferRecord:
        offset = row - self.index.base
        return self._make_record(
            self.index.ids[offset],
            (self._sources[offset], self._targets[offset]),
            self._unknown_pairs.get(row),
            self._amounts[offset],
            self._statuses[offset],
            self.runs.moment(row),
            self._available.get(row),
            values,
        )

    def complete(self, spilled: SpilledTransfer) -> TransferRecord:
        """Return a row of a history file with what only the ledger knows: its accounts' ids, and its currency."""
        record = spilled.record
        names = (record.source, record.target) if record.source or record.target else None
        numbers = (spilled.source, spilled.target)
        status_byte = record.reason.number
        moment = (record.index, record.time_ns)
        return self._make_record(
            record.tx_id, numbers, names, record.amount, status_byte, moment, record.available, record.optional
        )

    def _make_record(
        self,
        tx_id: TxId,
        numbers: tuple[int, int],
        names: tuple[AccountId, AccountId] | None,
        amount: int,
        status_byte: int,
        moment: tuple[LogIndex, TimeNs],
        available: int | None,
        values: Values,
    ) -> TransferRecord:
        """Build a record. `numbers` identify source and target, and `names` are their ids if the row stores them."""
        source, target = numbers
        ids = self._accounts.ids
        reason, status = _REASON_AND_STATUS[status_byte]
        index, time_ns = moment
        names = names or (ids[source] if source else AccountId(""), ids[target] if target else AccountId(""))
        source_id, target_id = names
        missing = missing_accounts(names, source, target, values) if reason is _INVALID_ACCOUNT else ()
        is_default = "currency" not in values and "kind" not in values
        currency = self._accounts.currencies.by_number[0] if is_default else self._currency(source, values)
        # The arguments are positional for speed. `0, ()` are `reversed` and `reversals`, which `find` fills in.
        return TransferRecord(
            tx_id, source_id, target_id, amount, status, index, time_ns, available, values, 0, (), missing, reason,
            currency,
        )  # fmt: skip

    def _currency(self, source: int, values: Values) -> Currency:
        """Return the currency of the amounts in a row."""
        kind, code = values.get("kind"), values.get("currency", "")
        if kind is not None:
            if kind == LegKind.CURRENCY:
                return currency_of_leg(values)
            if kind in (LegKind.UPDATE, LegKind.CHECK):
                return self._accounts.currency(source)
        return self._accounts.currencies.find(code) or Currency(code, DEFAULT_CURRENCY.exponent)

    # Ranges of rows in memory

    def rows(self, begin: int, end: int) -> TransferRows:
        assert begin >= self.first_row, f"row {begin} is in a history file"
        span = slice(begin - self.index.base, end - self.index.base)
        statuses, sources, targets = bytes(self._statuses[span]), self._sources[span], self._targets[span]
        return TransferRows(
            ids=self.index.ids[span],
            sources=sources,
            targets=targets,
            amounts=self._amounts[span],
            statuses=statuses,
            available=array("q", [self._available[begin + row] for row in places(statuses, *WITH_AVAILABLE)]),
            unknown_pairs=[self._unknown_pairs[begin + row] for row in named_rows(statuses, sources, targets)],
            optional={name: values for name, column in self._optional.items() if (values := column.block(begin, end))},
        )

    def payments(self, begin: int, end: int, *, with_dates: bool) -> Payments:
        """Return what these rows have moved, and when."""
        rows = slice(begin - self.index.base, end - self.index.base)
        runs, _ = self.runs.rows(begin, end, end - begin)
        moved = (self._sources[rows], self._targets[rows], self._amounts[rows], bytes(self._statuses[rows]))
        first_rows = [row - begin for row in runs.first_rows]
        dates = self.block("value_date", begin, end) if with_dates else {}
        return Payments(*moved, first_rows, runs.times, list(dates), list(map(day_number, dates.values())))

    def amounts_and_statuses(self, rows: range) -> "tuple[array[int], bytes]":
        return self._amounts[self._span_of(rows)], bytes(self._statuses[self._span_of(rows)])

    def sources_and_targets(self, rows: range) -> "tuple[array[int], array[int]]":
        return self._sources[self._span_of(rows)], self._targets[self._span_of(rows)]

    def ids_of(self, rows: range) -> Sequence[TxId]:
        return self.index.ids[self._span_of(rows)]

    def _span_of(self, rows: range) -> slice:
        return slice(rows.start - self.index.base, rows.stop - self.index.base)

    def numbers(self, name: str, rows: range) -> tuple[Sequence[int], Sequence[int]]:
        """Return those of these rows that have a value in an optional column of numbers, and their values."""
        if (column := self._optional.get(name)) is None:
            return (), ()
        part = slice(bisect_left(column.rows, rows.start), bisect_left(column.rows, rows.stop))
        return column.rows[part], column.values[part]

    def block(self, name: str, begin: int, end: int) -> dict[int, Any]:
        """Return the values of these rows in an optional column, by row counted from `begin`."""
        return self._optional[name].block(begin, end) if name in self._optional else {}

    def first_row_at(self, time_ns: int) -> int:
        """Return the first row that was recorded at this time or later, or the number of rows if there is none.

        If the result is `first_row`, the row may be an earlier one in a history file.
        """
        return self._clamp_to_memory(self.runs.first_row_at(time_ns))

    def first_row_after(self, index: LogIndex) -> int:
        """Return the first row that was recorded after this log index, or the number of rows if there is none.

        If the result is `first_row`, the row may be an earlier one in a history file.
        """
        return self._clamp_to_memory(self.runs.first_row_after(index))

    def _clamp_to_memory(self, row: int | None) -> int:
        return len(self) if row is None else max(row, self.first_row)

    def accounts_of(self, begin: int, end: int) -> Iterator[tuple[int, int]]:
        """Yield the numbers of the source and the target of these rows."""
        rows = slice(begin - self.index.base, end - self.index.base)
        return zip(self._sources[rows], self._targets[rows], strict=True)

    def changes(self, rows: Iterable[int], number: int) -> list[int]:
        """Return what each row added to the balance of an account that is its source or its target."""
        base, statuses, sources, amounts = self.index.base, self._statuses, self._sources, self._amounts
        offsets = [row - base for row in rows] if base else rows
        return [
            0 if statuses[offset] != _OK else -amounts[offset] if sources[offset] == number else amounts[offset]
            for offset in offsets
        ]

    def change(self, rows: Iterable[int], number: int) -> int:
        """Return the sum of `changes`."""
        return sum(self.changes(rows, number))

    def payments_in(self, rows: Iterable[int]) -> Iterator[tuple[int, int, int, int]]:
        """Yield each row with the numbers of its source and its target, and with its amount."""
        base, sources, targets, amounts = self.index.base, self._sources, self._targets, self._amounts
        return ((row, sources[row - base], targets[row - base], amounts[row - base]) for row in rows)

    def rows_with(self, name: str, value: Any, test: Callable[[Any, Any], bool], rows: range) -> Iterator[int]:
        """Yield those of these rows whose value in an optional column passes a test (`SparseColumn.rows_with`)."""
        return self._optional[name].rows_with(value, rows, test) if name in self._optional else iter(())

    def with_status(self, rows: Iterable[int], wanted: Collection[int]) -> Iterator[int]:
        """Yield the rows that have one of these status bytes."""
        base, statuses = self.index.base, self._statuses
        return (row for row in rows if statuses[row - base] in wanted)


def missing_accounts(
    names: tuple[AccountId, AccountId], source: int, target: int, values: Values = NO_VALUES
) -> tuple[AccountId, ...]:
    """Return which accounts did not exist when a row was refused with INVALID_ACCOUNT.

    A transaction may open an account, use it, and then be rolled back, which leaves the row without that account's
    number. The column `undone` marks such a side (1: source, 2: target), so that it is not reported as missing.
    """
    sides = enumerate(zip(names, (source, target), strict=True), 1)
    return tuple(
        [id_ for side, (id_, number) in sides if id_ and number == NO_ACCOUNT and side != values.get("undone")]
    )


def named_rows(statuses: bytes | bytearray, sources: Sequence[int], targets: Sequence[int]) -> list[int]:
    """Return the offsets of the refused rows that lack an account number, and so store their accounts' ids."""
    if statuses.count(_OK) == len(statuses):
        return []
    rows = enumerate(zip(statuses, sources, targets, strict=True))
    return [row for row, (status, source, target) in rows if status != _OK and NO_ACCOUNT in (source, target)]


def places(statuses: bytes | bytearray, *wanted: int) -> list[int]:
    """Return the offsets in `statuses` that have a wanted status. Usually there are none, which `in` finds quickly."""
    for status in wanted:
        if status in statuses:
            return [row for row, found in enumerate(statuses) if found in wanted]
    return []
