"""A client keeps the connection that serves it while it looks for the leader."""

import attrs
import pytest

from bankd.client.core.connection import ConnectionState
from bankd.client.core.dialer import HEAD_START_S_MIN
from bankd.client.core.endpoints import HOPS_MAX
from bankd.client.core.leader_search import LEADER_SOUGHT_EVERY_S
from bankd.client.core.pending import BulkCall, ClientCall
from bankd.core.replica import refusals
from bankd.wire.frames import FLAG_HOPPED, FrameKind, encode_frame
from bankd.wire.methods import Method
from tests.client.table import Table

MEMBERS = ("n1:1", "n2:2", "n3:3")
N2_LEADS = {"leader": ("n2", "n2:2"), "members": MEMBERS}


def forward(table, follower):
    """Answer the one call that the client has sent to the follower, at once."""
    [frame] = table.sent(follower)
    table.answer(follower, frame, flags=FLAG_HOPPED)


def pay_through(table, follower):
    payment = table.transfer()
    forward(table, follower)
    assert (payment.done, payment.error) == (True, None)


def behind_a_balancer():
    """Return a client whose first call was forwarded, and its connection."""
    table = Table.of("balancer:9")
    table.transfer()
    follower = table.greet(node_id="n1", **N2_LEADS)
    forward(table, follower)
    return table, follower


def probing_the_leader():
    table, follower = behind_a_balancer()
    pay_through(table, follower)
    assert table.greet(node_id="n3", **N2_LEADS).address == "balancer:9"
    pay_through(table, follower)
    assert table.opening().address == "n2:2"
    return table, follower


def test_calls_move_to_the_leader_once_it_has_answered():
    table, follower = probing_the_leader()
    earlier = table.balance()
    [frame] = table.sent(follower)
    leader = table.greet(**N2_LEADS)
    table.transfer()
    assert len(table.sent(leader)) == 1
    table.answer(follower, frame)
    assert (earlier.done, earlier.error, table.core.connections) == (True, None, [leader])


@pytest.mark.parametrize("fault", ["dropped", "refused", "mute", "foreign"])
def test_a_leader_that_is_out_of_reach_delays_no_call(fault):
    table, follower = probing_the_leader()
    probe = table.opening()
    if fault == "refused":
        table.break_off(probe)
    elif fault == "mute":
        table.core.connected(probe)
    elif fault == "foreign":
        table.core.received(probe, b"HTTP/1.1 400 Bad Request\r\n\r\n" * 2, table.now)
    for _ in range(8):
        table.advance(0.5)
        pay_through(table, follower)
    table.carry_out()
    assert (table.core.connections, len(table.opened)) == ([follower], 3)
    table.advance(LEADER_SOUGHT_EVERY_S)
    pay_through(table, follower)
    pay_through(table, follower)
    assert (table.opening().address, len(table.opened)) == ("balancer:9", 4)


def test_a_client_closes_while_it_probes_the_leader():
    table, _ = probing_the_leader()
    table.core.close()
    assert table.core.connections == []


def test_nodes_that_name_each_other_end_the_search():
    table, follower = behind_a_balancer()
    for _ in range(1 + HOPS_MAX):
        pay_through(table, follower)
        table.greet(node_id="n3", **N2_LEADS)
    pay_through(table, follower)
    assert table.core.connections == [follower]


def test_a_probe_tries_the_next_address_of_a_name():
    table, follower = probing_the_leader()
    table.opening().has_more_addresses = True
    table.break_off(table.opening())
    pay_through(table, follower)
    assert (table.opening().address, table.opening().resumes_lookup) == ("n2:2", True)


def test_a_failover_behind_a_balancer_hardly_waits_for_the_nodes_own_addresses():
    table, follower = probing_the_leader()
    probe, payment = table.opening(), table.transfer()
    table.sent(follower)
    table.break_off(follower)
    assert probe.state is ConnectionState.CLOSED
    table.advance(len(MEMBERS) * HEAD_START_S_MIN + 0.15)
    assert table.opening().address == "balancer:9"
    forward(table, table.greet(node_id="n3", **N2_LEADS))
    assert (payment.done, payment.error) == (True, None)


def test_a_hint_to_a_member_that_never_answered_is_followed_only_once():
    table = Table.of("n1:1")
    table.transfer()
    table.greet(**N2_LEADS)
    for address in ("n2:2", "n3:3"):
        assert table.opening().address == address
        table.break_off(table.opening())
    forward(table, follower := table.greet(**N2_LEADS))
    table.break_off(follower)
    table.transfer()
    for _ in range(2):
        table.advance(HEAD_START_S_MIN * 1.01)
    assert table.opening().address == "n1:1"
    assert len(table.sent(table.greet(**N2_LEADS))) == 1


def test_the_token_goes_to_no_other_machine_in_plain_text():
    table = Table.of("127.0.0.1:1", token="secret")
    table.transfer()
    forward(table, follower := table.greet(node_id="n1"))
    pay_through(table, follower)
    table.greet(node_id="n1", **N2_LEADS)
    pay_through(table, follower)
    assert table.core.connections == [follower]


def waiting_probe():
    """Return a client whose probe has found the leader while a batch of a bulk call waits for its retry."""
    table, follower = probing_the_leader()
    batch = ClientCall(Method.SUBMIT_TRANSFERS, b"", bytes, write=True)
    pending = table.core.submit(batch, table.now + 60, table.now)
    pending.bulk = BulkCall()
    [frame] = table.sent(follower)
    table.core.refused(follower, frame.call_id, attrs.evolve(refusals.overloaded(), retry_after_ms=30_000), table.now)
    return table, follower, table.greet(**N2_LEADS), pending


def test_calls_move_to_the_leader_only_when_no_batch_waits_for_its_retry():
    table, follower, leader, batch = waiting_probe()
    pay_through(table, follower)
    table.core.cancel(batch, table.now)
    table.advance(0.1)
    table.transfer()
    assert len(table.sent(leader)) == 1


@pytest.mark.parametrize("end", ["goaway", "silence"])
def test_calls_do_not_move_to_a_leader_that_may_have_gone_while_the_probe_waited(end):
    table, follower, leader, batch = waiting_probe()
    table.core.cancel(batch, table.now)
    if end == "goaway":
        table.core.received(leader, encode_frame(FrameKind.GOAWAY, Method.NONE, 0), table.now)
    table.advance(0.1 if end == "goaway" else LEADER_SOUGHT_EVERY_S)
    pay_through(table, follower)
    assert table.core.connections == [follower]
