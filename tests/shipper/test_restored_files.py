"""`bankd restore` compares a file, or another archive, with the archive in `cluster.backed_up`."""

import re
import shutil
from contextlib import nullcontext, suppress

import pytest

from bankd import open_bank
from bankd.backup import Archive, file_check
from bankd.cli.main import main
from bankd.errors import ArchiveDamaged, BankError, Exit
from bankd.storage.files.disk import OsDisk
from bankd.storage.install_data_dir import read_identity
from bankd.storage.replica.files import read_header
from tests.ages.__init__ import aged
from tests.bankctl.harness import bankctl
from tests.embedded.helpers import not_waiting
from tests.shipper.harness import pay

pytestmark = pytest.mark.slow


@pytest.fixture
def file(tmp_path):
    return tmp_path / "bank.snap"


@pytest.fixture
def restore(file, in_folder, tmp_path, capsys):
    """Restore the file as a node that names the archive. Return the error, or None if the node was made."""

    def restore(*flags, source=file):
        node = tmp_path / "node"
        code = main(["restore", str(source), str(node), "--set", f"cluster.backed_up={in_folder}", *flags])
        assert (node / "META").exists() == (code == Exit.OK)
        return None if code == Exit.OK else capsys.readouterr().err

    return restore


def save(folder, file):
    assert bankctl("--data", str(folder), "snapshot", "save", str(file)).exit == Exit.OK


def way_through(error):
    return re.findall("add (.*?) to this command", error)[0].split()


def test_older_file_is_refused_and_the_advised_one_is_not(folder, in_folder, file, restore):
    save(folder, file)
    with not_waiting(folder, in_folder) as bank:
        pay(bank)
    error = restore()
    assert ("BANK_REPLACED" in error, "other nodes" in error) == (True, False)
    file.unlink()
    assert bankctl(*re.findall("`bankctl (.*?)`", error)[0].replace("FILE", str(file)).split()).exit == Exit.OK
    assert restore() is None


def test_late_node_joins_the_restored_cluster_as_the_error_says(folder, in_folder, file, restore, tmp_path):
    not_waiting(folder, in_folder).close()
    Archive(in_folder).extract(file)
    assert restore() is None
    first = (tmp_path / "node").rename(tmp_path / "first")
    with not_waiting(first, in_folder) as bank:
        pay(bank)
    error = restore()
    assert error.index("other nodes of this cluster were restored from this very file") < error.index("backup extract")
    assert restore(*way_through(error)) is None
    assert read_identity(OsDisk(), tmp_path / "node").cluster_id == read_identity(OsDisk(), first).cluster_id


def test_later_writes_are_given_up_as_the_error_says(folder, in_folder, file, restore):
    with not_waiting(folder, in_folder) as bank:
        index = pay(bank)
        bank.backup.wait()
        pay(bank)
    Archive(in_folder).extract(file, index=index)
    assert restore(*way_through(restore())) is None


@pytest.mark.parametrize("last_archived", ["an account", "a transfer", "a transfer in a history file"])
def test_file_that_is_ahead_of_the_archive_is_restored(folder, in_folder, file, restore, last_archived):
    is_spilled = last_archived.endswith("file")
    with aged() if is_spilled else nullcontext():
        with not_waiting(folder, in_folder) as bank:
            pay(bank)
            bank.create_account("eve") if last_archived == "an account" else pay(bank)
        with open_bank(folder, backup_wait=False) as bank:
            for _ in range(9):
                pay(bank)
        save(folder, file)
        assert bool(read_header(file).files) == is_spilled
        assert restore() is None


def test_longer_file_of_another_history_is_refused(folder, in_folder, file, restore, tmp_path):
    copy = shutil.copytree(folder, tmp_path / "copy")
    with not_waiting(folder, in_folder) as bank:
        pay(bank, "real")
    with open_bank(copy) as bank:
        for _ in range(3):
            pay(bank)
    save(copy, file)
    error = restore()
    assert ("BANK_REPLACED" in error, "backup extract" in error, error.count("reaches up to")) == (True, False, 2)
    assert restore(*way_through(error)) is None


def last_stamp(archive):
    return file_check.last_state_of(archive, "the backup", "it is whole").stamp


def end_with_a_refusal(folder, archive):
    """Ship a payment, and then a write that has no stamp."""
    with not_waiting(folder, archive) as bank:
        pay(bank)
        bank.backup.wait()
        pay(bank)
        with suppress(BankError):
            bank.create_account("ann", initial_balance=5)
    stamp = last_stamp(archive)
    assert stamp is None or not stamp.is_last


def pay_unshipped(folder):
    with open_bank(folder, backup_wait=False) as bank:
        for _ in range(9):
            pay(bank)


@pytest.mark.parametrize("is_spilled", [False, True])
def test_file_that_is_ahead_of_a_write_without_a_stamp_is_restored(folder, in_folder, file, restore, is_spilled):
    with aged() if is_spilled else nullcontext():
        end_with_a_refusal(folder, in_folder)
        pay_unshipped(folder)
        save(folder, file)
        assert restore() is None


def test_file_that_lacks_a_payment_after_the_last_stamp_is_refused(folder, in_folder, file, restore, tmp_path):
    with not_waiting(folder, in_folder) as bank:
        pay(bank)
    copy = shutil.copytree(folder, tmp_path / "copy")
    with open_bank(folder, backup_wait=False) as bank:
        pay(bank)
    for each in folder, copy:
        with open_bank(each, backup_wait=False) as bank, suppress(BankError):
            bank.create_account("ann", initial_balance=5)
    not_waiting(folder, in_folder).close()
    assert not last_stamp(in_folder).is_last
    save(copy, file)
    assert "does not have the last write" in restore()


def test_newer_file_without_proof_is_refused_and_no_extract_is_advised(folder, in_folder, file, restore, monkeypatch):
    def damaged(*_):
        raise ArchiveDamaged("a log object is missing")

    end_with_a_refusal(folder, in_folder)
    pay_unshipped(folder)
    save(folder, file)
    monkeypatch.setattr(file_check, "extracting", damaged)
    error = restore()
    assert ("cannot be proven" in error, "backup extract" in error) == (True, False)
    assert restore(*way_through(error)) is None


def test_file_of_another_bank_is_foreign(folder, in_folder, file, restore, tmp_path):
    not_waiting(folder, in_folder).close()
    with open_bank(tmp_path / "other") as bank:
        bank.create_account("ann")
    save(tmp_path / "other", file)
    assert "ARCHIVE_FOREIGN" in restore()


@pytest.mark.parametrize("is_given_up", [False, True])
def test_spare_archive_is_restored_only_with_all_writes(folder, in_folder, restore, tmp_path, is_given_up):
    spare = str(tmp_path / "spare")
    ship_spare = "--data", str(folder), "backup", "run", spare, "--once"
    not_waiting(folder, in_folder).close()
    assert bankctl(*ship_spare).exit == Exit.OK
    with not_waiting(folder, in_folder) as bank:
        pay(bank)
    error = restore(source=spare)
    assert ("BANK_REPLACED" in error, f"{spare}, which reaches" in error) == (True, True)
    if not is_given_up:
        assert bankctl(*ship_spare).exit == Exit.OK
    assert restore(*way_through(error) if is_given_up else (), source=spare) is None


def test_own_archive_is_restored_to_an_earlier_moment(folder, in_folder, restore):
    with not_waiting(folder, in_folder) as bank:
        index = pay(bank)
        bank.backup.wait()
        pay(bank)
    assert restore("--index", str(index), source=f"{in_folder}/") is None


def test_file_is_restored_without_its_archive_only_as_the_error_says(folder, file, restore):
    save(folder, file)
    error = restore()
    assert "there is no archive" in error
    assert restore(*way_through(error)) is None
