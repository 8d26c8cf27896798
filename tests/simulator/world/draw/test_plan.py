"""What seeds draw: everything that the product promises to survive, and nothing that it does not."""

from collections import Counter
from functools import cache
from typing import get_args

import pytest

from bankd.simulator.world.draw.plan import draw
from bankd.simulator.world.draw.upgrade import FIRST_SEED
from bankd.simulator.world.plans.plan import Crash, Fault, OlderCopy, Rot, Wipe
from tests.simulator.world.clusters import S

pytestmark = [pytest.mark.seeds, pytest.mark.xdist_group("swarm")]  # in one worker, which draws the plans once


@cache
def plans():
    """Not drawn with the import: every worker imports every test. From `FIRST_SEED` on clusters are upgraded."""
    return [draw(seed, safety_ns=20 * S) for seed in (*range(200), *range(FIRST_SEED, FIRST_SEED + 100))]


def replaced_disks(plan):
    return {fault.node for fault in plan.faults if isinstance(fault, Rot | OlderCopy | Wipe)}


@pytest.mark.nightly
def test_every_kind_of_fault_is_drawn_and_missing_in_some_runs():
    runs = Counter(kind for plan in plans() for kind in {type(fault) for fault in plan.faults})
    assert set(runs) == set(get_args(Fault))
    assert all(5 <= count <= 0.9 * len(plans()) for count in runs.values()), runs
    assert sum(plan.is_upgraded for plan in plans()[:200]) == 0, "older reports name these seeds"


@pytest.mark.nightly
def test_runs_differ_in_size_load_and_snapshots():
    assert {len(plan.founders) for plan in plans()} == {3, 4, 5, 6, 7}
    assert {plan.clients for plan in plans()} == {1, 2, 4, 8, 30, 100}
    assert {plan.product.snapshot_every for plan in plans()} == {3, 10, 30, 100, 300, 100_000}
    assert len({(plan.faults, plan.operations) for plan in plans()}) == len(plans())


@pytest.mark.nightly
def test_product_promises_to_survive_every_plan():
    for plan in plans():
        timeout_ns = plan.product.election_timeout_ns
        assert 2 * len(plan.stays_down | replaced_disks(plan)) < len(plan.nodes), plan.seed
        assert 3 * plan.product.heartbeat_ns <= timeout_ns, plan.seed
        assert 10 * 2 * plan.network.delay_ns_max <= timeout_ns, plan.seed
        assert all(10 * traits.turn_ns <= timeout_ns for traits in plan.traits), plan.seed
        assert all(fault.at_ns < plan.safety_ns for fault in plan.faults), plan.seed


@pytest.mark.nightly
def test_directory_is_replaced_only_after_all_nodes_have_met_its_node_in_a_later_start():
    for plan in plans():
        copies = [fault for fault in plan.faults if isinstance(fault, OlderCopy)]
        if copies or any(isinstance(fault, Wipe) for fault in plan.faults):
            early = [fault for fault in plan.faults if fault.at_ns < plan.safety_ns // 4]
            assert all(isinstance(fault, Crash | Rot) for fault in early), plan.seed
            restarted_ns = {fault.node: fault.at_ns + fault.for_ns for fault in early if isinstance(fault, Crash)}
            assert all(copy.taken_ns < restarted_ns[copy.node] < copy.at_ns for copy in copies), plan.seed
