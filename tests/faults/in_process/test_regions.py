"""With a far quorum, concurrent calls take about as long as a lone one."""

from itertools import permutations
from statistics import median

import pytest
import trio

from bankd.testing.in_process.world import AT_ONCE
from tests.faults.in_process.harness.client import open_two

pytestmark = [pytest.mark.clusters, pytest.mark.gate(cases=None)]

ROUND_TRIP_S = 0.04


@pytest.mark.world(latency_s_max=0.0, disk=AT_ONCE)
@pytest.mark.parametrize("kind", ["balance", "payment"])
async def test_call_does_not_wait_for_earlier_calls(cluster, client, kind):
    for one, other in permutations(cluster.node_ids, 2):
        cluster.network.path(one, other).added_s = ROUND_TRIP_S / 2
    await open_two(client)
    await trio.sleep(4)
    durations_s = []

    async def call(number):
        began_s = trio.current_time()
        await (client.balance("a") if kind == "balance" else client.move("a", "b", 1, tx_id=f"t{number:03}"))
        durations_s.append(trio.current_time() - began_s)

    async with trio.open_nursery() as nursery:
        for number in range(100):
            nursery.start_soon(call, number)
            await trio.sleep(0.007)
    assert median(durations_s) < 1.05 * ROUND_TRIP_S
    if kind == "payment":
        logged = [row.tx_id for row in (await client.bank.list_transfers("b", limit=100)).transfers]
        assert logged == [f"t{number:03}" for number in range(100)]
