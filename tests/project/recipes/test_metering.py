"""The recipe "Meter an API": finished work is charged once, and a customer in debt cannot start more."""

import random
from datetime import timedelta
from functools import partial

import pytest

from bankd.client.spending import operations
from bankd.testing import open_faulty_bank
from tests.project.recipes.history import History, for_seeds
from tests.project.recipes.page import copied

pytestmark = pytest.mark.slow

DOLLAR = 1_000_000


@pytest.mark.parametrize("seed", [0, *[pytest.param(seed, marks=pytest.mark.seeds) for seed in range(1, 5)]])
def test_balances_and_notices_agree_with_plain_arithmetic_although_messages_are_lost(seed):
    rng = random.Random(seed)
    with copied("Meter an API") as meter:

        def twice(function, *arguments):
            first = meter.retried(rng.choice([None, 0, 1]), function, "eve", *arguments)
            assert function("eve", *arguments) == first
            return first

        meter.set_up()
        meter.sign_up("eve")
        plan = paid = fills = 0
        warned = set()
        for number in range(50):
            kind = rng.choice(["renew", "top up", "work", "work", "work"])
            if kind == "renew":
                twice(meter.renew, number)
                plan, fills = min(plan + 10 * DOLLAR, 15 * DOLLAR), fills + 1
            elif kind == "top up":
                twice(meter.top_up, number, amount := rng.randint(1, 9 * DOLLAR))
                paid, fills = paid + amount, fills + 1
            else:
                estimate, cost = rng.randint(1, 3 * DOLLAR), rng.choice([0, 7, rng.randint(1, 20 * DOLLAR)])
                repaid = min(plan, max(-paid, 0))
                plan, paid = plan - repaid, paid + repaid
                may_start = estimate <= plan + paid
                assert twice(meter.start, number, estimate) == may_start
                if may_start:
                    meter.bank.clock.advance(timedelta(minutes=rng.choice([1, 20])))
                    twice(meter.finish, number, cost)
                    assert not meter.start("eve", number, estimate)
                    plan, paid = max(plan - cost, 0), paid - max(cost - plan, 0)
                    warned |= {fills} if plan + paid < DOLLAR else set()
            assert (meter.balances("eve:plan", "eve:paid"), len(meter.notices)) == ([plan, paid], len(warned))
        assert warned


@pytest.mark.parametrize("event", ["payment", "expiry"])
def test_work_is_charged_once_if_something_comes_between_the_reads_and_the_write(monkeypatch, event):
    send_row = operations.send_row

    async def interfere_once(client, *arguments):
        monkeypatch.undo()
        if event == "payment":
            await operations.SpendingOperations.spend(client, ["eve:plan"], "sales", DOLLAR, currency="USD")
        else:
            meter.bank.clock.advance(timedelta(minutes=20))
        return await send_row(client, *arguments)

    with copied("Meter an API") as meter:
        meter.set_up()
        meter.sign_up("eve")
        meter.renew("eve", 1)
        assert meter.start("eve", "r1", DOLLAR)
        monkeypatch.setattr(operations, "send_row", interfere_once)
        for _ in range(2):
            meter.finish("eve", "r1", 12 * DOLLAR)
            assert meter.balances("eve:plan", "usage") == [0, 12 * DOLLAR]
        assert [meter.bank.get_transaction(f"cost:eve:r1:{attempt}").ok for attempt in (1, 2)] == [False, True]


def test_credit_that_one_request_releases_pays_the_overrun_of_another():
    with copied("Meter an API") as meter:
        meter.set_up()
        meter.sign_up("eve")
        meter.renew("eve", 1)
        assert [meter.start("eve", request_id, 5 * DOLLAR) for request_id in ("r1", "r2")] == [True, True]
        meter.finish("eve", "r1", 6 * DOLLAR)
        meter.finish("eve", "r2", DOLLAR)
        assert meter.start("eve", "r3", 3 * DOLLAR)


@pytest.mark.clusters
def test_a_charged_request_is_not_admitted_again_when_the_leader_fails():
    with open_faulty_bank(seed=1) as bank, copied("Meter an API", bank) as meter:
        meter.set_up()
        meter.sign_up("eve")
        meter.renew("eve", 1)
        assert meter.start("eve", "r1", DOLLAR)
        meter.finish("eve", "r1", DOLLAR)
        bank.faults.kill_leader()
        assert not meter.start("eve", "r1", DOLLAR)


@for_seeds
def test_what_a_metered_customer_was_charged_is_what_she_used(seed):
    def serve(request_id, estimate, cost):
        was_charged = request_id in charged
        if meter.start("eve", request_id, estimate):
            assert not was_charged, "a request that was charged is admitted again"
            used[request_id] = cost
        if request_id in used:  # After a crash, the service repeats only `finish`.
            meter.finish("eve", request_id, cost)
            charged.add(request_id)

    with copied("Meter an API") as meter:
        history, used, charged = History(meter.bank, seed), {}, set()
        meter.set_up()
        meter.sign_up("eve")
        meter.renew("eve", "January")
        amount = partial(history.dice.randint, 1)
        calls = [partial(serve, n, amount(5 * DOLLAR), amount(6 * DOLLAR) * (n % 4 > 0)) for n in range(6)]
        bought = amount(DOLLAR)
        calls += [partial(meter.top_up, "eve", "ch-1", bought), partial(meter.renew, "eve", "February")]
        assert all(history.run(calls))
        plan, paid, granted, usage = meter.balances("eve:plan", "eve:paid", "plans", "usage")
        assert usage == sum(used.values()) > 0
        assert (plan >= 0, plan + paid) == (True, bought - granted - usage)
        assert not meter.start("eve", "too much", max(plan + paid, 0) + 1)
        assert plan + paid <= 0 or meter.start("eve", "all that she has", plan + paid)
