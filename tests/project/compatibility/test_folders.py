"""The folders and archives of embedded banks that earlier releases have written open, and keep their guards.

archives.py says how they were stored. In each `backup-*`, the release opened ann and bob, copied `bank` to `outdated`,
and then paid "first" in `bank`.
"""

from pathlib import Path

import pytest

from bankd import open_bank
from bankd.backup import Archive
from bankd.core.versions import CLUSTER_VERSION_FLOOR
from bankd.errors import ArchiveForked, BankReplaced
from tests.ages.site.small_files import use_small_files
from tests.project.compatibility.archives import unpack_folder
from tests.shipper.harness import opened, pay, pay_and_forget, restored_ids, run
from tests.waiting import GIVE_UP_S, wait_until

pytestmark = pytest.mark.slow

# A folder's notes name the absolute path of its archive. This path is the same wherever the folder is unpacked. It also
# has a symbolic link, which 0.5.0 resolved to name the notes.
ARCHIVE = "/proc/self/cwd/archive"
BACKUPS = ["backup-0.4.0", "backup-0.5.0", "backup-0.7.0", "backup-0.8.0"]


@pytest.fixture(autouse=True)
def in_own_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for limit in "OPEN_S", "FINISH_S":
        monkeypatch.setattr(f"bankd.embedded.backup.{limit}", GIVE_UP_S)


def cluster_version(bank):
    return bank.cluster.node_status().cluster_version


def test_folder_of_0_2_0_is_raised_by_itself_and_takes_newer_fields():
    unpack_folder("bank-0.2.0", ".")
    with open_bank("bank", timeout_s=GIVE_UP_S) as bank:
        assert bank.transfer("ann", "bob", 1, tx_id="first").repeated
        bank.hold("ann", "bob", 5, tx_id="stay")
        bank.extend_hold("stay", 4)
        assert (bank.get_balance("ann").available, cluster_version(bank)) == (90, CLUSTER_VERSION_FLOOR)


def index_formats():
    """Return the format of each segment of the index of references, or None if one was replaced meanwhile."""
    try:
        segments = [path.read_bytes() for path in Path("bank/hist").glob("*.references.ids")]
    except FileNotFoundError:
        return None
    return {data[-8 - int.from_bytes(data[-8:-4], "little")] for data in segments}


def test_index_without_labels_is_rebuilt_and_no_search_misses_a_row_meanwhile(monkeypatch):
    """0.4.0 made 18 payments with a label and a reference, in history files of two rows, and listed the first three."""

    def is_rebuilt():
        searches = {"labels": {"job": "7"}}, {"reference": "inv"}
        assert [len(list(bank.iter_transfers(**search))) for search in searches] == [18, 18]
        return index_formats() == {9}

    unpack_folder("index-0.4.0", ".")
    assert index_formats() == {8}
    use_small_files(2, monkeypatch.setattr)
    with open_bank("bank", timeout_s=GIVE_UP_S) as bank:
        wait_until("the index has labels", is_rebuilt)
        assert is_rebuilt()
        page = bank.list_transfers("bob", limit=3, page_token=Path("page_token.txt").read_text())
    assert [row.balance for row in page.transfers] == [4, 5, 6]


@pytest.mark.parametrize("name", BACKUPS)
def test_folder_continues_its_archive(name, tmp_path):
    """The bank of 0.4.0 has cluster version 11, so its archive gets the raise, too."""
    unpack_folder(name, ".")
    with opened("bank", ARCHIVE) as bank:
        pay(bank, "second")
        assert cluster_version(bank) == CLUSTER_VERSION_FLOOR
    assert restored_ids(ARCHIVE, tmp_path) == ["first", "second"]
    assert Archive(ARCHIVE).check(replay=True).ok
    assert len(list(Path("archive/timelines").iterdir())) == 1


@pytest.mark.parametrize("name", BACKUPS)
def test_archive_is_restored_and_the_new_bank_replaces_the_old_folder(name, tmp_path):
    unpack_folder(name, ".")
    Archive(ARCHIVE).restore("new")
    with opened("new", ARCHIVE) as bank:
        pay(bank, "second")
    with pytest.raises(BankReplaced):
        run("bank", ARCHIVE, backup_wait=False)
    with opened("bank", ARCHIVE) as bank:  # A bank that waits gets the restored one.
        pay(bank, "third")
    assert restored_ids(ARCHIVE, tmp_path) == ["first", "second", "third"]


@pytest.mark.parametrize("name", BACKUPS)
def test_outdated_copy_is_refused_until_it_is_kept(name):
    unpack_folder(name, ".")
    with pytest.raises(BankReplaced, match="has writes"):
        run("outdated", ARCHIVE, backup_wait=False)
    with pytest.raises(BankReplaced, match=r"has writes|may still be paying"):
        run("outdated", ARCHIVE)
    Archive(ARCHIVE).keep_folder("outdated")
    run("outdated", ARCHIVE)
    with pytest.raises(BankReplaced):
        run("bank", ARCHIVE)


def test_folder_that_0_5_0_has_restored_replaces_the_bank():
    """It is `backup-0.5.0` after `bankd restore ARCHIVE restored`."""
    unpack_folder("restored-0.5.0", ".")
    opened("restored", ARCHIVE).close()
    with pytest.raises(BankReplaced, match="a restored bank"):
        run("bank", ARCHIVE, backup_wait=False)


def test_archive_without_stamps_is_not_continued_by_a_copy_that_has_forgotten_its_digests(caplog):
    unpack_folder("backup-0.8.0", ".")
    pay_and_forget("outdated")
    with opened("outdated", ARCHIVE) as bank, pytest.raises(ArchiveForked):
        bank.backup.wait()
    assert "rule NO_STAMP for timeline 1" in caplog.text


def test_replaced_folder_with_a_write_that_ignored_backup_wait_is_kept_for_a_person():
    """0.12.0 turned `backup_wait` on. Then 0.11.0, which knows no such mode, answered a payment without shipping it."""
    unpack_folder("backup-wait-0.11.0", ".")
    Archive(ARCHIVE).restore("new")
    opened("new", ARCHIVE).close()
    with pytest.raises(BankReplaced) as raised:
        opened("bank", ARCHIVE)
    assert not raised.value.can_restore
