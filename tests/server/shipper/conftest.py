"""Empty archives, in a folder and on a real MinIO. The environment of a test leads to no other store."""

import itertools
import os

import pytest

from bench.harness.s3 import BUCKET, running_minio
from tests.requirements import needs
from tests.server.shipper.proxy import running_proxy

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


@pytest.fixture(params=["in_folder", "on_s3"])
def archive(request):
    return request.getfixturevalue(request.param)


@pytest.fixture
def proxy(minio):
    with running_proxy(minio["AWS_ENDPOINT_URL"]) as proxy:
        yield proxy
