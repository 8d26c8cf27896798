"""Decode a request of transactions into columns, without a Python object for each of its messages.

To read a leg through protobuf's classes takes longer than to decide it. So a node parses the same bytes again with
other schemas (proto/entry.proto), and protobuf's own loops take the request apart:

1. What differs from one transaction to the next: ids, accounts and amounts. A parser merges all occurrences of a
   message that its schema does not call `repeated`. So a schema in which only the innermost fields are `repeated`
   yields one column for each field of each kind of leg.
2. The rest, which is here called the *form* of a transaction: the kinds of its legs, their currencies and their flags.
   A schema without the fields of step 1 drops them. An application has few forms, so each is decoded once.

A column does not say which legs lack a value. So it is used only if every leg of its kind has one, or none has. Any
other request is read message by message, with the same result.
"""

from collections.abc import Mapping, Sequence
from functools import lru_cache
from itertools import chain
from typing import Any, Final, NamedTuple

from google.protobuf.unknown_fields import UnknownFieldSet

from bankd.core.columns import NO_VALUES, Values
from bankd.core.ledger.commands import WITH_TWO_ACCOUNTS, SubmitTransactions, TransactionColumns
from bankd.pb import entry_pb2
from bankd.pb import ledger_pb2 as pb
from bankd.types import LegKind
from bankd.wire.schemas import without_fields
from bankd.wire.transactions import decode_notes, decode_transaction

MERGED_TRANSACTIONS_MIN: Final = 3  # fewer are read faster message by message

_KEPT_FORM_BYTES_MAX: Final = 256  # a longer form is not kept, because it may have megabytes
_NAME_A_HOLD: Final = frozenset({LegKind.CAPTURE, LegKind.RELEASE})
_NOT_IN_FORMS: Final = {
    *[f"bank.v1.Transaction.{field.name}" for field in pb.Transaction.DESCRIPTOR.fields if field.name != "legs"],
    *[f"bank.v1.{kind.title()}Leg.{name}" for kind in WITH_TWO_ACCOUNTS for name in ("source", "target", "amount")],
    *[f"bank.v1.{kind.title()}Leg.hold" for kind in _NAME_A_HOLD],
}
_Forms: Final = type(without_fields(_NOT_IN_FORMS)().commands.add().submit_transactions)


class _Form(NamedTuple):
    """The legs of a transaction, without their accounts, amounts and holds."""

    kinds: list[LegKind]
    values: list[Values]


def decode_transactions(request: pb.SubmitTransactionsRequest) -> SubmitTransactions:
    """Decode a request, which loses the fields that its schema does not know."""
    columns = _merged_columns(request) if len(request.transactions) >= MERGED_TRANSACTIONS_MIN else None
    return SubmitTransactions(list(map(decode_transaction, request.transactions[:])) if columns is None else columns)


def _merged_columns(request: pb.SubmitTransactionsRequest) -> TransactionColumns | None:
    """Return the transactions of a request, or None if they must be read one by one."""
    # A client may write a field twice. These bytes have each at most once, so a full column has one value of each leg.
    request.DiscardUnknownFields()
    body = request.SerializeToString()
    merged, forms = entry_pb2.MergedRequest.FromString(body).transactions, _forms(body)
    kinds = list(chain.from_iterable([form.kinds for form in forms]))
    if len(merged.tx_ids) < len(forms) or not WITH_TWO_ACCOUNTS.issuperset(kinds):
        return None
    of_kind = {kind: getattr(merged.legs, kind) for kind in set(kinds)}
    counts = {kind: kinds.count(kind) for kind in of_kind}
    try:
        sources = _in_order(kinds, {kind: _full(legs.sources, counts[kind], "") for kind, legs in of_kind.items()})
        targets = _in_order(kinds, {kind: _full(legs.targets, counts[kind], "") for kind, legs in of_kind.items()})
        amounts = _in_order(kinds, {kind: _full(legs.amounts, counts[kind], 0) for kind, legs in of_kind.items()})
        holds = {kind: iter(_full(of_kind[kind].holds, counts[kind], "")) for kind in _NAME_A_HOLD & of_kind.keys()}
    except _HasGaps:
        return None
    values = list(chain.from_iterable([form.values for form in forms]))
    for leg, kind in enumerate(kinds) if holds else ():
        if kind in holds and (hold := next(holds[kind])):
            values[leg] = {**values[leg], "hold": hold}
    has_notes = len(UnknownFieldSet(merged)) > 0
    notes = list(map(decode_notes, request.transactions[:])) if has_notes else [NO_VALUES] * len(forms)
    leg_counts = [len(form.kinds) for form in forms]
    return TransactionColumns(merged.tx_ids[:], leg_counts, notes, kinds, sources, targets, amounts, values)  # type: ignore[arg-type]


class _HasGaps(Exception):
    """Some legs of a kind have a field, and others do not."""


def _full(column: Sequence[Any], legs: int, absent: object) -> Sequence[Any]:
    """Return a value for each of the given number of legs."""
    if len(column) not in (0, legs):
        raise _HasGaps
    return column[:] or [absent] * legs


def _in_order(kinds: Sequence[LegKind], columns: Mapping[LegKind, Sequence[Any]]) -> Sequence[Any]:
    """Join the columns of the kinds to one, in the order of the legs."""
    if len(columns) == 1:
        return columns[kinds[0]]
    unread = {kind: iter(column) for kind, column in columns.items()}
    return [next(unread[kind]) for kind in kinds]


def _forms(body: bytes) -> list[_Form]:
    request = _Forms.FromString(body)
    request.DiscardUnknownFields()
    encoded = entry_pb2.SealedRequest.FromString(request.SerializeToString()).transactions[:]
    return [_recent_form(one) if len(one) <= _KEPT_FORM_BYTES_MAX else _decode_form(one) for one in encoded]


def _decode_form(encoded: bytes) -> _Form:
    legs = decode_transaction(pb.Transaction.FromString(encoded)).legs
    return _Form([leg.kind for leg in legs], [leg.values for leg in legs])


_recent_form: Final = lru_cache(maxsize=256)(_decode_form)
