"""Temporal's development server, for the tests of one module."""

import pytest

from examples.several_clusters import TemporalServer
from tests.temporal.processes import needs_temporal


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    needs_temporal()
    server = TemporalServer(tmp_path_factory.mktemp("temporal"))
    server.start()
    yield server
    server.kill()
