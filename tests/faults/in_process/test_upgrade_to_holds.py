"""A cluster of version 6 gets holds and velocity limits with the raise, and not before."""

from datetime import timedelta

import pytest

from bankd.client import Limit, legs
from bankd.core.versions import CLUSTER_VERSION_NEWEST as NEW
from bankd.errors import BankError, VelocityExceeded
from bankd.testing.in_process.world import Settings, address_of
from bankd.types import HoldState
from tests.faults.in_process.harness.world import World, run
from tests.faults.in_process.steps import N1, N2, N3, install

OLD = 6  # the last released program without holds
WRITES = {
    "brief": [legs.hold("a", "b", 5, expires_in=timedelta(seconds=5))],
    "stay": [legs.hold("a", "b", 20)],
    "limit": [legs.update("a", velocity=[Limit("out", "month", amount=10)])],
}


async def reasons_of_refusal(bank):
    reasons = set()
    for tx_id, steps in WRITES.items():
        with pytest.raises(BankError) as refused:
            await bank.submit(steps, tx_id=tx_id)
        reasons.add(refused.value.reason)
    return reasons


@pytest.mark.faults
def test_holds_are_refused_until_the_raise_and_then_kept_beside_the_old_history_files():
    async def scenario(world):
        await world.start()
        async with world.client() as client:
            bank = client.bank
            await bank.create_account("a", initial_balance=100)
            await bank.create_account("b")
            for number in range(9):
                await bank.transfer("a", "b", 1, tx_id=f"old {number}")
            await bank.cluster.snapshot(endpoint=address_of(N1))
            old_files = world.node(N1).replica.ledger.spilled.files
            assert await reasons_of_refusal(bank) == {"PROGRAM_TOO_OLD"}
            await install(world, NEW)
            assert await reasons_of_refusal(bank) == {"CLUSTER_VERSION_TOO_LOW"}
            await install(world, OLD, N1)  # a node can still go back
            await install(world, NEW, N1)
            assert (await bank.cluster.upgrade(timeout_s=10.0)).version == NEW
            for tx_id, steps in WRITES.items():
                assert not (await bank.submit(steps, tx_id=tx_id)).repeated
            await bank.transfer("a", "b", 10)
            for name in (N1, N2):  # n3 applies its whole log again
                await bank.cluster.snapshot(endpoint=address_of(name))
            for name in (N1, N2, N3):
                await world.crash(name)
            await world.start()
            await world.wait_leader()
            with pytest.raises(VelocityExceeded):
                await bank.transfer("a", "b", 1)
            await bank.capture("stay")
            await world.wait_until(lambda: not any(one.replica.ledger.open_hold_count for one in world.running()))
            assert (await bank.get_hold("brief")).state is HoldState.EXPIRED
            assert (await bank.transfer("a", "b", 1, tx_id="old 0")).repeated
            assert set(old_files) < set(world.node(N1).replica.ledger.spilled.files)
            index = (await bank.get_balance("a")).index
            reports = [await bank.cluster.digest(index, endpoint=address_of(name)) for name in world.node_ids]
            assert len({report.digest for report in reports}) == 1

    run(World(Settings(reads=OLD, history_file_rows=4)), scenario)
