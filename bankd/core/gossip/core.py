"""One node's part in the gossip protocol: messages and time go in, messages and events come out.

The protocol is SWIM, with the refinements of Lifeguard (docs/internals/gossip.md). `Mesh` owns the shared state, and
passes each message and each tick to its parts:

    local_member   what this node says about itself: joining, refuting              (SWIM 4.2)
    merge          merges the claims of others into the table (`member_table`)
    unconfirmed    pings nodes that it only hears about, before they become members
    probing        failure detection: ping, ping-req, ack, nack                     (SWIM 3.1, 4.3; Lifeguard 3.1)
    suspicion      how long a suspect has to refute                                 (Lifeguard 3.2)
    awareness      longer timeouts while this node itself is slow                   (Lifeguard 3.1)
    broadcasts     changes travel with messages that are sent anyway                (SWIM 4.1)
    push_pull      exchanges whole tables, for what the broadcasts did not reach
    discovery      seeds, dead members, and the other half of a network partition

The driver calls `tick` when `due_ns` has come, `step` with each message, and `ready` after either. All calls come from
one thread. Nothing here blocks, reads a clock or does I/O. The same calls and the same random numbers give the same
run. Messages may be lost, repeated, late and out of order, and no message raises an exception.

The mesh says which nodes answer, and where. It changes no voter and decides no quorum.
"""

from collections.abc import Mapping, Sequence
from types import MappingProxyType
from typing import Any, assert_never

import attrs

from bankd.core.gossip.awareness import AwakeClock
from bankd.core.gossip.discovery import Discovery
from bankd.core.gossip.local_member import LocalMember
from bankd.core.gossip.member_table import MemberTable
from bankd.core.gossip.merge import ClaimMerger
from bankd.core.gossip.messages import Ack, Body, Claim, GossipMessage, Nack, Ping, PingRequest, PushPull
from bankd.core.gossip.options import MeshOptions, RandomSource
from bankd.core.gossip.probing import IndirectProbes, Prober
from bankd.core.gossip.push_pull import PushPulls
from bankd.core.gossip.ready import Member, MeshReady
from bankd.core.gossip.state import Record, State
from bankd.core.gossip.suspicion import Suspicions
from bankd.core.gossip.unconfirmed import UnconfirmedMembers
from bankd.types import ClusterId, NodeId

__all__ = ["Mesh", "MeshOptions", "RandomSource"]

NOTHING = MeshReady()
LEAVE_MESSAGES = 2  # In each period, a leaving node notifies about LEAVE_MESSAGES * log2(members) others.


class Mesh:
    """One node's part in the mesh."""

    __slots__ = (
        "_clock",
        "_discovery",
        "_drops_messages",
        "_due_ns",
        "_indirect_probes",
        "_local",
        "_merger",
        "_period_due_ns",
        "_prober",
        "_push_pulls",
        "_state",
        "_suspicions",
        "_table",
        "_unconfirmed",
    )

    def __init__(
        self,
        *,
        local: Claim,
        cluster_id: ClusterId,
        seeds: Sequence[str],
        options: MeshOptions,
        random: RandomSource,
        now_ns: int,
    ) -> None:
        """Create a mesh that knows only this node.

        `local` is what this node says about itself. The mesh chooses the incarnation and ignores the one given.

        `seeds` has addresses where members are expected; this node's own may be among them.
        """
        record = Record(attrs.evolve(local, incarnation=0), now_ns, now_ns)
        self._state = state = State(
            cluster_id=cluster_id,
            options=options,
            random=random,
            local=record,
            members={local.node_id: record},
            now_ns=now_ns,
            awake_ns=now_ns,
            sequence=random.below(1 << 32),  # random, so that an ack for this node's last process does not match
        )
        self._clock = AwakeClock(options.probe_timeout_ns)
        self._local = LocalMember(state)
        self._suspicions = Suspicions(options)
        self._table = MemberTable(state, self._suspicions)
        self._unconfirmed = UnconfirmedMembers(state)
        self._merger = ClaimMerger(state, self._local, self._table, self._suspicions, self._unconfirmed)
        self._prober = Prober(state, self._merger)
        self._indirect_probes = IndirectProbes(state)
        self._push_pulls = PushPulls(state, self._merger, self._local)
        self._discovery = Discovery(state, self._local, self._push_pulls, seeds)
        self._period_due_ns = self._due_ns = now_ns
        self._drops_messages = False  # True from a long pause until the next period: queued messages are stale

    @property
    def members(self) -> Mapping[NodeId, Member]:
        """All known members, with this node and the dead that are remembered. A live view."""
        return MappingProxyType(self._state.members)

    @property
    def due_ns(self) -> int:
        """When to call `tick` next, by the driver's clock. Any call may change it."""
        return self._due_ns + self._clock.lost_ns

    def update(self, **changes: Any) -> None:
        """Change what this node says about itself.

        `changes`: fields of `Claim`, such as its role, address and applied index.
        """
        before = self._state.local.claim
        claim = attrs.evolve(before, **changes)
        if claim != before:
            self._local.set_claim(claim)

    def add_seed(self, address: str) -> None:
        """Expect a member at this address, too."""
        self._discovery.add_seed(address)

    def leave(self, now_ns: int) -> None:
        """Announce that this node leaves. The next `ready` has messages for some members, who tell the rest.

        Until the driver stops the mesh, it tells a few more in each period.
        """
        self._read_clock(now_ns)
        self._local.leave()
        self._announce_leave()

    def step(self, message: GossipMessage, now_ns: int) -> None:
        """Handle a message."""
        self._read_clock(now_ns)
        if self._drops_messages:
            return
        state, claims = self._state, message.claims
        state.sender = message.sender
        if message.cluster_id != state.cluster_id:
            state.report_ignored("wrong_cluster")
        elif not claims or claims[0].node_id != message.sender:
            state.report_ignored("sender_unnamed")
        elif message.sender == state.node_id:
            self._handle_own_name(claims[0], message.body)
        else:
            self._handle(message)
        self._schedule()

    def tick(self, now_ns: int) -> None:
        """Do what is due."""
        self._read_clock(now_ns)
        awake_ns = self._state.awake_ns
        self._indirect_probes.send_nacks()
        if self._prober.due_ns <= awake_ns:
            self._prober.send_ping_requests()
        self._merger.expire_suspicions()
        if self._period_due_ns <= awake_ns:
            self._begin_period()
        self._schedule()

    def ready(self) -> MeshReady:
        """Return the messages and events since the last call."""
        outbox, events = self._state.outbox, self._state.events
        if not outbox and not events:
            return NOTHING
        ready = MeshReady(tuple(outbox), tuple(events))
        outbox.clear()
        events.clear()
        return ready

    # Messages

    def _handle(self, message: GossipMessage) -> None:
        """Merge the claims of a message from another member, then act on its body."""
        known = self._state.members.get(message.sender)
        # The sender counts as unknown in two cases: the table lists it as dead or as having left, or it is not in the
        # table and no member has mentioned it yet.
        was_unknown = (not known.is_live) if known is not None else (message.sender not in self._unconfirmed)
        self._unconfirmed.confirm(message.sender)
        sender = self._merger.merge_sender(message.claims[0])
        for claim in message.claims[1:]:
            self._merger.merge(claim)
        self._handle_body(message, sender, was_unknown)
        self._unconfirmed.ping_next()

    def _handle_body(self, message: GossipMessage, sender: Record | None, was_unknown: bool) -> None:
        """Dispatch a message by its kind. `sender` is None if that node has not joined."""
        state, claim = self._state, message.claims[0]
        match message.body:
            case Ping(sequence=sequence, target=target):
                if not target or target == state.node_id:
                    state.send(claim, Ack(sequence))
            case Ack(sequence=sequence):
                if sender is not None and not self._prober.handle_ack(sender, sequence):
                    self._indirect_probes.handle_ack(sender, sequence)
                self._discovery.handle_ack(claim, sequence, was_unknown)
            case PingRequest(sequence=sequence, target=target):
                about = next((one for one in message.claims if one.node_id == target), None)
                self._indirect_probes.begin(claim, sequence, about)
            case Nack(sequence=sequence):
                if sender is not None:
                    self._prober.handle_nack(sender, sequence)
            case PushPull() as push_pull:
                self._push_pulls.handle(claim, push_pull)
            case _:
                assert_never(message.body)

    def _handle_own_name(self, claim: Claim, body: Body) -> None:
        """Handle a message whose sender has this node's name.

        If the message has this node's directory id, too, the node has sent it to itself, because a seed's address leads
        back here. It is ignored. Otherwise another node uses the same name. An ack, which carries this node's claim,
        shows that node the conflict.
        """
        if claim.directory_id == self._state.local.claim.directory_id:
            return
        self._local.handle_name_conflict(claim)
        if isinstance(body, Ping | PushPull):
            self._state.send(claim, Ack(0))

    # Time

    def _read_clock(self, now_ns: int) -> None:
        """Update the clocks, and forget all members if this node was paused for long.

        Deadlines use `awake_ns`, which is the driver's time minus `lost_ns`, the time in which this node was paused.
        """
        state = self._state
        state.now_ns = now_ns
        if not state.options.lifeguard:
            state.awake_ns = now_ns
            return
        lost_before_ns = self._clock.lost_ns
        state.awake_ns = self._clock.read(now_ns, self._period_due_ns)
        pause_ns = self._clock.lost_ns - lost_before_ns
        if pause_ns > state.options.dead_memory_ns // 2:
            # The others may have forgotten members that died meanwhile. This node's table, and messages from that time,
            # would revive them.
            self._drops_messages = True
            self._discovery.restart(self._table.forget_all())
            self._unconfirmed.clear()
            self._local.has_joined = False

    def _begin_period(self) -> None:
        state = self._state
        self._period_due_ns = state.awake_ns + state.options.period_ns
        self._drops_messages = False
        state.messages_with_broadcasts = 0
        self._local.raise_heartbeat()
        if self._local.is_leaving:
            self._announce_leave()
            return
        self._table.forget_expired()
        self._discovery.begin_period()
        self._push_pulls.begin_period()
        self._unconfirmed.begin_period()
        # Probe even before this node has joined. A dead node may still have its name, and if all other nodes are new as
        # well, none of them would otherwise detect that death.
        self._prober.begin_period()

    def _announce_leave(self) -> None:
        others = self._state.live_others()
        wanted = LEAVE_MESSAGES * (self._state.live_count + 1).bit_length()
        for _ in range(min(len(others), wanted)):
            self._state.send(self._state.take_random(others).claim, PushPull((), reply_wanted=False))

    def _schedule(self) -> None:
        self._due_ns = min(
            self._period_due_ns, self._prober.due_ns, self._indirect_probes.due_ns, self._suspicions.due_ns
        )
