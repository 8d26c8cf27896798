"""Define the client methods that read the history: lists of transfers, past balances and the change feed.

`BankClient` uses these coroutines as its methods, and `SyncBankClient` wraps them in blocking methods. So `self` is
either client.
"""

from collections.abc import AsyncIterator, Callable, Collection
from datetime import UTC, timedelta, tzinfo
from math import inf
from typing import Literal, Protocol, Unpack, cast

import attrs

from bankd.client.account_results import Balance
from bankd.client.core import calls
from bankd.client.core.arguments import packed_labels, read_mode, row_kinds
from bankd.client.core.pending import ClientCall
from bankd.client.drivers.base import WatchDriver
from bankd.client.drivers.watch import OnError, Watch
from bankd.client.operations import Client, countdown, mode_of, run, wall_ns
from bankd.client.results import Change, ChangesPage, Transfer, TransfersPage
from bankd.client.toolkit.answers import warn_of_wildcard
from bankd.client.toolkit.argument_types import Conditions, IntLike, TextLike, TimeLike
from bankd.client.toolkit.arguments import day, moment, one_of, page_start, seconds, start_of_day, text, whole
from bankd.client.toolkit.periods import Period, time_zone
from bankd.core.ledger.queries import PAGE_RECORDS_MAX, ListTransfers
from bankd.types import LINEARIZABLE, TIME_NS_MAX, AccountId, AtLeast, LegKind, LogIndex, ReadMode, TransferStatus


class HistoryOperations(Client, Protocol):
    """The methods that read the history."""

    async def list_transfers(
        self: Client,
        account: TextLike | None = None,
        *,
        limit: IntLike = 100,
        page_token: str | None = "",
        timeout_s: float | None = None,
        **conditions: Unpack[Conditions],
    ) -> TransfersPage:
        """Return a page of at most `limit` recorded transfers (1 to 1,000), of one account or of all.

        For the next page, pass this page's `next_page_token` and the same conditions. Later pages show nothing that was
        recorded after the first one was read. `iter_transfers` does this for you.

        A page is full, or it is the last one. Only a search that must scan, such as one by `text`, may return a short
        or empty page, which has `stopped_early`.

        The conditions are keyword arguments. A time is a datetime with a time zone, nanoseconds since 1970 UTC, or a
        date, which means the start of that day in UTC. Strings such as "2026-11-01" and "2026-11-01T12:30Z" work, too.

        - `prefix` selects the transfers of all accounts whose ids begin with it, each transfer once and without a
          `balance`. Together with `account`, it selects the transfers of that account whose source or target has the
          prefix.
        - `since` selects transfers recorded at this time or later, and `until` those recorded before this time.
        - `until_index` selects transfers recorded up to this log index.
        - `statuses` selects transfers with one of these statuses. `[TransferStatus.COMMITTED_OK]`, from `bankd.types`,
          leaves out the refused ones.
        - `text` selects transfers whose memo or reference contains this text, in upper or lower case.
        - `reference` selects transfers with exactly this reference. Nodes have an index for it.
        - `caller` selects transfers that the caller of this name sent. Add `kinds` to see the caller's other rows.
        - `labels` selects transfers whose transaction has all of these labels. They have an index, too.
        - `amount_min` and `amount_max` select transfers whose `amount` is in this range of minor units, in any
          currency.
        - `value_date_min` and `value_date_max` select transfers with a value date in this range, including both days.
        - `kinds` selects rows of these kinds, in place of transfers and captures. `list(LegKind)` selects all rows.
        - `newest_first` reverses the order. By default the oldest transfer comes first.
        - `read` and `at_least` work as in `get_balance`. Without them the first page is linearizable, whatever the
          client's read mode is.

        After a node has started, its first query about an account may take some seconds for each million transfers.
        Give it a larger `timeout_s`.

        Raises:
          AccountNotFound: the account does not exist.
        """
        page = await run(self, history_call(account, limit, page_start(page_token), conditions), timeout_s)
        if not (page.transfers or page.next_page_token or page_token):
            warn_of_wildcard(conditions.get("prefix"))
        return page

    async def get_balance_at(
        self,
        account: TextLike,
        *,
        at: TimeLike | None = None,
        at_index: IntLike | None = None,
        read: ReadMode | None = None,
        timeout_s: float | None = None,
        by: Literal["time", "value-date"] = "time",
        timezone: tzinfo | str = UTC,
    ) -> Balance:
        """Return the balance that an account had right before `at`, or right after the log index `at_index`.

        Give exactly one of the two, except for a balance by value date. A date means the start of that day in
        `timezone`. If the time is in the future by this machine's clock, the result has what is recorded so far, and is
        marked `provisional`. `held`, `incoming` and `available` are None, because they are not known.

        With `by="value-date"`, a transfer counts on its value date if it has one, as in `statement`. Then `at` is
        required, and must be the start of a day in `timezone`. A later transfer may be dated back. So to get the same
        balance again, pass the `index` of the result as `at_index`, together with `at`.

        The read is linearizable unless `read` is given. It can take as long as `list_transfers`.

        Raises:
          AccountNotFound: the account did not exist then, and no payment counts before then.
          BankError: the log has not reached `at_index` (reason "NOT_APPLIED").
        """
        counted_by = one_of("by", by, ("time", "value-date"))
        by_value_date = counted_by == "value-date"
        if by_value_date and at is None:
            raise TypeError("a balance by value date needs at, the first day that does not count")
        has_both_or_neither = (at is None) == (at_index is None)
        if not by_value_date and has_both_or_neither:
            raise TypeError("give either at or at_index")
        at_index = None if at_index is None else whole("at_index", at_index)
        if at_index is not None and at_index < 1:
            raise ValueError(f"at_index must be 1 or more, not {at_index}")
        zone = time_zone(timezone)
        until_ns = None if at is None else moment("at", start_of_day(at, zone))
        afterwards = Period(until_ns or 0, None, zone)  # from `at` on, without an end
        if by_value_date:
            afterwards.check_whole_days()
        is_future = until_ns is not None and until_ns > wall_ns(self)
        conditions = Conditions(until=until_ns, until_index=at_index or 0, newest_first=True)
        if read is not None:
            conditions["read"] = read
        left_s = countdown(self, timeout_s)
        # First read the recorded balance: list the newest transfer before the requested point. `page.balance` is then
        # the balance at that point, or None if the account was not open yet.
        page = await HistoryOperations.list_transfers(self, account, limit=1, timeout_s=timeout_s, **conditions)
        late_openings: tuple[str, ...] = ()
        if by_value_date:  # Correct that balance by the transfers whose value date is on the other side of `at`.
            last_index = min(at_index or page.index, page.index)
            adjustment = await _value_date_adjustment(self, text("account", account), afterwards, last_index, left_s)
            if page.balance is None and adjustment is not None:
                # The account was opened after `at`, but has payments that were dated back to before it. They count, and
                # its opening balance does not. `late_openings` tells the caller so.
                opened = await run(self, calls.get_account(account, AtLeast(LogIndex(page.index))), left_s())
                late_openings = (opened.account,) if opened.initial_balance else ()
            balance = page.balance if adjustment is None else (page.balance or 0) + adjustment
            page = attrs.evolve(page, balance=balance, index=last_index)
        # This raises if the log has not reached `at_index`, or if there is no balance.
        past = calls.past_balance(text("account", account), page, at_index, read_mode(read, None, LINEARIZABLE))
        # Last, find the account's currency. The listed transfer certainly has it only if it took effect.
        with_currency: Transfer | Balance | None = next((row for row in page.transfers if row.ok), None)
        if with_currency is None:
            with_currency = await run(self, calls.get_balance(account, AtLeast(LogIndex(page.index))), left_s())
        return attrs.evolve(
            past,
            provisional=is_future,
            currency=with_currency.currency,
            exponent=with_currency.exponent,
            late_openings=late_openings,
        )

    async def list_changes(
        self: Client,
        account: TextLike | None = None,
        *,
        after: str | int | None = None,
        limit: IntLike = 100,
        wait_s: float = 0.0,
        read: ReadMode | None = None,
        timeout_s: float | None = None,
        kinds: Collection[LegKind | str] = (),
    ) -> ChangesPage:
        """Return a page of at most `limit` changes (1 to 1,000) in log order, of one account or of all.

        A change is an opened account or a decided transfer. The page begins after `after`, which is the `position` of a
        change or of a page, or a log index. 0 is before the first change. Without `after`, the page is empty and has
        the latest position. With `kinds`, it has rows of these kinds in place of transfers and captures.

        If there is no change yet, the node waits for one for `wait_s` seconds, but at most 30. This wait is added to
        `timeout_s`. `watch_pages` asks for page after page for you.

        Raises:
          AccountNotFound: the account does not exist.
        """
        call = calls.list_changes(account, after, limit, wait_s, mode_of(self, read, None), kinds)
        return await run(self, call, self._options.limit_s(timeout_s) + wait_s)

    async def iter_transfers(
        self, account: TextLike | None = None, *, timeout_s: float | None = None, **conditions: Unpack[Conditions]
    ) -> AsyncIterator[Transfer]:
        """Yield all recorded transfers that meet the conditions, of one account or of all.

        The conditions and errors are those of `list_transfers`. Each page has `timeout_s` seconds.
        """
        if unknown := conditions.keys() - Conditions.__annotations__.keys():
            advice = "it yields all pages; leave the loop early, or call list_transfers for one page"
            is_paging = not unknown.isdisjoint(("limit", "page_token"))
            raise TypeError(f"iter_transfers has no argument {min(unknown)!r}" + (f" ({advice})" if is_paging else ""))
        token = ""
        while True:
            page = await HistoryOperations.list_transfers(
                self, account, limit=PAGE_RECORDS_MAX, page_token=token, timeout_s=timeout_s, **conditions
            )
            for transfer in page.transfers:
                yield transfer
            token = page.next_page_token
            if not token:
                return

    async def watch(
        self,
        account: TextLike | None = None,
        *,
        after: str | int | None = None,
        read: ReadMode | None = None,
        timeout_s: float | None = None,
        duration_s: float | None = None,
        on_error: OnError | None = None,
        kinds: Collection[LegKind | str] = (),
    ) -> AsyncIterator[Change]:
        """Yield every opened account and decided transfer as it happens, in log order, of one account or of all.

        The watch begins after `after`, which is the `position` of the last change that the program has handled, or a
        log index. 0 is before the first change. Without `after` it begins now. It ends after `duration_s` seconds, or
        never if that is None. With `kinds`, it yields rows of these kinds in place of transfers and captures.

        A new change arrives within about a tenth of a second. A slow reader falls behind, but loses nothing and delays
        no other client.

        All watches of a client share one connection, which carries no other calls. The main thread of a blocking client
        has a second one. Watches do not count towards `max_in_flight`.

        A watch has no gaps and no repeats, even across lost connections and new leaders. If a restore has gone back to
        before `after`, the watch logs one warning to "bankd.client", and continues. A lost payment that is sent again
        comes a second time, so a program that keeps sums must use `watch_pages`, and check the `rollback` of each page.

        A node must answer the first call within `timeout_s`. For one account, that call can take as long as
        `list_transfers`. After that the watch retries until a node answers, and passes each error to `on_error`.

        To end an async watch at once when you leave the loop early, wrap it in `contextlib.aclosing`.

        Raises:
          AccountNotFound: the account does not exist.
          BankError: no node answered the first call in time, or trying again cannot help.
        """
        async with self._driver.for_watch() as driver:
            watch = _begin_watch(self, driver, account, after, read, timeout_s, duration_s, on_error, kinds)
            while (page := await watch.next_page()) is not None:
                if page.rollback is not None:
                    import logging  # Programs that never get here start faster without it.

                    logging.getLogger("bankd.client").warning("%s", page.rollback)
                for change in page.changes:
                    yield change

    async def watch_pages(
        self,
        account: TextLike | None = None,
        *,
        after: str | int | None = None,
        read: ReadMode | None = None,
        timeout_s: float | None = None,
        duration_s: float | None = None,
        on_error: OnError | None = None,
        kinds: Collection[LegKind | str] = (),
    ) -> AsyncIterator[ChangesPage]:
        """Yield the changes of `watch` page by page. The arguments and errors are the same.

        This is for programs that handle many changes together, or that store their position while an account is quiet.
        The `position` of a page is where the next one begins.

        The first page comes immediately, and another at least every 10 seconds, even if nothing has changed. So any
        page may be empty. A page has a `rollback` in place of the warning that `watch` logs after a restore.
        """
        async with self._driver.for_watch() as driver:
            watch = _begin_watch(self, driver, account, after, read, timeout_s, duration_s, on_error, kinds)
            while (page := await watch.next_page()) is not None:
                yield page


def _begin_watch(
    client: Client,
    driver: WatchDriver,
    account: TextLike | None,
    after: str | int | None,
    read: ReadMode | None,
    timeout_s: float | None,
    duration_s: float | None,
    on_error: OnError | None,
    kinds: Collection[str],
) -> Watch:
    ends_at = driver.now() + (inf if duration_s is None else seconds("duration_s", duration_s))
    mode, limit_s = mode_of(client, read, None), client._options.limit_s(timeout_s)
    account = None if account is None else text("account", account)
    return Watch(driver, after, account, mode, limit_s, ends_at, on_error, row_kinds(kinds))


async def _value_date_adjustment(
    client: Client, account: str, afterwards: Period, index: int, left_s: Callable[[], float | None]
) -> int | None:
    """Return what to add to the recorded balance at the start of `afterwards` to get the balance by value date.

    Transfers that were recorded later but backdated are added, and those recorded earlier but postdated are subtracted.
    Return None if no value date moves a transfer across that boundary.
    """
    if afterwards.since_ns == TIME_NS_MAX:  # A far end such as 9999-12-31 means that every payment counts.
        return None
    backdated = Conditions(since=afterwards.since_ns, value_date_max=afterwards.first_day - timedelta(days=1))
    postdated = Conditions(until=afterwards.since_ns, value_date_min=afterwards.first_day)
    adjustment = None
    for sign, conditions in (1, backdated), (-1, postdated):
        conditions.update({"statuses": [TransferStatus.COMMITTED_OK], "until_index": index, "at_least": index})
        token = ""
        while True:
            page = await run(client, history_call(account, PAGE_RECORDS_MAX, token, conditions), left_s())
            for transfer in page.transfers:
                received = -transfer.amount if transfer.source == account else transfer.amount
                adjustment = (adjustment or 0) + sign * received
            token = page.next_page_token
            if not token:
                break
    return adjustment


def history_call(
    account: TextLike | None,
    limit: IntLike,
    page_token: str,
    conditions: Conditions,
    totals: tuple[int, ...] = (),
    *,
    only_refunded: bool = False,
    only_day: str = "",
) -> ClientCall[TransfersPage]:
    """Return the call for one page of the history of an account, or of the whole bank for None.

    `totals` and `only_refunded` are hints from a search for payments. They allow the node to omit the rows of payments
    that have none of these amounts, or that were not refunded. With the hint `only_day`, it may omit the rows
    that have another value date.
    """
    if unknown := conditions.keys() - Conditions.__annotations__.keys():
        raise TypeError(f"list_transfers has no argument {min(unknown)!r}")
    until = conditions.get("until")
    query = ListTransfers(
        account=cast("AccountId | None", account),
        since_ns=moment("since", conditions.get("since")),
        until_ns=0 if until is None else max(moment("until", until), 1),  # 0 would mean that there is no end
        until_index=conditions.get("until_index", 0),
        statuses=tuple(conditions.get("statuses", ())),
        text=conditions.get("text", ""),
        newest_first=conditions.get("newest_first", False),
        limit=whole("limit", limit),
        kinds=row_kinds(conditions.get("kinds", ())),
        reference=text("reference", conditions.get("reference", "")),
        caller=conditions.get("caller", ""),
        value_date_min=day("value_date_min", conditions.get("value_date_min")),
        value_date_max=day("value_date_max", conditions.get("value_date_max")),
        labels=packed_labels(conditions.get("labels")),
        amount_min=cast("int | None", conditions.get("amount_min")),
        amount_max=cast("int | None", conditions.get("amount_max")),
        prefix=conditions.get("prefix", ""),
        totals=totals,
        only_refunded=only_refunded,
        only_day=only_day,
    )
    mode = read_mode(conditions.get("read"), conditions.get("at_least"), LINEARIZABLE)
    return calls.list_transfers(query, page_token, mode)
