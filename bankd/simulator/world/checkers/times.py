"""Check that entries get the time that a majority of the voters' clocks agree on, whatever the leader's clock (K15).

Nodes read each other's wall clocks with requests and responses, so that a leader with a wrong clock does not put wrong
timestamps into the log. `Times` checks these timestamps, and `ReadTimes` the time that a node uses in reads.

The checker knows the true clocks from the plan. It ignores a clock that has jumped recently, because nodes may still
rely on a reading from before the jump.

An entry's time must be near the majority's time, with two exceptions:
- It may be later if it is at most 1 ns after an earlier entry, because times in the log only rise.
- It may be earlier if the leader has not heard from that majority, although it has waited for an election timeout. The
  wait begins when the leader is elected, and starts over at each large jump of the leader's own clock.

K15 and K41 are rules in docs/reference/rules.md.
"""

from collections.abc import Sequence
from typing import Final

from bankd.core.raft.messages import Entry
from bankd.core.replica.clocks import ClockResponse
from bankd.core.replica.events import Event, Received
from bankd.simulator.world.checkers.log_records import is_quorum
from bankd.simulator.world.checkers.records import ClusterRecord, NodeRecord
from bankd.simulator.world.clocks import Clock, S
from bankd.simulator.world.plans.plan import ClockJump, Fault, Plan, Wipe
from bankd.simulator.world.random import PPM
from bankd.types import NodeId
from bankd.wire.entries import time_of_batch

AGREE_NS: Final = 2 * S  # Clocks agree if they differ by at most this much (docs/reference/guarantees.md).
NEAR_NS: Final = 2 * AGREE_NS + S  # how far an entry may be from the majority's clocks; a round trip is added to it
REMEMBERED_NS: Final = 10 * S  # how long a node may rely on a reading of another clock
HEARD_NS: Final = 5 * S  # a node certainly uses a response if it sent the request within this time


class Times:
    def __init__(self, plan: Plan, cluster: ClusterRecord) -> None:
        self._cluster = cluster
        self._clocks = {node: Clock(plan.traits_of(node)) for node in plan.nodes}  # the true clocks
        self._slowest = {node: Clock(plan.traits_of(node)) for node in plan.nodes}  # the same without forward jumps
        drift_ppm = max(abs(plan.traits_of(node).drift_ppm) for node in plan.nodes)
        self._timeout_ns = plan.product.election_timeout_ns
        self._round_trip_ns_max = max(S, 2 * self._timeout_ns)
        self._near_ns = NEAR_NS + self._round_trip_ns_max
        self._window_ns = 2 * (REMEMBERED_NS + self._round_trip_ns_max)  # how long a clock is ignored after a jump
        # Clocks that run at different rates seem further apart than they are, because their readings differ in age. So
        # the checker demands closer agreement than a node does. Two clocks diverge at up to 2 * `drift_ppm`, and the
        # margin is twice what that adds up to in one window.
        self._agree_ns = AGREE_NS - 4 * drift_ppm * self._window_ns // PPM
        self._jumped_ns: dict[NodeId, int] = {}  # the simulated time of each clock's last jump
        self._heard_ns: dict[NodeId, dict[NodeId, int]] = {}  # by node and peer: when the answered request was sent
        # For each node: when it was elected or its clock last made a large jump, by its monotonic clock.
        self._waits_from_ns: dict[NodeId, int] = {}
        self._latest_ns = 0  # the latest time in any entry

    def fault_began(self, now_ns: int, fault: Fault) -> None:
        if isinstance(fault, ClockJump):
            self._clocks[fault.node].jump(fault.by_ns)
            self._slowest[fault.node].jump(min(fault.by_ns, 0))
            self._jumped_ns[fault.node] = now_ns
            if abs(fault.by_ns) >= AGREE_NS:
                self._waits_from_ns[fault.node] = self._clocks[fault.node].monotonic_ns(now_ns)

    def process_started(self, node: NodeRecord) -> None:
        self._heard_ns[node.name] = {}

    def elected(self, node: NodeRecord) -> None:
        self._waits_from_ns[node.name] = self._monotonic_ns(node)

    def stepped(self, node: NodeRecord, events: Sequence[Event]) -> None:
        """Record the clock responses that a node has handled, unless they were too slow or meant for an old process."""
        for event in events:
            if type(event) is Received and type(response := event.message) is ClockResponse:
                started_ns = self._clocks[node.name].monotonic_ns(node.started_ns)
                timely_since_ns = self._monotonic_ns(node) - self._round_trip_ns_max
                if response.asked_ns >= max(started_ns, timely_since_ns):
                    self._heard_ns[node.name][response.sender] = response.asked_ns

    def proposed(self, node: NodeRecord, entries: Sequence[Entry]) -> None:
        """Check the times of the entries that a leader has written."""
        for entry in entries:
            time_ns = time_of_batch(entry.body)
            if self._is_checked(node, entry):
                self._check(node, entry, time_ns)
            self._latest_ns = max(self._latest_ns, time_ns)

    def latest_allowed_ns(self, node: NodeRecord, entry: Entry) -> int | None:
        """Return the latest time that a leader may give to its next entry, or None if any time is allowed."""
        if not self._is_checked(node, entry):
            return None
        agreeing = self._agreeing(node)
        if not agreeing:
            return None
        return max(min(agreeing.values()) + self._near_ns, self._latest_ns + 1)

    def earliest_allowed_ns(self, node: NodeRecord) -> int:
        """Return the earliest time that a leader who hears all running nodes may use now.

        That is normally the time of the majority that agrees, less the tolerance `_near_ns`. If no majority agrees, a
        leader uses the earliest of the clocks that it has read. Its reading may be from before that clock jumped ahead,
        so the bound then ignores all forward jumps (`_slowest`).
        """
        wall_times = self._steady_wall_times()
        running = {peer.name for peer in self._cluster.running if not self._is_refused(peer.name, node)}
        running_times = {name: wall_times[name] for name in wall_times if name in running}
        agreeing = _agreeing_quorum(node, running_times, self._agree_ns)
        if agreeing:
            return min(agreeing.values()) - self._near_ns
        return min(clock.wall_ns(self._cluster.now_ns) for clock in self._slowest.values()) - self._near_ns

    def _is_refused(self, name: NodeId, leader: NodeRecord) -> bool:
        """Whether this node was emptied, and the leader has not heard it lately. Its peers refuse it then (D09)."""
        asked_ns = self._heard_ns[leader.name].get(name)
        is_heard = name == leader.name or (asked_ns is not None and asked_ns >= self._monotonic_ns(leader) - HEARD_NS)
        return not is_heard and self._cluster.is_tampered(name, Wipe)

    def _is_checked(self, node: NodeRecord, entry: Entry) -> bool:
        """Whether the entry comes after the leader's newest configuration."""
        return node.log.newest.index < entry.index

    def _check(self, node: NodeRecord, entry: Entry, time_ns: int) -> None:
        """Require a time near the majority's, apart from the two exceptions in the module's docstring."""
        agreeing = self._agreeing(node)
        if not agreeing:
            return
        ahead_ns = time_ns - min(agreeing.values())
        if abs(ahead_ns) <= self._near_ns:
            return
        if ahead_ns > 0 and time_ns <= self._latest_ns + 1:
            return
        if ahead_ns < 0 and not self._has_heard(node, agreeing) and self._has_waited(node):
            return
        how = f"{abs(ahead_ns) / S:.0f} s {'after' if ahead_ns > 0 else 'before'}"
        raise node.violation("K15", f"dates entry {entry.index} {how} the clocks of {', '.join(agreeing)}")

    def _agreeing(self, node: NodeRecord) -> dict[NodeId, int]:
        return _agreeing_quorum(node, self._steady_wall_times(), self._agree_ns)

    def _steady_wall_times(self) -> dict[NodeId, int]:
        """Return the wall clocks that have not jumped for a while."""
        now_ns = self._cluster.now_ns
        return {
            name: clock.wall_ns(now_ns)
            for name, clock in self._clocks.items()
            if name not in self._jumped_ns or now_ns - self._jumped_ns[name] > self._window_ns
        }

    def _has_heard(self, node: NodeRecord, agreeing: dict[NodeId, int]) -> bool:
        """Whether the leader knows a quorum of these clocks.

        It knows its own clock. It knows another clock from the response to a request that it sent within the last
        HEARD_NS, and at least HEARD_NS after the last jump of its own clock.
        """
        # For a clock that never jumped, assume a jump so long before the run that it excludes no reading.
        jumped_ns = self._clocks[node.name].monotonic_ns(self._jumped_ns.get(node.name, -HEARD_NS))
        since_ns = max(self._monotonic_ns(node) - HEARD_NS, jumped_ns + HEARD_NS)
        heard = {node.name, *(peer for peer, asked_ns in self._heard_ns[node.name].items() if asked_ns >= since_ns)}
        return is_quorum(node.log.newest.members, heard & agreeing.keys())

    def _has_waited(self, node: NodeRecord) -> bool:
        return self._monotonic_ns(node) - self._waits_from_ns[node.name] >= self._timeout_ns

    def _monotonic_ns(self, node: NodeRecord) -> int:
        return self._clocks[node.name].monotonic_ns(self._cluster.now_ns)


def _agreeing_quorum(node: NodeRecord, wall_times: dict[NodeId, int], agree_ns: int) -> dict[NodeId, int]:
    """Return those of the wall clocks that agree and are a quorum for this node, or nothing if there are none."""
    for earliest_ns in wall_times.values():
        group = {name: wall_ns for name, wall_ns in wall_times.items() if 0 <= wall_ns - earliest_ns <= agree_ns}
        if is_quorum(node.log.newest.members, group):
            return group
    return {}


class ReadTimes:
    """Checks that in a read, one wrong clock neither makes a hold due nor ends a velocity period early (K41).

    The answer to such a read depends on what the node takes for the current time. The checker requires that at least
    two clocks have reached that time. A node uses the last time that it has verified, however long ago that was, and
    the clocks may have jumped back since. So the checker ignores backward jumps.

    Limits: a node is not checked once it has known a cluster of one voter.
    """

    def __init__(self, plan: Plan, cluster: ClusterRecord) -> None:
        self._cluster = cluster
        self._fastest = {node: Clock(plan.traits_of(node)) for node in plan.nodes}  # without backward jumps
        self._drift_ppm = max(abs(plan.traits_of(node).drift_ppm) for node in plan.nodes)
        self._near_ns = NEAR_NS + max(S, 2 * plan.product.election_timeout_ns)  # as for an entry
        self._unchecked: set[NodeId] = set()  # the nodes that may rely on a single clock

    def fault_began(self, fault: Fault) -> None:
        if isinstance(fault, ClockJump):
            self._fastest[fault.node].jump(max(fault.by_ns, 0))

    def turned(self, node: NodeRecord) -> None:
        """Exempt a node from the check if its cluster has only one voter after this turn of its loop."""
        if len(node.log.newest.members.voters) == 1:
            self._unchecked.add(node.name)

    def is_ahead(self, node: NodeRecord, time_ns: int) -> bool:
        """Whether `time_ns`, which the node has used in a read, is a time that fewer than two clocks have reached."""
        now_ns = self._cluster.now_ns
        # A clock counts if it is within the tolerance, plus what two clocks can have drifted apart since the run began.
        earliest_ns = time_ns - self._near_ns - 2 * self._drift_ppm * now_ns // PPM
        reached = sum(clock.wall_ns(now_ns) >= earliest_ns for clock in self._fastest.values())
        return reached < 2 and node.name not in self._unchecked
