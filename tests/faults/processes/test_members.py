"""A cluster of processes grows, is fixed and shrinks while clients move money and nodes are killed."""

import pytest

from bankd.errors import Exit
from bankd.local import LocalCluster
from bankd.types import NodeId
from tests.bankctl.harness import bankctl
from tests.faults.processes.harness.clusters import SETTINGS, judged, make_leader, start_missing
from tests.faults.processes.harness.load import ACCOUNTS
from tests.waiting import GIVE_UP_S, wait_until

pytestmark = [pytest.mark.processes, pytest.mark.faults]

N1, N2, N3, N4, N5, N6, N7, N8, N9, N10 = (NodeId(f"n{number}") for number in range(1, 11))


@pytest.fixture
def alone(tmp_path):
    settings = {**SETTINGS, "gossip": 'interval = "100ms"'}
    with LocalCluster(tmp_path / "cluster", nodes=1, settings=settings) as cluster:
        yield cluster


def add(cluster, admin, *names):
    for name in names:
        cluster.join(name)
        admin.add_node(name)


def forget_removed_node(cluster, name):
    """A node that was removed ends by itself, with words, and nothing more is expected of it."""
    node = cluster.nodes.pop(name)
    del cluster.addresses[name]
    if node.running:
        assert node.wait() == Exit.UNHEALTHY
        assert "error: REMOVED: this node was removed from the cluster" in node.log_tail()


def addresses_known_to(client):
    """After a call, for by itself it takes nothing in."""
    client.get_balance(ACCOUNTS[0])
    return {*client._driver.known_addresses()}


@pytest.mark.nightly
def test_cluster_grows_to_five_is_replaced_node_by_node_and_shrinks_to_three_under_load(alone):
    """All clients, the operator's too, know the first node alone when they begin."""
    given = {*alone.endpoints}
    with judged(alone, seed=6) as load, alone.client(timeout_s=GIVE_UP_S) as operator:
        admin = operator.cluster

        def renew(old, new):
            admin.replace_node(old, new)
            forget_removed_node(alone, old)

        add(alone, admin, N2, N3)
        load.wait_answered(50)
        add(alone, admin, N4, N5)
        for old, new in ((N1, N6), (N2, N7), (N3, N8), (N4, N9)):
            alone.join(new)
            make_leader(operator, old)  # the leader is the hardest to replace
            renew(old, new)
            load.wait_answered(50)
            if new in (N6, N8):
                alone.nodes[alone.wait_leader()].kill()
                load.wait_answered(50)
                start_missing(alone)
        alone.nodes[N5].kill()
        alone.join(N10)
        renew(N5, N10)
        wait_until(
            "the operator's client knows the present five",
            lambda: addresses_known_to(operator) == given | {*alone.endpoints},
        )
        for _ in range(2):
            leaving = alone.wait_leader()
            admin.remove_node(leaving)
            forget_removed_node(alone, leaving)
            load.wait_answered(50)
        status = admin.node_status()
        assert sorted(member.node_id for member in status.members if member.voter) == sorted(alone.nodes)
        assert len(alone.nodes) == 3


def test_audit_skips_a_node_that_waits_to_be_added(alone):
    alone.start()
    newcomer = alone.join(N2)
    ran = bankctl("--endpoints", f"{newcomer.address},{alone.addresses[N1]}", "audit")
    assert ran.exit is Exit.OK, ran.out
    assert "1 of 1 nodes add up to 0 and agree: PASS" in ran.out
