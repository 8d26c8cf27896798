"""Define the client methods that list payments, and that undo a selection of them.

`BankClient` uses these coroutines as its methods, and `SyncBankClient` wraps them in blocking methods. So `self` is
either client. The methods import most modules of this package only when they are called, so that other applications
start faster.
"""

from collections.abc import AsyncIterator, Callable, Mapping
from datetime import UTC, date, tzinfo
from math import inf
from typing import Final, Protocol, Unpack

from bankd.client.core import calls
from bankd.client.core.arguments import read_mode
from bankd.client.operations import Client, countdown, run
from bankd.client.payments.results import Payment, PaymentConditions, PaymentsPage
from bankd.client.payments.undo_results import UndoPlan, UndoResult
from bankd.client.toolkit.argument_types import IntLike, TextLike, TimeLike
from bankd.client.toolkit.arguments import day, flag, moment, seconds, start_of_day, text
from bankd.client.toolkit.periods import time_zone
from bankd.core.ledger.queries import PAGE_RECORDS_MAX
from bankd.errors import TransferNotFound
from bankd.types import LINEARIZABLE, AtLeast, ReadMode

UNDO_REQUEST_S: Final = 60.0  # A node that has just started may need many seconds for its first page of the history.


class PaymentOperations(Client, Protocol):
    """The methods that list payments and undo them."""

    async def list_payments(
        self,
        account: TextLike | None = None,
        *,
        limit: IntLike = 100,
        page_token: str | None = "",
        search_s: float | None = None,
        timeout_s: float | None = None,
        **conditions: Unpack[PaymentConditions],
    ) -> PaymentsPage:
        """Return a page of at most `limit` payments (1 to 1,000), of one account or of all, the newest first.

        A transaction is one payment, whatever its number of legs. So is each capture. A hold is listed while it is
        open, or if it ended without a capture. A transaction that both pays and places holds is listed twice: once for
        the payment, and once for the holds.

        For the next page, pass this page's `next_page_token` and the same conditions. Later pages have no payment that
        was recorded after the first page was read, but each page shows the states of its own moment.

        A payment must meet all conditions:

        - `reference`, `labels` and `text` match the transaction, any of its legs, a hold that it captured, or a payment
          that it refunded. Each word of `text` must be part of a memo or a reference, in upper or lower case. Without
          an `account`, a capture or a refund that matches only through its hold or its original payment may be listed
          out of order, on the page where the search reaches that hold or payment.
        - `caller` sent the payment, or placed its hold.
        - `state` is a `PaymentState`, such as "refunded", or a list of states. "captured" selects the captures among
          the paid ones. "refused", "nothing paid" and "committed" also select transactions that other lists leave out,
          such as an opening.
        - `amount` is the total, the amount of a leg, or what one account paid or got, in any currency. It may be a list
          of amounts. `leg_amount` compares only what single legs moved, and is much faster.
        - `where` is a function of yours that says whether to keep a payment.
        - `prefix`, `since`, `until`, `until_index`, `newest_first`, `read` and `at_least` work as in `list_transfers`.

        If you give two of `account`, `prefix` and `leg_amount`, the same leg must meet both.

        The call reads until the page is full, and each of its requests has `timeout_s` seconds. With a rare text, state
        or amount, it may read the whole history. Pass `search_s` to stop after about so many seconds.

        Raises:
          AccountNotFound: the account does not exist.
          InvalidArgument: a condition is invalid, or the token is from another search (reason "PAGE_TOKEN_INVALID").
        """
        from bankd.client.payments.search import Search

        limit = calls.page_limit(limit, "payments")
        search_s = inf if search_s is None else seconds("search_s", search_s)
        search = await Search.begin(self, account, conditions, lambda: timeout_s, page_token)
        return await search.next_page(limit, search_s)

    async def iter_payments(
        self,
        account: TextLike | None = None,
        *,
        timeout_s: float | None = None,
        **conditions: Unpack[PaymentConditions],
    ) -> AsyncIterator[Payment]:
        """Yield the payments of all pages. The conditions and errors are those of `list_payments`."""
        from bankd.client.payments.search import Search

        search = await Search.begin(self, account, conditions, lambda: timeout_s)
        limit = 100  # The first page is small, because many callers stop after a few payments.
        while not search.is_done:
            for payment in (await search.next_page(limit)).payments:
                yield payment
            limit = PAGE_RECORDS_MAX

    async def get_payment(
        self,
        tx_id: TextLike,
        account: TextLike | None = None,
        *,
        read: ReadMode | None = None,
        at_least: IntLike | None = None,
        timeout_s: float | None = None,
    ) -> Payment | None:
        """Return the payment with the id of this transaction or leg, or None if none is committed so far.

        With `account`, return the payment as that account's list shows it, but without a `balance`. The result is then
        also None if no leg names the account. If a transaction both paid and placed holds, the id of a hold returns the
        line of the holds.

        This finds any transaction, also one that lists leave out, such as a hold that was captured. As in
        `get_transaction`, the read is linearizable unless `read` or `at_least` is given.
        """
        from bankd.client.payments.node_reads import NodeReads
        from bankd.client.payments.reader import PaymentReader
        from bankd.client.rules.party import Party

        mode = read_mode(read, at_least, LINEARIZABLE)
        left_s = countdown(self, timeout_s)
        name = "" if account is None else text("account", account)
        try:
            rows, index = await run(self, calls.get_transaction_rows(tx_id, mode), left_s())
        except TransferNotFound:
            return None
        if account is not None:
            names_account = name != "" and any(name in (row.source, row.target) for row in rows)
            if not names_account:
                return None
        reader = PaymentReader(NodeReads(self, AtLeast(index), left_s))
        reader.add_transaction(rows)
        await reader.read(rows[-1:])
        lines = reader.lines(rows[-1], Party(name))
        # A transaction that both paid and placed holds has two lines, and the line of the holds is the last.
        return lines[-1] if text("tx_id", tx_id) in lines[-1].holds else lines[0]

    async def plan_undo(
        self,
        *,
        reference: TextLike | None = None,
        labels: Mapping[str, str] | None = None,
        caller: str | None = None,
        prefix: str = "",
        since: TimeLike | None = None,
        until: TimeLike | None = None,
        holds: bool = False,
        memo: TextLike = "",
        value_date: date | str | None = None,
        keep_dates: bool = False,
        timezone: tzinfo | str = UTC,
        force: bool = False,
        timeout_s: float | None = None,
        on_progress: Callable[[str, int, int], object] | None = None,
    ) -> UndoPlan:
        """Select payments as `list_payments` does, and make a dry run of paying them back. Nothing is recorded.

        Select by `reference`, by `labels`, or by `caller` with `since`. Refunds are never selected, and `caller`
        matches no hold before `since`. Check the plan's `left_out`, `refused` and `other_months`, and then pass it to
        `undo`.

        A payment is paid back whole, even if only one of its legs has the `reference`. But if one of its legs has
        another reference, the payment is in `left_out`, and `matching_legs` has the `legs` for `reverse_transaction`.
        So is a payment that matches only through a hold, and also captures a hold that does not match.

        Args:
          holds: also release the open holds that match, and refund the captures that match only through their holds.
          memo: the memo of each reversal.
          value_date: the day on which the reversals count. By default, they count when they are recorded.
          keep_dates: pay each leg back on the day on which it counts, unless that day is closed.
          timezone: the zone in which days and months begin.
          force: pay back in spite of a floor, a ceiling, a freeze or a velocity limit.
          timeout_s: the time limit for the whole call. By default only each request has one.
          on_progress: gets "search" or "dry run", how far that step has come, and where it ends.

        Raises:
          ValueError: the selection is missing, or `reference`, `labels` or `caller` is given but empty.
          InvalidArgument: more than 100,000 legs match (reason "SELECTION_TOO_LARGE"). Divide the period, and begin
            with the latest part.
          NotAllowed: the caller is a tenant, and may not send one of the reversals.
        """
        from bankd.client.payments.search import Search
        from bankd.client.payments.undo import Planner

        for name, value in {"reference": reference, "labels": labels, "caller": caller}.items():
            if value is not None and not value:  # An unset variable must not widen the selection.
                raise ValueError(f"{name} is empty: give a value, or leave it out")
        if not (reference or labels or (caller and since is not None)):
            raise ValueError("plan_undo needs a selection: a reference, labels, or a caller together with since")
        zone = time_zone(timezone)
        left_s = _time_for_undo(self, timeout_s)
        # A reversal keeps the date of its original leg if that date is after this day. `date.max` keeps no dates.
        keeps_days_after = date.max
        if flag("keep_dates", keep_dates):
            closed = await run(self, calls.list_closed_periods(LINEARIZABLE), left_s())
            keeps_days_after = closed[-1].last_day if closed else date.min
        planner = Planner(
            self,
            holds=flag("holds", holds),
            memo=text("memo", memo),
            value_date=day("value_date", value_date) or None,
            keeps_days_after=keeps_days_after,
            zone=zone,
            force=flag("force", force),
            dry_run_s=lambda: None if timeout_s is None else left_s(),
            on_progress=on_progress or _ignore,
        )
        conditions = PaymentConditions(reference=reference or "", labels=labels, caller=caller or "", prefix=prefix)
        conditions["since"] = moment("since", start_of_day(since, zone))
        conditions["until"] = None if until is None else moment("until", start_of_day(until, zone))
        return await planner.plan(await Search.begin(self, None, conditions, left_s, for_undo=True))

    async def undo(
        self,
        plan: UndoPlan,
        *,
        allow_several: bool = False,
        timeout_s: float | None = None,
        on_progress: Callable[[int, int], object] | None = None,
    ) -> UndoResult:
        """Send the reversals of a plan that passed its dry run, the newest payment first.

        Each payment is paid back whole or not at all. One that the ledger refuses is in the result's `refused`, and the
        others go on. If a hold was captured in part since the plan, its rest is released, and the capture is in the
        result's `left_out`. So are the payments in which only some legs match.

        After an error, a cancellation or a crash, make a new plan: nothing is ever paid back twice.

        `timeout_s` works as in `plan_undo`. Before and after each request, `on_progress` gets the number of reversals
        that took effect, and the number that have no response.

        Raises:
          NotAllowed: the plan is `denied`. Nothing was sent.
          InvalidArgument: several callers made the selected payments, such as two tenants with the same label (reason
            "SEVERAL_CALLERS"). Nothing was sent. Give `plan_undo` a `caller`, or pass `allow_several=True`.
          BankError: a request failed. Some payments may have been paid back.
        """
        from bankd.client.payments.undo import send

        if not isinstance(plan, UndoPlan):
            raise TypeError(f"plan must be the result of plan_undo, not {type(plan).__name__}")
        allow_several = flag("allow_several", allow_several)
        return await send(self, plan, allow_several, _time_for_undo(self, timeout_s), on_progress or _ignore)


def _time_for_undo(client: Client, timeout_s: float | None) -> Callable[[], float]:
    """Return a function that gives the timeout of the next request: the rest of `timeout_s`, or a fixed time."""
    return (lambda: UNDO_REQUEST_S) if timeout_s is None else countdown(client, timeout_s)


def _ignore(*_progress: object) -> None:
    pass
