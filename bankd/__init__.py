"""bank-cluster: a double-entry ledger, embedded in your process or replicated with Raft.

PYTEST_DONT_REWRITE: without this word, pytest warns if the package was imported before its plugin is loaded.
"""

from bankd.values import result_adapters as _result_adapters

__version__ = "0.13.0"

__all__ = [
    "LINEARIZABLE",
    "NEVER",
    "NO_CEILING",
    "NO_FLOOR",
    "AccountRequest",
    "AtLeast",
    "AtMost",
    "BankClient",
    "Bounded",
    "Limit",
    "Linearizable",
    "Prefix",
    "RetryPolicy",
    "Stale",
    "SyncBankClient",
    "TransactionRequest",
    "TransferRequest",
    "import_history",
    "legs",
    "open_bank",
    "open_bank_async",
]


def _adapt_to_web_frameworks(cls: type) -> None:
    from bankd.values.frameworks import adapt

    adapt(cls)


# Each result class runs these hooks when it is defined, so that web frameworks can serialize it. This file is imported
# before any such class exists.
_result_adapters.append(_adapt_to_web_frameworks)

# Type checkers take this name as true. Importing it from `typing` would slow down every command. Without the
# annotation, Jedi would skip the imports below, and editors would complete nothing.
TYPE_CHECKING: bool = False

if TYPE_CHECKING:
    from bankd.client import (
        LINEARIZABLE,
        NEVER,
        NO_CEILING,
        NO_FLOOR,
        AccountRequest,
        AtLeast,
        AtMost,
        BankClient,
        Bounded,
        Limit,
        Linearizable,
        Prefix,
        RetryPolicy,
        Stale,
        SyncBankClient,
        TransactionRequest,
        TransferRequest,
        legs,
    )
    from bankd.embedded import import_history, open_bank, open_bank_async
else:

    def __getattr__(name: str) -> object:
        """Import a name at its first use, so that only programs that open a bank load a node."""
        if name not in __all__:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        from bankd import client

        if name in client.__all__:
            return getattr(client, name)
        from bankd import embedded

        return getattr(embedded, name)

    def __dir__() -> list[str]:
        return [*globals(), *__all__]
