"""A shared folder whose users are all in this process. Each `open_bank` competes for the lock as a process would."""

import gc
import logging
import os
import re
import shutil
import socket
import stat
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

import anyio
import pytest

from bankd.embedded import environment, folder_socket, hosting, open_bank, open_bank_async, shared
from bankd.errors import BankError, DataDirLocked, OutcomeUnknown, Unavailable
from bankd.server.node.io.sender import FrameSender
from bankd.storage.files.lock import OsLock
from bankd.storage.log.wal import Wal
from tests.embedded.helpers import balances, fail_syncs, free_address, on_both_loops, share
from tests.embedded.waiting import ONE_ATTEMPT_S, time_runs_out, time_runs_out_on, wait_until

pytestmark = pytest.mark.slow


def delete(folder):
    """A running host may add a file meanwhile, or notice the loss and remove its socket itself."""
    while folder.exists():
        shutil.rmtree(folder, ignore_errors=True)


@contextmanager
def unanswered_transfer(host, guest, monkeypatch):
    """Let the host pay for the guest without answering, and close the host after the block. Yield the call's future."""
    guest.get_balance("ann")
    with ThreadPoolExecutor() as threads, monkeypatch.context() as patch:
        lost = threading.Event()
        patch.setattr(FrameSender, "push", lambda *_, **__: lost.set())
        paying = threads.submit(guest.transfer, "ann", "bob", 7, tx_id="in doubt")
        assert lost.wait(30)
        yield paying
        host.close()


# Sharing and taking over


def test_bank_outlives_its_hosts_and_the_last_one_leaves_no_socket(folder):
    with ExitStack() as stack:
        banks = [stack.enter_context(share(folder)) for _ in range(3)]
        assert stat.S_IMODE((folder / "SOCKET").stat().st_mode) == 0o600
        while banks:
            for bank in reversed(banks):  # The last one is the next host.
                bank.transfer("ann", "bob", 1)
            banks.pop(0 if len(banks) == 3 else -1).close()
    assert not (folder / "SOCKET").exists()
    with open_bank(folder) as bank:
        assert balances(bank) == {"ann": 94, "bob": 6}


def test_closed_bank_does_not_take_over(folder):
    with share(folder) as bank:
        watch = bank.watch(after=0)
        next(watch)
    with pytest.raises(Unavailable, match="is closed"):
        list(watch)
    OsLock(folder).close()


def test_write_whose_answer_was_lost_with_its_host_is_paid_once(folder, monkeypatch):
    with share(folder) as host, share(folder) as guest:
        with unanswered_transfer(host, guest, monkeypatch) as paying:
            pass
        assert paying.result().amount == 7
        assert balances(guest) == {"ann": 93, "bob": 7}


def test_bank_whose_disk_has_failed_once_is_started_again(folder, monkeypatch):
    monkeypatch.setattr(Wal, "preallocate_next", lambda _: iter(()))  # Its sync could fail before the transfer is sent.
    with share(folder) as bank:
        with monkeypatch.context() as patch:
            fail_syncs(patch)
            # The sync of a spare segment can end the node before the call is sent.
            with pytest.raises((OutcomeUnknown, Unavailable), match="Input/output error") as raised:
                bank.transfer("ann", "bob", 1, tx_id="again")
        monkeypatch.setattr(shared, "FAILURE_KEPT_S", 0.0)
        wait_until(lambda: bank.try_transfer("bob", "ann", 5).index)
        assert not bank.transfer("ann", "bob", 1, tx_id="again").repeated or raised.type is OutcomeUnknown
        assert balances(bank) == {"ann": 99, "bob": 1}


@on_both_loops
def test_async_guest_takes_over_while_its_tasks_pay(backend, folder):
    async def main():
        async with open_bank_async(folder, shared=True) as host, open_bank_async(folder, shared=True) as guest:
            async with anyio.create_task_group() as tasks:
                for number in range(40):
                    tasks.start_soon(guest.transfer, "ann", "bob", 1)
                    if number == 20:
                        tasks.start_soon(host.aclose)
                    await anyio.sleep(0.001)
            return (await guest.get_balance("bob")).balance

    assert anyio.run(main, backend=backend) == 40
    OsLock(folder).close()


@on_both_loops
def test_async_opening_that_is_cancelled_while_it_waits_never_takes_the_folder(backend, folder, monkeypatch):
    began, ended, real = threading.Event(), threading.Event(), shared.SharedNode.wait_ready

    def wait_ready(node):
        try:
            began.set()
            real(node)
        finally:
            ended.set()

    async def main():
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(open_bank_async(folder, shared=True, timeout_s=60).open)
            assert await anyio.to_thread.run_sync(began.wait, 30)
            tasks.cancel_scope.cancel()

    monkeypatch.setattr(shared.SharedNode, "wait_ready", wait_ready)
    with open_bank(folder):
        anyio.run(main, backend=backend)
    assert ended.wait(30)
    OsLock(folder).close()


def test_guest_never_dials_the_port_of_a_host(folder):
    """Another bank that listens there later has the same cluster id, so nothing else would tell them apart."""
    address = free_address()
    with share(folder, listen=address) as host, share(folder) as guest:
        guest.transfer("ann", "bob", 1)
        assert guest._driver.known_addresses() == (guest._node.address,)
        host.close()
        with open_bank(":memory:", listen=address):
            assert guest.cluster.node_status(endpoint=address).accounts >= 2
            assert balances(guest) == {"ann": 99, "bob": 1}


# A folder that changes under its clients


@pytest.mark.parametrize("then", ["nothing", "closed bank", "running bank"])
def test_deleted_folder_is_not_made_again_and_no_new_bank_gets_old_calls(then, folder, monkeypatch):
    with share(folder) as host, share(folder) as guest, ExitStack() as stack:
        guest.get_balance("ann")
        host.close()
        delete(folder)
        if then != "nothing":
            new = stack.enter_context(share(folder))
            new.create_account("ann", initial_balance=5)
            new.create_account("bob")
        if then == "closed bank":
            new.close()
        for _ in range(2):
            with pytest.raises(Unavailable, match="deleted, moved or replaced") as raised:
                guest.transfer("ann", "bob", 1)
            assert (raised.value.reason, raised.value.retryable) == ("DATA_DIR_FOREIGN", False)
        assert folder.exists() == (then != "nothing")


@pytest.mark.parametrize("is_hosted", [False, True])
def test_older_copy_in_the_place_of_the_bank_gets_no_calls(is_hosted, folder, tmp_path):
    copy = shutil.copytree(folder, tmp_path / "copy")
    with share(folder) as host, share(folder) as guest, ExitStack() as stack:
        guest.transfer("ann", "bob", 100, tx_id="paid")
        host.close()
        for path in folder.iterdir():  # The folder itself stays, as a volume does.
            shutil.rmtree(path) if path.is_dir() else path.unlink()
        shutil.copytree(copy, folder, dirs_exist_ok=True)
        if is_hosted:
            stack.enter_context(share(folder))
        with pytest.raises(Unavailable, match="deleted, moved or replaced"):
            guest.transfer("ann", "bob", 100, tx_id="paid")
        guest.close()
        with guest:
            assert balances(guest) == {"ann": 100, "bob": 0}


def test_folder_that_is_moved_back_is_used_again(folder):
    with share(folder) as host, share(folder) as guest:
        host.close()
        moved = folder.rename(folder.with_name("moved"))
        assert guest.try_transfer("ann", "bob", 1).error.reason == "DATA_DIR_FOREIGN"
        moved.rename(folder)
        assert balances(guest) == {"ann": 100, "bob": 0}


def test_closed_bank_keeps_no_descriptor(folder):
    share(folder).close()
    assert not [path for path in Path("/proc/self/fd").iterdir() if path.resolve().is_relative_to(folder)]


def test_folder_that_is_deleted_under_its_host_takes_no_more_writes(folder):
    with share(folder) as host, share(folder) as guest:
        guest.transfer("ann", "bob", 1)
        delete(folder)
        for bank in (guest, host):
            with pytest.raises((OutcomeUnknown, Unavailable), match="deleted, moved or replaced"):
                bank.transfer("ann", "bob", 1)
    assert not folder.exists()


def test_write_that_was_sent_stays_unknown_if_the_takeover_fails(folder, monkeypatch):
    with share(folder) as host, share(folder) as guest:
        with unanswered_transfer(host, guest, monkeypatch) as paying:
            folder.rename(folder.with_name("moved"))
        with pytest.raises(OutcomeUnknown, match="deleted, moved or replaced") as raised:
            paying.result()
        assert raised.value.tx_id == "in doubt"
    with open_bank(folder.with_name("moved")) as bank:
        assert balances(bank) == {"ann": 93, "bob": 7}


def test_process_that_can_start_no_thread_says_so_and_takes_over_later(folder, monkeypatch):
    def start(thread):
        raise RuntimeError("can't start new thread")

    with share(folder) as host, share(folder) as guest:
        host.close()
        with monkeypatch.context() as patch:
            patch.setattr(threading.Thread, "start", start)
            with time_runs_out(), pytest.raises(Unavailable, match=r"cannot take over .*no further thread"):
                guest.transfer("ann", "bob", 1)
        assert balances(guest) == {"ann": 100, "bob": 0}


def test_call_that_begins_a_takeover_waits_until_the_node_is_ready(folder):
    with share(folder) as host, share(folder) as guest:
        host.transfer("ann", "bob", 1)
        host.close()
        assert guest.cluster.node_status().role == "leader"


def test_socket_that_is_deleted_under_its_host_is_made_again(folder, monkeypatch):
    monkeypatch.setattr(folder_socket, "CHECK_S", 0.02)
    with share(folder):
        (folder / "SOCKET").unlink()
        with share(folder) as guest:
            assert guest.get_balance("ann").balance == 100


@pytest.mark.parametrize("has_bank", [True, False])
def test_socket_of_a_crashed_host_is_replaced(has_bank, folder, monkeypatch):
    if not has_bank:
        delete(folder)
        folder.mkdir()
    monkeypatch.chdir(folder)
    with socket.socket(socket.AF_UNIX) as crashed:
        crashed.bind("SOCKET")
    with share(folder), share(folder) as guest:
        assert len(balances(guest)) == (2 if has_bank else 0)


@pytest.mark.parametrize("descriptors", [folder_socket.DESCRIPTORS, "/as/on/macos"])
def test_path_may_be_longer_than_the_address_of_a_socket(descriptors, tmp_path, monkeypatch):
    monkeypatch.setattr(folder_socket, "DESCRIPTORS", descriptors)
    folder = tmp_path / ("ä" * 100) / ("b" * 200)
    with share(folder) as host, share(folder) as guest:
        host.create_account("ann")
        assert balances(guest) == {"ann": 0}
        assert (folder / "SOCKET").is_socket()


def test_any_user_hosts_on_a_file_system_that_gives_all_files_one_owner(folder, monkeypatch):
    monkeypatch.setattr(os, "geteuid", lambda: os.getuid() + 1)
    with share(folder) as bank:
        assert bank.get_balance("ann").balance == 100


def test_bank_serves_its_own_process_where_no_socket_can_be_made(folder, caplog):
    (folder / "SOCKET").mkdir()
    with share(folder) as bank:
        assert bank.get_balance("ann").balance == 100
    assert "socket_unusable" in caplog.text


# Hosts that do not answer


def test_folder_that_is_not_shared_says_so_in_both_directions(folder):
    with open_bank(folder), pytest.raises(DataDirLocked, match=f"pid {os.getpid()}, .*shared=True"):
        share(folder, timeout_s=ONE_ATTEMPT_S)
    with share(folder), pytest.raises(DataDirLocked, match=f"pid {os.getpid()} .*shared=True"):
        open_bank(folder)


def test_opening_and_calls_wait_for_a_lock_without_a_socket(folder):
    with share(folder) as host, share(folder) as guest, ThreadPoolExecutor() as threads:
        host.close()
        with open_bank(folder):
            opening, paying = threads.submit(share, folder), threads.submit(guest.transfer, "ann", "bob", 1)
            wait_until(lambda: guest._node.explain_silence().reason == "DATA_DIR_LOCKED")
            with time_runs_out(), pytest.raises(Unavailable, match=f"pid {os.getpid()}, ") as raised:
                guest.transfer("ann", "bob", 2)
            assert (raised.value.reason, raised.value.retryable) == ("DATA_DIR_LOCKED", True)
        paying.result()
        with opening.result() as late:
            assert balances(late) == {"ann": 99, "bob": 1}


def test_calls_of_all_processes_name_bankd_serve_while_a_takeover_is_slow(folder, monkeypatch):
    reading, may_read, real = threading.Event(), threading.Event(), environment.FolderDisk.open

    def open_slowly(disk, path):
        reading.set()
        may_read.wait()
        return real(disk, path)

    with share(folder) as host, share(folder) as next_host, share(folder) as guest, ExitStack() as stack:
        host.close()
        stack.callback(may_read.set)
        monkeypatch.setattr(hosting.HostDisk, "open", open_slowly)
        advice = f"still starting .*`bankd serve {folder} --shared`"
        with time_runs_out(when=reading.is_set), pytest.raises(Unavailable, match=advice):
            next_host.transfer("ann", "bob", 1)
        with time_runs_out_on(guest, "still starting"), pytest.raises(Unavailable, match=advice):
            guest.transfer("ann", "bob", 1)
        may_read.set()
        assert balances(guest) == {"ann": 100, "bob": 0}


# A single node


def test_host_adds_no_node_because_no_process_could_take_over_from_it(folder):
    with share(folder, listen=free_address()) as bank, pytest.raises(BankError, match="without --shared") as raised:
        bank.cluster.add_node("n2", address=free_address(), learner=True, timeout_s=2)
    assert raised.value.reason == "FOLDER_IS_SHARED"


def test_host_admits_no_more_clients_than_its_process_can_open_files(folder, monkeypatch, caplog):
    monkeypatch.setattr(environment, "_open_files_max", lambda: 256)
    with caplog.at_level(logging.INFO, "bankd"), share(folder):
        assert 0 < int(re.search(r"clients_max=(\d+)", caplog.text)[1]) < 256
    assert "WARNING" not in caplog.text


# Arguments


def test_memory_cannot_be_shared_and_a_url_always_is(folder):
    with pytest.raises(ValueError, match="cannot share ':memory:'"):
        share(":memory:")
    address = free_address()
    with open_bank(folder, listen=address), share(f"bank://{address}") as remote:
        assert remote.get_balance("ann").balance == 100


@pytest.mark.filterwarnings("ignore::ResourceWarning")
@pytest.mark.parametrize("archive", [None, "archive"])
def test_client_that_is_dropped_without_close_keeps_no_file_open(folder, archive):
    backup = archive and folder.with_name(archive)

    def open_files():
        gc.collect()
        return len(os.listdir("/dev/fd"))

    with share(folder, backup=backup):
        before = open_files()
        for _ in range(20):
            share(folder, backup=backup).transfer("ann", "bob", 1)
        share(folder, backup=backup).close()
        wait_until(lambda: open_files() < before + 10)
