"""Cut columns into validated requests, whose answers stay as the node sent them: a byte for each row."""

from collections.abc import Callable
from typing import Final

import attrs

from bankd.client.core.argument_types import IntLike
from bankd.client.core.batches import Pace
from bankd.client.core.columns.dated import DatedBatch, dated_batches
from bankd.client.core.pending import ClientCall
from bankd.client.core.transfers import TransferBatch, check_batch_size, columns_of, judge_batch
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

    def validate(self) -> None:
        return None

    def call(self) -> ClientCall[list[Answer]]:
        return self.transfers.call_with(lambda done: [done])

    def failed(self, error: BankError) -> list[Answer]:
        return [error]


def batches(
    columns: SubmitTransfers, batch_size: IntLike, make_ids: Callable[[int], list[str]]
) -> list[ColumnBatch | DatedBatch]:
    """Return the requests for all rows. If `columns` has no ids, they are made. Raises InvalidArgument."""
    batch_size, made = check_batch_size(batch_size), list[ColumnBatch | DatedBatch]()
    for first in range(0, len(columns.amounts), batch_size):
        part = columns.slice(first, first + batch_size)
        tx_ids = part.tx_ids or make_ids(len(part.amounts))
        optional = {name: values for name, values in part.optional.items() if any(values)}
        days = optional.pop("value_date", None)
        part = attrs.evolve(columns_of(tx_ids, part.sources, part.targets, part.amounts), optional=optional)
        if (refusal := judge_batch(part, first, has_made_ids=not columns.tx_ids)) is not None:
            raise to_error(_with_column(refusal, columns))
        try:
            made += [ColumnBatch(TransferBatch(part))] if days is None else dated_batches(part, days, first)
        except InvalidArgument as error:
            raise to_error(_with_column(error.refusal, columns)) from None
    return made


def _with_column(refusal: Refusal, columns: SubmitTransfers) -> Refusal:
    """Add the name of the argument that has the invalid value."""
    if "row" not in refusal.metadata:
        return refusal
    row = int(refusal.metadata["row"])
    is_source_valid = validation.are_customers([columns.sources[row]])
    name = {
        validation.CLIENT_TX_ID_MISSING: "tx_ids",
        validation.CLIENT_TX_ID_INVALID: "tx_ids",
        validation.AMOUNT_NOT_POSITIVE: "amounts",
        validation.AMOUNT_OUT_OF_RANGE: "amounts",
        "VALUE_DATE_INVALID": "value_dates",
        **{f"{column.name.upper()}_INVALID": column.plural for column in OPTIONAL},
    }.get(refusal.reason, "targets" if is_source_valid else "sources")
    message = f"row {row} of {name}: {refusal.message.removeprefix(f'row {row}: ')}"
    return attrs.evolve(refusal, message=message, metadata={**refusal.metadata, "column": name})
