"""The reminders and the sweep of the guide to credit that ends, while other jobs and payments run."""

import re
from contextlib import suppress
from datetime import UTC, datetime, time, timedelta
from functools import partial
from types import SimpleNamespace

import pytest

from bankd import NO_FLOOR, Prefix, legs
from bankd.client import account_operations
from bankd.errors import CheckFailed
from bankd.testing import open_memory_bank
from tests import ROOT
from tests.project.recipes.history import History, for_seeds
from tests.project.recipes.page import START, money_in

PAGE = (ROOT / "docs/guide/expiry.md").read_text()
HOUR = timedelta(hours=1)


def day(number):
    return START + timedelta(days=number)


def programs(bank):
    """Return the functions of the page, without its examples."""
    names = {"bank": bank}
    exec("\n".join(re.findall(r"^from .* import .*\n|^def .*\n(?: .*\n)+", PAGE, re.MULTILINE)), names)
    return names


@pytest.fixture
def bank(monkeypatch):
    monkeypatch.setattr(account_operations, "PAGE_RECORDS_MAX", 2)  # so that other calls come between the pages
    with open_memory_bank(start=START, seed=1) as bank:
        yield bank


def give(bank, grants, currency=""):
    steps = [legs.open(name, currency=currency, floor=NO_FLOOR) for name in ("grants", "revenue")]
    for name, (amount, end) in grants.items():
        steps.append(legs.open(f"credit:{name}", currency=currency, spend_until=end))
        steps.append(legs.transfer("grants", f"credit:{name}", amount, currency=currency))
    bank.submit(steps)


@for_seeds
@pytest.mark.parametrize("currency", ["", "USD"])
def test_the_sweep_takes_only_the_expired_credit_that_was_not_used(bank, seed, currency):
    bank.add_currency("USD", exponent=2)
    grants = {"ann:welcome": (25_00, day(1)), "ann:spring": (10_00, day(1)), "ann:paid": (50_00, day(10**4))}
    give(bank, grants | {"ben:welcome": (7_00, day(2))}, currency)
    history = History(bank, seed, jumps=[HOUR])
    costs = [history.dice.randint(0, 8_00) for _ in range(3)]
    for number in range(3):
        bank.reserve(Prefix("credit:ann:"), "revenue", 8_00, currency=currency, tx_id=f"job-{number}")
    bank.clock.set(day(2))
    sweep = partial(programs(bank)["sweep"], day(10**5))  # The job's clock is far ahead.
    settlements = [partial(bank.settle, f"job-{n}", cost, tx_id=f"done-{n}") for n, cost in enumerate(costs)]
    assert all(history.run([sweep, *settlements, sweep]))
    sweep()
    left = {name: balance for name, (balance, _) in money_in(bank).items() if balance}
    assert left == {"credit:ann:paid": 50_00, "revenue": sum(costs), "grants": -50_00 - sum(costs)}


@for_seeds
def test_the_sweep_leaves_the_credit_that_support_has_renewed(bank, seed):
    names = [f"c{number}:welcome" for number in range(5)]
    give(bank, dict.fromkeys(names, (5_00, day(1))))
    bank.clock.set(day(2))
    renewed = set()

    def renew(account):
        with suppress(CheckFailed):  # The sweep came first.
            bank.submit([legs.check(account, balance_min=1), legs.update(account, spend_until=day(99))], tx_id=account)
            renewed.add(account)

    renewals = [partial(renew, f"credit:{name}") for name in names]
    sweep = partial(programs(bank)["sweep"], day(2))
    assert all(History(bank, seed, jumps=[HOUR]).run([*renewals, sweep, sweep]))
    assert {name for name, money in money_in(bank).items() if money == (5_00, 0)} == renewed != set()


def test_the_sweep_leaves_an_account_that_is_renewed_and_reserved_or_closed_after_it_was_read(bank):
    give(bank, dict.fromkeys(["ann:welcome", "ben:welcome", "cat:welcome"], (5_00, day(1))))
    bank.clock.set(day(2))
    read = list(bank.iter_accounts(prefix="credit:"))
    bank.update_account("credit:ann:welcome", spend_until=day(99))
    bank.hold("credit:ann:welcome", "grants", 5_00)
    bank.close_account("credit:ben:welcome", sweep_to="grants", sweep_expired=True)
    programs(SimpleNamespace(iter_accounts=lambda **_: read, submit=bank.submit))["sweep"](day(2))
    left = [(one.balance, one.held, one.floor) for one in bank.iter_accounts(prefix="credit:")]
    assert left == [(5_00, 5_00, 0), (0, 0, 0), (0, 0, 0)]


@pytest.mark.slow
@for_seeds
def test_a_customer_gets_one_reminder_for_each_end_of_credit_that_is_left(bank, seed):
    grants = {
        "ann:a": (10_00, day(31)),
        "ann:b": (2_00, day(31)),
        "ann:c": (1_05, day(45)),
        "ann:paid": (9_00, None),
        "ben:spent": (4_00, day(31)),
        "cy:old": (3_00, day(-1)),
        "di:later": (6_00, day(90)),
        "eve:busy": (8_00, day(40)),
    }
    give(bank, grants)
    bank.transfer("credit:ben:spent", "revenue", 4_00)
    history, jobs, mails = History(bank, seed, jumps=[HOUR]), programs(bank), {}

    def send(key, customer, text):
        history.pause(may_lose=True)
        mails.setdefault(key, (customer, text))
        history.pause(may_lose=True)

    for today in (20, 25, 28, 34, 39, 44, 50):
        bank.clock.set(day(today))
        calls = [lambda: jobs["remind"](bank.clock.now, send), lambda: jobs["sweep"](bank.clock.now)]
        if today == 34:
            calls.append(partial(bank.transfer, "credit:eve:busy", "revenue", 1_00, tx_id="job"))
        assert all(history.run(calls))
        assert today > 20 or not mails
    ann, eve, ann_again = mails.values()
    assert ann == ("ann", "12.00 of your credit end on 31 January")
    assert eve in [("eve", f"{amount} of your credit end on 9 February") for amount in ("8.00", "7.00")]
    assert ann_again == ("ann", "1.05 of your credit end on 14 February")


def test_the_notice_has_only_the_credit_that_ends_first(bank):
    give(bank, {"ann:a": (1_00, day(20)), "ann:b": (2_00, day(9)), "ann:c": (4_00, day(9)), "anna:a": (8, day(1))})
    assert programs(bank)["next_notice"]("ann", bank.clock.now) == "6.00 of your credit end on 9 January"


def test_a_reminder_names_a_whole_day_and_counts_credit_that_is_reserved(bank):
    give(bank, {"ann:a": (12_00, datetime.combine(day(3), time(9), UTC))})
    bank.hold("credit:ann:a", "revenue", 11_50)
    texts = []
    programs(bank)["remind"](bank.clock.now, lambda key, customer, text: texts.append(text))
    assert texts == ["12.00 of your credit end on 3 January"]
