"""The manual's caveats on transactions and holds, which none of its examples shows, are true."""

from datetime import timedelta

import pytest

from bankd.client import Limit, legs
from bankd.errors import AccountNotEmpty, CeilingExceeded, InvalidReversal, VelocityExceeded


@pytest.fixture(autouse=True)
def accounts(bank):
    bank.create_account("ann", initial_balance=1000)
    bank.create_account("shop")
    bank.update_account("ann", velocity=[Limit("out", "day", amount=100, count=2)])


def test_hold_of_yesterday_is_captured_on_top_of_the_limit(bank):
    hold = bank.hold("ann", "shop", 100)
    bank.clock.advance(timedelta(days=1))
    bank.capture(hold)
    bank.transfer("ann", "shop", 100)
    assert bank.get_balance("shop").balance == 200


def test_count_limit_counts_legs(bank):
    with pytest.raises(VelocityExceeded, match="leg 3 of 3"):
        bank.submit([legs.transfer("ann", "shop", 1)] * 3)


def test_release_frees_the_limit_and_a_refund_does_not(bank):
    bank.release(bank.hold("ann", "shop", 100))
    bank.reverse(bank.transfer("ann", "shop", 100).tx_id)
    with pytest.raises(VelocityExceeded):
        bank.transfer("ann", "shop", 1)


def test_sweep_stops_at_the_limit(bank):
    with pytest.raises(AccountNotEmpty):
        bank.close_account("ann", sweep_to="shop")


def test_up_to_ignores_the_ceiling_of_the_target(bank):
    bank.update_account("shop", ceiling=10)
    with pytest.raises(CeilingExceeded):
        bank.transfer("ann", "shop", 50, up_to=True)


def test_reversal_of_the_rest_records_no_refusal_if_nothing_is_left(bank):
    bank.submit([legs.transfer("ann", "shop", 10)] * 2, tx_id="order")
    bank.submit([legs.transfer("shop", "ann", 10, reverses=f"order#{leg}") for leg in (1, 2)])
    for original in ("order", "order#1"):
        with pytest.raises(InvalidReversal):
            bank.reverse(original, tx_id="refund")
    assert bank.get_transaction("refund") is None
