"""A node of today with an empty directory, among nodes of release 0.8.0."""

import shutil

import pytest

from bankd.errors import Exit
from bankd.local import LocalCluster
from tests.faults.processes.harness.clusters import N1, N2, N3, SETTINGS
from tests.project.compatibility.program import release_0_8_0  # noqa: F401
from tests.waiting import GIVE_UP_S, wait_for_line


@pytest.mark.nightly
@pytest.mark.processes
@pytest.mark.tools
def test_empty_node_learns_of_the_bank_from_old_nodes_and_an_old_bankctl_replaces_it(tmp_path, release_0_8_0):  # noqa: F811
    with LocalCluster(tmp_path, settings=SETTINGS) as cluster:
        for name in N1, N2:
            cluster.nodes[name].prefix = release_0_8_0.prefix
        cluster.start()
        with cluster.client(timeout_s=GIVE_UP_S) as client:
            client.create_account("alice", initial_balance=100)
        cluster.nodes[N3].kill()
        shutil.rmtree(tmp_path / N3)
        cluster.nodes[N3].start()
        wait_for_line(cluster.nodes[N3], "waits_without_data .* replace-node n3")
        assert not (tmp_path / N3 / "META").exists()
        bankctl = ("-m", "bankctl", "--endpoints", ",".join(reversed(cluster.endpoints)), "cluster")
        assert "n3 has no data" in release_0_8_0.run(*bankctl, "status").stderr
        replaced = release_0_8_0.run(*bankctl, "replace-node", N3, N3, "--yes")
        assert replaced.returncode == Exit.OK, replaced.stderr
        cluster.nodes[N1].kill()
        with cluster.client(timeout_s=GIVE_UP_S) as client:
            assert client.get_balance("alice").balance == 100
