"""The payment recipes under seeded histories: calls in parallel, each one repeated, lost responses, a moving clock.

Each call has a thread, but only one thread runs at a time. The seed decides which one goes on before and after each
call of the bank, and between the reads and the write of a refund.
"""

import random
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from datetime import timedelta
from functools import partial

import pytest

from bankd.client.transaction_operations import TransactionOperations
from bankd.errors import Code, OutcomeUnknown, Refusal, TransferNotFound, TransferRefused
from tests.markers import marked
from tests.project.recipes.page import copied, money_in

pytestmark = pytest.mark.parametrize("seed", [0, *marked(pytest.mark.seeds, range(1, 12))])


class History:
    """Stands in for the bank of a recipe, and runs calls of its functions."""

    def __init__(self, bank, seed):
        self.dice, self._bank = random.Random(seed), bank
        self._waiting, self._paused = [], threading.Semaphore(0)
        self._is_running = False

    def __getattr__(self, name):
        def call(*arguments, **options):
            self.pause(may_lose=True)
            try:
                result = getattr(self._bank, name)(*arguments, **options)
                return list(result) if name.startswith("iter_") else result
            finally:
                self.pause(may_lose=True)

        return call

    def pause(self, may_lose=False):
        if not self._is_running:
            return
        self._waiting.append(turn := threading.Event())
        self._paused.release()
        turn.wait()
        if may_lose and self.dice.random() < 0.15:
            raise OutcomeUnknown(Refusal(Code.UNKNOWN, "OUTCOME_UNKNOWN", "the test has lost a message"))

    def run(self, calls):
        """Make each call twice, all in parallel. Return for each whether one of the two was told of a success."""
        self._is_running, futures = True, []
        with ThreadPoolExecutor(2 * len(calls)) as threads:
            for call in calls * 2:
                futures.append(threads.submit(self._until_answered, call))
                self._paused.acquire()
            while self._waiting:
                if self.dice.random() < 0.05:
                    self._bank.clock.advance(timedelta(hours=self.dice.choice([1, 24, 24 * 40])))
                self._waiting.pop(self.dice.randrange(len(self._waiting))).set()
                self._paused.acquire()
        self._is_running = False
        return [futures[n].result() | futures[n + len(calls)].result() for n in range(len(calls))]

    def _until_answered(self, call):
        try:
            while True:
                with suppress(OutcomeUnknown, TransferNotFound):  # A refund may come before its order.
                    call()
                    return True
        except TransferRefused:
            return False
        finally:
            self._paused.release()


@pytest.fixture
def begin(seed, monkeypatch):
    def begin(title):
        recipe = stack.enter_context(copied(title))
        recipe.balances.__globals__["bank"] = history = History(recipe.bank, seed)
        submit = TransactionOperations.try_submit

        def submit_later(*arguments, **options):
            history.pause()
            return submit(*arguments, **options)

        monkeypatch.setattr(TransactionOperations, "try_submit", submit_later)
        return recipe, history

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
    is_paid, *refunded = history.run([order, *[partial(shop.refund_part, n, 7, a) for n, a in enumerate(amounts)]])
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
