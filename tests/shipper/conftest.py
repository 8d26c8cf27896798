"""Empty archives, in a folder and on a real MinIO. The environment of a test leads to no other store."""

import itertools
import logging
import os

import pytest

from bankd.embedded import backup, open_bank
from bankd.shipper import health
from bankd.storage.archive import s3_store
from tests.requirements import needs
from tests.s3 import BUCKET, running_minio
from tests.shipper.harness import open_accounts, wait_no_shipper
from tests.shipper.proxy import running_proxy
from tests.waiting import GIVE_UP_S

_prefixes = itertools.count()


@pytest.fixture
def use_store(monkeypatch):
    """A function that sets the variables of a store, in place of the user's own."""

    def use(environment):
        for name in [name for name in os.environ if name.startswith("AWS_")]:
            monkeypatch.delenv(name)
        for name, value in environment.items():
            monkeypatch.setenv(name, value)

    return use


@pytest.fixture(scope="session")
def minio(tmp_path_factory):
    needs("minio")
    with running_minio(tmp_path_factory.mktemp("minio")) as environment:
        yield environment


@pytest.fixture
def on_s3(minio, use_store):
    use_store(minio)
    return f"s3://{BUCKET}/our banks/{next(_prefixes)}"


@pytest.fixture
def in_folder(tmp_path):
    return str(tmp_path / "archive")


@pytest.fixture(params=["in_folder", pytest.param("on_s3", marks=pytest.mark.tools)])
def archive(request):
    return request.getfixturevalue(request.param)


@pytest.fixture
def proxy(minio):
    with running_proxy(minio["AWS_ENDPOINT_URL"]) as proxy:
        yield proxy


@pytest.fixture
def patience(monkeypatch):
    """A busy machine must not end these waits. No shipper may outlive its test."""
    monkeypatch.setattr(backup, "OPEN_S", GIVE_UP_S)
    monkeypatch.setattr(backup, "FINISH_S", GIVE_UP_S)
    yield
    wait_no_shipper()


@pytest.fixture
def folder(tmp_path):
    with open_bank(tmp_path / "bank") as bank:
        open_accounts(bank)
    return tmp_path / "bank"


@pytest.fixture
def store(on_s3, proxy, use_store, monkeypatch, caplog):
    """The proxy, with a shipper that reports each failure at once."""
    use_store(proxy.environment)
    monkeypatch.setattr(s3_store, "TRIES", 1)
    monkeypatch.setattr(health, "WARN_AFTER_S", 0)
    caplog.set_level(logging.INFO, "bankd.backup")
    return proxy
