"""An archive of format 1 can be restored and continued by every later version. Never write its file again.

`write_archive` in tests/storage/archive/reading/banks.py made it. `.moments.json` in it has what that returned.
"""

import pytest

from bankd.errors import Exit
from bankd.storage.archive.location import open_store
from tests.project.compatibility.archives import unpack_archive
from tests.storage.archive.reading.archives import Archive
from tests.storage.archive.reading.banks import shipped_bank


@pytest.mark.seeds
def test_an_archive_of_format_1_is_restored_and_continued(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    moments, archive = unpack_archive("archive"), Archive(open_store("archive"))
    for moment in moments[::5]:
        assert archive.digest(f"--index {moment.log_index}") == moment.digest
    assert archive.restore("bank -o json").json["digest"] == moments[-1].digest
    with shipped_bank("bank", archive, minute=60) as shipped:
        shipped.ship()
    assert (archive.states(), archive.run("check --replay").exit) == ({1: "superseded", 2: "current"}, Exit.OK)
