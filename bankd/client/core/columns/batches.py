"""Split the columns of `transfer_columns` into validated requests.

Both classes here implement `Batch` (core/batches.py). For speed, they make no result object for each transfer. The
result of a request is a list with one `Answer`: the response with its status byte for each row, or the error of the
whole request.
"""

from collections.abc import Callable, Iterator, Sequence
from datetime import date
from typing import Final

import attrs

from bankd.client import legs
from bankd.client.core.batches import Pace
from bankd.client.core.call_errors import with_row_number
from bankd.client.core.pending import ClientCall
from bankd.client.core.transactions import TransactionBatch, TransactionRow, gather, transaction_row
from bankd.client.core.transfers import TransferBatch, check_batch_size, columns_of, validate_batch
from bankd.client.toolkit.answers import without_row_number
from bankd.client.toolkit.argument_types import IntLike
from bankd.core.columns import OPTIONAL
from bankd.core.ledger import validation
from bankd.core.ledger.commands import RowDetail, SubmitTransactions, SubmitTransfers, TransactionDone, TransfersDone
from bankd.errors import BankError, InvalidArgument, Refusal
from bankd.types import BATCH_LEGS_MAX, ROW_ID_CONFLICT
from bankd.wire.refusal_codec import to_error
from bankd.wire.transactions import decode_transactions_done

PACE: Final = Pace(stops_at_failure=True)

Answer = TransfersDone | BankError  # to one request


@attrs.frozen
class DatedBatch:
    """Valid transfers with value dates that travel as one request.

    A batch of transfers has no such column, so each row travels as a transaction of one leg, which the ledger records
    exactly like a transfer (rule K23). `_sent` is that request, and its response is converted to the response for a
    batch of transfers. `transfers` is never sent, and serves only to build the results.
    """

    transfers: TransferBatch
    _sent: TransactionBatch

    @property
    def command(self) -> SubmitTransactions:
        return self._sent.command

    def call(self) -> ClientCall[list[TransfersDone | BankError]]:
        sent = self._sent.call()
        return ClientCall(sent.method, sent.body, self._decode, write=True, features=sent.features)

    def failed(self, error: BankError) -> list[TransfersDone | BankError]:
        return [error]

    def _decode(self, body: bytes) -> list[TransfersDone | BankError]:
        done = decode_transactions_done(body, len(self._sent.transactions))
        last = max(done.outcomes, key=lambda one: one.index)
        statuses = bytes([ROW_ID_CONFLICT if one.reason is None else one.reason.status for one in done.outcomes])
        details = dict(enumerate(map(_detail, done.outcomes)))
        return [TransfersDone(last.index, last.time_ns, statuses, details, done.currencies)]


def dated_batches(chunk: SubmitTransfers, days: Sequence[str], first_row: int) -> Iterator[DatedBatch]:
    """Yield the requests for valid transfers and their value dates. Raises InvalidArgument.

    `days` has "" for a row without a date. `first_row` is the position of `chunk` in the caller's columns, for errors.
    """
    rows = [_transaction(chunk, row, day, first_row) for row, day in enumerate(days)]
    dates = [date.fromisoformat(day) if day else None for day in days]
    chunk = attrs.evolve(chunk, optional={**chunk.optional, "value_date": dates})
    first = 0
    for sent in gather(rows, BATCH_LEGS_MAX):
        end = first + len(sent.transactions)
        yield DatedBatch(TransferBatch(chunk.slice(first, end)), sent)
        first = end


def _transaction(chunk: SubmitTransfers, row: int, day: str, first_row: int) -> TransactionRow:
    tx_id, source, target, amount, values = chunk.row(row)
    try:
        leg = legs.transfer(source, target, amount, **values)
        memo = reference = ""  # The leg has the row's texts, so the transaction needs none.
        labels = None
        return transaction_row([leg], tx_id, memo, reference, day, labels)
    except InvalidArgument as error:
        raise with_row_number(error, first_row + row) from None


def _detail(done: TransactionDone) -> RowDetail:
    return RowDetail(**{name: getattr(done, name) for name in attrs.fields_dict(RowDetail)})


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


def batches(
    columns: SubmitTransfers, batch_size: IntLike, make_ids: Callable[[int], list[str]]
) -> list[ColumnBatch | DatedBatch]:
    """Return the requests for all rows. If `columns` has no ids, they are made. Raises InvalidArgument."""
    batch_size = check_batch_size(batch_size)
    requests = list[ColumnBatch | DatedBatch]()
    for first in range(0, len(columns.amounts), batch_size):
        chunk = columns.slice(first, first + batch_size)
        tx_ids = chunk.tx_ids or make_ids(len(chunk.amounts))
        optional = {name: values for name, values in chunk.optional.items() if any(values)}
        days = optional.pop("value_date", None)
        chunk = attrs.evolve(columns_of(tx_ids, chunk.sources, chunk.targets, chunk.amounts), optional=optional)
        if (refusal := validate_batch(chunk, first, has_made_ids=not columns.tx_ids)) is not None:
            raise to_error(_with_column(refusal, columns))
        try:
            requests += [ColumnBatch(TransferBatch(chunk))] if days is None else dated_batches(chunk, days, first)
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
