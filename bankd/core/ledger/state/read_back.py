"""Rows that the driver has read back from history files, for the next `Ledger.apply` or `Ledger.read`."""

from collections.abc import Mapping, Sequence
from typing import Final

import attrs

from bankd.core.ledger.commands import TransferRecord
from bankd.core.ledger.filed import FiledTransfer, RecordedRequest
from bankd.types import AccountId, TransferStatus


@attrs.define(eq=False)
class ReadBack:
    """The rows of a `RowsRead`, with two indexes.

    `by_id` finds the row of a transfer. `reversals` finds the rows that returned money of a transfer, by its id.
    """

    rows: Mapping[int, FiledTransfer] = attrs.field(factory=dict)
    returned: Mapping[str, tuple[int, int]] = attrs.field(factory=dict)
    requests: Mapping[str, RecordedRequest] = attrs.field(factory=dict)
    by_id: dict[str, int] = attrs.field(init=False, factory=dict)
    reversals: dict[str, list[int]] = attrs.field(init=False, factory=dict)

    def __attrs_post_init__(self) -> None:
        for row in sorted(self.rows):
            record = self.rows[row].record
            self.by_id[record.tx_id] = row
            if record.reverses and record.status is TransferStatus.COMMITTED_OK:
                self.reversals.setdefault(record.reverses, []).append(row)


NOTHING_READ: Final = ReadBack()


def named(transfer: FiledTransfer, account_ids: Sequence[AccountId]) -> TransferRecord:
    """Return the record with the ids of its accounts. A file has them only if one of the accounts did not exist."""
    record = transfer.record
    if record.status is TransferStatus.COMMITTED_INVALID_ACCOUNT:
        return record
    return TransferRecord(  # takes a fraction of the time of `attrs.evolve`, and an entry may repeat thousands
        tx_id=record.tx_id,
        source=account_ids[transfer.source],
        target=account_ids[transfer.target],
        amount=record.amount,
        status=record.status,
        index=record.index,
        time_ns=record.time_ns,
        available=record.available,
        optional=record.optional,
    )
