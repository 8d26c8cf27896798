"""The Python client of bank-cluster.

`BankClient` is async, for trio and asyncio, and `SyncBankClient` blocks. Both have the same methods, and share one core
that does no I/O. Names are imported when they are first used, so a program that uses only the blocking client never
loads an async library.
"""

from importlib import import_module
from typing import TYPE_CHECKING

from bankd.types import (
    LINEARIZABLE,
    NO_CEILING,
    NO_FLOOR,
    AtLeast,
    Bounded,
    Currency,
    Lease,
    Linearizable,
    ReadMode,
    Stale,
)

if TYPE_CHECKING:
    from bankd.client import legs
    from bankd.client.aio import BankClient, ClusterAdmin
    from bankd.client.dry_run_operations import AccountRequest, DryRunResult
    from bankd.client.results import (
        Account,
        AccountsPage,
        Balance,
        Change,
        ChangesPage,
        Transfer,
        TransferRequest,
        TransfersPage,
    )
    from bankd.client.retry import RetryPolicy
    from bankd.client.sync import SyncBankClient, SyncClusterAdmin
    from bankd.client.transaction_results import BalanceSum, Sums, Transaction, TransactionRequest
    from bankd.core.ledger.commands import Leg

_HOMES = {
    "Account": "results",
    "AccountRequest": "dry_run_operations",
    "AccountsPage": "results",
    "Balance": "results",
    "BalanceSum": "transaction_results",
    "BankClient": "aio",
    "Change": "results",
    "ChangesPage": "results",
    "ClusterAdmin": "aio",
    "DryRunResult": "dry_run_operations",
    "Leg": "legs",
    "RetryPolicy": "retry",
    "Sums": "transaction_results",
    "SyncBankClient": "sync",
    "SyncClusterAdmin": "sync",
    "Transaction": "transaction_results",
    "TransactionRequest": "transaction_results",
    "Transfer": "results",
    "TransferRequest": "results",
    "TransfersPage": "results",
}

__all__ = [
    "LINEARIZABLE",
    "NO_CEILING",
    "NO_FLOOR",
    "Account",
    "AccountRequest",
    "AccountsPage",
    "AtLeast",
    "Balance",
    "BalanceSum",
    "BankClient",
    "Bounded",
    "Change",
    "ChangesPage",
    "ClusterAdmin",
    "Currency",
    "DryRunResult",
    "Lease",
    "Leg",
    "Linearizable",
    "ReadMode",
    "RetryPolicy",
    "Stale",
    "Sums",
    "SyncBankClient",
    "SyncClusterAdmin",
    "Transaction",
    "TransactionRequest",
    "Transfer",
    "TransferRequest",
    "TransfersPage",
    "legs",
]


def __getattr__(name: str) -> object:
    if name == "legs":
        return import_module(f"{__name__}.legs")
    home = _HOMES.get(name)
    if home is None:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(import_module(f"{__name__}.{home}"), name)
