"""A new cluster begins with a backup whose holds have become due since."""

from contextlib import closing
from itertools import count

import pytest
import trio

from bankd.backup.new_cluster import INDEX_STEP, restore
from bankd.storage.replica.files import open_snapshot
from bankd.testing.in_process.world import ELECTION_TIMEOUT_S, Settings, address_of
from bankd.types import EXPIRIES_MAX, HoldState, LegKind
from tests.faults.in_process.harness.world import World, run
from tests.storage.replica.hotel import apply_next, hold, hotel
from tests.storage.replica.shop import backup_of, submit

FILE_ROWS = 256


@pytest.mark.faults
@pytest.mark.parametrize("holds", [3, pytest.param(2 * EXPIRIES_MAX + 1, marks=pytest.mark.faults)])
def test_each_due_hold_of_a_restored_backup_expires_once_though_nodes_crash_and_no_client_writes(tmp_path, holds):
    ledger, ids = hotel(1), [f"h{number}" for number in range(holds)]
    apply_next(ledger, [submit(hold("deposit", 10, never_expires=True))])
    apply_next(ledger, [submit(*[hold(id_, 1, force=True) for id_ in ids])])
    path, world = backup_of(ledger, tmp_path, FILE_ROWS), World(Settings(history_file_rows=FILE_ROWS))
    numbers = count(100)
    for host in world.hosts.values():
        with closing(open_snapshot(path)) as backup:
            restore(backup, host.config, host.disk, numbers.__next__)

    def open_counts():
        return [node.replica.ledger.open_hold_count for node in world.running()]

    async def scenario(world):
        await world.start()
        assert open_counts() == [holds + 1] * 3
        leader = await world.wait_leader()
        with trio.fail_after(ELECTION_TIMEOUT_S):
            while min(open_counts()) > holds:  # noqa: ASYNC110 - it causes no event, and `wait_until` is too slow
                await trio.sleep(0.0001)
        await world.crash(leader)  # the others do not know yet that the first expiries are committed
        assert max(open_counts()) > 1
        await world.wait_until(lambda: open_counts() == [1, 1])
        for node_id in world.node_ids:
            await world.crash(node_id)
        await world.start()
        await world.wait_until(lambda: open_counts() == [1, 1, 1])
        async with world.client() as client:
            bank = client.bank
            expired = [row async for row in bank.iter_transfers(kinds=[LegKind.EXPIRE], newest_first=False)]
            assert [row.hold for row in expired] == ids
            assert expired[0].index > INDEX_STEP
            assert (await bank.get_hold("h0")).state is HoldState.EXPIRED
            ann = await bank.get_balance("ann")
            assert (ann.balance, ann.held) == (2000, 10)
            reports = [await bank.cluster.digest(ann.index, endpoint=address_of(one)) for one in world.node_ids]
            assert len({report.digest for report in reports}) == 1

    run(world, scenario)
