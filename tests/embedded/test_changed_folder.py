"""A person or a tool changes the folder of a running bank."""

import fcntl
import os
import re
import shutil
import time
from contextlib import closing

import pytest

from bankd.client import TransferRequest
from bankd.embedded import open_bank
from bankd.errors import BankError, DataDirLocked, Unavailable
from bankd.server.node.tasks import folder_watch, resource_watch
from bankd.storage.files.disk import SETTLED_S
from bankd.storage.files.lock import OsLock, shared_lock
from bankd.storage.log.wal import Wal
from tests.embedded.waiting import wait_until

REFUSED = TransferRequest("ann", "bob", 10**6)
SMALL_SEGMENTS = {"storage.segment_size": "64KiB"}


@pytest.fixture
def checks_often(monkeypatch):
    """Return a function that waits until a check of the folder has begun and passed."""
    passed, real = [], folder_watch._check

    def check(node, **arguments):
        real(node, **arguments)
        passed.append(node)

    def wait_for_check():
        wanted = len(passed) + 2  # One may have begun already.
        wait_until(lambda: len(passed) >= wanted)

    monkeypatch.setattr(folder_watch, "CHECK_INTERVAL_S", 0.005)
    monkeypatch.setattr(folder_watch, "_check", check)
    return wait_for_check


@pytest.fixture
def checks_never(monkeypatch):
    monkeypatch.setattr(folder_watch, "CHECK_INTERVAL_S", 3600)
    monkeypatch.setattr(resource_watch, "CHECK_INTERVAL_S", 3600)
    monkeypatch.setattr(Wal, "preallocate_next", lambda _: iter(()))  # Its writes would check, too.


def segments(folder):
    return sorted(folder.glob("wal/*.wal"))


def replace_by_copy(path):
    copy = shutil.copytree if path.is_dir() else shutil.copy
    copy(path.rename(path.with_name("moved")), path)


def wait_until_closed(bank):
    """Read until the bank has closed, and return its message."""
    for _ in range(2000):
        try:
            bank.list_accounts()
        except Unavailable as error:
            return str(error)
        time.sleep(0.01)
    raise AssertionError("the bank is still open")


def fill_segments(bank, folder, count):
    bank.create_account("ann", initial_balance=100)
    bank.create_account("bob")
    while len(segments(folder)) < count:
        bank.transfer_many([REFUSED] * 1000)


CHANGES = {
    "LOCK deleted": lambda folder, _: (folder / "LOCK").unlink(),
    "LOCK replaced": lambda folder, _: replace_by_copy(folder / "LOCK"),
    "folder deleted": lambda folder, _: shutil.rmtree(folder, ignore_errors=True),
    "folder moved": lambda folder, _: folder.rename(folder.with_name("moved")),
    "folder replaced": lambda folder, _: replace_by_copy(folder),
    "log moved": lambda folder, _: (folder / "wal").rename(folder / "moved"),
    "segment deleted": lambda folder, _: segments(folder)[-1].unlink(),
    "segment replaced": lambda folder, _: replace_by_copy(segments(folder)[-1]),
    "segment emptied": lambda folder, _: os.truncate(segments(folder)[-1], 0),
    "older copy written over it": lambda folder, older: shutil.copytree(older, folder, dirs_exist_ok=True),
}


@pytest.mark.parametrize("change", CHANGES.values(), ids=CHANGES)
def test_next_write_is_not_acknowledged(folder, tmp_path, checks_never, change):
    older = shutil.copytree(folder, tmp_path / "older")
    with open_bank(folder) as bank:
        bank.transfer("ann", "bob", 1)
        change(folder, older)
        with pytest.raises(BankError):
            bank.transfer("ann", "bob", 1)
        assert wait_until_closed(bank).count("while the bank was running") == 1


@pytest.mark.slow
@pytest.mark.parametrize("change", ["log moved", "segment deleted", "segment replaced"])
def test_next_write_is_not_acknowledged_after_the_folder_was_unchanged_for_a_while(folder, checks_never, change):
    with open_bank(folder) as bank:
        for _ in range(2):
            bank.transfer("ann", "bob", 1)
            time.sleep(SETTLED_S)
        bank.transfer("ann", "bob", 1)
        CHANGES[change](folder, None)
        with pytest.raises(BankError):
            bank.transfer("ann", "bob", 1)


def test_deleted_lock_lets_no_second_bank_and_no_reader_in(folder):
    with closing(OsLock(folder)):
        for enter in (lambda: shared_lock(folder).__enter__(), lambda: open_bank(folder)):
            (folder / "LOCK").unlink(missing_ok=True)
            with pytest.raises(DataDirLocked, match="in use by another process"):
                enter()
    with open_bank(folder) as bank:
        assert bank.get_balance("ann").balance == 100


def test_program_that_knows_only_the_lock_file_is_locked_out_or_is_the_only_writer(folder, checks_never):
    with open_bank(folder) as bank:
        with (folder / "LOCK").open() as lock, pytest.raises(BlockingIOError):
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        (folder / "LOCK").unlink()
        with (folder / "LOCK").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            before = segments(folder)[-1].read_bytes()
            with pytest.raises(BankError):
                bank.transfer("ann", "bob", 1)
            assert segments(folder)[-1].read_bytes() == before
            with pytest.raises(DataDirLocked):
                OsLock(folder)


@pytest.mark.slow
def test_moved_bank_leaves_the_new_bank_at_its_path_alone(folder, checks_never):
    with open_bank(folder) as first:
        moved = folder.rename(folder.with_name("moved"))
        with open_bank(folder) as second:
            second.create_account("eve")
            with pytest.raises(BankError):
                first.cluster.snapshot()
            assert list(folder.glob("snap/*")) == []
    with open_bank(moved) as bank:
        assert bank.get_balance("ann").balance == 100


@pytest.mark.slow
@pytest.mark.parametrize(
    ("change", "words"),
    [
        (lambda folder: shutil.rmtree(folder, ignore_errors=True), "deleted"),
        (lambda folder: (folder / "META").unlink(), "META.* was deleted or moved"),  # also while it is opened
        (lambda folder: segments(folder)[0].unlink(), ".wal.* was deleted or moved"),  # also while it is opened
        (lambda folder: os.truncate(segments(folder)[0], 512), ".wal was cut"),
    ],
)
def test_idle_bank_closes_if_a_start_would_fail(tmp_path, checks_often, change, words):
    with open_bank(folder := tmp_path / "bank", settings=SMALL_SEGMENTS) as bank:
        fill_segments(bank, folder, 2)
        change(folder)
        assert re.search(words, wait_until_closed(bank))


@pytest.mark.faults
def test_deleted_snapshots_are_replaced_and_nothing_is_lost(tmp_path, checks_often):
    with open_bank(folder := tmp_path / "bank", settings=SMALL_SEGMENTS) as bank:
        fill_segments(bank, folder, 4)
        for _ in range(2):
            bank.transfer("ann", "bob", 1)
            bank.cluster.snapshot()
        assert not segments(folder)[0].name.startswith("0000000001-")
        (folder / "snap").rename(folder.with_name("moved"))
        wait_until(lambda: list(folder.glob("snap/*.state")))
        bank.transfer("ann", "bob", 1)
    with open_bank(folder) as bank:
        assert bank.get_balance("bob").balance == 3


@pytest.mark.nightly
@pytest.mark.faults
def test_only_node_closes_once_it_has_lost_a_history_file_and_its_ids(folder_with_history, checks_often):
    with open_bank(folder := folder_with_history) as bank:
        [rows] = folder.glob("hist/*.rows")
        rows.unlink()
        checks_often()
        bank.list_accounts()
        shutil.rmtree(folder / "hist")
        assert f"{rows} was deleted or moved" in wait_until_closed(bank)


@pytest.mark.slow
def test_backups_and_changes_of_modes_and_times_do_no_harm(folder, tmp_path, checks_often):
    with open_bank(folder) as bank:
        bank.transfer("ann", "bob", 1)
        for number, path in enumerate([folder / "LOCK", folder / "META", *segments(folder)]):
            path.touch()
            path.chmod(0o640)
            os.link(path, tmp_path / f"link-{number}")
        checks_often()
        bank.transfer("ann", "bob", 1)
