"""Threads that share a blocking client."""

import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from itertools import count

import pytest

from bankd.client import SyncBankClient, TransferRequest
from bankd.client.drivers import sync_driver
from bankd.errors import BankError, Unavailable
from tests.client.drivers.interrupts import call_interrupted
from tests.client.fake_server import FakeServer, Hold


@pytest.fixture
def threads():
    with ThreadPoolExecutor(40) as threads:
        yield threads


@pytest.fixture
def no_retries(monkeypatch):
    """A waiting thread goes on only if it is woken."""
    monkeypatch.setattr(sync_driver, "RETRY_S", 1000)


def wait_until(is_reached):
    give_up_at = time.monotonic() + 20
    while not is_reached():
        assert time.monotonic() < give_up_at
        time.sleep(0.001)


def occupy(server, client, threads):
    """Start a call that gets its answer when the returned event is set."""
    release, sent = threading.Event(), len(server.requests)
    server.script(Hold(release))
    call = threads.submit(client.get_balance, "a", timeout_s=30)
    wait_until(lambda: len(server.requests) > sent)
    return release, call


def waiting(client):
    return len(client._driver._current_pool()._waiting)


def test_slow_call_holds_up_no_other_thread(server, client, threads):
    release, slow = occupy(server, client, threads)
    assert client.transfer("a", "b", 1).ok
    assert not slow.done()
    release.set()
    assert slow.result().balance == 1000


def test_calls_that_do_not_overlap_share_one_connection(server, client, threads):
    for _ in range(5):
        threads.submit(client.get_balance, "a").result()
        client.get_balance("a")
    assert server.connections == 1


@pytest.mark.seeds
def test_many_threads_pay_over_a_bounded_number_of_connections(server, client, threads, no_retries):
    paid = list(threads.map(lambda _: client.transfer("a", "b", 1, timeout_s=30), range(400)))
    assert client.get_balance("b").balance == len({transfer.tx_id for transfer in paid}) == 400
    assert server.connections <= sync_driver.CONNECTIONS_MAX


def test_waiting_threads_take_whichever_connection_is_free_in_the_order_of_their_arrival(server, threads, no_retries):
    with SyncBankClient(server.address, max_in_flight=2, timeout_s=30) as client:
        (release_first, _), (release_second, _) = occupy(server, client, threads), occupy(server, client, threads)
        calls = []
        for number in range(5):
            calls.append(threads.submit(client.transfer, "a", "b", 1, tx_id=f"t{number}"))
            wait_until(lambda: waiting(client) == len(calls))
        release_second.set()
        assert all(call.result().ok for call in calls)
        release_first.set()
    assert (list(server.tx_id_counts), server.connections) == (["t0", "t1", "t2", "t3", "t4"], 2)


def test_call_within_a_call_does_not_wait_behind_other_threads(server, threads, no_retries):
    def rows():
        yield TransferRequest("a", "b", 1)
        others.append(threads.submit(client.get_balance, "b"))
        wait_until(lambda: waiting(client) == 1)
        yield TransferRequest("a", "b", client.get_balance("a").balance // 100)

    others = []
    with SyncBankClient(server.address, max_in_flight=1, timeout_s=10) as client:
        assert all(result.ok for result in client.transfer_many(rows()))
        assert others[0].result().balance == 11


def test_close_waits_for_the_calls_of_all_threads(server, client, threads):
    held = [occupy(server, client, threads) for _ in range(3)]
    closing = threads.submit(client.close)
    wait_until(lambda: client._driver._current_pool().is_closed)
    with pytest.raises(Unavailable, match="closed"):
        client.get_balance("a")
    for release, call in held:
        assert not closing.done()
        release.set()
        assert call.result().balance == 1000
    closing.result()
    server.wait_unused()


def test_further_connection_refuses_another_cluster(server, client, threads):
    release, _ = occupy(server, client, threads)
    server.cluster_id += 1  # as after a restore
    with pytest.raises(BankError, match="cluster"):
        client.transfer("a", "b", 1)
    release.set()
    assert not server.tx_id_counts


def test_further_connection_knows_the_members_that_the_first_has_heard_of(server, threads):
    with FakeServer(server.bank, node_id="n2") as seed, SyncBankClient(seed.address) as client:
        release, _ = occupy(server, client, threads)
        seed.stop()
        assert client.get_balance("a").balance == 1000
        release.set()


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")  # if the interrupt comes before its first step
def test_interrupt_at_any_moment_of_a_wait_blocks_no_thread(server, threads, no_retries):
    def release_if_waited_for(release):
        wait_until(lambda: waiting(client) or release.is_set())
        release.set()

    with SyncBankClient(server.address, max_in_flight=1, timeout_s=10) as client:
        for moment in count(1):
            release, slow = occupy(server, client, threads)
            threads.submit(release_if_waited_for, release)
            was_interrupted = call_interrupted(lambda client: client.get_balance("a"), client, moment)
            release.set()
            slow.result()
            assert (waiting(client), threads.submit(client.get_balance, "a").result().account) == (0, "a"), moment
            if not was_interrupted:
                break
    assert moment > 20


UNDER_GEVENT = """
import sys
from gevent import monkey, pool
monkey.patch_all()
from bankd.client import SyncBankClient

with SyncBankClient(sys.argv[1], timeout_s=30) as client:
    print(sum(pool.Pool(50).map(lambda _: client.transfer("a", "b", 1).ok, range(300))))
"""


@pytest.mark.tools
def test_greenlets_call_side_by_side(server):
    ran = subprocess.run([sys.executable, "-c", UNDER_GEVENT, server.address], capture_output=True, text=True)
    assert (ran.stdout, ran.stderr, server.connections) == ("300\n", "", sync_driver.CONNECTIONS_MAX)
