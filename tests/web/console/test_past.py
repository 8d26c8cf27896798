"""The page of a transaction shows its accounts as they were then, and what has been refunded since."""

from datetime import UTC, datetime

import pytest

from bankd.client import NEVER, SyncBankClient, TransferRequest, legs
from bankd.client.history_operations import HistoryOperations
from bankd.client.toolkit.blocking import run_blocking
from bankd.client.toolkit.past import read_background
from bankd.core.ledger.reads import plan
from bankd.embedded import open_bank
from tests.ages import AGES, aged
from tests.web.conftest import TOKENS
from tests.web.console.browsing import console, lines, read
from tests.web.everyone import READERS

pytestmark = [pytest.mark.slow, pytest.mark.processes]


@pytest.fixture(scope="module", params=AGES)
def folder(request, tmp_path_factory):
    with aged(request.param, file_rows=8):
        yield tmp_path_factory.mktemp("past") / "bank"


@pytest.fixture(scope="module")
def bank(folder):
    with open_bank(folder, shared=True) as bank:
        bank.add_currency("EUR", exponent=2, default=True)
        yield bank


@pytest.fixture(scope="module")
def page(bank, folder):
    with console(folder, **READERS) as web:
        yield lambda tx_id: read(web, "/transaction", id=tx_id)


def accounts(bank, name, balance):
    """Open an account with this balance, and a shop for it."""
    bank.create_account(name, initial_balance=balance)
    bank.create_account(f"{name}-shop")
    return name, f"{name}-shop"


@pytest.mark.parametrize(
    ("held", "words"),
    [
        (100_00, "had 5.00 EUR available: its balance was 105.00 EUR and 100.00 EUR was held."),
        (105_00, "had 0.00 EUR available: its balance was 105.00 EUR and at least 105.00 EUR was held."),
    ],
)
def test_refusal_names_a_hold_that_has_ended_since(bank, page, held, words):
    ann, shop = accounts(bank, f"ann{held}", 105_00)
    hold = bank.hold(ann, shop, held)
    refused = bank.try_transfer(ann, shop, 20_00)
    bank.release(hold)
    bank.transfer(ann, shop, 1_00)
    assert words in page(refused.tx_id)


def test_refusal_names_no_hold_or_floor_that_came_later(bank, page):
    ben, shop = accounts(bank, "ben", 10_00)
    refused = bank.try_transfer(ben, shop, 20_00)
    bank.hold(ben, shop, 5_00)
    assert "because ben had 10.00 EUR." in page(refused.tx_id)
    bank.update_account(ben, floor=-50_00)
    assert "because ben had 10.00 EUR." in page(refused.tx_id)


@pytest.mark.parametrize("change", [{"labels": {"tier": "gold"}}, {"floor": 0}])
def test_refusal_names_the_floor_of_then(bank, page, change):
    cem, shop = accounts(bank, f"cem-{next(iter(change))}", 10_00)
    bank.update_account(cem, floor=-50_00)
    refused = bank.try_transfer(cem, shop, 70_00)
    bank.update_account(cem, **change)
    assert "had 60.00 EUR above its floor of −50.00 EUR: its balance was 10.00 EUR." in page(refused.tx_id)


def test_refusal_names_a_floor_and_a_hold_together(bank, page):
    eli, shop = accounts(bank, "eli", 10_00)
    bank.update_account(eli, floor=-50_00)
    bank.hold(eli, shop, 30_00)
    words = "had 30.00 EUR available: its balance was 10.00 EUR, with a floor of −50.00 EUR, and 30.00 EUR was held."
    assert words in page(bank.try_transfer(eli, shop, 40_00).tx_id)


def background(bank, refused):
    return run_blocking(read_background(bank, refused, lambda: 60))


def test_refusal_invents_no_hold_if_something_else_limited_the_source(bank, page):
    ole, shop = accounts(bank, "ole", 10_00)
    capped = bank.try_submit([legs.transfer(ole, shop, 5_00, at_most=2_00)])
    assert (capped.legs[0].available, background(bank, capped.legs[0]).funds) == (2_00, None)
    bank.create_account("shut", floor=-50_00)
    bank.update_account("shut", state="closed")
    refused = bank.try_submit(legs.waterfall("shut", [shop, ole], 5_00))
    assert "because shut had 0.00 EUR available." in page(refused.tx_id)


@pytest.mark.parametrize(
    ("steps", "floor"),
    [
        ("floor busy refusal label", -5),
        ("busy floor refusal floor", -5),
        ("busy floor refusal label", -5),
        ("floor refusal floor busy", -5),
        ("floor refusal busy label", -5),
        ("floor busy refusal floor", None),
        ("floor busy refusal busy label", None),
    ],
)
def test_refusal_of_a_busy_account_is_explained_from_a_few_pages_or_claims_no_floor(monkeypatch, steps, floor):
    pages, list_transfers = [], HistoryOperations.list_transfers

    async def recording(*arguments, **conditions):
        pages.append(await list_transfers(*arguments, **conditions))
        return pages[-1]

    monkeypatch.setattr(plan, "SELECTED_ROWS_MAX", 10)
    monkeypatch.setattr(HistoryOperations, "list_transfers", recording)
    with open_bank(":memory:") as bank:
        ann, shop = accounts(bank, "ann", 100)
        bank.create_account("pool", initial_balance=1000)
        actions = {
            "busy": lambda: bank.transfer_many([TransferRequest("pool", ann, 1) for _ in range(100)]),
            "floor": lambda: bank.update_account(ann, floor=bank.get_account(ann).floor - 5),
            "label": lambda: bank.update_account(ann, labels={"tier": "gold"}),
            "refusal": lambda: bank.try_transfer(ann, shop, 999),
        }
        results = {step: actions[step]() for step in steps.split()}
        funds = background(bank, results["refusal"]).funds
    assert (funds and funds.floor) == floor
    assert len(pages) <= 4


def test_refusal_after_earlier_legs_claims_no_balance(bank, page):
    dan, shop = accounts(bank, "dan", 10_00)
    refused = bank.try_submit([legs.transfer(dan, shop, 4_00), legs.transfer(dan, shop, 7_00)])
    assert "after the earlier legs, dan had 6.00 EUR available." in page(refused.tx_id)


def test_refusal_names_who_was_frozen_then(bank, page):
    eva, shop = accounts(bank, "eva", 10_00)
    bank.update_account(eva, state="frozen")
    refused = bank.try_transfer(eva, shop, 1_00)
    bank.update_account(eva, state="open")
    bank.update_account(shop, state="frozen")
    assert "because eva allowed no debits." in page(refused.tx_id)


def test_refusal_sees_the_settings_of_its_earlier_legs(bank, page):
    fay, shop = accounts(bank, "fay", 10_00)
    bank.update_account(fay, state="frozen")
    swap = [legs.update(fay, state="open"), legs.update(shop, state="frozen")]
    refused = bank.try_submit([*swap, legs.transfer(fay, shop, 1_00)])
    assert "because fay-shop allowed no credits." in page(refused.tx_id)


def test_refusal_goes_by_the_opening_and_not_by_a_repeated_one(bank, page):
    _, shop = accounts(bank, "gus", 0)
    bank.submit([legs.open("gift", floor=-5_00, spend_until=datetime(2020, 1, 1, tzinfo=UTC))])
    bank.submit([legs.open("gift", spend_until=datetime(2021, 1, 1, tzinfo=UTC), exist_ok=True)])
    refused = bank.try_transfer("gift", shop, 1_00)
    bank.update_account("gift", spend_until=NEVER)
    assert "the credit of gift had ended on 1 Jan 2020, 00:00:00 UTC." in page(refused.tx_id)


# An old bank may have moved the later rows to a file, and then no longer knows what was held (K41).
@pytest.mark.parametrize("folder", ["young"], indirect=True)
def test_refused_closing_names_the_holds_of_then(bank, page):
    bank.add_currency("JPY", exponent=0)
    bank.submit([legs.open("yen", currency="JPY", floor=-900), legs.open("inn", currency="JPY")])
    hold = bank.hold("yen", "inn", 500, currency="JPY")
    for_hold = bank.try_submit([legs.update("inn", state="closed")])
    bank.capture(hold)
    for_balance = bank.try_submit([legs.update("inn", state="closed")])
    bank.hold("yen", "inn", 100, currency="JPY")
    assert "because inn had open holds: 0 JPY held, 500 JPY incoming." in page(for_hold.tx_id)
    assert "because the balance of inn was not 0." in page(for_balance.tx_id)


def test_transactions_of_one_log_entry_each_have_their_own_moment(bank, page):
    ida, shop = accounts(bank, "ida", 10_00)
    first, refused, last = bank.transfer_many([TransferRequest(ida, shop, amount) for amount in (1_00, 20_00, 2_00)])
    assert first.index == last.index
    assert "Balance afterwards ida 9.00 EUR ida-shop 1.00 EUR" in page(first.tx_id)
    assert "because ida had 9.00 EUR." in page(refused.tx_id)
    assert "Balance afterwards" not in page(refused.tx_id)
    assert "Balance afterwards ida 7.00 EUR ida-shop 3.00 EUR" in page(last.tx_id)


def test_balance_afterwards_includes_all_legs(bank, page):
    jon, shop = accounts(bank, "jon", 10_00)
    paid = bank.submit([legs.transfer(jon, shop, 5_00), legs.transfer(shop, jon, 1_00)])
    assert "Balance afterwards jon 6.00 EUR jon-shop 4.00 EUR" in page(paid.tx_id)


def test_tenant_sees_only_its_own_balance(bank_url):
    with SyncBankClient.from_url(bank_url, token=TOKENS["admin"]) as admin:
        rows = admin.list_transfers(prefix="acme:").transfers
    paid = next(row for row in rows if row.ok and not row.source.startswith("acme:"))
    with console(bank_url, "acme") as web:
        balances = read(web, "/transaction", id=paid.tx_id).partition("Balance afterwards")[2]
    assert paid.target in balances
    assert paid.source not in balances


def test_heading_of_an_ended_hold_is_what_was_captured(bank, page):
    kim, shop = accounts(bank, "kim", 60_00)
    bank.hold(kim, shop, 60_00, tx_id="stay")
    bank.capture("stay", 25_00, final=False, tx_id="night")
    assert "Hold stay 35.00 EUR Held 25.00 EUR captured" in page("stay")
    bank.release("stay")
    assert "Hold stay 25.00 EUR Captured 60.00 EUR was held What" in page("stay")
    bank.reverse("night", amount=5_00)
    assert "25.00 EUR Partly refunded 60.00 EUR was held · 5.00 EUR refunded" in page("stay")
    bank.reverse("night")
    assert "Hold stay 25.00 EUR Refunded 60.00 EUR was held" in page("stay")


def test_heading_of_a_hold_that_was_captured_in_full_has_its_amount_once(bank, page):
    hold = bank.hold(*accounts(bank, "kai", 30_00), 30_00)
    bank.capture(hold)
    assert "30.00 EUR Captured What" in page(hold.tx_id)


def test_leg_of_a_reservation_shows_what_was_refunded(bank, page):
    lea, shop = accounts(bank, "lea", 30_00)
    bank.create_account("lea-card", initial_balance=30_00)
    bank.submit([legs.hold(lea, shop, 30_00), legs.hold("lea-card", shop, 10_00)], tx_id="ride")
    bank.reverse(bank.capture("ride#1", 4_00))
    assert "Hold · 30.00 EUR was held · 4.00 EUR captured · 4.00 EUR refunded Refunded 4.00 EUR" in page("ride")


def test_refund_shows_the_state_of_its_original_once(bank, folder):
    mia, shop = accounts(bank, "mia", 10_00)
    bank.submit([legs.transfer(mia, shop, amount) for amount in (1_00, 2_00, 3_00)], tx_id="cart")
    bank.reverse("cart#1", tx_id="first")
    with console(folder, **READERS) as web:
        assert lines(web.get("/transaction?id=first")) == [("cart", "Partly refunded 1.00 EUR refunded 6.00 EUR")]
        bank.reverse_transaction("cart", tx_id="rest")
        assert lines(web.get("/transaction?id=rest")) == [("cart", "Refunded 6.00 EUR")]
