"""Build the calls that operators make, as calls.py builds those to the ledger."""

from collections.abc import Callable, Iterable
from functools import partial

from bankd.client.core.pending import Call, T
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
from bankd.types import LogIndex, NodeId
from bankd.wire import operator_calls as asked
from bankd.wire.call_table import RPC_OF
from bankd.wire.client_codec import decode_answer, encode_request
from bankd.wire.methods import Method
from bankd.wire.refusal_codec import to_error
from bankd.wire.snapshots.calls import decode_snapshot_part, decode_snapshot_taken, snapshot_not_found


def _call(request: object, decode: Callable[[bytes], T]) -> Call[T]:
    rpc = RPC_OF[type(request)]
    return Call(rpc.method, encode_request(request), decode, features=rpc.feature)


def _by_name(answer_class: type[T]) -> Callable[[bytes], T]:
    return lambda body: decode_answer(answer_class, body)[0]


def node_status() -> Call[NodeStatus]:
    return _call(asked.GetNodeStatus(), asked.decode_node_status)


def members() -> Call[MeshStatus]:
    return _call(asked.GetMembers(), _by_name(MeshStatus))


def digest(index: int) -> Call[DigestReport]:
    return _call(asked.GetDigest(LogIndex(index)), _by_name(DigestReport))


def transfer_leader(target: str | None) -> Call[LeadershipMoved]:
    """Build the call. It is never sent twice, since a second one could move a leadership that had just arrived."""
    request = asked.TransferLeadership(NodeId(target) if target else None)
    return _call(request, _by_name(LeadershipMoved))._replace(write=True, resend=False)


def change_members(add: Iterable[Newcomer], remove: Iterable[NodeId], *, is_dry: bool) -> Call[MembershipReport]:
    """Build the call. It does not count as a write, because a second call continues what the first one began."""
    return Call(Method.CHANGE_MEMBERS, asked.encode_change(add, remove, is_dry=is_dry), _by_name(MembershipReport))


def upgrade() -> Call[ClusterVersion]:
    """Build the call. It does not count as a write, because a second call waits for the same upgrade."""
    return _call(asked.UpgradeCluster(), _by_name(ClusterVersion))


def trigger_snapshot(at_least: int) -> Call[SnapshotTaken]:
    """Build the call. It does not count as a write, because a second call gets the snapshot of the first."""
    index = LogIndex(at_least)
    return _call(asked.TriggerSnapshot(index), partial(decode_snapshot_taken, at_least=index))


def read_snapshot(snapshot: SnapshotTaken, offset: int) -> Call[SnapshotPart]:
    """Build the call for a part of exactly this file. Another snapshot of the same index counts as not found."""

    def decode(body: bytes) -> SnapshotPart:
        part = decode_snapshot_part(body, snapshot.index, snapshot.term, offset)
        if (part.content_id, part.size_bytes) != (snapshot.content_id, snapshot.size_bytes):
            raise to_error(snapshot_not_found(snapshot.index, snapshot.term))
        return part

    return _call(asked.ReadSnapshot(snapshot.index, snapshot.term, offset), decode)
