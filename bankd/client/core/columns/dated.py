"""Send rows of `transfer_columns` that have value dates.

A batch of transfers has no such column, so each row travels as a transaction of one leg, which the ledger records as
the same row (K23). The answer is turned into that of a batch of transfers.
"""

from collections.abc import Iterator, Sequence
from datetime import date

import attrs

from bankd.client import legs
from bankd.client.core.call_errors import in_row
from bankd.client.core.pending import ClientCall
from bankd.client.core.transactions import TransactionBatch, TransactionRow, gather, transaction_row
from bankd.client.core.transfers import TransferBatch
from bankd.core.ledger.commands import RowDetail, SubmitTransfers, TransactionDone, TransfersDone
from bankd.errors import BankError, InvalidArgument
from bankd.types import BATCH_LEGS_MAX, ROW_ID_CONFLICT
from bankd.wire.transactions import decode_transactions_done


@attrs.frozen
class DatedBatch:
    """Valid transfers that travel as one request. `transfers` only makes their results, and is never sent."""

    transfers: TransferBatch
    _sent: TransactionBatch

    def validate(self) -> None:
        return None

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


def dated_batches(part: SubmitTransfers, days: Sequence[str], first_row: int) -> Iterator[DatedBatch]:
    """Yield the requests for valid transfers and their value dates, which may be empty. Raises InvalidArgument."""
    rows = [_transaction(part, row, day, first_row) for row, day in enumerate(days)]
    dates = [date.fromisoformat(day) if day else None for day in days]
    part, first = attrs.evolve(part, optional={**part.optional, "value_date": dates}), 0
    for sent in gather(rows, BATCH_LEGS_MAX):
        end = first + len(sent.transactions)
        yield DatedBatch(TransferBatch(part.slice(first, end)), sent)
        first = end


def _transaction(part: SubmitTransfers, row: int, day: str, first_row: int) -> TransactionRow:
    tx_id, source, target, amount, values = part.row(row)
    try:
        return transaction_row([legs.transfer(source, target, amount, **values)], tx_id, "", "", day, None)
    except InvalidArgument as error:
        raise in_row(error, first_row + row) from None


def _detail(done: TransactionDone) -> RowDetail:
    return RowDetail(
        done.index, done.time_ns, done.available, done.differs, done.missing, done.repeated, done.reason, done.exceeded
    )
