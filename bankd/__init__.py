"""bank-cluster: a replicated, strongly consistent, auditable bank ledger.

PYTEST_DONT_REWRITE: without this word, pytest warns if the package was imported before its plugin is loaded.
"""

__version__ = "0.6.0"
__all__ = ["import_history", "open_bank", "open_bank_async"]

TYPE_CHECKING = False  # Type checkers take this name as true. Importing `typing` would slow down every command.

if TYPE_CHECKING:
    from bankd.embedded import import_history, open_bank, open_bank_async
else:

    def __getattr__(name: str) -> object:
        """Load a node only for programs that open a bank."""
        if name not in __all__:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        from bankd import embedded

        return getattr(embedded, name)
