"""Build the calls that operators make, as calls.py builds those to the ledger."""

from collections.abc import Iterable
from functools import partial

from bankd.client.core.pending import Call
from bankd.status import (
    ClusterVersion,
    DigestReport,
    LeadershipMoved,
    MembershipReport,
    MeshStatus,
    Newcomer,
    NodeStatus,
    SnapshotPart,
    SnapshotTaken,
)
from bankd.types import (
    LogIndex,
    NodeId,
)
from bankd.wire import client_codec as codec
from bankd.wire.methods import Feature, Method
from bankd.wire.refusal_codec import to_error
from bankd.wire.snapshots.calls import snapshot_not_found


def node_status() -> Call[NodeStatus]:
    return Call(Method.GET_NODE_STATUS, codec.encode_node_status(), codec.decode_node_status)


def members() -> Call[MeshStatus]:
    return Call(Method.GET_MEMBERS, codec.encode_members(), codec.decode_members)


def digest(index: int) -> Call[DigestReport]:
    return Call(Method.GET_DIGEST, codec.encode_digest(LogIndex(index)), codec.decode_digest)


def transfer_leader(target: str | None) -> Call[LeadershipMoved]:
    """Build the call. It is never sent twice, since a second one could move a leadership that had just arrived."""
    body = codec.encode_transfer_leadership(NodeId(target) if target else None)
    return Call(Method.TRANSFER_LEADERSHIP, body, codec.decode_transfer_leadership, write=True, resend=False)


def change_members(add: Iterable[Newcomer], remove: Iterable[NodeId], *, is_dry: bool) -> Call[MembershipReport]:
    """Build the call. It does not count as a write, because a second call continues what the first one began."""
    body = codec.encode_change(add, remove, is_dry=is_dry)
    return Call(Method.CHANGE_MEMBERS, body, codec.decode_membership_report)


def upgrade() -> Call[ClusterVersion]:
    """Build the call. It does not count as a write, because a second call waits for the same upgrade."""
    return Call(Method.UPGRADE_CLUSTER, codec.encode_upgrade(), codec.decode_cluster_version, features=Feature.UPGRADE)


def trigger_snapshot(at_least: int) -> Call[SnapshotTaken]:
    """Build the call. It does not count as a write, because a second call gets the snapshot of the first."""
    index = LogIndex(at_least)
    decode = partial(codec.decode_snapshot_taken, at_least=index)
    return Call(Method.TRIGGER_SNAPSHOT, codec.encode_snapshot_trigger(index), decode)


def read_snapshot(snapshot: SnapshotTaken, offset: int) -> Call[SnapshotPart]:
    """Build the call for a part of exactly this file. Another snapshot of the same index counts as not found."""

    def decode(body: bytes) -> SnapshotPart:
        part = codec.decode_snapshot_part(body, snapshot.index, snapshot.term, offset)
        if (part.content_id, part.size_bytes) != (snapshot.content_id, snapshot.size_bytes):
            raise to_error(snapshot_not_found(snapshot.index, snapshot.term))
        return part

    body = codec.encode_snapshot_read(snapshot.index, snapshot.term, offset)
    return Call(Method.READ_SNAPSHOT, body, decode)
