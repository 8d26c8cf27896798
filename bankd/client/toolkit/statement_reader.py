"""Make the statement of an account out of its history, for both clients and for bankctl."""

from collections.abc import Callable, Iterable
from datetime import date
from functools import lru_cache
from operator import itemgetter
from typing import Final, Unpack

import attrs

from bankd.base.text.times import rfc3339
from bankd.client.core import calls
from bankd.client.history_operations import history_call
from bankd.client.operations import Client, run, wall_ns
from bankd.client.results import Account, Transfer, TransfersPage
from bankd.client.statements import Statement, StatementLine
from bankd.client.toolkit.argument_types import Conditions
from bankd.client.toolkit.periods import Period
from bankd.core.ledger.queries import PAGE_RECORDS_MAX
from bankd.errors import AccountNotFound, BankError, Code, InvalidArgument, Refusal
from bankd.types import ReadMode, TransferStatus

_PAID: Final = (TransferStatus.COMMITTED_OK,)

_Filter = Callable[[Transfer], bool]


@attrs.define(eq=False)
class StatementReader:
    """Reads one statement. `page_s` returns the time limit of the next call.

    A statement by time comes in parts, so that bankctl can print one of any length. Each part opens with the closing
    balance of the one before.
    """

    _client: Client
    _account: Account
    _period: Period
    _read: ReadMode
    _page_s: Callable[[], float | None]
    _lines_max: int | None = None
    _on_page: Callable[[TransfersPage], None] = lambda _: None
    _lines: int = 0
    _token: str = ""
    _balance: int = 0
    _closed_index: int | None = None

    async def first_part(self) -> Statement:
        """Return the beginning of the statement by time. Raises AccountNotFound if the account was opened later."""
        if self._period.until_ns is not None and self._account.created_ns >= self._period.until_ns:
            raise self._opened_later("this period")
        self._closed_index = await self._find_closing()
        page = await self._page_by_time()
        self._balance = page.balance or 0
        return self._part(page, [self._opening_line()] if page.balance is None else [])

    async def next_part(self) -> Statement | None:
        """Return the next part of the statement by time, or None after the last one."""
        return self._part(await self._page_by_time(), []) if self._token else None

    async def by_value_date(self, at_index: int | None) -> Statement:
        """Return the whole statement as of a log index, by default that of the period's closing, or the latest.

        A transfer without a value date counts when it was recorded. The statement begins with the balance that was
        recorded before the period. Transfers recorded outside the period are read only if their value date moves them
        across the period's start or end.
        """
        account, period = self._account, self._period
        index = at_index or min(await self._find_closing() or account.index, account.index)
        if index > account.index:
            message = f"the log has not reached index {index} (it ends at {account.index})"
            raise BankError(Refusal(Code.OUT_OF_RANGE, "NOT_APPLIED", message, metadata={"index": str(account.index)}))
        if index < account.created_index:
            raise self._opened_later(f"index {index}" if at_index else "this period")
        before = await self._page(1, until=period.since_ns, until_index=index, newest_first=True, at_least=index)
        balance, first, last = before.balance or 0, period.first_day, period.last_day
        is_opened = period.day_of(account.created_ns) <= last
        lines = [self._opening_line()] if is_opened and period.since_ns <= account.created_ns else []
        for transfer in await self._dated_transfers(index):
            line = self._line(transfer, transfer.value_date)
            if transfer.time_ns < period.since_ns:
                balance -= line.amount
            if line.day < first:
                balance += line.amount
            elif line.day <= last:
                lines.append(line)
        if not (lines or balance or is_opened):
            raise self._opened_later("this period")
        lines.sort(key=lambda line: line.day)  # The sort is stable, so a day keeps the order of the log.
        opening = balance
        for place, line in enumerate(lines):
            balance += line.amount
            lines[place] = attrs.evolve(line, balance=balance)
        late = (account.account,) if account.initial_balance and not is_opened else ()
        return attrs.evolve(self._statement(opening, lines, index), by="value-date", late_openings=late)

    async def payments(self, index: int, is_wanted: _Filter, *, by_value_date: bool) -> list[tuple[Transfer, date]]:
        """Return only the wanted transfers of the statement as of a log index, each with its day."""
        period, day_of = self._period, lru_cache(maxsize=1)(self._period.day_of)
        if not by_value_date:
            rows = await self._transfers([Conditions(since=period.since_ns, until=period.until_ns)], index, is_wanted)
            return [(row, day_of(row.time_ns)) for row in rows]
        first, last = period.first_day, period.last_day
        dated = [(row, row.value_date or day_of(row.time_ns)) for row in await self._dated_transfers(index, is_wanted)]
        return sorted([pair for pair in dated if first <= pair[1] <= last], key=itemgetter(1))

    async def _find_closing(self) -> int | None:
        """Return the log index from which the period is closed, or None."""
        until_ns = self._period.until_ns
        if not until_ns:
            return None
        call = calls.closed_periods_if_known(self._account.account, self._read)
        closed, last_day = await run(self._client, call, self._page_s()), self._period.day_of(until_ns - 1)
        return next((period.index for period in closed if period.last_day >= last_day), None)

    async def _dated_transfers(self, index: int, is_wanted: _Filter = lambda _: True) -> list[Transfer]:
        """Return the transfers recorded in the period, and those whose value date moves them into or across it."""
        since_ns, until_ns = self._period.since_ns, self._period.until_ns
        queries = [
            Conditions(until=since_ns, value_date_min=self._period.first_day),
            Conditions(since=since_ns, until=until_ns),
        ]
        if until_ns is not None:
            queries.append(Conditions(since=until_ns, value_date_max=self._period.last_day))
        return await self._transfers(queries, index, is_wanted)

    async def _transfers(self, queries: Iterable[Conditions], index: int, is_wanted: _Filter) -> list[Transfer]:
        transfers: list[Transfer] = []
        for query in queries:
            query.update({"statuses": _PAID, "until_index": index, "at_least": index})
            transfers += filter(is_wanted, (await self._next_page(**query)).transfers)
            while self._token:
                transfers += filter(is_wanted, (await self._next_page(**query)).transfers)
        return transfers

    async def _page_by_time(self) -> TransfersPage:
        period = self._period
        return await self._next_page(since=period.since_ns, until=period.until_ns, statuses=_PAID, read=self._read)

    async def _next_page(self, **conditions: Unpack[Conditions]) -> TransfersPage:
        page = await self._page(PAGE_RECORDS_MAX, **conditions)
        self._token = page.next_page_token
        self._on_page(page)
        self._lines += len(page.transfers)
        if self._lines_max is not None and self._lines > self._lines_max:
            message = (
                f"the statement has more than {self._lines_max:,} lines, which is the limit (take a shorter period)"
            )
            raise InvalidArgument(Refusal(Code.INVALID_ARGUMENT, "STATEMENT_TOO_LONG", message))
        return page

    async def _page(self, limit: int, **conditions: Unpack[Conditions]) -> TransfersPage:
        call = history_call(self._account.account, limit, self._token, conditions)
        return await run(self._client, call, self._page_s())

    def _part(self, page: TransfersPage, lines: list[StatementLine]) -> Statement:
        index = min(self._closed_index or page.index, page.index)
        part = self._statement(self._balance, [*lines, *map(self._line, page.transfers)], index)
        self._balance = part.closing_balance
        return part

    def _statement(self, opening: int, lines: list[StatementLine], index: int) -> Statement:
        account, until_ns = self._account, self._period.until_ns
        return Statement(
            account.account,
            account.currency,
            account.exponent,
            self._period.since_ns,
            until_ns,
            opening_balance=opening,
            lines=tuple(lines),
            closing_balance=lines[-1].balance if lines else opening,
            index=index,
            provisional=until_ns is None or until_ns > wall_ns(self._client),
            timezone=self._period.zone,
        )

    def _opening_line(self) -> StatementLine:
        time_ns, amount = self._account.created_ns, self._account.initial_balance
        day = self._period.day_of(time_ns)
        return StatementLine("account opened", day, time_ns, "", amount, amount, timezone=self._period.zone)

    def _line(self, transfer: Transfer, day: date | None = None) -> StatementLine:
        is_debit = transfer.source == self._account.account
        return StatementLine(
            entry="reversal" if transfer.reverses else transfer.kind.value,
            day=day or self._period.day_of(transfer.time_ns),
            time_ns=transfer.time_ns,
            other_account=transfer.target if is_debit else transfer.source,
            amount=-transfer.amount if is_debit else transfer.amount,
            balance=transfer.balance or 0,
            transfer=transfer,
            timezone=self._period.zone,
        )

    def _opened_later(self, when: str) -> AccountNotFound:
        name, opened = self._account.account, f"{rfc3339(self._account.created_ns)[:-7]}Z"
        message = f"account {name} was opened on {opened}, after {when}"
        return AccountNotFound(Refusal(Code.NOT_FOUND, "ACCOUNT_NOT_FOUND", message))
