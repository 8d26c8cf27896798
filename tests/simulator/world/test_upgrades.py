"""Old and new programs in one simulated cluster: upgrades, ways back, and the raise of the cluster version."""

import attrs
import pytest

from bankd.simulator.history.records import Moved
from bankd.simulator.world.cluster import Cluster
from bankd.simulator.world.plans.plan import (
    NEW_VERSION,
    OLD_VERSION,
    Downgrade,
    Fault,
    Move,
    Operation,
    Plan,
    RaiseVersion,
    Upgrade,
)
from bankd.types import NodeId, TxId
from tests.simulator.world.clusters import MS, N1, N2, N3, NODES, A, B, S, noted, plan, run_checked

ALL = frozenset(NODES)
UPGRADES = tuple(Upgrade(at_s * S, 100 * MS, node) for at_s, node in zip((4, 6, 8), NODES, strict=True))


def run_with(*faults: Fault, upgraded: frozenset[NodeId] = frozenset(), begins: Plan | None = None) -> Plan:
    return attrs.evolve(begins or plan(), faults=faults, upgraded=upgraded)


def with_memos(begins: Plan) -> Plan:
    """Another client pays rent every second."""
    rents = [
        Operation((3 + at_s) * S, 1, Move((TxId(f"rent-{at_s}"),), (A,), (B,), (1,), (f"month {at_s}",)))
        for at_s in range(15)
    ]
    return attrs.evolve(begins, clients=2, operations=(*begins.operations, *rents))


def versions(cluster: Cluster) -> list[int]:
    running = [node.process.replica.raft for node in cluster.nodes.values() if node.process is not None]
    return [raft.committed_version for raft in running]


def test_new_cluster_begins_with_the_newest_version() -> None:
    cluster, _ = noted(run_with(upgraded=ALL, begins=plan(seconds=3, calls=0)))
    assert versions(cluster) == [NEW_VERSION] * 3


@pytest.mark.seeds
def test_every_payment_is_made_while_all_nodes_are_upgraded_and_the_version_is_raised() -> None:
    """The operator asks from the beginning, and again after each refusal."""
    upgraded = with_memos(run_with(RaiseVersion(2 * S, 18 * S), *UPGRADES))
    cluster, _ = noted(upgraded, is_checked=True)
    results = [record.result for record in cluster.recorder.history if record.client == 1]
    assert sum(isinstance(result, Moved) for result in results) == 15
    assert versions(cluster) == [NEW_VERSION] * 3


@pytest.mark.seeds
def test_old_and_new_programs_work_together_as_long_as_no_operator_asks_for_the_raise() -> None:
    mixed = run_with(*UPGRADES[:2], Downgrade(10 * S, 100 * MS, N1))
    cluster, _ = noted(mixed, is_checked=True)
    assert cluster.context.acknowledged == run_checked(plan()).acknowledged
    assert versions(cluster) == [OLD_VERSION] * 3
    assert [node.version_max for node in cluster.nodes.values()] == [OLD_VERSION, NEW_VERSION, OLD_VERSION]


@pytest.mark.seeds
def test_node_that_goes_back_after_the_raise_is_rejected_until_it_has_the_new_program_again() -> None:
    back = run_with(Downgrade(6 * S, 100 * MS, N3), Upgrade(12 * S, 100 * MS, N3), upgraded=ALL)
    _, notes = noted(back, is_checked=True)
    appends = [at_ns for at_ns, node, events in notes.turns if node == N3 and len(events) > 0 and heard(events, N1, N2)]
    assert not any(6 * S < at_ns < 12 * S for at_ns in appends)
    assert any(at_ns > 12 * S for at_ns in appends)


def heard(events: object, *peers: NodeId) -> bool:
    return any(getattr(getattr(event, "message", None), "sender", None) in peers for event in events)  # type: ignore[attr-defined]


@pytest.mark.seeds
def test_cluster_whose_nodes_all_go_back_after_the_raise_ends_with_an_error_and_loses_nothing() -> None:
    """No node is left to refuse them: they end at the first entry that they cannot read, or at a snapshot."""
    back = with_memos(run_with(*(Downgrade(10 * S, 100 * MS, node) for node in NODES), upgraded=ALL))
    cluster, notes = noted(back, is_checked=True)
    assert cluster.context.acknowledged > 40
    assert {what for _, _, what in notes.lines} >= {"end"}
    assert all(len(notes.of(node, "boot")) > 2 for node in NODES)
