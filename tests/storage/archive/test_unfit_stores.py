"""A store that could lose objects is refused before anything is shipped."""

import errno
from unittest.mock import Mock

import pytest

from bankd.errors import ArchiveUnreachable, ArchiveUnusable
from bankd.storage.archive.folder_store import FolderStore
from bankd.storage.archive.location import open_catalog
from bankd.storage.archive.probe import probe
from bankd.storage.replica.jobs import run_steps


@pytest.mark.parametrize(
    ("number", "error", "words"),
    [
        (errno.ENOTSUP, ArchiveUnusable, "no hard links"),
        (errno.EINVAL, ArchiveUnusable, "no hard links"),  # exFAT on Windows
        (errno.EACCES, ArchiveUnusable, "cannot be used"),
        (errno.EIO, ArchiveUnreachable, "cannot be used"),
    ],
)
def test_a_folder_tells_lasting_errors_from_passing_ones_and_keeps_no_draft(
    tmp_path, monkeypatch, number, error, words
):
    monkeypatch.setattr("os.link", Mock(side_effect=OSError(number, "failed")))
    with open_catalog(str(tmp_path)) as catalog, pytest.raises(error, match=words):
        run_steps(probe(catalog))
    assert [path for path in tmp_path.rglob("*") if path.is_file()] == []


@pytest.mark.parametrize(
    ("method", "answer", "words"),
    [("create", True, "overwrit"), ("get", None, "does not return"), ("get", b"other", "does not return")],
)
def test_a_store_that_overwrites_or_forgets_is_refused(tmp_path, monkeypatch, method, answer, words):
    monkeypatch.setattr(FolderStore, method, Mock(return_value=answer))
    with open_catalog(str(tmp_path)) as catalog, pytest.raises(ArchiveUnusable) as refused:
        run_steps(probe(catalog))
    assert words in str(refused.value).replace(str(tmp_path), "")
