"""The speeds that this project aims at, and the CPU time that they leave for one operation."""

import statistics
from collections.abc import Sequence
from typing import Final

import attrs

from bench.compare.peers.comparison import OURS, Comparison, Row
from bench.compare.peers.system import Measured
from bench.harness.table import markdown, number, with_spread


@attrs.frozen
class Goal:
    """To be `times` as fast as a peer."""

    peer: str
    times: float


# By the key of the row. Where PostgreSQL can do the work in two ways, the goal is set against the faster one.
GOALS: Final = {
    "one-caller": Goal("PostgreSQL", 1),
    "shared-client": Goal("PostgreSQL", 5),
    "hot-account": Goal("PostgreSQL", 2),
    "checkouts": Goal("PostgreSQL", 1.5),
    "card-payments": Goal("PostgreSQL", 1.25),
    "connections": Goal("PostgreSQL", 1.5),
    "processes": Goal("PostgreSQL", 1),
    "processes-checkouts": Goal("PostgreSQL", 1),
    "real-transfers": Goal("PostgreSQL", 1.25),
    "real-checkouts": Goal("PostgreSQL", 1),
    "batches-1000": Goal("PostgreSQL", 2),
    "batches": Goal("PostgreSQL", 4),
    "reads": Goal("etcd", 2),
    "failover": Goal("etcd", 2),
}


def goals_table(comparison: Comparison) -> str:
    """How far we are from each goal whose peer was measured. The share is that of figures of the same round."""
    lines = []
    for row, goal in _measured_goals(comparison):
        shares = [ratio / goal.times for ratio in comparison.ratios(row, goal.peer)]
        reached = _median(comparison, row, OURS)
        figures = [number(_needed(comparison, row, goal)), number(reached), with_spread(shares)]
        met = "yes" if statistics.median(shares) >= 1 else "no"
        lines.append([row.title, f"{goal.times:g} x {goal.peer}", *figures, met])
    return markdown(["", "goal, in speed", "that is", "reached", "reached / goal", "met"], lines)


def allowance_table(comparison: Comparison, cpus: int) -> str:
    """The CPU time of one operation: the most with which a goal can be met, and what we take.

    The leader has one event loop, so it must take less than is allowed for one thread. Client and nodes share the
    CPUs, so together they must take less than is allowed for all. That is necessary, but not sufficient.
    """
    lines = []
    for row, goal in _measured_goals(comparison):
        if rounds := [found for one in comparison.of(row, OURS) if (found := _taken_us(one))]:
            each_us = _interval_us(row, _needed(comparison, row, goal))
            taken_us = [statistics.median(part) for part in zip(*rounds, strict=True)]
            in_use = taken_us[0] / _interval_us(row, _median(comparison, row, OURS))
            lines.append([row.name, *map(number, (each_us, each_us * cpus, *taken_us, in_use))])
    allowed = ["allowed: one thread", f"allowed: {cpus} CPUs"]
    return markdown(["us", *allowed, "taken: all", "client", "leader", "both followers", "CPUs in use"], lines)


def _measured_goals(comparison: Comparison) -> list[tuple[Row, Goal]]:
    goals = [(row, GOALS[row.key]) for row in comparison.rows if row.key in GOALS]
    return [(row, goal) for row, goal in goals if comparison.ratios(row, goal.peer)]


def _median(comparison: Comparison, row: Row, system: str) -> float:
    return statistics.median(one.value for one in comparison.of(row, system))


def _needed(comparison: Comparison, row: Row, goal: Goal) -> float:
    """The figure that meets the goal, in the unit of the row."""
    theirs = _median(comparison, row, goal.peer)
    return theirs * goal.times if row.unit == "/s" else theirs / goal.times


def _interval_us(row: Row, value: float) -> float:
    """The time from one operation to the next."""
    return 1e6 / value if row.unit == "/s" else value * 1e3


def _taken_us(one: Measured) -> Sequence[float]:
    """By all, the client, the leader and the followers. Empty for work without CPU times."""
    if one.client_us is None or one.servers_us is None or one.leader_us is None:
        return ()
    return one.client_us + one.servers_us, one.client_us, one.leader_us, one.servers_us - one.leader_us
