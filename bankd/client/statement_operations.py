"""Define the client method `statement`, which returns the statement of one account for a period.

This module checks the arguments, and `StatementReader` reads the history. Both the async and the blocking client use
this coroutine (operations.py).
"""

from datetime import UTC, date, tzinfo
from typing import Literal, Protocol

from bankd.client.core import calls
from bankd.client.core.arguments import read_mode
from bankd.client.operations import Client, run
from bankd.client.statements import Statement
from bankd.client.toolkit.argument_types import IntLike, TextLike, TimeLike
from bankd.client.toolkit.arguments import one_of, whole
from bankd.client.toolkit.periods import period_of, time_zone
from bankd.client.toolkit.statement_reader import StatementReader
from bankd.types import LINEARIZABLE, ReadMode


class StatementOperations(Client, Protocol):
    """The method for statements."""

    async def statement(
        self: Client,
        account: TextLike,
        month: str | date | None = None,
        *,
        since: TimeLike | None = None,
        until: TimeLike | None = None,
        timezone: tzinfo | str = UTC,
        by: Literal["time", "value-date"] = "time",
        at_index: IntLike | None = None,
        read: ReadMode | None = None,
        timeout_s: float | None = None,
        lines_max: int | None = None,
    ) -> Statement:
        """Return the opening balance of an account in a period, all that changed it, and the closing balance.

        A statement shows the bank at one log index, even if it takes many pages of the history. All its lines are kept
        in memory, so `iter_transfers` is better for millions of them.

        Args:
          month: the period, as a string such as "2026-11", or as any date in that month.
          since: in place of `month`, where the period begins: a date, a datetime with a time zone, or nanoseconds.
          until: with `since`, where the next period begins. Without it the period has no end.
          timezone: the zone in which months and days begin, or its name, such as "Europe/Zurich". The days and times
            of the statement are in this zone.
          by: with "time", a transfer counts when it was recorded. With "value-date", it counts on its value date if it
            has one, and the period must consist of whole days.
          at_index: with `by="value-date"`, leave out what was recorded after this log index. A later transfer may be
            dated back into any period that is not closed, so pass the `index` of a statement to make the same one
            again.
          read: by default the statement is linearizable, whatever the client's read mode is.
          timeout_s: the time limit for each page of 1,000 transfers, as in `list_transfers`.
          lines_max: give up after reading more transfers than this, so that memory stays bounded.

        Raises:
          InvalidArgument: there are more than `lines_max` transfers (reason "STATEMENT_TOO_LONG").
          AccountNotFound: the account does not exist, or was opened after the period.
          ValueError: the period is missing or invalid, or there is no such time zone.
          BankError: the log has not reached `at_index` (reason "NOT_APPLIED").
        """
        period = period_of(month, since, until, time_zone(timezone), "a statement")
        basis = one_of("by", by, ("time", "value-date"))
        is_by_time = basis == "time"
        if is_by_time and at_index is not None:
            raise ValueError('at_index works only with by="value-date" (by time, a period that is over never changes)')
        if not is_by_time:
            period.check_whole_days()
        at_index = None if at_index is None else whole("at_index", at_index)
        if at_index is not None and at_index < 1:
            raise ValueError(f"at_index must be a log index, which is 1 or more, not {at_index}")
        mode = read_mode(read, at_least=None, default=LINEARIZABLE)
        current_account = await run(self, calls.get_account(account, mode), timeout_s)
        reader = StatementReader(self, current_account, period, mode, lambda: timeout_s, lines_max)
        return await (reader.by_time() if is_by_time else reader.by_value_date(at_index))
