"""A refusal over the wire, and the exception that a caller sees."""

import pytest
from hypothesis import given

from bankd import errors
from bankd.errors import BankError, Code, Refusal
from bankd.pb import wire_pb2 as pb
from bankd.wire.refusal_codec import decode_refusal, encode_refusal, to_error
from tests.wire.strategies import refusals


@pytest.mark.slow
@given(refusals)
def test_refusal_comes_back_as_it_was(refusal):
    assert decode_refusal(encode_refusal(refusal)) == refusal


@pytest.mark.parametrize("number", [0, 17, 99, 2**32 - 1])
def test_unknown_code_reads_as_unknown_and_keeps_its_number(number):
    body = pb.Error(code=number, reason="NEWER", message="words", metadata={"account": "a"}).SerializeToString()
    refusal = decode_refusal(body)
    assert (refusal.code, refusal.reason, refusal.message) == (Code.UNKNOWN, "NEWER", "words")
    assert refusal.metadata == {"account": "a", "code": str(number)}


@pytest.mark.parametrize(
    ("code", "reason", "expected"),
    [
        (Code.INVALID_ARGUMENT, "AMOUNT_NOT_POSITIVE", errors.InvalidArgument),
        (Code.NOT_FOUND, "ACCOUNT_NOT_FOUND", errors.AccountNotFound),
        (Code.NOT_FOUND, "TRANSFER_NOT_FOUND", errors.TransferNotFound),
        (Code.NOT_FOUND, "OF_A_LATER_RELEASE", errors.NotFound),
        (Code.ALREADY_EXISTS, "ID_CONFLICT", errors.IdConflict),
        (Code.ALREADY_EXISTS, "ACCOUNT_EXISTS", errors.AccountExists),
        (Code.UNAVAILABLE, "NOT_LEADER", errors.Unavailable),
        (Code.RESOURCE_EXHAUSTED, "OVERLOADED", errors.Overloaded),
        (Code.DEADLINE_EXCEEDED, "TOOK_TOO_LONG", errors.DeadlineExceeded),
        (Code.DEADLINE_EXCEEDED, "OUTCOME_UNKNOWN", errors.OutcomeUnknown),
        (Code.UNKNOWN, "OUTCOME_UNKNOWN", errors.OutcomeUnknown),
        (Code.UNAVAILABLE, "OUTCOME_UNKNOWN", errors.OutcomeUnknown),  # never read as "certainly not done"
        (Code.UNAUTHENTICATED, "TOKEN_MISSING", errors.NotAllowed),
        (Code.PERMISSION_DENIED, "ROLE", errors.NotAllowed),
        (Code.FAILED_PRECONDITION, "INSUFFICIENT_FUNDS", errors.InsufficientFunds),
        (Code.FAILED_PRECONDITION, "INVALID_ACCOUNT", errors.InvalidAccount),
        (Code.FAILED_PRECONDITION, "LIMIT_EXCEEDED", errors.LimitExceeded),
        (Code.FAILED_PRECONDITION, "LEADERSHIP_NOT_MOVED", BankError),
        (Code.UNIMPLEMENTED, "METHOD_UNKNOWN", BankError),
        (Code.INTERNAL, "", BankError),
    ],
)
def test_refusal_is_raised_as(code, reason, expected):
    refusal = Refusal(code, reason, "words for people", metadata={"client_tx_id": "t1"})
    error = to_error(refusal)
    assert type(error) is expected
    assert (error.refusal, str(error)) == (refusal, "words for people")
