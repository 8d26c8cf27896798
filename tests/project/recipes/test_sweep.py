"""The sweep of expired credit in the guide to spending, while other sweeps and settlements run."""

import re
from datetime import timedelta
from functools import partial

import pytest

from bankd import NO_FLOOR, Prefix, legs
from bankd.testing import open_memory_bank
from tests import ROOT
from tests.project.recipes.history import History, for_seeds
from tests.project.recipes.page import START, money_in


def day(number):
    return START + timedelta(days=number)


@for_seeds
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
