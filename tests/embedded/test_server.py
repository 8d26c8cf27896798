"""`bankd serve FOLDER --shared`, in a thread of the test. test_shared_processes.py has the real command."""

import os
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from threading import Event

import attrs
import pytest
import trio

from bankd.embedded import folder_socket, hosting, open_bank, server
from bankd.errors import ConfigInvalid, DataDirLocked, DataDirUnusable
from bankd.server.node.io.environment import system_environment
from bankd.server.node.serve import serve
from bankd.server.process.service_manager import ServiceManager
from bankd.storage.files.lock import OsLock
from bankd.storage.replica.start import Admission
from tests.embedded.helpers import balances, config_of, free_address, share, start
from tests.embedded.waiting import wait_until


async def serve_until(may_end, folder):
    config, shutdown = config_of(folder, f"listen.address={free_address()}"), trio.Event()
    environment = attrs.evolve(system_environment(), owns_process=False, service_manager=ServiceManager())
    async with trio.open_nursery() as nursery:
        nursery.start_soon(server.serve_shared, serve, config, environment, shutdown)
        await trio.to_thread.run_sync(may_end.wait, abandon_on_cancel=True)
        shutdown.set()


def run_refused_server(folder):
    try:
        trio.run(serve_until, may_end := Event(), folder)
    finally:
        may_end.set()


@contextmanager
def serving(folder):
    with ThreadPoolExecutor() as threads:
        running = threads.submit(trio.run, serve_until, may_end := Event(), folder)
        try:
            yield
        finally:
            may_end.set()
            running.result()


def raises(kind, words):
    return pytest.RaisesGroup(pytest.RaisesExc(kind, match=words), allow_unwrapped=True, flatten_subgroups=True)


@pytest.mark.slow
def test_server_takes_the_folder_from_its_host_and_leaves_it_to_the_others(folder, monkeypatch):
    monkeypatch.setattr(folder_socket, "CHECK_S", 3600)  # Only the server's connection tells the host.
    monkeypatch.setattr(server, "CLAIM_TRIES", 2)
    (folder / "SERVER").write_text("the longer pid of an earlier server")
    with share(folder) as bank:
        bank.transfer("ann", "bob", 1, tx_id="before")
        with serving(folder):
            wait_until(lambda: bank._node._host.run.refusal)
            assert bank.transfer("ann", "bob", 1, tx_id="before").repeated
            bank.transfer("ann", "bob", 2)
            with raises(DataDirLocked, f"is served by the process with pid {os.getpid()}:"):
                run_refused_server(folder)
        assert not hosting.is_claimed(folder)
        assert balances(bank) == {"ann": 97, "bob": 3}


def test_no_other_process_hosts_a_folder_that_a_server_waits_for(folder):
    with server._claiming(folder), pytest.raises(DataDirLocked, match=f"pid {os.getpid()}, which is still starting"):
        share(folder, timeout_s=1e-9)


def test_server_gives_up_on_a_holder_that_does_not_share(folder, monkeypatch):
    monkeypatch.setattr(server, "TIMEOUT_S", 0)
    with open_bank(folder), raises(DataDirLocked, "does not share it"):
        run_refused_server(folder)


def test_server_asks_a_host_once_and_gives_it_the_time_to_drain(folder, monkeypatch):
    asked_at_s, clock = [], SleepingClock()
    monkeypatch.setattr(server, "time", clock)
    monkeypatch.setattr(server, "POLL_S", 1)
    monkeypatch.setattr(server, "dial", lambda _: asked_at_s.append(clock.now_s) or open(os.devnull))  # noqa: SIM115
    with closing(OsLock(folder)), pytest.raises(DataDirLocked, match="has not handed it over"):
        server._HandoverDisk(drain_timeout_s=7).lock(folder)
    assert (asked_at_s, clock.now_s) == ([100], 100 + server.TIMEOUT_S + 7 + 1)


@attrs.define
class SleepingClock:
    now_s: float = 100

    def monotonic(self):
        return self.now_s

    def sleep(self, duration_s):
        self.now_s += duration_s


def test_server_refuses_a_node_that_no_program_could_take_over(tmp_path):
    joining = config_of(tmp_path, "node.id=n2", "cluster.join=127.0.0.1:1")
    with pytest.raises(ConfigInvalid, match=r"cluster\.join: --shared is for a single node"):
        server.require_shareable(joining)
    start(joining, admission=Admission(7, 8))
    with raises(ConfigInvalid, "is a node of a cluster with other nodes"):
        run_refused_server(tmp_path)
    OsLock(tmp_path).close()


def test_server_of_another_user_is_refused(folder, monkeypatch):
    server.require_shareable(config_of(folder))
    monkeypatch.setattr(hosting, "_owner_of", lambda _: os.getuid() + 1)
    with pytest.raises(DataDirUnusable, match="belongs to the user"):
        server.require_shareable(config_of(folder))


def test_server_without_the_flag_names_it_only_if_the_folder_is_shared(folder):
    locked = DataDirLocked("in use")
    assert server.with_advice_to_share(locked, folder) is locked
    with share(folder):
        assert f"`bankd serve {folder} --shared`" in str(server.with_advice_to_share(locked, folder))
