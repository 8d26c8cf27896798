"""Rows that the driver has read back from history files, for the next `Ledger.apply` or `Ledger.read`."""

from collections.abc import Mapping
from typing import Final

import attrs

from bankd.core.ledger.spilled import RecordedRequest, SpilledTransfer
from bankd.types import TransferStatus


@attrs.define(eq=False)
class ReadBack:
    """The rows of a `RowsRead`, with three indexes.

    `by_id` finds the row of a transfer. `reversals` finds the rows that returned money of a transfer, by its id.
    `of_hold` finds those that captured, released or expired a hold, by its id.
    """

    rows: Mapping[int, SpilledTransfer] = attrs.field(factory=dict)
    returned: Mapping[str, tuple[int, int]] = attrs.field(factory=dict)
    requests: Mapping[str, RecordedRequest] = attrs.field(factory=dict)
    by_id: dict[str, int] = attrs.field(init=False, factory=dict)
    reversals: dict[str, list[int]] = attrs.field(init=False, factory=dict)
    of_hold: dict[str, list[int]] = attrs.field(init=False, factory=dict)

    def __attrs_post_init__(self) -> None:
        for row in sorted(self.rows):
            record = self.rows[row].record
            if record.tx_id:
                self.by_id[record.tx_id] = row
            if record.optional and record.status is TransferStatus.COMMITTED_OK:
                if record.reverses:
                    self.reversals.setdefault(record.reverses, []).append(row)
                elif "hold" in record.optional:
                    self.of_hold.setdefault(record.optional["hold"], []).append(row)


NOTHING_READ: Final = ReadBack()
