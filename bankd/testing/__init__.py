"""In-memory banks for testing applications that use the client (docs/guide/testing.md).

A *faulty* bank or fixture lets the test inject faults, such as a lost response or a killed leader, into its calls
(faults.py). The *world* is the simulated cluster behind it (in_process/world.py).

pytest imports this at every start, so the names below are loaded only when they are asked for.
"""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from bankd.testing.session import open_faulty_bank, open_faulty_bank_async, open_memory_bank, open_memory_bank_async

__all__ = ["open_faulty_bank", "open_faulty_bank_async", "open_memory_bank", "open_memory_bank_async"]

if not TYPE_CHECKING:  # A type checker would accept every name.

    def __getattr__(name: str) -> object:
        if name not in __all__:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        from bankd.testing import session

        return getattr(session, name)
