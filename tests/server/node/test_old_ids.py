"""One caller resends old payments while all disks are cold. That caller waits, and the others go on (K68)."""

from functools import partial

import pytest
import trio

from bankd import NO_FLOOR, AccountRequest, TransactionRequest, TransferRequest
from bankd.client import RetryPolicy, legs
from bankd.core.ledger.spilled import RowsWanted
from bankd.core.replica import held_writes
from bankd.core.replica.read_ahead import ReadsAhead
from bankd.errors import OutcomeUnknown
from bankd.server.node.replica_driver import node, snapshots
from bankd.storage.replica import history_jobs
from bankd.storage.replica.history_reads import read_history
from bankd.storage.replica.jobs import long_pause
from bankd.wire.client_codec import decode_transfer, encode_submit_transfers
from bankd.wire.methods import Feature, Method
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


def wait_for_disk(ids):
    for _ in range(round(ids * READ_S / snapshots.LONG_PAUSE_S)):
        yield long_pause


def read_from_a_cold_disk(files, wanted):
    yield from wait_for_disk(len(wanted.ids) + len(wanted.request_ids) if isinstance(wanted, RowsWanted) else 0)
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


PAY_IN = TransferRequest("cards", "clearing", 5, tx_id="in")
PAY_OUT = TransferRequest("clearing", "shop", 5, tx_id="out")


def new_payments(count):
    return [TransferRequest("cards", "shop", 1, tx_id=f"new {number}") for number in range(count)]


async def start_with_old_transfers(world, monkeypatch):
    await world.start()
    leader = await world.wait_leader()
    async with client_at(world, leader) as bank:
        await make_old(world, bank, JOBS["one call"], monkeypatch)
        await bank.create_account("clearing")
    return leader


@with_small_files
async def test_a_job_keeps_its_order_when_its_first_batches_time_out(world, monkeypatch):
    async with client_at(world, await start_with_old_transfers(world, monkeypatch)) as bank:
        rows = [*TRANSFERS, PAY_IN, *new_payments(7 * (OLD + 1)), PAY_OUT]
        first_run = await bank.transfer_many(rows, batch_size=OLD + 1, timeout_s=3)
        assert isinstance(first_run[OLD].error, OutcomeUnknown)
        assert all(await bank.transfer_many(rows, batch_size=OLD + 1, timeout_s=60))


@pytest.mark.parametrize("kill_after_s", [2.9, 3.1, 4.0])
@with_small_files
async def test_a_job_sends_nothing_after_a_batch_that_has_timed_out_and_dies_with_the_leader(
    world, monkeypatch, kill_after_s
):
    async def kill_leader():
        await trio.sleep(kill_after_s)
        await world.crash(leader)

    leader = await start_with_old_transfers(world, monkeypatch)
    rows = [*TRANSFERS, PAY_IN, *new_payments(7 * (OLD + 1)), PAY_OUT]
    async with client_of(world, world.hosts[leader]) as bank, trio.open_nursery() as nursery:
        nursery.start_soon(kill_leader)
        first_run = await bank.transfer_many(iter(rows), batch_size=OLD + 1, timeout_s=3)
        assert (len(first_run), first_run[-1].tx_id, first_run[-1].error.reason) == (len(rows), "out", "NOT_SENT")
        assert all(await bank.transfer_many(rows, batch_size=OLD + 1, timeout_s=60))


@with_small_files
async def test_a_job_keeps_its_order_when_its_client_finds_a_new_leader(world, monkeypatch):
    leader = await start_with_old_transfers(world, monkeypatch)
    async with client_of(world, world.hosts[leader]) as bank:
        await bank.transfer("cards", "shop", 1)
        await world.node(leader).transfer_leadership(3)
        await trio.sleep(1)
        assert await world.wait_leader() != leader
        rows = [*TRANSFERS[1:], PAY_IN, *new_payments(48), PAY_OUT]
        assert all(await bank.transfer_many(rows, batch_size=16, timeout_s=30))
        for _ in range(2):
            await bank.transfer_many(rows[-4:], batch_size=2)
        assert bank._driver._core.current_address == world.hosts[await world.wait_leader()].config.listen.address


@with_small_files
async def test_a_write_keeps_its_order_if_it_arrives_together_with_an_old_id_of_another_client(world, monkeypatch):
    leader = await start_with_old_transfers(world, monkeypatch)
    payer, resender = await world.dial(leader), await world.dial(leader)
    async with trio.open_nursery() as nursery:
        for caller, tx_id, target, amount in ((payer, "in", "clearing", 5), (resender, "old 0", "shop", 1)):
            body = encode_submit_transfers([tx_id], ["cards"], [target], [amount])
            nursery.start_soon(caller.send, Method.SUBMIT_TRANSFERS, body)
    await trio.sleep(0.001)
    await payer.send(Method.SUBMIT_TRANSFERS, encode_submit_transfers(["out"], ["clearing"], ["shop"], [5]))
    await payer.receive(), await payer.receive()
    async with client_at(world, leader) as bank:
        assert (await bank.get_transfer_status("out")).ok


@with_small_files
async def test_a_task_does_not_wait_for_the_old_ids_of_other_tasks_of_its_client(world, monkeypatch):
    leader = await start_with_old_transfers(world, monkeypatch)
    async with client_at(world, leader) as bank, trio.open_nursery() as nursery:
        for row in TRANSFERS:
            nursery.start_soon(partial(bank.transfer, "cards", "shop", 1, tx_id=row.tx_id, timeout_s=30))
            await trio.sleep(0.0001)
        await trio.sleep(1)
        for _ in range(3):
            with trio.fail_after(PAUSE_S_MAX):
                await bank.transfer("cards", "shop", 1)
        assert nursery.child_tasks


@with_small_files
async def test_one_old_id_does_not_wait_for_a_job_that_comes_through_the_same_follower(world, monkeypatch):
    await world.start()
    await world.wait_leader()
    follower = world.followers()[0]
    async with client_at(world, follower) as bank, client_at(world, follower) as till:
        await make_old(world, bank, JOBS["accounts"], monkeypatch)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(JOBS["accounts"], bank)
            await trio.sleep(0.1)
            with trio.fail_after(OLD * READ_S / 2):
                assert (await till.create_accounts(ACCOUNTS[-1:], timeout_s=30))[0].repeated


@with_small_files
async def test_a_job_does_not_wait_for_the_old_ids_of_another_that_comes_through_the_same_follower(world, monkeypatch):
    await start_with_old_transfers(world, monkeypatch)
    follower = world.followers()[0]
    async with client_at(world, follower) as bank, client_at(world, follower) as other, trio.open_nursery() as nursery:
        nursery.start_soon(JOBS["many batches"], bank)
        await trio.sleep(0.1)
        with trio.fail_after(PAUSE_S_MAX):
            assert all(await other.transfer_many(new_payments(30), batch_size=10))


@with_small_files
async def test_fresh_reads_at_a_follower_do_not_wait_for_the_originals_of_many_new_refunds(world, monkeypatch):
    def read_through_the_page_cache(files, wanted):
        cached = caches.setdefault(id(files.source), set())
        yield from wait_for_disk(len(set(wanted.ids) - cached))
        cached.update(wanted.ids)
        return (yield from read_history(files, wanted))

    async def refund():
        refunds = [TransferRequest("shop", "cards", 1, reverses=row.tx_id) for row in TRANSFERS]
        assert all(await bank.transfer_many(refunds, timeout_s=30))

    leader, caches = await start_with_old_transfers(world, monkeypatch), {}
    monkeypatch.setattr(history_jobs, "read_history", read_through_the_page_cache)
    monkeypatch.setattr(held_writes, "SHARE_IDS", 2)  # 160 ms for a lookup, as for 16 ids at 4 ms a read
    async with client_at(world, leader) as bank, client_at(world, world.followers()[0]) as till:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(refund)
            balance = before = (await till.get_balance("shop")).balance
            while balance == before:
                await trio.sleep(0.1)
                with trio.fail_after(PAUSE_S_MAX):
                    balance = (await till.get_balance("shop")).balance
        assert balance == before - OLD


@with_small_files
async def test_a_follower_that_does_not_announce_it_gets_no_hint_to_read_ahead(world, monkeypatch):
    monkeypatch.setattr(node, "FEATURES", node.FEATURES & ~Feature.READS_AHEAD)
    monkeypatch.setattr(ReadsAhead, "start", lambda *_: pytest.fail("a node of 0.12.0 would close the connection"))
    async with client_at(world, await start_with_old_transfers(world, monkeypatch)) as bank:
        refunds = [TransferRequest("shop", "cards", 1, reverses=row.tx_id) for row in TRANSFERS]
        assert all(await bank.transfer_many(refunds, timeout_s=30))


@pytest.mark.parametrize("kill_after_s", [0.5, 1.1, 2.3, 3.7])
@with_small_files
async def test_a_job_keeps_its_order_when_the_leader_dies(world, monkeypatch, kill_after_s):
    async def kill_leader():
        await trio.sleep(kill_after_s)
        await world.crash(leader)

    leader = await start_with_old_transfers(world, monkeypatch)
    payouts = [TransferRequest("clearing", "shop", 1, tx_id=f"out {number}") for number in range(7 * OLD)]
    rows = [*TRANSFERS[1:], TransferRequest("cards", "clearing", len(payouts), tx_id="in"), *payouts]
    async with client_of(world, world.hosts[leader]) as bank, trio.open_nursery() as nursery:
        await bank.get_balance("shop")
        nursery.start_soon(kill_leader)
        assert all(await bank.transfer_many(rows, batch_size=OLD, timeout_s=60))
