"""The console's overview page, and its lists of accounts, payments and holds.

Each function takes a request (`Visit`), and returns the values for the template of the same name. The query parameter
`page` is a cursor. The argument `time_share` is the fraction of the page's search time that one list may use.
"""

from collections.abc import Callable, Mapping
from typing import Final

from bankd.client import Account, PaymentState
from bankd.web.console.books import totals
from bankd.web.console.filters import read_filter, read_label
from bankd.web.console.finding import find_accounts, find_holds, has_name
from bankd.web.console.page import Values, Visit
from bankd.web.console.payment_list import find_opening, find_payments
from bankd.web.console.scopes import find_holds_in, find_scope, offered_currencies

# The filter for each value of the query parameter `balance`.
BY_BALANCE: Final[Mapping[str, Callable[[Account], bool]]] = {
    "above": lambda one: one.balance > 0,
    "below": lambda one: one.balance < 0,
    "held": lambda one: bool(one.held),
}
PREVIEW_ROWS: Final = 8  # the length of a list that shares its page with other lists


async def overview(visit: Visit) -> Values:
    return {
        **await totals(visit),
        "latest": await find_payments(visit.bank, {}, limit=PREVIEW_ROWS, time_share=0.5),
        "refused": await find_payments(
            visit.bank, {"state": PaymentState.REFUSED}, limit=PREVIEW_ROWS, time_share=0.25
        ),
    }


async def accounts(visit: Visit) -> Values:
    code = visit.text("currency")
    name = visit.text("name")
    balance_filter = BY_BALANCE.get(visit.text("balance"))

    def keep(account: Account) -> bool:
        is_named = not name or has_name(account, name)
        # The code "" matches every currency, and "default" matches a default currency that has no code.
        return (
            is_named
            and code in ("", account.currency or "default")
            and (balance_filter is None or balance_filter(account))
        )

    found = await find_accounts(
        visit.bank,
        prefix=visit.text("prefix"),
        labels=read_label(visit.text("label")),
        keep=keep if code or name or balance_filter else None,
        start=visit.text("page"),
    )
    return {"found": found, "offered": await offered_currencies(visit)}


async def payments(visit: Visit) -> Values:
    conditions = read_filter(visit)
    found = await find_payments(visit.bank, conditions, visit.text("page"))
    # With the opening balances, an otherwise unfiltered list of a prefix adds up to the balance of its accounts.
    has_only_prefix = [name for name, value in conditions.items() if value] == ["prefix"]
    opening = await find_opening(visit.bank, conditions["prefix"], found) if has_only_prefix else None
    return {"found": found, "opening": opening}


async def holds(visit: Visit) -> Values:
    account, prefix, start = visit.text("account"), visit.text("prefix"), visit.text("page")
    if account and prefix:
        raise ValueError("fill in either the account or the customer, and not both")
    readable = visit.readable
    if prefix or (readable and not account):  # A tenant may not list the holds of the whole bank.
        found = await find_holds_in(visit.bank, await find_scope(visit, prefix), readable, start)
    else:
        found = await find_holds(visit.bank, account or None, start=start)
    return {"found": found}
