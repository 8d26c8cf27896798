"""The state that the modules of one node's gossip protocol share: members, time, and the messages to send.

`Mesh` (core.py) creates the state, and passes it to each module. This module makes no decisions.
"""

from typing import Final

import attrs

from bankd.core.gossip.awareness import Awareness
from bankd.core.gossip.broadcasts import Broadcasts
from bankd.core.gossip.messages import LIVE_STATES, Body, Claim, Envelope, GossipMessage, MemberState, Ping
from bankd.core.gossip.options import MeshOptions, RandomSource
from bankd.core.gossip.ready import GossipMessageIgnored, Member, MeshEvent
from bankd.types import ClusterId, DirectoryId, NodeId

NEVER: Final = 2**63  # the due time when nothing is due
# A *broadcast* is a new claim that is piggybacked on a fixed number of messages. At most this many messages carry
# broadcasts in one probe period; two are usual. Otherwise a burst of messages to a few members would use that number
# up, and the other members would not get the claim.
MESSAGES_WITH_BROADCASTS_MAX: Final = 6
_ALIVE = MemberState.ALIVE


@attrs.define(eq=False)
class Record(Member):
    """A member, with the fields that only this package needs."""

    rival_directory_id: DirectoryId | None = None  # of another node with this name, already reported
    successor: Claim | None = None  # another node that takes over the name if this member is dead

    @property
    def is_live(self) -> bool:
        return self.claim.state in LIVE_STATES


@attrs.define(eq=False, kw_only=True)
class State:
    """Invariant: `live_count` is the number of other members that are alive or suspect."""

    cluster_id: ClusterId
    options: MeshOptions
    random: RandomSource
    local: Record  # this node
    members: dict[NodeId, Record]  # including `local`
    now_ns: int  # the time that the caller of `Mesh` passed in last
    # `now_ns` minus the time in which this node was paused; the deadlines of probes and suspicions use it.
    awake_ns: int
    live_count: int = 0
    new_members: list[NodeId] = attrs.field(factory=list)  # not yet in the order of probes
    sender: NodeId = NodeId("")  # of the message that is being handled
    sequence: int  # the sequence number of the last ping
    messages_with_broadcasts: int = 0  # sent in this period
    awareness: Awareness = attrs.field(factory=Awareness)  # stretches the timeouts while this node itself seems slow
    broadcasts: Broadcasts = attrs.field(factory=Broadcasts)
    outbox: list[Envelope] = attrs.field(factory=list)
    events: list[MeshEvent] = attrs.field(factory=list)

    @property
    def node_id(self) -> NodeId:
        return self.local.claim.node_id

    def next_sequence(self) -> int:
        self.sequence += 1
        return self.sequence

    def live_others(self) -> list[Record]:
        return [record for record in self.members.values() if record is not self.local and record.is_live]

    def take_random(self, records: list[Record]) -> Record:
        """Remove a random record from the list and return it."""
        return records.pop(self.random.below(len(records)))

    def report_ignored(self, reason: str) -> None:
        """Report a message, or a part of one, that no correct member sends."""
        self.events.append(GossipMessageIgnored(self.sender, reason))

    def ping(self, claim: Claim) -> None:
        """Ping a member outside the order of probes.

        The ping carries any claim that the member is suspect or dead, so the member can refute it in its ack.
        """
        self.send(claim, Ping(self.next_sequence(), claim.node_id))

    def send(self, to: Claim, body: Body, about: Claim | None = None) -> None:
        """Queue a message to the member that the claim `to` describes.

        The message carries this node's own claim. `about` is a further claim that the receiver needs for this body.

        It also carries this node's record of the receiver, if that is not alive, or has a higher incarnation or another
        directory than `to`. A suspect thus learns of the suspicion from each member that it talks to, and can refute
        immediately (Lifeguard's buddy system).
        """
        claims = [self.local.claim]
        record = self.members.get(to.node_id)
        if record is not None and record is not self.local:
            known = record.claim
            if known.state is not _ALIVE or known.incarnation > to.incarnation or known.directory_id != to.directory_id:
                claims.append(known)
        if about is not None:
            claims.append(about)
        self._enqueue(to.address, to.node_id, claims, body)

    def send_to_seed(self, address: str, body: Body) -> None:
        """Queue a message to an address where the node's name is not known."""
        self._enqueue(address, None, [self.local.claim], body)

    def _enqueue(self, address: str, to: NodeId | None, claims: list[Claim], body: Body) -> None:
        if self.broadcasts and self.messages_with_broadcasts < MESSAGES_WITH_BROADCASTS_MAX:
            self.messages_with_broadcasts += 1
            excluded = {claim.node_id for claim in claims} | {to}
            # As in SWIM, the number of transmissions grows with the logarithm of the number of members.
            transmits_max = self.options.retransmit_mult * (self.live_count + 1).bit_length()
            claims += self.broadcasts.take(self.options.letter_bytes_max, transmits_max, excluded)
        self.outbox.append(Envelope(address, to, GossipMessage(self.cluster_id, self.node_id, tuple(claims), body)))
