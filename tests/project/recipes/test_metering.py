"""The recipe "Meter an API": finished work is charged once, and a customer in debt cannot start more."""

import random
from datetime import timedelta

import pytest

from tests.project.recipes.page import copied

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
                may_start = paid >= 0 and estimate <= plan + paid
                assert twice(meter.start, number, estimate) == may_start
                if may_start:
                    meter.bank.clock.advance(timedelta(minutes=rng.choice([1, 20])))
                    twice(meter.finish, number, cost)
                    assert not meter.start("eve", number, estimate)
                    plan, paid = max(plan - cost, 0), paid - max(cost - plan, 0)
                    warned |= {fills} if plan + paid < DOLLAR else set()
            assert (meter.balances("eve:plan", "eve:paid"), len(meter.notices)) == ([plan, paid], len(warned))
        assert warned
