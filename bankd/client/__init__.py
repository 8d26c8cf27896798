"""The Python client of bank-cluster.

`BankClient` is async, for trio and asyncio, and `SyncBankClient` blocks. Both have the same methods, and share one core
that does no I/O. Names are imported when they are first used, so a program that uses only the blocking client never
loads an async library.
"""

from importlib import import_module
from typing import TYPE_CHECKING

from bankd.types import LINEARIZABLE, AtLeast, Bounded, Lease, Linearizable, ReadMode, Stale

if TYPE_CHECKING:
    from bankd.client.aio import BankClient, ClusterAdmin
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

_HOMES = {
    "Account": "results",
    "AccountsPage": "results",
    "Balance": "results",
    "BankClient": "aio",
    "Change": "results",
    "ChangesPage": "results",
    "ClusterAdmin": "aio",
    "RetryPolicy": "retry",
    "SyncBankClient": "sync",
    "SyncClusterAdmin": "sync",
    "Transfer": "results",
    "TransferRequest": "results",
    "TransfersPage": "results",
}

__all__ = [
    "LINEARIZABLE",
    "Account",
    "AccountsPage",
    "AtLeast",
    "Balance",
    "BankClient",
    "Bounded",
    "Change",
    "ChangesPage",
    "ClusterAdmin",
    "Lease",
    "Linearizable",
    "ReadMode",
    "RetryPolicy",
    "Stale",
    "SyncBankClient",
    "SyncClusterAdmin",
    "Transfer",
    "TransferRequest",
    "TransfersPage",
]


def __getattr__(name: str) -> object:
    home = _HOMES.get(name)
    if home is None:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(import_module(f"{__name__}.{home}"), name)
