"""Trial balances on a bank in memory. tests/core/ledger/reads/test_past_balances.py has the history files."""

import json
import pickle
from datetime import UTC, datetime, timedelta

import pytest

from bankd.client import NO_FLOOR, TrialBalance
from bankd.embedded import make_node, open_bank_async
from bankd.embedded.sync import SyncEmbeddedBank
from bankd.errors import BankError

UNKNOWN = ("floor", "ceiling", "state", "labels", "updated_index", "held", "incoming", "available", "velocity")


def at(text):
    return datetime.fromisoformat(text).replace(tzinfo=UTC)


@pytest.fixture(scope="module")
def bank():
    """The clock stands on 2 December 2036."""

    def set_clock(text):
        now_ns[0] = int(at(text).timestamp()) * 10**9

    now_ns = [0]
    set_clock("2036-10-05")
    with SyncEmbeddedBank(make_node(":memory:", clock_ns=lambda: now_ns[0])) as bank:
        bank.create_account("ann", initial_balance=100)
        bank.create_account("bob", initial_balance=50)
        set_clock("2036-11-05")
        bank.transfer("ann", "bob", 10)
        bank.add_currency("JPY", exponent=0)
        bank.create_account("yen:ext", currency="JPY", floor=NO_FLOOR)
        bank.create_account("yen:ann", currency="JPY", labels={"tier": "gold"})
        bank.transfer("yen:ext", "yen:ann", 500, currency="JPY")
        bank.hold("ann", "bob", 30, expires_in=timedelta(days=90))  # An expiry could get an entry of its own.
        set_clock("2036-12-01")
        bank.transfer("bob", "ann", 7, tx_id="at midnight")
        bank.create_account("eve", initial_balance=1)
        set_clock("2036-12-02")
        yield bank


def balances(accounts):
    return {one.account: one.balance for one in accounts}


def totals(found):
    return [(one.currency.code, one.balance, one.positive, one.accounts) for one in found.sums]


@pytest.mark.parametrize("page", [2, 1000])
def test_a_trial_balance_has_the_accounts_of_then_and_sums_that_are_0(bank, monkeypatch, page):
    monkeypatch.setattr("bankd.client.account_operations.PAGE_RECORDS_MAX", page)
    found = bank.trial_balance(at=at("2036-12-01"))
    assert balances(found.accounts) == {"@opening": -150, "ann": 90, "bob": 60, "yen:ann": 500, "yen:ext": -500}
    assert totals(found) == [("", 0, 150, 3), ("JPY", 0, 500, 2)]
    assert (found.index + 1, found.is_balanced) == (bank.get_transfer_status("at midnight").index, True)
    assert not found.provisional
    assert bank.trial_balance(at_index=found.index) == found


def test_lists_sums_statements_and_single_balances_agree_with_it(bank):
    found = bank.trial_balance(at=at("2036-12-01"))
    for moment in ({"at": at("2036-12-01")}, {"at_index": found.index}):
        assert tuple(bank.iter_accounts(system=True, **moment)) == found.accounts
        assert bank.sum_balances(system=True, **moment).sums == found.sums
    for account in found.accounts[1:]:
        november, december = [bank.statement(account.account, month) for month in ("2036-11", "2036-12")]
        single = bank.get_balance_at(account.account, at=at("2036-12-01"))
        assert account.balance == november.closing_balance == december.opening_balance == single.balance


def test_what_is_not_known_of_the_past_is_none(bank):
    found = bank.trial_balance(at=at("2036-12-01"))
    assert {getattr(one, name) for one in found.accounts for name in UNKNOWN} == {None}
    assert not {*UNKNOWN} & {key for one in json.loads(json.dumps(found.to_dict()))["accounts"] for key in one}
    single = bank.get_balance_at("ann", at=at("2036-12-01"))
    assert {single.held, single.incoming, single.available, found.sums[0].held, found.sums[0].incoming} == {None}
    assert pickle.loads(pickle.dumps(found)) == found


def test_selected_accounts_have_their_own_sums(bank):
    found = bank.trial_balance(at=at("2036-12-01"), prefix="yen:", labels={"tier": "gold"})
    assert (totals(found), found.is_balanced) == ([("JPY", 500, 500, 1)], False)


@pytest.mark.parametrize("time", ["2036-10-05", "1960-01-01"])
def test_before_the_first_account_there_is_only_the_one_of_the_bank(bank, time):
    assert balances(bank.trial_balance(at=at(time)).accounts) == {"@opening": 0}


def test_a_time_that_has_not_come_has_the_present_balances_and_says_so(bank):
    found = bank.trial_balance(at=at("2036-12-03"))
    assert balances(found.accounts) == balances(bank.iter_accounts(system=True))
    others = [bank.sum_balances(at=at("2036-12-03")), *bank.iter_accounts(at=at("2036-12-03"))]
    assert {one.to_dict()["provisional"] for one in [found, *others]} == {True}


def test_a_moment_that_cannot_be_meant_is_refused(bank):
    for call in (bank.trial_balance, bank.sum_balances):
        with pytest.raises(BankError, match="the accounts after index 999 were asked for"):
            call(at_index=999)
        with pytest.raises(ValueError, match="at has no time zone"):
            call(at=at("2036-12-01").replace(tzinfo=None))
        with pytest.raises(ValueError, match="multiply seconds by"):
            call(at=1_790_000_001)


async def test_the_async_client_has_the_same_calls():
    async with open_bank_async(":memory:") as bank:
        opened = await bank.create_account("ann", initial_balance=5)
        await bank.create_account("bob")
        found = await bank.trial_balance(at_index=opened.index)
        assert isinstance(found, TrialBalance)
        assert [one async for one in bank.iter_accounts(system=True, at_index=opened.index)] == list(found.accounts)
    assert balances(found.accounts) == {"@opening": -5, "ann": 5}
