"""The event loop reads cached history files itself, within its limits, and leaves all else to a thread."""

import errno
import os
import threading
from functools import partial
from io import FileIO

import attrs
import pytest

from bankd import open_bank
from bankd.client import NO_FLOOR, TransferRequest, legs
from bankd.client.toolkit.options import ONE_TRY
from bankd.errors import BankError
from bankd.server.node.replica_driver import inline_reads
from bankd.server.node.replica_driver.inline_reads import InlineReads
from bankd.storage.files import cached_reads
from bankd.storage.replica import history_reads
from bankd.storage.replica.history_jobs import HistoryJobs
from bankd.storage.replica.jobs import long_pause
from tests.ages.site.small_files import use_small_files
from tests.waiting import wait_until


@attrs.define
class FakeJobs:
    """Each read takes 1.5 ms."""

    is_cached: bool = True
    is_writing: bool = False
    tries: int = 0
    now_s: float = 0.0

    def can_read_now(self, wanted):
        return wanted != "scan"

    def read_now(self, _wanted, _has_time):
        self.tries += 1
        self.now_s += 0.0015
        return self.is_cached

    def reads(self):
        return InlineReads(self, lambda: self.now_s)


def test_turn_leaves_scans_and_what_exceeds_its_time_to_the_thread():
    assert FakeJobs().reads().take(["scan", "a", "b", "c", "d"], 0) == ("scan", "d")


@pytest.mark.parametrize(("log_grows", "share"), [(False, 0.94), (True, inline_reads.SHARE_MAX)])
def test_readers_without_a_pause_get_only_a_share_while_the_log_grows(log_grows, share):
    jobs = FakeJobs()
    reads = jobs.reads()
    for index in range(10_000):
        reads.take(["page"], index * log_grows)
        jobs.now_s += 0.0001
    assert jobs.tries * 0.0015 / jobs.now_s == pytest.approx(share, abs=0.03)
    assert jobs.is_writing == log_grows


def test_files_that_are_not_cached_are_seldom_tried_until_they_are_cached_again():
    jobs = FakeJobs(is_cached=False)
    reads = jobs.reads()
    assert all(reads.take(["page"], 0) for _ in range(1000))
    assert jobs.tries < 40
    jobs.is_cached = True
    assert not any([reads.take(["page"], 0) for _ in range(100)][inline_reads.SKIPS_MAX :])


def read_old_rows(bank):
    return bank.list_transfers("bob", limit=6).transfers, bank.get_transfer_status("t1")


@pytest.fixture
def bank(tmp_path, monkeypatch):
    """A bank whose rows are in files, which count as cached on any file system."""
    use_small_files(8, monkeypatch.setattr)
    for name, value in {"TURN_S_MAX": 3600, "WRITING_S": 0, "SKIPS_MAX": 0}.items():
        monkeypatch.setattr(inline_reads, name, value)
    monkeypatch.setattr(os, "RWF_NOWAIT", 0, raising=False)  # Some builds of Python lack it.
    with open_bank(tmp_path, timeout_s=60, retry=ONE_TRY) as bank:
        bank.submit([legs.open("ann", floor=NO_FLOOR), legs.open("bob")])
        bank.transfer_many([TransferRequest("ann", "bob", 1, f"t{number}") for number in range(15)])
        read_old_rows(bank)  # A thread reads the directory of each file.
        yield bank


def fail_with(number):
    def preadv(*_):
        raise OSError(number, os.strerror(number))

    return lambda patch: patch(os, "preadv", preadv)


def end_time_after_one_step(patch):
    read_now = HistoryJobs.read_now
    patch(history_reads, "PAGE_BLOCKS_STEP", 1)
    patch(HistoryJobs, "read_now", lambda jobs, wanted, _: read_now(jobs, wanted, lambda: False))


OBSTACLES = {
    "none": lambda _: None,
    "not cached": fail_with(errno.EAGAIN),
    "partly cached": lambda patch: patch(os, "preadv", lambda *_: 1),
    "unsupported": fail_with(errno.EOPNOTSUPP),
    "many reads": lambda patch: patch(cached_reads, "READS_MAX", 0),
    "no time": end_time_after_one_step,
}


@pytest.mark.slow
@pytest.mark.parametrize("obstacle", OBSTACLES)
def test_thread_gives_the_same_rows_if_the_loop_cannot_read_them(bank, monkeypatch, obstacle):
    expected, queued, queue_read = read_old_rows(bank), [], HistoryJobs._queue_read
    bank.get_transfer_status("t2")  # The ledger keeps the row that was read last.
    monkeypatch.setattr(HistoryJobs, "_queue_read", lambda *given: (queued.append(given), queue_read(*given)))
    OBSTACLES[obstacle](monkeypatch.setattr)
    assert read_old_rows(bank) == expected
    assert len(queued) == (0 if obstacle == "none" else 2)


@pytest.mark.slow
def test_loop_opens_and_closes_no_file(bank, monkeypatch):
    threads = set()

    class File(FileIO):
        def __init__(self, path):
            threads.add(threading.current_thread().name)
            super().__init__(path)

        def close(self):
            threads.add(threading.current_thread().name)
            super().close()

    os_open = os.open
    with monkeypatch.context() as patch:
        patch.setattr(cached_reads, "FileIO", File)
        patch.setattr(cached_reads, "OPEN_FILES_MAX", 1)
        patch.setattr(cached_reads, "READS_MAX", 1)
        patch.setattr(os, "open", lambda *given: (threads.add(threading.current_thread().name), os_open(*given))[1])
        for _ in range(3):
            read_old_rows(bank)
    assert threads
    assert "bank" not in threads


def open_files_in(folder):
    with os.scandir("/proc/self/fd") as descriptors:
        return [path for one in descriptors if (path := os.path.realpath(one)).startswith(str(folder))]


@pytest.mark.slow
def test_files_stay_open_only_up_to_a_limit_and_until_they_are_deleted_or_the_bank_closes(bank, tmp_path):
    for first in range(0, 400, 8):
        bank.transfer_many([TransferRequest("ann", "bob", 1, f"u{first + number}") for number in range(8)])
        bank.get_transfer_status(f"u{first // 2}")
    assert 0 < len(open_files_in(tmp_path / "hist")) <= cached_reads.OPEN_FILES_MAX + 3  # A thread may be at work.
    wait_until("no merged index is open", lambda: not any("deleted" in path for path in open_files_in(tmp_path)))
    bank.close()
    assert open_files_in(tmp_path) == []


@pytest.mark.slow
def test_bank_that_closes_while_it_writes_an_index_leaves_no_file_open(bank, tmp_path, monkeypatch):
    def never_finish(jobs):
        yield partial(jobs.store.create, "merging-forever")
        is_writing.set()
        while True:
            yield long_pause

    is_writing = threading.Event()
    monkeypatch.setattr(HistoryJobs, "_tidy_id_index", never_finish)
    bank.transfer_many([TransferRequest("ann", "bob", 1, f"u{number}") for number in range(64)])
    wait_until("an index is being written", is_writing.is_set)
    bank.close()
    assert open_files_in(tmp_path) == []


@pytest.mark.slow
def test_loop_reads_the_sound_copy_that_has_replaced_a_damaged_file(bank, tmp_path, monkeypatch):
    expected, path, queued = read_old_rows(bank), min((tmp_path / "hist").glob("*.rows")), []
    (tmp_path / "copy").write_bytes(path.read_bytes())
    with path.open("r+b") as damaged:
        (tmp_path / "copy").replace(path)
        damaged.write(bytes(path.stat().st_size))
    assert read_old_rows(bank) == expected
    queue_read = HistoryJobs._queue_read
    monkeypatch.setattr(HistoryJobs, "_queue_read", lambda *given: (queued.append(given), queue_read(*given)))
    assert (read_old_rows(bank), queued) == (expected, [])


@pytest.mark.slow
def test_damage_in_a_cached_file_is_reported_and_ends_only_the_read(bank, tmp_path, caplog):
    path = min((tmp_path / "hist").glob("*.rows"))
    path.write_bytes(bytes(path.stat().st_size))
    with pytest.raises(BankError, match="history"):
        read_old_rows(bank)
    assert "history_damaged" in caplog.text
    assert bank.transfer("ann", "bob", 1).ok
