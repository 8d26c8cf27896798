"""Writes that arrive while a bank with `backup=` closes: from daemon threads, exit hooks and other programs."""

import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
import trio

from bankd.client import SyncBankClient
from bankd.embedded import backup
from bankd.embedded.shipping import Shipping
from bankd.errors import ArchiveForeign, Unavailable
from bankd.server.node.replica_driver.loop import ReplicaLoop
from bankd.shipper.threads import RunningShipper
from bankd.storage.archive.folder_store import FolderStore
from tests.embedded.helpers import free_address, not_waiting, waiting
from tests.shipper.harness import ends, pay
from tests.waiting import GIVE_UP_S, wait_for_error

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def _no_other_backups(monkeypatch):
    monkeypatch.setattr(backup, "_open_backups", set())


def after_uploads(monkeypatch, *actions):
    """Run one action after each of the last uploads. Return the list that gets the name of each such upload."""
    uploads = []

    def act_after(upload):
        def upload_and_act(*arguments):
            assert upload(*arguments)
            uploads.append(upload.__name__)
            if len(uploads) <= len(actions):
                actions[len(uploads) - 1]()
            return True

        monkeypatch.setattr(Shipping, upload.__name__, upload_and_act)

    act_after(Shipping.finish)
    act_after(Shipping.release)
    return uploads


def assert_is_refused(bank):
    wait_for_error(Unavailable, "nothing was written", bank.transfer, "ann", "bob", 1)


def test_exit_ships_a_write_that_came_during_the_upload_and_refuses_later_ones(folder, archive, monkeypatch, caplog):
    with not_waiting(folder, archive) as bank:
        indexes = [pay(bank)]
        after_uploads(monkeypatch, lambda: indexes.append(pay(bank)), lambda: assert_is_refused(bank))
        backup._close_all()
        assert_is_refused(bank)
    assert (ends(archive), caplog.messages) == ([indexes[1]], [])


def test_closing_ships_the_write_of_another_program(folder, archive, monkeypatch):
    address, indexes = free_address(), []
    with SyncBankClient(address, timeout_s=GIVE_UP_S) as other, not_waiting(folder, archive, listen=address):
        pay(other)
        after_uploads(monkeypatch, lambda: indexes.append(pay(other)), lambda: assert_is_refused(other))
    assert ends(archive) == indexes


def test_write_that_waits_for_the_disk_is_shipped(folder, archive, monkeypatch):
    durable, is_held, calls = ReplicaLoop._durable, threading.Event(), []
    is_armed = threading.Event()

    def delayed(loop, *arguments):
        if not is_armed.is_set():
            return durable(loop, *arguments)
        is_armed.clear()
        token = trio.lowlevel.current_trio_token()
        threading.Timer(0.3, token.run_sync_soon, [durable, loop, *arguments]).start()
        is_held.set()

    def begin_write():
        is_armed.set()
        calls.append(thread.submit(bank.transfer, "ann", "bob", 1))
        assert is_held.wait(GIVE_UP_S)

    monkeypatch.setattr(ReplicaLoop, "_durable", delayed)
    with not_waiting(folder, archive) as bank, ThreadPoolExecutor(1) as thread:
        pay(bank)
        after_uploads(monkeypatch, begin_write)
        backup._close_all()
        assert ends(archive) == [calls[0].result().index]


@pytest.mark.parametrize("shared", [False, True])
async def test_quiet_bank_needs_one_upload_before_its_release_and_takes_writes_when_it_is_open_again(
    shared, folder, archive, monkeypatch, caplog
):
    """This runs under trio, where a blocking client may close, too."""
    uploads = after_uploads(monkeypatch)
    with not_waiting(folder, archive, shared=shared) as bank:
        pay(bank)
    with bank:
        index = pay(bank)
    assert (uploads, ends(archive), caplog.messages) == (["finish", "release"] * 2, [index], [])


def test_ctrl_c_between_the_uploads_warns_of_a_late_write(folder, archive, monkeypatch, caplog):
    def pay_and_interrupt():
        pay(bank)
        raise KeyboardInterrupt

    with not_waiting(folder, archive) as bank:
        after_uploads(monkeypatch, pay_and_interrupt)
        with pytest.raises(KeyboardInterrupt):
            backup._close_all()
    assert caplog.text.count("lacks the newest writes") == 1


def in_second_upload(monkeypatch, step, action):
    """Run `action` once, before a step of the second upload. The store is slow unless a closer waits for it."""
    original, wait, calls = getattr(RunningShipper, step), RunningShipper.wait_for_store, []
    create, is_awaited = FolderStore.create, threading.Event()

    def create_if_awaited(*arguments, **options):
        is_awaited.wait(0.5)
        return create(*arguments, **options)

    def wait_and_tell(*arguments):
        is_awaited.set()
        try:
            return wait(*arguments)
        finally:
            is_awaited.clear()

    def act_and_step(*arguments):
        calls.append(step)
        if len(calls) == 2:
            action()
        return wait_and_tell(*arguments) if original is wait else original(*arguments)

    monkeypatch.setattr(FolderStore, "create", create_if_awaited)
    monkeypatch.setattr(RunningShipper, "wait_for_store", wait_and_tell)
    monkeypatch.setattr(RunningShipper, step, act_and_step)


@pytest.mark.parametrize("step", ["finish", "wait_for_store"])
def test_second_upload_goes_on_after_sigterm(step, folder, archive, monkeypatch, caplog):
    with not_waiting(folder, archive) as bank:
        bank.backup.wait()
        in_second_upload(monkeypatch, step, sys.exit)
        backup._upload_all()
        index = pay(bank)
        with pytest.raises(SystemExit):
            backup._close_all()
        assert (ends(archive), caplog.messages) == ([index], [])


@pytest.mark.parametrize("step", ["finish", "wait_for_store"])
def test_another_closer_waits_for_the_second_upload(step, folder, archive, monkeypatch, caplog):
    def close_in_another_thread():
        thread.submit(backup._close_all).result()
        archived.extend(ends(archive))

    archived = []
    with not_waiting(folder, archive) as bank, ThreadPoolExecutor(1) as thread:
        bank.backup.wait()
        in_second_upload(monkeypatch, step, close_in_another_thread)
        backup._upload_all()
        index = pay(bank)
        backup._close_all()
    assert (archived, caplog.messages) == ([index], [])


@pytest.mark.parametrize("shared", [False, True])
def test_quiet_exit_needs_one_upload(shared, folder, archive, monkeypatch, caplog):
    uploads = after_uploads(monkeypatch)
    with not_waiting(folder, archive, shared=shared) as bank:
        index = pay(bank)
        backup._upload_all()
        assert ends(archive) == [index]
        backup._close_all()
    assert (uploads, caplog.messages) == (["finish"] if shared else ["finish", "release"], [])


def test_shared_bank_that_may_pay_after_the_exit_is_not_fetched(folder, archive):
    with not_waiting(folder, archive, shared=True) as bank:
        backup._close_all()
        pay(bank)
        with pytest.raises(ArchiveForeign, match="may still be paying"):
            waiting(folder.with_name("new"), archive)


def test_exit_waits_only_once_for_a_dead_store(folder, archive, monkeypatch, caplog):
    waits = []
    with not_waiting(folder, archive) as bank:
        monkeypatch.setattr(Shipping, "finish", lambda *_: waits.append(False) or False)
        pay(bank)
        backup._upload_all()
        assert caplog.text.count("lacks the newest writes") == 1
        backup._close_all()
    assert (waits, len(caplog.messages)) == ([False], 1)


@pytest.mark.parametrize("late_writes", [0, 1, 2])
def test_shared_bank_warns_once_of_writes_that_miss_the_second_upload(
    late_writes, folder, archive, monkeypatch, caplog
):
    with not_waiting(folder, archive, shared=True) as bank:
        indexes = [pay(bank)]
        after_uploads(monkeypatch, *[lambda: indexes.append(pay(bank))] * late_writes)
        backup._close_all()
        assert ends(archive) == [indexes[min(late_writes, 1)]]
        assert len(caplog.messages) == (late_writes == 2)
        pay(bank), pay(bank)  # as a later exit hook may
    (warning,) = caplog.messages
    assert "written after its last upload" in warning


def test_client_that_leaves_its_writes_to_another_shipper_closes_without_a_warning(folder, archive, caplog):
    with not_waiting(folder, archive, shared=True), not_waiting(folder, archive, shared=True) as second:
        index = pay(second)
    assert (ends(archive), caplog.messages) == ([index], [])


def test_shared_bank_warns_again_after_it_was_opened_again(folder, archive, caplog):
    bank = not_waiting(folder, archive, shared=True)
    for _ in range(2):
        with bank:
            backup._close_all()
            pay(bank)
    assert caplog.text.count("written after its last upload") == 2


PAYING_THREADS = """
import os, sys, threading
from bankd import open_bank
from bankd.errors import BankError

def pay():
    try:
        while True:
            os.write(1, b"%d\\n" % bank.transfer("ann", "bob", 1, force=True).index)
            has_paid.set()
    except BankError:
        pass

bank = open_bank(sys.argv[1], backup=sys.argv[2], backup_wait=False, shared={shared})
has_paid = threading.Event()
for _ in range(3):
    threading.Thread(target=pay, daemon=True).start()
has_paid.wait()
"""
EXIT_HOOK = """
import atexit, os, sys
from bankd import open_bank

def pay():
    print(bank.transfer("ann", "bob", 1).index, flush=True)

open_bank(":memory:").close()
atexit.register({hook})
bank = open_bank(sys.argv[1], backup=sys.argv[2], backup_wait=False, backup_interval_s=3600)
bank.backup.wait()
pay()
"""
PROGRAMS = {
    "daemon threads": PAYING_THREADS.format(shared=False),
    "hook that pays": EXIT_HOOK.format(hook="pay"),
    "hook that ends the process": EXIT_HOOK.format(hook="os._exit, 0"),
}


def run(program, folder, archive):
    """Return the index of the last payment that was acknowledged to a program, and its stderr."""
    command = [sys.executable, "-c", program, folder, archive]
    ran = subprocess.run(command, capture_output=True, text=True, timeout=GIVE_UP_S, check=True)
    return max(map(int, ran.stdout.split())), ran.stderr


@pytest.mark.parametrize("name", PROGRAMS)
def test_exit_loses_no_acknowledged_write(name, folder, archive):
    index, stderr = run(PROGRAMS[name], folder, archive)
    assert (ends(archive) >= [index], stderr) == (True, "")


def test_exit_of_a_shared_bank_warns_of_paying_threads(folder, archive):
    _, stderr = run(PAYING_THREADS.format(shared=True), folder, archive)
    assert stderr.count("written after its last upload") == 1
