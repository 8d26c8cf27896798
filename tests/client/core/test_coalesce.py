"""Single transfers travel together, and their callers do not notice."""

import attrs
import pytest

from bankd.client import legs
from bankd.client.core.coalescer import BURST_CALLERS_MIN, GATHERED_IN_PROGRESS_MAX, GATHERED_ROWS_MAX
from bankd.client.core.transactions import GATHERED_LEGS_MAX, transaction_row
from bankd.client.retry import RetryPolicy
from bankd.core.replica.refusals import overloaded
from bankd.errors import (
    Code,
    IdConflict,
    InsufficientFunds,
    InvalidAccount,
    InvalidArgument,
    LimitExceeded,
    NotAllowed,
    OutcomeUnknown,
    Overloaded,
    ProtocolError,
    Refusal,
    Unavailable,
)
from bankd.pb import ledger_pb2
from bankd.server.auth.roles import PERMISSION_DENIED
from bankd.types import ROW_ID_CONFLICT, TransferStatus
from bankd.wire.frames import REQUEST_BYTES_MAX, SMALL_FRAME_BYTES_MAX, FrameKind
from tests.client.table import NO_LEADER, Table, tx_ids


def ready(table):
    """A link that has just answered one transfer."""
    table.transfer()
    connection = table.greet()
    table.answer(connection, table.sent(connection)[0])
    return connection


def test_single_transfer_goes_immediately():
    table = Table.of()
    connection = ready(table)
    row = table.transfer()
    assert table.core.has_output(connection)
    assert [tx_ids(frame) for frame in table.sent(connection)] == [[row.idempotency_key]]


def test_transfers_made_before_the_shell_writes_share_one_request():
    table = Table.of()
    connection = ready(table)
    rows = [table.transfer() for _ in range(5)]
    [frame] = table.sent(connection)
    assert tx_ids(frame) == [row.idempotency_key for row in rows]


def test_transfers_gather_while_enough_batches_are_out_and_then_leave_together():
    table = Table.of()
    connection = ready(table)
    out = []
    for _ in range(GATHERED_IN_PROGRESS_MAX):
        table.transfer()
        out += table.sent(connection)
    rows = [table.transfer() for _ in range(3)]
    assert not table.core.has_output(connection)
    assert table.sent(connection) == []
    table.answer(connection, out[0])
    assert [tx_ids(frame) for frame in table.sent(connection)] == [[row.idempotency_key for row in rows]]


def after_burst(table):
    """A link that has just answered a burst of callers."""
    connection = ready(table)
    for _ in range(BURST_CALLERS_MIN):
        table.transfer()
    table.answer(connection, table.sent(connection)[0])
    return connection


def test_half_of_a_burst_need_not_wait_for_the_rest_and_a_straggler_waits_for_more():
    table = Table.of()
    connection = after_burst(table)
    for _ in range(BURST_CALLERS_MIN // 2):
        assert not table.core.has_many_rows
        table.transfer()
        assert not table.core.has_single_caller
    assert table.core.has_many_rows
    [half] = table.sent(connection)
    straggler = table.transfer()
    assert table.sent(connection) == []
    table.answer(connection, half)
    assert [tx_ids(frame) for frame in table.sent(connection)] == [[straggler.idempotency_key]]


def test_caller_that_is_left_of_a_burst_never_waits_and_is_soon_alone_again():
    table = Table.of()
    connection = after_burst(table)
    for _ in range(2):
        table.transfer()
        table.answer(connection, table.sent(connection)[0])
    table.transfer()
    assert table.core.has_single_caller


def test_batch_is_bounded():
    table = Table.of(max_in_flight=10_000)
    connection = ready(table)
    for _ in range(GATHERED_ROWS_MAX + 1):
        table.transfer()
    assert [len(tx_ids(frame)) for frame in table.sent(connection)] == [GATHERED_ROWS_MAX, 1]


def test_each_row_gets_its_own_outcome():
    table = Table.of()
    connection = ready(table)
    rows = [table.transfer(amount=9) for _ in range(5)]
    [frame] = table.sent(connection)
    detail = ledger_pb2.TransferDetail
    response = ledger_pb2.SubmitTransfersResponse(
        index=8,
        time_ns=80,
        outcomes=bytes([1, 2, 3, 4, ROW_ID_CONFLICT]),
        details=[
            detail(row=0, index=3, time_ns=30),  # a retry: decided before
            detail(row=1, index=8, time_ns=80, available=4),
            detail(row=4, index=2, time_ns=20, differs=["to", "amount"]),
        ],
    )
    table.receive(connection, FrameKind.RESPONSE, frame.call_id, response.SerializeToString())
    results = [row.take() for row in rows]
    assert [(result.status, result.index) for result in results] == [
        (TransferStatus.COMMITTED_OK, 3),
        (TransferStatus.COMMITTED_INSUFFICIENT_FUNDS, 8),
        (TransferStatus.COMMITTED_INVALID_ACCOUNT, 8),
        (TransferStatus.COMMITTED_LIMIT_EXCEEDED, 8),
        (TransferStatus.UNKNOWN, 2),
    ]
    errors = [result.error for result in results]
    kinds = [type(error) for error in errors]
    assert kinds == [type(None), InsufficientFunds, InvalidAccount, LimitExceeded, IdConflict]
    assert isinstance(errors[1], InsufficientFunds)
    assert (errors[1].available, errors[1].needed) == (4, 9)
    assert isinstance(errors[4], IdConflict)
    assert errors[4].differs == ("to", "amount")


@pytest.mark.parametrize(
    ("source", "target", "amount", "reason"),
    [
        ("a", "b", 0, "AMOUNT_NOT_POSITIVE"),
        ("a", "a", 5, "SAME_ACCOUNT"),
        ("@opening", "b", 5, "SYSTEM_ACCOUNT"),
        ("a", "\ud800", 5, "ACCOUNT_ID_INVALID"),
        ("a", "b", 2**63, "AMOUNT_OUT_OF_RANGE"),
    ],
)
def test_faulty_row_is_refused_alone_and_never_sent(source, target, amount, reason):
    table = Table.of()
    connection = ready(table)
    good, bad, also_good = table.transfer(), table.transfer(source, target, amount), table.transfer()
    [frame] = table.sent(connection)
    assert tx_ids(frame) == [good.idempotency_key, also_good.idempotency_key]
    assert isinstance(bad.error, InvalidArgument)
    assert bad.error.reason == reason


def test_only_faulty_rows_send_nothing_and_leave_the_way_free():
    table = Table.of()
    connection = ready(table)
    for _ in range(GATHERED_IN_PROGRESS_MAX + 1):
        assert isinstance(_sent_error(table, connection), InvalidArgument)
    table.transfer()
    assert len(table.sent(connection)) == 1


def _sent_error(table, connection):
    bad = table.transfer(amount=-1)
    assert table.sent(connection) == []
    return bad.error


def test_caller_that_leaves_does_not_disturb_the_others():
    table = Table.of()
    connection = ready(table)
    leaves, stays = table.transfer(), table.transfer()
    [frame] = table.sent(connection)
    table.core.cancel(leaves, table.now)
    assert table.frames(connection) == []  # no CANCEL: the others wait for the batch
    table.answer(connection, frame)
    assert stays.take().status is TransferStatus.COMMITTED_OK
    assert leaves.result is None


def test_batch_without_waiting_callers_is_cancelled_and_makes_room():
    table = Table.of()
    connection = ready(table)
    for _ in range(GATHERED_IN_PROGRESS_MAX):
        row = table.transfer()
        table.sent(connection)
        table.core.cancel(row, table.now)
        assert [frame.kind for frame in table.frames(connection) if frame.kind is not FrameKind.PING] == [
            FrameKind.CANCEL
        ]
    table.transfer()
    assert len(table.sent(connection)) == 1


def test_row_that_leaves_before_its_batch_does_is_not_sent():
    table = Table.of()
    connection = ready(table)
    leaves, stays = table.transfer(), table.transfer()
    table.core.cancel(leaves, table.now)
    assert [tx_ids(frame) for frame in table.sent(connection)] == [[stays.idempotency_key]]


def test_rows_of_one_batch_have_deadlines_of_their_own():
    table = Table.of()
    connection = ready(table)
    hasty, patient = table.transfer(timeout_s=0.2), table.transfer(timeout_s=1.0)
    [frame] = table.sent(connection)
    assert frame.deadline_ms == 1000
    table.advance(0.2)
    assert isinstance(hasty.error, OutcomeUnknown)
    assert hasty.error.tx_id == hasty.idempotency_key
    table.answer(connection, frame)
    assert patient.take().status is TransferStatus.COMMITTED_OK


@pytest.mark.parametrize("retry_after_ms", [0, 200], ids=["handed to the link again", "waiting for its next try"])
def test_row_that_ended_after_a_refusal_is_not_sent_again_with_the_others(retry_after_ms):  # K11
    table = Table.of()
    connection = ready(table)
    hasty, patient = table.transfer(timeout_s=0.1), table.transfer(timeout_s=1.0)
    table.refuse(connection, table.sent(connection)[0], attrs.evolve(NO_LEADER, retry_after_ms=retry_after_ms))
    table.advance(0.1)
    assert isinstance(hasty.error, Unavailable), "it certainly had no effect"
    table.advance(0.4)
    [again] = table.sent(connection)
    assert tx_ids(again) == [patient.idempotency_key]
    assert again.deadline_ms == 500
    table.answer(connection, again)
    assert patient.take().tx_id == patient.idempotency_key


TOO_LARGE = Refusal(Code.INVALID_ARGUMENT, "REQUEST_TOO_LARGE", "too large")
OF_A_NEWER_NODE = Refusal(Code.FAILED_PRECONDITION, "ACCOUNT_FROZEN", "frozen")


def refuse_requests_with(table, connection, tx_id, refusal):
    """Answer as a node that refuses every request with this id, until none comes. Return the ids of each request."""
    asked = []
    while frames := table.sent(connection):
        for frame in frames:
            asked.append(tx_ids(frame))
            if tx_id in asked[-1]:
                table.refuse(connection, frame, refusal)
            else:
                table.answer(connection, frame)
    return asked


@pytest.mark.parametrize("tries_max", [None, 1])
@pytest.mark.parametrize("refusal", [PERMISSION_DENIED, TOO_LARGE, OF_A_NEWER_NODE], ids=lambda one: one.reason)
def test_refusal_that_one_row_causes_reaches_only_its_caller(refusal, tries_max):
    table = Table.of(retry=RetryPolicy(tries_max=tries_max))
    connection = ready(table)
    first, bad, last = (table.transfer(tx_id=tx_id) for tx_id in "abc")
    assert refuse_requests_with(table, connection, "b", refusal) == [["a", "b", "c"], ["a"], ["b"], ["c"]]
    assert first.take().status is last.take().status is TransferStatus.COMMITTED_OK
    assert bad.error.refusal == refusal
    for _ in range(GATHERED_IN_PROGRESS_MAX):  # the window has its old size
        table.transfer()
        assert len(table.sent(connection)) == 1
    table.transfer()
    assert table.sent(connection) == []


def test_rows_reach_a_node_that_has_room_for_small_requests_only():
    table = Table.of()
    connection = ready(table)
    rows = [table.transfer("a" * 128, "b" * 128) for _ in range(200)]
    sizes = []
    while not all(row.done for row in rows):
        for frame in table.sent(connection):
            sizes.append(len(tx_ids(frame)))
            if len(frame.body) > SMALL_FRAME_BYTES_MAX:
                table.refuse(connection, frame, overloaded())
            else:
                table.answer(connection, frame)
        table.advance(0.1)
    assert sizes == [200, 100, 100, 50, 50, 50, 50]
    assert all(row.take().ok for row in rows)


def test_row_that_ends_while_its_half_waits_is_not_sent():  # K11
    table = Table.of()
    connection = ready(table)
    hasty = table.transfer(timeout_s=0.01)
    others = [table.transfer("a" * 128, "b" * 128).idempotency_key for _ in range(99)]
    table.refuse(connection, table.sent(connection)[0], overloaded())
    table.advance(0.1)
    assert isinstance(hasty.error, Overloaded), "it certainly had no effect"
    assert [tx_id for frame in table.sent(connection) for tx_id in tx_ids(frame)] == others


def test_small_request_stays_whole_if_the_node_is_overloaded():
    table = Table.of()
    connection = ready(table)
    for tx_id in "ab":
        table.transfer(tx_id=tx_id)
    table.refuse(connection, table.sent(connection)[0], overloaded())
    table.advance(0.1)
    assert list(map(tx_ids, table.sent(connection))) == [["a", "b"]]


def test_rows_that_are_sent_alone_stay_in_doubt_after_a_lost_answer():  # K11
    table = Table.of("n1:1", "n2:2")
    connection = ready(table)
    paid, revoked, unanswered = (table.transfer(tx_id=tx_id, timeout_s=0.3) for tx_id in "abc")
    table.sent(connection)
    table.break_off(connection)
    table.advance(0.1)
    connection = table.greet()
    table.refuse(connection, table.sent(connection)[0], PERMISSION_DENIED)
    first, second, third = table.sent(connection)
    recorded = ledger_pb2.TransferDetail(row=0, index=3, time_ns=30, repeated=True)
    response = ledger_pb2.SubmitTransfersResponse(index=8, time_ns=80, outcomes=bytes([1]), details=[recorded])
    table.receive(connection, FrameKind.RESPONSE, first.call_id, response.SerializeToString())
    table.refuse(connection, second, PERMISSION_DENIED)
    table.refuse(connection, third, attrs.evolve(NO_LEADER, retry_after_ms=1000))
    table.advance(0.3)
    assert (paid.take().index, paid.take().repeated) == (3, False)
    assert [(type(row.error), row.error.tx_id) for row in (revoked, unanswered)] == [
        (OutcomeUnknown, "b"),
        (OutcomeUnknown, "c"),
    ]


@pytest.mark.parametrize("leaving", ["a", "b"])
def test_row_whose_caller_left_is_not_sent_alone_and_its_refusal_reaches_no_other(leaving):
    table = Table.of()
    connection = ready(table)
    rows = {tx_id: table.transfer(tx_id=tx_id) for tx_id in "ab"}
    [frame] = table.sent(connection)
    table.core.cancel(rows.pop(leaving), table.now)
    table.refuse(connection, frame, PERMISSION_DENIED)
    [(staying, row)] = rows.items()
    assert refuse_requests_with(table, connection, "b", PERMISSION_DENIED) == [[staying]]
    assert isinstance(row.error, NotAllowed) is (staying == "b")


def test_rows_are_sent_alone_to_the_next_node_if_the_one_that_refused_them_shuts_down():
    table = Table.of("n1:1", "n2:2")
    connection = ready(table)
    rows = [table.transfer(tx_id=tx_id) for tx_id in "ab"]
    [frame] = table.sent(connection)
    table.receive(connection, FrameKind.GOAWAY)
    table.refuse(connection, frame, PERMISSION_DENIED)
    assert refuse_requests_with(table, table.greet(), "b", PERMISSION_DENIED) == [["a"], ["b"]]
    assert [type(row.error) for row in rows] == [type(None), NotAllowed]


def test_window_is_free_again_after_every_kind_of_ending():
    table = Table.of("n1:1", "n2:2")
    connection = ready(table)
    for _ in range(GATHERED_IN_PROGRESS_MAX):
        table.transfer(timeout_s=0.2)
        table.sent(connection)
    table.break_off(connection)
    table.advance(0.3)  # they ended in the queue or on the next link
    table.transfer()
    table.advance(0.1)
    assert len(table.sent(table.greet())) == 1


# Transactions


def test_shared_request_has_a_limited_number_of_legs():
    table = Table.of()
    for tx_id, count in {"t": 1000, "u": 24, "v": 1}.items():
        table.transaction(tx_id, count)
    connection = table.greet()
    assert [tx_ids(frame) for frame in table.sent(connection)] == [["t", "u"], ["v"]]


def test_transactions_that_were_refused_together_are_sent_alone():
    table = Table.of()
    denied, allowed = table.transaction("t"), table.transaction("u")
    connection = table.greet()
    table.refuse(connection, *table.sent(connection), PERMISSION_DENIED)
    first, second = table.sent(connection)
    table.refuse(connection, first, PERMISSION_DENIED)
    table.answer(connection, second)
    assert (type(denied.error), allowed.result.tx_id, allowed.result.ok) == (NotAllowed, "u", True)


def test_cancelled_transaction_is_left_out_of_the_next_try():
    table = Table.of()
    cancelled, _ = table.transaction("t"), table.transaction("u")
    connection = table.greet()
    [frame] = table.sent(connection)
    table.core.cancel(cancelled, table.now)
    table.refuse(connection, frame)
    table.advance(0.1)
    assert [tx_ids(frame) for frame in table.sent(connection)] == [["u"]]


def test_longest_transactions_that_may_share_a_request_fit_into_it():
    labels = {f"{key:02}": "x" * 30 for key in range(16)}
    leg = legs.open(
        "a" * 128, currency="C" * 12, floor=-1, ceiling=-1, state="no-credits", labels=labels, exist_ok=True
    )
    notes = {"memo": "m" * 256, "reference": "r" * 128, "value_date": "2026-11-30"}
    row = transaction_row([attrs.evolve(leg, values=leg.values | notes)], "t" * 128, **notes, labels=labels)
    assert len(row.body) * GATHERED_LEGS_MAX <= REQUEST_BYTES_MAX


@pytest.mark.parametrize("outcome", [{"status": 2}, {"status": 2, "leg": 3}, {"status": 1, "amounts": [5]}, {}])
def test_outcome_that_does_not_fit_its_transaction_breaks_the_protocol(outcome):
    body = ledger_pb2.SubmitTransactionsResponse(outcomes=[outcome]).SerializeToString()
    with pytest.raises(ProtocolError):
        Table.of().transaction("t").single_call().decode(body)
