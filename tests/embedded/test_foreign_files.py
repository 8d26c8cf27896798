"""Other programs leave files in the folder of a bank."""

import logging
import shutil

import pytest

from bankd.cli import main
from bankd.client import TransferRequest
from bankd.embedded import open_bank
from bankd.offline.verify import verify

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


def pay_and_take_a_snapshot(folder, refused=0):
    with open_bank(folder, timeout_s=60) as bank:
        bank.transfer_many([TransferRequest("ann", "bob", 10**6)] * refused)
        bank.transfer("ann", "bob", 1)
        bank.cluster.snapshot()
        return bank.get_balance("bob").balance


@pytest.mark.parametrize(
    "rows", [0, pytest.param(270_000, marks=pytest.mark.long)], ids=["small", "with history files"]
)
def test_foreign_files_are_neither_damage_nor_deleted(folder, caplog, capsys, rows):
    pay_and_take_a_snapshot(folder, rows)
    (folder / "hist").mkdir(exist_ok=True)
    foreign = litter(folder)
    assert verify(folder).is_sound
    assert [main(["inspect", what, str(folder)]) for what in ("wal", "snapshot")] == [0, 0]
    assert [pay_and_take_a_snapshot(folder) for _ in range(2)] == [2, 3]
    assert [record.message for record in caplog.records if record.levelno >= logging.WARNING] == []
    assert foreign <= set(folder.rglob("*"))
