"""A cluster of release 0.12.0 that was never finalized gets a node of this version, which raises its version."""

from contextlib import closing, contextmanager
from unittest.mock import patch

import pytest

from bankd import legs
from bankd.client import RetryPolicy, TransactionRequest
from bankd.core.versions import CLUSTER_VERSION_FLOOR
from bankd.local import LocalCluster
from tests.faults.processes.harness.clusters import SETTINGS, make_leader, open_accounts, status_of
from tests.faults.processes.harness.verdict import check_digests
from tests.project.compatibility.program import TODAY
from tests.project.compatibility.program import release_0_12_0 as release_0_12_0
from tests.waiting import wait_until

pytestmark = [pytest.mark.processes, pytest.mark.faults]

# With this sitecustomize.py, a node of 0.12.0 keeps a new cluster at a low version.
LIMITED = """
import attrs
from bankd.server.node import serve
real = serve.system_environment
serve.system_environment = lambda: attrs.evolve(real(), cluster_version_max={})
"""
BEGIN = """
import sys, time
from bankd.client import SyncBankClient

with SyncBankClient(sys.argv[1], timeout_s=60) as bank:
    while bank.cluster.node_status().cluster_version < int(sys.argv[2]):
        time.sleep(0.1)
    bank.create_account("ann", initial_balance=100)
"""
N1, N2 = "n1", "n2"


def replace(cluster, node_id, program):
    node = cluster.nodes[node_id]
    assert node.terminate() == 0
    node.prefix = program.prefix
    node.start()
    cluster.wait_ready(node_id)


@contextmanager
def client_of(cluster, node_id):
    """A client that stays with this node, which so has to forward its writes."""
    with (
        cluster.client() as client,
        closing(client._driver.pinned_to(cluster.addresses[node_id], RetryPolicy())) as driver,
        patch.object(client, "_driver", driver),
    ):
        yield client


def versions(cluster):
    return {status_of(cluster, node_id).cluster_version for node_id in cluster.nodes}


@pytest.mark.nightly
@pytest.mark.parametrize("version", [1, 9])
def test_new_fields_are_refused_under_an_old_leader_and_recorded_under_a_new_one(tmp_path, release_0_12_0, version):
    (tmp_path / "sitecustomize.py").write_text(LIMITED.format(version))
    steps = [legs.open("debt", ceiling=5), legs.transfer("ann", "debt", 9, to_ceiling=True, memo="tea")]
    with LocalCluster(tmp_path / "cluster", settings=SETTINGS) as cluster, cluster.client() as client:
        for node in cluster.nodes.values():
            node.prefix = ("env", f"PYTHONPATH={release_0_12_0.sources}:{tmp_path}")
            node.start()
        release_0_12_0.output("-c", BEGIN, ",".join(cluster.endpoints), version)
        cluster.stop()
        for node in cluster.nodes.values():
            node.prefix = release_0_12_0.prefix
        cluster.start()
        open_accounts(client)
        client.create_account("bob")
        make_leader(client, N1)
        replace(cluster, N2, TODAY)

        # Today's follower accepts every field, so the leader must refuse those that its entries would lose.
        assert versions(cluster) == {version}
        with client_of(cluster, N2) as at_follower:
            assert at_follower.dry_run([TransactionRequest(steps, tx_id="new")]).results[0].ok
            assert at_follower.try_submit(steps, tx_id="new").error.reason == "CLUSTER_VERSION_TOO_LOW"
            with_memo = at_follower.try_transfer("ann", "bob", 1, tx_id="memo", memo="tea")
            assert with_memo.ok if version > 1 else with_memo.error.reason == "CLUSTER_VERSION_TOO_LOW"
            at_follower.transfer("ann", "bob", 2, tx_id="plain")
        check_digests(client, cluster.endpoints)

        make_leader(client, N2)
        assert [leg.amount for leg in client.submit(steps, tx_id="new").legs] == [0, 5]
        wait_until("all nodes have the floor", lambda: versions(cluster) == {CLUSTER_VERSION_FLOOR})
        check_digests(client, cluster.endpoints)

        replace(cluster, N2, release_0_12_0)
        make_leader(client, N2)
        assert client.submit(steps, tx_id="new").repeated
        assert client.transfer("ann", "bob", 1, tx_id="memo", memo="tea").repeated == (version > 1)
        check_digests(client, cluster.endpoints)
