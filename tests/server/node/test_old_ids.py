"""One caller resends old payments while all disks are cold. That caller waits, and the others go on (K68)."""

import pytest
import trio

from bankd import NO_FLOOR, AccountRequest, TransactionRequest, TransferRequest
from bankd.client import RetryPolicy, legs
from bankd.core.ledger.spilled import RowsWanted
from bankd.server.node.replica_driver import snapshots
from bankd.storage.replica import history_jobs
from bankd.storage.replica.history_reads import read_history
from bankd.storage.replica.jobs import long_pause
from bankd.wire.client_codec import decode_transfer, encode_submit_transfers
from bankd.wire.methods import Method
from tests.faults.in_process.harness.client import client_of
from tests.faults.in_process.steps import wait_spilled
from tests.server.node.grpc.bundles import answers_to, begin_together, pay
from tests.server.node.grpc.callers import callers_of
from tests.server.node.scenarios import in_world

OLD = 128
READ_S = 0.04  # for each id. All old ids take 5 s, as 1,280 do at 4 ms.
PAUSE_S_MAX = 0.5

pytestmark = pytest.mark.faults
with_small_files = in_world(snapshot_every=12, history_file_rows=64)

TRANSFERS = [TransferRequest("cards", "shop", 1, tx_id=f"old {number}") for number in range(OLD)]
HOLDS = [TransactionRequest([legs.hold("cards", "shop", 1)] * 3, tx_id=f"old {number}") for number in range(OLD // 4)]
ACCOUNTS = [AccountRequest(f"account {number}", tx_id=f"old {number}") for number in range(OLD)]


def read_from_a_cold_disk(files, wanted):
    ids = len(wanted.ids) + len(wanted.request_ids) if isinstance(wanted, RowsWanted) else 0
    for _ in range(round(ids * READ_S / snapshots.LONG_PAUSE_S)):
        yield long_pause
    return (yield from read_history(files, wanted))


def client_at(world, name):
    """Return a client that stays with this node, and does not move to the leader."""
    client = client_of(world, world.hosts[name])
    client._driver = client._driver.pinned_to(world.hosts[name].config.listen.address, RetryPolicy())
    return client


async def make_old(world, bank, write, monkeypatch):
    """Write, and move that into history files which no node has in its cache."""
    await bank.create_account("cards", floor=NO_FLOOR)
    await bank.create_account("shop")
    await write(bank)
    await bank.transfer_many([TransferRequest("cards", "shop", 1)] * OLD, batch_size=8)
    for _ in range(12):
        await bank.transfer("cards", "shop", 1)
    await wait_spilled(world, OLD)
    monkeypatch.setattr(history_jobs, "read_history", read_from_a_cold_disk)


JOBS = {
    "one call": lambda bank: bank.transfer_many(TRANSFERS, timeout_s=30),
    "many batches": lambda bank: bank.transfer_many(TRANSFERS, batch_size=10, timeout_s=30),
    "holds": lambda bank: bank.submit_many(HOLDS, timeout_s=30),
    "accounts": lambda bank: bank.create_accounts(ACCOUNTS, timeout_s=30),
}


@pytest.mark.parametrize("at_leader", [True, False], ids=["at the leader", "through a follower"])
@pytest.mark.parametrize("job", JOBS.values(), ids=JOBS)
@with_small_files
async def test_others_pay_and_read_on_every_node(world, monkeypatch, job, at_leader):
    async def resend():
        assert {result.repeated for result in await job(bank)} == {True}
        nursery.cancel_scope.cancel()

    async def pay_and_read(till):
        while True:
            with trio.fail_after(PAUSE_S_MAX):
                await till.transfer("cards", "shop", 1)
                await till.get_balance("shop")
            await trio.sleep(0.3)

    async def at_node(name):
        async with client_at(world, name) as till:
            await pay_and_read(till)

    await world.start()
    leader = await world.wait_leader()
    async with client_at(world, leader if at_leader else world.followers()[0]) as bank:
        await make_old(world, bank, job, monkeypatch)
        began_s = trio.current_time()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(resend)
            nursery.start_soon(pay_and_read, bank)  # A gateway's callers share one client like this.
            for name in world.node_ids:
                nursery.start_soon(at_node, name)
    assert trio.current_time() - began_s > OLD * READ_S * 0.9


@pytest.mark.parametrize("at_leader", [True, False], ids=["at the leader", "through a follower"])
@with_small_files
async def test_a_job_that_runs_again_keeps_the_order_of_its_batches(world, monkeypatch, at_leader):
    await world.start()
    leader = await world.wait_leader()
    async with client_at(world, leader if at_leader else world.followers()[0]) as bank:
        await make_old(world, bank, JOBS["one call"], monkeypatch)
        await bank.create_account("clearing")
        rest = [TransferRequest("cards", "clearing", 5), TransferRequest("clearing", "shop", 5)]
        results = await bank.transfer_many(TRANSFERS + rest, batch_size=OLD + 1, timeout_s=30)
    assert [(result.ok, result.repeated) for result in results] == [(True, True)] * OLD + [(True, False)] * 2


@pytest.mark.parametrize("at_leader", [True, False], ids=["at the leader", "through a follower"])
@with_small_files
async def test_a_new_payment_does_not_wait_for_the_old_ones_in_its_bundle(world, monkeypatch, at_leader):
    await world.start()
    leader = await world.wait_leader()
    async with client_at(world, leader) as bank:
        await make_old(world, bank, JOBS["one call"], monkeypatch)
    bodies = [pay(tx_id, source="cards", target="shop") for tx_id in (*[row.tx_id for row in TRANSFERS[:32]], "new")]
    async with callers_of(world, leader if at_leader else world.followers()[0]) as callers:
        *old, new = begin_together(callers, Method.TRANSFER, bodies)
        with trio.fail_after(PAUSE_S_MAX):
            await answers_to(world, [new])
        assert {decode_transfer(answer).details[0].repeated for answer in await answers_to(world, old)} == {True}


@pytest.mark.parametrize("at_leader", [True, False], ids=["at the leader", "through a follower"])
@with_small_files
async def test_all_writes_of_a_client_that_marks_none_keep_their_order(world, monkeypatch, at_leader):
    await world.start()
    leader = await world.wait_leader()
    async with client_at(world, leader) as bank:
        await make_old(world, bank, JOBS["one call"], monkeypatch)
        await bank.create_account("clearing")
        caller = await world.dial(leader if at_leader else world.followers()[0])
        pay_in = encode_submit_transfers(["old 0", "in"], ["cards"] * 2, ["shop", "clearing"], [1, 5])
        pay_out = encode_submit_transfers(["out"], ["clearing"], ["shop"], [5])
        for body in (pay_in, pay_out):
            await caller.send(Method.SUBMIT_TRANSFERS, body)
        await caller.receive(), await caller.receive()
        assert (await bank.get_transfer_status("out")).ok
