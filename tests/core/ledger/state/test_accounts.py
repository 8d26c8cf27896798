"""The settings of an account bind plain transfers, however the account came by them."""

import pytest

from bankd.core.ledger.core import Ledger
from bankd.core.ledger.queries import (
    ListAccounts,
)
from bankd.core.velocity import pack_limits
from bankd.types import BALANCE_MAX, BALANCE_MIN, NO_FLOOR, Reason
from bankd.values.velocity_limits import Limit
from tests.core.ledger.bank import Bank, restored
from tests.core.ledger.legs import (
    currency,
    hold,
    open_,
    pay,
    submit,
    update,
)
from tests.core.ledger.timed_bank import DAY, TimedBank, town


def limit(direction):
    return pack_limits([Limit(direction, "day", 0)])


@pytest.mark.parametrize("how", ["opened", "updated", "restored", "after holds"])
@pytest.mark.parametrize(
    ("settings", "debit", "credit"),
    [
        ({}, "OK", "OK"),
        ({"state": "no-debits"}, "ACCOUNT_FROZEN", "OK"),
        ({"state": "no-credits"}, "OK", "ACCOUNT_FROZEN"),
        ({"spend_until": TimedBank().time_ns}, "ACCOUNT_EXPIRED", "OK"),
        ({"velocity": limit("out")}, "VELOCITY_EXCEEDED", "OK"),
        ({"velocity": limit("in")}, "OK", "VELOCITY_EXCEEDED"),
        ({"floor": BALANCE_MAX - 1}, "INSUFFICIENT_FUNDS", "OK"),
        ({"ceiling": BALANCE_MIN + 1}, "OK", "CEILING_EXCEEDED"),
    ],
)
def test_a_setting_refuses_debits_or_credits(monkeypatch, how, settings, debit, credit):
    monkeypatch.setattr("bankd.core.ledger.frozen.ROWS_MAX", 4)
    bank, settings = town(), {"floor": NO_FLOOR} | settings
    legs = [open_("x"), update("x", **settings)] if how == "updated" else [open_("x", **settings)]
    assert bank.run(*legs) == "OK"
    if how == "restored":
        bank.ledger = restored(bank.ledger.freeze().blocks())
    if how == "after holds":
        assert bank.run(hold("x", "capped", 30, force=True), hold("ann", "x", 100, force=True)) == "OK"
        assert bank.run(pay("ann", "shop", 1)) == "INSUFFICIENT_FUNDS"
        assert bank.run(pay("ext", "capped", 1)) == "CEILING_EXCEEDED"
        bank.wait(7 * DAY)
    bank.submit(("debit", "x", "ext", 1), ("credit", "ext", "x", 1))
    assert (bank.status("debit").reason.name, bank.status("credit").reason.name) == (debit, credit)


@pytest.mark.parametrize("frozen", ["ext", "shop"])
def test_the_end_of_the_largest_hold_does_not_unfreeze_an_account(frozen):
    bank, pair = town(), ("ext", "shop")
    assert bank.run(pay("shop", "ext", 5, force=True), hold(*pair, BALANCE_MAX), update(frozen, state="frozen")) == "OK"
    bank.wait(7 * DAY)
    assert bank.run(pay(*pair, 1)) == "ACCOUNT_FROZEN"


@pytest.mark.parametrize(
    "leg", [open_("b", currency="JPY"), open_("b", account_labels={"k": "v"}), update("a", floor=0)]
)
def test_a_snapshot_keeps_the_only_setting_that_differs_from_the_defaults(leg):
    bank = Bank()
    assert submit(bank, "t", currency("JPY", 0), open_("a"), leg).reason is Reason.OK
    assert restored(bank.ledger.freeze().blocks()).read(ListAccounts()) == bank.ledger.read(ListAccounts())


def test_an_empty_bank_lists_the_opening_account_once():
    pages = [Ledger().read(ListAccounts(after, system=True)) for after in ("", "@opening")]
    assert [len(page.records) for page in pages] == [1, 0]


def test_a_snapshot_keeps_the_limits_of_accounts_at_both_ends_of_its_blocks(monkeypatch):
    monkeypatch.setattr("bankd.core.ledger.frozen.ROWS_MAX", 2)
    bank = TimedBank()
    bank.run(*[open_(name, velocity=limit("out")) for name in "abcde"])
    assert restored(bank.ledger.freeze().blocks()).read(ListAccounts()) == bank.ledger.read(ListAccounts())
