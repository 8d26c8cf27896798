"""Build the administrative calls, and check the preconditions of an upgrade. calls.py builds the ledger's calls.

Each builder returns a `ClientCall`: an encoded request with the decoder of its response. cluster_operations.py sends
most of them. A node's *program* is the release of bankd that it runs, which supports cluster versions up to its
`cluster_version_max`.
"""

from collections.abc import Callable, Iterable, Sequence
from functools import partial

from bankd.client.core.pending import ClientCall, Extension
from bankd.core.ledger.queries import LogPage, ReadLog
from bankd.core.versions import CLUSTER_VERSION_NEWEST
from bankd.errors import BankError, Code, ProtocolError, Refusal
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
from bankd.values.backup_tickets import BackupTicket, ConfirmBackup, FollowArchive, WaitForBackup
from bankd.wire import operator_calls
from bankd.wire.call_table import RPC_OF
from bankd.wire.client_codec import decode_answer, encode_request
from bankd.wire.hello import PROGRAM_TOO_OLD
from bankd.wire.methods import Method
from bankd.wire.operator_calls import decode_snapshot_part, decode_snapshot_taken, snapshot_not_found
from bankd.wire.refusal_codec import to_error


def _call[T](request: object, decode: Callable[[bytes], T]) -> ClientCall[T]:
    rpc = RPC_OF[type(request)]
    return ClientCall(rpc.method, encode_request(request), decode, features=rpc.feature)


def _decoder_for[T](answer_class: type[T]) -> Callable[[bytes], T]:
    return lambda body: decode_answer(answer_class, body)[0]


def node_status() -> ClientCall[NodeStatus]:
    """Build the call. Asking a leaderless node for its status does not pin the client to that node's cluster id."""
    return _call(operator_calls.GetNodeStatus(), operator_calls.decode_node_status)._replace(binds=False)


def members() -> ClientCall[MeshStatus]:
    return _call(operator_calls.GetMembers(), _decoder_for(MeshStatus))


def digest(index: int) -> ClientCall[DigestReport]:
    return _call(operator_calls.GetDigest(LogIndex(index)), _decoder_for(DigestReport))


def transfer_leader(target: str | None) -> ClientCall[LeadershipMoved]:
    """Build the call. It is not resent after a lost response, because that could move the leadership a second time."""
    request = operator_calls.TransferLeadership(NodeId(target) if target else None)
    return _call(request, _decoder_for(LeadershipMoved))._replace(write=True, resend=False)


def change_members(add: Iterable[Newcomer], remove: Iterable[NodeId], *, is_dry: bool) -> ClientCall[MembershipReport]:
    """Build the call. It may be resent, because a second call continues what the first one began."""
    body = operator_calls.encode_change(add, remove, is_dry=is_dry)
    return ClientCall(Method.CHANGE_MEMBERS, body, _decoder_for(MembershipReport), write=not is_dry)


def upgrade() -> ClientCall[ClusterVersion]:
    """Build the call. It may be resent, because a second call waits for the same upgrade."""
    return _call(operator_calls.UpgradeCluster(), _decoder_for(ClusterVersion))._replace(write=True)


def wait_for_backup() -> ClientCall[BackupTicket]:
    """Build the call. It names no feature, because a client should not leave a node that lacks the setting."""
    return _call(WaitForBackup(), _decoder_for(BackupTicket))


def confirm_backup(request: ConfirmBackup) -> ClientCall[BackupTicket]:
    return _call(request, _decoder_for(BackupTicket))._replace(traced=False)


def follow_archive(request: FollowArchive) -> ClientCall[DigestReport]:
    return _call(request, _decoder_for(DigestReport))._replace(traced=False)


def trigger_snapshot(at_least: int) -> ClientCall[SnapshotTaken]:
    """Build the call. It does not count as a write, because a second call gets the snapshot of the first."""
    index = LogIndex(at_least)
    return _call(operator_calls.TriggerSnapshot(index), partial(decode_snapshot_taken, at_least=index))


def read_snapshot(snapshot: SnapshotTaken, offset: int, extension: Extension | None = None) -> ClientCall[SnapshotPart]:
    """Build the call for a part of exactly this file. Another snapshot of the same index counts as not found."""

    def decode(body: bytes) -> SnapshotPart:
        part = decode_snapshot_part(body, snapshot.index, snapshot.term, offset)
        if (part.content_id, part.size_bytes) != (snapshot.content_id, snapshot.size_bytes):
            raise to_error(snapshot_not_found(snapshot.index, snapshot.term))
        return part

    return _call(operator_calls.ReadSnapshot(snapshot.index, snapshot.term, offset), decode)._replace(
        extension=extension
    )


def read_log(after: int, extension: Extension | None = None) -> ClientCall[LogPage]:
    def decode(body: bytes) -> LogPage:
        page = decode_answer(LogPage, body)[0]
        if not len(page.terms) == len(page.types) == len(page.bodies) == len(page.digests):
            raise ProtocolError("a page of the log whose columns differ in length")
        return page

    return _call(ReadLog(after), decode)._replace(traced=False, extension=extension)


# A leader raises the cluster version to the newest one that its own program reads. So a leader with an old program
# finds nothing to do and answers OK, although other members wait for a newer version. That is why the client
# compares the statuses of the members itself before it asks.


def check_programs(statuses: Sequence[NodeStatus]) -> int:
    """Return the version that the cluster would have after an upgrade. `statuses` is not empty.

    Raises BankError: the members run different programs, or a member that does not answer may run a newer one.
    """
    member_ids = {member.node_id for member in _best_informed(statuses).members}
    supported = {one.node_id: one.cluster_version_max for one in statuses}
    current = _current_version(statuses)
    target = max([current, *(version for node, version in supported.items() if node in member_ids)])
    if current < target:
        outdated = sorted(node for node in member_ids if node in supported and supported[node] < target)
        if outdated:
            message = f"the bankd release on {', '.join(outdated)} does not support cluster version {target}"
            raise _refused(PROGRAM_TOO_OLD, message, outdated)
    elif current < CLUSTER_VERSION_NEWEST and (silent := member_ids - supported.keys()):
        raise _not_connected(silent, CLUSTER_VERSION_NEWEST)
    return target


def check_members(statuses: Sequence[NodeStatus], version: int) -> None:
    """Raise the BankError with which the leader would refuse to raise the cluster to this version now."""
    if version <= _current_version(statuses):
        return
    leader = _best_informed(statuses)
    if silent := [one.node_id for one in leader.members if not one.connected and one.node_id != leader.node_id]:
        raise _not_connected(silent, version)
    if changing := [one.node_id for one in leader.members if one.change]:
        raise _refused("CHANGE_IN_PROGRESS", "a membership change is in progress", changing)


def _best_informed(statuses: Sequence[NodeStatus]) -> NodeStatus:
    """Return the status with the highest term, and among those the leader's."""
    return max(statuses, key=lambda status: (status.term, status.role == "leader", status.applied_index))


def _current_version(statuses: Sequence[NodeStatus]) -> int:
    return max(status.cluster_version for status in statuses)


def _not_connected(nodes: Iterable[str], version: int) -> BankError:
    names = sorted(nodes)
    unknown = f"it is not known whether every member supports cluster version {version}"
    return _refused("MEMBER_NOT_CONNECTED", f"{', '.join(names)} cannot be reached, so {unknown}", names)


def _refused(reason: str, message: str, nodes: Sequence[str]) -> BankError:
    return to_error(Refusal(Code.FAILED_PRECONDITION, reason, message, metadata={"nodes": ",".join(nodes)}))
