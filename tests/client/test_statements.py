"""Statements and times, on a bank in memory. tests/bankctl has more cases of the statement by value date."""

import json
import random
from contextlib import suppress
from datetime import UTC, date, datetime, timedelta
from itertools import product

import attrs
import pytest

from bankd.client import NEVER, Limit, history_operations, legs, statement_operations
from bankd.client.toolkit import statement_reader
from bankd.embedded import make_node, open_bank_async
from bankd.embedded.sync import SyncEmbeddedBank
from bankd.errors import AccountNotFound, BankError, InsufficientFunds


def at(text):
    return datetime.fromisoformat(text).replace(tzinfo=UTC)


@pytest.fixture(scope="module")
def bank():
    """Ann's account is opened in October 2036, and the clock stands on 2 December."""

    def set_clock(text):
        now_ns[0] = int(at(text).timestamp()) * 10**9 + 600

    now_ns = [0]
    set_clock("2036-10-05")
    with SyncEmbeddedBank(make_node(":memory:", clock_ns=lambda: now_ns[0])) as bank:
        bank.create_account("ann", initial_balance=100)
        bank.create_account("bob", initial_balance=100)
        set_clock("2036-10-31T23:30")  # In Zurich it is November.
        bank.transfer("ann", "bob", 1)
        set_clock("2036-11-05")
        bank.transfer("ann", "bob", 10, tx_id="rent", memo="November")
        bank.try_transfer("ann", "bob", 1000)
        bank.reverse("rent", 4)
        bank.capture(bank.hold("bob", "ann", 30, tx_id="card", expires_in=timedelta(hours=1)), 20)
        set_clock("2036-12-02")
        bank.transfer("bob", "ann", 7, value_date="2036-11-02", tx_id="late")
        yield bank


def figures(statement):
    lines = [(line.day.day, line.entry, line.amount, line.balance) for line in statement.lines]
    return [statement.opening_balance, *lines, statement.closing_balance]


@pytest.mark.parametrize("page", [1, 1000])
def test_a_statement_has_what_moved_money_by_time_or_by_value_date(bank, monkeypatch, page):
    monkeypatch.setattr(statement_reader, "PAGE_RECORDS_MAX", page)
    by_time, by_date = bank.statement("ann", "2036-11"), bank.statement("ann", "2036-11", by="value-date")
    assert figures(by_time) == [99, (5, "transfer", -10, 89), (5, "reversal", 4, 93), (5, "capture", 20, 113), 113]
    assert figures(by_date)[:3] == [99, (2, "transfer", 7, 106), (5, "transfer", -10, 96)]
    assert (by_date.closing_balance, len(by_date.lines)) == (120, 4)
    before_late = bank.get_transfer_status("late").index - 1
    assert bank.statement("ann", "2036-11", by="value-date", at_index=before_late) == by_time


def test_times_are_shown_in_the_time_zone_and_stay_the_same_moments(bank):
    zurich = bank.statement("ann", since=date(2036, 10, 1), until=date(2036, 11, 2), timezone="Europe/Zurich")
    times = [zurich.since, *(line.time for line in zurich.lines), zurich.until]
    shown = ["10-01 00:00+0200", "10-05 02:00+0200", "11-01 00:30+0100", "11-02 00:00+0100"]
    assert [f"{time:%m-%d %H:%M%z}" for time in times] == shown
    assert zurich.until - zurich.since == timedelta(days=32, hours=1)
    line = zurich.to_dict()["lines"][1]
    assert (line["time"], line["local_time"]) == (
        "2036-10-31T23:30:00.000000600Z",
        "2036-11-01T00:30:00.000000600+01:00",
    )
    in_utc = bank.statement("ann", "2036-10")
    assert (in_utc.lines[0].time.tzinfo, "local_time" in in_utc.lines[0].to_dict()) == (UTC, False)


def test_months_and_days_begin_in_the_time_zone(bank):
    assert figures(bank.statement("ann", "2036-10")) == [
        0,
        (5, "account opened", 100, 100),
        (31, "transfer", -1, 99),
        99,
    ]
    zurich = bank.statement("ann", date(2036, 11, 17), timezone="Europe/Zurich")
    assert figures(zurich)[:2] == [100, (1, "transfer", -1, 99)]
    assert (zurich.since, zurich.until) == (at("2036-10-31T23:00"), at("2036-11-30T23:00"))
    assert bank.statement("ann", since=date(2036, 11, 1), until=zurich.until, timezone="Europe/Zurich") == zurich


def test_a_period_is_provisional_until_it_is_over_by_the_clock_of_an_embedded_bank(bank):
    assert [bank.statement("ann", month).provisional for month in ("2036-11", "2036-12")] == [False, True]
    assert not bank.get_balance_at("ann", at=at("2036-12-01")).provisional


@pytest.mark.slow
@pytest.mark.parametrize("zone", ["UTC", "Pacific/Kiritimati", "Pacific/Pago_Pago"])
def test_a_balance_by_value_date_agrees_with_the_trial_balance(monkeypatch, zone):
    monkeypatch.setattr(history_operations, "PAGE_RECORDS_MAX", 3)
    draw, days = random.Random(zone), [date(2036, 11, number) for number in range(1, 12)]
    now_ns = int(at("2036-11-04").timestamp()) * 10**9
    with SyncEmbeddedBank(make_node(":memory:", clock_ns=lambda: now_ns)) as bank:
        for account in "ann", "bob":
            bank.create_account(account, initial_balance=100)
        bank.transfer("ann", "bob", 1, value_date=days[0])  # before the accounts were opened
        bank.transfer("ann", "bob", 2, value_date="9000-01-01")
        for _ in range(30):
            now_ns += 4 * 3600 * 10**9
            payment = (*draw.sample(["ann", "bob"], 2), draw.randint(1, 120))
            bank.try_transfer(*payment, value_date=draw.choice([None, None, *days]))
            with suppress(InsufficientFunds):
                bank.capture(bank.hold(*payment), 1, value_date=draw.choice(days))
        for day, index in product([*days[1:], date.max], [None, 40]):
            dated = {"by": "value-date", "timezone": zone}
            [expected] = bank.trial_balance(at=day, at_index=index, prefix="ann", **dated).accounts
            found = bank.get_balance_at("ann", at=day, at_index=index, **dated)
            assert (found.balance, found.index) == (expected.balance, expected.index)
            assert found.provisional == expected.provisional


@pytest.mark.parametrize(
    ("arguments", "error", "sentence"),
    [
        ({"at_index": 5}, TypeError, "needs at"),
        ({"at": at("2036-11-01T12:00")}, ValueError, "whole days"),
        ({"at": date(2036, 11, 1), "at_index": 999}, BankError, "the log has reached"),
        ({"at": date(2036, 9, 1)}, AccountNotFound, "did not exist then"),
    ],
)
def test_a_wrong_moment_for_a_balance_by_value_date_is_refused(bank, arguments, error, sentence):
    with pytest.raises(error, match=sentence):
        bank.get_balance_at("ann", by="value-date", **arguments)


def test_a_statement_is_ready_for_json(bank):
    made = json.loads(json.dumps(dict(bank.statement("ann", "2036-11"))))
    line = made["lines"][0]
    assert (made["closing_balance"], line["amount"], line["transfer"]["memo"]) == ("113", "-10", "November")


@pytest.mark.parametrize(
    ("arguments", "error", "sentence"),
    [
        ({}, ValueError, "needs one period"),
        ({"month": "2036-11", "until": date(2037, 1, 1)}, ValueError, "needs one period"),
        ({"month": "2036-13"}, ValueError, "is not a month"),
        ({"month": 11}, TypeError, "month must be"),
        ({"month": at("2036-11-01")}, TypeError, "not a datetime"),
        ({"since": datetime(2036, 11, 1)}, ValueError, "no time zone"),
        ({"since": date(2036, 11, 2), "until": date(2036, 11, 1)}, ValueError, "until is before since"),
        ({"month": "2036-11", "timezone": "Europe"}, ValueError, "not a time zone"),
        ({"month": "2036-11", "by": "day"}, ValueError, "time, value-date"),
        ({"month": "2036-11", "at_index": 5}, ValueError, "only with by="),
        ({"since": at("2036-11-01T12:00"), "by": "value-date"}, ValueError, "whole days"),
        ({"month": "2036-11", "by": "value-date", "at_index": 999}, BankError, "has not reached"),
        ({"month": "2036-09"}, AccountNotFound, "opened on 2036-10-05T00:00:00.000Z, after this period"),
        ({"month": "2036-09", "by": "value-date"}, AccountNotFound, "after this period"),
    ],
)
def test_a_wrong_period_is_refused(bank, arguments, error, sentence):
    with pytest.raises(error, match=sentence):
        bank.statement("ann", **arguments)


@pytest.mark.parametrize("by", ["time", "value-date"])
async def test_a_statement_of_several_pages_is_of_one_moment(monkeypatch, by):
    async def run_and_pay(*arguments):
        answer = await run(*arguments)
        await bank.transfer("ann", "bob", 1)
        return answer

    run = statement_reader.run
    for module in (statement_operations, statement_reader):
        monkeypatch.setattr(module, "run", run_and_pay)
    monkeypatch.setattr(statement_reader, "PAGE_RECORDS_MAX", 1)
    async with open_bank_async(":memory:") as bank:
        await bank.create_account("ann", initial_balance=100)
        await bank.submit([legs.open("bob"), *[legs.transfer("ann", "bob", 10)] * 3])
        made = await bank.statement("ann", since=date(2020, 1, 1), by=by)
    # By time, the moment is that of the first page, which comes after the read of the account.
    assert [line.balance for line in made.lines] == [100, 90, 80, 70, *([69] if by == "time" else [])]


def test_results_have_their_times_as_datetimes_which_the_arguments_take(bank):
    rent, card, then = bank.get_transfer_status("rent"), bank.get_hold("card"), at("2036-11-05")
    assert rent.time_ns % 1000 >= 600
    assert rent.time == bank.get_transaction("rent").time == card.created_at == then
    assert bank.statement("ann", "2036-11").lines[0].time == then
    assert card.expires_at == card.rows[0].expires_at == then + timedelta(hours=1)
    assert bank.get_account("ann").created_at == bank.list_changes(after=0).changes[0].time == at("2036-10-05")
    assert next(bank.iter_transfers("ann", since=rent.time)).tx_id == "rent"
    assert bank.get_balance_at("ann", at=rent.time).balance == 99
    assert rent.expires_at is bank.hold("bob", "ann", 1, expires_in=NEVER).expires_at is None
    assert bank.create_account("eve", velocity=[Limit("out", "day", 1)]).velocity[0].resets_at == at("2036-12-03")


@pytest.mark.parametrize("by", ["time", "value-date"])
def test_a_capture_has_the_texts_of_its_hold_unless_it_has_its_own(by, monkeypatch):
    monkeypatch.setattr(statement_reader, "PAGE_RECORDS_MAX", 2)
    with SyncEmbeddedBank(make_node(":memory:")) as bank:
        bank.create_account("eva", initial_balance=100_00)
        bank.submit([legs.open("shop"), legs.open("bob")])
        bank.transfer("eva", "shop", 1, memo="Fee", reference="F-1")
        bakery = bank.hold("eva", "shop", 25_00, tx_id="bakery", memo="Bakery Korn", reference="B-1")
        bank.capture(bakery, 2, final=False)
        bank.capture(bakery, 3, memo="Cake")
        bank.submit([legs.capture(bakery, 4, beyond_hold=True)], tx_id="late", reference="B-2")  # The hold has ended.
        bank.submit([legs.hold("eva", "shop", 5), legs.hold("eva", "bob", 1)], tx_id="cart", memo="Cart")
        bank.capture("cart#1")
        # A capture beyond a hold may name the hold of other accounts, whose texts it must not show.
        foreign = attrs.evolve(bank.get_hold("bakery"), target="bob")
        bank.submit([legs.capture(foreign, 6, beyond_hold=True)], tx_id="foreign")
        lines = bank.statement("eva", since=date(2020, 1, 1), by=by).lines
    assert [(line.amount, line.memo, line.reference) for line in lines] == [
        (100_00, "", ""),
        (-1, "Fee", "F-1"),
        (-2, "Bakery Korn", "B-1"),
        (-3, "Cake", "B-1"),
        (-4, "Bakery Korn", "B-2"),
        (-5, "Cart", ""),
        (-6, "", ""),
    ]
    assert (lines[2]["memo"], lines[2]["reference"], lines[2].transfer.memo) == ("Bakery Korn", "B-1", "")
