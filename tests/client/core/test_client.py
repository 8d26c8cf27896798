"""What happens to calls, decided without a socket: ids, retries, hints, deadlines, late answers."""

import attrs
import pytest

from bankd.client.core import calls, cluster_calls
from bankd.client.core.connection import CONNECT_S_MAX, ConnectionState
from bankd.client.core.pending import BulkCall, ClientCall, Request
from bankd.client.retry import RetryPolicy
from bankd.errors import (
    BankError,
    Code,
    DeadlineExceeded,
    IdConflict,
    InvalidArgument,
    OutcomeUnknown,
    Overloaded,
    Refusal,
    Unavailable,
)
from bankd.types import TransferStatus
from bankd.wire.frames import FrameKind
from bankd.wire.methods import Method
from tests.client.table import NO_LEADER, Table, leader_is, tx_ids

BUSY = Refusal(Code.RESOURCE_EXHAUSTED, "TOO_MANY_CALLS", "busy", retryable=True, retry_after_ms=500)
BROKEN = Refusal(Code.INTERNAL, "BROKEN", "a bug")
UNKNOWN = Refusal(Code.UNKNOWN, "OUTCOME_UNKNOWN", "the entry was overwritten")


# The plain path


def test_nothing_is_connected_before_the_first_call():
    table = Table.of()
    table.advance(10.0)
    table.carry_out()
    assert table.opened == []


def test_deadline_travels_as_milliseconds_left():
    table = Table.of()
    table.balance(timeout_s=2.0)
    table.advance(0.5)
    assert table.sent(table.greet())[0].deadline_ms == 1500


def test_answers_may_come_in_any_order():
    table = Table.of()
    first, second = table.balance("a"), table.balance("b")
    connection = table.greet()
    frames = table.sent(connection)
    table.answer(connection, frames[1])
    assert (first.done, second.done) == (False, True)
    table.answer(connection, frames[0])
    assert first.take().account == "a"


# Ids and retries


@pytest.mark.parametrize("refusal", [NO_LEADER, BUSY, UNKNOWN, leader_is("n2", "n2:2")])
def test_retry_after_a_refusal_keeps_the_id_and_takes_a_new_call_number(refusal):  # C01, C02
    table = Table.of()
    row = table.transfer()
    connection = table.greet()
    [first] = table.sent(connection)
    table.refuse(connection, first, refusal)
    table.advance(1.0)
    connection = table.opening() if table.opening().state is ConnectionState.READY else table.greet(node_id="n2")
    [second] = table.sent(connection)
    assert tx_ids(first) == tx_ids(second) == [row.idempotency_key]
    assert first.call_id != second.call_id
    table.answer(connection, second)
    assert row.take().status is TransferStatus.COMMITTED_OK


def test_lost_connection_is_retried_elsewhere_with_the_same_bytes():  # C01
    table = Table.of("n1:1", "n2:2")
    row = table.transfer()
    connection = table.greet()
    [first] = table.sent(connection)
    table.break_off(connection)
    table.advance(0.1)
    other = table.greet()
    [second] = table.sent(other)
    assert (connection.address, other.address) == ("n1:1", "n2:2")
    assert second.body == first.body
    table.answer(other, second)
    assert row.take().tx_id == row.idempotency_key


def test_wait_before_a_retry_is_the_backoff():
    table = Table.of(draw=0xFF)
    table.transfer()
    connection = table.greet()
    table.refuse(connection, table.sent(connection)[0])
    table.advance(0.019)
    assert table.sent(connection) == []
    table.advance(0.002)
    assert len(table.sent(connection)) == 1


def test_overloaded_node_is_asked_again_when_it_said():
    table = Table.of("n1:1", "n2:2", draw=0)
    table.transfer()
    connection = table.greet()
    table.refuse(connection, table.sent(connection)[0], BUSY)
    table.advance(0.499)
    assert table.sent(connection) == []
    table.advance(0.002)
    assert len(table.sent(connection)) == 1


def test_refusal_that_cannot_be_retried_ends_the_call():
    table = Table.of()
    pending = table.balance()
    connection = table.greet()
    table.refuse(connection, table.sent(connection)[0], BROKEN)
    with pytest.raises(BankError, match="a bug"):
        pending.take()


def test_policy_of_one_try_gives_up_at_the_first_refusal():
    table = Table.of(retry=RetryPolicy(tries_max=1))
    row = table.transfer()
    connection = table.greet()
    table.refuse(connection, table.sent(connection)[0])
    with pytest.raises(Unavailable):
        row.take()


def test_moving_leadership_is_not_asked_for_twice():
    table = Table.of("n1:1", "n2:2")
    pending = table.core.submit(cluster_calls.transfer_leader("n2"), table.now + 5.0, table.now)
    connection = table.greet()
    table.sent(connection)
    table.break_off(connection)
    assert isinstance(pending.error, OutcomeUnknown)


# Leader hints


def test_greeting_that_names_a_leader_moves_the_client_there_before_any_call():
    table = Table.of("n1:1")
    table.balance()
    follower = table.greet(leader=("n2", "n2:2"))
    assert table.sent(follower) == []
    leader = table.greet(leader=("n2", "n2:2"))
    assert (leader.address, len(table.sent(leader))) == ("n2:2", 1)
    assert follower in table.closed


def test_token_stays_on_this_machine_without_tls_whatever_addresses_nodes_name():
    table = Table.of("127.0.0.1:1", token="secret")
    pending = table.balance()
    table.greet(leader=("n2", "10.0.0.2:1"), members=("10.0.0.2:1", "127.0.0.1:1"))
    connection = table.greet(leader=("n2", "10.0.0.2:1"), members=("10.0.0.2:1", "127.0.0.1:1"))
    table.answer(connection, table.sent(connection)[0])
    assert pending.take().balance == 42
    assert {connection.address for connection in table.opened} == {"127.0.0.1:1"}


def test_leader_under_another_name_is_not_left():
    table = Table.of("localhost:1")
    table.balance()
    connection = table.greet(node_id="n1", leader=("n1", "127.0.0.1:1"))
    assert len(table.sent(connection)) == 1


def test_hint_in_a_refusal_is_followed_immediately_and_answers_on_the_old_link_still_count():
    table = Table.of("n1:1")
    moved, kept = table.balance("moved"), table.balance("kept")
    old = table.greet()
    frames = table.sent(old)
    table.refuse(old, frames[0], leader_is("n2", "n2:2"))
    new = table.greet()
    assert (new.address, old.state) == ("n2:2", ConnectionState.DRAINING)
    table.answer(new, table.sent(new)[0])
    table.answer(old, frames[1])
    assert (moved.done, kept.done, old in [*table.closed]) == (True, True, False)
    table.carry_out()
    assert old in table.closed  # drained


def test_node_that_names_itself_under_another_address_is_not_left():
    table = Table.of("localhost:1")
    table.transfer()
    connection = table.greet(node_id="n1")
    table.refuse(connection, table.sent(connection)[0], leader_is("n1", "127.0.0.1:1"))
    assert (table.opening(), connection.state) == (connection, ConnectionState.READY)


def test_node_that_knows_no_leader_is_asked_again_and_then_left_for_the_next_one():
    table = Table.of("n1:1", "n2:2")
    table.transfer()
    connection = table.greet()
    table.refuse(connection, table.sent(connection)[0], NO_LEADER)
    assert table.opening() is connection
    table.advance(RetryPolicy().delay_s_max)
    table.refuse(connection, table.sent(connection)[0], NO_LEADER)
    assert table.opening().address == "n2:2"


def test_first_connection_that_is_lost_under_a_call_costs_no_wait_and_the_next_ones_do():  # C01
    table = Table.of("n1:1", "n2:2", "n3:3")
    table.transfer()
    for sent_at_once in (True, True, False):
        connection = table.greet()
        assert bool(table.sent(connection)) is sent_at_once
        table.break_off(connection)


def test_node_that_greets_again_tells_where_the_others_have_moved_to():
    table = Table.of("a:1")
    table.balance("x")
    connection = table.greet(members=("a:1", "b:1"))
    table.answer(connection, *table.sent(connection))
    table.say_hello(connection, members=("a:1", "b:2"))
    pending = table.balance("x")
    table.break_off(connection)
    connection = table.greet()
    table.advance(1.0)
    assert connection.address == "b:2"
    table.answer(connection, *table.sent(connection))
    assert pending.take().balance == 42


def test_pinned_client_never_leaves_its_node():
    table = Table.of("n1:1", follow_leader=False)
    table.balance()
    connection = table.greet(leader=("n2", "n2:2"), members=("n1:1", "n2:2"))
    [frame] = table.sent(connection)
    table.refuse(connection, frame, leader_is("n2", "n2:2"))
    table.advance(1.0)
    assert len(table.sent(connection)) == 1
    assert table.opened == [connection]


def test_goaway_lets_the_node_finish_and_takes_new_calls_elsewhere():
    table = Table.of("n1:1", "n2:2")
    pending = table.balance()
    connection = table.greet(members=("n1:1", "n2:2"))
    [frame] = table.sent(connection)
    table.receive(connection, FrameKind.GOAWAY)
    table.balance("later")
    table.answer(connection, frame)
    assert pending.done
    assert len(table.sent(table.greet())) == 1


# Late answers


def test_answer_to_a_cancelled_call_is_dropped():  # C09
    table = Table.of()
    gone, stays = table.balance("gone"), table.balance("stays")
    connection = table.greet()
    late, good = table.sent(connection)
    table.core.cancel(gone, table.now)
    assert [frame.kind for frame in table.frames(connection)] == [FrameKind.CANCEL, FrameKind.PING]
    table.answer(connection, late)
    table.answer(connection, good)
    assert (gone.result, stays.take().account) == (None, "stays")


def test_answer_of_an_earlier_try_is_not_taken_for_the_answer_of_another_call():  # C09
    table = Table.of("n1:1", "n2:2")
    first = table.balance("first")
    old = table.greet()
    [frame] = table.sent(old)
    table.break_off(old)
    table.advance(0.1)
    new = table.greet()
    [again] = table.sent(new)
    table.receive(new, FrameKind.RESPONSE, frame.call_id, b"")
    assert not first.done
    table.answer(new, again)
    assert first.done


# Deadlines


def test_read_without_an_answer_ends_at_its_deadline():
    table = Table.of()
    pending = table.balance(timeout_s=0.5)
    table.sent(table.greet())
    table.advance(0.499)
    assert not pending.done
    table.advance(0.001)
    assert isinstance(pending.error, DeadlineExceeded)


def test_write_that_was_sent_ends_in_outcome_unknown_with_its_id():
    table = Table.of()
    row = table.transfer(timeout_s=0.5)
    table.sent(table.greet())
    table.advance(0.5)
    assert isinstance(row.error, OutcomeUnknown)
    assert row.error.tx_id == row.idempotency_key


def test_write_cut_off_before_its_bytes_left_certainly_had_no_effect():
    table = Table.of(retry=RetryPolicy(tries_max=1))
    pending = table.core.submit(calls.create_account("a", 0, "r1"), table.now + 1.0, table.now)
    table.break_off(table.greet())
    assert not pending.done, "that does not count as a try"
    table.break_off(table.greet())
    assert isinstance(pending.error, Unavailable)


@pytest.mark.parametrize("timeout_s", [0.0, -1.0])
def test_call_whose_time_is_over_is_not_sent(timeout_s):
    table = Table.of()
    table.balance()
    connection = table.greet()
    table.sent(connection)
    row = table.transfer(timeout_s=timeout_s)
    opening = table.core.submit(calls.create_account("a", 0, "r1"), table.now + timeout_s, table.now)
    assert (type(row.error), type(opening.error)) == (DeadlineExceeded, DeadlineExceeded)
    assert table.frames(connection) == []


def test_write_given_up_before_its_bytes_left_never_leaves():  # K11
    table = Table.of()
    pending = table.core.submit(calls.create_account("a", 0, "r1"), table.now + 0.5, table.now)
    connection = table.greet()  # the call is on its way, but the shell has not asked for the bytes
    table.advance(0.5)
    assert isinstance(pending.error, DeadlineExceeded)
    assert table.frames(connection) == []


def test_call_that_a_broken_connection_has_not_sent_goes_to_the_next_one_alone():
    table = Table.of("n1:1", "n2:2")
    table.core.submit(calls.create_account("a", 0, "r1"), table.now + 5.0, table.now)
    old = table.greet()
    table.break_off(old)
    assert table.frames(old) == []
    table.advance(0.1)
    assert len(table.sent(table.greet())) == 1


def test_idle_connection_that_ended_costs_the_next_call_no_try_and_its_node_is_tried_last():
    table = Table.of("n1:1", "n2:2", retry=RetryPolicy(tries_max=1))
    table.balance()
    connection = table.greet()
    table.answer(connection, *table.sent(connection))
    table.break_off(connection)
    pending = table.balance()
    table.break_off(table.opening())
    connection = table.greet()
    table.answer(connection, *table.sent(connection))
    assert pending.take().balance == 42
    assert [connection.address for connection in table.opened] == ["n1:1", "n2:2", "n1:1"]


def test_name_that_takes_long_to_look_up_costs_no_try():
    table = Table.of("slow:1", "n2:2", retry=RetryPolicy(tries_max=1))
    pending = table.balance(timeout_s=60.0)
    for _ in range(5):
        table.opening().is_resolving = table.opening().address == "slow:1"
        table.advance(CONNECT_S_MAX)
    table.opening().resolved(table.now)
    table.advance(CONNECT_S_MAX * 0.9)
    connection = table.greet()
    table.answer(connection, *table.sent(connection))
    assert pending.take().balance == 42
    assert [connection.address for connection in table.opened] == ["slow:1", "n2:2", *["slow:1"] * 4]


def test_refused_write_is_unavailable_at_its_deadline():
    table = Table.of()
    row = table.transfer(timeout_s=0.3)
    connection = table.greet()
    for _ in range(30):
        for frame in table.sent(connection):
            table.refuse(connection, frame)
        table.advance(0.01)
    assert isinstance(row.error, Unavailable)


def test_doubt_of_an_earlier_try_is_not_lifted_by_a_later_refusal():  # K11
    table = Table.of("n1:1", "n2:2")
    row = table.transfer(timeout_s=0.5)
    connection = table.greet()
    table.sent(connection)
    table.break_off(connection)  # it may have taken effect
    table.advance(0.1)
    connection = table.greet()
    table.refuse(connection, table.sent(connection)[0], BROKEN)
    assert isinstance(row.error, OutcomeUnknown)


def test_doubt_that_a_node_admits_stays_until_the_bank_answers():  # K11
    table = Table.of()
    row = table.transfer(timeout_s=0.5)
    connection = table.greet()
    table.refuse(connection, table.sent(connection)[0], UNKNOWN)
    table.advance(0.1)
    table.refuse(connection, table.sent(connection)[0], NO_LEADER)
    table.advance(0.5)
    assert isinstance(row.error, OutcomeUnknown)


def test_answer_of_the_bank_lifts_every_doubt():
    conflict = Refusal(Code.ALREADY_EXISTS, "ID_CONFLICT", "other fields", metadata={"differs": "amount"})
    table = Table.of("n1:1", "n2:2")
    pending = table.core.submit(calls.create_account("a", 5, "r1"), table.now + 1.0, table.now)
    connection = table.greet()
    table.sent(connection)
    table.break_off(connection)
    table.advance(0.1)
    connection = table.greet()
    table.refuse(connection, table.sent(connection)[0], conflict)
    assert isinstance(pending.error, IdConflict)
    assert pending.error.differs == ("amount",)


# Bounds, forgetting and closing


def test_calls_beyond_the_bound_wait_for_a_place():
    table = Table.of(max_in_flight=2)
    pendings = [table.balance(str(number)) for number in range(4)]
    connection = table.greet()
    frames = table.sent(connection)
    assert len(frames) == 2
    table.answer(connection, frames[0])
    assert len(table.sent(connection)) == 1
    assert [pending.done for pending in pendings] == [True, False, False, False]


def test_place_of_a_forgotten_call_is_free_again():
    table = Table.of(max_in_flight=1)
    first, second = table.balance("1"), table.balance("2")
    connection = table.greet()
    table.sent(connection)
    table.core.cancel(first, table.now)
    table.core.cancel(first, table.now)  # a second time frees nothing more
    table.advance(0)
    assert len(table.sent(connection)) == 1
    table.balance("3")
    assert (table.sent(connection), second.done) == ([], False)


def test_requests_of_callers_that_leave_together_are_forgotten_together(monkeypatch):
    looks, is_abandoned = [], Request.abandoned.fget
    monkeypatch.setattr(Request, "abandoned", property(lambda request: looks.append(request) or is_abandoned(request)))
    table = Table.of(max_in_flight=1000)
    reads = [table.balance() for _ in range(1000)]
    connection = table.greet()
    table.sent(connection)
    for read in reads:
        table.core.cancel(read, table.now)
    table.advance(0)
    assert sorted(frame.kind for frame in table.frames(connection)) == [FrameKind.CANCEL] * 1000 + [FrameKind.PING]
    assert len(looks) <= 2 * len(reads)


def test_call_that_never_got_a_place_ends_at_its_deadline():
    table = Table.of(max_in_flight=1)
    table.balance("1", timeout_s=10.0)
    table.sent(table.greet())
    second = table.transfer(timeout_s=1.0)
    table.advance(1.0)
    assert isinstance(second.error, DeadlineExceeded)


def test_closing_ends_every_call_with_what_is_true_of_it():
    table = Table.of(max_in_flight=3)
    sent, read = table.transfer(), table.balance()
    table.sent(table.greet())
    batch_of, waiting = table.transfer(), table.transfer()
    table.core.close()
    after = table.transfer()
    errors = [type(pending.error) for pending in (sent, read, batch_of, waiting, after)]
    assert errors == [OutcomeUnknown, Unavailable, Unavailable, Unavailable, Unavailable]
    table.carry_out()
    assert table.closed == table.opened


def test_no_call_is_finished_twice():
    table = Table.of("n1:1", "n2:2")
    row = table.transfer(timeout_s=0.5)
    connection = table.greet()
    [frame] = table.sent(connection)
    table.answer(connection, frame)
    table.answer(connection, frame)
    table.break_off(connection)
    table.advance(1.0)
    table.core.close()
    assert table.core.finished == [row]
    assert row.error is None


@pytest.mark.parametrize(
    ("reason", "code", "kind"),
    [
        ("AMOUNT_NOT_POSITIVE", Code.INVALID_ARGUMENT, InvalidArgument),
        ("TOO_MANY_CALLS", Code.RESOURCE_EXHAUSTED, Overloaded),
    ],
)
def test_each_caller_of_a_refused_batch_gets_an_exception_of_its_own(reason, code, kind):
    table = Table.of()
    rows = [table.transfer() for _ in range(2)]
    connection, refusal = table.greet(), attrs.evolve(BROKEN, reason=reason, code=code)
    table.refuse(connection, table.sent(connection)[0], refusal)
    for alone in table.sent(connection):
        table.refuse(connection, alone, refusal)
    first, second = (row.error for row in rows)
    assert isinstance(first, kind)
    assert first is not second


@pytest.mark.parametrize("is_sent", [True, False], ids=["sent", "waiting for its retry"])
def test_no_request_of_a_bulk_call_is_sent_again_after_another_has_timed_out(is_sent):  # K68
    table, bulk = Table.of("n1:1"), BulkCall()
    call = ClientCall(Method.SUBMIT_TRANSFERS, b"", bytes, write=True)
    first, second = (table.core.submit(call, table.now + timeout_s, table.now) for timeout_s in (0.5, 60))
    first.bulk = second.bulk = bulk
    node = table.greet()
    _, frame = table.sent(node)
    busy = Refusal(Code.RESOURCE_EXHAUSTED, "OVERLOADED", "busy", retryable=True, retry_after_ms=30_000)
    if not is_sent:
        table.core.refused(node, frame.call_id, busy, table.now)
    table.advance(0.6)
    assert (first.error.reason, second.done) == ("OUTCOME_UNKNOWN", not is_sent)
    table.break_off(node)
    assert second.error.reason == ("OUTCOME_UNKNOWN" if is_sent else "OVERLOADED")
    assert "not sent" not in str(second.error)
