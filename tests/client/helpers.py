"""Helpers that several test files use."""

import pytest

from tests.client.fake_server import FakeServer


@pytest.fixture
def server():
    """Account a has 1000, and b and fees nothing."""
    with FakeServer() as server:
        for account, balance in {"a": 1000, "b": 0, "fees": 0}.items():
            server.bank.open_account(account, balance)
        yield server
