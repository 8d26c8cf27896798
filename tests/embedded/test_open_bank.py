"""A bank in the process of the test: what it keeps, refuses and shares, and how it fails."""

import asyncio
import gc
import logging
import os
import re
import resource
import signal
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta

import anyio
import attrs
import pytest
import trio

from bankd.client import BankClient, RetryPolicy, SyncBankClient, TransferRequest, legs
from bankd.core.ledger.core import Ledger
from bankd.core.versions import CLUSTER_VERSION_NEWEST
from bankd.embedded import environment, make_node, open_bank, open_bank_async
from bankd.embedded.node import configure
from bankd.embedded.sync import SyncEmbeddedBank
from bankd.errors import (
    AddressUnusable,
    DataDirForeign,
    DataDirLocked,
    DataDirUnusable,
    InsufficientFunds,
    LogDamaged,
    NodeError,
    OutcomeUnknown,
    Overloaded,
    Unavailable,
)
from bankd.server.node.io.environment import system_environment
from bankd.storage.files import disk
from bankd.types import HoldState
from tests.embedded.helpers import balances, fail_syncs, free_address, on_both_loops
from tests.recovery.damage import flip

DAY_NS = 86_400 * 10**9


def in_two_days():
    return time.time_ns() + 2 * DAY_NS


# What it keeps


def test_folder_keeps_balances_and_outcomes_and_is_small(folder):
    with open_bank(folder) as bank:
        assert isinstance(bank, SyncBankClient)
        bank.transfer("ann", "bob", 30, tx_id="rent")
        with pytest.raises(InsufficientFunds):
            bank.transfer("ann", "bob", 71)
    with open_bank(str(folder)) as bank:
        assert bank.transfer("ann", "bob", 30, tx_id="rent").repeated
        assert balances(bank) == {"ann": 70, "bob": 30}
    assert sum(file.stat().st_size for file in folder.rglob("*")) < 4_000_000


@pytest.mark.slow
def test_banks_in_memory_are_separate_and_touch_no_file(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with open_bank(":memory:") as one, open_bank(":memory:") as other:
        one.create_account("ann", initial_balance=5)
        assert (balances(one), balances(other)) == ({"ann": 5}, {})
    with one:
        assert balances(one) == {}
    assert os.listdir() == []


@pytest.mark.seeds
def test_bank_in_memory_rolls_its_log_and_reads_old_transfers_from_history_files(monkeypatch):
    small_files = lambda: attrs.evolve(system_environment(), history_file_rows=256)  # noqa: E731
    monkeypatch.setattr(environment, "system_environment", small_files)
    with open_bank(":memory:", settings={"storage.segment_size": "64KiB"}) as bank:
        bank.create_account("ann", initial_balance=10**6)
        bank.create_account("bob")
        for start in range(0, 1500, 500):
            bank.transfer_many([TransferRequest("ann", "bob", 1, f"{n:0100}") for n in range(start, start + 500)])
            bank.cluster.snapshot()
        assert bank.transfer("ann", "bob", 1, tx_id=f"{0:0100}").repeated
        assert len(list(bank.iter_transfers("bob"))) == 1500


def test_closing_finishes_a_snapshot_so_that_short_sessions_do_not_let_the_log_grow(folder):
    with open_bank(folder, settings={"storage.snapshot_every": 1}) as bank:
        index = bank.transfer("ann", "bob", 1).index
    assert index in [int(name.partition("-")[0]) for name in os.listdir(folder / "snap") if name.endswith(".state")]


def test_new_bank_leads_and_has_the_newest_version_without_waiting_for_an_election(caplog):
    caplog.set_level(logging.INFO, "bankd")
    with open_bank(":memory:") as bank:
        status = bank.cluster.node_status()
        assert bank.submit([legs.open("ann"), legs.open("bob")]).error is None
    assert (status.role, status.cluster_version) == ("leader", CLUSTER_VERSION_NEWEST)
    assert "only_member" in caplog.text
    assert "election_timeout" not in caplog.text


def test_holds_that_became_due_while_the_bank_was_closed_have_expired_when_it_is_open(folder):
    with open_bank(folder) as bank:
        bank.create_account("rich", initial_balance=10**6)
        due = bank.hold("ann", "bob", 60, expires_in=timedelta(days=1))
        bank.hold("ann", "bob", 10, expires_in=timedelta(days=3))
        for _ in range(21):  # It takes three entries to end so many.
            bank.submit([legs.hold("rich", "bob", 1, expires_in=timedelta(days=1))] * 100)
    with SyncEmbeddedBank(make_node(folder, clock_ns=in_two_days)) as bank:
        assert bank.get_balance("bob").incoming == 10
        assert bank.get_balance("ann").available == 90
        assert bank.get_hold(due.id).state is HoldState.EXPIRED


def test_bank_without_room_opens_and_serves_reads_although_its_due_holds_cannot_expire(folder, monkeypatch):
    async def read_at_once(disk, path):
        return 0

    with open_bank(folder) as bank:
        bank.hold("ann", "bob", 60, expires_in=timedelta(days=1))
    monkeypatch.setattr(environment, "read_free_bytes_in_thread", read_at_once)
    with SyncEmbeddedBank(make_node(folder, clock_ns=in_two_days), retry=RetryPolicy(tries_max=1)) as bank:
        with pytest.raises(Overloaded, match="disk"):
            bank.transfer("ann", "bob", 1)
        assert bank.get_balance("ann").held == 60


def test_each_write_is_synced_before_its_call_returns(folder, monkeypatch):
    steps = []

    def note(name):
        real = getattr(disk.OsFile, name)

        def noted(file, *arguments):
            real(file, *arguments)
            if file.path.suffix == ".wal":
                steps.append(name)

        monkeypatch.setattr(disk.OsFile, name, noted)

    with open_bank(folder) as bank:
        note("pwrite")
        note("sync")
        for _ in range(3):
            bank.transfer("ann", "bob", 1)
            steps.append("answer")
    assert steps == ["pwrite", "sync", "answer"] * 3


# Sharing


def test_threads_share_a_bank_and_a_watch_ends_when_it_closes(folder):
    with ThreadPoolExecutor(5) as pool:
        with open_bank(folder) as bank:
            changes = bank.watch(after=0)
            list(pool.map(lambda _: bank.transfer("ann", "bob", 1), range(20)))
            assert len([next(changes) for _ in range(22)]) == 22
            waiting = pool.submit(next, changes)
            assert balances(bank) == {"ann": 80, "bob": 20}
        with pytest.raises(Unavailable, match="is closed"):
            waiting.result()
    with pytest.raises(Unavailable, match="is closed"):
        bank.get_balance("ann")


def test_second_opening_is_told_to_serve_the_folder_and_harms_nothing(folder):
    with open_bank(folder) as bank:
        with pytest.raises(DataDirLocked, match=f"pid {os.getpid()} .*`bankd serve {folder}`"):
            open_bank(folder)
        with pytest.raises(DataDirLocked):
            open_bank(folder)
        bank.transfer("ann", "bob", 1)


def test_listen_offers_the_bank_at_a_url_until_it_closes(folder):
    address = free_address()
    with open_bank(folder, listen=address) as bank, open_bank(f"bank://{address}/main?timeout=9s") as remote:
        assert type(remote) is SyncBankClient
        remote.transfer("ann", "bob", 7)
        assert balances(bank) == {"ann": 93, "bob": 7}
        assert [(where, status.role) for where, status in bank.cluster.statuses()] == [(address, "leader")]
        with pytest.raises(AddressUnusable):
            open_bank(":memory:", listen=address)
    open_bank(":memory:", listen=address).close()


# A guest in the program


def state_of_the_process():
    root = logging.getLogger()
    return (
        [signal.getsignal(number) for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)],
        (gc.get_threshold(), gc.isenabled()),
        resource.getrlimit(resource.RLIMIT_NOFILE),
        (root.level, list(root.handlers), logging.getLogger("bankd").level, logging.getLogger("bankd").handlers[:]),
    )


@pytest.fixture
def few_files():
    """The usual limit of open files on Linux, which a server raises."""
    before = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (1024, before[1]))
    yield
    resource.setrlimit(resource.RLIMIT_NOFILE, before)


def test_bank_changes_nothing_of_the_process_and_uses_no_network(tmp_path, monkeypatch, caplog, few_files):
    used = []
    for name in ("bind", "connect", "sendto"):
        monkeypatch.setattr(socket.socket, name, lambda *arguments, name=name: used.append(name))
    monkeypatch.setenv("NOTIFY_SOCKET", str(tmp_path / "systemd"))
    monkeypatch.setenv("BANKD_NODE__DATA_DIR", str(tmp_path / "of-a-server"))
    for name in ("freeze", "unfreeze"):  # The count of frozen objects also falls when one is freed.
        monkeypatch.setattr(gc, name, lambda name=name: used.append(name))
    before = state_of_the_process()
    with open_bank(tmp_path / "bank") as bank:
        bank.create_account("ann")
        assert len(bank.cluster.statuses()) == 1
        assert state_of_the_process() == before
    assert (used, os.listdir(tmp_path)) == ([], ["bank"])
    assert [line for line in caplog.messages if "open_files" in line] == []


def test_closed_bank_leaves_no_descriptor_and_no_thread_of_its_log(folder):
    before, of_other_tests = set(os.listdir("/dev/fd")), set(threading.enumerate())
    with open_bank(folder, listen=free_address()) as bank:
        bank.transfer("ann", "bob", 1)
        bank.cluster.snapshot()
        own = [thread for thread in set(threading.enumerate()) - of_other_tests if thread.name.startswith("wal-")]
    assert len(os.listdir("/dev/fd")) <= len(before)
    assert [thread.is_alive() for thread in own] == [False, False]


def test_relative_folder_stays_the_same_when_the_program_changes_its_directory(folder, monkeypatch):
    monkeypatch.chdir(folder.parent)
    with open_bank("bank") as bank:
        monkeypatch.chdir(folder / "wal")
        bank.cluster.snapshot()
    assert os.listdir(folder / "snap")


# Failures


def test_failed_disk_closes_the_bank_whose_calls_raise_the_cause(folder, monkeypatch, caplog):
    with open_bank(folder) as bank:
        bank.transfer("ann", "bob", 1)
        with monkeypatch.context() as patch:
            fail_syncs(patch)
            with pytest.raises((OutcomeUnknown, Unavailable), match="sync failed: Input/output error"):
                bank.transfer("ann", "bob", 2, tx_id="in doubt")
        with pytest.raises(Unavailable, match=r"the bank has closed: .*Input/output error") as raised:
            bank.get_balance("ann")
        assert (raised.value.reason, raised.value.retryable) == ("DISK_FAILED", False)
        with open_bank(folder) as again:  # The failure has released the folder.
            again.transfer("ann", "bob", 2, tx_id="in doubt")
            assert balances(again) == {"ann": 97, "bob": 3}
    assert "bank_closed" in caplog.text


@pytest.mark.parametrize(
    ("error", "reason"),
    [
        (AssertionError("planted"), "NODE_FAILED"),
        (MemoryError(), "OUT_OF_MEMORY"),
        (RuntimeError("can't start new thread"), "SYSTEM_REFUSED"),
    ],
)
def test_write_during_which_the_node_ends_has_an_unknown_outcome(error, reason, monkeypatch, caplog):
    def apply(*arguments):
        raise error

    with open_bank(":memory:") as bank:
        monkeypatch.setattr(Ledger, "apply", apply)
        with pytest.raises(OutcomeUnknown, match="the bank has closed") as unknown:
            bank.transfer("ann", "bob", 1, tx_id="in doubt")
        assert unknown.value.tx_id == "in doubt"
        assert bank.try_transfer("ann", "bob", 1).error.reason == reason
    assert ("Traceback" in caplog.text) == (reason == "NODE_FAILED")


@pytest.mark.parametrize("refused", ["bank", "wal-writer", "wal-filler", "those of trio"])
def test_bank_that_gets_no_thread_says_so_and_releases_its_folder(folder, monkeypatch, refused):
    def refuse(*arguments, **options):
        raise RuntimeError("can't start new thread")

    async def refuse_async(*arguments, **options):
        refuse()

    with monkeypatch.context() as patch:
        start = threading.Thread.start
        patch.setattr(threading.Thread, "start", lambda thread: refuse() if thread.name == refused else start(thread))
        if refused == "those of trio":
            patch.setattr(trio.to_thread, "run_sync", refuse_async)
        with pytest.raises(NodeError, match="no further thread") as failure:
            open_bank(folder)
    assert failure.value.reason == "SYSTEM_REFUSED"
    with open_bank(folder) as bank:
        assert bank.transfer("ann", "bob", 1).ok


def test_connection_that_waits_for_a_node_is_closed_when_the_node_fails(folder, monkeypatch):
    may_fail = threading.Event()

    def lock(self, directory):
        may_fail.wait()
        raise DataDirUnusable("planted")

    monkeypatch.setattr(environment.FolderDisk, "lock", lock)
    node = make_node(folder)
    node.start()
    with node.connect() as waiting:
        may_fail.set()
        with pytest.raises(DataDirUnusable, match="planted"):
            node.wait_ready()
        assert waiting.recv(1) == b""
    with pytest.raises(Unavailable, match="planted"):
        node.connect()


def test_damaged_log_is_raised_by_the_opening_and_leaves_the_folder_unlocked(folder):
    flip(next((folder / "wal").glob("*.wal")), 600 * 8)
    for _ in range(2):
        with pytest.raises(LogDamaged, match="bankd verify"):
            open_bank(folder)


@pytest.mark.parametrize(
    ("where", "arguments", "words"),
    [
        ("", {}, "is not the name of a folder"),
        ("db1:7401", {}, "a URL such as bank://db1:7401"),
        (":memory", {}, r"write ':memory:', or './:memory'"),
        ("memory:", {}, "looks like a slip"),
        (":MEMORY: ", {}, "looks like a slip"),
        ("http://db1", {}, "does not begin with bank://"),
        ("bank:/db1", {}, "does not begin with bank://"),
        ("bank://db1", {"listen": "127.0.0.1:1"}, "a URL names a server"),
        ("new", {"ca": "ca.pem"}, "ca is for a server"),
        ("new", {"timeout_s": 0}, "timeout_s"),
        ("new", {"cluster": "two words"}, "^argument cluster.name"),
        ("new", {"listen": "7401"}, r"^argument listen.address: [^\n]*$"),
        ("new", {"listen": "192.0.2.1:7401"}, "is not a loopback address"),
        ("new", {"settings": {"storage.min_fre": "1GiB"}}, "did you mean storage.min_free"),
        ("new", {"settings": {"storage.min_free": "much"}}, "^settings storage.min_free"),
        ("new", {"settings": {"listen.http": "127.0.0.1:1"}}, "an embedded bank does not use it"),
    ],
)
@pytest.mark.parametrize("opener", [open_bank, open_bank_async])
def test_invalid_argument_is_refused_before_anything_is_made(opener, where, arguments, words, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with pytest.raises(ValueError, match=words):
        opener(where, **arguments)
    assert os.listdir() == []


@pytest.mark.parametrize("settings", [{}, {"listen.allow_remote_plaintext": True}, {"auth.required": False}])
def test_refusal_beyond_loopback_advises_only_what_an_embedded_bank_can_do(settings, tmp_path):
    with pytest.raises(ValueError, match="listen on loopback, or run `bankd serve FOLDER` with") as refused:
        open_bank(tmp_path / "new", listen="192.0.2.1:7401", settings=settings)
    assert not re.search(r"set auth\.tokens|set up \[tls\]", str(refused.value))
    advised = dict(re.findall(r"set (\S+) = (true|false)", str(refused.value)))
    followed = settings | {key: value == "true" for key, value in advised.items()}
    assert configure(None, "192.0.2.1:7401", followed, None, None).listen.address == "192.0.2.1:7401"


def test_file_and_folder_with_other_files_are_refused_and_left_alone(tmp_path):
    (tmp_path / "notes.txt").write_text("mine")
    with pytest.raises(DataDirUnusable, match=r"holds no bank, but other files such as 'notes\.txt'"):
        open_bank(tmp_path)
    with pytest.raises(DataDirUnusable, match="is not a directory"):
        open_bank(tmp_path / "notes.txt")
    assert [(file.name, file.read_text()) for file in tmp_path.iterdir()] == [("notes.txt", "mine")]


def test_folder_of_another_database_with_a_lock_file_is_refused_and_left_alone(tmp_path):
    files = {"CURRENT": "MANIFEST-000002", "LOCK": "theirs"}
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    with pytest.raises(DataDirUnusable, match="holds no bank, but other files such as 'CURRENT'"):
        open_bank(tmp_path).close()
    assert {file.name: file.read_text() for file in tmp_path.iterdir()} == files


def test_folder_whose_creation_was_interrupted_becomes_a_bank_with_the_given_name(tmp_path):
    (tmp_path / "LOCK").touch()
    (tmp_path / "wal").mkdir()
    open_bank(tmp_path, cluster="shop").close()
    with open_bank(tmp_path) as bank:
        assert bank.cluster.node_status().cluster == "shop"
    with pytest.raises(DataDirForeign, match="of cluster shop"):
        open_bank(tmp_path, cluster="main")


# The async client


@pytest.mark.slow
@on_both_loops
def test_tasks_share_an_async_bank_that_opens_and_closes_with_its_block(backend, folder, monkeypatch):
    monkeypatch.setattr(environment, "BUFFER_BYTES", 4096)

    async def main():
        async with open_bank_async(folder) as bank:
            assert isinstance(bank, BankClient)
            with pytest.raises(RuntimeError, match="open already"):
                await bank.open()
            with pytest.raises(DataDirLocked):
                await open_bank_async(folder).open()
            async with anyio.create_task_group() as tasks:
                for _ in range(20):
                    tasks.start_soon(bank.transfer, "ann", "bob", 1)
            large = [TransferRequest("bob", "nobody", 1, memo="m" * 250)] * 100  # more than a socket takes at once
            assert len(await bank.transfer_many(large)) == 100
        async with bank:
            return (await bank.get_balance("bob")).balance

    assert anyio.run(main, backend=backend) == 20


@pytest.mark.slow
@on_both_loops
def test_async_bank_raises_the_cause_of_its_end(backend, folder, monkeypatch):
    async def main():
        async with open_bank_async(folder) as bank:
            fail_syncs(monkeypatch)
            await bank.try_transfer("ann", "bob", 1)
            with pytest.raises(Unavailable, match="Input/output error"):
                await bank.get_balance("bob")

    anyio.run(main, backend=backend)


@pytest.mark.slow
@on_both_loops
def test_async_bank_that_is_cancelled_while_it_opens_or_runs_releases_its_folder(backend, folder):
    async def main():
        with anyio.CancelScope() as scope:
            scope.cancel()
            await open_bank_async(folder).open()
        with anyio.CancelScope() as scope:
            async with open_bank_async(folder):
                scope.cancel()
                await anyio.sleep_forever()

    anyio.run(main, backend=backend)
    open_bank(folder).close()


@pytest.mark.slow
def test_async_bank_whose_asyncio_task_is_cancelled_while_it_reads_its_disk_releases_its_folder(folder, monkeypatch):
    reading, may_read, real = threading.Event(), threading.Event(), environment.FolderDisk.lock

    def lock(self, directory):
        reading.set()
        may_read.wait()
        return real(self, directory)

    async def main():
        opening = asyncio.create_task(open_bank_async(folder).open())
        await asyncio.to_thread(reading.wait)
        opening.cancel()
        may_read.set()
        with pytest.raises(asyncio.CancelledError):
            await opening

    monkeypatch.setattr(environment.FolderDisk, "lock", lock)
    asyncio.run(main())
    open_bank(folder).close()


@pytest.mark.slow
async def test_async_client_of_a_url_is_an_ordinary_one(folder):
    address = free_address()
    async with open_bank_async(folder, listen=address), open_bank_async(f"bank://{address}") as remote:
        assert type(remote) is BankClient
        assert (await remote.get_balance("ann")).balance == 100
