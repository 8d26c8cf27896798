"""Add up the accounts of a state, for the commands that verify and describe it."""

from collections import Counter
from collections.abc import Iterator, Mapping
from itertools import islice

import attrs

from bankd.core.ledger.frozen import FrozenState
from bankd.core.ledger.state.blocks import AccountRows, SettingsRows
from bankd.types import DEFAULT_CURRENCY, AccountState, Currency
from bankd.units import format_money


@attrs.define
class CurrencyTotal:
    """The accounts of one currency. Its sums may pass 64 bits."""

    currency: Currency
    accounts: int = 0  # without `@opening`
    imbalance: int = 0  # the sum of all balances, which must be 0 (M1)
    positive: int = 0  # the sum of the balances above 0

    @property
    def name(self) -> str:
        return self.currency.code or "default"

    def money(self, minor_units: int) -> str:
        return format_money(minor_units, self.currency.exponent, self.currency.code)


@attrs.frozen
class AccountTotals:
    currencies: tuple[CurrencyTotal, ...]  # the default one first
    negative_accounts: int  # without `@opening`
    states: Mapping[AccountState, int]  # how many accounts have each, without the open ones

    @property
    def has_currencies(self) -> bool:
        """Whether the bank has added a currency, or has given its default currency a code."""
        return [total.currency for total in self.currencies] != [DEFAULT_CURRENCY]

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
    negative, states = 0, Counter[AccountState]()
    for rows, settings in account_blocks(state):
        states.update(settings.states)
        for number, balance in zip(settings.currencies, rows.balances, strict=True):
            total = totals[number]
            total.accounts += 1
            total.imbalance += balance
            total.positive += max(balance, 0)
            negative += balance < 0
    del states[AccountState.OPEN]
    return AccountTotals(tuple(totals), negative, states)


def account_blocks(state: FrozenState) -> Iterator[tuple[AccountRows, SettingsRows]]:
    """Yield the blocks of accounts, each with its settings. The blocks after them are not made."""
    for block in islice(state.blocks(state.filed), 1, None):
        if not isinstance(block, AccountRows):
            return
        yield block, block.settings or SettingsRows.defaults(len(block.ids))
