"""Send a batch of transfers as transactions of one leg each, and read the response as that of a batch.

The request for transfers has no columns for value dates and labels. The ledger records a transaction of one leg exactly
like a transfer (K23 in docs/reference/rules.md), so only the bytes differ.
"""

from operator import attrgetter
from typing import Final

import attrs

from bankd.core.columns import BY_NAME, NO_VALUES, NOTES, row_of
from bankd.core.ledger.commands import RowDetail, SubmitTransfers, TransactionColumns, TransfersDone
from bankd.types import ROW_ID_CONFLICT, LegKind, Reason
from bankd.wire.fast_path import encode_checked_columns
from bankd.wire.transactions import decode_transactions_done, usual_outcome

_WITHOUT_COLUMN: Final = frozenset(NOTES) - BY_NAME.keys()
_DETAIL: Final = attrgetter(*attrs.fields_dict(RowDetail))


def needs_transactions(batch: SubmitTransfers) -> bool:
    return not _WITHOUT_COLUMN.isdisjoint(batch.optional)


def encode_as_transactions(batch: SubmitTransfers) -> bytes:
    """Return the request for valid transfers that `needs_transactions`."""
    rows = len(batch)
    notes = {name: column for name, column in batch.optional.items() if name in NOTES}
    of_legs = {name: column for name, column in batch.optional.items() if name not in NOTES}
    values = [row_of(of_legs, row) for row in range(rows)] if of_legs else [NO_VALUES] * rows
    legs = [LegKind.TRANSFER] * rows, batch.sources, batch.targets, batch.amounts, values
    return encode_checked_columns(TransactionColumns(batch.tx_ids, [1] * rows, *legs, notes))


def decode_as_transfers(body: bytes, rows: int) -> TransfersDone:
    """Decode the response to `encode_as_transactions`. Raises ProtocolError if it is malformed."""
    done = decode_transactions_done(body, rows)
    last = max(done.outcomes, key=attrgetter("index"))
    usual = usual_outcome(done.outcomes)
    details = {row: RowDetail(*_DETAIL(one)) for row, one in enumerate(done.outcomes) if one is not usual}
    statuses = bytearray([Reason.OK.status]) * rows
    for row, detail in details.items():
        statuses[row] = ROW_ID_CONFLICT if detail.reason is None else detail.reason.status
    return TransfersDone(last.index, last.time_ns, bytes(statuses), details, done.currencies)
