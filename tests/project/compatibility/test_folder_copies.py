"""Copies of an embedded bank, with an earlier release on either side."""

import shutil

import pytest

from bankd.backup import Archive
from bankd.errors import ArchiveForked, BankReplaced
from tests.project.compatibility.program import release_0_5_0 as release_0_5_0
from tests.project.compatibility.program import release_0_8_0 as release_0_8_0
from tests.shipper.harness import open_accounts, opened, pay_and_forget, restored_ids, run
from tests.waiting import GIVE_UP_S

pytestmark = pytest.mark.tools

PAY = """
import sys
from bankd import open_bank
from bankd.backup import Archive
folder, archive = sys.argv[1:]
with open_bank(folder, backup=archive, timeout_s=60) as bank:
    bank.transfer("ann", "bob", 1)
    bank.backup.wait()
assert Archive(archive).check()
"""


@pytest.mark.nightly
def test_each_release_knows_the_notes_and_choices_of_the_other(release_0_5_0, tmp_path, monkeypatch):
    for limit in "OPEN_S", "FINISH_S":
        monkeypatch.setattr(f"bankd.embedded.backup.{limit}", GIVE_UP_S)
    (tmp_path / "disk").mkdir()
    (tmp_path / "link").symlink_to("disk")  # The releases name their notes differently then.
    old, new, archive = tmp_path / "old", tmp_path / "new", tmp_path / "link" / "archive"
    with opened(old, archive) as bank:
        open_accounts(bank)
    shutil.copytree(old, moved := tmp_path / "moved")
    release_0_5_0.run("-c", PAY, moved, archive, check=True)
    with pytest.raises(BankReplaced, match="moved has writes"):
        run(old, archive)

    Archive(archive).keep_folder(old)
    assert "BankReplaced" in release_0_5_0.run("-c", PAY, moved, archive).stderr
    release_0_5_0.run("-c", PAY, old, archive, check=True)

    release_0_5_0.run("-m", "bankd", "restore", tmp_path / "disk" / "archive", new, check=True)
    opened(new, archive).close()
    with pytest.raises(BankReplaced, match="a restored bank"):
        run(old, archive)


def test_release_0_8_0_goes_on_with_stamps_and_keeps_its_writes(release_0_8_0, tmp_path, monkeypatch, caplog):
    for limit in "OPEN_S", "FINISH_S":
        monkeypatch.setattr(f"bankd.embedded.backup.{limit}", GIVE_UP_S)
    real, archive = tmp_path / "real", tmp_path / "archive"
    with opened(real, archive) as bank:
        open_accounts(bank)
    shutil.copytree(real, outdated := tmp_path / "outdated")
    release_0_8_0.run("-c", PAY, real, archive, check=True)
    run(real, archive)
    release_0_8_0.run("-m", "bankd", "restore", archive, tmp_path / "by-0.8.0", check=True)
    release_0_8_0.run("-c", PAY, real, archive, check=True)
    assert len(restored_ids(archive, tmp_path)) == 3

    pay_and_forget(outdated)
    with opened(outdated, archive) as bank, pytest.raises(ArchiveForked):
        bank.backup.wait()
    assert "rule NO_STAMP for timeline 1" in caplog.text
