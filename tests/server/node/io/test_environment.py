"""The edges to the operating system: what a hung disk, a taken lock or a strange file system does to a node."""

import socket
import threading

import pytest
import trio
from trio.testing import MockClock

from bankd.errors import AddressUnusable, DiskFailed
from bankd.local import free_ports
from bankd.server.node.io.environment import close_in_thread, read_in_thread
from bankd.server.node.io.error_text import innermost
from bankd.server.node.io.sockets import connect_tcp, listen_tcp
from bankd.testing.in_process.network import Network
from tests.faults.in_process.harness.world import run_world
from tests.server.node.scenarios import in_world

SPEED = 1000.0  # a second of the node's life in a millisecond
N1 = "n1"


class HungCommitter:
    """Closes when it is let go, as a log does whose disk has hung."""

    def __init__(self):
        self.let_go = threading.Event()
        self.closed = threading.Event()

    def submit(self, persist): ...

    def commit_now(self, persist, wait_s_max):
        return None

    def close(self):
        self.let_go.wait()
        self.closed.set()


def test_log_whose_disk_hangs_does_not_keep_the_process_for_ever():  # P06
    committer = HungCommitter()
    with pytest.raises(DiskFailed, match="did not finish its last write"):
        trio.run(close_in_thread, committer, clock=MockClock(rate=SPEED))
    assert not committer.closed.is_set(), "it was waited for, or this test tests nothing"
    committer.let_go.set()


def test_log_is_closed_although_everything_is_cancelled():
    committer = HungCommitter()
    committer.let_go.set()

    async def main():
        with trio.CancelScope() as scope:
            scope.cancel()
            await close_in_thread(committer)

    trio.run(main)
    assert committer.closed.is_set()


async def test_start_whose_disk_hangs_ends_when_it_is_asked_to():
    let_go, shutdown = threading.Event(), trio.Event()

    def hang():
        let_go.wait()
        raise DiskFailed("it was let go")

    shutdown.set()
    assert await read_in_thread(hang, shutdown) is None
    let_go.set()
    with pytest.raises(DiskFailed, match="it was let go"):
        await read_in_thread(hang, trio.Event())


@in_world()
async def test_directory_stays_locked_while_the_last_write_may_be_under_way(world):  # D21
    host = world.hosts[N1]
    await world.start("n1")
    await host.shut_down()
    assert host.let_go_of_its_directory
    host.may_fail, host.close_fails_with = True, DiskFailed("the disk did not finish its last write")
    await world.start("n1")
    await host.shut_down()
    assert isinstance(innermost(host.failure or Exception()), DiskFailed)
    assert not host.let_go_of_its_directory


def test_node_that_cannot_listen_leaves_nothing_open(monkeypatch):
    async def taken(_network, _address, *, process):
        raise AddressUnusable("taken")

    async def scenario(world):
        host = world.hosts[N1]
        host.may_fail = True
        with monkeypatch.context() as patch:
            patch.setattr(Network, "listen", taken)
            await world.start("n1")
        assert isinstance(host.failure, AddressUnusable)
        assert host.let_go_of_its_directory
        await world.start("n1")
        assert host.running

    run_world(scenario)


@in_world()
async def test_file_system_that_does_not_say_its_free_space_ends_the_node_with_words(world):
    host = world.hosts[N1]
    host.may_fail = True
    await world.start("n1")
    host.free_bytes = DiskFailed("data: free_bytes failed")
    await host.stopped.wait()
    assert isinstance(innermost(host.failure or Exception()), DiskFailed)


async def test_accepted_connections_are_probed_by_the_system():  # N06
    (port,) = free_ports(1)
    (listener,) = await listen_tcp(f"127.0.0.1:{port}")
    async with listener, await trio.open_tcp_stream("127.0.0.1", port), await listener.accept() as accepted:
        assert accepted.socket.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE) == 1
        assert accepted.socket.getsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE) == 60


@pytest.mark.parametrize("address", ["a..b:1", f"{'h' * 64}:1", ".:1", "foo", "", "a:b", f"localhost:{10**30}"])
async def test_address_that_no_host_can_have_answers_no_more_than_one_that_is_down(address):  # G04
    with pytest.raises(OSError, match="is not an address that can be dialled"):
        await connect_tcp(address)
