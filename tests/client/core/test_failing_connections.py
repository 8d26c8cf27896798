"""What a client does if a node is unreachable, late or silent, breaks the protocol, or belongs to another cluster."""

import pytest

from bankd.client.core.connection import (
    CONNECT_S_MAX,
    GREETING_S_MAX,
    LONG_GREETING_S_MAX,
    PING_AFTER_S,
    SILENCE_S_MAX,
    ConnectionState,
)
from bankd.client.retry import RetryPolicy
from bankd.errors import (
    OutcomeUnknown,
    Unavailable,
)
from bankd.wire.frames import FrameKind, encode_frame
from bankd.wire.methods import Method
from tests.client.table import Table, tx_ids


def test_every_node_is_tried_before_the_first_wait():
    table = Table.of("n1:1", "n2:2", "n3:3")
    table.balance()
    for _ in range(3):
        table.break_off(table.opening())
    table.advance(0.019)
    table.carry_out()
    assert [connection.address for connection in table.opened] == ["n1:1", "n2:2", "n3:3"]
    table.advance(0.002)
    assert table.opening().address == "n1:1"


def test_silence_while_connecting_turns_to_the_next_node():
    table = Table.of("n1:1", "n2:2")
    table.balance()
    silent = table.opening()
    table.advance(CONNECT_S_MAX)
    assert (table.opening().address, silent.state) == ("n2:2", ConnectionState.CLOSED)


def late(table):
    """The connection asked for last is made, and not greeted in time."""
    connection = table.opening()
    table.core.connected(connection)
    table.frames(connection)
    table.advance(CONNECT_S_MAX)
    return connection


@pytest.mark.parametrize("first", range(3))
def test_busy_nodes_get_one_connection_each_and_the_first_that_greets_is_used(first):
    """With thousands of clients at the same moment a node needs seconds to greet all.

    Each new connection would delay it further.
    """
    table = Table.of("n1:1", "n2:2", "n3:3")
    pending = table.balance(timeout_s=60.0)
    connections = [late(table) for _ in range(3)]
    table.advance(1.5)
    assert table.opened == connections
    table.say_hello(connections[first])
    table.answer(connections[first], *table.sent(connections[first]))
    assert pending.take().balance == 42
    table.carry_out()
    assert table.closed == [other for other in connections if other is not connections[first]]
    table.break_off(connections[first])
    table.balance()
    assert table.opening() not in connections


def test_program_that_was_busy_itself_does_not_blame_the_node():
    table = Table.of("n1:1", "n2:2")
    table.balance(timeout_s=60.0)
    connection = table.opening()
    for _ in range(3):
        table.now += 10.0
        table.core.handle_timers(table.now)
    assert table.opening() is connection


def test_damaged_greeting_is_not_waited_for():
    table = Table.of("n1:1", "n2:2")
    table.balance(timeout_s=60.0)
    connection = table.opening()
    table.core.connected(connection)
    table.core.received(connection, encode_frame(FrameKind.HELLO, Method.NONE, 0, bytes(100))[:-1], table.now)
    table.advance(CONNECT_S_MAX)
    assert connection.state is ConnectionState.CLOSED


@pytest.mark.parametrize(("timeout_s", "waited_s"), [(2.0, GREETING_S_MAX), (12.0, 8.0), (60.0, LONG_GREETING_S_MAX)])
def test_node_that_does_not_greet_for_long_is_tried_again(timeout_s, waited_s):
    table = Table.of("n1:1")
    table.balance(timeout_s=60.0)
    table.balance(timeout_s=timeout_s)  # The latest call counts.
    hung = late(table)
    table.advance(waited_s - CONNECT_S_MAX - 0.3)
    assert table.opening() is hung
    table.advance(0.6)
    assert table.opening() is not hung
    assert table.closed == [hung]


def test_client_that_tries_once_does_not_wait_for_a_late_greeting():
    table = Table.of("n1:1", retry=RetryPolicy(tries_max=1))
    pending = table.balance(timeout_s=60.0)
    late(table)
    assert isinstance(pending.error, Unavailable)


def test_silent_node_is_pinged_and_then_given_up_and_the_call_goes_elsewhere():  # N06
    table = Table.of("n1:1", "n2:2")
    row = table.transfer(timeout_s=10.0)
    connection = table.greet()
    table.sent(connection)
    table.advance(PING_AFTER_S)
    assert [frame.kind for frame in table.frames(connection)] == [FrameKind.PING]
    table.advance(SILENCE_S_MAX - PING_AFTER_S + 0.1)
    other = table.greet()
    table.advance(0.1)
    assert [tx_ids(frame) for frame in table.sent(other)] == [[row.idempotency_key]]


def test_bytes_that_make_no_frame_are_no_sign_of_life():  # N08
    table = Table.of("n1:1", "n2:2")
    row = table.transfer(timeout_s=10.0)
    connection = table.greet()
    table.sent(connection)
    answer = encode_frame(FrameKind.PONG, Method.NONE, 0)
    table.core.received(connection, bytes([answer[0]]) + b"\x40" + answer[2:], table.now)  # a length that was damaged
    for _ in range(10):
        table.advance(SILENCE_S_MAX / 8)
        table.core.received(connection, answer, table.now)
    assert connection.state is ConnectionState.CLOSED
    other = table.greet()
    table.advance(0.1)
    assert [tx_ids(frame) for frame in table.sent(other)] == [[row.idempotency_key]]


def test_node_that_answers_pings_may_take_its_time():
    table = Table.of("n1:1", "n2:2")
    pending = table.balance(timeout_s=60.0)
    connection = table.greet()
    [call] = table.sent(connection)
    for _ in range(20):
        table.advance(PING_AFTER_S)
        for frame in table.frames(connection):
            table.receive(connection, FrameKind.PONG, frame.call_id, frame.body)
    table.answer(connection, call)
    assert pending.done


def test_request_may_take_long_to_send_as_long_as_the_line_takes_more():
    table = Table.of("n1:1", "n2:2")
    pending = table.balance(timeout_s=60.0)
    connection = table.greet()
    [call] = table.sent(connection)
    for _ in range(20):
        table.advance(SILENCE_S_MAX * 0.9)
        connection.progressed(table.now)
    table.answer(connection, call)
    assert pending.done


def test_idle_connection_is_left_alone():
    table = Table.of()
    table.balance()
    connection = table.greet()
    table.answer(connection, table.sent(connection)[0])
    table.advance(3600.0)
    assert (table.frames(connection), connection.state) == ([], ConnectionState.READY)


def test_ping_of_the_node_is_answered():
    table = Table.of()
    table.balance()
    connection = table.greet()
    table.sent(connection)
    table.receive(connection, FrameKind.PING, 9, b"body")
    [pong] = table.frames(connection)
    assert (pong.kind, pong.call_id, pong.body) == (FrameKind.PONG, 9, b"body")


def test_port_of_another_program_is_named_in_the_error():
    table = Table.of("n1:50051")
    pending = table.balance(timeout_s=0.5)
    table.core.received(table.opening(), b"HTTP/1.1 400 Bad Request\r\n\r\n", table.now)
    table.advance(1.0)
    assert "n1:50051: no bankd node listens there" in str(pending.error)


def test_malformed_answer_costs_the_connection_and_not_the_call():
    table = Table.of("n1:1", "n2:2")
    pending = table.balance()
    connection = table.greet()
    table.receive(connection, FrameKind.RESPONSE, table.sent(connection)[0].call_id, b"\xff\xff")
    assert (connection.state, pending.done) == (ConnectionState.CLOSED, False)
    table.advance(0.1)
    assert len(table.sent(table.greet())) == 1


def test_wrong_cluster_is_said_immediately_when_no_other_node_is_left():
    table = Table.of("n1:1", cluster="other")
    row = table.transfer()
    table.greet()
    assert row.error is not None
    assert row.error.reason == "WRONG_CLUSTER"


def test_client_stays_with_the_cluster_that_answered_first():
    table = Table.of("n1:1", "n2:2")
    row = table.transfer()
    connection = table.greet(cluster_id=7)
    table.answer(connection, table.sent(connection)[0])
    assert row.done
    table.break_off(connection)
    table.advance(0.1)
    row = table.transfer()
    other = table.greet(cluster_id=8)
    assert (other.state, table.sent(other)) == (ConnectionState.CLOSED, [])
    assert row.error is not None
    assert row.error.reason == "WRONG_CLUSTER"
    table.advance(1.0)
    row = table.transfer()
    table.advance(0.0)
    assert len(table.sent(table.greet(cluster_id=7))) == 1  # the node that was lost is back


def test_what_the_first_cluster_did_with_a_write_stays_unknown_when_another_has_taken_its_place():
    table = Table.of("n1:1")
    row = table.transfer()
    connection = table.greet(cluster_id=7)
    assert len(table.sent(connection)) == 1
    table.break_off(connection)
    table.advance(0.5)
    table.greet(cluster_id=8)
    assert isinstance(row.error, OutcomeUnknown)
    assert "n1:1: two clusters are called 'main'" in str(row.error)
