"""Serve the ledger's reads from history files: rows by id, pages, past balances and payments.

The ledger does no I/O. It describes the rows that it needs (core/ledger/spilled.py), and `read_history` fetches them.

Each step (jobs.py) reads only a few blocks and takes a few milliseconds, so the event loop never waits long for the
GIL.

The queries and their terms are those of core/ledger/reads. So a page here is one response to a list query, and not a
page of a file's account table.
"""

from bisect import bisect_left, bisect_right
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from itertools import groupby, islice
from typing import Any, Final, Protocol

import attrs

from bankd.core.ledger.commands import Command, Outcome
from bankd.core.ledger.core import Ledger
from bankd.core.ledger.queries import Moment
from bankd.core.ledger.reads.conditions import (
    Payment,
    ValueOf,
    deciding_kinds,
    matching_payments,
    reasons_of,
    row_matches,
    tests_payments,
)
from bankd.core.ledger.reads.plan import Part, PartEnd, in_page_order
from bankd.core.ledger.reads.within import LOWERING_FLAGS, sees_row
from bankd.core.ledger.spilled import (
    WITH_LINKED_ROWS,
    BalancesRead,
    BalancesWanted,
    BlocksWanted,
    HistoryFile,
    HistoryResult,
    LastRow,
    PageRead,
    PageWanted,
    PaymentsRead,
    PaymentsWanted,
    RecordedRequest,
    RowKind,
    RowsRead,
    RowsWanted,
    SpilledIds,
    SpilledTransfer,
    Wanted,
    of_kind,
)
from bankd.core.ledger.state.blocks import ROWS_MAX
from bankd.storage.history.format import HistoryBlock
from bankd.storage.history.id_index import Found, IdIndex
from bankd.storage.history.id_segment import Segment
from bankd.storage.history.reader import HistoryReader
from bankd.storage.history.reference_index import ReferenceIndex
from bankd.storage.replica.history_search import Passed, Search
from bankd.storage.replica.jobs import Work, io_step, run_steps
from bankd.storage.replica.kept_amounts import KeptAmounts
from bankd.storage.replica.reversed_ids import ReversedIds
from bankd.storage.replica.spilled_balances import balances_before
from bankd.storage.replica.spilled_payments import read_payments
from bankd.types import LogIndex, TimeNs
from bankd.values.copies import evolve

BLOCKS_STEP: Final = 8  # the blocks that one step reads
IDS_STEP: Final = 64  # the ids that one step looks up in the id index; on a cold disk, a write may wait for each
STORED_BYTES_MAX: Final = 256 << 10  # the limit for the undecoded blocks in one answer
# The blocks that one step of a page reads, so that most pages need only one step. A scan is long and keeps other reads
# waiting, so it reads only BLOCKS_STEP.
PAGE_BLOCKS_STEP: Final = 32
# The most blocks that one part of a page reads. It is large, because each of an account's rows may be in another block.
BLOCKS_MAX: Final = 1_000
SIFTING_PAUSES: Final = 12  # pauses after each sifting step, to leave the GIL to writes; other reads continue
NEAR_ROWS: Final = 128  # For rows that are this close, decoding their whole block is quicker.
ROWS_PER_BLOCK: Final = 10  # looking at this many rows takes as long as reading one block


class Readers(Protocol):
    def reader(self, file: HistoryFile) -> HistoryReader: ...


class NoHistory:
    """The `Readers` of a state that has no history files."""

    def reader(self, file: HistoryFile) -> HistoryReader:
        raise AssertionError(f"history file {file.number} of a state that has none")


@attrs.define(eq=False)
class HistoryFiles:
    """The history files of one state. All methods raise SnapshotDamaged and HistoryUnreadable."""

    source: Readers
    listed: tuple[HistoryFile, ...]  # the files of transfers, and those of requests to open an account
    references: ReferenceIndex = attrs.field(factory=ReferenceIndex)
    reversed_ids: ReversedIds = attrs.field(factory=ReversedIds)
    gives_way: bool = False  # whether to pause for writes, which compete with a reading thread for the GIL
    kept_amounts: KeptAmounts = attrs.field(factory=KeptAmounts)
    files: tuple[HistoryFile, ...] = attrs.field(  # of transfers
        init=False, default=attrs.Factory(lambda own: of_kind(own.listed, RowKind.TRANSFERS), takes_self=True)
    )
    blocks_read: float = 0  # the work done so far, in units of one block read
    _block: HistoryBlock | None = None  # the last one that was read
    _readers: dict[int, HistoryReader] = attrs.field(init=False, factory=dict)
    # The last row passed to `alone`. The default is so low that the first row does not count as near.
    _last_row: int = attrs.field(init=False, default=-NEAR_ROWS)
    _file_rows: int = attrs.field(init=False, default=0)  # caches `file_rows`; 0 until it is known

    @property
    def file_rows(self) -> int:
        """How many rows each file of transfers has."""
        self._file_rows = self._file_rows or self.reader(0).end_row
        return self._file_rows

    def reader(self, number: int) -> HistoryReader:
        if number not in self._readers:
            self._readers[number] = self.source.reader(self.files[number])
        return self._readers[number]

    def reader_of(self, row: int) -> HistoryReader:
        return self.reader(row // self.file_rows)

    def amounts_and_statuses(self, row: int, blocks: int) -> tuple[Any, bytes, bool]:
        """Return two columns of some blocks, from the one with this row on, and whether they were in memory."""
        reader = self.reader_of(row)
        return self.kept_amounts.read(self.files[row // self.file_rows], reader, reader.block_rows(row).start, blocks)

    def reference_segment(self, row: int) -> Segment | None:
        """Return the segment of the index by reference that covers this row, if there is a usable one."""
        return self.references.segment_of(self.files[row // self.file_rows])

    def scan_reversals(self, row: int) -> bool:
        """Do one step of scanning for reversals, from this row's file on. Return True if nothing was left to scan."""
        for number in range(row // self.file_rows, len(self.files)):
            if not self.reversed_ids.knows(self.files[number], self.file_rows):
                self.blocks_read += self.reversed_ids.scan_next_blocks(
                    self.files[number], self.reader(number), self.file_rows
                )
                return False
        return True

    def transfer(self, row: int) -> SpilledTransfer:
        return self.block_of(row).transfer(row)

    def alone(self, row: int) -> SpilledTransfer | None:
        """Decode one row without the rest of its block, or return None if the caller should use `block_of` instead.

        The whole block is cheaper if it is cached. It also is if the previous call asked for a nearby row, because more
        rows of that block are then likely to follow.
        """
        is_near = abs(row - self._last_row) < NEAR_ROWS
        self._last_row = row
        if is_near or (self._block is not None and row in self._block):
            return None
        self.blocks_read += 1
        return self.reader_of(row).transfer(row)

    def transfers(self, rows: Sequence[int]) -> dict[int, SpilledTransfer]:
        """Return the transfers by row. A row that is the only one wanted from its block is decoded singly."""
        wanted_per_block = Counter(row // ROWS_MAX for row in rows)
        alone = {row: self.alone(row) for row in rows if wanted_per_block[row // ROWS_MAX] == 1}
        return {row: alone.get(row) or self.transfer(row) for row in rows}

    def requests(self, rows: Sequence[int]) -> list[tuple[str, RecordedRequest]]:
        """Return the recorded requests to open an account, each with its id. `rows` must be in ascending order."""
        files = of_kind(self.listed, RowKind.REQUESTS)
        loaded = []
        block = None
        for row in rows:
            if block is None or row >= block.first_row + len(block):
                file = files[row // self.source.reader(files[0]).end_row]
                block = self.source.reader(file).requests_block(row)
            loaded.append(block.request(row))
        return loaded

    def block_of(self, row: int) -> HistoryBlock:
        block = self._block
        if block is None or row not in block:
            block = self._block = self.reader_of(row).block(row)
            self.blocks_read += 1
        return block

    def first_row_at(self, time_ns: int) -> int:
        """Return the first row that was recorded at this time or later, or the row after the last one."""
        # `number` is the first file that begins at this time or later, so the row may be in the file before it.
        number = bisect_left(range(len(self.files)), time_ns, key=lambda number: self.reader(number).first_time_ns)
        return self.reader(number - 1).first_row_at(time_ns) if number else 0

    def first_row_after(self, index: int) -> int:
        """Return the first row that was recorded after this log index, or the row after the last one."""
        number = bisect_right(range(len(self.files)), index, key=lambda number: self.reader(number).first_index)
        return self.reader(number - 1).first_row_after(index) if number else 0

    def index_of(self, row: int) -> int:
        """Return the log index of the entry that recorded this row."""
        block = self.block_of(row)
        return block.indexes[block.run_of(row)]

    def first_row_of_entry(self, row: int) -> int:
        """Return the first row of the entry that recorded this one."""
        block = self.block_of(row)
        index = self.index_of(row)
        run = block.indexes.count_below(index)
        # If the entry is the first in this block, it may have begun in an earlier block.
        return block.first_rows[run] if run else self.first_row_after(index - 1)

    def first_rows_of_entries(self, rows: Sequence[int]) -> dict[int, int]:
        return {row: self.first_row_of_entry(row) for row in rows}

    def first_row_of_file_with(self, index: int) -> int:
        """Return the first row of the oldest file that may have rows of this log index or later. It reads no block."""
        number = bisect_left(range(len(self.files)), index, key=lambda number: self.reader(number).first_index)
        return max(number - 1, 0) * self.file_rows

    def last_before(self, account: int, row: int, first_row: int) -> tuple[int, int] | None:
        """Return an account's last row before `row`, and the resulting balance. Search back as far as `first_row`."""
        for first in reversed(range(first_row, row, self.file_rows)):
            for entry in self.reader_of(first).balances_of(account, first, row, newest_first=True):
                return entry
        return None


def read_history(files: HistoryFiles, wanted: Wanted) -> Work[HistoryResult]:
    """Read what the ledger wants. Raises SnapshotDamaged, HistoryUnreadable and SegmentUnusable."""
    if isinstance(wanted, PageWanted):
        return (yield from _read_page(files, wanted))
    if isinstance(wanted, BalancesWanted):
        return (yield from _read_balances(files, wanted))
    if isinstance(wanted, PaymentsWanted):
        return (yield from io_step(partial(_read_payments, files, wanted)))
    if isinstance(wanted, BlocksWanted):
        return (yield from io_step(partial(_read_blocks, files, wanted.row)))
    return (yield from _read_rows(files, wanted))


def apply_entry(
    ledger: Ledger, files: HistoryFiles, index: LogIndex, time_ns: TimeNs, commands: Sequence[Command]
) -> list[Outcome]:
    """Apply an entry outside of a node, and read from history files what it needs; blocks. Raises as `read_history`."""
    while isinstance(decided := ledger.apply(index, time_ns, commands), RowsWanted):
        ledger.supply(run_steps(_read_rows(files, decided)))
    return decided


def _read_blocks(files: HistoryFiles, row: int) -> PageRead:
    """Return some blocks without decoding them, beginning with the one that has this row."""
    reader = files.reader_of(row)
    blocks = tuple(reader.stored_blocks(row, STORED_BYTES_MAX))
    first_row = reader.block_rows(row).start
    return PageRead(transfers=(), balances=(), balance=None, end=PartEnd(None), blocks=blocks, first_row=first_row)


def _read_payments(files: HistoryFiles, wanted: PaymentsWanted) -> PaymentsRead:
    """Read the next rows that may count for the turnover of a period, from `wanted.row` on."""
    period = range(files.first_row_at(wanted.since.time_ns), files.first_row_at(wanted.until.time_ns))
    end = files.first_row_after(wanted.index)
    if wanted.row >= end:  # All remaining rows are newer than the wanted log index, so skip to the end of the files.
        return PaymentsRead(wanted, payments=None, next_row=files.reader(len(files.files) - 1).end_row)
    return read_payments(files.reader_of(wanted.row), wanted, period, end)


def _read_rows(files: HistoryFiles, wanted: RowsWanted) -> Work[RowsRead]:
    """Look the wanted ids up in the id index, and read their rows: first transfers, then requests to open an account.

    If `wanted.entries` is WITH_LINKED_ROWS, the reversals of each transfer and the changes of each hold are read, too.
    Only queries ask for that. A log entry that is being applied gets one row for each id, because it may have so many
    ids that their linked rows would not fit into memory.
    """
    spilled = wanted.spilled
    rows = set[int]()
    returned = dict[str, tuple[int, int]]()  # by id: the sum and the number of its reversals

    def note(id_: str, lookup: Found) -> None:
        # The client already has the rows of the `listed` ids, and needs them again only if they were reversed.
        if lookup.reversals or id_ not in wanted.listed:
            rows.update(lookup.rows)
        if wanted.entries == WITH_LINKED_ROWS:
            rows.update(lookup.reversals, lookup.hold_changes)
        if lookup.reversals:
            returned[id_] = sum(lookup.reversals.values()), len(lookup.reversals)

    yield from _find(spilled.ids, wanted.ids, spilled.rows, note)
    transfers = dict[int, SpilledTransfer]()
    for step in _rows_by_step(rows):
        transfers.update((yield from io_step(partial(files.transfers, step))))
    request_rows = set[int]()
    requests = dict[str, RecordedRequest]()
    yield from _find(
        spilled.request_ids, wanted.request_ids, spilled.requests, lambda _, lookup: request_rows.update(lookup.rows)
    )
    for step in _rows_by_step(request_rows):
        requests.update((yield from io_step(partial(files.requests, step))))
    return RowsRead(wanted, transfers, returned, requests)


def _find(index: SpilledIds, ids: Sequence[str], end_row: int, note: Callable[[str, Found], None]) -> Work[None]:
    """Look up the ids among the rows before `end_row`, in steps, and call `note` with each id and its result."""
    for begin in range(0, len(ids), IDS_STEP):
        assert isinstance(index, IdIndex), f"{index!r} is not of this driver"
        step = ids[begin : begin + IDS_STEP]
        for id_, lookup in zip(step, (yield from io_step(partial(index.find, step, end_row))), strict=True):
            note(id_, lookup)


def _rows_by_step(rows: Iterable[int]) -> Iterator[list[int]]:
    """Yield the rows in order, those of a few blocks at a time."""
    blocks = (list(block_rows) for _, block_rows in groupby(sorted(rows), lambda row: row // ROWS_MAX))
    while step := list(islice(blocks, BLOCKS_STEP)):
        yield [row for block_rows in step for row in block_rows]


class _SpilledPart:
    """Reads, step by step, the part of a result page that comes from history files."""

    def __init__(self, files: HistoryFiles, wanted: PageWanted) -> None:
        """Prepare the search, and do its first step. This blocks.

        The preparation narrows the range of rows. For the first page of an account's history, it also looks up the
        balance at which that page starts.
        """
        self._files = files
        self._plan = wanted.plan
        self._ids = wanted.ids
        begin, self.end = _bounds(files, wanted)
        # An account has no rows from before it was opened. `wanted.number` is the number of the query's account.
        oldest = files.first_row_of_file_with(wanted.opened_index) if wanted.opened_index else 0
        end = self.end
        self._balance = None
        if wanted.wants_balance and wanted.number is not None:
            # Find the balance where the page starts. If the newest rows come first, that is at the end of the range.
            last = files.last_before(wanted.number, end if wanted.query.newest_first else begin, oldest)
            # Without an earlier row, the account still has its opening balance.
            last_row, self._balance = last or (-1, wanted.opening)
            if wanted.query.newest_first:
                # The account has no later row in the range, so end the search there. With the row -1, nothing is left.
                end = last_row + 1
        self._part = Part(self._plan, in_page_order(wanted.query, max(begin, oldest), end))
        self._candidates = Search(files, self._plan, wanted.ids, wanted.reversed_in_memory).rows(self._part.window)
        self._rows_read = 0
        # These two sets are for the fast path of `_read_row`. `_kinds` has the kinds that the query accepts. It is
        # empty, which turns the fast path off, if the query filters by more than kind and status. A row's status is
        # stored as its reason, in one byte. So `_reasons` has the accepted reasons, and `range(256)` accepts all.
        self._kinds = deciding_kinds(evolve(wanted.query, statuses=()))
        self._reasons = reasons_of(wanted.query.statuses) if wanted.query.statuses else range(256)
        self._transfers: list[SpilledTransfer] = []
        self.found: dict[int, int] = {}  # the row of each of `_transfers`, with the account's balance after it
        self.is_done = False
        self.read_some()

    def read_some(self) -> None:
        """Test candidates until this step's work is used up, or the part is done. This blocks."""
        work_max = min(self._work + (BLOCKS_STEP if self._plan.is_scan else PAGE_BLOCKS_STEP), BLOCKS_MAX)
        for candidate in self._candidates:
            if isinstance(candidate, Passed):  # The search has come this far without another candidate.
                self._part.pass_over(candidate.row)
            else:
                self._read_row(*candidate)
            if self._part.ends_page or self._work >= work_max:
                self.is_done = self._part.ends_page or self._work >= BLOCKS_MAX
                return
        self.is_done = True

    def result(self) -> PageRead:
        balances = () if self._plan.query.account is None else tuple(self.found.values())
        return PageRead(tuple(self._transfers), balances, self._balance, self._part.end(), rows=tuple(self.found))

    @property
    def _work(self) -> float:
        return self._files.blocks_read + self._rows_read // ROWS_PER_BLOCK

    def _read_row(self, row: int, balance: int) -> None:
        """Test a candidate row, and add it to the page if it matches.

        `balance` is that of the query's account after this row. The fast path accepts a row by its kind and status
        alone. It has two branches, because the row is either decoded singly, or read from its block. A row that the
        fast path does not accept goes through the query's full filters.
        """
        self._rows_read += 1
        alone = self._files.alone(row)
        if alone is not None:
            if alone.record.optional.get("kind") in self._kinds and alone.record.reason.number in self._reasons:
                self._offer(row, alone, balance)
                return
        elif self._kinds:
            block = self._files.block_of(row)
            if block.statuses[row - block.first_row] in self._reasons and block.value(row, "kind") in self._kinds:
                self._offer(row, block.transfer(row), balance)
                return
        payment, reason, value_of = _filtered_fields(self._files.block_of(row) if alone is None else alone, row)
        if not self._plan.selects(value_of):  # The index has returned a false positive.
            self._part.pass_over(row)
            return
        query = self._plan.query
        spilled = None
        amount_and_prefix_match = not tests_payments(query) or row in matching_payments(query, self._ids, [payment])
        if amount_and_prefix_match and row_matches(query, reason, value_of):
            spilled = alone or self._files.block_of(row).transfer(row)
        if spilled is None or self._is_hidden(spilled):
            self._part.offer(row, matches=False)
        else:
            self._offer(row, spilled, balance)

    def _offer(self, row: int, spilled: SpilledTransfer, balance: int) -> None:
        if self._part.offer(row, matches=True):
            self._transfers.append(spilled)
            self.found[row] = balance

    def _is_hidden(self, spilled: SpilledTransfer) -> bool:
        """Whether a tenant must not see this row. If it were filtered out later, the short page would reveal it.

        A *tenant* is a caller that may read only the account prefixes in `within`. Only a leg that may move less than
        its amount (LOWERING_FLAGS) is hidden here.
        """
        within = self._plan.query.within
        ids = self._ids
        if not within or LOWERING_FLAGS.isdisjoint(spilled.record.optional):
            return False
        record = attrs.evolve(spilled.record, source=ids[spilled.source], target=ids[spilled.target])
        return not sees_row(within, record)


def _filtered_fields(read: HistoryBlock | SpilledTransfer, row: int) -> tuple[Payment, int, ValueOf]:
    """Return the fields of a row that the query's filters test. A block's optional values are decoded lazily."""
    if isinstance(read, SpilledTransfer):
        return (row, read.source, read.target, read.record.amount), read.record.reason.number, read.record.optional.get
    at = row - read.first_row
    return (row, read.sources[at], read.targets[at], read.amounts[at]), read.statuses[at], partial(read.value, row)


def _read_page(files: HistoryFiles, wanted: PageWanted) -> Work[PageRead]:
    """Read the spilled part of a page, step by step. For the change feed, also find the positions of its rows."""
    part = yield from io_step(partial(_SpilledPart, files, wanted))
    while not part.is_done:
        yield from io_step(part.read_some)
        if files.gives_way and wanted.plan.uses_sieve:
            yield from [None] * SIFTING_PAUSES  # Each None lets other tasks run once.
    read = part.result()
    if wanted.after is None:  # Only a page of the change feed has a position to continue after.
        return read
    if wanted.generation_end is not None:
        last = yield from io_step(partial(_last_row, files, wanted.generation_end))
        read = attrs.evolve(read, last_of_generation=last)
    return (yield from _with_offsets(files, list(part.found), read, part.end))


def _last_row(files: HistoryFiles, index: LogIndex) -> LastRow | None:
    """Return the last row that was recorded up to this log index, if there is one."""
    row = files.first_row_after(index) - 1
    if row < 0:
        return None
    block = files.block_of(row)
    run = block.run_of(row)
    return LastRow(LogIndex(block.indexes[run]), row + 1 - files.first_row_of_entry(row), block.times[run])


def _with_offsets(files: HistoryFiles, rows: list[int], read: PageRead, end: int) -> Work[PageRead]:
    """Add what the change feed needs: each row's offset within its log entry, and the position to resume from.

    `rows` are the numbers of `read.transfers`, and `end` is the end of the range that was searched. An offset is the
    distance of a row from the first row of its entry, so that first row is looked up once for each entry.
    """
    # The feed resumes after the last row that was examined, so that row needs an offset, too.
    last = (end if read.end.next_row is None else read.end.next_row) - 1
    index = LogIndex((yield from io_step(partial(files.index_of, last))))
    rows = [*rows, last]
    indexes = [*[transfer.record.index for transfer in read.transfers], index]
    row_of_entry = dict(zip(indexes, rows, strict=True))  # by log index: one row of that entry
    first_rows = dict[int, int]()  # for each of those rows: the first row of its entry
    for step in _rows_by_step(row_of_entry.values()):
        first_rows.update((yield from io_step(partial(files.first_rows_of_entries, step))))
    *offsets, last_offset = [row - first_rows[row_of_entry[entry]] for row, entry in zip(rows, indexes, strict=True)]
    return attrs.evolve(read, places=tuple(offsets), end_position=(index, last_offset + 1))


def _bounds(files: HistoryFiles, wanted: PageWanted) -> tuple[int, int]:
    """Return the first row that may match, and the one after the last."""
    query = wanted.query
    begin = wanted.begin
    end = wanted.end
    if wanted.after is not None:
        # Resume the change feed inside a log entry. The position also counts the entry's account openings, which are
        # not rows.
        index = wanted.after.index
        skipped = max(wanted.after.place - wanted.openings, 0)
        begin = min(files.first_row_after(index - 1) + skipped, files.first_row_after(index))
    if query.since_ns:
        begin = max(begin, files.first_row_at(query.since_ns))
    if query.until_ns:
        end = min(end, files.first_row_at(query.until_ns))
    if query.until_index:
        end = min(end, files.first_row_after(query.until_index))
    return (min(begin, end), end) if query.newest_first else (begin, max(begin, end))


def _read_balances(files: HistoryFiles, wanted: BalancesWanted) -> Work[BalancesRead]:
    """Roll all balances forward or back towards a past time or index.

    One call crosses at most one file, so that other reads need not wait long.
    """
    goal, goal_index = yield from io_step(partial(_first_row_after, files, wanted.moment))
    # The balances are those before `wanted.row`. So going back starts by undoing the previous row.
    reader = yield from io_step(partial(files.reader_of, wanted.row - 1 if goal < wanted.row else wanted.row))
    row = min(max(goal, reader.first_row), reader.end_row)
    balances = yield from balances_before(reader, row, wanted.balances, wanted.row)
    return BalancesRead(wanted, balances, row, goal, goal_index)


def _first_row_after(files: HistoryFiles, moment: Moment) -> tuple[int, int]:
    """Return the first row that was recorded after a moment, and its log index. The files must have that row."""
    rows = [files.first_row_after(moment.index)] if moment.index else []
    rows += [files.first_row_at(moment.time_ns)] if moment.time_ns else []
    return min(rows), files.index_of(min(rows))
