"""A fake node whose bank has a short history at known times."""

from datetime import UTC, datetime

import pytest

from tests.client.fake_server import FakeServer


def ns(*when):
    return int(datetime(*when, tzinfo=UTC).timestamp()) * 10**9


@pytest.fixture
def server():
    """acct1 is opened with 12.50 in October 2025, and pays acct2 at the ends of months."""
    with FakeServer() as server:
        server.bank.clock_ns = ns(2025, 10, 5)
        server.bank.open_account("acct1", 1250)
        server.bank.open_account("acct2", 0)
        yield server


@pytest.fixture
def paid(ask, server):
    for when, line in (
        ((2025, 10, 31, 23, 30), "transfer acct1 acct2 1.00 --tx-id t1 --memo rent"),
        ((2025, 11, 2), "transfer acct1 acct2 2.00 --tx-id t2 --reference inv-7"),
        ((2025, 11, 3), "transfer acct1 acct2 99.00 --tx-id t3"),
        ((2025, 11, 30, 23, 59), "reverse t2 --amount 0.50 --tx-id t4"),
        ((2025, 12, 1), "transfer acct1 acct2 4.00 --tx-id t5"),
    ):
        server.bank.clock_ns = ns(*when)
        ask(line)
