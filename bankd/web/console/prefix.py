"""The page of a prefix, such as all accounts of one customer: its totals, its accounts and its payments."""

from bankd.web.console.finding import find_accounts
from bankd.web.console.lists import FEW
from bankd.web.console.page import HISTORY_S, Values, Visit
from bankd.web.console.payment_list import find_opening, find_payments


async def prefix(visit: Visit) -> Values:
    start = visit.id()
    totals = await visit.bank.sum_balances(prefix=start, timeout_s=HISTORY_S)
    # With this index, the lines add up to the totals even while new payments arrive.
    latest = await find_payments(visit.bank, {"prefix": start, "until_index": totals.index}, share=0.75)
    return {
        "prefix": start,
        "sums": totals.sums,
        "accounts": await find_accounts(visit.bank, prefix=start, limit=FEW, share=0.25),
        "latest": latest,
        "opening": await find_opening(visit.bank, start, latest),
    }
