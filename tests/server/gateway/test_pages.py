"""What a gateway shows at `gateway.http`, with a real node behind it that requires TLS and tokens."""

import pytest

from bankd.server.auth.roles import Role
from tests.server.gateway.harness.secured import TOKENS, UNKNOWN_TOKEN
from tests.server.gateway.helpers import get

pytestmark = pytest.mark.processes


def test_everyone_sees_whether_the_gateway_is_ready(secured):
    assert get(secured, "/livez") == get(secured, "/readyz") == (200, "ok\n")


def test_a_node_says_who_may_read_the_metrics(secured):
    for token in ("", UNKNOWN_TOKEN, UNKNOWN_TOKEN):  # the second time, the gateway asks no node
        assert get(secured, "/metrics", token)[0] == 401
    for role in Role:
        status, text = get(secured, "/metrics", TOKENS[role])
        assert status == 200
        assert "bank_gateway_ready 1.0" in text


def test_pages_are_served_only_under_the_listed_names(secured):
    assert get(secured, "/livez", host="gateway.example")[0] == 200
    status, text = get(secured, "/livez", host="evil.example")
    assert (status, text.startswith("error: HOST_NOT_ALLOWED")) == (403, True)
