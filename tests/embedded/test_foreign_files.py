"""Other programs leave files in the folder of a bank, and a restored folder lacks some."""

import logging
import shutil

import pytest

from bankd.cli.main import main
from bankd.embedded import open_bank
from bankd.recovery.verify import verify

APPLE_DOUBLE = b"\x00\x05\x16\x07" + bytes(4092)


def litter(folder):
    """Put foreign files beside each file of the bank, and return them."""
    before = set(folder.rglob("*"))
    for path in before:
        path.with_name(f"._{path.name}").write_bytes(APPLE_DOUBLE)
        if path.is_file():
            shutil.copy(path, path.with_stem(f"{path.stem} (conflicted copy)"))
    for directory in (folder, *filter(lambda path: path.is_dir(), before)):
        for name in (".DS_Store", "notes.tmp", "old.wal", "old.snap", "old.state", "old.ids", "old.references.ids"):
            (directory / name).write_bytes(APPLE_DOUBLE)
        (directory / "@eaDir").mkdir()
        (directory / "unpacked.tmp").mkdir()
    return set(folder.rglob("*")) - before


def pay_and_take_a_snapshot(folder):
    with open_bank(folder, timeout_s=60) as bank:
        bank.transfer("ann", "bob", 1)
        bank.cluster.snapshot()
        return bank.get_balance("bob").balance


def warnings(caplog):
    return [record.message for record in caplog.records if record.levelno >= logging.WARNING]


@pytest.mark.slow
def test_foreign_files_are_no_damage_to_verify_and_inspect(folder):
    pay_and_take_a_snapshot(folder)
    litter(folder)
    assert verify(folder).is_sound
    assert [main(["inspect", what, str(folder)]) for what in ("wal", "snapshot")] == [0, 0]


@pytest.mark.slow
@pytest.mark.parametrize("which", ["folder", pytest.param("folder_with_history", marks=pytest.mark.seeds)])
def test_foreign_files_are_neither_damage_to_a_bank_nor_deleted(request, caplog, which):
    pay_and_take_a_snapshot(folder := request.getfixturevalue(which))
    (folder / "hist").mkdir(exist_ok=True)
    foreign = litter(folder)
    assert [pay_and_take_a_snapshot(folder) for _ in range(2)] == [2, 3]
    assert warnings(caplog) == []
    assert foreign <= set(folder.rglob("*"))


@pytest.mark.seeds
def test_restored_bank_makes_its_index_without_a_warning(folder_with_history, tmp_path, caplog):
    for index in folder_with_history.glob("hist/*.ids"):  # A backup has none.
        index.unlink()
    (copy := tmp_path / "copy").mkdir()
    assert main(["restore", str(max(folder_with_history.glob("snap/*"))), str(copy)]) == 0
    open_bank(copy).close()
    assert warnings(caplog) == []
    for index in copy.glob("hist/*.ids"):
        index.unlink()
    open_bank(copy).close()
    assert [warning.split()[0] for warning in warnings(caplog)] == ["id_index_damaged"]
