"""A local cluster is ready for every feature when its start returns."""

import pytest

from bankd.core.versions import CLUSTER_VERSION_NEWEST
from bankd.local import LocalCluster
from tests.faults.processes.harness.clusters import N3, SETTINGS

pytestmark = pytest.mark.processes


@pytest.mark.tools
def test_first_write_does_not_keep_a_new_cluster_at_version_1_when_a_node_connects_late(tmp_path):
    with LocalCluster(tmp_path, settings=SETTINGS) as cluster:
        cluster.nodes[N3].prefix = ("sh", "-c", 'sleep 2; exec "$@"', "sh")
        cluster.start()
        with cluster.client() as client:
            client.create_account("alice", initial_balance=10)
            assert client.cluster.node_status().cluster_version == CLUSTER_VERSION_NEWEST
