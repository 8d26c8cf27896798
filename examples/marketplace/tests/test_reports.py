"""The report counts every payment exactly once."""

from datetime import UTC, datetime

import pytest
from fastapi.testclient import TestClient

from ..api import create_app
from ..reports import Reports

pytestmark = pytest.mark.bank(start=datetime(2030, 1, 31, 23, tzinfo=UTC))

TOTALS = [
    {"currency": "EUR", "kind": "fees", "amount": "5.00", "refunded": "0.50"},
    {"currency": "EUR", "kind": "sales", "amount": "120.00", "refunded": "12.00"},
    {"currency": "EUR", "kind": "tax", "amount": "20.00", "refunded": "2.00"},
    {"currency": "EUR", "kind": "top-ups", "amount": "200.00", "refunded": "0.00"},
    {"currency": "EUR", "kind": "withdrawals", "amount": "10.00", "refunded": "0.00"},
]


def trade(shop):
    shop.buy("120.00", "shoes")
    shop.buy("500.00")  # This one is refused.
    shop.post("/orders/shoes/refunds", amount="12.00")
    shop.post("/withdrawals", user="bob", currency="EUR", amount="10.00")


def test_the_report_follows_the_bank_through_a_change_of_leader(faulty_shop, async_faulty_bank):
    async_faulty_bank.faults.kill_leader()
    trade(faulty_shop)
    assert faulty_shop.get("/reports/2030-01") == TOTALS
    assert faulty_shop.get("/reports/2030-02") == []


def test_a_second_worker_counts_nothing_twice(shop, async_bank, tmp_path):
    with TestClient(create_app(async_bank, Reports(async_bank, str(tmp_path / "reports.db")))) as second:
        trade(shop)
        assert second.get("/reports/2030-01").json() == shop.get("/reports/2030-01") == TOTALS
