"""Encode and decode gossip messages, which are the bodies of frames.

proto/gossip.proto keeps older names: `Letter` for GossipMessage, `Exchange` for PushPull, `beat` for heartbeat,
`accuser` for suspected_by, and `identity` for directory_id.

Decoding checks the form: names and addresses are valid, counters leave room to grow, lists are bounded and name each
node once. Whether a claim is believed is decided in `core/gossip`.
"""

import re
from collections.abc import Callable, Collection, Mapping
from functools import lru_cache
from itertools import pairwise
from typing import Final, assert_never

from bankd.core.gossip.messages import (
    INCARNATION_MAX,
    LABEL_BYTES_MAX,
    LABELS_MAX,
    MEMBERS_MAX,
    NODE_ID_BYTES_MAX,
    RESOURCE_BYTES_MAX,
    VERSION_BYTES_MAX,
    Ack,
    Body,
    Claim,
    GossipMessage,
    MemberRole,
    MemberState,
    Nack,
    Ping,
    PingRequest,
    PushPull,
)
from bankd.core.replica.comparison import DIGEST_BYTES
from bankd.errors import ProtocolError
from bankd.pb import gossip_pb2 as pb
from bankd.types import ClusterId, DirectoryId, LogIndex, NodeId
from bankd.wire.peers.raft_codec import COUNTER_MAX
from bankd.wire.protobuf import is_address, known, parse

# A letter or a digit, followed by letters, digits, ".", "_" or "-", with at most NODE_ID_BYTES_MAX characters in all.
_NODE_ID: Final = re.compile(rf"[A-Za-z0-9][A-Za-z0-9._-]{{0,{NODE_ID_BYTES_MAX - 1}}}")
_STATES: Final[Mapping[int, MemberState]] = {int(state): state for state in MemberState}
_ROLES: Final[Mapping[int, MemberRole]] = {int(role): role for role in MemberRole}


def encode_gossip_message(message: GossipMessage) -> bytes:
    """Return the body of an ITEM frame of Method.MESH."""
    assert message.claims[0].node_id == message.sender, (
        f"the first claim of a message from {message.sender} is about another node"
    )
    letter = pb.Letter(cluster_id=message.cluster_id, claims=map(encode_claim, message.claims))
    match message.body:
        case Ping(sequence=sequence, target=target):
            letter.ping.CopyFrom(pb.Ping(sequence=sequence, target=target))
        case PingRequest(sequence=sequence, target=target):
            letter.ping_request.CopyFrom(pb.PingRequest(sequence=sequence, target=target))
        case Ack(sequence=sequence):
            letter.ack.CopyFrom(pb.Ack(sequence=sequence))
        case Nack(sequence=sequence):
            letter.nack.CopyFrom(pb.Nack(sequence=sequence))
        case PushPull(members=members, reply_wanted=reply_wanted):
            letter.exchange.CopyFrom(pb.Exchange(members=map(encode_claim, members), reply_wanted=reply_wanted))
        case _:
            assert_never(message.body)
    return letter.SerializeToString()


@lru_cache(maxsize=MEMBERS_MAX)
def encode_claim(claim: Claim) -> pb.Claim:
    """Convert a claim to protobuf. Claims are gossiped many times, and caching is safe as messages copy the result."""
    return pb.Claim(
        node_id=claim.node_id,
        identity=claim.directory_id,
        incarnation=claim.incarnation,
        address=claim.address,
        state=pb.MemberState.Name(claim.state),
        role=pb.MemberRole.Name(claim.role),
        beat=claim.heartbeat,
        applied_index=claim.applied_index,
        digest=claim.digest,
        version=claim.version,
        labels=[pb.Label(key=key, value=value) for key, value in claim.labels],
        accuser=claim.suspected_by,
        short_of=claim.short_of,
    )


def decode_gossip_message(body: bytes) -> GossipMessage:
    """Decode a gossip message.

    Raises ProtocolError if the bytes are not a message, or one that no correct member sends.
    """
    message = parse(pb.Letter, body)
    claims = _claims(message.claims)
    if not claims:
        raise ProtocolError("a gossip message has no claim of its sender")
    content = known(_BODIES, message.WhichOneof("body"), "body of a gossip message")(message)
    return GossipMessage(ClusterId(message.cluster_id), claims[0].node_id, claims, content)


def _claims(claims: Collection[pb.Claim]) -> tuple[Claim, ...]:
    if len(claims) > MEMBERS_MAX:  # before any of them is decoded
        raise ProtocolError(f"a list has {len(claims)} claims, more than {MEMBERS_MAX}")
    decoded = tuple(map(_claim, claims))
    if len({claim.node_id for claim in decoded}) < len(decoded):
        raise ProtocolError("a list has two claims about one member")
    return decoded


def _claim(claim: pb.Claim) -> Claim:
    _check_counters(claim.beat, claim.applied_index)
    if claim.incarnation > INCARNATION_MAX:
        raise ProtocolError(f"the incarnation {claim.incarnation} is above {INCARNATION_MAX}")
    if len(claim.digest) not in (0, DIGEST_BYTES):
        raise ProtocolError(f"a digest has {len(claim.digest)} bytes, not {DIGEST_BYTES}")
    if not is_address(claim.address):
        raise ProtocolError(f"an address of {len(claim.address)} characters is not host:port")
    _check_text(claim.version, VERSION_BYTES_MAX)
    _check_text(claim.short_of, RESOURCE_BYTES_MAX)
    return Claim(
        node_id=_node_id(claim.node_id),
        directory_id=DirectoryId(claim.identity),
        incarnation=claim.incarnation,
        address=claim.address,
        state=known(_STATES, claim.state, "state of a member"),
        role=known(_ROLES, claim.role, "role of a member"),
        heartbeat=claim.beat,
        applied_index=LogIndex(claim.applied_index),
        digest=claim.digest,
        version=claim.version,
        labels=_labels(claim.labels),
        suspected_by=_node_id(claim.accuser) if claim.accuser else NodeId(""),
        short_of=claim.short_of,
    )


def _labels(labels: Collection[pb.Label]) -> tuple[tuple[str, str], ...]:
    if len(labels) > LABELS_MAX:
        raise ProtocolError(f"a claim has {len(labels)} labels, more than {LABELS_MAX}")
    pairs = tuple((label.key, label.value) for label in labels)
    if any(label_before[0] >= label_after[0] for label_before, label_after in pairwise(pairs)):
        raise ProtocolError("labels are not sorted by key")
    for key, value in pairs:
        _check_text(key, LABEL_BYTES_MAX)
        _check_text(value, LABEL_BYTES_MAX)
    return pairs


def _node_id(name: str) -> NodeId:
    if not _NODE_ID.fullmatch(name):
        raise ProtocolError(f"a node id of {len(name)} characters is not valid")
    return NodeId(name)


def _check_text(text: str, bytes_max: int) -> None:
    if len(text.encode()) > bytes_max or not text.isprintable():
        raise ProtocolError(f"a text of {len(text)} characters is too long or not printable")


def _check_counters(*counters: int) -> None:
    if max(counters) > COUNTER_MAX:
        raise ProtocolError(f"the counter {max(counters)} is above {COUNTER_MAX}")


def _ping(message: pb.Letter) -> Ping:
    ping = message.ping
    _check_counters(ping.sequence)
    return Ping(ping.sequence, _node_id(ping.target) if ping.target else NodeId(""))


def _ping_request(message: pb.Letter) -> PingRequest:
    request = message.ping_request
    _check_counters(request.sequence)
    return PingRequest(request.sequence, _node_id(request.target))


def _ack(message: pb.Letter) -> Ack:
    _check_counters(message.ack.sequence)
    return Ack(message.ack.sequence)


def _nack(message: pb.Letter) -> Nack:
    _check_counters(message.nack.sequence)
    return Nack(message.nack.sequence)


def _push_pull(message: pb.Letter) -> PushPull:
    return PushPull(_claims(message.exchange.members), message.exchange.reply_wanted)


_BODIES: Final[Mapping[str | None, Callable[[pb.Letter], Body]]] = {
    "ping": _ping,
    "ping_request": _ping_request,
    "ack": _ack,
    "nack": _nack,
    "exchange": _push_pull,
}
