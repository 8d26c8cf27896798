"""Writes that arrive while a bank with `backup=` closes: from daemon threads, exit hooks and other programs."""

import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
import trio

from bankd.client import SyncBankClient
from bankd.embedded import backup, open_bank
from bankd.embedded.shipping import Shipping
from bankd.errors import Unavailable
from bankd.server.node.replica_driver.loop import ReplicaLoop
from tests.embedded.helpers import free_address, opened
from tests.shipper.harness import ends, pay, wait_shipped
from tests.waiting import GIVE_UP_S

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def _no_other_backups(monkeypatch):
    monkeypatch.setattr(backup, "_open_backups", set())


def after_uploads(monkeypatch, *actions):
    """Run one action after each of the last uploads. Return the list that gets an item for each such upload."""
    finish, uploads = Shipping.finish, []

    def finish_and_act(*arguments):
        uploads.append(finish(*arguments))
        if len(uploads) <= len(actions):
            actions[len(uploads) - 1]()
        return uploads[-1]

    monkeypatch.setattr(Shipping, "finish", finish_and_act)
    return uploads


def assert_is_refused(bank):
    with pytest.raises(Unavailable, match="nothing was written"):
        bank.transfer("ann", "bob", 1, timeout_s=0.5)


def test_exit_ships_a_write_that_came_during_the_upload_and_refuses_later_ones(folder, archive, monkeypatch, caplog):
    with opened(folder, archive) as bank:
        indexes = [pay(bank)]
        after_uploads(monkeypatch, lambda: indexes.append(pay(bank)), lambda: assert_is_refused(bank))
        backup._close_all()
        assert_is_refused(bank)
    assert (ends(archive), caplog.messages) == ([indexes[1]], [])


def test_closing_ships_the_write_of_another_program(folder, archive, monkeypatch):
    address, indexes = free_address(), []
    with SyncBankClient(address, timeout_s=GIVE_UP_S) as other, opened(folder, archive, listen=address):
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
    with opened(folder, archive) as bank, ThreadPoolExecutor(1) as thread:
        pay(bank)
        after_uploads(monkeypatch, begin_write)
        backup._close_all()
        assert ends(archive) == [calls[0].result().index]


@pytest.mark.parametrize("shared", [False, True])
async def test_quiet_bank_needs_one_upload_and_takes_writes_when_it_is_open_again(
    shared, folder, archive, monkeypatch, caplog
):
    """This runs under trio, where a blocking client may close, too."""
    uploads = after_uploads(monkeypatch)
    with opened(folder, archive, shared=shared) as bank:
        pay(bank)
    with bank:
        index = pay(bank)
    assert (uploads, ends(archive), caplog.messages) == ([True, True], [index], [])


@pytest.mark.parametrize("when", ["during the upload", "in a later exit hook"])
def test_shared_bank_takes_late_writes_and_warns_once(when, folder, archive, monkeypatch, caplog):
    with opened(folder, archive, shared=True) as bank:
        pay(bank)
        if when == "during the upload":
            after_uploads(monkeypatch, lambda: pay(bank))
        backup._close_all()
        assert len(caplog.messages) == (when == "during the upload")
        pay(bank), pay(bank)
    (warning,) = caplog.messages
    assert "the backup lacks this write" in warning
    assert "close the bank before the program exits" in warning


def test_late_write_that_another_process_ships_gets_no_warning(folder, archive, caplog):
    with (
        opened(folder, archive, shared=True, backup_interval_s=0.1),
        opened(folder, archive, shared=True) as exiting,
    ):
        exiting._backup.close()
        wait_shipped(archive, pay(exiting))
    assert caplog.messages == []


PAYING_THREADS = """
import os, sys, threading, time
from bankd import open_bank
from bankd.errors import BankError

def pay():
    try:
        while True:
            os.write(1, b"%d\\n" % bank.transfer("ann", "bob", 1, force=True).index)
    except BankError:
        pass

bank = open_bank(sys.argv[1], backup=sys.argv[2])
for _ in range(3):
    threading.Thread(target=pay, daemon=True).start()
time.sleep(0.2)
"""
PAYING_HOOK = """
import atexit, sys
from bankd import open_bank

open_bank(":memory:").close()
atexit.register(lambda: print(bank.transfer("ann", "bob", 1).index))
bank = open_bank(sys.argv[1], backup=sys.argv[2])
"""


@pytest.mark.parametrize("program", [PAYING_THREADS, PAYING_HOOK], ids=["daemon threads", "exit hook"])
def test_program_that_pays_while_it_exits_loses_no_acknowledged_write(program, folder, archive):
    with open_bank(folder) as bank:
        pay(bank)
    ran = subprocess.run([sys.executable, "-c", program, folder, archive], capture_output=True, timeout=GIVE_UP_S)
    assert (ran.returncode, ran.stderr) == (0, b"")
    assert ends(archive) >= [max(map(int, ran.stdout.split()))]
