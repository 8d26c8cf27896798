"""One archive is written for all tests. Each test gets a copy, in a folder or on MinIO."""

import shutil
import tempfile
from contextlib import closing
from pathlib import Path
from typing import NamedTuple

import pytest

from bankd.storage.archive import s3_store
from bankd.storage.archive.location import open_store
from tests.requirements import needs
from tests.s3 import BUCKET, client_of, running_minio
from tests.storage.archive.reading.archives import Archive, objects_in
from tests.storage.archive.reading.banks import Moment, write_archive


class Written(NamedTuple):
    bank: Path
    archive: Path
    moments: list[Moment]


@pytest.fixture(scope="session")
def written(tmp_path_factory):
    folder = tmp_path_factory.mktemp("written")
    return Written(folder / "bank", folder / "archive", write_archive(folder / "bank", folder / "archive"))


@pytest.fixture(scope="session")
def minio(tmp_path_factory):
    needs("minio")
    with running_minio(tmp_path_factory.mktemp("minio")) as environment:
        yield client_of(environment)


@pytest.fixture(autouse=True)
def _leave_no_temporary_files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    yield
    assert not list(tmp_path.glob("*.bankd-*"))


@pytest.fixture
def moments(written):
    return written.moments


@pytest.fixture
def old_bank(written, tmp_path):
    """The folder of the bank that wrote the archive."""
    return shutil.copytree(written.bank, tmp_path / "old")


@pytest.fixture
def archive(request, written, tmp_path, monkeypatch):
    if getattr(request, "param", "folder") == "folder":
        yield Archive(open_store(str(shutil.copytree(written.archive, tmp_path / "archive"))))
        return
    client = request.getfixturevalue("minio")
    monkeypatch.setattr(s3_store, "_new_client", lambda *_: client)  # To make one takes longer than most commands do.
    with closing(open_store(f"s3://{BUCKET}/{tmp_path.name}")) as store:
        for name, data in objects_in(written.archive).items():
            assert store.create(name, data)
        yield Archive(store)
