"""The table in SQLite gets every payment exactly once."""

import sqlite3
import time
from datetime import UTC, datetime

import pytest

from bankd.client import ChangesPage, Rollback

from .. import reports as reports_module
from ..reports import Reports

pytestmark = pytest.mark.bank(start=datetime(2030, 1, 15, tzinfo=UTC))

TOTALS = [("EUR", "fees", 5_00, 50), ("EUR", "sales", 120_00, 12_00), ("EUR", "tax", 20_00, 2_00)]
TOTALS += [("EUR", "top-ups", 200_00, 0), ("EUR", "withdrawals", 10_00, 0)]


def trade(shop):
    shop.buy("120.00", "shoes")
    shop.buy("500.00")  # This one is refused.
    shop.post("/orders/shoes/refunds", amount="12.00")
    shop.post("/withdrawals", user="bob", currency="EUR", amount="10.00")


def wait_for_totals(reports):
    """The reports are fed in the background."""
    deadline = time.monotonic() + 30
    while reports.totals("2030-01") != TOTALS and time.monotonic() < deadline:
        time.sleep(0.01)
    assert reports.totals("2030-01") == TOTALS


def test_the_report_follows_the_bank_through_a_change_of_leader(faulty_shop, async_faulty_bank, reports):
    async_faulty_bank.faults.kill_leader()
    trade(faulty_shop)
    wait_for_totals(reports)
    fees = {"currency": "EUR", "kind": "fees", "amount": "5.00", "refunded": "0.50"}
    assert faulty_shop.get("/reports/2030-01")[0] == fees
    assert faulty_shop.get("/reports/2030-02") == []


def test_a_page_that_could_not_be_stored_comes_again(shop, reports, monkeypatch, caplog):
    def fail_once_at_the_tax(paid):
        if paid.memo == "tax" and not caplog.records:
            raise sqlite3.OperationalError("the disk is full")
        return row(paid)

    row = reports_module._row
    monkeypatch.setattr(reports_module, "_row", fail_once_at_the_tax)
    monkeypatch.setattr(reports_module, "RETRY_S", 0)
    trade(shop)
    wait_for_totals(reports)
    assert "the disk is full" in caplog.text


def test_restarts_and_a_second_worker_count_nothing_twice(shop, bank, tmp_path):
    trade(shop)
    path, more = str(tmp_path / "shared.db"), True
    while more:
        first, second = Reports(path), Reports(path)
        page = bank.list_changes(after=first.position(), limit=2)
        first.store(page)
        second.store(page)
        assert first.position() == page.position
        more = page.more
    assert Reports(path).totals("2030-01") == TOTALS


def test_a_restore_of_the_bank_is_logged(tmp_path, caplog):
    page = ChangesPage((), "9", more=False, index=9, age_ms=0, rollback=Rollback("5_1", may_have_missed=False))
    Reports(str(tmp_path / "reports.db")).store(page)
    assert "the bank was restored" in caplog.text
