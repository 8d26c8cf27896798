"""The output of the gossip protocol: messages for the driver to send, and events to log.

`Mesh.ready()` returns each item once. The protocol tolerates loss, so the driver drops a message that it cannot
send immediately.
"""

import attrs

from bankd.core.gossip.messages import Claim, Envelope, MemberState
from bankd.types import DirectoryId, NodeId


@attrs.define(eq=False)
class Member:
    """What this node knows about a member. The mesh owns and changes it: only read it, and keep no reference."""

    claim: Claim  # the latest statement of its incarnation, state and address
    since_ns: int  # when this node put the member into its present state
    last_heard_ns: int  # when the latest message from it arrived
    rtt_ns: int | None = None  # of the latest probe that it answered directly


@attrs.frozen
class MemberJoined:
    """A member is new, or another node has taken over its name."""

    claim: Claim


@attrs.frozen
class StateChanged:
    """A member changed its state in this node's table. For this node itself, it is emitted only on leaving."""

    node_id: NodeId
    incarnation: int
    before: MemberState
    state: MemberState  # the new state
    suspected_by: NodeId = NodeId("")  # the member that got no ack from a suspect; empty: not known


@attrs.frozen
class AddressChanged:
    node_id: NodeId
    before: str
    address: str


@attrs.frozen
class Refuted:
    """Others called this node suspect, dead or left, or remember it from before its restart.

    It raised its incarnation.
    """

    state: MemberState
    incarnation: int


@attrs.frozen
class NameTaken:
    """Two nodes use one name.

    The node whose data directory has `directory_id` keeps the name. The other node, at `address`, cannot join until the
    first one is dead.

    Equal directory ids: two processes run with copies of one data directory, and the members see sometimes one,
    sometimes the other.
    """

    node_id: NodeId
    directory_id: DirectoryId
    other_directory_id: DirectoryId
    address: str


@attrs.frozen
class MemberForgotten:
    """A member was dead, or had left, for so long that no old message about it is still on its way."""

    node_id: NodeId


@attrs.frozen
class GossipMessageIgnored:
    """An event for an invalid gossip message.

    `sender` sent what no correct member sends, or what was meant for another cluster. It changed nothing.
    """

    sender: NodeId
    reason: str  # snake_case: "wrong_cluster", "sender_unnamed", "incarnation_made_up", "mesh_full"


MeshEvent = MemberJoined | StateChanged | AddressChanged | Refuted | NameTaken | MemberForgotten | GossipMessageIgnored


@attrs.frozen
class MeshReady:
    envelopes: tuple[Envelope, ...] = ()
    events: tuple[MeshEvent, ...] = ()
