"""Split the columns of `transfer_columns` into validated requests.

`ColumnBatch` implements `Batch` (core/batches.py). For speed, it makes no result object for each transfer. The
result of a request is a list with one `Answer`: the response with its status byte for each row, or the error of the
whole request.
"""

from collections.abc import Callable
from typing import Final

import attrs

from bankd.client.core.batches import Pace
from bankd.client.core.pending import ClientCall
from bankd.client.core.transfers import TransferBatch, check_batch_size, checked_batches, columns_of
from bankd.client.toolkit.answers import without_row_number
from bankd.client.toolkit.argument_types import IntLike
from bankd.core.columns import OPTIONAL
from bankd.core.ledger import validation
from bankd.core.ledger.commands import SubmitTransfers, TransfersDone
from bankd.errors import BankError, InvalidArgument, Refusal
from bankd.wire.refusal_codec import to_error

PACE: Final = Pace(stops_at_failure=True)

Answer = TransfersDone | BankError  # to one request


@attrs.frozen
class ColumnBatch:
    """Valid transfers that travel as one request, and have one result together."""

    transfers: TransferBatch

    @property
    def command(self) -> SubmitTransfers:
        return self.transfers.command

    def call(self) -> ClientCall[list[Answer]]:
        return self.transfers.call_with(lambda done: [done])

    def failed(self, error: BankError) -> list[Answer]:
        return [error]


def batches(columns: SubmitTransfers, batch_size: IntLike, make_ids: Callable[[int], list[str]]) -> list[ColumnBatch]:
    """Return the requests for all rows. If `columns` has no ids, they are made. Raises InvalidArgument."""
    batch_size = check_batch_size(batch_size)
    requests = list[ColumnBatch]()
    for first in range(0, len(columns.amounts), batch_size):
        chunk = columns.slice(first, first + batch_size)
        tx_ids = chunk.tx_ids or make_ids(len(chunk.amounts))
        optional = {name: values for name, values in chunk.optional.items() if any(values)}
        chunk = attrs.evolve(columns_of(tx_ids, chunk.sources, chunk.targets, chunk.amounts), optional=optional)
        try:
            requests += map(ColumnBatch, checked_batches(chunk, first, has_made_ids=not columns.tx_ids))
        except InvalidArgument as error:
            raise to_error(_with_column(error.refusal, columns)) from None
    return requests


def _with_column(refusal: Refusal, columns: SubmitTransfers) -> Refusal:
    """Add the name of the argument that has the invalid value."""
    if "row" not in refusal.metadata:
        return refusal
    row = int(refusal.metadata["row"])
    # Any reason that is not listed below is about an account, and does not say which of the two.
    is_source_valid = validation.are_customers([columns.sources[row]])
    argument_by_reason = {
        validation.CLIENT_TX_ID_MISSING: "tx_ids",
        validation.CLIENT_TX_ID_INVALID: "tx_ids",
        validation.AMOUNT_NOT_POSITIVE: "amounts",
        validation.AMOUNT_OUT_OF_RANGE: "amounts",
        "VALUE_DATE_INVALID": "value_dates",
        **{f"{column.name.upper()}_INVALID": column.plural for column in OPTIONAL},
    }
    name = argument_by_reason.get(refusal.reason, "targets" if is_source_valid else "sources")
    message = f"row {row} of {name}: {without_row_number(refusal)}"
    return attrs.evolve(refusal, message=message, metadata={**refusal.metadata, "column": name})
