"""The console's page of one account, and its page with the changes of that account's settings.

Only the read of the account is linearizable. The later reads ask for at least the log index of that response, so they
see every earlier write, too, without another round trip to the quorum.
"""

from collections.abc import Sequence
from datetime import date, timedelta
from typing import Final

from bankd.client import Account, BankClient, Payment, Transfer
from bankd.types import LegKind
from bankd.web.console import notation
from bankd.web.console.actions.flow import done_values, is_offered
from bankd.web.console.actions.freeze import Freeze, name_for
from bankd.web.console.filters import read_filter
from bankd.web.console.finding import ROWS, Found, fill, find_holds
from bankd.web.console.page import HISTORY_S, Values, Visit
from bankd.web.console.payment import opening_of
from bankd.web.console.payment_list import find_payments
from bankd.web.console.pictures import balance_chart

PREVIEW_ROWS: Final = 5  # how many holds and changes of settings the account's page shows
# The points of the balance chart for each `span` in the URL, in days before today. Each point may take a call.
DAYS_BACK: Final = {"month": range(31), "year": range(0, 365, 28)}


async def account(visit: Visit) -> Values:
    """Return the values for account.html: a page of payments, a balance chart, open holds, and recent changes."""
    assert visit.account is not None
    bank = visit.bank
    shown_account = visit.account
    conditions = read_filter(visit)
    is_filtered = any(conditions.values())
    # End the list at the index at which the account was read. The balance after the newest listed payment then equals
    # the account's balance, which the page shows above the list.
    conditions |= {"until_index": shown_account.index, "at_least": shown_account.index}
    activity = await find_payments(bank, conditions, visit.text("page"), account=visit.id())
    # By default the chart has a point for each listed payment. A filtered list has gaps, so its chart is by day.
    default_span = "month" if is_filtered else ""
    days = DAYS_BACK.get(visit.text("span") or default_span)
    if days:
        points = await _balances_by_day(bank, shown_account, days)
    else:
        points = _balances_of_rows(shown_account, activity)
    holds = None
    if shown_account.held or shown_account.incoming:
        holds = await find_holds(
            bank, shown_account.account, limit=PREVIEW_ROWS, time_share=0.25, at_least=shown_account.index
        )
    freeze = Freeze(shown_account, name_for(shown_account.state))
    return {
        "account": shown_account,
        **await done_values(visit, lambda leg: leg.kind is LegKind.UPDATE and leg.source == shown_account.account),
        "action": freeze.name if await is_offered(visit, freeze) else "",
        "is_filtered": is_filtered,
        "activity": activity,
        "opening": None if is_filtered or activity.next else opening_of([shown_account]),
        "chart": balance_chart(points),
        "is_by_day": bool(days),
        "holds": holds,
        "changes": await _find_changes(bank, shown_account, start="", limit=PREVIEW_ROWS, time_share=0),
    }


async def settings(visit: Visit) -> Values:
    assert visit.account is not None
    changes = await _find_changes(visit.bank, visit.account, start=visit.text("page"), limit=ROWS, time_share=1)
    return {"account": visit.account, "changes": changes}


async def _find_changes(
    bank: BankClient, account: Account, start: str, limit: int, time_share: float
) -> Found[Transfer]:
    """Return the rows that opened the account or changed its settings, the newest first.

    The account knows the index of its last change, so the node skips all payments since.

    `start` is a page token, or "". `time_share` is the fraction of the page's search time to use, and 0 allows one
    call.
    """

    async def read(token: str, count: int) -> tuple[Sequence[Transfer], str]:
        page = await bank.list_transfers(
            account.account,
            limit=count,
            page_token=token,
            kinds=(LegKind.OPEN, LegKind.UPDATE),
            since=account.created_ns,
            until_index=account.updated_index or max(account.created_index, 1),
            newest_first=True,
            at_least=account.index,
            timeout_s=HISTORY_S,
        )
        # A later OPEN row with `exist_ok` changes nothing, so keep only the one that created the account.
        changes = [row for row in page.transfers if row.kind is LegKind.UPDATE or row.index == account.created_index]
        return [row for row in changes if row.ok], page.next_page_token

    return await fill(read, start, limit, time_share)


def _balances_of_rows(account: Account, activity: Found[Payment]) -> Sequence[tuple[str, int]]:
    """Return (time, balance) after each listed payment, oldest first. The last page adds the opening balance."""
    points = [
        (notation.moment(payment.time_ns), payment.balance)
        for payment in reversed(activity.rows)
        if payment.balance is not None and payment.moved
    ]
    return points if activity.next else [(notation.moment(account.created_ns), account.initial_balance), *points]


async def _balances_by_day(bank: BankClient, account: Account, days_back: range) -> Sequence[tuple[str, int]]:
    """Return (day, closing balance) for each of `days_back`, oldest first.

    The balance is 0 on the days before the account was opened.
    """
    today = notation.today()
    opened = notation.local(account.created_ns).date()
    points = []
    balance = 0
    # The loop goes back in time. Each call finds the newest row up to a day, and `same_since` becomes the day of that
    # row. The balance is unchanged from `same_since` on, so only earlier days need another call.
    same_since = date.max
    for day in [today - timedelta(days=back) for back in days_back]:
        if opened <= day < same_since:
            end = notation.start_of(day + timedelta(days=1))
            page = await bank.list_transfers(
                account.account,
                limit=1,
                until=end,
                newest_first=True,
                at_least=account.index,
                timeout_s=HISTORY_S,
            )
            balance = page.balance or 0
            same_since = notation.local(page.transfers[0].time_ns).date() if page.transfers else day
        points.append((notation.day(day), balance if opened <= day else 0))
    return points[::-1]
