"""Track how much of each transfer can still be reversed, while a log entry is applied (K20).

The original of a reversal, or other reversals of it, may be among the new rows of the same entry, which are not
recorded yet. So the remaining amount of an original is looked up once, cached, and then updated row by row. The time
for an entry thus does not depend on which originals it reverses.

See docs/reference/rules.md for K20.
"""

from collections.abc import Callable

import attrs

from bankd.core.ledger.state.transfers import Original, Transfers
from bankd.types import TxId


@attrs.define(eq=False)
class Reversals:
    """A cache of the originals that new rows reverse. The ids of the new rows must be in the id index already.

    Each transfer is a numbered *row* of the history. `_new_original` returns the new row at an offset, or None if that
    row is not decided yet, or cannot be reversed.
    """

    _transfers: Transfers
    _new_original: Callable[[int], Original | None]
    _originals: dict[TxId, Original] = attrs.field(init=False, factory=dict)

    def original(self, tx_id: TxId) -> Original | None:
        """Return the transfer with this id, or None if there is none that can be reversed."""
        original = self._originals.get(tx_id)
        if original is None and (row := self._transfers.find_row(tx_id)) is not None:
            offset = row - len(self._transfers)  # negative for a recorded row; otherwise counted from the first new row
            original = self._transfers.original(row) if offset < 0 else self._new_original(offset)
            if original is not None:
                self._originals[tx_id] = original
        return original

    def forget(self, tx_id: TxId) -> None:
        """Forget a new row that took effect, and was then undone with its transaction."""
        self._originals.pop(tx_id, None)
