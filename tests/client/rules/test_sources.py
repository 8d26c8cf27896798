"""Which accounts with a prefix pay, and what a refusal says of the others. The limits are lowered to 3 and 5."""

import attrs
import pytest

from bankd import NO_FLOOR, Prefix, errors, legs
from bankd.client.rules import sources
from bankd.client.toolkit.lookups import ClientLookups
from bankd.types import AccountState

ANN = Prefix("ann:")


@pytest.fixture(autouse=True)
def _low_limits(bank, monkeypatch):
    for name, value in {"SOURCES_USUAL_MAX": 3, "LEGS_MAX": 5, "PAYMENTS_COVERED": 10}.items():
        monkeypatch.setattr(sources, name, value)
    bank.create_account("shop")


def grant(bank, funds):
    """Open an account for each amount that is available. None stands for an account without a floor."""
    floors = [NO_FLOOR if amount is None else -amount for amount in funds]
    bank.submit([legs.open(f"ann:{number}", floor=floor) for number, floor in enumerate(floors)])


@pytest.mark.parametrize(
    ("funds", "named"),
    [
        ([0, 0, 0, 0, 1], "014"),
        ([0, 1, 1, 0, 1], "124"),
        ([9, 9, 9, 9], "012"),
        ([None, 1, 1, 1], "012"),
        ([3, 3, 3, 1, 1], "0123"),
        ([1, 1, 1, 1, 1, 1], "01234"),
    ],
)
def test_long_list_loses_its_empty_accounts_and_those_that_ten_payments_would_not_need(bank, funds, named):
    grant(bank, funds)
    assert [leg.source for leg in bank.spend(ANN, "shop", 1).legs] == [f"ann:{number}" for number in named]


def test_refusal_counts_only_the_accounts_that_could_have_paid(bank):
    grant(bank, [1] * 7 + [0])
    bank.submit([legs.currency("PTS", exponent=0), legs.open("ann:points", currency="PTS", floor=-9)])
    error = bank.try_spend(ANN, "shop", 6).error
    assert (error.available, error.metadata["sources_left_out"]) == (5, "2")
    bank.update_account("shop", state="frozen")
    assert "left out" not in str(bank.try_spend(ANN, "shop", 1).error)


@pytest.mark.parametrize(("closed", "is_shortfall"), [(["ann:0", "ann:1"], True), (["ann:1", "shop"], False)])
def test_only_a_closed_source_counts_as_a_lack_of_funds(bank, closed, is_shortfall):
    grant(bank, [5, 5])
    bank.submit([legs.update(name, state="closed") for name in closed])
    error = bank.try_spend(ANN, "shop", 1).error
    assert (error.reason, isinstance(error, errors.InsufficientFunds)) == ("ACCOUNT_CLOSED", is_shortfall)


def test_id_leaves_room_for_the_number_of_a_leg_even_with_one_source(bank):
    grant(bank, [5])
    assert bank.spend(ANN, "shop", 1, tx_id="x" * 123).ok
    with pytest.raises(errors.InvalidArgument, match="at most 123 bytes"):
        bank.spend(ANN, "shop", 1, tx_id="x" * 124)


def test_source_that_has_closed_since_the_list_counts_as_a_lack_of_funds(bank, monkeypatch):
    async def list_as_open(lookups, prefix):
        accounts = await list_sources(lookups, prefix)
        return [attrs.evolve(account, state=AccountState.OPEN) for account in accounts]

    grant(bank, [5])
    bank.update_account("ann:0", state="closed")
    list_sources = ClientLookups.sources
    monkeypatch.setattr(ClientLookups, "sources", list_as_open)
    assert bank.try_spend(ANN, "shop", 3).error.shortfall == 3


def test_source_shows_what_it_can_pay_and_no_figure_if_it_has_no_floor(bank):
    grant(bank, [5, None])
    assert [account.available for account in bank.iter_accounts(prefix="ann:")] == [5, None]


def test_frozen_source_does_not_count_as_a_lack_of_funds(bank):
    grant(bank, [5])
    bank.update_account("ann:0", state="frozen")
    error = bank.try_spend(ANN, "shop", 1).error
    assert (error.reason, "could pay" in str(error), "shortfall" in error.metadata) == ("ACCOUNT_FROZEN", False, False)
