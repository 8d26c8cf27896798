"""A client that a fork copied into another process."""

import os
import subprocess
import sys
import threading

import pytest

from bankd.client import SyncBankClient
from bankd.client.core.ids import IdSource
from bankd.errors import InsufficientFunds, Unavailable
from tests.client.fake_server import Hold
from tests.client.forked import in_child

NOW_NS = 1_700_000_000_000_000_000
STEP_NS = 2_000_000_000  # that a clock is set back by


def test_parent_and_child_speak_on_connections_of_their_own(server, client):
    for _ in range(2):  # The second call takes the fast path, and leaves its connection standing.
        client.transfer("a", "b", 1)
    assert in_child(lambda: client.transfer("a", "b", 2).amount) == 2
    assert client.transfer("a", "b", 3).amount == 3
    assert server.connections == 2


def test_child_gets_the_outcome_of_its_own_transfer(server, client):
    client.get_balance("a")
    release = threading.Event()
    server.script(Hold(release))  # the parent's answer comes while the child asks
    paying = threading.Thread(target=client.transfer, args=("a", "b", 1))
    paying.start()
    while not server.requests[1:]:
        pass
    with pytest.raises(InsufficientFunds):
        in_child(lambda: client.transfer("b", "a", 5000))
    release.set()
    paying.join()
    assert client.get_balance("b").balance == 1


def test_child_that_closes_the_client_leaves_the_parents_connection_alone(server, client):
    client.get_balance("a")
    in_child(client.close)
    assert client.get_balance("a").balance == 1000
    assert server.connections == 1


def test_connection_ends_with_its_client_although_a_child_holds_a_copy(server, client):
    client.get_balance("a")
    closed, close = os.pipe()
    forked, tell = os.pipe()

    def idle():
        os.write(tell, b"!")
        os.close(close)
        os.read(closed, 1)  # until the parent's end is closed too

    child = threading.Thread(target=in_child, args=(idle,))
    child.start()
    os.read(forked, 1)
    try:
        client.close()
        server.wait_unused()
    finally:  # otherwise a failure would leave the child waiting, and pytest with it
        os.close(close)
        child.join()
        for pipe in (closed, forked, tell):
            os.close(pipe)


def test_client_that_was_closed_before_a_fork_is_closed_in_the_child(client):
    client.close()
    with pytest.raises(Unavailable, match="closed"):
        in_child(lambda: client.get_balance("a"))


def test_threads_of_a_child_share_the_connection_that_it_opens(server):
    client = SyncBankClient(server.address, max_in_flight=1)
    client.get_balance("a")

    def ask_at_once():
        ready = threading.Barrier(8)

        def ask():
            ready.wait()
            client.get_balance("a")

        threads = [threading.Thread(target=ask) for _ in range(8)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()

    with client:
        in_child(ask_at_once)
    assert (server.connections, len(server.requests)) == (2, 9)


@pytest.mark.parametrize("step_ns", [0, -STEP_NS])
def test_ids_of_parent_and_child_never_meet_whatever_the_clock_does(step_ns):
    now_ns = NOW_NS
    source = IdSource(os.urandom, lambda: now_ns)
    first = source.make()
    now_ns += step_ns
    theirs = in_child(lambda: [source.make(), *source.make_many(100)])
    ours = [source.make(), *source.make_many(100)]
    assert not set(ours) & set(theirs)
    assert [first, *theirs] == sorted([first, *theirs])


@pytest.mark.tools
def test_looking_up_a_name_imports_nothing():
    """A fork may come at that moment, and its child would wait for a lock that no thread of its own holds."""
    script = """
import socket, sys
from bankd.client import SyncBankClient
SyncBankClient()
before = set(sys.modules)
socket.getaddrinfo("127.0.0.1", 1)
print(*set(sys.modules) - before)"""
    imported = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, check=True).stdout
    assert imported.split() == []


DAEMON = """
import asyncio, gc, os, stat, sys
from bankd import open_bank, open_bank_async

url, folder = sys.argv[1:]
banks = [open_bank(url), open_bank(folder, shared=True, timeout_s=60), open_bank(url), open_bank(":memory:")]
loop, async_bank = asyncio.new_event_loop(), open_bank_async(url)
loop.run_until_complete(async_bank.open())
loop.run_until_complete(async_bank.list_accounts())
for bank in banks:
    bank.list_accounts()
if os.fork():
    os._exit(os.waitstatus_to_exitcode(os.wait()[1]))

os.closerange(3, 100)
logs = [os.open(os.devnull, os.O_WRONLY) for _ in range(3, 100)]
for bank in banks[:2]:  # The others are only dropped.
    bank.list_accounts()
    bank.close()

async def use_again():
    async with async_bank:
        await async_bank.list_accounts()

asyncio.run(use_again())
del banks, bank, loop
gc.collect()
print(all(stat.S_ISCHR(os.fstat(log).st_mode) for log in logs), flush=True)
os._exit(0)
"""


@pytest.mark.tools
def test_daemon_keeps_the_files_that_it_opens_under_inherited_numbers(server, tmp_path):
    command = [sys.executable, "-c", DAEMON, f"bank://{server.address}", tmp_path]
    ran = subprocess.run(command, capture_output=True, text=True)
    assert ran.stdout == "True\n", ran.stderr
