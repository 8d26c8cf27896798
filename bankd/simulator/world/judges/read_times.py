"""K41: one wrong clock makes no hold due early in a read, and ends no period of a velocity limit early.

A node reads by the last time that it has checked, however long ago that was. So the judge counts only the jumps ahead
of the true clocks, and asks whether two of them have reached that time.

Limits: a node is not judged once it has known a cluster of one voter, or a peer that is too old to tell its clock.
"""

from collections.abc import Sequence

from bankd.core.replica.events import Event, PeerConnected
from bankd.simulator.world.clocks import Clock, S
from bankd.simulator.world.judges.records import ClusterRecord, NodeRecord
from bankd.simulator.world.judges.times import NEAR_NS
from bankd.simulator.world.plans.plan import ClockJump, Fault, Plan
from bankd.simulator.world.random import PPM
from bankd.types import NodeId


class ReadTimes:
    def __init__(self, plan: Plan, cluster: ClusterRecord) -> None:
        self._cluster = cluster
        self._fastest = {node: Clock(plan.traits_of(node)) for node in plan.nodes}  # these never jump back
        self._drift_ppm = max(abs(plan.traits_of(node).drift_ppm) for node in plan.nodes)
        self._near_ns = NEAR_NS + max(S, 2 * plan.product.election_timeout_ns)  # as for an entry
        self._unchecked: set[NodeId] = set()  # they may rely on one clock

    def fault_began(self, fault: Fault) -> None:
        if isinstance(fault, ClockJump):
            self._fastest[fault.node].jump(max(fault.by_ns, 0))

    def turned(self, node: NodeRecord, events: Sequence[Event]) -> None:
        has_old_peer = any(type(event) is PeerConnected and not event.tells_clock for event in events)
        if has_old_peer or len(node.log.newest.members.voters) == 1:
            self._unchecked.add(node.name)

    def is_ahead(self, node: NodeRecord, time_ns: int) -> bool:
        """Whether the node reads by a time that at most one clock has reached."""
        now_ns = self._cluster.now_ns
        earliest_ns = time_ns - self._near_ns - 2 * self._drift_ppm * now_ns // PPM
        reached = sum(clock.wall_ns(now_ns) >= earliest_ns for clock in self._fastest.values())
        return reached < 2 and node.name not in self._unchecked
