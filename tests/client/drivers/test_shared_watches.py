"""The watches of a client share one connection, and none of them depends on another."""

import signal
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import aclosing, closing, suppress
from functools import partial
from itertools import count

import anyio
import pytest

from bankd.client import SyncBankClient, TransferRequest
from bankd.client.core.client import ClientCore
from bankd.client.drivers import watch_sockets
from bankd.client.drivers.watch import SMALL_PAGE_CHANGES
from bankd.core.ledger.commands import SubmitTransfers
from bankd.wire.requests import decode_request
from tests.client.drivers.interrupts import call_with_handler
from tests.client.every_client import async_client
from tests.client.forked import in_child
from tests.waiting import GIVE_UP_S, wait_until

WATCHES = 20


@pytest.fixture(autouse=True)
def no_second_chance(monkeypatch):
    """A lost wake-up must show as a hang."""
    monkeypatch.setattr(watch_sockets, "RETRY_S", 2 * GIVE_UP_S)


def polls(server):
    return sum(bool(getattr(decode_request(*request), "wait_ms", 0)) for request in list(server.requests))


def pay(server, amount):
    with SyncBankClient(server.address) as payer:
        payer.transfer("a", "b", amount)


def press_ctrl_c():
    raise KeyboardInterrupt


def next_amount(changes):
    return next(changes).transfer.amount


@async_client
async def test_tasks_share_a_connection_that_ends_with_their_last_watch(connect, server):
    amounts = []

    async def watch(scope):
        with scope:
            async with aclosing(client.watch("b")) as changes:
                amounts.append((await anext(changes)).transfer.amount)

    async with connect(server.address, max_in_flight=2) as client:
        for _ in range(2):  # The second round finds the connection closed.
            server.requests.clear()
            connections, first = server.connections, anyio.CancelScope()
            async with anyio.create_task_group() as tasks:
                for scope in (first, *(anyio.CancelScope() for _ in range(WATCHES))):
                    tasks.start_soon(watch, scope)
                await anyio.to_thread.run_sync(wait_until, "all wait", lambda: polls(server) > WATCHES)
                first.cancel()
                assert server.connections == connections + 1
                await anyio.to_thread.run_sync(pay, server, 5)
            await anyio.to_thread.run_sync(server.wait_unused)
    assert amounts == [5] * 2 * WATCHES


def test_threads_share_a_connection_that_ends_with_their_last_watch(server):
    def watch(changes_wanted):
        with closing(client.watch("b", after=2)) as changes:
            return [next_amount(changes) for _ in range(changes_wanted)]

    with SyncBankClient(server.address, max_in_flight=2) as client, ThreadPoolExecutor(WATCHES) as threads:
        abandoned = client.watch_pages()
        threads.submit(next, abandoned).result(GIVE_UP_S)
        watches = [threads.submit(watch, 1 + number % 3) for number in range(WATCHES)]
        wait_until("all wait", lambda: polls(server) == WATCHES)
        assert server.connections == 1
        for amount in (1, 2, 3):
            pay(server, amount)
            server.drop_connections()
        assert [one.result(GIVE_UP_S) for one in watches] == [[1, 2, 3][: 1 + number % 3] for number in range(WATCHES)]
        abandoned.close()
        server.wait_unused()


def test_responses_that_an_interrupted_thread_has_read_for_others_are_asked_for_again(server, client, monkeypatch):
    def lose_data(*_arguments, **_options):
        monkeypatch.setattr(ClientCore, "received", received)
        press_ctrl_c()

    received = ClientCore.received
    watches = [client.watch("b", after=2) for _ in range(2)]
    with ThreadPoolExecutor(2) as threads, closing(watches[0]), closing(watches[1]):
        amounts = []
        for changes in watches:  # The first one gets the turn.
            amounts.append(threads.submit(next_amount, changes))
            wait_until("it waits", lambda: polls(server) == len(amounts))
        monkeypatch.setattr(ClientCore, "received", lose_data)
        server.bank.apply(SubmitTransfers(["t"], ["a"], ["b"], [5]))
        assert isinstance(amounts[0].exception(GIVE_UP_S), KeyboardInterrupt)
        assert (amounts[1].result(GIVE_UP_S), server.connections) == (5, 2)


def test_watch_outlasts_its_client_and_goes_on_in_a_forked_child(server):
    for amount in (1, 2):
        pay(server, amount)
    with SyncBankClient(server.address) as client:
        changes = client.watch("b", after=3)
        assert next_amount(changes) == 2
    pay(server, 3)
    connections = server.connections
    with client, closing(changes):
        assert in_child(lambda: (next_amount(changes), changes.close())) == (3, None)
        assert next_amount(changes) == 3
    assert server.connections == connections + 1, "only the child has connected"


def test_watch_waits_for_a_small_page_and_yields_a_full_one(server, client):
    rows = 3 * SMALL_PAGE_CHANGES
    with closing(client.watch_pages("b")) as pages:
        next(pages)
        client.transfer_many([TransferRequest("a", "b", 1)] * rows)
        server.requests.clear()
        assert len(next(pages).changes) == rows
    reads = [decode_request(*request) for request in server.requests]
    assert [(read.query.limit, bool(read.wait_ms)) for read in reads] == [(SMALL_PAGE_CHANGES, True), (1000, False)]


@pytest.mark.seeds
@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")  # if the interrupt comes before its first step
@pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")  # or while a generator is finalized
def test_other_watches_go_on_after_an_interrupt_at_any_moment(server, client):
    with closing(client.watch_pages(after=0)) as keeper, ThreadPoolExecutor(1) as other_thread:
        next(keeper)  # It keeps the shared sockets open.
        for moment in count(1):
            with closing(client.watch_pages(after=0)) as pages, suppress(KeyboardInterrupt):
                _page, was_interrupted = call_with_handler(partial(next, pages), press_ctrl_c, moment)
                if not was_interrupted:
                    break
            again = other_thread.submit(list, client.watch(after=0, duration_s=0))
            assert len(again.result(GIVE_UP_S)) == len(list(client.watch(after=0, duration_s=0))) == 2, moment
    assert moment > 20


def test_signal_handler_may_wait_for_the_watch_of_another_thread(server, client):
    def shut_down(*_):
        counts.append(len(other_thread.submit(list, client.watch(after=0, duration_s=0)).result(GIVE_UP_S)))
        pay(server, 1)

    def send_signal():
        wait_until("the main thread waits", lambda: polls(server))
        signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)

    counts = []
    previous = signal.signal(signal.SIGUSR1, shut_down)
    try:
        with closing(client.watch("b", after=2)) as changes, ThreadPoolExecutor(1) as other_thread:
            other_thread.submit(send_signal)
            assert (next_amount(changes), counts) == (1, [2])
    finally:
        signal.signal(signal.SIGUSR1, previous)


@pytest.mark.seeds
@pytest.mark.nightly
def test_signal_handler_may_watch_at_any_moment_of_a_watch(server, client):
    def count_changes():
        return len(list(client.watch(after=0, duration_s=0)))

    for moment in count(1):
        counts = []
        result, has_run = call_with_handler(count_changes, lambda: counts.append(count_changes()), moment)  # noqa: B023
        if not has_run:
            break
        assert (result, counts) == (2, [2]), moment
    assert moment > 20
