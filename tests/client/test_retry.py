"""Waits between tries: bounded, growing, and drawn from the whole range."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from bankd.client.core.connector import Connector
from bankd.client.retry import Backoff, RetryPolicy
from bankd.client.toolkit.options import ClientOptions
from bankd.errors import Code, Refusal

POLICY = RetryPolicy(delay_s_first=0.02, delay_s_max=0.25)


@pytest.mark.parametrize(
    ("tries", "ceiling_s"), [(1, 0.02), (2, 0.04), (3, 0.08), (4, 0.16), (5, 0.25), (10_000, 0.25)]
)
def test_ceiling_doubles_with_every_try_up_to_the_maximum(tries, ceiling_s):
    assert POLICY.ceiling_s(tries) == pytest.approx(ceiling_s)


@given(tries=st.integers(0, 10**6), draw=st.binary(min_size=4, max_size=4))
def test_wait_lies_between_nothing_and_the_ceiling(tries, draw):
    assert 0.0 <= Backoff(POLICY, lambda _size: draw).delay_s(tries) < POLICY.ceiling_s(tries)


@pytest.mark.parametrize(("byte", "part"), [(0x00, 0.0), (0x80, 0.5), (0xFF, 1.0)])
def test_jitter_uses_the_whole_range(byte, part):
    wait_s = Backoff(POLICY, lambda size: bytes([byte]) * size).delay_s(5)
    assert wait_s == pytest.approx(0.25 * part, abs=0.002)


def test_wish_of_the_other_side_is_a_lower_bound():
    assert Backoff(POLICY, lambda size: bytes(size)).delay_s(1, at_least_s=2.0) == 2.0


def test_client_that_found_no_room_on_a_node_waits_as_long_as_that_asks():
    connector = Connector(ClientOptions("n1:1"), Backoff(POLICY, lambda size: bytes(size)))
    connector.ensure_connection(now=0.0)
    full = Refusal(Code.RESOURCE_EXHAUSTED, "TOO_MANY_CONNECTIONS", "", retryable=True, retry_after_ms=500)
    connector.connection_lost(connector.connections[0], full)
    assert connector.ensure_connection(now=0.0)
    assert (connector.connections, connector.rounds.retry_at) == ([], 0.5)


@pytest.mark.parametrize(
    ("tries_max", "tries", "allowed"), [(None, 10**9, True), (1, 0, True), (1, 1, False), (3, 2, True), (3, 3, False)]
)
def test_number_of_tries_is_bounded_only_when_asked(tries_max, tries, allowed):
    assert RetryPolicy(tries_max=tries_max).allows(tries) is allowed


@pytest.mark.parametrize("fields", [{"delay_s_first": 0.0}, {"delay_s_max": -1.0}, {"tries_max": 0}])
def test_policy_that_cannot_be_is_refused(fields):
    with pytest.raises(ValueError):
        RetryPolicy(**fields)
