"""Instances that take turns, beside second copies, rewinds, copied folders and programs that do not wait."""

import shutil
import subprocess
import sys
from contextlib import ExitStack

import pytest

from bankd import NO_FLOOR, Stale, open_bank
from bankd.backup import Archive
from bankd.errors import ArchiveForeign, BankError, BankReplaced, MomentNotFound
from bankd.storage.archive.fetching import run_requests
from bankd.storage.archive.location import open_catalog
from bankd.types import LegKind
from tests.waiting import GIVE_UP_S, wait_until

pytestmark = pytest.mark.slow


@pytest.fixture
def archive(tmp_path):
    return str(tmp_path / "archive")


@pytest.fixture
def start(tmp_path, archive):
    with ExitStack() as stack:

        def start(name, **options):
            options = {"backup": archive, "timeout_s": GIVE_UP_S} | options
            return stack.enter_context(open_bank(tmp_path / name, **options))

        yield start


def set_up(bank):
    bank.create_account("cards", floor=NO_FLOOR, tx_id="open-cards")
    bank.create_account("ann", tx_id="open-ann")
    bank.transfer("cards", "ann", 100, tx_id="first")
    return bank


def head_of(archive):
    with open_catalog(archive) as catalog:
        return run_requests(catalog.survey())[0][-1]


def ann(bank):
    try:
        return bank.get_balance("ann").balance
    except BankError:
        return None


def test_no_instance_continues_a_second_copy(start, tmp_path):
    second = str(tmp_path / "second")
    bank = set_up(start("a", shared=True))
    ship = [sys.executable, "-m", "bankctl", "--data", tmp_path / "a", "backup", "run", second, "--once"]
    for _ in ("beside the bank", "after it has closed"):
        subprocess.run(ship, check=True, capture_output=True)
        with pytest.raises(ArchiveForeign, match="bankd restore"):
            start("staging", backup=second)
        bank.close()


def test_an_instance_continues_what_a_backup_command_has_shipped_last(start, tmp_path, archive):
    set_up(start("a")).close()
    ship = [sys.executable, "-m", "bankctl", "--data", tmp_path / "a", "backup", "run", archive, "--once"]
    subprocess.run(ship, check=True, capture_output=True)
    assert ann(start("b")) == 100


def test_a_replaced_folder_takes_no_write_that_does_not_wait_and_goes_on_later(start):
    old = set_up(start("a", shared=True))
    new = start("b")
    new.transfer("ann", "cards", 100, tx_id="spent")
    with pytest.raises(BankReplaced):
        old.get_balance("ann")
    job = start("a", shared=True, backup=None, backup_wait=False)
    with pytest.raises(BankReplaced):
        job.transfer("ann", "cards", 100, tx_id="spent-again")
    new.close()
    wait_until("the old instance goes on", lambda: ann(old) == 0)


def test_a_closed_replaced_folder_takes_no_write_that_does_not_wait(start):
    old = set_up(start("a"))
    start("b").transfer("ann", "cards", 100, tx_id="spent")
    with pytest.raises(BankReplaced):
        old.get_balance("ann")
    old.close()
    with pytest.raises(BankReplaced):
        start("a", backup=None, backup_wait=False).transfer("ann", "cards", 100, tx_id="spent-again")


def test_a_write_that_does_not_wait_takes_over_before_a_standby_decides_it(start):
    owner = set_up(start("a"))
    start("b", shared=True)
    job = start("b", shared=True, backup=None, backup_wait=False)
    owner.transfer("ann", "cards", 100, tx_id="spent")
    assert not job.try_transfer("ann", "cards", 100, tx_id="spent-again").ok


def test_the_exit_of_one_worker_does_not_hand_the_bank_back(start, archive):
    old = set_up(start("a"))
    host, worker = start("b", shared=True), start("b", shared=True)
    worker.transfer("cards", "ann", 1, tx_id="new")
    claim = head_of(archive).owner.id
    host.close()
    assert not head_of(archive).is_closed
    wait_until("the next host has claimed the archive", lambda: head_of(archive).owner.id != claim)
    with pytest.raises(BankReplaced):
        old.transfer("cards", "ann", 1, tx_id="old")
    assert worker.transfer("cards", "ann", 1, tx_id="newer").ok


def test_a_folder_with_writes_that_a_rewind_has_given_up_is_not_overwritten(start, tmp_path, archive):
    bank = set_up(start("a"))
    index = bank.get_balance("ann").index
    bank.transfer("cards", "ann", 500, tx_id="given-up")
    bank.close()
    Archive(archive).restore(tmp_path / "rewound", index=index)
    start("rewound").transfer("cards", "ann", 2, tx_id="after")
    with pytest.raises(BankReplaced):
        start("a")
    assert ann(start("a", backup=None, backup_wait=False)) == 600


def test_two_instances_that_opened_before_the_first_account_get_one_bank(start):
    first, second = start("a"), start("b")
    set_up(first)
    assert ann(set_up(second)) == ann(first) == 100


def test_a_stale_watch_gets_no_write_that_has_lost_to_a_claim(start):
    old = set_up(start("a"))
    page = old.list_changes(after=0, read=Stale())
    new = start("b")
    new.transfer("cards", "ann", 1, tx_id="new")
    assert not old.try_transfer("cards", "ann", 777, tx_id="lost").ok
    with pytest.raises(BankReplaced):
        old.list_changes(after=page.position, read=Stale())
    of_holds = old.list_changes(after=page.position, kinds=[LegKind.HOLD], read=Stale())
    assert [change.transfer.tx_id for change in new.list_changes(after=of_holds.position).changes] == ["new"]


def test_a_copy_of_a_running_folder_opens_as_a_standby(start, tmp_path, archive):
    set_up(start("a"))
    owner = head_of(archive).owner
    shutil.copytree(tmp_path / "a", tmp_path / "copy")
    assert ann(start("copy")) == 100
    assert head_of(archive).owner == owner


def test_an_archive_without_a_base_says_what_to_do(start, tmp_path, monkeypatch):
    set_up(start("a")).close()
    timeline = tmp_path / "archive/timelines/000001"
    shutil.rmtree(timeline / "base")
    (timeline / "CURRENT").unlink()
    monkeypatch.setattr("bankd.embedded.fetching.RETRY_S", 0)
    with pytest.raises(MomentNotFound, match="empty the archive"):
        start("b")
