"""Failure detection: ping, ping-req, ack and nack (SWIM, 3.1 and 4.3; Lifeguard, 3.1).

In each period a member probes one other. It goes through all members in a random order, and shuffles again for each
round, so it probes each member within two rounds.

1. The prober pings the target.
2. Without an ack in time, it pings again and sends a ping-req to some helpers. They may reach the target where the
   prober does not.
3. Without an ack by the end of the period, the prober suspects the target.

A helper that gets no ack answers with a nack, which proves that the helper is reachable. If no helper answers at all,
the prober itself may be the slow one, and its awareness score rises. With a higher score each probe takes more periods.

A `Record` is a member's entry in the member table. Deadlines use the awake clock (`awake_ns`), which leaves out the
time in which this node was paused (awareness.py).
"""

from typing import Final

import attrs

from bankd.core.gossip.merge import ClaimMerger
from bankd.core.gossip.messages import Ack, Claim, Nack, Ping, PingRequest
from bankd.core.gossip.state import NEVER, Record, State
from bankd.types import NodeId

# The limit on indirect probes in flight, over all requesters. Further ping-reqs get no answer, as from a busy node.
INDIRECT_PROBES_MAX: Final = 256


@attrs.define(eq=False)
class _Probe:
    target: Record
    claim: Claim  # as of the ping: if the target has changed since, a missing ack proves nothing
    sequence: int
    sent_ns: int  # by the driver's clock, for the round-trip time
    due_ns: int  # of the direct ack; NEVER once the helpers have their ping-req
    helpers: set[NodeId] = attrs.field(factory=set)
    has_nack: bool = False


class Prober:
    """This node's own probes, one at a time."""

    __slots__ = ("_merger", "_order", "_periods_left", "_probe", "_state")

    def __init__(self, state: State, merger: ClaimMerger) -> None:
        self._state = state
        self._merger = merger
        self._order: list[NodeId] = []  # the rest of the round; the next target is last
        self._probe: _Probe | None = None
        self._periods_left = 0  # until the next probe

    @property
    def due_ns(self) -> int:
        """When to send the ping-reqs, by the awake clock."""
        return NEVER if self._probe is None else self._probe.due_ns

    def begin_period(self) -> None:
        """End the current probe when its time is up, and probe the next member."""
        self._periods_left -= 1
        if self._periods_left <= 0:
            self._end_probe()
            self._periods_left = self._state.awareness.scale(1)
            self._begin_probe()

    def send_ping_requests(self) -> None:
        """The direct ack is late: ping again, and ask helpers to ping."""
        probe, state = self._probe, self._state
        assert probe is not None, "ping-reqs are due without a probe"
        probe.due_ns = NEVER
        if not probe.target.is_live:
            return
        target = probe.target.claim
        state.send(target, Ping(probe.sequence, target.node_id))  # the first ping may be lost
        others = [record for record in state.live_others() if record is not probe.target]
        for _ in range(min(state.options.indirect_probes, len(others))):
            helper = state.take_random(others).claim
            probe.helpers.add(helper.node_id)
            state.send(helper, PingRequest(probe.sequence, target.node_id), about=target)

    def handle_ack(self, sender: Record, sequence: int) -> bool:
        """End the probe if the ack is from the target or from a helper. Return whether it was."""
        probe = self._probe
        if probe is None or sequence != probe.sequence:
            return False
        if sender is probe.target:
            sender.rtt_ns = self._state.now_ns - probe.sent_ns
        elif sender.claim.node_id not in probe.helpers:
            return False
        self._probe = None
        self._state.awareness.adjust(-1)
        return True

    def handle_nack(self, sender: Record, sequence: int) -> None:
        probe = self._probe
        if probe is not None and sequence == probe.sequence and sender.claim.node_id in probe.helpers:
            probe.has_nack = True

    def _begin_probe(self) -> None:
        state = self._state
        target = self._next_target()
        if target is None:
            return
        claim, sequence = target.claim, state.next_sequence()
        due_ns = state.awake_ns + state.awareness.scale(state.options.probe_timeout_ns)
        self._probe = _Probe(target, claim, sequence, state.now_ns, due_ns)
        state.send(claim, Ping(sequence, claim.node_id))

    def _end_probe(self) -> None:
        probe, self._probe = self._probe, None
        if probe is None:
            return
        if not probe.has_nack:
            self._state.awareness.adjust(+1)
        now, then = probe.target.claim, probe.claim
        if (now.directory_id, now.incarnation, now.address) == (then.directory_id, then.incarnation, then.address):
            self._merger.suspect(probe.target)

    def _next_target(self) -> Record | None:
        """Return the next live member of this round, or start a new round. New members join at random positions."""
        members = self._state.members
        for node_id in self._state.new_members:
            self._order.insert(self._state.random.below(len(self._order) + 1), node_id)
        self._state.new_members.clear()
        while self._order:
            record = members.get(self._order.pop())
            if record is not None and record.is_live:
                return record
        others = self._state.live_others()
        self._order = [self._state.take_random(others).claim.node_id for _ in range(len(others))]
        return members[self._order.pop()] if self._order else None


@attrs.frozen
class _IndirectProbe:
    requester: Claim
    sequence: int  # the requester's
    target: NodeId
    due_ns: int  # by the awake clock


class IndirectProbes:
    """Pings that this node sends as a helper, for the ping-reqs of others."""

    __slots__ = ("_pending", "_state")

    def __init__(self, state: State) -> None:
        self._state = state
        self._pending: dict[int, _IndirectProbe] = {}  # by this node's sequence, the earliest deadline first

    @property
    def due_ns(self) -> int:
        """When the next nack is due."""
        return next(iter(self._pending.values())).due_ns if self._pending else NEVER

    def begin(self, requester: Claim, sequence: int, target: Claim | None) -> None:
        """Ping the target of a ping-req. `target`: the requester's claim about it."""
        state = self._state
        record = None if target is None else state.members.get(target.node_id)
        if target is None or record is state.local or len(self._pending) >= INDIRECT_PROBES_MAX:
            return
        if record is None or record.claim.directory_id != target.directory_id:
            state.send(requester, Nack(sequence))  # an ack of another node with that name would prove nothing
            return
        own_sequence = state.next_sequence()
        due_ns = state.awake_ns + state.options.probe_timeout_ns
        self._pending[own_sequence] = _IndirectProbe(requester, sequence, target.node_id, due_ns)
        state.send(record.claim, Ping(own_sequence, target.node_id))

    def handle_ack(self, sender: Record, sequence: int) -> None:
        probe = self._pending.get(sequence)
        if probe is not None and probe.target == sender.claim.node_id:
            del self._pending[sequence]
            self._state.send(probe.requester, Ack(probe.sequence))

    def send_nacks(self) -> None:
        """Answer the requesters whose targets sent no ack in time."""
        while self.due_ns <= self._state.awake_ns:
            probe = self._pending.pop(next(iter(self._pending)))
            self._state.send(probe.requester, Nack(probe.sequence))
