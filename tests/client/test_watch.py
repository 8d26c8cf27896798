"""`watch` of both clients: every change once, whatever happens to nodes and connections."""

import asyncio
from contextlib import aclosing, closing
from itertools import islice

import pytest

from bankd.client import SyncBankClient, TransferRequest
from bankd.client.drivers import watch as module
from bankd.errors import AccountNotFound, BankError, Unavailable
from tests.client.every_client import async_client, every_client
from tests.client.fake_server import DropAfter, DropBefore, Refuse

pytestmark = pytest.mark.slow


def bare(change_or_page):
    """Return its position without the suffix, which it must have."""
    position, _suffix = change_or_page.position.split("-")
    return position


@pytest.fixture(autouse=True)
def bank(server, monkeypatch):
    """Two accounts and a batch of three transfers."""
    monkeypatch.setattr(module, "RETRY_S", 0.001)
    with SyncBankClient(server.address) as client:
        client.transfer_many([TransferRequest("a", "b", amount, f"t{amount}") for amount in (1, 2, 3000)])
    return server.bank


@every_client
async def test_changes_are_opened_accounts_and_decided_transfers(client, server):
    page = await client.list_changes(after=0)
    assert [bare(change) for change in page.changes] == ["1_1", "2_1", "3_1", "3_2", "3_3"]
    opened, *_, refused = page.changes
    assert (opened.account.account, opened.account.balance, opened.transfer) == ("a", 1000, None)
    assert (refused.transfer.tx_id, refused.transfer.status.name) == ("t3000", "COMMITTED_INSUFFICIENT_FUNDS")
    assert (bare(page), page.more) == ("3", False)
    own = await client.list_changes("b", after="3_1")
    assert [(change.transfer.tx_id, change.transfer.balance) for change in own.changes] == [("t2", 3), ("t3000", 3)]


@every_client
async def test_without_a_position_a_page_says_where_the_log_ends(client, server):
    page = await client.list_changes()
    assert (page.changes, bare(page)) == ((), "3")


@every_client
async def test_a_position_that_is_none_is_refused(client, server):
    for after, error in (("3.1", BankError), (2.5, TypeError), ("9_1", BankError), ("", ValueError)):
        with pytest.raises(error):
            await client.list_changes(after=after)


def test_a_blocking_watch_goes_on_over_lost_connections_and_refusals(server, bank):
    errors = []
    server.script(DropAfter(), DropBefore())
    with SyncBankClient(server.address) as client:
        watch = client.watch(after=0, on_error=errors.append)
        seen = [bare(change) for change in islice(watch, 5)]
        server.script(Refuse(), DropAfter())
        bank.open_account("c", 0)
        seen.append(bare(next(watch)))
        assert client.get_balance("a").balance == 997, "the client serves others meanwhile"
        watch.close()
    assert seen == ["1_1", "2_1", "3_1", "3_2", "3_3", "4_1"]


@async_client
async def test_a_watch_waits_for_changes_while_the_client_is_used(client, server):
    seen = []
    async with aclosing(client.watch("b", after="3_2")) as changes:
        async for change in changes:
            seen.append((change.transfer.tx_id, change.transfer.balance))
            if len(seen) == 3:
                break
            await client.transfer("a", "b", 5, tx_id=f"more {len(seen)}")
    assert seen == [("t3000", 3), ("more 1", 8), ("more 2", 13)]


def test_the_first_call_fails_soon_and_later_ones_are_tried_again(server, bank):
    errors = []
    with SyncBankClient(server.address, timeout_s=0.2) as client:
        with pytest.raises(AccountNotFound):
            next(client.watch("nobody"))
        watch = client.watch(after="3_2", on_error=errors.append)
        assert bare(next(watch)) == "3_3"
        server.script(*[Refuse()] * 10_000)
        with pytest.raises(Unavailable):
            next(client.watch())
        server._script.clear()
        bank.open_account("c", 0)
        assert bare(next(watch)) == "4_1"
        watch.close()


def test_a_watch_ends_with_its_time_and_tells_no_error_of_its_end(server):
    errors = []
    with SyncBankClient(server.address) as client:
        watch = client.watch(after="3_2", duration_s=0.2, on_error=errors.append)
        assert bare(next(watch)) == "3_3"
        server.script(*[Refuse()] * 10_000)
        assert (list(watch), errors) == ([], [])
        with pytest.raises(TypeError, match="duration_s"):
            next(client.watch(duration_s="1s"))


def test_each_page_says_how_far_the_watch_has_looked(server, monkeypatch):
    monkeypatch.setattr(module, "WAIT_S", 0.01)
    with SyncBankClient(server.address) as client, closing(client.watch_pages("b", after="2")) as pages:
        first, *others = islice(pages, 3)
    assert ([bare(change) for change in first.changes], bare(first)) == (["3_1", "3_2", "3_3"], "3")
    assert {(page.changes, bare(page)) for page in others} == {((), "3")}


@async_client
async def test_pages_come_as_changes_do(client, server):
    async with aclosing(client.watch_pages(after="3")) as pages:
        assert (await anext(pages)).changes == ()
        await client.transfer("a", "b", 5, tx_id="t5")
        page = await anext(pages)
    assert ([change.transfer.tx_id for change in page.changes], bare(page)) == (["t5"], "4")
    async with aclosing(client.watch_pages(after="3", duration_s=0)) as pages:
        assert [bare(page) async for page in pages] == ["4"]


def test_a_blocking_watch_outlives_the_event_loop_in_which_it_began(server):
    async def begin():
        return next(changes)

    with SyncBankClient(server.address) as client:
        changes = client.watch(after=0)
        seen = [asyncio.run(begin()), *islice(changes, 4)]
        changes.close()
    assert list(map(bare, seen)) == ["1_1", "2_1", "3_1", "3_2", "3_3"]
