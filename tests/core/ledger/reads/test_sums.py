"""Sums and lists of accounts by prefix and label (K36)."""

import pytest

from bankd.core.labels import pack_labels
from bankd.core.ledger.queries import ListAccounts, SumBalances
from bankd.core.ledger.reads import sums
from bankd.core.ledger.state import accounts
from bankd.types import BALANCE_MAX, NO_FLOOR
from tests.core.ledger.bank import Bank, create
from tests.core.ledger.legs import currency, hold, open_, pay, submit, update

GOLD = pack_labels({"tier": "gold"})


def shops():
    bank = Bank()
    bank.apply(create("shop", 1), create("shop:1", 10), create("shop:2", 200), create("shoq", 3000))
    submit(
        bank,
        "setup",
        currency("JPY", 0),
        open_("ext:yen", currency="JPY", floor=NO_FLOOR),
        open_("shop:3", currency="JPY", account_labels={"tier": "gold", "region": "jp"}),
        update("shop:1", account_labels={"tier": "gold"}),
        update("shop:2", account_labels={"tier": "golden"}),
        pay("ext:yen", "shop:3", 5, currency="JPY"),
    )
    return bank


def summed(found):
    return {one.currency.code: (one.balance, one.accounts) for one in found.sums}


@pytest.mark.parametrize(
    ("conditions", "ids", "expected"),
    [
        ({"prefix": "shop:"}, ["shop:1", "shop:2", "shop:3"], {"": (210, 2), "JPY": (5, 1)}),
        ({"prefix": "shop:2"}, ["shop:2"], {"": (200, 1)}),
        ({"labels": GOLD}, ["shop:1", "shop:3"], {"": (10, 1), "JPY": (5, 1)}),
        ({"labels": pack_labels({"tier": "gold", "region": "jp"})}, ["shop:3"], {"JPY": (5, 1)}),
        ({"prefix": "@"}, [], {}),
        ({"prefix": "@", "system": True}, ["@opening"], {"": (-3211, 1)}),
    ],
)
def test_a_sum_has_the_accounts_that_a_list_has(conditions, ids, expected, monkeypatch):
    monkeypatch.setattr(accounts, "IDS_READ_MAX", 1)
    ledger = shops().ledger
    pages = [ledger.read(ListAccounts(limit=1, **conditions))]
    while pages[-1].more:
        after = pages[-1].next_after or pages[-1].records[-1].account
        pages.append(ledger.read(ListAccounts(after, limit=1, **conditions)))
    assert [record.account for page in pages for record in page.records] == ids
    assert summed(ledger.read(SumBalances(**conditions))) == expected


def test_a_sum_may_pass_64_bits():
    bank = Bank()
    for name in "ab":
        legs = (
            open_(f"ext:{name}", floor=NO_FLOOR),
            open_(f"rich:{name}"),
            pay(f"ext:{name}", f"rich:{name}", BALANCE_MAX),
        )
        submit(bank, name, *legs)
    assert summed(bank.ledger.read(SumBalances("rich:"))) == {"": (2 * BALANCE_MAX, 2)}


@pytest.mark.parametrize("step_accounts", [1, 3, 100])
@pytest.mark.parametrize("system", [False, True])
def test_a_sum_by_columns_equals_the_sum_account_by_account(monkeypatch, step_accounts, system):
    bank = shops()
    for name, amount in (("a", BALANCE_MAX), ("b", BALANCE_MAX), ("c", 2**32 - 1), ("d", 2**32)):
        opened = open_(f"ext:{name}", floor=NO_FLOOR), open_(f"rich:{name}")
        submit(bank, name, *opened, pay(f"ext:{name}", f"rich:{name}", amount))
    submit(bank, "held", hold("shop:2", "shop:1", 7), hold("shop:3", "ext:yen", 2, currency="JPY"))
    one_by_one = bank.ledger.read(SumBalances(system=system))
    assert [(one.held, one.incoming) for one in one_by_one.sums] == [(7, 7), (2, 2)]
    monkeypatch.setattr(sums, "STEP_ACCOUNTS", step_accounts)
    monkeypatch.setattr(sums, "FEW_ACCOUNTS", 0)
    monkeypatch.delattr(sums.Summation, "_add_each")
    assert bank.ledger.read(SumBalances(system=system)) == one_by_one


def test_a_sum_is_of_the_moment_when_it_began_and_a_later_one_does_not_share_it(monkeypatch):
    monkeypatch.setattr(sums, "STEP_ACCOUNTS", 1)
    bank, first, second = shops(), SumBalances(labels=GOLD), SumBalances(labels=GOLD)
    index = bank.ledger.applied_index
    monkeypatch.setattr(accounts, "FEW_ACCOUNTS", 0)
    assert not bank.ledger.prepare(first)
    submit(bank, "t", pay("shoq", "shop:1", 7), update("shop:3", account_labels={"tier": ""}))
    later, earlier = bank.ledger.read(second), bank.ledger.read(first)
    assert (earlier.index, summed(earlier)) == (index, {"": (10, 1), "JPY": (5, 1)})
    assert (later.index, summed(later)) == (index + 1, {"": (17, 1)})
