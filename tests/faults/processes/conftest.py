"""A cluster of real processes, configured and not started. What a test leaves running ends with it."""

import pytest

from bankd.local import LocalCluster
from tests.faults.processes.harness.clusters import SETTINGS


@pytest.fixture
def cluster(tmp_path):
    with LocalCluster(tmp_path / "cluster", settings=SETTINGS) as cluster:
        yield cluster
