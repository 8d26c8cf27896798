"""The payment recipes under seeded histories, each judged by what its user sees."""

from contextlib import ExitStack
from functools import partial

import pytest

from tests.project.recipes.history import History, for_seeds
from tests.project.recipes.page import copied, money_in

pytestmark = for_seeds


@pytest.fixture
def begin(seed):
    def begin(title):
        recipe = stack.enter_context(copied(title))
        return recipe, History(recipe.bank, seed)

    with ExitStack() as stack:
        yield begin


def total(amounts, succeeded):
    return sum(amount for amount, ok in zip(amounts, succeeded, strict=True) if ok)


def test_wallet_has_what_was_charged_to_the_card_less_what_was_charged_back(begin):
    wallets, history = begin("Wallet")
    history.run([partial(wallets.open_wallet, "ben")])
    amounts = [history.dice.randint(1, 600_00) * history.dice.choice([1, -1]) for _ in range(6)]
    calls = [partial(wallets.top_up if a > 0 else wallets.charge_back, n, "ben", abs(a)) for n, a in enumerate(amounts)]
    assert all(history.run(calls))
    assert wallets.balances("ben") == [sum(amounts)]


def test_buyer_has_paid_the_price_less_the_refunds_that_were_confirmed(begin):
    shop, history = begin("Split payment")
    price = history.dice.randint(1_00, 100_00)
    amounts = [history.dice.randint(1, price // 2) for _ in range(5)]
    order = partial(shop.check_out, 7, "ann", price, {"shop": 87, "fees": 3, "tax": 10})
    is_paid, *refunded = history.run(
        [order, *[partial(shop.refund_part, n, 7, "ann", a) for n, a in enumerate(amounts)]]
    )
    assert (is_paid, any(refunded)) == (True, True)
    assert 100_00 - price + total(amounts, refunded) == shop.balances("ann")[0] <= 100_00
    history.run([partial(shop.refund_rest, refund_id, 7) for refund_id in "ab"])
    assert shop.balances("ann", "shop", "fees", "tax") == [100_00, 0, 0, 0]


def test_customer_has_the_yen_of_exactly_the_quotes_that_she_has_paid(begin):
    fx, history = begin("Exchange")
    cents = [history.dice.randint(1, 40_00) for _ in range(6)]
    bought = history.run([partial(fx.buy_yen, n, "ann", one, 2 * one) for n, one in enumerate(cents)])
    assert fx.balances("ann", "ann:yen") == [100_00 - total(cents, bought), 2 * total(cents, bought)]


def test_user_loses_exactly_what_the_provider_has_paid(begin):
    def send(key, _user, amount):
        history.pause()
        if amount % 3:
            paid[key] = amount
        history.pause(may_lose=True)
        return key in paid

    payouts, history = begin("Payout that may fail")
    paid, amounts = {}, [history.dice.randint(1, 40_00) for _ in range(4)]
    finish_all = partial(payouts.finish_all, send, history.pause)
    history.run(
        [finish_all, *[partial(payouts.pay_out, n, "ann", a, send, history.pause) for n, a in enumerate(amounts)]]
    )
    finish_all()
    assert money_in(payouts.bank)["ann"] == (100_00 - sum(paid.values()), 0)
