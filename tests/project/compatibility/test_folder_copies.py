"""Copies of an embedded bank, with release 0.5.0 on either side."""

import shutil

import pytest

from bankd.backup import Archive
from bankd.errors import BankReplaced
from tests.project.compatibility.program import release_0_5_0 as release_0_5_0
from tests.shipper.harness import open_accounts, opened, run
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
