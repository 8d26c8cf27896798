"""Decide which accounts a typed prefix stands for, and which accounts and currencies a tenant has.

A customer is a name such as `wallet:mia`. It covers the account with that id and all ids that begin with `wallet:mia:`,
but not `wallet:miab`. The bank selects only by plain prefixes, so pages read the two parts separately.
"""

from collections.abc import Sequence
from contextlib import suppress

import attrs

from bankd.client import Account, BankClient, Hold
from bankd.errors import InvalidArgument
from bankd.types import Currency
from bankd.web.console import finding
from bankd.web.console.finding import ROWS, Found, fill, find_holds
from bankd.web.console.page import HISTORY_S, Visit


@attrs.frozen
class Scope:
    """The accounts whose ids begin with `prefix`, and the customer's account `main`, whose id lacks the last colon."""

    prefix: str
    main: Account | None = None

    @property
    def stem(self) -> str:
        """The prefix that all these accounts share. Other accounts may have it, too."""
        return self.main.account if self.main else self.prefix

    def covers(self, account: str) -> bool:
        return account.startswith(self.prefix) or account == self.stem


async def find_scope(visit: Visit, text: str) -> Scope:
    """Return the customer that `text` names. If there is none, or the query has `plain`, it is a plain prefix."""
    name = text.removesuffix(":")
    if name and not visit.text("plain") and visit.may_list(f"{name}:"):
        first = (await visit.bank.list_accounts(prefix=name, limit=1)).accounts
        with suppress(InvalidArgument):  # The longest ids have no room for a colon.
            below = (await visit.bank.list_accounts(prefix=f"{name}:", limit=1)).accounts
            main = first[0] if first and first[0].account == name else None
            if main or below:
                return Scope(f"{name}:", main)
    return Scope(text)


async def offered_currencies(visit: Visit) -> Sequence[Currency]:
    """Return the currencies for a form. All tenants share the bank's list, so a tenant gets those of its accounts."""
    if len(visit.currencies) == 1 or not visit.readable:
        return visit.currencies
    return [total.currency for total in (await visit.bank.sum_balances(timeout_s=HISTORY_S)).sums]


async def find_holds_in(
    bank: BankClient, scope: Scope, readable: tuple[str, ...], start: str
) -> Found[tuple[Hold, str]]:
    """Find the open holds from or to the accounts of a scope, by account. `readable` is that of the `Visit`.

    A node lists the holds of one account at a time. So a cursor has the last account that is done, and perhaps the
    account that is begun with its last hold. Tabs separate them, because no id contains one.
    """

    def is_listed_under(account: str, hold: Hold) -> bool:
        """A hold between two accounts of the list appears once, under its source."""
        has_listed_source = scope.covers(hold.source) and hold.source.startswith(readable or "")
        return hold.source == account or not has_listed_source

    async def read(cursor: str, count: int) -> tuple[Sequence[tuple[Hold, str]], str]:
        done, _, position = cursor.partition("\t")
        begun, _, after_hold = position.partition("\t")
        page = await bank.list_accounts(prefix=scope.stem, page_token=done, limit=finding.SCAN_BATCH_ROWS)
        rows: list[tuple[Hold, str]] = []
        for account in page.accounts:
            name = account.account
            if scope.covers(name) and (account.held or account.incoming):
                if count == 0:
                    return rows, done
                after = after_hold if name == begun else ""
                found = await find_holds(bank, name, start=after, limit=count, at_least=page.index)
                count -= len(found.rows)  # Skipped holds count, too, so that `fill` can end a long search in time.
                rows += [(hold, memo) for hold, memo in found.rows if is_listed_under(name, hold)]
                if found.next:
                    return rows, f"{done}\t{name}\t{found.next}"
            done = name
        return rows, done if page.more else ""

    return await fill(read, start, ROWS)
