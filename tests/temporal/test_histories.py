"""Payments between two banks under seeded histories: in parallel, each twice, with lost messages and moving clocks.

The steps run as a workflow runs them. test_faults.py adds Temporal, and kills real processes.
"""

import asyncio
import random
from collections import Counter
from contextlib import suppress
from datetime import timedelta

from bankd.errors import Code, OutcomeUnknown, Refusal
from bankd.temporal import Clusters, Payment, reconcile
from bankd.temporal.steps import run_step, settle
from bankd.testing import open_memory_bank_async
from tests.project.recipes.history import for_seeds
from tests.temporal.banks import PREFIXES, on_asyncio

OPENING = {"eu:ann": 100, "us:bob": 100}


class Unreliable:
    """A client whose requests and responses are late or lost, while the clock of its bank jumps."""

    def __init__(self, bank, dice):
        self._bank, self._dice = bank, dice

    def __getattr__(self, name):
        async def call(*arguments, **named):
            await self._pass_message()
            try:
                return await getattr(self._bank, name)(*arguments, **named)
            finally:
                await self._pass_message()

        return call

    async def _pass_message(self):
        for _ in range(self._dice.choice([0, 1, 5, 40])):
            await asyncio.sleep(0)
        if self._dice.random() < 0.02:
            await self._bank.clock.advance(timedelta(days=400))
        if self._dice.random() < 0.1:
            raise OutcomeUnknown(Refusal(Code.UNKNOWN, "OUTCOME_UNKNOWN", "the test has lost a message"))


async def is_paid(clusters, payment):
    async def until_answered(step):
        while True:
            with suppress(OutcomeUnknown):
                return await run_step(clusters, step, payment)

    return "error" not in await settle(until_answered)


def random_payment(dice, tx_id):
    source, target = dice.sample([*OPENING], 2)
    target = dice.choice([target, target, target, f"{target}-typo"])
    return Payment(tx_id, source, target, dice.randint(1, 70), "EUR", source[:2], target[:2])


@for_seeds
@on_asyncio
async def test_each_customer_has_what_the_confirmed_payments_leave_her(seed):
    dice = random.Random(seed)
    async with open_memory_bank_async(seed=seed) as eu, open_memory_bank_async(seed=seed) as us:
        banks = {"eu": eu, "us": us}
        for account, balance in OPENING.items():
            await banks[account[:2]].add_currency("EUR", exponent=2, default=True)
            await banks[account[:2]].create_account(account, initial_balance=balance)
        await Clusters(banks, PREFIXES).open_settlement_accounts("EUR")
        clusters = Clusters({name: Unreliable(bank, dice) for name, bank in banks.items()}, PREFIXES)
        payments = [random_payment(dice, f"pay-{number}") for number in range(6)]

        outcomes = await asyncio.gather(*[is_paid(clusters, payment) for payment in payments * 2])

        assert outcomes[:6] == outcomes[6:]
        assert any(outcomes)
        expected = Counter(OPENING)
        for payment in (payment for payment, paid in zip(payments, outcomes[:6], strict=True) if paid):
            expected.update({payment.source: -payment.amount, payment.target: payment.amount})
        for account, balance in expected.items():
            found = await banks[account[:2]].get_balance(account)
            assert (found.balance, found.held) == (balance, 0)
        report = await reconcile(Clusters(banks, PREFIXES))
        assert (report.ok, report.under_way) == (True, ())
