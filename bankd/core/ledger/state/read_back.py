"""Rows that the driver has read back from history files, for the next `Ledger.apply` or `Ledger.read`.

The ledger does no I/O, so it asks the driver for the spilled rows whose ids it needs. lookups.py stores the result in
`Transfers.read_back`.
"""

from collections.abc import Mapping
from typing import Final

import attrs

from bankd.core.ledger.spilled import RecordedRequest, SpilledTransfer
from bankd.types import TransferStatus


@attrs.define(eq=False)
class ReadBack:
    """The result of one lookup in the history files, with three indexes into its `rows`."""

    rows: Mapping[int, SpilledTransfer] = attrs.field(factory=dict)  # by row number
    # By the id of a transfer: the total amount and the count of its reversals in the files.
    returned: Mapping[str, tuple[int, int]] = attrs.field(factory=dict)
    requests: Mapping[str, RecordedRequest] = attrs.field(factory=dict)  # requests to open an account, by their ids
    by_id: dict[str, int] = attrs.field(init=False, factory=dict)  # the row of each transfer id
    reversals: dict[str, list[int]] = attrs.field(init=False, factory=dict)  # the rows that reversed each transfer id
    of_hold: dict[str, list[int]] = attrs.field(init=False, factory=dict)  # the rows that changed each hold id

    def __attrs_post_init__(self) -> None:
        for row in sorted(self.rows):
            record = self.rows[row].record
            if record.tx_id:  # The expiry of a hold has no id.
                self.by_id[record.tx_id] = row
            if record.optional and record.status is TransferStatus.COMMITTED_OK:
                if record.reverses:
                    self.reversals.setdefault(record.reverses, []).append(row)
                elif "hold" in record.optional:
                    self.of_hold.setdefault(record.optional["hold"], []).append(row)


NOTHING_READ: Final = ReadBack()
