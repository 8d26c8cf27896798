"""Turnover on a bank in memory. tests/books/export/test_turnover.py checks its figures over random histories."""

import json
import pickle
from datetime import UTC, date, datetime

import pytest

from bankd.books import Chart, balance_sheet
from bankd.client import NO_FLOOR
from bankd.embedded import make_node, open_bank_async
from bankd.embedded.sync import SyncEmbeddedBank
from bankd.errors import BankError, InvalidArgument

GROUPS = {"Customers": ["wallet:*"], "Processor": ["ext"]}
LOANS = {"Assets:Loans": ["loan:*:principal"], "Assets:Other": ["loan:*"], "Liabilities": ["*"]}


@pytest.fixture
def bank():
    """70 were booked in December, with a value date in November. The clock stands on 2 December 2036."""

    def set_clock(text):
        now_ns[0] = int(datetime.fromisoformat(text).replace(tzinfo=UTC).timestamp()) * 10**9

    now_ns = [0]
    set_clock("2036-10-05")
    with SyncEmbeddedBank(make_node(":memory:", clock_ns=lambda: now_ns[0])) as bank:
        bank.create_account("ext", floor=NO_FLOOR)
        bank.create_account("wallet:ann", initial_balance=100)
        set_clock("2036-11-30T23:30")
        bank.create_account("fees", initial_balance=1)
        bank.transfer("wallet:ann", "fees", 10)
        set_clock("2036-12-02")
        bank.create_account("wallet:bob", labels={"tier": "gold"})
        bank.create_account("wallet:eve")
        bank.transfer("ext", "wallet:bob", 70, value_date=date(2036, 11, 20))
        yield bank


def figures(lines):
    return {one.name: (one.opening_balance, one.debits, one.credits, one.count, one.closing_balance) for one in lines}


def test_by_value_date_a_month_has_what_was_dated_back_into_it_and_the_account_that_got_it(bank):
    found = bank.turnover("2036-11")
    assert figures(found.accounts) == {
        "@opening": (-100, 1, 0, 1, -101),
        "ext": (0, 70, 0, 1, -70),
        "fees": (0, 0, 11, 2, 11),
        "wallet:ann": (100, 10, 0, 1, 90),
        "wallet:bob": (0, 0, 70, 1, 70),
    }
    assert figures(found.totals) == {"": (0, 81, 81, 6, 0)}
    assert (found.provisional, found.closed, found.until) == (False, False, datetime(2036, 12, 1, tzinfo=UTC))
    assert "wallet:bob" not in figures(bank.turnover("2036-11", by="time").accounts)
    assert "fees" not in figures(bank.turnover("2036-11", timezone="Europe/Zurich").accounts)
    assert pickle.loads(pickle.dumps(found)) == found
    assert json.loads(json.dumps(found.to_dict()))["totals"][0]["debits"] == "81"


def test_a_period_may_lack_one_end(bank):
    assert figures(bank.turnover(until=date(2036, 12, 1)).totals) == {"": (0, 181, 181, 8, 0)}
    endless = bank.turnover(since=date(2036, 12, 1), by="time", prefix="wallet:")
    assert (figures(endless.totals), endless.provisional) == ({"": (90, 0, 70, 1, 160)}, True)


def test_page_token_continues_with_the_figures_of_the_first_page(bank):
    whole = bank.turnover("2036-11")
    pages = [bank.turnover("2036-11", limit=2, page_token=None)]
    bank.transfer("wallet:ann", "wallet:bob", 1, value_date="2036-11-15")
    while pages[-1].more:
        pages.append(bank.turnover("2036-11", limit=2, page_token=pages[-1].next_page_token))
    assert tuple(line for page in pages for line in page.accounts) == whole.accounts
    assert (len(pages), pages[-1].next_page_token) == (3, "")
    with pytest.raises(ValueError, match="must be the next_page_token of a turnover"):
        bank.turnover("2036-11", page_token="wallet:ann")
    with pytest.raises(ValueError, match="which is after at_index"):
        bank.turnover("2036-11", page_token=pages[0].next_page_token, at_index=pages[0].index - 1)


def test_groups_are_added_up_and_lead_to_their_accounts(bank):
    found = bank.turnover("2036-11", groups=GROUPS, daily=True)
    assert [(one.name, one.accounts, one.days) for one in found.groups + found.unmatched] == [
        ("Customers", 2, {date(2036, 11, 20): 70, date(2036, 11, 30): -10}),
        ("Processor", 1, {date(2036, 11, 20): -70}),
        ("", 2, {date(2036, 11, 30): 10}),
    ]
    assert (found.accounts, found.unmatched_accounts) == ((), ("@opening", "fees"))
    first = bank.turnover("2036-11", groups=GROUPS, group="Customers", limit=1)
    rest = bank.turnover("2036-11", groups=GROUPS, group="Customers", after=first.next_after, at_index=first.index)
    assert ([*figures(first.accounts)], [*figures(rest.accounts)]) == (["wallet:ann"], ["wallet:bob"])
    assert (rest.next_after, rest.totals) == ("", found.totals)
    assert [*figures(bank.turnover("2036-11", groups=GROUPS, group="").accounts)] == ["@opening", "fees"]
    assert bank.turnover("2036-11", groups={}).unmatched == found.totals


def test_a_star_between_colons_is_a_wildcard_only_in_a_chart(bank):
    debts = {"loan:7:principal": 1, "loan:8:principal": 2, "loan:*:principal": 4, "loan:7:old:principal": 8}
    for account, amount in debts.items():
        bank.create_account(account, floor=NO_FLOOR)
        bank.transfer(account, "ext", amount)
    chart = Chart(LOANS)
    lines = {line.name: line.amount for line in balance_sheet(bank, chart, "2036-12").lines}
    assert (lines["Assets:Loans"], lines["Assets:Other"]) == (7, 8)
    for groups, count in (LOANS, 1), (chart.groups, 3), (pickle.loads(pickle.dumps(chart)).groups, 3):
        assert len(bank.turnover("2036-12", groups=groups, group="Assets:Loans").accounts) == count


def test_a_closed_period_has_the_index_of_its_closing_whatever_follows(bank):
    closing = bank.close_period("2036-10")
    before = bank.turnover("2036-10")
    bank.transfer("ext", "fees", 5, value_date=date(2036, 11, 1))
    for by in ("time", "value-date"):
        found = bank.turnover("2036-10", by=by, timezone="Pacific/Pago_Pago")
        assert (found.index, found.closed, found.accounts) == (closing.index, True, before.accounts)
    later = bank.turnover(since=date(2036, 10, 1), until=date(2036, 11, 2))
    assert (later.closed, later.index > closing.index) == (False, True)
    assert not bank.turnover("2036-10", at_index=closing.index - 1).closed


def test_a_trial_balance_by_value_date_has_the_closing_balances_of_the_statements(bank):
    found = bank.trial_balance(at=date(2036, 12, 1), by="value-date")
    balances = {one.account: one.balance for one in found.accounts}
    assert balances == {"@opening": -101, "ext": -70, "fees": 11, "wallet:ann": 90, "wallet:bob": 70}
    assert [(one.balance, one.positive, one.accounts) for one in found.sums] == [(0, 171, 5)]
    [gold] = bank.trial_balance(at=date(2036, 12, 1), by="value-date", labels={"tier": "gold"}).accounts
    assert (gold.account, gold.balance, gold.index, gold.held) == ("wallet:bob", 70, found.index, None)
    with pytest.raises(ValueError, match="needs at"):
        bank.trial_balance(by="value-date")


@pytest.mark.slow
def test_wrong_arguments_are_named(bank, monkeypatch):
    november, many = {"month": "2036-11"}, [str(number) for number in range(5001)]
    for arguments, error, words in [
        ({}, ValueError, "needs a period"),
        ({**november, "until": date(2036, 12, 1)}, ValueError, "a turnover needs one period"),
        ({"since": datetime(2036, 11, 1, 5, tzinfo=UTC)}, ValueError, "whole days"),
        ({**november, "daily": True}, ValueError, "daily needs groups"),
        ({"since": date(2035, 1, 1), "until": date(2036, 1, 3), "groups": {}, "daily": True}, ValueError, "366 days"),
        ({**november, "groups": GROUPS, "limit": 5}, ValueError, "need a group"),
        ({**november, "limit": 0}, ValueError, "1 or more"),
        ({**november, "groups": {"A": "wallet:*"}}, TypeError, "a list of patterns"),
        ({**november, "groups": {"A": ["x*"], "B": ["x*"]}}, InvalidArgument, "'x\\*' is in the groups more than once"),
        ({**november, "groups": {"": ["x"]}}, InvalidArgument, "1 to 256 bytes"),
        ({**november, "groups": {"A": many}}, InvalidArgument, "at most 5000 patterns"),
        ({**november, "groups": GROUPS, "group": "Other"}, InvalidArgument, "no group has the name 'Other'"),
        ({**november, "at_index": 10**6}, BankError, "the log has reached index"),
    ]:
        with pytest.raises(error, match=words):
            bank.turnover(**arguments)
    longest = {f"{name:_>256}": [f"{name:_>128}*"] for name in many[1:]}
    assert bank.turnover(since=date(2036, 1, 1), until=date(2037, 1, 1), groups=longest, daily=True).unmatched
    monkeypatch.setattr("bankd.core.ledger.reads.turnover.TURNOVER_CHANGES_MAX", 89)
    with pytest.raises(InvalidArgument, match="ask for a shorter period"):
        bank.turnover("2036-11", groups=GROUPS, daily=True)


async def test_the_async_client_has_the_same_call():
    async with open_bank_async(":memory:") as bank:
        await bank.create_account("ann", initial_balance=5)
        assert (await bank.turnover(since=date(2020, 1, 1), prefix="a")).accounts[0].credits == 5


def test_balances_by_value_date_are_whole_if_they_need_several_pages(bank, monkeypatch):
    def balances():
        return [
            (one.account, one.balance) for one in bank.trial_balance(at=date(2036, 12, 1), by="value-date").accounts
        ]

    whole = balances()
    assert ("wallet:bob", 70) in whole
    monkeypatch.setattr("bankd.client.turnover.PAGE_RECORDS_MAX", 2)
    monkeypatch.setattr("bankd.client.account_operations.PAGE_RECORDS_MAX", 2)
    assert balances() == whole
