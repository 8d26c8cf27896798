"""How much the reversals of a batch may return (K20).

Each depends on the rows before it: they may hold its original, or other reversals of it. So what is left of an original
is looked up once, and then followed row by row. A batch takes the same time whatever its reversals name.
"""

from collections.abc import Sequence

import attrs

from bankd.core.ledger.state.transfers import Original, Transfers
from bankd.types import TransferStatus, TxId


@attrs.define(eq=False)
class BatchReversals:
    """The columns are those of new rows, whose ids were just added to the index.

    The rows must be asked for in order.
    """

    _transfers: Transfers
    _sources: Sequence[int]
    _targets: Sequence[int]
    _amounts: Sequence[int]
    reverses: Sequence[str]
    _originals: dict[int, Original | None] = attrs.field(factory=dict)  # by their rows; None: it cannot be reversed

    def original(self, row: int, statuses: bytearray) -> Original | None:
        """Return what a row reverses, or None if that cannot be reversed.

        `statuses` has those of all rows before it.
        """
        recorded = len(self._transfers)
        first = self._transfers.find_row(TxId(self.reverses[row]))
        if first is None or first >= recorded + row:
            return None
        if first not in self._originals:
            own = first - recorded
            self._originals[first] = self._transfers.original(first) if own < 0 else self._own(own, statuses)
        return self._originals[first]

    def _own(self, row: int, statuses: bytearray) -> Original | None:
        """Return an original that is in the same batch."""
        if statuses[row] != TransferStatus.COMMITTED_OK or self.reverses[row]:
            return None
        return Original(self._sources[row], self._targets[row], self._amounts[row])
