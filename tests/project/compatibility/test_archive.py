"""An archive of format 1 can be restored and continued by every later version. Never write its file again.

`write_archive` in tests/storage/archive/reading/banks.py made it. `.moments.json` in it has what that returned.
"""

import json
import tarfile
from pathlib import Path

import pytest

from bankd.errors import Exit
from bankd.storage.archive.location import open_store
from tests.storage.archive.reading.archives import Archive
from tests.storage.archive.reading.banks import Moment, shipped_bank

PACKED = Path(__file__).with_name("archive-1.tar.xz")


def unpack_archive(folder):
    """Return the moments that the archive has."""
    with tarfile.open(PACKED) as packed:
        for file in packed:
            path = Path(folder, file.name)
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(packed.extractfile(file).read())
    return [Moment(*one) for one in json.loads(Path(folder, ".moments.json").read_text())]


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
