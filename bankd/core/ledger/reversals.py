"""How much the reversals among new rows may return (K20).

Each depends on the rows before it, which are not recorded yet: they may hold its original, or other reversals of it. So
what is left of an original is looked up once, and then followed row by row. An entry takes the same time whatever its
reversals name.
"""

from collections.abc import Callable

import attrs

from bankd.core.ledger.state.transfers import Original, Transfers
from bankd.types import TxId


@attrs.define(eq=False)
class Reversals:
    """The ids of the new rows must be in the index already.

    `_new_original` returns the new row at a place, or None if that is not decided yet, or cannot be reversed.
    """

    _transfers: Transfers
    _new_original: Callable[[int], Original | None]
    _originals: dict[TxId, Original] = attrs.field(init=False, factory=dict)

    def original(self, tx_id: TxId) -> Original | None:
        """Return the transfer with this id, or None if there is none that can be reversed."""
        original = self._originals.get(tx_id)
        if original is None and (row := self._transfers.find_row(tx_id)) is not None:
            offset = row - len(self._transfers)
            original = self._transfers.original(row) if offset < 0 else self._new_original(offset)
            if original is not None:
                self._originals[tx_id] = original
        return original

    def forget(self, tx_id: TxId) -> None:
        """Forget a new row that took effect, and was then undone with its transaction."""
        self._originals.pop(tx_id, None)
