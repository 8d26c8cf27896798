"""The page of a prefix, such as all accounts of one customer: its totals, its accounts and its payments."""

from bankd.web.console.finding import find_accounts
from bankd.web.console.lists import FEW
from bankd.web.console.page import HISTORY_S, Values, Visit
from bankd.web.console.payment_list import find_payments


async def prefix(visit: Visit) -> Values:
    start = visit.id()
    return {
        "prefix": start,
        "sums": (await visit.bank.sum_balances(prefix=start, timeout_s=HISTORY_S)).sums,
        "accounts": await find_accounts(visit.bank, prefix=start, limit=FEW, share=0.25),
        "latest": await find_payments(visit.bank, {"prefix": start}, share=0.75),
    }
