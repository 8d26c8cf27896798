"""Batch transfers, send the batches, and give each transfer its outcome.

A refusal that the ledger recorded is a result here, and its `error` is the exception that a caller may raise. A whole
request fails only if it gets no such answer.
"""

from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from functools import partial
from itertools import repeat
from operator import attrgetter
from typing import Final, Protocol

import attrs

from bankd.client.core.call_errors import outcome_unknown
from bankd.client.core.pending import Call, Pending
from bankd.client.results import Transfer, new_transfer, rfc3339
from bankd.core.columns import NO_VALUES, Values, needed_version, to_columns
from bankd.core.ledger.commands import RowDetail, SubmitTransfers, TransfersDone
from bankd.core.ledger.validation import SYSTEM_PREFIX
from bankd.core.versions import CLUSTER_VERSION_FIRST
from bankd.errors import BankError, Code, InvalidArgument, OutcomeUnknown, Refusal
from bankd.types import (
    BALANCE_MAX,
    REVERSALS_MAX,
    ROW_ID_CONFLICT,
    ROW_MALFORMED,
    LogIndex,
    TimeNs,
    TransferStatus,
)
from bankd.wire.client_codec import decode_submit_transfers, encode_submit_transfers, without_repeats
from bankd.wire.frequent_calls import SHORT_BYTES_MAX, decode_committed, encode_lone_transfer
from bankd.wire.hello import COLUMN_FEATURES, Feature
from bankd.wire.methods import Method
from bankd.wire.refusal_codec import to_error

BATCHES_AHEAD_MAX: Final = 8  # requests of one transfer_many in progress

# The fields of a row, in the order of the columns of SubmitTransfers.
_FIELDS: Final = attrgetter("idempotency_key", "source", "target", "amount", "optional")
_OK: Final = TransferStatus.COMMITTED_OK
_UNKNOWN: Final = TransferStatus.UNKNOWN
_WITH_AVAILABLE: Final = (TransferStatus.COMMITTED_INSUFFICIENT_FUNDS, TransferStatus.COMMITTED_INVALID_REVERSAL)
_REFUSED: Final = {
    TransferStatus.COMMITTED_INSUFFICIENT_FUNDS: "INSUFFICIENT_FUNDS",
    TransferStatus.COMMITTED_INVALID_ACCOUNT: "INVALID_ACCOUNT",
    TransferStatus.COMMITTED_LIMIT_EXCEEDED: "LIMIT_EXCEEDED",
    TransferStatus.COMMITTED_INVALID_REVERSAL: "INVALID_REVERSAL",
}


@attrs.define(eq=False)
class TransferRow(Pending[Transfer]):
    """One transfer of one caller, which may be sent together with others. Its id is the `idempotency_key`."""

    source: str = ""
    target: str = ""
    amount: int = 0
    optional: Values = NO_VALUES
    since: int = CLUSTER_VERSION_FIRST  # the cluster version that its fields need


@attrs.frozen
class TransferBatch:
    """Transfers that travel as one request."""

    command: SubmitTransfers

    def call(self) -> Call[list[Transfer]]:
        """Return the call for this batch. Its result is a list with one transfer for each row."""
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
        if details or outcomes.count(_OK) < len(outcomes):
            for row, outcome in enumerate(outcomes):
                if outcome != _OK or row in details:
                    results[row] = _own_result(results[row], outcome, details.get(row))
        return results

    def results(self, pending: Pending[list[Transfer]]) -> list[Transfer]:
        """Return the results of the rows, once the request is done."""
        try:
            return pending.take()
        except BankError as error:
            return self.failed(error)

    def failed(self, error: BankError) -> list[Transfer]:
        """Return the results of rows that all failed with `error`. Each OutcomeUnknown names its own row's id."""
        if isinstance(error, OutcomeUnknown):
            why = error.refusal.message
            return [attrs.evolve(row, error=outcome_unknown(row.tx_id, why)) for row in self._results(_UNKNOWN, 0, 0)]
        return [attrs.evolve(row, error=error) for row in self._results(_UNKNOWN, 0, 0)]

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


def batch_of(rows: Sequence[TransferRow]) -> TransferBatch:
    """Return the rows of many callers as one batch."""
    return TransferBatch(columns_of(*zip(*map(_FIELDS, rows), strict=True)))


def result_of(row: TransferRow) -> Transfer:
    """Return the result of a row that is done.

    Raises:
      InvalidArgument: the row is invalid, and was not sent.
    """
    if row.result is not None:
        return row.result
    assert row.error is not None, "neither result nor error"
    if isinstance(row.error, InvalidArgument):
        raise row.error
    [failed] = batch_of([row]).failed(row.error)
    return failed


class Sender(Protocol):
    """The methods of a driver that `send_batches` needs."""

    def submit(self, call: Call[list[Transfer]], timeout_s: float) -> Pending[list[Transfer]]: ...

    def flush(self) -> None:
        """Send what can be sent."""

    async def wait(self, pending: Pending[list[Transfer]]) -> None: ...

    def cancel(self, pendings: Iterable[Pending[list[Transfer]]]) -> None: ...


async def send_batches(sender: Sender, batches: Iterable[TransferBatch], limits_s: Iterator[float]) -> list[Transfer]:
    """Send batches, BATCHES_AHEAD_MAX of them at a time, and return the results of their rows in order.

    Each batch takes its timeout from `limits_s`. The timeout starts when the batch is drawn from `batches`.
    """
    results: list[Transfer] = []
    under_way: deque[tuple[TransferBatch, Pending[list[Transfer]]]] = deque()

    async def finish_first() -> None:
        batch, pending = under_way[0]
        await sender.wait(pending)
        results.extend(batch.results(pending))
        under_way.popleft()

    try:
        for batch in batches:
            under_way.append((batch, sender.submit(batch.call(), next(limits_s))))
            sender.flush()
            if len(under_way) == BATCHES_AHEAD_MAX:
                await finish_first()
        while under_way:
            await finish_first()
    except BaseException:
        sender.cancel([pending for _batch, pending in under_way])
        raise
    return results


def lone_call(row: TransferRow) -> Call[list[Transfer]] | None:
    """Return the call of an ordinary transfer that travels alone, or None if it is invalid or unusual.

    A batch of one row has the same bytes and the same result, but takes more processor time (wire/frequent_calls.py).
    """
    tx_id, source, target, amount = row.idempotency_key, row.source, row.target, row.amount
    ids = f"{tx_id}{source}{target}"
    if (
        row.since == CLUSTER_VERSION_FIRST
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
        again = partial(_decode_again, row)
        return Call(Method.SUBMIT_TRANSFERS, body, partial(_decode_lone, row), write=True, decode_again=again)
    return None


def _decode_lone(row: TransferRow, body: bytes) -> list[Transfer]:
    committed = decode_committed(body)
    if committed is None:
        return batch_of([row]).decode(body)
    index, time_ns = committed
    return [new_transfer(row.idempotency_key, row.source, row.target, row.amount, _OK, index, time_ns)]


def _decode_again(row: TransferRow, body: bytes) -> list[Transfer]:
    return batch_of([row]).decode_again(body)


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
    if status is _UNKNOWN:
        return attrs.evolve(transfer, error=to_error(_not_recorded(transfer, outcome, detail.differs)))
    return with_refusal(transfer)


def with_refusal(recorded: Transfer) -> Transfer:
    """Return a recorded transfer with the `error` that its status stands for."""
    return recorded if recorded.ok else attrs.evolve(recorded, error=to_error(_recorded_refusal(recorded)))


def _ids(transfer: Transfer) -> dict[str, str]:
    return {"client_tx_id": transfer.tx_id, "from": transfer.source, "to": transfer.target}


def _not_recorded(transfer: Transfer, outcome: int, differs: Sequence[str]) -> Refusal:
    ids = _ids(transfer)
    if outcome == ROW_MALFORMED:
        return Refusal(Code.INVALID_ARGUMENT, "COMMAND_MALFORMED", "the transfer is malformed", metadata=ids)
    message = f"id {transfer.tx_id} is recorded with other fields: {', '.join(differs)}"
    return Refusal(Code.ALREADY_EXISTS, "ID_CONFLICT", message, metadata={**ids, "differs": ",".join(differs)})


def _recorded_refusal(transfer: Transfer) -> Refusal:
    ids = _ids(transfer)
    if transfer.reverses:
        ids["reverses"] = transfer.reverses
    if transfer.status in _WITH_AVAILABLE:
        ids |= {"available": str(transfer.available or 0), "needed": str(transfer.amount)}
    if transfer.missing:
        ids["missing"] = ",".join(transfer.missing)
    message = _refusal_message(transfer)
    if transfer.repeated:
        message += f" (recorded at {rfc3339(transfer.time_ns)}, nothing moved now)"
    return Refusal(Code.FAILED_PRECONDITION, _REFUSED[transfer.status], message, metadata=ids)


def _refusal_message(transfer: Transfer) -> str:
    """Word a refusal in the past tense, since a retry gets the recorded one whatever the accounts hold by then."""
    match transfer.status:
        case TransferStatus.COMMITTED_INSUFFICIENT_FUNDS:
            return f"{transfer.source} had {transfer.available}, {transfer.amount} needed (minor units)"
        case TransferStatus.COMMITTED_INVALID_ACCOUNT:
            missing = " and ".join(transfer.missing) or f"{transfer.source} or {transfer.target}"
            return f"{missing} did not exist"
        case TransferStatus.COMMITTED_INVALID_REVERSAL if not transfer.available:
            return (
                f"nothing of transfer {transfer.reverses} could be reversed (all was returned, it had the limit of "
                f"{REVERSALS_MAX} reversals, it moved no money between these accounts, or it is a reversal itself)"
            )
        case TransferStatus.COMMITTED_INVALID_REVERSAL:
            return (
                f"{transfer.available} of transfer {transfer.reverses} was left to reverse, "
                f"{transfer.amount} needed (minor units)"
            )
        case _:
            return f"a balance of {transfer.source} or {transfer.target} would have left its range"
