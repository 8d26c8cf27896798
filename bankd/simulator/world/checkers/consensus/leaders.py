"""Check that a leader that cannot make progress steps down, so that another node can be elected (V1).

A leader cannot lead if it has not heard from a majority, itself included, for an election timeout, or if its disk has
not completed a write for as long. The checker counts the leader's own ticks, because a suspended process cannot notice
that time passes. It allows twice the time, since the last message may have been in transit. Any message in the leader's
term counts as contact, except those about clocks. The leader itself counts fewer kinds of messages, so the checker
never blames a correct leader.

See docs/reference/guarantees.md for V1.
"""

from collections import deque
from collections.abc import Sequence
from typing import Final

import attrs

from bankd.core.raft.ready import Persist
from bankd.core.replica.clocks import ClockMessage
from bankd.core.replica.events import Event, PeerMessage, Received, Ticked
from bankd.simulator.world.checkers.log_records import is_quorum
from bankd.simulator.world.checkers.records import NodeRecord
from bankd.simulator.world.plans.plan import Plan
from bankd.storage.replica.start import TICKS_PER_HEARTBEAT
from bankd.types import NodeId, Term

ELECTION_TIMEOUTS_MAX: Final = 2


@attrs.define(eq=False)
class Leadership:
    """One leader in one term. Its time is counted in ticks since its election."""

    term: Term
    heard: dict[NodeId, int]  # the tick at which each other node was last heard; 0 at the election
    writes: deque[tuple[int, int]]  # the number and the first tick of each write in progress
    ticks: int = 0


class Leaders:
    def __init__(self, plan: Plan) -> None:
        product = plan.product
        self._ticks_max = (
            ELECTION_TIMEOUTS_MAX * TICKS_PER_HEARTBEAT * product.election_timeout_ns // product.heartbeat_ns
        )
        self._nodes = plan.nodes
        self._leaderships: dict[NodeId, Leadership] = {}

    def turned(self, node: NodeRecord, events: Sequence[Event], persists: Sequence[Persist]) -> None:
        """Check one iteration of a leader's event loop. `node.leads` is its term, and `persists` are its new writes."""
        leadership = self._leaderships.get(node.name)
        if leadership is None or leadership.term != node.leads:
            others = dict.fromkeys([name for name in self._nodes if name != node.name], 0)
            in_progress = deque((write.write_seq, 0) for write in node.writes)
            self._leaderships[node.name] = Leadership(node.leads, others, in_progress)
            return
        leadership.writes.extend((persist.write_seq, leadership.ticks) for persist in persists)
        ticks_before = leadership.ticks
        for event in events:
            if type(event) is Ticked:
                leadership.ticks += 1
            elif type(event) is Received and _is_contact(event.message, node.leads):
                leadership.heard[event.message.sender] = leadership.ticks
        if leadership.ticks != ticks_before:
            self._check(node, leadership)

    def _check(self, node: NodeRecord, leadership: Leadership) -> None:
        oldest_allowed_tick = leadership.ticks - self._ticks_max
        if oldest_allowed_tick <= 0:  # The leader was elected too recently to have exceeded the limit.
            return
        heard = [node.name, *(name for name, tick in leadership.heard.items() if tick >= oldest_allowed_tick)]
        if not is_quorum(node.log.newest.members, heard):
            raise node.violation(
                "V1", f"still leads term {leadership.term}, although it no longer hears from a majority"
            )
        writes = leadership.writes
        # Drop the writes that have completed. `node.writes` has those that are still in progress, the oldest first.
        while writes and (not node.writes or writes[0][0] < node.writes[0].write_seq):
            writes.popleft()
        if writes and writes[0][1] < oldest_allowed_tick:
            raise node.violation("V1", f"still leads term {leadership.term}, although its disk hangs")


def _is_contact(message: PeerMessage, term: Term) -> bool:
    return message.term == term and not isinstance(message, ClockMessage)
