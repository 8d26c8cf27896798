"""The messages of the gossip protocol, and the rule that merges two claims about one member.

`wire/peers/gossip_codec.py` turns messages into bytes and back. `proto/gossip.proto` is their published schema.

**Which claim wins** (`merge_claims`). A claim has two parts. The first says which node has the member's name: the id of
its data directory, its incarnation and its state. The second has the member's own data: address, role, applied index
and so on, which the member renews with each heartbeat.

1. The higher incarnation wins, as a whole. Of equal incarnations, the higher directory id wins.
2. Within one incarnation the worse state wins, together with the data of the later heartbeat.

Claims about one name thus form a semilattice: members reach the same result in whatever order, and however often, they
receive them. Only a higher incarnation brings a dead member back, and only the member itself raises it (SWIM, 4.2).

Sources: Das, Gupta and Motivala, "SWIM" (2002); Dadgar, Phillips and Currey, "Lifeguard" (2017).
"""

from enum import IntEnum, unique
from typing import Final

import attrs

from bankd.types import ClusterId, DirectoryId, LogIndex, NodeId

MEMBERS_MAX: Final = 1024  # in one table and in one list of claims; the mesh is designed for 200
INCARNATION_MAX: Final = 2**32  # one refutation a second for 136 years; no honest member gets higher
NODE_ID_BYTES_MAX: Final = 64
LABELS_MAX: Final = 16
LABEL_BYTES_MAX: Final = 64  # of a key, and of a value
VERSION_BYTES_MAX: Final = 64
RESOURCE_BYTES_MAX: Final = 16

_CLAIM_OVERHEAD_BYTES: Final = 106  # numbers at their longest, tags and lengths
_LABEL_OVERHEAD_BYTES: Final = 6


@unique
class MemberState(IntEnum):
    """The numbers are on the wire: never reused. Within one incarnation the higher number wins."""

    ALIVE = 1
    SUSPECT = 2
    DEAD = 3
    LEFT = 4


LIVE_STATES: Final = frozenset({MemberState.ALIVE, MemberState.SUSPECT})


@unique
class MemberRole(IntEnum):
    """The numbers are on the wire: never reused."""

    VOTER = 1
    LEARNER = 2
    OBSERVER = 3  # in the mesh, not in the Raft configuration
    LEARNER_ONLY = 4  # its configuration file says that it must never vote; in the Raft configuration or not


@attrs.frozen(cache_hash=True)
class Claim:
    """What a member says about itself or about another one.

    Only the member itself sets `incarnation`, and the fields from `address` on except `state` and `suspected_by`.
    The others pass them on.
    """

    node_id: NodeId
    # Distinguishes a node from another one with its name, and from itself before its disk was wiped.
    directory_id: DirectoryId
    incarnation: int  # 0: the member has not joined yet
    address: str  # host:port that others dial
    state: MemberState
    role: MemberRole
    heartbeat: int = 0  # raised by the member in each of its periods
    applied_index: LogIndex = LogIndex(0)
    digest: bytes = b""  # of the ledger at applied_index: 16 bytes or none
    version: str = ""
    labels: tuple[tuple[str, str], ...] = ()  # sorted by key
    suspected_by: NodeId = NodeId("")  # the member that got no ack from a suspect; empty: not known
    short_of: str = ""  # "disk" or "memory" if it has too little for writes; "history" or "callers" if a read fails


@attrs.frozen
class Ping:
    """A request for an ack. `target`: the node that is meant; empty: any node that receives this."""

    sequence: int
    target: NodeId


@attrs.frozen
class PingRequest:
    """A ping-req: the receiver pings the target, and answers the sender's sequence with an ack or a nack."""

    sequence: int
    target: NodeId


@attrs.frozen
class Ack:
    sequence: int


@attrs.frozen
class Nack:
    """A helper's answer to a ping-req if it got no ack from the target (Lifeguard)."""

    sequence: int


@attrs.frozen
class PushPull:
    """Members that the sender knows: all of them, or those that the receiver lacks.

    A message without members only asks the receiver for those that it knows.
    """

    members: tuple[Claim, ...]
    reply_wanted: bool


Body = Ping | PingRequest | Ack | Nack | PushPull


@attrs.frozen
class GossipMessage:
    """A message between members. `claims` has the sender's claim about itself, and then the broadcasts."""

    cluster_id: ClusterId
    sender: NodeId
    claims: tuple[Claim, ...]
    body: Body


@attrs.frozen
class Envelope:
    """A message to send. `to`: the node that must receive it; None: any node at that address (a seed)."""

    address: str
    to: NodeId | None
    message: GossipMessage


def merge_claims(known: Claim, claim: Claim) -> Claim:
    """Return what holds after both claims. It is `known` itself if the other claim adds nothing."""
    if claim is known:
        return known
    if claim.incarnation != known.incarnation:
        return claim if claim.incarnation > known.incarnation else known
    if claim.directory_id != known.directory_id:
        return claim if claim.directory_id > known.directory_id else known
    later = claim if _is_later(claim, known) else known
    if claim.state is known.state and claim.suspected_by == known.suspected_by:
        return later
    # Of equal states, the higher `suspected_by` wins, only so that all members choose the same claim.
    worse = claim if (claim.state, claim.suspected_by) > (known.state, known.suspected_by) else known
    return worse if later is worse else attrs.evolve(later, state=worse.state, suspected_by=worse.suspected_by)


def _is_later(claim: Claim, known: Claim) -> bool:
    if claim.heartbeat != known.heartbeat:
        return claim.heartbeat > known.heartbeat
    # Claims with the same heartbeat differ only through a fault or a lie. Even then, all members must choose the same.
    return _data(claim) > _data(known)


def _data(claim: Claim) -> tuple[object, ...]:
    return claim.address, claim.role, claim.applied_index, claim.digest, claim.version, claim.labels, claim.short_of


def claim_bytes_max(claim: Claim) -> int:
    """Return the most bytes that the claim can take on the wire."""
    texts = (claim.node_id, claim.address, claim.version, claim.suspected_by, claim.short_of)
    size = _CLAIM_OVERHEAD_BYTES + len(claim.digest) + sum(len(text.encode()) for text in texts)
    return size + sum(_LABEL_OVERHEAD_BYTES + len(key.encode()) + len(value.encode()) for key, value in claim.labels)
