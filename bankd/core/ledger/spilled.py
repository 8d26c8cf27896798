"""What the ledger and its driver tell each other about spilled rows.

The ledger does no I/O. Each `...Wanted` class here is a request from the ledger, and each `...Read` class is a response
from the driver.

There are two kinds of rows: recorded transfers, and recorded requests to open an account. Each kind is numbered from 0
since the bank's first one, and no row ever changes. The driver writes the oldest ones to history files of equal length,
and the ledger then forgets them. Where it may need them again, `Ledger.apply` and `Ledger.read` return what is wanted
instead of an answer, and have changed nothing. The driver reads it and passes it in.

Files know accounts by number. So in a `SpilledTransfer` the ids of source and target are empty, and the ledger fills
them in (`Transfers.complete`), except in a refused row that lacks a number, where the file has both ids.
"""

from array import array
from collections.abc import Iterable, Mapping, Sequence
from enum import Enum
from typing import Final, Protocol

import attrs

from bankd.core.ledger.commands import TransferRecord
from bankd.core.ledger.queries import Boundary, ChangePosition, ListTransfers, Moment
from bankd.core.ledger.reads.plan import PartEnd, Plan
from bankd.core.ledger.state.blocks import StateHead
from bankd.types import AccountId, LogIndex
from bankd.values.classes import value_class

FILE_ROWS: Final = 262_144  # part of the file format: nodes could not use their existing files if it changed
# Also part of the format. Files of requests are this many times shorter, because a bank has far fewer requests than
# transfers, and they must leave the memory, too.
REQUEST_FILES_PER_FILE: Final = 8
# `RowsWanted.entries` normally has the indexes of the log entries that need the rows. A query has no such entries, so
# it puts one of these two sentinels there. Neither can be a real range of entries: one is empty, and the other has only
# the index 0. The rows *linked* to a row are its reversals, and those that changed or ended its hold.
WITH_LINKED_ROWS: Final = range(0)
WITHOUT_LINKED_ROWS: Final = range(1)  # Return only the sums of the reversals, as for a log entry.


class RowKind(Enum):
    """The kinds of rows, in the order in which a snapshot lists their files."""

    TRANSFERS = "transfers"
    REQUESTS = "requests"  # to open an account

    def file_rows(self, of_transfers: int) -> int:
        """Return how many rows a file of this kind has, given the row count of a file of transfers."""
        return of_transfers if self is RowKind.TRANSFERS else max(1, of_transfers // REQUEST_FILES_PER_FILE)


@attrs.frozen
class HistoryFile:
    """A history file, as a snapshot lists it. Those of each kind are numbered from 0, in the order of their rows."""

    content_id: bytes
    size_bytes: int
    number: int
    kind: RowKind = RowKind.TRANSFERS


def of_kind(files: Iterable[HistoryFile], kind: RowKind) -> tuple[HistoryFile, ...]:
    return tuple([file for file in files if file.kind is kind])


class SpilledIds(Protocol):
    """An in-memory filter over the ids in history files."""

    def in_doubt(self, ids: Sequence[str]) -> Sequence[str]:
        """Return those of the ids that a file may have; all others are surely new.

        They may be any strings, also malformed ones.
        """


@attrs.frozen(eq=False)
class Spilled:
    """What is in history files: all transfers before row `rows`, and all requests before row `requests`."""

    rows: int
    files: tuple[HistoryFile, ...]
    ids: SpilledIds  # of the transfers
    requests: int
    request_ids: SpilledIds


@value_class
class SpilledTransfer:
    """A row that was read from a history file."""

    source: int  # account numbers; 0: no account had this id
    target: int
    record: TransferRecord  # without later reversals


@attrs.frozen
class RecordedRequest:
    """A request to open an account, and its first answer."""

    account: str
    initial_balance: int
    answer: int  # a `RequestAnswer`
    index: int


@attrs.frozen
class RowsWanted:
    """A request to look up ids in the history files, which the ledger waits for. The answer is a `RowsRead`."""

    spilled: Spilled
    entries: range  # the log indexes that need the rows; for a read, WITH_LINKED_ROWS or WITHOUT_LINKED_ROWS
    ids: tuple[str, ...]  # of transfers
    request_ids: tuple[str, ...] = ()
    # The client has the rows of these ids already. They are wanted only if the files have reversals of them.
    listed: frozenset[str] = frozenset()


@attrs.frozen(eq=False)
class RowsRead:
    """What the files have under the wanted ids. There may be other rows, too.

    If a wanted id has no row here, the files do not have it, or it was skipped because it is in `wanted.listed`.
    """

    wanted: RowsWanted
    transfers: Mapping[int, SpilledTransfer]  # by row
    returned: Mapping[str, tuple[int, int]]  # by the id of a transfer: the sum and the number of its reversals
    requests: Mapping[str, RecordedRequest]  # by request id


@value_class
class PageWanted:
    """A request for the part of a page of transfers that lies in history files. The answer is a `PageRead`.

    The driver searches the rows from `begin` to `end`. The query's `since_ns`, `until_ns` and `until_index` may narrow
    that range. Even if the range is empty, a first page still gets its balance.

    The change feed uses this request too, for a *page of changes*.
    """

    query: ListTransfers
    number: int | None  # the number of the query's account
    begin: int  # the first row that may match and was not on an earlier page
    end: int  # the end of that range, exclusive
    opening: int  # the account's opening balance, for a time before its first transfer
    wants_balance: bool  # for the first page: also return the account's balance at its start
    after: ChangePosition | None = None  # for a page of changes: it begins after this position
    openings: int = 0  # how many accounts the entry at `after` opened; they precede its transfers in the list
    numbers: tuple[int, ...] | None = None  # of the accounts with the query's prefix, if they are few
    # The ids of all accounts, by number. The ledger's list is not copied, because the ids that files use never change.
    ids: Sequence[AccountId] = attrs.field(default=(), eq=False, repr=False)
    # For a page of changes: also find the last row up to this log index, to detect a rollback by a restore.
    generation_end: LogIndex | None = None
    opened_index: int = 0  # the log index at which the account was opened
    # If the query is filtered by `only_refunded`: the ids that rows in memory reverse. Otherwise None.
    reversed_in_memory: frozenset[str] | None = attrs.field(default=None, eq=False, repr=False)

    @property
    def plan(self) -> Plan:
        return Plan.of(self.query, self.numbers if self.number is None else (self.number,))


@attrs.frozen
class LastRow:
    """The last row of the log entry at `index`, where `rows` is the number of rows that the entry recorded."""

    index: LogIndex
    rows: int
    time_ns: int


@attrs.frozen(eq=False)
class BalancesWanted:
    """A request for one step in computing all balances at a past moment. The answer is a `BalancesRead`.

    The driver applies or undoes the transfers of one history file, which brings `balances` closer to that moment.
    """

    moment: Moment
    balances: "array[int]"  # by account number; they must not be changed
    row: int  # the balances are those before this row, which may be before or after the moment


@attrs.frozen(eq=False)
class BalancesRead:
    wanted: BalancesWanted
    balances: "array[int]"
    row: int  # the balances are those before this row
    goal: int  # the first row that was recorded after the moment
    goal_index: int  # the log index of that row


@attrs.frozen(eq=False)
class Payments:
    """Some rows, counted from 0, as columns of numbers. Refused ones and those of amount 0 move nothing."""

    sources: Sequence[int]
    targets: Sequence[int]
    amounts: Sequence[int]
    statuses: bytes
    first_rows: Sequence[int]  # of each run of rows that were recorded at one time
    times: Sequence[int]  # of each run
    dated_rows: Sequence[int] = ()  # the rows that count on a value date
    days: Sequence[int] = ()  # the value date of each of `dated_rows`, as a `day_number`


@attrs.frozen(eq=False)
class PaymentsWanted:
    """Some of the rows that may count for the turnover of a period. The answer is a `PaymentsRead`."""

    row: int  # the first row to read, which is in a file
    index: int  # up to this log index
    since: Boundary
    until: Boundary
    by_value_date: bool


@attrs.frozen(eq=False)
class PaymentsRead:
    wanted: PaymentsWanted
    payments: Payments | None  # it may also have rows outside the period
    next_row: int  # the `row` for the next request


@attrs.frozen
class BlocksWanted:
    """Some stored blocks, from the one that has this row on. The answer is a `PageRead` with nothing but `blocks`."""

    head: StateHead
    row: int


@value_class
class PageRead:
    """The rows of a page in its order, and the account's balance after each (empty if the query names no account)."""

    transfers: tuple[SpilledTransfer, ...]
    balances: tuple[int, ...]
    balance: int | None  # if it was wanted: before row `begin` if the oldest come first, otherwise before row `end`
    end: PartEnd
    # For a page of changes: how many transfers of the same log entry come before each row.
    places: tuple[int, ...] = ()
    # Where a page of changes ends: a log index, and how many transfers of that entry come before the next page.
    end_position: tuple[LogIndex, int] | None = None
    blocks: tuple[bytes, ...] = ()  # only for `BlocksWanted`
    first_row: int = 0  # of `blocks`
    last_of_generation: LastRow | None = None  # up to `PageWanted.generation_end`, if there is such a row
    rows: tuple[int, ...] = ()  # the row numbers of `transfers`


HistoryResult = RowsRead | PageRead | BalancesRead | PaymentsRead
Wanted = RowsWanted | PageWanted | BalancesWanted | PaymentsWanted | BlocksWanted
