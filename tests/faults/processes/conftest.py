"""A cluster of real processes, configured and not started. What a test leaves running ends with it."""

import pytest

from bankd.local import LocalCluster
from tests.faults.processes.harness.clusters import SETTINGS
from tests.faults.processes.harness.verdict import require_mostly_decided, verdicts


@pytest.fixture(scope="session", autouse=True)
def _most_histories_are_decided():
    """The tests of this folder run in one process, so this sees all their histories."""
    yield
    require_mostly_decided(verdicts)


@pytest.fixture
def cluster(tmp_path):
    with LocalCluster(tmp_path / "cluster", settings=SETTINGS) as cluster:
        yield cluster
