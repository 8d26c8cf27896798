"""Decode a batch of transactions into columns, without making a Python object for each leg.

A node calls `decode_transactions` for each request, and for each such command in its log. Reading a leg through
protobuf's Python classes takes longer than applying it to the ledger. So this module parses the same bytes with two
other schemas, and lets protobuf's C code do the looping. Take these transactions:

    t1: transfer a -> b 10 EUR, hold a -> c 20 EUR
    t2: transfer d -> e 30 EUR

First, `MergedRequest` (proto/entry.proto) extracts what varies: ids, accounts, amounts and notes. A parser merges
all occurrences of a message that is not declared `repeated`, and in this schema only the innermost fields are. The
result is one column for each field of each kind of leg:

    tx_ids [t1, t2]
    transfer: sources [a, d], targets [b, e], amounts [10, 30]
    hold:     sources [a],    targets [c],    amounts [20]

Second, `_LayoutRequest` drops those fields, and leaves the *layout*: the kinds of the legs, with their currencies and
flags. An application uses few layouts, so decoded ones are cached.

    leg_counts (2, 1), kinds (transfer, hold, transfer), each in EUR

The kinds then say how to interleave the columns: the amounts in the order of the legs are [10, 20, 30].

protobuf omits empty fields, so a column does not show which legs lack a value. A column is therefore usable only if all
legs of its kind have a value, or none has. Any other request is decoded message by message, with the same result.
The same holds for the *notes* of the transactions, such as memos, where each key of a label counts as a column.
"""

from collections.abc import Iterable, Mapping, Sequence
from functools import lru_cache
from itertools import chain, compress
from typing import Any, Final, NamedTuple

from google.protobuf.unknown_fields import UnknownFieldSet

from bankd.core.columns import NO_VALUES, NOTES, ValueColumns, Values, to_columns
from bankd.core.labels import pack_columns
from bankd.core.ledger.commands import NAME_A_HOLD, WITH_TWO_ACCOUNTS, Leg, SubmitTransactions, TransactionColumns
from bankd.pb import entry_pb2
from bankd.pb import ledger_pb2 as pb
from bankd.types import LABELS_MAX, LegKind
from bankd.wire.schemas import without_fields
from bankd.wire.transactions import decode_notes, decode_transaction, field_name

_FEW_TRANSACTIONS: Final = 2  # Up to this many, a request with unusual legs is decoded message by message.
_CACHED_LAYOUT_BYTES_MAX: Final = 256  # A longer layout is not cached, because it may have megabytes.
_NOT_IN_LAYOUT: Final = {
    *[f"bank.v1.Transaction.{field.name}" for field in pb.Transaction.DESCRIPTOR.fields if field.name != "legs"],
    *[f"bank.v1.{kind.title()}Leg.{name}" for kind in WITH_TWO_ACCOUNTS for name in ("source", "target", "amount")],
    *[f"bank.v1.{kind.title()}Leg.hold" for kind in NAME_A_HOLD],
}
# SubmitTransactionsRequest without those fields. `without_fields` returns the class of a whole log entry, so take the
# request's class from an empty command.
_LayoutRequest: Final = type(without_fields(_NOT_IN_LAYOUT)().commands.add().submit_transactions)


class _Layout(NamedTuple):
    """The legs of a request, without their accounts, amounts and hold ids. Many requests share one layout."""

    leg_counts: tuple[int, ...]  # for each transaction
    kinds: tuple[LegKind, ...]  # for each leg, across all transactions
    values: tuple[Values, ...]  # for each leg: its optional fields, such as the currency
    counts: Mapping[LegKind, int]  # how many legs each kind has


def decode_transactions(request: pb.SubmitTransactionsRequest) -> SubmitTransactions:
    """Decode a request. As a side effect, this discards the unknown fields of `request`."""
    columns = _merged_columns(request)
    return SubmitTransactions(list(map(decode_transaction, request.transactions[:])) if columns is None else columns)


def _merged_columns(request: pb.SubmitTransactionsRequest) -> TransactionColumns | None:
    """Return the transactions as columns, or None if they must be decoded message by message."""
    # A client may encode a field twice. Serializing again removes duplicates, so each leg adds at most one value to a
    # column.
    request.DiscardUnknownFields()
    body = request.SerializeToString()
    merged = entry_pb2.MergedRequest.FromString(body).transactions
    tx_ids = merged.tx_ids[:]
    legs = merged.legs
    # Fields that `MergedRequest` lacks show up as unknown. Here they mean that a leg has a field such as its own memo,
    # or is of a kind without columns. Such layouts seldom repeat, so the cache would not help.
    if len(tx_ids) <= _FEW_TRANSACTIONS and len(UnknownFieldSet(legs)):
        return None
    leg_counts, kinds, values, counts = _layout_of(body)
    # Give up if a transaction lacks its id, if there are no legs, or if a kind of leg has no source and target.
    if len(tx_ids) < len(leg_counts) or not kinds or not WITH_TWO_ACCOUNTS.issuperset(counts):
        return None
    columns_by_kind = {}
    hold_ids_by_kind = {}
    try:
        for kind, count in counts.items():
            kind_columns = getattr(legs, kind)
            columns_by_kind[kind] = (
                _value_per_leg(kind_columns.sources, count, ""),
                _value_per_leg(kind_columns.targets, count, ""),
                _value_per_leg(kind_columns.amounts, count, 0),
            )
            if kind in NAME_A_HOLD:  # These legs refer to an existing hold by its id.
                hold_ids_by_kind[kind] = iter(_value_per_leg(kind_columns.holds, count, ""))
    except _HasGaps:
        return None
    sources, targets, amounts = _interleave(kinds, columns_by_kind)
    if hold_ids_by_kind:
        hold_ids = [next(hold_ids_by_kind[kind]) if kind in hold_ids_by_kind else "" for kind in kinds]
        # Copy the values of a leg before adding its hold id, because the cached layout shares them.
        values = tuple(
            [
                {**leg_values, "hold": hold_id} if hold_id else leg_values
                for leg_values, hold_id in zip(values, hold_ids, strict=True)
            ]
        )
    try:
        notes = _notes(merged, len(tx_ids))
    except _HasGaps:
        notes = to_columns(list(map(decode_notes, request.transactions[:])))
    return TransactionColumns(tx_ids, leg_counts, kinds, sources, targets, amounts, values, notes)  # type: ignore[arg-type]


class _HasGaps(Exception):
    """Some legs of a kind, or some transactions, have a field, and others do not."""


def _notes(merged: entry_pb2.MergedRequest.Transactions, count: int) -> ValueColumns:
    """Return the transactions' fields besides their ids and legs. Raises _HasGaps unless all have the same fields."""
    columns = {name: value for field, value in merged.ListFields() if (name := field_name(field)) in NOTES}
    if not columns:
        return NO_VALUES
    if "labels" in columns:
        columns["labels"] = _labels(merged.labels.keys[:], merged.labels.values[:], count)
    if {count} != set(map(len, columns.values())):
        raise _HasGaps
    return {name: column[:] for name, column in columns.items()}


def _labels(keys: Sequence[str], values: Sequence[str], count: int) -> list[str]:
    """Return the packed labels of each transaction. Raises _HasGaps unless all have the same keys.

    protobuf writes the key and the value of each entry of a map, even empty ones. A transaction has no key twice.
    """
    distinct = dict.fromkeys(keys)
    if len(distinct) > LABELS_MAX or not len(keys) == len(values) == count * len(distinct):
        raise _HasGaps
    return pack_columns({key: list(compress(values, map(key.__eq__, keys))) for key in distinct})


def _value_per_leg(column: Sequence[Any], leg_count: int, absent: object) -> Sequence[Any]:
    """Return one value per leg, using `absent` if the column is empty. Raises _HasGaps if it is partly filled."""
    if len(column) not in (0, leg_count):
        raise _HasGaps
    return column[:] or [absent] * leg_count


def _interleave(
    kinds: Sequence[LegKind], columns: Mapping[LegKind, Sequence[Sequence[Any]]]
) -> Iterable[Sequence[Any]]:
    """Merge the (sources, targets, amounts) of each kind into three columns in the order of the legs."""
    if len(columns) == 1:
        return columns[kinds[0]]
    # Turn each kind's columns into rows, take the next row of its kind for each leg, and transpose back.
    unread = {kind: zip(*kind_columns, strict=True) for kind, kind_columns in columns.items()}
    return zip(*[next(unread[kind]) for kind in kinds], strict=True)


def _layout_of(body: bytes) -> _Layout:
    """Return the layout of an encoded request. The bytes that remain without the varying fields are the cache key."""
    request = _LayoutRequest.FromString(body)
    request.DiscardUnknownFields()
    encoded = request.SerializeToString()
    return _cached_layout(encoded) if len(encoded) <= _CACHED_LAYOUT_BYTES_MAX else _decode_layout(encoded)


def _decode_layout(encoded: bytes) -> _Layout:
    """Decode a layout transaction by transaction, since a new batch mostly combines layouts that are cached."""
    transactions = entry_pb2.SealedRequest.FromString(encoded).transactions[:]  # Each is left encoded.
    distinct = {
        body: _cached_legs(body) if len(body) <= _CACHED_LAYOUT_BYTES_MAX else _decode_legs(body)
        for body in dict.fromkeys(transactions)
    }
    legs_by_transaction = list(map(distinct.__getitem__, transactions))
    legs = list(chain.from_iterable(legs_by_transaction))
    kinds, values = tuple([leg.kind for leg in legs]), tuple([leg.values for leg in legs])
    return _Layout(
        tuple(map(len, legs_by_transaction)), kinds, values, {kind: kinds.count(kind) for kind in set(kinds)}
    )


def _decode_legs(encoded: bytes) -> Sequence[Leg]:
    return decode_transaction(pb.Transaction.FromString(encoded)).legs


_cached_layout: Final = lru_cache(maxsize=256)(_decode_layout)
_cached_legs: Final = lru_cache(maxsize=256)(_decode_legs)
