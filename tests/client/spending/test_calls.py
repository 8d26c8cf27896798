"""The requests behind a payment with a prefix: their time limit and their failures."""

import anyio
import pytest

from bankd import errors
from bankd.client import Prefix, Stale, SyncBankClient
from bankd.client.drivers.sync_driver import SyncDriver
from bankd.errors import Code, Refusal
from bankd.wire.methods import Method
from tests.client.every_client import async_client, every_client
from tests.client.fake_server import Answer, FakeServer, Refuse

ANN = Prefix("ann:")
DENIED = Refuse(Refusal(Code.PERMISSION_DENIED, "PERMISSION_DENIED", "no"))


@pytest.fixture
def server():
    with FakeServer() as server:
        for account, balance in {"ann:a": 10, "ann:b": 20, "shop": 0}.items():
            server.bank.open_account(account, balance)
        yield server


@every_client
async def test_payment_is_one_read_and_one_write_and_its_reservation_is_settled_without_a_read(client, server):
    assert [leg.amount for leg in (await client.spend(ANN, "shop", 12)).legs] == [10, 2]
    assert (await client.settle(await client.reserve(["ann:a", "ann:b"], "shop", 9), 3)).ok
    assert [method for method, _ in server.requests] == [Method.LIST_ACCOUNTS, *[Method.SUBMIT_TRANSACTIONS] * 3]


def test_accounts_are_listed_linearizably_whatever_the_read_mode_of_the_client_is(server, client):
    with SyncBankClient(server.address, read=Stale()) as stale:
        stale.spend(ANN, "shop", 1)
    client.list_accounts(prefix="ann:", limit=1000)
    assert server.requests[0] == server.requests[-1]


def test_all_steps_of_a_retry_share_one_time_limit(client, server, monkeypatch):
    client.spend(ANN, "shop", 1, tx_id="t")
    server.bank.open_account("ann:c", 5)
    limits, real_now, real_run = [], SyncDriver.now, SyncDriver.run

    def run_for_100_s(driver, call, limit_s):
        limits.append(round(limit_s, -2))
        return real_run(driver, call, limit_s)

    monkeypatch.setattr(SyncDriver, "now", lambda driver: real_now(driver) + 100 * len(limits))
    monkeypatch.setattr(SyncDriver, "run", run_for_100_s)
    assert client.spend(ANN, "shop", 1, tx_id="t", timeout_s=1000).repeated
    assert limits == [1000, 900, 800, 700]


@pytest.mark.parametrize("steps", [[DENIED], [Answer(), Answer(), DENIED]], ids=["list", "recorded transaction"])
def test_failed_read_is_returned_by_try_spend_and_is_no_conflict(client, server, steps):
    client.spend(["ann:a"], "shop", 1, tx_id="t")
    server.script(*steps)
    done = client.try_spend(ANN, "shop", 1, tx_id="t")
    assert (done.tx_id, done.ok, type(done.error)) == ("t", False, errors.NotAllowed)


def test_retry_is_answered_although_the_caller_may_not_spend_a_new_account(client, server):
    client.spend(ANN, "shop", 1, tx_id="t")
    server.bank.open_account("ann:c", 5)
    server.script(Answer(), DENIED)
    assert client.spend(ANN, "shop", 1, tx_id="t").repeated


def test_id_that_a_second_account_would_make_invalid_is_refused_at_once(client, server):
    server.bank.open_account("eve:a", 5)
    assert client.spend(Prefix("eve:"), "shop", 1, tx_id="x" * 123).ok
    with pytest.raises(errors.InvalidArgument, match="at most 123 bytes"):
        client.spend(Prefix("eve:"), "shop", 1, tx_id="x" * 124)


@async_client
async def test_concurrent_payments_take_no_more_than_there_is_and_the_first_source_first(client, server):
    results = []

    async def pay():
        results.append(await client.try_spend(ANN, "shop", 7))

    async with anyio.create_task_group() as tasks:
        for _ in range(8):
            tasks.start_soon(pay)
    paid = sorted([[leg.amount for leg in done.legs] for done in results if done.ok])
    assert paid == [[0, 7], [0, 7], [3, 4], [7, 0]]
    assert {done.error.shortfall for done in results if not done.ok} == {5}
