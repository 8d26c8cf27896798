"""Holds, velocity limits and history files outlast an upgrade and a restart."""

from datetime import timedelta

import pytest

from bankd.client import Limit, legs
from bankd.errors import VelocityExceeded
from bankd.testing.in_process.world import Settings, address_of
from bankd.types import HoldState
from tests.faults.in_process.harness.world import World, run
from tests.faults.in_process.steps import N1, N2, N3, NEW, OLD, install

WRITES = {
    "brief": [legs.hold("a", "b", 5, expires_in=timedelta(seconds=5))],
    "stay": [legs.hold("a", "b", 20)],
    "limit": [legs.update("a", velocity=[Limit("out", "month", amount=10)])],
}


@pytest.mark.faults
def test_holds_are_kept_beside_the_history_files_from_before_an_upgrade():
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
            await install(world, NEW)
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

    run(World(Settings(history_file_rows=4)), scenario)
