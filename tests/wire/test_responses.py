"""Answers from a node's hand to a client's: round trips, the fixed words of bank.v1, and made-up bytes."""

from functools import partial

import attrs
import pytest
from hypothesis import given
from hypothesis import strategies as st

from bankd.client.core import calls
from bankd.core.ledger.commands import (
    AccountCreated,
    CreateAccount,
    Malformed,
    RequestConflict,
    RowDetail,
    SubmitTransfers,
    TransferRecord,
    TransfersDone,
)
from bankd.core.ledger.queries import (
    AccountFound,
    AccountsPage,
    BalanceFound,
    GetAccount,
    GetBalance,
    GetTransfer,
    NotFound,
    SumBalances,
    SumsFound,
    TransferFound,
)
from bankd.errors import Code, ProtocolError, Refusal
from bankd.pb import bank_pb2, ledger_pb2
from bankd.status import DigestReport, LeadershipMoved, SnapshotPart, SnapshotTaken
from bankd.types import LINEARIZABLE, ROW_ID_CONFLICT, ROW_MALFORMED, TransferStatus
from bankd.wire import client_codec
from bankd.wire.methods import Method
from bankd.wire.operator_calls import (
    PART_BYTES_MAX,
    GetDigest,
    GetNodeStatus,
    ReadSnapshot,
    TransferLeadership,
    TriggerSnapshot,
    decode_node_status,
    decode_snapshot_part,
    decode_snapshot_taken,
)
from bankd.wire.reads import Read
from bankd.wire.requests import Write
from bankd.wire.responses import encode_response
from tests.wire.strategies import (
    account_records,
    accounts_created,
    digest_reports,
    leadership_moves,
    money,
    node_statuses,
    snapshots_taken,
    transfer_records,
    transfers_done,
    u64,
)

A, B, T = "a", "b", "t1"
NOW = 1_790_000_000_000_000_000

ONE_ROW = SubmitTransfers([T], [A], [B], [30])
TRANSFER = Write(Method.TRANSFER, ONE_ROW, b"")
SUBMIT = Write(Method.SUBMIT_TRANSFERS, ONE_ROW, b"")
CREATE = Write(Method.CREATE_ACCOUNT, CreateAccount(A, 500, "r1"), b"")
STATUS_OF_T = Read(GetTransfer(T), LINEARIZABLE)


def answered(method, request, result, index=0, age_ms=0):
    body = encode_response(method, request, result, index=index, age_ms=age_ms)
    assert isinstance(body, bytes), f"{body} instead of an answer"
    return body


def refused(method, request, result, index=0):
    refusal = encode_response(method, request, result, index=index)
    assert isinstance(refusal, Refusal), f"{refusal!r} instead of a refusal"
    return refusal


# Round trips


@pytest.mark.slow
@pytest.mark.parametrize(
    ("results", "method", "request_", "decode"),
    [
        (accounts_created, Method.CREATE_ACCOUNT, CREATE, client_codec.decode_create_account),
        (transfers_done(), Method.SUBMIT_TRANSFERS, SUBMIT, client_codec.decode_submit_transfers),
        (node_statuses, Method.GET_NODE_STATUS, GetNodeStatus(), decode_node_status),
        (
            digest_reports,
            Method.GET_DIGEST,
            GetDigest(0),
            lambda body: client_codec.decode_answer(DigestReport, body)[0],
        ),
        (
            leadership_moves,
            Method.TRANSFER_LEADERSHIP,
            TransferLeadership(None),
            lambda body: client_codec.decode_answer(LeadershipMoved, body)[0],
        ),
        (snapshots_taken, Method.TRIGGER_SNAPSHOT, TriggerSnapshot(0), decode_snapshot_taken),
    ],
    ids=["account", "transfers", "status", "digest", "leader", "snapshot"],
)
@given(data=st.data())
def test_answer_comes_back_as_it_was(results, method, request_, decode, data):
    result = data.draw(results)
    expected = {
        Method.SUBMIT_TRANSFERS: lambda: [len(result.outcomes)],
        Method.TRIGGER_SNAPSHOT: lambda: [result.index],
    }
    assert decode(answered(method, request_, result), *expected.get(method, list)()) == result


@pytest.mark.slow
@pytest.mark.parametrize(
    ("answers", "method", "decode"),
    [
        (st.builds(BalanceFound, money), Method.GET_BALANCE, client_codec.decode_get_balance),
        (
            st.builds(AccountFound, account_records),
            Method.GET_ACCOUNT,
            partial(client_codec.decode_answer, AccountFound),
        ),
        (
            st.builds(AccountsPage, st.lists(account_records, max_size=4).map(tuple), st.booleans()),
            Method.LIST_ACCOUNTS,
            partial(client_codec.decode_answer, AccountsPage),
        ),
        (
            st.builds(TransferFound, transfer_records.map(lambda record: attrs.evolve(record, tx_id=T))),
            Method.GET_TRANSFER_STATUS,
            lambda body: client_codec.decode_get_transfer_status(body, T),
        ),
    ],
    ids=["balance", "account", "accounts", "transfer"],
)
@given(data=st.data(), index=u64.filter(bool), age_ms=u64)
def test_answer_to_a_read_comes_back_with_its_index_and_age(answers, method, decode, data, index, age_ms):
    answer = data.draw(answers)
    found = {BalanceFound: "balance", TransferFound: "record"}.get(type(answer))
    body = answered(method, STATUS_OF_T, answer, index, age_ms)
    if isinstance(answer, AccountsPage):
        answer = attrs.evolve(answer, index=index)
    assert decode(body)[:3] == (getattr(answer, found) if found else answer, index, age_ms)


def test_snapshot_that_does_not_cover_the_requested_index_is_a_protocol_error():
    body = answered(Method.TRIGGER_SNAPSHOT, TriggerSnapshot(8), SnapshotTaken(7, 1, 9, b"a", 0))
    with pytest.raises(ProtocolError, match="but it must cover index"):
        decode_snapshot_taken(body, 8)


NEWEST = ReadSnapshot(0, 0, 0)


def part(offset=0, data=b"data", size_bytes=100):
    return SnapshotPart(7, 3, size_bytes, b"id", offset, data)


@pytest.mark.parametrize("place", [(7, 3), (0, 0)])
@pytest.mark.parametrize("sent", [part(), part(96), part(100, b""), part(0, b"x" * PART_BYTES_MAX, PART_BYTES_MAX)])
def test_part_of_a_snapshot_comes_back_as_it_was(place, sent):
    body = answered(Method.READ_SNAPSHOT, NEWEST, sent)
    assert decode_snapshot_part(body, *place, sent.offset) == sent


# The fixed words and shapes of bank.v1


@pytest.mark.parametrize(
    ("created", "success", "message"),
    [
        (AccountCreated(True, 4), True, "Account created"),
        (AccountCreated(True, 4, repeated=True), True, "Account created"),
        (AccountCreated(False, 4), False, "Account already exists"),
        (AccountCreated(False, 4, limit_exceeded=True), False, "Limit exceeded"),
    ],
)
def test_account_opening_is_answered_in_the_fixed_words(created, success, message):
    response = bank_pb2.CreateAccountResponse.FromString(answered(Method.CREATE_ACCOUNT, CREATE, created))
    assert (response.success, response.message, response.index) == (success, message, 4)


@pytest.mark.parametrize(
    ("status", "message"),
    [
        (TransferStatus.COMMITTED_OK, "Transfer committed"),
        (TransferStatus.COMMITTED_INSUFFICIENT_FUNDS, "Insufficient funds"),
        (TransferStatus.COMMITTED_INVALID_ACCOUNT, "Invalid account"),
        (TransferStatus.COMMITTED_LIMIT_EXCEEDED, "Limit exceeded"),
    ],
)
def test_transfer_and_its_status_are_answered_in_the_fixed_words(status, message):
    done = TransfersDone(9, NOW, bytes((status,)), {})
    transfer = bank_pb2.TransferResponse.FromString(answered(Method.TRANSFER, TRANSFER, done))
    record = TransferFound(TransferRecord(T, A, B, 30, status, 9, NOW))
    asked = bank_pb2.GetTransferStatusResponse.FromString(answered(Method.GET_TRANSFER_STATUS, STATUS_OF_T, record))
    for response in (transfer, asked):
        assert (int(response.status), response.message, response.index, response.time_ns) == (status, message, 9, NOW)
        assert not response.HasField("available")


def test_refusal_for_funds_names_what_was_there_even_if_nothing():
    outcomes = bytes((TransferStatus.COMMITTED_INSUFFICIENT_FUNDS,))
    done = TransfersDone(9, NOW, outcomes, {0: RowDetail(9, NOW, available=0)})
    response = bank_pb2.TransferResponse.FromString(answered(Method.TRANSFER, TRANSFER, done))
    assert (response.HasField("available"), response.available) == (True, 0)


def test_retried_transfer_is_answered_with_the_first_index_and_time():
    first = RowDetail(3, 77)
    done = TransfersDone(9, NOW, bytes((TransferStatus.COMMITTED_OK,)), {0: first})
    response = bank_pb2.TransferResponse.FromString(answered(Method.TRANSFER, TRANSFER, done))
    assert (response.index, response.time_ns) == (3, 77)


# Refusals


def test_unknown_account_is_named():
    for asked in (GetBalance(A), GetAccount(A)):
        refusal = refused(Method.GET_BALANCE, Read(asked, LINEARIZABLE), NotFound(), index=12)
        assert (refusal.code, refusal.reason) == (Code.NOT_FOUND, "ACCOUNT_NOT_FOUND")
        assert refusal.message == "account 'a' does not exist as of index 12"
        assert refusal.metadata == {"account": "a"}


def test_unknown_transfer_is_named():
    refusal = refused(Method.GET_TRANSFER_STATUS, STATUS_OF_T, NotFound(), index=12)
    assert (refusal.code, refusal.reason) == (Code.NOT_FOUND, "TRANSFER_NOT_FOUND")
    assert refusal.message == "transfer 't1' is not committed as of index 12"
    assert refusal.metadata == {"client_tx_id": "t1"}


def test_transfer_under_a_taken_id_names_the_fields_that_differ():
    """K3."""
    detail = RowDetail(3, NOW, differs=("to", "amount"))
    done = TransfersDone(9, NOW, bytes((ROW_ID_CONFLICT,)), {0: detail})
    refusal = refused(Method.TRANSFER, TRANSFER, done)
    assert (refusal.code, refusal.reason, refusal.retryable) == (Code.ALREADY_EXISTS, "ID_CONFLICT", False)
    assert refusal.metadata == {"client_tx_id": "t1", "differs": "to,amount"}
    assert "(to, amount)" in refusal.message


def test_account_opening_under_a_taken_request_id_names_the_fields_that_differ():
    """K8."""
    refusal = refused(Method.CREATE_ACCOUNT, CREATE, RequestConflict(("initial_balance",)))
    assert (refusal.code, refusal.reason) == (Code.ALREADY_EXISTS, "ID_CONFLICT")
    assert refusal.metadata == {"client_tx_id": "r1", "account": "a", "differs": "initial_balance"}


@pytest.mark.parametrize(
    ("method", "request_", "result"),
    [
        (Method.TRANSFER, TRANSFER, TransfersDone(9, NOW, bytes((ROW_MALFORMED,)), {})),
        (Method.TRANSFER, TRANSFER, Malformed()),
        (Method.SUBMIT_TRANSFERS, SUBMIT, Malformed()),
        (Method.CREATE_ACCOUNT, CREATE, Malformed()),
    ],
)
def test_command_that_could_not_be_applied_is_refused(method, request_, result):
    refusal = refused(method, request_, result)
    assert (refusal.code, refusal.reason) == (Code.INVALID_ARGUMENT, "COMMAND_MALFORMED")


# What a client must not believe


def test_answer_for_another_number_of_transfers_is_a_protocol_error():
    done = TransfersDone(9, NOW, bytes((TransferStatus.COMMITTED_OK,)), {})
    body = answered(Method.SUBMIT_TRANSFERS, SUBMIT, done)
    for rows in (0, 2):
        with pytest.raises(ProtocolError, match=f"1 outcomes for {rows} transfers"):
            client_codec.decode_submit_transfers(body, rows)


@pytest.mark.parametrize("outcome", [0, 6, 253])
def test_outcome_unknown_here_is_a_protocol_error_and_never_taken_for_success(outcome):
    body = ledger_pb2.SubmitTransfersResponse(outcomes=bytes((1, outcome))).SerializeToString()
    with pytest.raises(ProtocolError, match=f"outcome is {outcome}"):
        client_codec.decode_submit_transfers(body, 2)


def test_detail_of_a_row_that_was_not_sent_is_a_protocol_error():
    details = [ledger_pb2.TransferDetail(row=1)]
    body = ledger_pb2.SubmitTransfersResponse(outcomes=b"\x01", details=details).SerializeToString()
    with pytest.raises(ProtocolError, match="row 1"):
        client_codec.decode_submit_transfers(body, 1)


@pytest.mark.parametrize("status", [0, 6])
def test_transfer_status_unknown_here_is_a_protocol_error(status):
    body = bank_pb2.GetTransferStatusResponse(status=status).SerializeToString()
    with pytest.raises(ProtocolError):
        client_codec.decode_get_transfer_status(body, "t")


@pytest.mark.parametrize(
    ("index", "term", "offset", "sent"),
    [
        (8, 3, 0, part()),  # another snapshot
        (7, 4, 0, part()),
        (7, 3, 5, part()),  # another place
        (7, 3, 0, part(0, b"")),  # nothing, and never anything more
        (7, 3, 97, part(97)),  # beyond the end
        (7, 3, 101, part(101, b"")),
        (7, 3, 0, part(0, b"x" * PART_BYTES_MAX, 5)),
    ],
)
def test_part_that_was_not_asked_for_or_leads_nowhere_is_a_protocol_error(index, term, offset, sent):
    body = answered(Method.READ_SNAPSHOT, NEWEST, sent)
    with pytest.raises(ProtocolError, match="a part of"):
        decode_snapshot_part(body, index, term, offset)


def test_missing_balance_or_account_is_a_protocol_error():
    with pytest.raises(ProtocolError):
        client_codec.decode_get_balance(bank_pb2.GetBalanceResponse(index=3).SerializeToString())
    with pytest.raises(ProtocolError):
        calls.get_account("a", LINEARIZABLE).decode(ledger_pb2.GetAccountResponse(index=3).SerializeToString())


def test_a_sum_that_began_before_its_log_index_was_applied_is_refused():
    request = Read(SumBalances(at_index=7), LINEARIZABLE)
    assert refused(Method.SUM_BALANCES, request, SumsFound((), 6), index=8).reason == "NOT_APPLIED"
    assert answered(Method.SUM_BALANCES, request, SumsFound((), 7), index=8)
