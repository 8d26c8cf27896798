"""Two banks in memory, and payments between them without Temporal."""

import asyncio
from contextlib import asynccontextmanager
from functools import wraps

import attrs

from bankd.embedded import open_bank_async
from bankd.temporal import Clusters, Payment
from bankd.temporal.steps import run_step, settle

PAYMENT = Payment("p", "eu:ann", "us:bob", 30, "EUR", "eu", "us", memo="rent", reference="inv-1")
BACK = Payment("q", "us:bob", "eu:ann", 7, "EUR", "us", "eu")
PREFIXES = {"eu:": "eu", "us:": "us"}
OF_US, OF_EU = "settlement:us:EUR", "settlement:eu:EUR"  # the first is in cluster eu


def on_asyncio(test):
    """Temporal needs asyncio, and pytest would run an async test on trio."""

    @wraps(test)
    def run(*arguments, **named):
        asyncio.run(test(*arguments, **named))

    return run


class Watched:
    """A client that awaits `before(name, *arguments)` ahead of each of its simple calls."""

    def __init__(self, bank, before):
        self._bank, self._before = bank, before

    def __getattr__(self, name):
        method = getattr(self._bank, name)
        if name.startswith("iter_"):
            return method

        async def call(*arguments, **named):
            await self._before(name, *arguments)
            return await method(*arguments, **named)

        return call


@attrs.frozen
class Banks:
    eu: object
    us: object
    clusters: Clusters

    def through(self, **clients):
        """The same banks, whose payments use these clients."""
        return attrs.evolve(self, clusters=Clusters(self.clusters.banks | clients, PREFIXES))

    async def steps(self, *steps, payment=PAYMENT):
        return [await run_step(self.clusters, step, payment) for step in steps]

    async def pay(self, payment=PAYMENT):
        """Run a payment from its first step, and return "paid" or the reason of its error."""
        outcome = await settle(lambda step: run_step(self.clusters, step, payment))
        return outcome["error"]["reason"] if "error" in outcome else "paid"

    async def money(self):
        """Return Ann's balance, what is held of it, and Bob's balance."""
        ann, bob = await self.eu.get_balance("eu:ann"), await self.us.get_balance("us:bob")
        return ann.balance, ann.held, bob.balance


@asynccontextmanager
async def two_banks():
    async with open_bank_async(":memory:") as eu, open_bank_async(":memory:") as us:
        for bank, account in ((eu, "eu:ann"), (us, "us:bob")):
            await bank.add_currency("EUR", exponent=2, default=True)
            await bank.create_account(account, initial_balance=100)
        clusters = Clusters({"eu": eu, "us": us}, PREFIXES)
        await clusters.open_settlement_accounts("EUR")
        yield Banks(eu, us, clusters)
