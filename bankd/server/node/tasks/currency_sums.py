"""Periodically add up the balances of each currency, for the node's status and metrics. Each sum must be 0 (M1).

A sum is made in short steps, between which all other tasks run, so a million accounts delay no heartbeat. A bank that
has only the unnamed default currency is skipped, because the status already has the sum of all balances.
"""

from typing import Final

import trio

from bankd.core.ledger.core import Ledger
from bankd.core.ledger.queries import BalanceSum, SumBalances
from bankd.server.node.replica_driver.node import Node
from bankd.status import CurrencySum
from bankd.types import DEFAULT_CURRENCY

INTERVAL_S_MIN: Final = 1.0
INTERVAL_S_PER_ACCOUNT: Final = 2e-5  # many hundred times as long as the sum takes


async def add_up_currencies(node: Node) -> None:
    """Keep `node.counters.sums` up to date, until cancelled."""
    summed_index = None
    while True:
        if node.replica.ledger.applied_index != summed_index:
            summed_index = node.replica.ledger.applied_index
            node.counters.sums = await _add_up(node.replica.ledger)
        await trio.sleep(max(INTERVAL_S_MIN, INTERVAL_S_PER_ACCOUNT * node.replica.ledger.account_count))


async def _add_up(ledger: Ledger) -> tuple[CurrencySum, ...] | None:
    if ledger.currencies == (DEFAULT_CURRENCY,):
        return None
    job = ledger.begin_sum(SumBalances(system=True))
    while (result := job.step()) is None:
        await trio.lowlevel.checkpoint()
    return tuple(map(_to_currency_sum, result.sums))


def _to_currency_sum(total: BalanceSum) -> CurrencySum:
    """Convert a sum for the node's status.

    The system account `@opening` has the default currency, so 1 is subtracted from that currency's number of accounts.
    The node's total number of accounts leaves it out, too.
    """
    currency = total.currency
    return CurrencySum(currency.code, currency.exponent, total.balance, total.accounts - currency.is_default)
