"""An interrupted restore leaves a folder that is whole or unusable."""

import shutil

import pytest

from bankd.backup import Archive
from bankd.errors import BankReplaced, DataDirUnusable, FileUnusable
from bankd.shipper.folder_notes import FolderNotes
from bankd.storage.files.shipper_files import shipper_files
from tests.shipper.harness import not_waiting, opened, run

pytestmark = pytest.mark.usefixtures("patience")


def interrupt_restore(archive, folder, monkeypatch, error, *, after_note):
    note_restore = FolderNotes.note_restore

    def interrupted(notes, note):
        if after_note:
            note_restore(notes, note)
        raise error

    with monkeypatch.context() as patch:
        patch.setattr(FolderNotes, "note_restore", interrupted)
        with pytest.raises(type(error)):
            Archive(archive).restore(folder)


@pytest.mark.slow
@pytest.mark.parametrize("error", [KeyboardInterrupt(), FileUnusable("the disk is full")], ids=["ctrl-c", "full"])
def test_a_restore_without_its_note_does_not_open(folder, in_folder, tmp_path, monkeypatch, error):
    run(folder, in_folder)
    interrupt_restore(in_folder, new := tmp_path / "new", monkeypatch, error, after_note=False)
    with pytest.raises(DataDirUnusable, match="was interrupted"):
        opened(new, in_folder)
    Archive(in_folder).restore(new)
    run(folder, in_folder)
    with pytest.raises(BankReplaced):
        not_waiting(new, in_folder)


@pytest.mark.slow
def test_a_second_try_drops_the_note_of_the_first(folder, in_folder, tmp_path, monkeypatch):
    run(folder, in_folder)
    interrupt_restore(in_folder, new := tmp_path / "new", monkeypatch, KeyboardInterrupt(), after_note=True)
    (first_note,) = shipper_files(new)
    Archive(shutil.copytree(in_folder, tmp_path / "other")).restore(new)
    assert (first_note.exists(), len(shipper_files(new))) == (False, 1)


@pytest.mark.slow
def test_a_worker_that_starts_after_the_restore_skips_its_own(folder, in_folder, tmp_path):
    """A program that restores at each start ignores only DataDirUnusable, and not the lock of another worker."""
    run(folder, in_folder)
    Archive(in_folder).restore(new := tmp_path / "new")
    with opened(new, in_folder), pytest.raises(DataDirUnusable, match="not empty"):
        Archive(in_folder).restore(new)
