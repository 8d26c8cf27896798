"""Check the limits on how many calls wait at each node, and for how long (B1).

Writes and reads have separate limits, so neither can block the other (K13). One leadership transfer may wait, and a few
membership changes and upgrades. A call waits until its deadline by the node's own clock, and then until the next tick
at which the node checks deadlines. A call that is already in the log also counts as waiting until it is answered.

The checker counts what a node received and answered, and compares that with the node's own count.

See docs/reference/guarantees.md for B1, and docs/reference/rules.md for K13.
"""

from collections.abc import Sequence
from typing import Final

import attrs

from bankd.core.ledger.commands import Command
from bankd.core.replica.core import Replica
from bankd.core.replica.effects import Reply
from bankd.core.replica.events import (
    Calls,
    ChangeCall,
    DigestCall,
    Event,
    ReadCall,
    ReplicaCall,
    ReplyTo,
    Ticked,
    TransferLeadershipCall,
    UpgradeCall,
    WriteCall,
)
from bankd.errors import Code, Refusal
from bankd.simulator.world.checkers.records import ClusterRecord, NodeRecord
from bankd.simulator.world.clocks import MS, Clock
from bankd.simulator.world.plans.plan import Plan
from bankd.types import LogIndex, NodeId, Term

LATE_TICKS_MAX: Final = 4  # a node checks deadlines every so many ticks
LEADERSHIP_TRANSFERS_MAX: Final = 1
MEMBER_CHANGES_MAX: Final = 16
UPGRADES_MAX: Final = 16

QUEUES: Final[dict[type[ReplicaCall], str]] = {
    WriteCall: "writes",
    ReadCall: "reads",
    DigestCall: "reads",
    TransferLeadershipCall: "leadership transfers",
    ChangeCall: "changes",
    UpgradeCall: "upgrades",
}


@attrs.define(eq=False)
class WaitingCall:
    call: ReplicaCall
    known_index: LogIndex  # the highest index that any client knew when the call arrived
    arrived_ns: int
    late_tick: int | None = None  # the tick at which the checker first saw that its deadline had passed
    index: LogIndex = LogIndex(0)  # of its entry; 0 if it is in no log yet
    term: Term = Term(0)
    place: int = 0  # its position among the commands of its entry
    logged: Command | None = None  # what its entry has of it, if the leader has left repeats out


@attrs.define(eq=False)
class ProcessCalls:
    """The calls of one process."""

    waiting: dict[ReplyTo, WaitingCall] = attrs.field(factory=dict)
    unlogged: dict[ReplyTo, WaitingCall] = attrs.field(factory=dict)  # the writes that are in no log yet
    counts: dict[str, int] = attrs.field(factory=lambda: dict.fromkeys(QUEUES.values(), 0))  # by queue
    ticks: int = 0
    checked_tick: int = 0  # when deadlines were checked last

    def take(self, calls: Sequence[ReplicaCall], known_index: LogIndex, now_ns: int) -> None:
        for call in calls:
            assert call.reply_to not in self.waiting, f"{call.reply_to!r} is used twice"
            waiting = self.waiting[call.reply_to] = WaitingCall(call, known_index, now_ns)
            self.counts[QUEUES[type(call)]] += 1
            if isinstance(call, WriteCall):
                self.unlogged[call.reply_to] = waiting

    def answer(self, reply_to: ReplyTo) -> WaitingCall | None:
        """Remove and return a call that was answered. Return None if no such call waits."""
        answered = self.waiting.pop(reply_to, None)
        if answered is not None:
            self.counts[QUEUES[type(answered.call)]] -= 1
            self.unlogged.pop(reply_to, None)
        return answered


class WaitingCalls:
    def __init__(self, plan: Plan, cluster: ClusterRecord) -> None:
        calls_max = plan.product.waiting_calls_max
        self._counts_max = {
            "writes": calls_max,
            "reads": calls_max,
            "leadership transfers": LEADERSHIP_TRANSFERS_MAX,
            "changes": MEMBER_CHANGES_MAX,
            "upgrades": UPGRADES_MAX,
        }
        self._clocks = {node: Clock(plan.traits_of(node)) for node in plan.nodes}
        self._cluster = cluster
        self.of = {node: ProcessCalls() for node in plan.nodes}  # by node: the calls of its current process

    def process_started(self, node: NodeId) -> None:
        self.of[node] = ProcessCalls()

    def taken(self, node: NodeRecord, events: Sequence[Event], known_index: LogIndex) -> bool:
        """Record the ticks and new calls among the events that a node has handled. Return whether it got calls."""
        calls = self.of[node.name]
        any_calls = False
        for event in events:
            if type(event) is Ticked:
                calls.ticks += 1
            elif type(event) is Calls:
                any_calls = True
                calls.take(event.calls, known_index, self._cluster.now_ns)
        return any_calls

    def refused(self, node: NodeRecord, replies: Sequence[Reply]) -> None:
        """Stop looking in new log entries for the writes that the node has just refused with a definite error."""
        unlogged = self.of[node.name].unlogged
        for reply_to, result in replies:
            if isinstance(result, Refusal) and result.code is not Code.UNKNOWN:
                unlogged.pop(reply_to, None)

    def check_counts(self, node: NodeRecord, replica: Replica) -> None:
        calls = self.of[node.name]
        if len(calls.waiting) != replica.waiting_calls:
            raise node.violation("B1", f"counts {replica.waiting_calls} waiting calls, and {len(calls.waiting)} wait")
        for queue, count in calls.counts.items():
            if count > self._counts_max[queue]:
                raise node.violation("B1", f"lets {count} {queue} wait, at most {self._counts_max[queue]}")

    def check_deadlines(self, node: NodeRecord) -> None:
        """Check that no call still waits LATE_TICKS_MAX ticks after its deadline."""
        calls = self.of[node.name]
        if calls.ticks == calls.checked_tick:
            return
        calls.checked_tick = calls.ticks
        node_ns = self._clocks[node.name].monotonic_ns(self._cluster.now_ns)
        for waiting in calls.waiting.values():
            late_ns = node_ns - waiting.call.deadline_ns
            if late_ns < 0:
                continue
            if waiting.late_tick is None:
                waiting.late_tick = calls.ticks
            elif calls.ticks - waiting.late_tick >= LATE_TICKS_MAX:
                kind = type(waiting.call).__name__
                raise node.violation("B1", f"lets {kind} wait, {late_ns // MS} ms after its deadline")
