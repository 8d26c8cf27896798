"""Request types and response checks for the operator RPCs. The response types are in `bankd/status.py`.

A part of a snapshot is raw bytes of its file. Only the whole file can be verified (bankd/storage/snapshots/format.py),
which the reader does at the end. This module checks that a part belongs to the requested file, and that the reader
makes progress.
"""

from collections.abc import Iterable
from typing import Final

import attrs

from bankd.errors import Code, ProtocolError, Refusal
from bankd.pb import cluster_pb2 as pb
from bankd.status import Newcomer, NodeStatus, SnapshotPart, SnapshotTaken
from bankd.types import EXPONENT_MAX, LogIndex, NodeId, Term
from bankd.wire.by_name import to_value
from bankd.wire.protobuf import parse

# A quarter of the largest frame; on a connection of its own, it delays no other response.
PART_BYTES_MAX: Final = 1 << 20


@attrs.frozen
class GetNodeStatus:
    pass


@attrs.frozen
class GetMembers:
    pass


@attrs.frozen
class GetDigest:
    index: LogIndex  # 0: the applied index


@attrs.frozen
class TransferLeadership:
    target: NodeId | None  # None: the most up-to-date voter


@attrs.frozen
class ChangeMembers:
    """A membership change. `add` has only the details that the operator gave, and gossip may know more."""

    add: tuple[Newcomer, ...]
    remove: frozenset[NodeId]
    is_dry: bool  # Only report what would change.


@attrs.frozen
class UpgradeCluster:
    pass


@attrs.frozen
class TriggerSnapshot:
    at_least: LogIndex  # 0: the applied index


@attrs.frozen
class ReadSnapshot:
    """A request for one chunk of a snapshot.

    `offset` is not validated here. The node checks it against the size of the file.
    """

    index: LogIndex  # 0: the newest intact snapshot, and `term` is ignored
    term: Term
    offset: int


def encode_change(add: Iterable[Newcomer], remove: Iterable[NodeId], *, is_dry: bool) -> bytes:
    newcomers = [pb.NewMember(node_id=one.node_id, address=one.address, learner=one.is_learner) for one in add]
    return pb.ChangeMembersRequest(add=newcomers, remove=sorted(remove), dry_run=is_dry).SerializeToString()


def decode_node_status(body: bytes) -> NodeStatus:
    """Decode the status of a node. Raises ProtocolError."""
    message = parse(pb.NodeStatus, body)
    if any(one.exponent > EXPONENT_MAX for one in message.sums):
        raise ProtocolError(f"the node's status has a currency with more than {EXPONENT_MAX} decimals")
    return to_value(NodeStatus, message)


def decode_snapshot_taken(body: bytes, at_least: LogIndex) -> SnapshotTaken:
    """Decode a TriggerSnapshot response. Raises ProtocolError if the snapshot is older than index `at_least`."""
    message = parse(pb.TriggerSnapshotResponse, body)
    if message.index < at_least:
        raise ProtocolError(f"the node's snapshot ends at index {message.index}, but it must cover index {at_least}")
    return to_value(SnapshotTaken, message)


def decode_snapshot_part(body: bytes, index: LogIndex, term: Term, offset: int) -> SnapshotPart:
    """Decode a ReadSnapshot response. Raises ProtocolError if the chunk is the wrong one, or has an invalid size."""
    message = parse(pb.ReadSnapshotResponse, body)
    # Index 0 asks for any snapshot.
    if message.offset != offset or (index and (message.index, message.term) != (index, term)):
        asked = f"{index}-{term} at {offset}"
        found = f"{message.index}-{message.term} at {message.offset}"
        raise ProtocolError(f"the node sent a part of snapshot {found}, but {asked} was requested")
    left = message.size_bytes - offset
    if len(message.data) > min(left, PART_BYTES_MAX) or (left > 0 and not message.data):
        raise ProtocolError(f"a part of {len(message.data)} bytes, where {left} are left")
    return to_value(SnapshotPart, message)


def snapshot_not_found(index: LogIndex, term: Term) -> Refusal:
    """Return the refusal for a snapshot that this node does not have, or has deleted."""
    which = f"snapshot of index {index} and term {term}" if index else "sound snapshot"
    return Refusal(Code.NOT_FOUND, "SNAPSHOT_NOT_FOUND", f"this node holds no {which}", metadata={"index": str(index)})


def snapshot_damaged(index: LogIndex, reason: str) -> Refusal:
    """Return the refusal for a snapshot whose file is corrupt or unreadable."""
    return Refusal(Code.DATA_LOSS, "SNAPSHOT_DAMAGED", reason, metadata={"index": str(index)})


def snapshot_offset_wrong(index: LogIndex, offset: int, size_bytes: int) -> Refusal:
    """Return the refusal for an offset beyond the end of the snapshot."""
    message = f"the snapshot of index {index} has {size_bytes} bytes, byte {offset} was asked for"
    return Refusal(Code.OUT_OF_RANGE, "OFFSET_OUT_OF_RANGE", message, metadata={"index": str(index)})
