"""Shrinking: what stays is what the violation needs, and it takes few runs."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from bankd.simulator.world.plans.plan import (
    Crash,
    DiskOdds,
    Freeze,
    Move,
    NetworkOdds,
    NodeTraits,
    Operation,
    Partition,
    Plan,
    ProductOptions,
)
from bankd.simulator.world.plans.shrink import Shrinking, try_removing_chunks
from bankd.types import NodeId

N = tuple(NodeId(f"n{number}") for number in range(1, 6))
S = 10**9


def crash(number):
    return Crash(number * S, 3 * S, N[number % 5], power=True, operations=number % 3)


def cut(number):
    return Partition(number * S, 2 * S, tuple((a, b) for a in N for b in N if a != b))


def move(number, rows=4):
    ids = tuple(f"tx-{number}-{row}" for row in range(rows))
    return Operation(number * S // 4, number % 6, Move(ids, ("a",) * rows, ("b",) * rows, (1,) * rows))


LARGE = Plan(
    seed=9,
    nodes=N,
    clients=6,
    safety_ns=60 * S,
    product=ProductOptions(heartbeat_ns=3 * S // 10, election_timeout_ns=6 * S),
    network=NetworkOdds(delay_ns_min=1_000, delay_ns_max=400_000, loss_ppm_max=50_000),
    disk=DiskOdds(slow_sync_ppm=100),
    traits=tuple(NodeTraits(drift_ppm=50, wall_offset_ns=-S, turn_ns=1_000) for _ in N),
    faults=tuple(fault for number in range(1, 25) for fault in (crash(number), cut(number),
     Freeze(number * S, S, N[0]))),
    operations=tuple(move(number) for number in range(200)),
    stays_down=frozenset(N[3:]),
)  # fmt: skip


def crashes(plan, node):
    return any(isinstance(fault, Crash) and fault.node == node for fault in plan.faults)


def cuts(plan, *link):
    return any(isinstance(fault, Partition) and link in fault.links for fault in plan.faults)


def moves(plan, tx_id):
    return any(tx_id in operation.request.tx_ids for operation in plan.operations)


NEEDS = {
    "nothing": (lambda plan: True, lambda plan: plan, Plan(9, N[:1], 1, S // 10, network=NetworkOdds(1_000, 400_000))),
    "a fault's node, and no other": (
        lambda plan: crashes(plan, N[2]),
        lambda plan: (plan.nodes, len(plan.faults), plan.stays_down),
        (N[2:3], 1, frozenset()),
    ),
    "a fault, and one row of a call": (
        lambda plan: crashes(plan, N[2]) and moves(plan, "tx-101-2"),
        lambda plan: (len(plan.faults), [operation.request for operation in plan.operations]),
        (1, [Move(("tx-101-2",), ("a",), ("b",), (1,))]),
    ),
    "one direction of one link": (
        lambda plan: cuts(plan, N[1], N[4]),
        lambda plan: (plan.nodes, [(fault.for_ns, fault.links) for fault in plan.faults]),
        ((N[1], N[4]), [(1_000_000, ((N[1], N[4]),))]),
    ),
    "two faults, far apart": (
        lambda plan: crash(3) in plan.faults and crash(23) in plan.faults,
        lambda plan: plan.faults,
        (crash(3), crash(23)),
    ),
    "a lossy network, and calm disks and clocks": (
        lambda plan: plan.network.loss_ppm_max > 0,
        lambda plan: (plan.network, plan.disk, plan.traits),
        (LARGE.network, DiskOdds(), ()),
    ),
    "nodes that stay down": (
        lambda plan: len(plan.nodes) == 5 and N[3] in plan.stays_down,
        lambda plan: plan.stays_down,
        {N[3]},
    ),
}


@pytest.mark.parametrize(("holds", "part", "left"), NEEDS.values(), ids=NEEDS)
def test_only_what_is_needed_stays(holds, part, left):
    asked = []

    def breaks(plan):
        asked.append(plan)
        return holds(plan)

    search = Shrinking(LARGE, breaks)
    search.run()
    assert holds(search.best)
    assert part(search.best) == left
    assert len(set(asked)) == len(asked) < 400
    # Delays are drawn by the election timeout: a plan whose delays grew could break V1 without a bug.
    assert all(plan.network.delay_ns_max <= LARGE.network.delay_ns_max for plan in asked)


def test_names_and_numbers_stay_when_others_are_removed():
    """A random stream is named after its node or client: a new name would be a new run."""
    search = Shrinking(LARGE, lambda plan: len(plan.nodes) >= 2 and crashes(plan, N[4]) and moves(plan, "tx-101-2"))
    search.run()
    assert N[4] in search.best.nodes
    assert [operation.client for operation in search.best.operations] == [101 % 6]
    assert search.best.clients == 6


def test_best_plan_stays_when_the_search_is_ended():
    runs = iter(range(2))
    search = Shrinking(LARGE, lambda plan: next(runs) >= 0)
    with pytest.raises(StopIteration):
        search.run()
    assert len(search.best.faults) < len(LARGE.faults)


@given(st.sets(st.integers(0, 63)), st.integers(0, 64))
def test_thinning_leaves_exactly_what_is_needed(needed, count):
    needed = {item for item in needed if item < count}
    left = [set(range(count))]

    def keeps(items):
        if needed <= set(items):
            left.append(set(items))
        return needed <= set(items)

    try_removing_chunks(range(count), keeps)
    assert left[-1] == needed
