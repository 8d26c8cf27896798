"""Compute the totals of a ledger's balances and open holds, for the commands that verify or describe a snapshot.

`@opening` is the built-in account, with the number 0, from which all opening balances are paid. Its balance is the
negative of their sum, so the balances of each currency add up to 0 (guarantee M1).
"""

from array import array
from collections import Counter
from collections.abc import Iterator, Mapping
from itertools import islice

import attrs

from bankd.base.text.units import format_money
from bankd.core.ledger.commands import is_due
from bankd.core.ledger.frozen import FrozenState
from bankd.core.ledger.state.blocks import AccountRows, SettingsRows
from bankd.types import DEFAULT_CURRENCY, NO_END, AccountState, Currency


@attrs.define
class CurrencyTotal:
    """The accounts of one currency. Its sums may pass 64 bits."""

    currency: Currency
    accounts: int = 0  # without `@opening`
    imbalance: int = 0  # the sum of all balances, which must be 0 (M1)
    positive: int = 0  # the sum of the balances above 0
    held: int = 0  # the sum of what its open holds reserve

    @property
    def name(self) -> str:
        return self.currency.code or "default"

    def money(self, minor_units: int) -> str:
        return format_money(minor_units, self.currency.exponent, self.currency.code)


@attrs.frozen
class HoldCounts:
    open: int
    due: int  # open holds whose expiry time had passed at the last log entry
    placed: int  # since the bank began

    def __str__(self) -> str:
        due = f" ({self.due:,} due)" if self.due else ""
        return f"{self.open:,} open{due}, {self.placed - self.open:,} ended"


@attrs.frozen
class AccountTotals:
    currencies: tuple[CurrencyTotal, ...]  # the default one first
    negative_accounts: int  # without `@opening`
    states: Mapping[AccountState, int]  # the number of accounts in each state other than open
    limited_accounts: int  # accounts that have velocity limits
    ending_accounts: int  # accounts that have a `spend_until`
    holds: HoldCounts | None  # None if the bank never had a hold

    @property
    def has_currencies(self) -> bool:
        """Whether the bank has added a currency, or has given its default currency a code."""
        return [total.currency for total in self.currencies] != [DEFAULT_CURRENCY]

    @property
    def holds_text(self) -> str:
        """How many holds there are and what they reserve, in words."""
        held = [total.money(total.held) for total in self.currencies if total.held]
        return f"{self.holds}; {' and '.join(held) or 'nothing'} is held"

    @property
    def imbalance(self) -> int:
        """The sum of the first currency whose balances do not add up to 0, or 0 if there is none."""
        return next((total.imbalance for total in self.currencies if total.imbalance), 0)

    @property
    def sums(self) -> str:
        """What the balances add up to, in words."""
        if not self.has_currencies:
            return str(self.imbalance)
        wrong = [total.money(total.imbalance) for total in self.currencies if total.imbalance]
        return " and ".join(wrong) or "0 in each currency"

    def __str__(self) -> str:
        return f"balances add up to {self.sums}, {self.negative_accounts or 'none'} below 0"


def add_up_accounts(state: FrozenState) -> AccountTotals:
    totals = [CurrencyTotal(currency) for currency in state.head.currencies]
    totals[0].imbalance = state.head.opening_balance  # `@opening` has the default currency
    negative = 0
    limited = 0
    ending = 0
    states = Counter[AccountState]()
    currencies = array("H", [0])  # the currency number of each account, starting with `@opening`
    for rows, settings in account_blocks(state):
        states.update(settings.states)
        currencies.extend(settings.currencies)
        limited += len(rows.velocity)
        ending += len(rows.ids) - settings.spend_untils.count(NO_END)
        for currency_number, balance in zip(settings.currencies, rows.balances, strict=True):
            total = totals[currency_number]
            total.accounts += 1
            total.imbalance += balance
            total.positive += max(balance, 0)
            negative += balance < 0
    del states[AccountState.OPEN]
    head = state.head
    due = 0
    for hold in state.holds:
        totals[currencies[hold.source]].held += hold.held
        due += is_due(hold.expires_ns, head.last_time_ns)
    holds = HoldCounts(head.holds, due, head.holds_placed) if head.holds_placed else None
    return AccountTotals(tuple(totals), negative, states, limited, ending, holds)


def account_blocks(state: FrozenState) -> Iterator[tuple[AccountRows, SettingsRows]]:
    """Yield the blocks of accounts, each with its settings. Later blocks are never built."""
    # A state's first block is its head, and the blocks of accounts follow.
    for block in islice(state.blocks(state.spilled), 1, None):
        if not isinstance(block, AccountRows):
            return
        yield block, block.settings or SettingsRows.defaults(len(block.ids))
