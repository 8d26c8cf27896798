"""Read a statement from any of its lines on, with bounded memory. The console's pages and its download use this.

The lines of a statement are ordered by their day, and within a day as in the log. So a `Position` names a day and a
time of recording. It holds no figure: the balance at a position is always read from the bank.

By value date, a transfer is *moved* if its value date is not the day on which it was recorded. Two queues are merged:

- The *recorded* queue has the period's transfers in log order. It supplies those that are not moved. Where there are
  many others, the node leaves them out.
- The *dated* queue has the transfers with a value date in the period, ordered by that date. It supplies the moved ones.

A queue keeps the transfers that it does not supply until their turn, so it never reads far ahead to find a line. All
transfers of a log entry have one time, so the lines of one day and one entry come from one queue, and keep their order.

The client adds up a few transfers, and asks the node for the turnover of more. A turnover is much faster for each
transfer, but the node goes through the whole bank for it, which would make a customer's short statement slow.
"""

from collections import deque
from collections.abc import Awaitable, Callable, Iterable, Sequence
from datetime import date, timedelta
from functools import partial
from operator import attrgetter
from typing import Final, Literal, Self, cast

import attrs

from bankd.client.account_results import Account
from bankd.client.aio import BankClient
from bankd.client.history_operations import history_call
from bankd.client.operations import run
from bankd.client.results import Transfer, TransfersPage
from bankd.client.statements import StatementLine
from bankd.client.toolkit.argument_types import Conditions
from bankd.client.toolkit.arguments import moment, start_of_day
from bankd.client.toolkit.periods import Period
from bankd.client.toolkit.statement_reader import StatementReader
from bankd.client.turnover import TurnoverLine
from bankd.core.ledger.queries import PAGE_RECORDS_MAX
from bankd.types import LINEARIZABLE, TIME_NS_MAX, AtLeast, LogIndex, TransferStatus

SUMMED_ROWS_MAX: Final = 1_000  # The client adds up this many transfers in about 20 ms.
FIRST_ROWS: Final = 128  # A call asks for so many rows, which fill a page of the console, plus the lines read so far.

_DAY: Final = timedelta(days=1)
_order: Final = attrgetter("day", "time_ns")


@attrs.frozen
class Position:
    """Where to begin: `skip` lines after the first one that is not before `day` and the time of recording `time_ns`."""

    day: date
    time_ns: int = 0
    skip: int = 0


@attrs.frozen
class StatementPage:
    lines: list[StatementLine]
    next: Position | None  # None on the last page
    totals: TurnoverLine  # of the whole statement


@attrs.define(eq=False)
class _Passed:
    """Adds up the lines that a cursor has read or skipped since `seek`."""

    debits: int = 0
    credits: int = 0
    count: int = 0  # As in a turnover, a line of 0 does not count.
    _last_order: tuple[date, int] | None = None
    _count_like_last: int = 0

    def add(self, line: StatementLine) -> None:
        self.debits += max(-line.amount, 0)
        self.credits += max(line.amount, 0)
        self.count += bool(line.amount)
        self._count_like_last = self.count_like(line) + 1
        self._last_order = _order(line)

    def count_like(self, next_line: StatementLine) -> int:
        """Return how many of the lines have the day and the time of the next one."""
        return self._count_like_last if _order(next_line) == self._last_order else 0


class _Query(Conditions, total=False):
    only_day: str  # The node may leave out the transfers that have another value date.


type _Split = tuple[Sequence[Transfer], list[_Query]]  # the usable part of a page, and the queries for the rest


@attrs.define(eq=False)
class _Queue:
    """The lines that some queries find, one query after the other.

    If a page is not the last one, `_split` may replace the rest of its query. It is not asked while the pages stay
    within one log entry, because a query cannot begin there.
    """

    _read: Callable[[_Query, str], Awaitable[TransfersPage]]
    _lines_of: Callable[[Sequence[Transfer]], Iterable[StatementLine]]
    _split: Callable[[_Query, Sequence[Transfer]], _Split | None]
    _queries: list[_Query]
    lines: deque[StatementLine] = attrs.field(factory=deque)
    _page_token: str = ""
    _last_ns: int = 0  # when the last transfer of the previous page was recorded

    async def first(self) -> StatementLine | None:
        while not self.lines and self._queries:
            query = self._queries[0]
            page = await self._read(query, self._page_token)
            transfers: Sequence[Transfer] = page.transfers
            previous_ns, self._last_ns = self._last_ns, transfers[-1].time_ns if transfers else self._last_ns
            may_split = page.more and (not self._page_token or previous_ns < self._last_ns)
            if may_split and (split := self._split(query, transfers)) is not None:
                transfers, self._queries[:1] = split
                self._page_token = ""
            else:
                self._page_token = page.next_page_token
                if not page.more:
                    self._queries.pop(0)
            self.lines += self._lines_of(transfers)
        return self.lines[0] if self.lines else None


def _split_value_dates(query: _Query, first_page: Sequence[Transfer]) -> _Split | None:
    """Replace a query for several value dates by two, because a later page may have an earlier value date."""
    first, last = cast("date", query["value_date_min"]), cast("date", query["value_date_max"])
    if first == last:
        return None
    # Value dates mostly rise with the log, so the page shows where to split. If they do not, halve the days.
    middle = first + (last - first) // 2
    if first_page:
        middle = min(middle, first_page[len(first_page) // 2].value_date or middle)
    return (), [query | {"value_date_max": middle}, query | {"value_date_min": middle + _DAY}]


@attrs.define(eq=False)
class StatementCursor:
    """Reads the statement of one account for whole days, as of the log index `index`. Call `seek` before `read`.

    The lines lack the texts of captured holds, which `with_texts_of_holds` adds.
    """

    _bank: BankClient
    reader: StatementReader
    account: Account
    _period: Period
    _by: Literal["time", "value-date"]
    index: int
    _timeout_s: float  # for each call
    balance: int = attrs.field(init=False)  # before the next line
    _passed: _Passed = attrs.field(init=False)
    _recorded: _Queue = attrs.field(init=False)
    _dated: _Queue = attrs.field(init=False)

    @classmethod
    async def open(
        cls,
        bank: BankClient,
        account_id: str,
        period: Period,
        by: Literal["time", "value-date"],
        at_index: int | None,
        timeout_s: float,
    ) -> Self:
        """Fix the log index of a statement. The errors are those of the client's method `statement`."""
        account = await bank.get_account(account_id, read=LINEARIZABLE)
        reader = StatementReader(bank, account, period, LINEARIZABLE, lambda: timeout_s)
        cursor = cls(bank, reader, account, period, by, await reader.read_index(at_index), timeout_s)
        if not reader.existed_by_end:  # Such an account has a statement only if transfers were backdated.
            await cursor.seek()
            if not cursor.balance and await cursor._next_position() is None:
                raise reader.opened_later_error("this period")
        return cursor

    async def seek(self, position: Position | None = None) -> None:
        """Go to a position, by default the statement's beginning. Raises ValueError if it is outside the period."""
        period = self._period
        position = position or Position(period.first_day)
        day = position.day
        if not period.first_day <= day <= period.last_day:
            raise ValueError(f"this page begins on {day}, which is outside the period")
        # A transfer that is not moved comes before the position exactly if it was recorded before `since_ns`.
        since_ns = min(max(position.time_ns, self._start_ns(day)), self._end_ns(day))
        recorded = [_Query(since=since_ns, until=period.until_ns)]
        self._recorded = _Queue(self._read_on, partial(map, self.reader.line), self._split_off_day, recorded)
        if self.reader.existed_by_end and self.account.created_ns >= since_ns:
            self._recorded.lines.append(self.reader.account_opened_line())
        dated = [_Query(since=position.time_ns, value_date_min=day, value_date_max=day)]
        if day < period.last_day:
            dated.append(_Query(value_date_min=day + _DAY, value_date_max=period.last_day))
        self._dated = _Queue(self._read_on, self._dated_lines, _split_value_dates, [] if self._by == "time" else dated)
        self.balance = await self._balance_before(position, since_ns)
        self._passed = _Passed()
        await self._skip(position.skip)

    async def read(self, count: int) -> list[StatementLine]:
        """Return the next `count` lines, or fewer at the end of the statement."""
        lines: list[StatementLine] = []
        while len(lines) < count and (line := await self._take()) is not None:
            # The node's balance is that in log order.
            lines.append(line if line.balance == self.balance else attrs.evolve(line, balance=self.balance))
        return lines

    async def read_page(self, position: Position, count: int) -> StatementPage:
        """Return `count` lines from a position on, with the figures of the whole statement."""
        period = self._period
        await self.seek(position)
        lines = await self.read(count)
        following = await self._next_position()
        if _order(position) == (period.first_day, 0):  # The cursor has passed all earlier lines.
            await self._skip(SUMMED_ROWS_MAX - position.skip - count)
            if await self._next_position() is None:
                # The next page of this short statement counts from the beginning, too, so that it needs no turnover.
                following = following and attrs.evolve(position, skip=position.skip + count)
                return StatementPage(lines, following, self._figures(self._passed, self.balance))
        return StatementPage(lines, following, await self._turnover(period.since_ns, period.until_ns, self.index))

    async def _next_position(self) -> Position | None:
        """Return the position of the next line, or None at the end of the statement."""
        if (queue := await self._queue_of_next_line()) is None:
            return None
        line = queue.lines[0]
        return Position(line.day, line.time_ns, self._passed.count_like(line))

    async def _skip(self, count: int) -> None:
        for _ in range(count):
            if await self._take() is None:
                return

    async def _take(self) -> StatementLine | None:
        if (queue := await self._queue_of_next_line()) is None:
            return None
        line = queue.lines.popleft()
        self.balance += line.amount
        self._passed.add(line)
        return line

    async def _queue_of_next_line(self) -> _Queue | None:
        """Return the queue that begins with the statement's next line, or None at the end of the statement."""
        while True:
            recorded, dated = await self._recorded.first(), await self._dated.first()
            if dated is not None and (recorded is None or _order(dated) < _order(recorded)):
                if self._is_moved(dated.transfer):
                    return self._dated
                self._dated.lines.popleft()
            elif recorded is None:
                return None
            elif self._is_moved(recorded.transfer):
                self._recorded.lines.popleft()
            else:
                return self._recorded

    def _is_moved(self, transfer: Transfer | None) -> bool:
        if transfer is None or transfer.value_date is None or self._by == "time":
            return False
        return transfer.value_date != self._period.day_of(transfer.time_ns)

    def _split_off_day(self, query: _Query, page: Sequence[Transfer]) -> _Split | None:
        """After a page with moved transfers, read the rest of its last day with a query that skips such transfers."""
        if "only_day" in query or not any(map(self._is_moved, page)):
            return None
        since_ns = page[-1].time_ns
        day = self._period.day_of(since_ns)
        queries = [_Query(since=since_ns, until=self._end_ns(day), only_day=day.isoformat())]
        if day < self._period.last_day:
            queries.append(query | {"since": self._end_ns(day)})
        return [transfer for transfer in page if transfer.time_ns < since_ns], queries

    async def _balance_before(self, position: Position, since_ns: int) -> int:
        """Return the balance that was recorded before `since_ns`, corrected by the transfers that are moved across."""
        balance = (await self._read(_Query(until=since_ns, newest_first=True), 1)).balance or 0
        if self._by == "time":
            return balance
        day = position.day
        # Transfers that are dated on the position's own day can be on the wrong side only if it is at a moved one.
        backdated = _Query(since=since_ns, value_date_max=day if position.time_ns > since_ns else day - _DAY)
        postdated = _Query(until=since_ns, value_date_min=day if position.time_ns < since_ns else day + _DAY)
        can_ask_node = self._end_ns(day) < TIME_NS_MAX  # A turnover cannot name a day after the year 2554.
        for query in backdated, postdated:
            page = None
            while page is None or page.more:
                page = await self._read(query, SUMMED_ROWS_MAX, page.next_page_token if page else "")
                if page.more and can_ask_node:
                    return await self._balance_from_turnover(position)
                for line in self._dated_lines(page.transfers):
                    counts_before = _order(line) < _order(position)
                    if query is backdated and counts_before:
                        balance += line.amount
                    elif query is postdated and not counts_before:
                        balance -= line.amount
        return balance

    async def _balance_from_turnover(self, position: Position) -> int:
        """Return the opening balance of the position's day, plus the day's lines that were recorded before its time."""
        day_ns = self._start_ns(position.day), self._end_ns(position.day)
        balance = (await self._turnover(*day_ns, self.index)).opening_balance
        if position.time_ns <= self.account.created_ns:
            return balance
        earlier = await self._read(_Query(until=position.time_ns, newest_first=True), 1)
        index = earlier.transfers[0].index if earlier.transfers else self.account.created_index
        return balance + (await self._turnover(*day_ns, index)).change

    async def _turnover(self, since_ns: int, until_ns: int | None, index: int) -> TurnoverLine:
        name = self.account.account
        turnover = await self._bank.turnover(
            since=since_ns,
            until=until_ns,
            timezone=self._period.zone,
            by=self._by,
            prefix=name,
            limit=1,  # An id sorts before all others that begin with it.
            at_index=index,
            read=AtLeast(LogIndex(index)),
            timeout_s=self._timeout_s,
        )
        # An account that was opened later is not listed, unless it has figures.
        return next((line for line in turnover.accounts if line.name == name), self._figures(_Passed(), 0))

    def _figures(self, passed: _Passed, closing: int) -> TurnoverLine:
        account = self.account
        figures = closing + passed.debits - passed.credits, passed.debits, passed.credits, passed.count, closing
        return TurnoverLine(account.account, account.currency, account.exponent, *figures)

    async def _read_on(self, query: _Query, page_token: str) -> TransfersPage:
        return await self._read(query, min(FIRST_ROWS + self._passed.count, PAGE_RECORDS_MAX), page_token)

    async def _read(self, query: _Query, limit: int, page_token: str = "") -> TransfersPage:
        query = query | {"statuses": [TransferStatus.COMMITTED_OK], "until_index": self.index, "at_least": self.index}
        only_day = query.pop("only_day", "")
        call = history_call(self.account.account, limit, page_token, query, only_day=only_day)
        return await run(self._bank, call, self._timeout_s)

    def _dated_lines(self, transfers: Sequence[Transfer]) -> list[StatementLine]:
        return sorted([self.reader.line(transfer, transfer.value_date) for transfer in transfers], key=_order)

    def _start_ns(self, day: date) -> int:
        return moment("day", start_of_day(day, self._period.zone))

    def _end_ns(self, day: date) -> int:
        return TIME_NS_MAX if day == date.max else self._start_ns(day + _DAY)
