"""Below cluster version 12, transfers pay a charge beyond the reservation. Their ids keep their outcome afterwards."""

from datetime import timedelta

import pytest
import trio

from bankd.client import legs
from bankd.client.rules.excess import Charge
from bankd.core.versions import CLUSTER_VERSION_NEWEST as NEW
from bankd.sql.core import requests
from bankd.sql.core.bank import Bank
from bankd.testing.in_process.world import Settings
from tests.faults.in_process.harness.world import World, run
from tests.faults.in_process.steps import install


@pytest.mark.faults
@pytest.mark.parametrize("old", [10, 11])
def test_charges_are_transfers_until_the_raise(old):
    async def charge(bank, name, force, expires):
        lifetime = timedelta(seconds=1 if expires else 10**6)
        job = await bank.reserve(["a"], "b", 5, tx_id=name, expires_in=lifetime, reference=name)
        await trio.sleep(2)
        of_outbox = await requests._charging_legs(Bank(bank), Charge(job, 20, force, True), f"{name}-done")
        done = await bank.settle(job, 20, beyond_hold=True, force=force, tx_id=f"{name}-done", reference="INV")
        plan = await bank.plan_undo(reference=name, holds=True)
        assert done.tx_id in [payment.tx_id for payment in (*plan.payments, *plan.left_out)]
        assert done.repeated or [leg.kind for leg in of_outbox] == [leg.kind for leg in done.legs]
        return done.repeated, any(leg.beyond_hold for leg in done.legs)

    async def charge_in_all_ways(bank, name):
        ways = [(force, expires) for force in (False, True) for expires in (False, True)]
        return {await charge(bank, f"{name}{number}", *way) for number, way in enumerate(ways)}

    async def scenario(world):
        await world.start()
        async with world.client() as client:
            bank = client.bank
            await bank.create_account("a", initial_balance=1000)
            await bank.submit([legs.open("b")])
            assert await charge_in_all_ways(bank, "old programs") == {(False, False)}
            await install(world, NEW)
            assert await charge_in_all_ways(bank, "new programs") == {(False, False)}
            await bank.cluster.upgrade(timeout_s=10.0)
            assert await charge_in_all_ways(bank, "old programs") == {(True, False)}
            assert await charge_in_all_ways(bank, "raised") == {(False, True)}
            assert (await bank.get_balance("b")).balance == 3 * 4 * 20

    run(World(Settings(reads=old)), scenario)
