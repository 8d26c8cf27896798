"""Metering, cards, loans and the sweep of expired credit under seeded histories, each judged by what its user sees."""

import re
from collections import defaultdict
from contextlib import suppress
from datetime import timedelta
from functools import partial

import pytest

from bankd import NO_FLOOR, Prefix, legs
from bankd.errors import InvalidReversal
from bankd.testing import open_memory_bank
from tests import ROOT
from tests.markers import marked
from tests.project.recipes.history import History
from tests.project.recipes.page import START, copied, money_in
from tests.project.recipes.test_card import LIMITS, issuer
from tests.project.recipes.test_loan import END, LENT, day, debt_after, lender, owed

pytestmark = pytest.mark.parametrize("seed", [0, *marked(pytest.mark.seeds, range(1, 8))])

DOLLAR = 1_000_000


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


def test_card_holder_pays_the_settlements_less_the_refunds(seed):
    def authorise(number, amount):
        approved[number].add(cards.authorise(cards.purchase(number), amount))

    with issuer(300_00) as cards:
        history, approved = History(cards.bank, seed), defaultdict(set)
        amount, calls, due = partial(history.dice.randint, 1, max(LIMITS.values()) // 2), [], 0
        for number in range(3):
            purchase, part, last, refund = cards.purchase(number), amount(), amount(), amount()
            calls += [
                partial(authorise, number, amount()),
                partial(cards.increase, number, purchase, amount()),
                partial(cards.reverse, number, purchase, history.dice.choice([None, amount()])),
                partial(cards.settle, f"part {number}", purchase, part, final=False),
                partial(cards.settle, f"last {number}", purchase, last),
                partial(cards.refund, number, purchase, refund),
            ]
            due += part + last - refund
        assert all(history.run(calls))
        assert [len(answers) for answers in approved.values()] == [1, 1, 1]  # The network never gets two answers.
        money = money_in(cards.bank)
        assert [money[name] for name in ("eva", *LIMITS)] == [(300_00 - due, 0), (0, 0), (0, 0)]


def test_borrower_owes_what_a_lender_with_a_calendar_computes(seed):
    def bounce(debit_id):
        while True:
            with suppress(InvalidReversal):  # Its repayment is under way, and only a refused try is recorded.
                return loans.bounce("8", debit_id)

    with lender() as loans:
        history = History(loans.bank, seed)
        when = partial(history.dice.randint, 0, END - 10)
        payments = [(when(), history.dice.randint(1, 80_00)) for _ in range(3)]
        calls = [partial(loans.repay, "8", "ben", n, amount, day(on)) for n, (on, amount) in enumerate(payments)]
        calls += [partial(bounce, 0), partial(loans.accrue, "8", "ben", day(when()))]
        calls.append(partial(loans.bank.close_period, day(when()), tx_id="close"))
        assert all(history.run(calls))
        loans.accrue("8", "ben", day(END))
        assert (owed(loans), loans.balances("ben", "unclaimed")) == (debt_after(payments[1:], END), [LENT, 0])


@pytest.mark.parametrize("currency", ["", "USD"])
def test_the_sweep_takes_only_the_expired_credit_that_was_not_used(seed, currency):
    blocks = re.findall(r"```python\n(.*?)```", (ROOT / "docs/guide/spending.md").read_text(), re.DOTALL)
    [block] = [block for block in blocks if "grant.expired" in block]
    credit = {"ann:welcome": 25_00, "ann:spring": 10_00, "ann:paid": 50_00}
    with open_memory_bank(start=START, seed=1) as bank:
        bank.add_currency("USD", exponent=2)
        steps = [legs.open(name, currency=currency, floor=NO_FLOOR) for name in ("grants", "revenue")]
        for (name, amount), end in zip(credit.items(), [day(1), day(1), day(10**4)], strict=True):
            steps.append(legs.open(name, currency=currency, spend_until=end))
            steps.append(legs.transfer("grants", name, amount, currency=currency))
        bank.submit(steps)
        history = History(bank, seed, jumps=[timedelta(hours=1)])
        costs = [history.dice.randint(0, 8_00) for _ in range(3)]
        for number in range(3):
            bank.reserve(Prefix("ann:"), "revenue", 8_00, currency=currency, tx_id=f"job-{number}")
        bank.clock.set(day(2))
        names = {"bank": bank, "legs": legs, "print": lambda *_: None}
        imports, _, sweep = re.split(r"(bank.update_account.*\n)", block)

        def sweep_expired():
            exec(imports + sweep, {**names})

        settlements = [partial(bank.settle, f"job-{n}", cost, tx_id=f"done-{n}") for n, cost in enumerate(costs)]
        assert all(history.run([sweep_expired, *settlements, sweep_expired]))
        sweep_expired()
        money = money_in(bank)
        assert [money[name][0] for name in (*credit, "revenue")] == [0, 0, 50_00, sum(costs)]
