"""What keeps a forked child, a signal handler and a worker of uWSGI from hanging with a node, or from harming it."""

import _thread
import os
import signal
import sys
import threading
import traceback
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest

from bankd.embedded import forks, open_bank, uwsgi
from bankd.errors import CannotEmbed, Unavailable
from tests.embedded.helpers import balances, share

pytestmark = pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")


def in_child(check):
    """Run a function in a forked child, and fail if it raises or hangs."""
    if (child := os.fork()) == 0:
        try:
            signal.signal(signal.SIGALRM, signal.SIG_DFL)
            signal.alarm(60)
            check()
            os._exit(0)
        except BaseException:
            traceback.print_exc()
        finally:
            os._exit(1)
    assert os.waitpid(child, 0)[1] == 0


def test_forked_child_of_a_bank_in_memory_is_not_sent_to_a_folder():
    def check():
        with pytest.raises(Unavailable, match="open it after the fork") as raised:
            bank.create_account("ann")
        assert "folder" not in str(raised.value)

    with open_bank(":memory:") as bank:
        in_child(check)


def test_forked_child_neither_reads_nor_pays_nor_closes_the_bank_of_its_parent(folder):
    def check():
        for call in (lambda: bank.get_balance("bob"), lambda: bank.transfer("ann", "bob", 1), bank.__enter__):
            with pytest.raises(Unavailable, match="open it with shared=True") as raised:
                call()
            assert raised.value.reason == "FORKED"
        bank.close()

    with open_bank(folder) as bank:
        bank.transfer("ann", "bob", 2)
        in_child(check)
        assert balances(bank) == {"ann": 98, "bob": 2}


@pytest.mark.slow
def test_forked_child_of_a_host_pays_through_its_parent(folder):
    def check():
        bank.transfer("ann", "bob", 1)
        assert f"pid {os.getppid()}" in bank._node.host
        bank.close()

    with share(folder) as bank:
        bank.transfer("ann", "bob", 2)
        in_child(check)
        assert balances(bank) == {"ann": 97, "bob": 3}


def test_step_leaves_the_main_thread_where_it_can(monkeypatch):
    def stays():
        return forks.run_uninterrupted(threading.get_ident) == threading.get_ident()

    def start_no_thread(*_):
        raise RuntimeError("can't start new thread")

    assert not stays()
    with pytest.raises(ZeroDivisionError):
        forks.run_uninterrupted(lambda: 1 / 0)
    with ThreadPoolExecutor() as threads:
        assert threads.submit(stays).result()
    with forks.guard:  # The step could never get it in another thread.
        assert stays()
    monkeypatch.setattr(_thread, "start_new_thread", start_no_thread)
    assert stays()


def test_signal_handler_closes_a_bank_while_its_thread_holds_the_guard():
    with open_bank(":memory:") as bank, forks.guard:
        bank._node.close()
        with pytest.raises(Unavailable, match="is closed"):
            bank._node.check()


HOOKS = uwsgi.FORK_HOOKS
WORKER = {"master": 1, "worker": 1, "numproc": 2, "has_threads": True, "opt": {}, "is_shared": True}
MASTER = {"master": "this process", "worker": 0}


@pytest.mark.parametrize(
    ("differences", "advice"),
    [
        ({}, None),
        ({"has_threads": False}, "with --enable-threads"),
        ({"has_threads": False, "is_shared": False}, None),
        ({"has_threads": False, "numproc": 1}, None),
        (MASTER, "--lazy-apps"),
        (MASTER | {"numproc": 1}, "--lazy-apps"),
        (MASTER | {"opt": {HOOKS: True}}, None),
        (MASTER | {"opt": {HOOKS: True}, "has_threads": False}, "--lazy-apps"),
        (MASTER | {"opt": {HOOKS: b"Off"}}, "--lazy-apps"),
        (MASTER | {"opt": {HOOKS: [b"on", b"0"]}}, "--lazy-apps"),
        (MASTER | {"opt": {HOOKS: [b"no", b"yes"]}}, None),
        ({"master": 0, "worker": 0}, "--lazy-apps"),
        ({"master": 0, "worker": 0, "numproc": 1}, None),
        ({"master": 0}, None),
    ],
)
def test_process_of_uwsgi_is_refused_if_its_workers_would_hang(differences, advice, monkeypatch):
    """test_uwsgi.py shows with the real program that these are its values."""
    process = SimpleNamespace(**WORKER | differences)
    process.masterpid = lambda: os.getpid() if process.master == "this process" else process.master * os.getppid()
    process.worker_id = lambda: process.worker
    monkeypatch.setitem(sys.modules, "uwsgi", process)
    if advice is None:
        uwsgi.require_safe_process(is_shared=process.is_shared)
    else:
        with pytest.raises(CannotEmbed, match=advice):
            uwsgi.require_safe_process(is_shared=process.is_shared)


def test_master_of_uwsgi_starts_neither_a_node_nor_a_shipper_beside_another_host(folder, monkeypatch):
    master = SimpleNamespace(masterpid=os.getpid, has_threads=True, opt={})
    with share(folder):
        monkeypatch.setitem(sys.modules, "uwsgi", master)
        for opening in (lambda: open_bank(":memory:"), lambda: share(folder, backup=folder.with_name("archive"))):
            with pytest.raises(CannotEmbed, match="--lazy-apps"):
                opening()
