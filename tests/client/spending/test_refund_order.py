"""Every small charge beyond a reservation goes back by its sources, last first, whoever refunds it."""

from collections import Counter
from itertools import product

import attrs
import pytest

from bankd import NO_FLOOR, legs
from bankd.client.rules.refunds import rule
from bankd.client.rules.refunds.arguments import Refund
from bankd.testing import open_memory_bank


def as_payee_sees(transaction):
    """A tenant does not see another's leg that neither moved nor reserved money, nor which legs are a chain (K49)."""
    seen = [leg for leg in transaction.legs if leg.amount or leg.held]
    return attrs.evolve(transaction, legs=tuple(attrs.evolve(leg, up_to=False, continues=False) for leg in seen))


def top_up(bank, sources, amounts):
    bank.submit([legs.transfer("cards", name, amount) for name, amount in zip(sources, amounts, strict=True) if amount])


@pytest.mark.parametrize("force", [False, pytest.param(True, marks=pytest.mark.seeds)])
def test_an_amount_goes_back_to_the_last_sources_for_an_admin_and_for_the_payee(force):
    funds = [amounts for amounts in product([0, 1], repeat=3) if any(amounts)]
    with open_memory_bank() as bank:
        bank.submit([legs.open("cards", floor=NO_FLOOR), legs.open("shop")])
        for number, (reserved, excess) in enumerate(product(funds, repeat=2)):
            sources = [f"{number}:{name}" for name in "abc"]
            bank.submit([legs.open(name) for name in sources])
            top_up(bank, sources, reserved)
            job = bank.reserve(sources, "shop", sum(reserved)).tx_id
            top_up(bank, sources, excess)
            charge = bank.settle(
                job, sum(reserved + excess), beyond_hold=True, tx_id=f"paid-{number}", force=force
            ).tx_id
            cents = [name for name, *parts in zip(sources, reserved, excess, strict=True) for _ in range(sum(parts))]
            whole = bank.get_transaction(charge), bank.get_transaction(job)
            for settlement, reservation in whole, map(as_payee_sees, whole):
                for amount in range(1, len(cents)):
                    plan = rule.select(settlement, Refund(amount, payer=tuple(sources))).plan(reservation, {})
                    back = Counter(leg.source for leg, part in plan for _ in range(part))
                    assert back == Counter(cents[-amount:]), (reserved, excess, amount)
