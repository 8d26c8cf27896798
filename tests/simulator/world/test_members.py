"""An operator changes the members of a simulated cluster: nodes come, go, and come back with an empty disk."""

import attrs
import pytest

from bankd.core.raft.messages import Configuration
from bankd.simulator.world.cluster import Cluster
from bankd.simulator.world.plans.plan import AddNode, Fault, RemoveNode, Wipe
from bankd.types import NodeId
from tests.simulator.world.clusters import N1, N2, N3, NODES, S, noted, plan

N4 = NodeId("n4")
N4_WAITS = attrs.evolve(plan(calls=30), nodes=(*NODES, N4), joining=frozenset({N4}))


def run_with(*changes: Fault) -> Cluster:
    """The world as it ends. The judges have seen the run."""
    return noted(attrs.evolve(N4_WAITS, faults=changes), is_judged=True)[0]


def members(world: Cluster) -> Configuration:
    """As all of those know that are members by it."""
    running = [node.process.replica.raft for node in world.nodes.values() if node.process is not None]
    furthest = max(running, key=lambda raft: raft.commit_index).configuration
    assert {raft.configuration for raft in running if raft.node_id in furthest.members} == {furthest}
    return furthest


@pytest.mark.seeds
def test_a_node_that_joins_waits_until_it_is_added_and_then_votes() -> None:
    assert members(run_with()).members == {N1, N2, N3}
    assert members(run_with(AddNode(3 * S, 10 * S, N4))).voters == {N1, N2, N3, N4}


@pytest.mark.seeds
def test_a_learner_is_promoted_by_adding_it_once_more() -> None:
    learns = AddNode(3 * S, 10 * S, N4, learner=True)
    assert members(run_with(learns)).learners == {N4}
    assert members(run_with(learns, AddNode(8 * S, 10 * S, N4))).voters == {N1, N2, N3, N4}


@pytest.mark.slow
def test_a_removed_node_ends_at_every_start() -> None:
    changed = attrs.evolve(N4_WAITS, faults=(RemoveNode(3 * S, 10 * S, N3),))
    world, notes = noted(changed, is_judged=True)
    assert members(world).members == {N1, N2}
    assert len(notes.of(N3, "end")) > 10
    assert len(notes.of(N1, "elected") + notes.of(N2, "elected")) <= 2


@pytest.mark.seeds
def test_a_node_with_an_empty_disk_is_accepted_only_after_it_was_removed_and_added() -> None:
    lost = Wipe(5 * S, 1 * S, N3)
    world = run_with(lost)
    rejected = world.nodes[N3].process
    assert rejected is not None
    assert rejected.replica.raft.commit_index == 1
    back = run_with(lost, RemoveNode(7 * S, 10 * S, N3), AddNode(8 * S, 10 * S, N3))
    assert members(back).voters == {N1, N2, N3}
