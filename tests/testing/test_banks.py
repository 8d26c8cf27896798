"""The fixtures `bank` and `async_bank`, and their clock."""

import asyncio
import gc
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import aclosing
from datetime import UTC, datetime, timedelta, timezone

import pytest
import trio

from bankd.client import BankClient, SyncBankClient, TransferRequest
from bankd.errors import InsufficientFunds, Unavailable
from bankd.testing.clients import SyncMemoryBank
from bankd.testing.cluster import START, Cluster

pytestmark = pytest.mark.bank(seed=1)

LAST_OF_MARCH = datetime(2131, 3, 31, 23, 59, tzinfo=UTC)


@pytest.fixture
def accounts(bank):
    bank.create_account("ann", initial_balance=100)
    bank.create_account("bob")


def test_bank_is_a_client_with_the_real_rules(bank, accounts):
    assert isinstance(bank, SyncBankClient)
    bank.transfer("ann", "bob", 60)
    with pytest.raises(InsufficientFunds):
        bank.transfer("ann", "bob", 60)
    assert bank.get_balance("bob").balance == 60
    assert len(bank.cluster.statuses()) == 1


@pytest.mark.bank(start=LAST_OF_MARCH)
def test_transfers_have_the_time_of_the_clock_which_stands_still(bank, accounts):
    first, second = bank.transfer("ann", "bob", 1), bank.transfer("ann", "bob", 1)
    bank.clock.advance(timedelta(minutes=1))
    third = bank.transfer("ann", "bob", 1)
    start_ns = int(LAST_OF_MARCH.timestamp()) * 10**9
    assert [(one.time_ns - start_ns) // 1000 for one in (first, second, third)] == [0, 0, 60 * 10**6]
    assert bank.clock.now == datetime(2131, 4, 1, tzinfo=UTC)


@pytest.mark.parametrize("fixture", ["bank", "faulty_bank"])
def test_hold_has_expired_when_the_clock_reaches_its_time_and_not_before(request, fixture):
    bank = request.getfixturevalue(fixture)
    bank.create_account("ann", initial_balance=100)
    bank.create_account("bob")
    bank.hold("ann", "bob", 70, expires_in=timedelta(days=3))
    bank.clock.advance(timedelta(days=3, microseconds=-1))
    assert bank.get_balance("ann").held == 70
    bank.clock.set((START + timedelta(days=3)).astimezone(timezone(timedelta(hours=5))))
    assert bank.get_balance("ann").held == 0


@pytest.mark.bank(start=LAST_OF_MARCH)
def test_clock_ends_a_month(bank, accounts):
    bank.transfer("ann", "bob", 1)
    assert bank.statement("bob", "2131-03").provisional
    bank.clock.advance(timedelta(minutes=1))
    bank.transfer("ann", "bob", 2)
    march = bank.statement("bob", "2131-03")
    assert (march.closing_balance, march.provisional) == (1, False)


def test_bank_logs_no_warning(request, caplog):
    request.getfixturevalue("bank").create_account("ann")
    assert caplog.messages == []


def test_clock_refuses_what_it_cannot_show(bank):
    for move, argument, error, words in [
        (bank.clock.advance, 60, TypeError, "timedelta"),
        (bank.clock.advance, timedelta(seconds=-1), ValueError, "never goes back"),
        (bank.clock.set, 2030, TypeError, "must be a date or a datetime"),
        (bank.clock.set, datetime(2030, 1, 1), ValueError, "no time zone"),
        (bank.clock.set, datetime(2200, 1, 1, tzinfo=UTC), ValueError, "1972 to 2199"),
    ]:
        with pytest.raises(error, match=words):
            move(argument)
    assert bank.clock.now == START


async def test_async_bank_runs_on_trio_even_with_a_jumping_clock(async_bank, accounts, autojump_clock):
    assert isinstance(async_bank, BankClient)
    await async_bank.hold("ann", "bob", 70, expires_in=timedelta(hours=1))
    await async_bank.clock.advance(timedelta(hours=1))
    async with trio.open_nursery() as nursery:
        for _ in range(10):
            nursery.start_soon(async_bank.transfer, "ann", "bob", 10)
    assert (await async_bank.get_balance("bob")).balance == 100


def test_async_bank_serves_one_event_loop_after_another_and_outlives_async_with(async_bank, bank, accounts):
    async def pay():
        async with async_bank:
            await asyncio.gather(*(async_bank.transfer("ann", "bob", 1) for _ in range(5)))

    asyncio.run(pay())
    asyncio.run(pay())
    assert bank.get_balance("bob").balance == 10


def test_threads_share_a_bank_while_one_of_them_watches(bank, accounts):
    def watch():
        changes = bank.watch("bob", after=0)
        return [next(changes) for _ in range(21)]

    with bank, ThreadPoolExecutor(4) as pool:
        watched = pool.submit(watch)
        list(pool.map(lambda _: bank.transfer("ann", "bob", 1), range(20)))
    assert len(watched.result()) == 21
    assert bank.get_balance("bob").balance == 20


async def test_cancelled_watch_leaves_the_bank_usable(async_bank, accounts, autojump_clock):
    with trio.move_on_after(0.05) as scope:
        async with aclosing(async_bank.watch()) as changes:
            await anext(changes)
    assert scope.cancelled_caught
    assert (await async_bank.get_balance("ann")).balance == 100


def test_rows_of_a_batch_may_come_from_a_generator_that_calls_the_bank(bank, accounts):
    bank.transfer_many(TransferRequest("ann", "bob", bank.get_balance("ann").balance // 4) for _ in range(2))
    assert bank.get_balance("bob").balance == 50


@pytest.mark.slow
def test_ended_bank_leaves_no_thread_and_no_frozen_objects_and_refuses_calls():
    threads, frozen = set(threading.enumerate()), gc.get_freeze_count()
    cluster = Cluster(nodes=1, start=START, seed=1)
    cluster.stepper.run(cluster.start)
    bank = SyncMemoryBank(cluster)
    bank.create_account("ann")
    cluster.stepper.close()
    assert set(threading.enumerate()) <= threads
    assert gc.get_freeze_count() <= frozen
    with pytest.raises(Unavailable, match="closed"):
        bank.get_balance("ann")
