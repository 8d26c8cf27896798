"""Build the results of transactions from their requests and their outcomes.

A response has only the outcome of each transaction (`TransactionDone`), so the client takes the rest from the legs that
it has sent. A `row` is the history's row for one leg. A single leg has the id of its transaction, and several have ids
such as "order-7#2" (K23 in docs/reference/rules.md). For speed, such a row is filled in as an `unfrozen_transfer`, and
then frozen by a change of its class.
"""

from collections.abc import Mapping
from itertools import chain, islice, repeat
from operator import is_
from typing import Any, Final

import attrs

from bankd.client.core.call_errors import error_for_write
from bankd.client.core.records import (
    columns_of_fields,
    fields_of,
    name_needed_currency,
    refused_write,
)
from bankd.client.core.refusals import id_conflict
from bankd.client.core.transfers import set_columns, unfrozen_transfer
from bankd.client.result_parts import NO_FIELDS
from bankd.client.results import Transfer
from bankd.client.transaction_results import Transaction, new_transaction
from bankd.core.columns import NO_VALUES
from bankd.core.ledger import commands
from bankd.core.ledger.commands import (
    Leg,
    TransactionColumns,
    TransactionDone,
    TransactionsDone,
    expiry_ns,
    spread,
)
from bankd.errors import BankError, ProtocolError
from bankd.types import LegKind, LogIndex, Reason, TimeNs, TransferStatus, TxId
from bankd.wire.transactions import usual_outcome

_OK, _COMMITTED_OK, _TRANSFER = Reason.OK, TransferStatus.COMMITTED_OK, LegKind.TRANSFER  # globals are faster
_HOLD, _EXTEND, _CAPTURE, _RELEASE = LegKind.HOLD, LegKind.EXTEND, LegKind.CAPTURE, LegKind.RELEASE
_NO_OUTCOME: Final = TransactionDone(None, LogIndex(0), TimeNs(0))
_COLUMNS_ROWS_MIN: Final = 4  # Fewer results are built faster one by one.
_NO_NOTES: Final = {"memo": "", "reference": "", "value_date": None, "labels": NO_FIELDS}  # as in `Transaction`


def results_of(sent: TransactionColumns, done: TransactionsDone) -> list[Transaction]:
    """Return the result of each transaction. Raises ProtocolError if an outcome does not fit its transaction.

    If most have the usual outcome, all are first made as such successes, and the others are then replaced.
    """
    exponents, outcomes = {currency.code: currency.exponent for currency in done.currencies}, done.outcomes
    usual = usual_outcome(outcomes) if len(outcomes) >= _COLUMNS_ROWS_MIN else None
    if usual is None or 2 * sum(map(is_, outcomes, repeat(usual))) < len(outcomes):
        return [one_result(one, outcome, exponents) for one, outcome in zip(sent, outcomes, strict=True)]
    results = _successes(sent, usual, exponents)
    for at, outcome in enumerate(outcomes):
        if outcome is not usual:
            results[at] = one_result(sent[at], outcome, exponents)
    return results


def failed_result(sent: commands.Transaction, error: BankError) -> Transaction:
    """Return the result of a transaction whose request has failed."""
    return _unrecorded(sent, _NO_OUTCOME, {}, error_for_write(error, sent.tx_id))


def _successes(sent: TransactionColumns, done: TransactionDone, exponents: Mapping[str, int]) -> list[Transaction]:
    """Return what `one_result` returns if each transaction has this outcome: it is new, and has moved what it named."""
    counts, decided = sent.leg_counts, (repeat(_COMMITTED_OK), repeat(done.index), repeat(done.time_ns))
    fields = columns_of_fields(sent.notes)
    ids = sent.tx_ids
    of_rows = {name: spread(values, counts) for name, values in fields.items()}
    if not sent.has_single_legs:
        of_rows["legs"] = spread([count if count > 1 else 0 for count in counts], counts)
        of_rows["leg"] = [number if count > 1 else 0 for count in counts for number in range(1, count + 1)]
        numbered = zip(spread(ids, counts), of_rows["leg"], strict=True)
        ids = [TxId(f"{tx_id}#{number}") if number else tx_id for tx_id, number in numbered]
    rows = list(map(unfrozen_transfer, ids, sent.sources, sent.targets, sent.amounts, *decided, strict=False))
    set_columns(rows, of_rows)
    for row, kind, values in zip(rows, sent.kinds, sent.values, strict=True):
        if values or kind is not _TRANSFER:
            _complete(row, Leg(kind, row.source, row.target, row.amount, values), 0, done, exponents)
        row.__class__ = Transfer
    unread = iter(rows)
    legs = list(zip(rows, strict=True)) if len(rows) == len(counts) else [tuple(islice(unread, n)) for n in counts]
    if not _NO_NOTES.keys().isdisjoint(chain(*sent.values)):  # A single leg's own notes are those of its transaction.
        return [_transaction(one, done, _COMMITTED_OK, list(rows), None) for one, rows in zip(sent, legs, strict=True)]
    of_transactions = [fields.get(name) or repeat(default) for name, default in _NO_NOTES.items()]
    return list(map(new_transaction, sent.tx_ids, *decided, legs, repeat(None), repeat(0), *of_transactions))


def one_result(sent: commands.Transaction, done: TransactionDone, exponents: Mapping[str, int]) -> Transaction:
    """Build a transaction's result from its request and its outcome. Raises ProtocolError if the two do not fit.

    `done.reason` tells three outcomes apart:

    - OK: a success. `done.amounts`, if not empty, says how much each leg moved, reserved or released.
    - None: an id conflict. `done.leg` is the leg that differs from the record, counted from 1, or 0 if it names none.
    - Any other reason: a refusal. The row of leg `done.leg` gets that reason, and the others get OTHER_LEG_REFUSED.

    `done.beyond`, if not empty, says how much each leg took in excess of its hold. `exponents` has the decimal places
    of each currency.
    """
    reason, count = done.reason, len(sent.legs)
    if done.beyond and len(done.beyond) != count:
        raise ProtocolError(f"{len(done.beyond)} amounts beyond holds for a transaction of {count} legs")
    if reason is _OK and len(done.amounts) in (0, count):
        return _transaction(sent, done, _COMMITTED_OK, _rows(sent, done, exponents, _COMMITTED_OK), None)
    # Reject a success with the wrong number of amounts, a leg that does not exist, and a refusal that names no leg.
    if reason is _OK or done.leg > count or (reason is not None and not done.leg):
        raise ProtocolError(f"an outcome that does not fit a transaction of {count} legs")
    if reason is None:
        rows = _rows(sent, done, exponents, TransferStatus.UNKNOWN)
        differing = rows[done.leg - 1] if done.leg or count == 1 else None
        return _unrecorded(sent, done, exponents, id_conflict(sent.tx_id, done.differs, differing))
    rows = _rows(sent, done, exponents, Reason.OTHER_LEG_REFUSED.status)
    refused_at = done.leg - 1
    details: dict[str, Any] = {"available": done.available, "missing": done.missing, "exceeded": done.exceeded}
    # A waterfall fills several targets in order, each up to its ceiling. The refused leg is part of one if it continues
    # a leg with `to_ceiling`. `left_over` is then the amount that no target could take.
    is_in_waterfall = rows[refused_at].continues and rows[refused_at - 1].to_ceiling
    if is_in_waterfall and reason is Reason.CEILING_EXCEEDED and done.available is not None:
        details["left_over"] = rows[refused_at].asked - done.available
    refused_row = attrs.evolve(rows[refused_at], status=reason.status, **details)
    rows[refused_at] = refused_row
    # `refused_write` sets each row's `error` in place.
    rows = [refused_write(row, reason if row is refused_row else Reason.OTHER_LEG_REFUSED, rows) for row in rows]
    refused = _transaction(sent, done, reason.status, rows, refused_row.error)
    if done.needed_currency:
        name_needed_currency(refused, done.needed_currency)
    return refused


def _unrecorded(
    sent: commands.Transaction, done: TransactionDone, exponents: Mapping[str, int], error: BankError
) -> Transaction:
    """Return the result of a transaction without a recorded outcome: an id conflict, or a failed request."""
    rows = _rows(sent, done, exponents, TransferStatus.UNKNOWN)
    return _transaction(sent, done, TransferStatus.UNKNOWN, [attrs.evolve(row, error=error) for row in rows], error)


def _transaction(
    sent: commands.Transaction,
    done: TransactionDone,
    status: TransferStatus,
    rows: list[Transfer],
    error: BankError | None,
) -> Transaction:
    tx_id, index, time_ns, legs = sent.tx_id, done.index, done.time_ns, tuple(rows)
    if len(rows) == 1:  # One row records the transaction and its leg. The leg's memo, reference and value date win.
        [row] = rows
        return new_transaction(
            tx_id, status, index, time_ns, legs, error, done.leg, row.memo, row.reference, row.value_date, row.labels,
            "", done.repeated,  # A response names no caller.
        )  # fmt: skip
    fields = fields_of(sent.values) if sent.values else NO_VALUES
    return new_transaction(tx_id, status, index, time_ns, legs, error, done.leg, repeated=done.repeated, **fields)


def _rows(
    sent: commands.Transaction, done: TransactionDone, exponents: Mapping[str, int], status: TransferStatus
) -> list[Transfer]:
    """Return the row of each leg as the ledger records it (K23), all with this status."""
    tx_id, count, index, time_ns = sent.tx_id, len(sent.legs), done.index, done.time_ns
    inherited = fields_of(sent.values).items() if sent.values else ()
    rows = []
    for number, leg in enumerate(sent.legs, 1):
        row_id = f"{tx_id}#{number}" if count > 1 else tx_id
        row = unfrozen_transfer(row_id, leg.source, leg.target, leg.amount, status, index, time_ns)
        if count > 1:
            row.leg, row.legs = number, count
        for name, value in inherited:
            setattr(row, name, value)
        # The row of a new, plain transfer is complete already. Any other has more fields to fill in.
        if leg.values or done.repeated or leg.kind is not _TRANSFER:
            _complete(row, leg, number - 1, done, exponents)
        row.__class__ = Transfer
        rows.append(row)
    return rows


def _complete(row: Any, leg: Leg, at: int, done: TransactionDone, exponents: Mapping[str, int]) -> None:
    """Fill in the rest of a row that is not frozen yet. `at` is its position in `done.amounts` and `done.beyond`."""
    _add_request(row, leg, exponents)
    row.repeated = done.repeated
    if row.status is _COMMITTED_OK:
        _add_effect(row, leg, done.amounts[at] if done.amounts else leg.amount)
    if row.beyond_hold:
        _add_beyond(row, done.beyond[at] if done.beyond else 0)


def _add_request(row: Any, leg: Leg, exponents: Mapping[str, int]) -> None:
    """Copy the arguments of a leg into its row, which is not frozen yet.

    A row's `amount` is the money that it moves. A leg that moves none, or that may move less than it names, has the
    amount of its request in `asked`.
    """
    row.kind = kind = leg.kind
    if leg.values:
        for name, value in fields_of(leg.values).items():
            setattr(row, name, value)
        row.exponent = exponents.get(row.currency, row.exponent)
    if kind is _HOLD or kind is _RELEASE or kind is _EXTEND:
        row.amount, row.asked = 0, leg.amount
    elif row.up_to or row.continues or row.to_ceiling or row.at_most is not None:
        row.asked = leg.amount


def _add_effect(row: Any, leg: Leg, amount: int) -> None:
    """Fill in the fields of a row that follow from the amount that its leg moved, reserved or released.

    `held` is what the hold has left, and `released` what went back to its source. Each is None if it depends on how
    much the hold had before, which the response does not say.
    """
    kind = leg.kind
    if kind is _HOLD:
        row.held, row.released = amount, 0
        row.expires_ns = expiry_ns(row.time_ns, leg.values) or None
    elif kind is _CAPTURE:
        row.amount = amount
        if row.keep_open:
            row.held, row.released = None, 0
        else:
            row.held = 0
            row.released = 0 if row.rest else None  # `rest` takes all that the hold has left.
    elif kind is _RELEASE:
        row.held = 0 if row.rest else None
        row.released = amount
    elif kind is _EXTEND:
        row.released = 0
        row.expires_ns = expiry_ns(row.time_ns, leg.values) if "expires_in_ms" in leg.values else None
    elif row.up_to or row.continues or row.to_ceiling:
        row.amount = amount
        row.kind = kind if amount else LegKind.EMPTY


def _add_beyond(row: Any, beyond: int) -> None:
    """Complete the row of a capture with `beyond_hold`. `beyond` is the part of its amount that no hold covered.

    A capture took nothing from its hold if it did not succeed, or if its whole amount was beyond the hold. It is then
    not one of the hold's rows, so the hold's id moves to `named_hold` (rule K63). Any other capture that exceeded the
    hold has emptied it (rule K62).
    """
    row.beyond = beyond
    if row.status is not _COMMITTED_OK or beyond == row.amount:
        row.named_hold = row.hold
        row.hold = ""
        row.held = row.released = None
    elif beyond:
        row.held = row.released = 0
