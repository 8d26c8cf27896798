"""A refusal names what stood in the way: a velocity limit, sources that were left out, or a closed account."""

from datetime import timedelta

import pytest

from bankd import errors
from bankd.client import NO_FLOOR, Limit, Prefix, legs
from bankd.client.spending import operations
from bankd.client.toolkit.answers import is_repeated
from bankd.testing import open_memory_bank
from tests.client.spending.helpers import grant

DAILY = Limit("out", "day", amount=50)


@pytest.fixture
def bank():
    with open_memory_bank() as bank:
        bank.submit([legs.open("ext", floor=NO_FLOOR), legs.open("shop")])
        yield bank


def grant_each(bank, count, amount):
    names = [f"ann:{number:04}" for number in range(count)]
    for first in range(0, count, 500):
        some = names[first : first + 500]
        bank.submit([*map(legs.open, some), *[legs.transfer("ext", name, amount) for name in some]])


@pytest.mark.parametrize("sources", [Prefix("ann:"), ["ann:paid", "ann:promo"]])
@pytest.mark.parametrize("call", ["spend", "reserve"])
def test_limit_of_an_earlier_source_is_named_also_to_a_retry(bank, call, sources):
    grant(bank, "ann:paid", 100, velocity=[Limit("in", "day", count=1), DAILY, Limit("out", "week", amount=70)])
    grant(bank, "ann:promo", 5)
    for is_retry in (False, True):
        with pytest.raises(errors.InsufficientFunds, match=r"give 55 .* ann:paid had used 0 of its outgoing") as caught:
            getattr(bank, call)(sources, "shop", 60, tx_id="t")
        error = caught.value
        assert (error.reason, error.exceeded.limit, error.metadata["account"]) == (
            "INSUFFICIENT_FUNDS",
            DAILY,
            "ann:paid",
        )
        assert is_repeated(error) is is_retry


def test_limit_that_held_nothing_back_then_is_not_named(bank):
    grant(bank, "ann:paid", 50, velocity=[DAILY])
    grant(bank, "ann:promo", 5)
    assert bank.try_spend(Prefix("ann:"), "shop", 60, tx_id="t").error.exceeded is None
    bank.clock.advance(timedelta(days=1))
    bank.transfer("ext", "ann:paid", 100)
    assert bank.try_spend(Prefix("ann:"), "shop", 60, tx_id="t").error.exceeded is None


def test_limit_of_the_last_source_is_named_if_money_is_missing_too(bank):
    grant(bank, "ann:promo", 5)
    grant(bank, "ann:wallet", 100, velocity=[DAILY])
    error = bank.try_spend(Prefix("ann:"), "shop", 200).error
    assert (error.reason, error.exceeded.limit) == ("INSUFFICIENT_FUNDS", DAILY)


def test_retry_after_a_top_up_does_not_call_the_limit_the_cause_of_its_refusal(bank):
    grant(bank, "ann:paid", 10, velocity=[DAILY])
    grant(bank, "ann:promo", 5)
    assert bank.try_spend(Prefix("ann:"), "shop", 60, tx_id="t").error.exceeded is None
    bank.transfer("ext", "ann:paid", 100)
    with pytest.raises(errors.InsufficientFunds, match=r"give 15 .* looked afterwards, a velocity limit"):
        bank.spend(Prefix("ann:"), "shop", 60, tx_id="t")


def test_payment_from_an_outdated_list_finds_money_behind_the_first_100_accounts(bank, monkeypatch):
    async def overtaken(client, row, *more):
        monkeypatch.undo()
        bank.spend(Prefix("ann:"), "shop", 110)
        return await operations.send_row(client, row, *more)

    grant_each(bank, 120, 1)
    monkeypatch.setattr(operations, "send_row", overtaken)
    assert bank.try_spend(Prefix("ann:"), "shop", 10).ok


@pytest.mark.slow
def test_refusal_says_how_many_accounts_with_money_were_left_out(bank):
    grant_each(bank, 1003, 1)
    done = bank.try_spend(Prefix("ann:"), "shop", 1001)
    assert (done.error.available, done.error.metadata["sources_left_out"]) == (1000, "3")
    assert "left out 3 more that have money" in str(done.legs[-1].error)


@pytest.mark.parametrize(
    ("name", "state", "words"),
    [
        ("ann", "closed", "ann was closed"),
        ("shop", "closed", "shop was closed"),
        ("ann", "frozen", "ann allowed no debits"),
        ("shop", "frozen", "shop allowed no credits"),
    ],
)
def test_refusal_names_the_account_until_that_is_updated(bank, name, state, words):
    bank.create_account("ann")
    bank.update_account(name, state=state)
    error = bank.try_transfer("ann", "shop", 1, tx_id="t").error
    assert (str(error), error.metadata["account"]) == (words, name)
    chain = [legs.check("ext", balance_max=0), legs.hold("ann", "shop", 1)]
    assert str(bank.try_submit(chain).error) == f"leg 2 of 2: {words}"

    bank.update_account(name, labels={"changed": "since"})
    assert "account" not in bank.try_transfer("ann", "shop", 1, tx_id="t").error.metadata


def test_closed_source_that_a_payment_skips_is_not_named_as_the_cause(bank):
    grant(bank, "ann:paid", 5)
    bank.create_account("ann:old", state="closed")
    for state, words in [("closed", "shop was closed"), ("open", "ann:old or shop was closed")]:
        bank.update_account("shop", state=state)
        with pytest.raises(errors.AccountClosed, match=f"leg 1 of 2: {words}"):
            bank.spend(["ann:old", "ann:paid"], "shop", 1, tx_id="t")


def test_account_that_the_refused_transaction_had_updated_is_not_blamed(bank):
    bank.create_account("ann", state="frozen")
    steps = [legs.update("ann", state="open"), legs.update("shop", state="frozen"), legs.transfer("ann", "shop", 1)]
    error = bank.try_submit(steps).error
    assert (error.reason, error.metadata.get("account")) == ("ACCOUNT_FROZEN", None)


def test_limit_of_an_account_outside_the_refused_chain_is_not_named(bank):
    grant(bank, "bob", 100, velocity=[DAILY])
    grant_each(bank, 2, 1)
    error = bank.try_submit([legs.transfer("bob", "shop", 1), *legs.spend(["ann:0000", "ann:0001"], "shop", 3)]).error
    assert (error.reason, error.exceeded) == ("INSUFFICIENT_FUNDS", None)


def test_money_that_a_limit_holds_back_is_no_margin(bank):
    grant(bank, "ann:0", 1_000_000, velocity=[DAILY])
    grant_each(bank, 110, 1)
    assert bank.try_spend(Prefix("ann:"), "shop", 160).ok


@pytest.mark.parametrize("call", ["spend", "reserve"])
@pytest.mark.parametrize(
    ("prefix", "kind", "reason"),
    [("new:", errors.InvalidArgument, "NO_SOURCES"), ("gone:", errors.AccountClosed, "ACCOUNT_CLOSED")],
)
def test_prefix_without_an_open_account_is_a_lack_of_funds(bank, call, prefix, kind, reason):
    bank.submit([legs.open("gone:1"), legs.update("gone:1", state="closed")])
    with pytest.raises(errors.InsufficientFunds) as caught:
        getattr(bank, call)(Prefix(prefix), "shop", 60, tx_id="t")
    error = caught.value
    assert (isinstance(error, kind), error.reason, error.needed, error.shortfall) == (True, reason, 60, 60)
    grant(bank, f"{prefix}2", 100)
    if kind is errors.InvalidArgument:
        assert getattr(bank, call)(Prefix(prefix), "shop", 60, tx_id="t").ok
    else:
        with pytest.raises(errors.SourcesClosed):
            getattr(bank, call)(Prefix(prefix), "shop", 60, tx_id="t")


def test_closed_target_and_invalid_amount_are_no_lack_of_funds(bank):
    grant(bank, "ann:paid", 100)
    bank.update_account("shop", state="closed")
    assert type(bank.try_spend(Prefix("ann:"), "shop", 60).error) is errors.AccountClosed
    with pytest.raises(errors.InvalidArgument) as caught:
        bank.spend(Prefix("new:"), "shop", -1)
    assert not isinstance(caught.value, errors.InsufficientFunds)
