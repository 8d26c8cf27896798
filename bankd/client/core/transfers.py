"""Batch transfers, and give each transfer its outcome."""

from collections.abc import Sequence
from functools import partial
from itertools import repeat
from operator import attrgetter
from typing import ClassVar, Final, Self

import attrs

from bankd.client.core.batches import Row
from bankd.client.core.call_errors import own_error
from bankd.client.core.pending import Call
from bankd.client.core.records import with_refusal
from bankd.client.core.refusals import id_conflict, malformed
from bankd.client.results import Transfer, new_transfer
from bankd.core.columns import NO_VALUES, Values, needed_version, to_columns
from bankd.core.ledger.commands import RowDetail, SubmitTransfers, TransfersDone
from bankd.core.ledger.validation import SYSTEM_PREFIX, validate_transfers
from bankd.core.versions import CLUSTER_VERSION_FIRST
from bankd.errors import BankError, Refusal
from bankd.types import BALANCE_MAX, ROW_ID_CONFLICT, ROW_MALFORMED, LogIndex, Reason, TimeNs, TransferStatus
from bankd.wire.client_codec import decode_submit_transfers, encode_submit_transfers, without_repeats
from bankd.wire.frequent_calls import SHORT_BYTES_MAX, decode_committed, encode_lone_transfer
from bankd.wire.hello import COLUMN_FEATURES, Feature
from bankd.wire.methods import Method

# The fields of a row, in the order of the columns of SubmitTransfers.
_FIELDS: Final = attrgetter("idempotency_key", "source", "target", "amount", "optional")
_OK: Final = TransferStatus.COMMITTED_OK
_UNKNOWN: Final = TransferStatus.UNKNOWN


@attrs.define(eq=False)
class TransferRow(Row[Transfer]):
    """One transfer of one caller."""

    method: ClassVar[Method] = Method.SUBMIT_TRANSFERS
    source: str = ""
    target: str = ""
    amount: int = 0
    optional: Values = NO_VALUES

    @classmethod
    def batch(cls, rows: Sequence[Self]) -> "TransferBatch":
        return TransferBatch(columns_of(*zip(*map(_FIELDS, rows), strict=True)))

    def lone_call(self) -> Call[list[Transfer]] | None:
        """Return the call of an ordinary transfer that travels alone, or None if it is invalid or unusual.

        A batch of one row has the same bytes and the same result, but takes more time (wire/frequent_calls.py).
        """
        tx_id, source, target, amount = self.idempotency_key, self.source, self.target, self.amount
        ids = f"{tx_id}{source}{target}"
        if (
            self.since == CLUSTER_VERSION_FIRST
            and tx_id
            and source
            and target
            and source != target
            and source[0] != SYSTEM_PREFIX != target[0]
            and 0 < amount <= BALANCE_MAX
            and len(ids) <= SHORT_BYTES_MAX
            and ids.isascii()
            and ids.isprintable()
        ):
            body = encode_lone_transfer(tx_id, source, target, amount)
            again = partial(_decode_again, self)
            return Call(Method.SUBMIT_TRANSFERS, body, partial(_decode_lone, self), write=True, decode_again=again)
        return None


@attrs.frozen
class TransferBatch:
    """Transfers that travel as one request."""

    command: SubmitTransfers

    def validate(self) -> Refusal | None:
        return validate_transfers(self.command)

    def call(self) -> Call[list[Transfer]]:
        body = encode_submit_transfers(*self.command.columns)
        features = needed_features(self.command)
        return Call(
            Method.SUBMIT_TRANSFERS, body, self.decode, write=True, features=features, decode_again=self.decode_again
        )

    def decode_again(self, body: bytes) -> list[Transfer]:
        """Decode the answer to a retry. No result is `repeated`, because our own lost try may have recorded it."""
        return self.decode(without_repeats(body))

    def decode(self, body: bytes) -> list[Transfer]:
        return self.read(decode_submit_transfers(body, len(self.command)))

    def read(self, done: TransfersDone) -> list[Transfer]:
        """Return each row's result. All are made as successes of this log entry, and the exceptions are corrected."""
        outcomes, details = done.outcomes, done.details
        results = self._results(_OK, done.index, done.time_ns)
        if done.currencies:
            exponents = {currency.code: currency.exponent for currency in done.currencies}
            for result in results:
                object.__setattr__(result, "exponent", exponents.get(result.currency, result.exponent))
        if details or outcomes.count(_OK) < len(outcomes):
            for row, outcome in enumerate(outcomes):
                if outcome != _OK or row in details:
                    results[row] = _own_result(results[row], outcome, details.get(row))
        return results

    def failed(self, error: BankError) -> list[Transfer]:
        return [attrs.evolve(row, error=own_error(error, row.tx_id)) for row in self._results(_UNKNOWN, 0, 0)]

    def _results(self, status: TransferStatus, index: int, time_ns: int) -> list[Transfer]:
        *required, optional = self.command.columns
        results = list(map(new_transfer, *required, repeat(status), repeat(index), repeat(time_ns)))
        for name, column in optional.items():
            for result, value in zip(results, column, strict=True):
                object.__setattr__(result, name, value)  # it is frozen, but no caller has seen it yet
        return results


def needed_features(command: SubmitTransfers) -> Feature:
    """Return what a node must announce to be sent these transfers. An older one would ignore their optional columns."""
    return COLUMN_FEATURES[needed_version(command.optional)]


def columns_of(
    tx_ids: Sequence[str],
    sources: Sequence[str],
    targets: Sequence[str],
    amounts: Sequence[int],
    optional: Sequence[Values] = (),
) -> SubmitTransfers:
    """Return a batch that is not validated yet. `optional` has the optional values of each row."""
    # The types are ignored because converting each string to an id would cost a call for each.
    return SubmitTransfers(tx_ids, sources, targets, amounts, to_columns(optional))  # type: ignore[arg-type]


def _decode_lone(row: TransferRow, body: bytes) -> list[Transfer]:
    committed = decode_committed(body)
    if committed is None:
        return row.batch([row]).decode(body)
    index, time_ns = committed
    return [new_transfer(row.idempotency_key, row.source, row.target, row.amount, _OK, index, time_ns)]


def _decode_again(row: TransferRow, body: bytes) -> list[Transfer]:
    return row.batch([row]).decode_again(body)


def _own_result(transfer: Transfer, outcome: int, detail: RowDetail | None) -> Transfer:
    """Return a row's result, corrected by what the answer says about this row."""
    status = _UNKNOWN if outcome in (ROW_ID_CONFLICT, ROW_MALFORMED) else TransferStatus(outcome)
    detail = detail or RowDetail(LogIndex(transfer.index), TimeNs(transfer.time_ns))
    transfer = attrs.evolve(
        transfer,
        status=status,
        index=detail.index,
        time_ns=detail.time_ns,
        available=detail.available,
        missing=detail.missing,
        repeated=detail.repeated,
    )
    if outcome == ROW_ID_CONFLICT:
        return attrs.evolve(transfer, error=id_conflict(transfer.tx_id, detail.differs, transfer))
    if outcome == ROW_MALFORMED:
        return attrs.evolve(transfer, error=malformed(transfer))
    return with_refusal(transfer, detail.reason or Reason(status))
