"""Calls succeed soon after an election, however short they are, and however the old leader has fallen silent."""

import logging
import os
from itertools import product

import pytest
import trio

from bankd.simulator.history.records import Moved
from bankd.simulator.world.random import Stream
from bankd.testing.in_process.faults import Faults
from bankd.testing.in_process.world import Settings
from tests.faults.in_process.drawn import ONCE
from tests.faults.in_process.harness.client import open_two
from tests.faults.in_process.harness.verdict import judge
from tests.faults.in_process.harness.world import PATIENT, World, run

FIRST_SEED = int(os.environ.get("BANKD_SEED", "0"))
RECOVERY_S_MAX = 5.0
LONGEST_S = 60.0
SILENCES = {
    "accepts and never answers": lambda faults, leader, _others: faults.freeze(leader),
    "drops all packets": Faults.partition,
}
CASES = list(product(SILENCES, (0.2, 0.7, 2.0, LONGEST_S), ("times out", "is cancelled")))


@pytest.mark.seeds
@pytest.mark.parametrize(("seed", "case"), list(enumerate(CASES, FIRST_SEED)), ids=str)
def test_calls_succeed_soon_after_the_election_and_the_outage_is_logged_once(seed, case, caplog):
    silence, limit_s, ending = case
    stream = Stream(seed, "silent leader")
    pause_s = stream.pick((0.05, 0.3, 1.0))
    caplog.set_level(logging.INFO, "bankd.client")

    async def pay(client):
        with trio.move_on_after(limit_s if ending == "is cancelled" else 2 * LONGEST_S):
            timeout_s = limit_s if ending == "times out" else LONGEST_S
            return isinstance(await client.move("a", "b", 1, timeout_s=timeout_s), Moved)

    async def limit_after_election(world, old_leader, scope):
        await world.wait_until(lambda: set(world.leaders()) - {old_leader})
        scope.deadline = trio.current_time() + RECOVERY_S_MAX

    async def scenario(world):
        await world.start()
        leader, faults = await world.wait_leader(), Faults(world)
        await trio.sleep(1.0)
        async with world.make_client(*stream.shuffled(world.node_ids), retry=stream.pick((PATIENT, ONCE))) as client:
            await open_two(client)
            SILENCES[silence](faults, leader, [*world.followers(), "c1"])
            async with trio.open_nursery() as nursery:
                nursery.start_soon(limit_after_election, world, leader, nursery.cancel_scope)
                while not await pay(client):  # noqa: ASYNC110 - an application that keeps trying
                    await trio.sleep(pause_s)
            assert not nursery.cancel_scope.cancelled_caught, "no call has succeeded in time"
            assert [await pay(client) for _ in range(5)] == [True] * 5
            assert [line.levelname for line in caplog.records if line.name == "bankd.client.outages"] == [
                "WARNING",
                "INFO",
            ]
            await judge(world, faults)

    run(World(Settings(seed=seed, nodes=stream.pick((3, 3, 5)))), scenario)
