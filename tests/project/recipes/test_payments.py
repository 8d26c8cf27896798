"""The recipes whose events are one write each: the wallet, the split payment and the exchange.

The first request that reaches the bank decides such an event, and all later deliveries get that answer.
"""

from decimal import Decimal

import pytest
from hypothesis import strategies as st

from bankd.errors import TransferNotFound
from bankd.money import split
from tests.markers import for_all
from tests.project.recipes.page import LOST, REFUSED, copied, deliveries, event, money_in, several

AMOUNTS = st.integers(1, 600_00)
PAYEES = ("shop", "fees", "tax")


def answer(is_accepted, lost_message):
    if lost_message is not None:
        return LOST
    return None if is_accepted else REFUSED


@pytest.mark.slow
@for_all(
    deliveries(
        several(
            event("top_up", AMOUNTS),
            event("charge_back", AMOUNTS),
            event("state", st.sampled_from(["open", "frozen"])),
        )
    )
)
def test_wallet_has_its_accepted_top_ups_less_all_chargebacks(delivered):
    balance, state, accepted = 0, "open", {}
    with copied("Wallet") as wallets:
        assert wallets.retried(1, wallets.open_wallet, "ben") is None
        for event_id, (kind, value), lost in delivered:
            if kind == "state":
                wallets.bank.update_account("ben", state=(state := value))
                continue
            if lost != 0 and event_id not in accepted:
                accepted[event_id] = kind == "charge_back" or state == "open"
                if accepted[event_id]:
                    balance += value if kind == "top_up" else -value
            told = wallets.attempt(lost, getattr(wallets, kind), event_id, "ben", value)
            assert told == answer(accepted.get(event_id), lost)
            assert wallets.balances("ben", "cards") == [balance, -100_00 - balance]
        wallets.open_wallet("ben")  # a late repeat


@pytest.mark.slow
@for_all(
    st.integers(1, 100_00),
    st.tuples(st.integers(1, 100), st.integers(0, 100), st.integers(0, 100)),
    deliveries(several(event("check_out"), event("refund_part", st.integers(1, 60)), event("refund_rest"))),
)
def test_buyer_gets_each_refund_once_and_payees_return_their_shares(price, weights, delivered):
    shares = dict(zip(PAYEES, weights, strict=True))
    kept, accepted = split(price, weights), {}
    with copied("Split payment") as shop:
        shop.attempt(1, shop.check_out, 7, "ann", price, shares)
        for event_id, (kind, *percent), lost in delivered:
            if kind == "check_out":
                assert shop.attempt(lost, shop.check_out, 7, "ann", price, shares) == answer(True, lost)
                continue
            amount, left, returned = [max(price * one // 100, 1) for one in percent], sum(kept), 0
            if lost != 0 and not accepted.get(event_id):
                accepted[event_id] = 0 < sum(amount or kept) <= left
                returned = sum(amount or kept) * accepted[event_id]
            told = shop.attempt(lost, getattr(shop, kind), event_id, 7, *["ann"] * len(amount), *amount)
            assert told == answer(accepted.get(event_id), lost)
            before, (ann, *kept) = kept, shop.balances("ann", *PAYEES)
            assert ann == 100_00 - left + returned
            for had, has in zip(before, kept, strict=True):
                assert abs((had - has) * left - had * returned) < max(left, 1)


@pytest.mark.parametrize(("kind", "part"), [("refund_part", ["ann", 10_00]), ("refund_rest", [])])
def test_refund_that_comes_before_its_order_can_be_sent_again(kind, part):
    with copied("Split payment") as shop:
        with pytest.raises(TransferNotFound):
            getattr(shop, kind)("r1", 8, *part)
        shop.check_out(8, "ann", 10_00, {"shop": 90, "fees": 10})
        getattr(shop, kind)("r1", 8, *part)
        assert shop.balances("ann") == [100_00]


@pytest.mark.slow
@for_all(deliveries(several(st.tuples(st.integers(1, 3000_00), st.integers(100_00, 250_00)))))
def test_exchange_moves_both_currencies_or_neither(delivered):
    cents_paid, yen_sold, accepted = 0, 0, {}
    with copied("Exchange") as fx:
        fx.bank.transfer("cards", "ann", 5900_00)
        for quote_id, (cents, hundredths), lost in delivered:
            yen = cents * hundredths // 100_00
            assert fx.quote_yen(cents, Decimal(hundredths) / 100) == yen
            if lost != 0 and quote_id not in accepted:
                accepted[quote_id] = cents_paid + cents <= 6000_00 and yen_sold + yen <= 1_000_000
                if accepted[quote_id]:
                    cents_paid, yen_sold = cents_paid + cents, yen_sold + yen
            assert fx.attempt(lost, fx.buy_yen, quote_id, "ann", cents, yen) == answer(accepted.get(quote_id), lost)
        assert fx.balances("ann", "fx", "fx:yen") == [6000_00 - cents_paid, cents_paid, -yen_sold]
        assert money_in(fx.bank)["ann:yen"] == (yen_sold, 0)
