"""The fast path of the client's codec: encode a transfer, a short transaction or a balance by hand, and decode success.

The classes of protobuf make and read the same bytes. But a program that makes one call at a time finds the CPU caches
cold after each wait, so its time depends on how much code it runs. This module saves about a tenth of such a client's
CPU time. The decoders return None for any other answer, and leave it to protobuf.

The `encode_fast_` functions also test their arguments. They accept only what is certainly valid, and return None for
anything else. So their tests may be stricter than those of `core.ledger.validation`, but never more lenient.

On the wire, a number is a tag and a varint. A string or a nested message is a tag, a length and the content. Most
constants below are such tags, named after their fields. The others are templates for `%`, in which `%c` takes a length
of one byte and `%b` takes the content. A nested field adds its tag and its length to the size of the outer message,
which is the `+ 2` in several places.
"""

from collections.abc import Mapping, Sequence
from functools import lru_cache
from itertools import islice
from operator import add
from typing import Any, Final

from google.protobuf.message import DecodeError

from bankd.core.columns import BY_NAME, NO_VALUES, NOTES, Values
from bankd.core.labels import KEY_END, PAIR_END
from bankd.core.ledger.commands import Leg, TransactionColumns
from bankd.core.ledger.validation import SYSTEM_PREFIX, validate_written, values_well_formed
from bankd.pb import ledger_pb2
from bankd.pb.bank_pb2 import COMMITTED_OK, AccountId, GetBalanceRequest, GetBalanceResponse, ReadOptions
from bankd.pb.ledger_pb2 import (
    SubmitTransactionsResponse,
    SubmitTransfersRequest,
    SubmitTransfersResponse,
    TransactionOutcome,
)
from bankd.types import (
    BALANCE_MAX,
    ID_BYTES_MAX,
    LABELS_BYTES_MAX,
    MEMO_BYTES_MAX,
    REFERENCE_BYTES_MAX,
    LegKind,
    TransferStatus,
)
from bankd.wire.protobuf import bytes_field, bytes_tag, fixed64_tag, varint, varint_tag
from bankd.wire.transactions import WriteResponse, encode_leg

Committed = tuple[int, int, Mapping[str, int]]  # an entry's index and time, and the exponents of the named currencies

# The longest id for the templates. Its length, and that of a message around it, then take one byte each.
SHORT_BYTES_MAX: Final = 123
TRANSFER_TEXTS: Final = ("memo", "reference", "reverses", "currency")  # the columns that `encode_fast_transfer` knows
_LEGS_MAX: Final = 16
# `_LENGTHS[n]` is the length n, encoded in advance. The longest field is one label, with two tags and two lengths.
_LENGTHS: Final = [varint(size) for size in range(LABELS_BYTES_MAX + 7)]
_CURRENCIES_BYTES_MAX: Final = 128  # a longer tail of a response is not cached, because it may have megabytes
_VARINT_BYTES_MAX: Final = 9  # 63 bits: a longer one is a negative number, or too large for an index

# A template for `%` with a tag, a length (%c) and the content (%b) for each field. A packed column with one number is
# encoded like a string.
_TRANSFER_TEMPLATE: Final = b"%c%b".join(
    [
        bytes_tag(SubmitTransfersRequest.CLIENT_TX_IDS_FIELD_NUMBER),
        bytes_tag(SubmitTransfersRequest.SOURCES_FIELD_NUMBER),
        bytes_tag(SubmitTransfersRequest.TARGETS_FIELD_NUMBER),
        bytes_tag(SubmitTransfersRequest.AMOUNTS_FIELD_NUMBER),
        b"",
    ]
)
_MEMOS, _REFERENCES, _REVERSES, _CURRENCIES = [bytes_tag(BY_NAME[name].number) for name in TRANSFER_TEXTS]
_INDEX: Final = varint_tag(SubmitTransfersResponse.INDEX_FIELD_NUMBER)
_TIME: Final = fixed64_tag(SubmitTransfersResponse.TIME_NS_FIELD_NUMBER)
_COMMITTED: Final = bytes_field(
    bytes_tag(SubmitTransfersResponse.OUTCOMES_FIELD_NUMBER), bytes([TransferStatus.COMMITTED_OK])
)

# This and the later templates with `%%` are filled in twice. The tags go in here, which leaves `%%c` and `%%b` as the
# `%c` and `%b` for each request.
_BALANCE_TEMPLATE: Final = b"%b%%c%b%%c%%b%b" % (
    bytes_tag(GetBalanceRequest.ACCOUNT_FIELD_NUMBER),
    bytes_tag(AccountId.ID_FIELD_NUMBER),
    bytes_field(bytes_tag(GetBalanceRequest.READ_FIELD_NUMBER), ReadOptions().SerializeToString()),  # linearizable
)
_BALANCE: Final = varint_tag(GetBalanceResponse.BALANCE_FIELD_NUMBER)
_READ_INDEX: Final = varint_tag(GetBalanceResponse.INDEX_FIELD_NUMBER)
_AVAILABLE: Final = varint_tag(GetBalanceResponse.AVAILABLE_FIELD_NUMBER)

_TRANSACTIONS: Final = bytes_tag(ledger_pb2.SubmitTransactionsRequest.TRANSACTIONS_FIELD_NUMBER)
_TX_ID: Final = bytes_tag(ledger_pb2.Transaction.TX_ID_FIELD_NUMBER)
# Transfer and hold legs use the same numbers for the fields that they share with a capture.
_LEG_MESSAGE: Final = ledger_pb2.CaptureLeg
_SOURCE, _TARGET = bytes_tag(_LEG_MESSAGE.SOURCE_FIELD_NUMBER), bytes_tag(_LEG_MESSAGE.TARGET_FIELD_NUMBER)
_ACCOUNTS_TEMPLATE: Final = b"%b%%c%%b%b%%c%%b" % (_SOURCE, _TARGET)
_AMOUNT: Final = varint_tag(_LEG_MESSAGE.AMOUNT_FIELD_NUMBER)
_CURRENCY: Final = bytes_tag(_LEG_MESSAGE.CURRENCY_FIELD_NUMBER)
_HOLD: Final = bytes_tag(_LEG_MESSAGE.HOLD_FIELD_NUMBER)
_REST: Final = _LEG_MESSAGE(rest=True).SerializeToString()  # the flag that captures all that is left of a hold
_LEGS: Final = bytes_tag(ledger_pb2.Transaction.LEGS_FIELD_NUMBER)
_USUAL_VALUES: Final = frozenset({"currency", "hold", "rest"})
_NOTE_TAGS: Final = {name: bytes_tag(ledger_pb2.Transaction.DESCRIPTOR.fields_by_name[name].number) for name in NOTES}
_KEY, _VALUE = bytes_tag(1), bytes_tag(2)  # in an entry of any map
_KEY_END, _PAIR_END = KEY_END.encode(), PAIR_END.encode()
_OUTCOME: Final = bytes_tag(SubmitTransactionsResponse.OUTCOMES_FIELD_NUMBER)
_OK_OUTCOME: Final = TransactionOutcome(status=COMMITTED_OK).SerializeToString()
_OK_AT_INDEX: Final = _OK_OUTCOME + varint_tag(TransactionOutcome.INDEX_FIELD_NUMBER)
_OUTCOME_TIME: Final = fixed64_tag(TransactionOutcome.TIME_NS_FIELD_NUMBER)
_KIND_TAGS: Final = {
    kind: bytes_tag(ledger_pb2.Leg.DESCRIPTOR.fields_by_name[kind].number)
    for kind in (LegKind.TRANSFER, LegKind.HOLD, LegKind.CAPTURE)
}
_TRANSFER_KIND: Final = LegKind.TRANSFER  # A global is faster than a member of an enum.
# This template takes the length of the leg, the length of the transfer in it, the length and the id of each account,
# and last the amount together with any fields after it.
_TRANSFER_LEG: Final = _LEGS + b"%c" + _KIND_TAGS[_TRANSFER_KIND] + b"%c" + _ACCOUNTS_TEMPLATE + _AMOUNT + b"%b"
_TRANSFER_LEG_BYTES: Final = len(_SOURCE + _TARGET + _AMOUNT) + 2  # the tags and the lengths within the transfer


def encode_fast_transfer(
    tx_id: str, source: str, target: str, amount: int, memo: str, reference: str, reverses: str, currency: str
) -> bytes | None:
    """Return the request for one transfer, or None unless it is certainly valid."""
    if not (
        tx_id
        and source
        and target
        and source != target
        and source[0] != SYSTEM_PREFIX
        and target[0] != SYSTEM_PREFIX
        and 0 < amount <= BALANCE_MAX
        and f"{tx_id}{source}{target}{memo}{reference}{reverses}".isprintable()  # no control character or surrogate
    ):
        return None
    raw_id, payer, payee, raw_amount = tx_id.encode(), source.encode(), target.encode(), varint(amount)
    raw_memo, raw_reference, raw_reverses = memo.encode(), reference.encode(), reverses.encode()
    if (
        len(raw_id + payer + payee) > SHORT_BYTES_MAX
        or len(raw_memo) > MEMO_BYTES_MAX
        or len(raw_reference) > REFERENCE_BYTES_MAX
        or len(raw_reverses) > ID_BYTES_MAX
    ):
        return None
    body = _TRANSFER_TEMPLATE % (len(raw_id), raw_id, len(payer), payer, len(payee), payee, len(raw_amount), raw_amount)
    if raw_memo:
        body += _MEMOS + _LENGTHS[len(raw_memo)] + raw_memo
    if raw_reference:
        body += _REFERENCES + _LENGTHS[len(raw_reference)] + raw_reference
    if raw_reverses:
        body += bytes_field(_REVERSES, raw_reverses)
    if not currency:
        return body
    field = _currency_field(_CURRENCIES, currency)
    return None if field is None else body + field


def encode_fast_transaction(
    tx_id: str, legs: Sequence[Leg], memo: str, reference: str, value_date: str = "", labels: str = ""
) -> bytes | None:
    """Return the request for a few transfers that name at most a currency, or None unless it is certainly valid."""
    if not (tx_id and 0 < len(legs) <= _LEGS_MAX and f"{tx_id}{memo}{reference}".isprintable()):
        return None
    raw_id, raw_memo, raw_reference = tx_id.encode(), memo.encode(), reference.encode()
    if len(raw_id) > SHORT_BYTES_MAX or len(raw_memo) > MEMO_BYTES_MAX or len(raw_reference) > REFERENCE_BYTES_MAX:
        return None
    fields = b""
    for leg in legs:
        if (field := _transfer_leg(leg)) is None:
            return None
        fields += field
    if raw_memo:
        fields += _NOTE_TAGS["memo"] + _LENGTHS[len(raw_memo)] + raw_memo
    if raw_reference:
        fields += _NOTE_TAGS["reference"] + _LENGTHS[len(raw_reference)] + raw_reference
    for name, text in (("value_date", value_date), ("labels", labels)):
        if text:
            if validate_written(name, text) is not None:
                return None
            fields += _note_field(name, text)
    return _transaction_field(tx_id, fields)


def _transfer_leg(leg: Leg) -> bytes | None:
    """Encode a leg for `encode_fast_transaction`. A program may pass any object, and a leg with fields of any type."""
    if type(leg) is not Leg or leg.kind is not _TRANSFER_KIND:
        return None
    source, target, amount, values = leg.source, leg.target, leg.amount, leg.values
    if not (
        type(source) is type(target) is str
        and type(amount) is int
        and source
        and target
        and source != target
        and source[0] != SYSTEM_PREFIX
        and target[0] != SYSTEM_PREFIX
        and 0 < amount <= BALANCE_MAX
        and (source + target).isprintable()
    ):
        return None
    payer, payee, tail = source.encode(), target.encode(), varint(amount)
    if type(values) is not dict:
        return None
    if values:
        code = values.get("currency")
        if len(values) > 1 or type(code) is not str:
            return None
        field = _currency_field(_CURRENCY, code)
        if field is None:
            return None
        tail += field
    size = len(payer + payee + tail) + _TRANSFER_LEG_BYTES
    if size > SHORT_BYTES_MAX:
        return None
    return _TRANSFER_LEG % (size + 2, size, len(payer), payer, len(payee), payee, tail)


@lru_cache(maxsize=64)
def _currency_field(tag: bytes, code: str) -> bytes | None:
    """Return the field with the code of a currency, or None if the code is empty or invalid."""
    return bytes_field(tag, code.encode()) if code and values_well_formed(BY_NAME["currency"], (code,)) else None


def decode_committed(body: bytes) -> Committed | None:
    """Decode the answer to one transfer that has just taken effect.

    The expected fields are the log index (a varint), the time (8 bytes), the outcome COMMITTED_OK, and any currencies.
    """
    if not body.startswith(_INDEX):
        return None
    index, end = _read_varint(body, 1)
    time_start = end + 1
    time_end = time_start + 8
    if not end or body[end:time_start] != _TIME or not body.startswith(_COMMITTED, time_end):
        return None
    return _committed(SubmitTransfersResponse, index, body[time_start:time_end], body[time_end + len(_COMMITTED) :])


def decode_committed_transaction(body: bytes) -> Committed | None:
    """Decode the answer to one transaction that has just taken effect, with the amounts that it named.

    The expected fields are one outcome, with only the status OK, the log index and the time, and then any currencies.
    """
    if not (body.startswith(_OUTCOME) and body.startswith(_OK_AT_INDEX, 2)):
        return None
    index, end = _read_varint(body, 2 + len(_OK_AT_INDEX))
    time_start = end + 1
    outcome_end = 2 + body[1]  # The outcome follows its tag and its length, of one byte each.
    if not end or body[end:time_start] != _OUTCOME_TIME:
        return None
    if time_start + 8 != outcome_end or outcome_end > len(body):  # The time must be complete, and end the outcome.
        return None
    return _committed(SubmitTransactionsResponse, index, body[time_start:outcome_end], body[outcome_end:])


def _committed(response: WriteResponse, index: int, time: bytes, rest: bytes) -> Committed | None:
    if len(rest) > _CURRENCIES_BYTES_MAX:
        return None
    exponents = _exponents(response, rest) if rest else NO_VALUES
    return None if exponents is None else (index, int.from_bytes(time, "little"), exponents)


@lru_cache(maxsize=64)
def _exponents(response: WriteResponse, rest: bytes) -> Mapping[str, int] | None:
    """Return the exponents of the currencies at the end of an answer, or None if anything else is there."""
    try:
        currencies = response.FromString(rest).currencies
    except DecodeError:
        return None
    has_only_these = response(currencies=currencies).SerializeToString() == rest
    return {one.code: one.exponent for one in currencies} if has_only_these else None


def encode_checked_transaction(tx_id: str, legs: Sequence[Leg], notes: Values = NO_VALUES) -> bytes:
    """Return the request for one valid transaction."""
    fields = b""
    for leg in legs:
        fields += _leg_field(leg.kind, leg.source, leg.target, leg.amount, leg.values)
    for name in NOTES if notes else ():  # in the order of their field numbers, as protobuf writes them
        if name in notes:
            fields += _note_field(name, notes[name])
    return _transaction_field(tx_id, fields)


def encode_checked_columns(sent: TransactionColumns) -> bytes:
    """Return the request for valid transactions, which is `encode_checked_transaction` of each."""
    legs = map(_leg_field, sent.kinds, sent.sources, sent.targets, sent.amounts, sent.values, strict=True)
    fields = legs if sent.has_single_legs else (b"".join(islice(legs, count)) for count in sent.leg_counts)
    for name, column in sent.notes.items():
        encoded = {text: _note_field(name, text) if text else b"" for text in set(column)}
        fields = map(add, fields, map(encoded.__getitem__, column), strict=True)
    return b"".join(map(_transaction_field, sent.tx_ids, fields, strict=True))


def _transaction_field(tx_id: str, fields: bytes) -> bytes:
    raw_id = tx_id.encode()
    fields = b"".join((_TX_ID, _LENGTHS[len(raw_id)], raw_id, fields))
    return _TRANSACTIONS + varint(len(fields)) + fields


def _leg_field(kind: LegKind, source: Any, target: Any, amount: int, values: Values) -> bytes:
    """Encode a valid leg. protobuf does that unless the leg has one of the usual forms."""
    if kind not in _KIND_TAGS or (values and not _USUAL_VALUES.issuperset(values)):
        return encode_leg(Leg(kind, source, target, amount, values))
    payer, payee = source.encode(), target.encode()
    tail = _AMOUNT + varint(amount) if amount else b""
    if values:
        tail += bytes_field(_CURRENCY, values["currency"].encode()) if "currency" in values else b""
        tail += bytes_field(_HOLD, values["hold"].encode()) if "hold" in values else b""
        tail += _REST if "rest" in values else b""
    fields = b"".join((_SOURCE, _LENGTHS[len(payer)], payer, _TARGET, _LENGTHS[len(payee)], payee, tail))
    length = _LENGTHS[len(fields)]
    return b"".join((_LEGS, _LENGTHS[1 + len(length) + len(fields)], _KIND_TAGS[kind], length, fields))


def _note_field(name: str, text: str) -> bytes:
    """Encode the valid memo, reference, value date or labels of a transaction."""
    tag, raw = _NOTE_TAGS[name], text.encode()
    if name != "labels":
        return tag + _LENGTHS[len(raw)] + raw
    fields = b""
    for pair in raw.split(_PAIR_END):
        key, _, value = pair.partition(_KEY_END)
        entry = b"".join((_KEY, _LENGTHS[len(key)], key, _VALUE, _LENGTHS[len(value)], value))
        fields += tag + _LENGTHS[len(entry)] + entry
    return fields


def encode_latest_balance(account: str) -> bytes:
    """Return the request for a linearizable balance. The account has at most SHORT_BYTES_MAX bytes."""
    name = account.encode()
    return _BALANCE_TEMPLATE % (len(name) + 2, len(name), name)


def decode_latest_balance(body: bytes) -> tuple[int, int] | None:
    """Return (balance, log index) if the whole balance is available and the response has no other fields, or None."""
    if not body.startswith(_BALANCE):
        return None
    balance, end = _read_varint(body, 1)
    if not end or body[end : end + 1] != _READ_INDEX:
        return None
    all_available = _AVAILABLE + body[1:end]  # the field `available`, with the same varint as the balance
    index, end = _read_varint(body, end + 1)
    return (balance, index) if end and body[end:] == all_available else None


def _read_varint(body: bytes, start: int) -> tuple[int, int]:
    """Return a number and where it ends, or (0, 0) if it is cut off or has too many bytes."""
    number = 0
    for byte_number, byte in enumerate(body[start : start + _VARINT_BYTES_MAX]):
        number |= (byte & 0x7F) << 7 * byte_number
        if byte < 0x80:
            return number, start + byte_number + 1
    return 0, 0
