"""What is written and read by hand is what protobuf's classes write and read."""

from itertools import combinations, product
from random import Random

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from bankd.core.columns import to_columns
from bankd.core.ledger.commands import (
    Leg,
    SubmitTransfers,
    Transaction,
    TransactionDone,
    TransactionsDone,
    TransfersDone,
)
from bankd.core.ledger.leg_validation import fits_fast_path, validate_transaction
from bankd.core.ledger.queries import BalanceFound
from bankd.core.ledger.validation import validate_transfers
from bankd.pb.bank_pb2 import GetBalanceResponse
from bankd.pb.ledger_pb2 import SubmitTransfersResponse, TransferDetail
from bankd.types import BALANCE_MAX, LINEARIZABLE, Currency, LegKind, Reason, TransferStatus
from bankd.wire.client_codec import (
    decode_get_balance,
    decode_submit_transfers,
    encode_get_balance,
    encode_submit_transfers,
)
from bankd.wire.fast_path import (
    SHORT_BYTES_MAX,
    TRANSFER_TEXTS,
    decode_committed,
    decode_committed_transaction,
    decode_latest_balance,
    encode_checked_transaction,
    encode_fast_transaction,
    encode_fast_transfer,
    encode_latest_balance,
)
from bankd.wire.responses import encode_balance, encode_transfers
from bankd.wire.transactions import decode_transactions_done, encode_transactions_done, transactions_request

OK = bytes([TransferStatus.COMMITTED_OK])

ids = st.text(min_size=1).filter(lambda text: len(text.encode()) <= SHORT_BYTES_MAX)

ODD_TEXTS = [
    *("", "a", "@opening", "a@", "a\n", "\x7f", "\x85", "\xa0", "\u2028", "\ud800", "é", "eur", "EUR"),
    *("x" * size for size in (100, 111, 112, 116, 117, 121, 122, 123, 124, 127, 128, 129, 256, 257)),
    *("é" * size for size in (60, 62, 64, 65, 128, 129)),
]
ODD_AMOUNTS = [-1, 0, 127, 128, BALANCE_MAX, BALANCE_MAX + 1]


def with_two_odd_fields(*usual):
    """Yield the fields with each pair of odd values in each pair of places."""
    odd = [ODD_AMOUNTS if isinstance(field, int) else ODD_TEXTS for field in usual]
    for first, second in combinations(range(len(usual)), 2):
        for pair in product(odd[first], odd[second]):
            fields = list(usual)
            fields[first], fields[second] = pair
            yield fields


@pytest.mark.slow
def test_fast_transfer_is_valid_and_has_the_bytes_of_a_batch():
    accepted = 0
    for fields in with_two_odd_fields("t", "a", "b", 1, "memo", "reference", "original", "JPY"):
        if (body := encode_fast_transfer(*fields)) is not None:
            texts = {name: text for name, text in zip(TRANSFER_TEXTS, fields[4:], strict=True) if text}
            batch = SubmitTransfers(*[[field] for field in fields[:4]], to_columns([texts]))
            assert validate_transfers(batch) is None, fields
            assert body == encode_submit_transfers(*batch.columns), fields
            accepted += 1
    assert accepted > 1000


@pytest.mark.parametrize("values", [None, ["x"], ()])
def test_leg_with_values_of_another_type_is_left_to_the_general_code(values):
    assert encode_fast_transaction("t", [Leg(LegKind.TRANSFER, "a", "b", 1, values)], "", "") is None


@pytest.mark.slow
def test_fast_transaction_is_valid_and_has_the_bytes_that_protobuf_makes():
    accepted = 0
    for fields in with_two_odd_fields("t", "a", "b", 1, "memo", "reference", "JPY"):
        tx_id, source, target, amount, memo, reference, currency = fields
        values = {"currency": currency} if currency else {}
        legs = [Leg(LegKind.TRANSFER, "x", "y", 1), Leg(LegKind.TRANSFER, source, target, amount, values)]
        if (body := encode_fast_transaction(tx_id, legs, memo, reference)) is not None:
            notes = {name: text for name, text in (("memo", memo), ("reference", reference)) if text}
            transaction = Transaction(tx_id, legs, notes)
            assert validate_transaction(transaction) is None, fields
            assert body == transactions_request([transaction]).SerializeToString(), fields
            accepted += 1
    assert accepted > 1000


@given(st.integers(1, 2**63 - 1), st.integers(1, 2**64 - 1), st.sampled_from([{}, {"EUR": 2}, {"JPY": 0, "BTC": 8}]))
def test_answer_to_a_write_that_took_effect_is_read(index, time_ns, exponents):
    transfer, transaction = answers(index, time_ns, exponents)
    assert decode_committed(transfer) == decode_committed_transaction(transaction) == (index, time_ns, exponents)


def answers(index, time_ns, exponents):
    """Return a node's answers to a transfer and to a transaction."""
    currencies = tuple(Currency(*one) for one in exponents.items())
    return (
        encode_transfers(None, TransfersDone(index, time_ns, OK, {}, currencies), 0, 0),
        encode_transactions_done(TransactionsDone([TransactionDone(Reason.OK, index, time_ns)], currencies)),
    )


@given(st.integers(0, 30), st.integers(0, 30), st.binary(max_size=2))
def test_whatever_is_read_of_a_changed_answer_is_what_protobuf_reads(begin, end, middle):
    transfer, transaction = (body[:begin] + middle + body[end:] for body in answers(300, 7, {"JPY": 0}))
    if read := decode_committed(transfer):
        done = decode_submit_transfers(transfer, 1)
        assert (done.index, done.time_ns, exponents_of(done), done.outcomes, done.details) == (*read, OK, {})
    if read := decode_committed_transaction(transaction):
        done = decode_transactions_done(transaction, 1)
        assert (done.outcomes, exponents_of(done)) == ([TransactionDone(Reason.OK, *read[:2])], read[2])


def exponents_of(done):
    return {one.code: one.exponent for one in done.currencies}


@pytest.mark.parametrize(
    "outcomes",
    [
        [],
        [TransactionDone(Reason.OK, 1, 2)] * 2,
        [TransactionDone(Reason.OK, 1, 2, repeated=True)],
        [TransactionDone(Reason.OK, 1, 2, amounts=(5,))],
        [TransactionDone(Reason.INSUFFICIENT_FUNDS, 1, 2, leg=1)],
    ],
)
def test_any_other_answer_to_a_transaction_is_left_to_protobuf(outcomes):
    assert decode_committed_transaction(encode_transactions_done(TransactionsDone(outcomes, ()))) is None


@pytest.mark.parametrize(
    "response",
    [
        SubmitTransfersResponse(),
        SubmitTransfersResponse(index=1, time_ns=2),
        SubmitTransfersResponse(index=1, time_ns=2, outcomes=bytes([TransferStatus.COMMITTED_INSUFFICIENT_FUNDS])),
        SubmitTransfersResponse(index=1, time_ns=2, outcomes=OK * 2),
        SubmitTransfersResponse(index=1, time_ns=2, outcomes=OK, details=[TransferDetail(repeated=True)]),
        SubmitTransfersResponse(index=2**64 - 1, time_ns=2, outcomes=OK),
    ],
)
def test_any_other_answer_is_left_to_the_decoder_of_batches(response):
    assert decode_committed(response.SerializeToString()) is None


@given(
    st.binary(max_size=30) | st.binary(max_size=12).map(lambda middle: b"\x08" + middle + bytes(8) + b"\x1a\x01\x01")
)
@example(b"\x08\x05\x05\x11" + bytes(8) + b"\x1a\x01\x01")
@example(b"\x08\x85\x11" + bytes(8) + b"\x1a\x01\x01")
def test_whatever_is_read_is_what_the_decoder_of_batches_reads(body):
    if (read := decode_committed(body)) is not None:
        done = decode_submit_transfers(body, 1)
        assert (done.index, done.time_ns, exponents_of(done), done.outcomes, done.details) == (*read, OK, {})


@pytest.mark.slow
@given(ids)
@example("a" * SHORT_BYTES_MAX)
def test_question_for_a_balance_is_that_of_protobuf(account):
    assert encode_latest_balance(account) == encode_get_balance(account, LINEARIZABLE)


@given(st.integers(0, BALANCE_MAX), st.integers(1, 2**63 - 1))
def test_latest_balance_is_read(balance, index):
    assert decode_latest_balance(encode_balance(BalanceFound(balance), index)) == (balance, index)


@pytest.mark.parametrize(
    "response",
    [
        GetBalanceResponse(),
        GetBalanceResponse(index=1),
        GetBalanceResponse(balance=1),
        GetBalanceResponse(balance=-1, index=1),
        GetBalanceResponse(balance=1, index=1, age_ms=1),
        GetBalanceResponse(balance=2, index=1, available=1),
        GetBalanceResponse(balance=1, index=1, incoming=1, available=1),
        GetBalanceResponse(balance=1, index=1, held=1, floor=-1, available=1),
    ],
)
def test_any_other_balance_is_left_to_protobuf(response):
    assert decode_latest_balance(response.SerializeToString()) is None


@given(st.binary(max_size=30) | st.lists(st.sampled_from(b"\x08\x10\x05\x85\x00"), max_size=20).map(bytes))
def test_whatever_is_read_as_a_balance_is_what_protobuf_reads(body):
    if (read := decode_latest_balance(body)) is not None:
        assert decode_get_balance(body)[:3] == (*read, 0)


def fitting_or_not(random):
    """Return the fields of a transaction that fits the fast path, or has one fault, or one thing that does not fit."""

    def seldom(usual, *others):
        return random.choice(others) if random.random() < 0.04 else usual

    def name(usual):
        return seldom(
            usual * random.choice([1, 1, 36, 123]), "", "@opening", "a\n", "\x7f", "é", "x" * 124, "x" * 129, "a"
        )

    def leg():
        kind = seldom(random.choice([LegKind.TRANSFER, LegKind.HOLD, LegKind.CAPTURE]), *LegKind)
        values = {"hold": name("h"), **random.choice([{}, {"rest": True}])} if kind is LegKind.CAPTURE else {}
        values |= random.choice([{}, {"currency": seldom("EUR", "", "eur")}])
        values |= seldom({}, {"up_to": True}, {"memo": "m"}, {"rest": False}, {"rest": True}, {"hold": "h"})
        amount = seldom(0 if "rest" in values else random.choice([1, 128, BALANCE_MAX]), 0, 1, -1, BALANCE_MAX + 1)
        return Leg(kind, name("a"), name("b"), amount, seldom(values, {}))

    notes = random.choice([{}, {"reference": name("r"), "memo": "é" * 70}, {"value_date": seldom("2026-11-30", "x")}])
    notes |= seldom({}, {"labels": "k"}, {"currency": "EUR"})
    return name("t"), [leg() for _ in range(seldom(random.randint(1, 3), 0, 17))], notes


@pytest.mark.slow
def test_checked_transaction_is_valid_and_has_the_bytes_that_protobuf_makes():
    random = Random(1)
    fitting = [Transaction(*one) for one in [fitting_or_not(random) for _ in range(3000)] if fits_fast_path(*one)]
    assert 1000 < len(fitting) < 2500
    for one in fitting:
        assert validate_transaction(one) is None, one
        assert (
            encode_checked_transaction(one.tx_id, one.legs, one.values)
            == transactions_request([one]).SerializeToString()
        )
