"""Helpers that several test files use."""

import pytest

from bankd.core.versions import TRANSACTIONS_SINCE
from tests.client.fake_server import FakeServer


@pytest.fixture
def server():
    """Account a has 1000, and b and fees nothing."""
    with FakeServer() as server:
        server.reads = TRANSACTIONS_SINCE
        for account, balance in {"a": 1000, "b": 0, "fees": 0}.items():
            server.bank.open_account(account, balance)
        yield server
