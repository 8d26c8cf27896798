"""Judge an upgrade by the statuses of the members.

A leader raises the cluster version to the newest one that its own program reads. So a leader with an old program finds
nothing to do and answers OK, although other members wait for a newer version. Released leaders cannot be changed, so
the client compares the members itself before it asks.
"""

from collections.abc import Iterable, Sequence

from bankd.core.versions import CLUSTER_VERSION_FIRST, CLUSTER_VERSION_NEWEST
from bankd.errors import BankError, Code, Refusal
from bankd.status import NodeStatus
from bankd.wire.hello import PROGRAM_TOO_OLD
from bankd.wire.refusal_codec import to_error


def check_programs(statuses: Sequence[NodeStatus]) -> int:
    """Return the version that the cluster would have after an upgrade. `statuses` is not empty.

    Raises BankError: the members run different programs, or a member that does not answer may run a newer one.
    """
    members = {member.node_id for member in _latest(statuses).members}
    reads = {one.node_id: max(one.cluster_version_max, CLUSTER_VERSION_FIRST) for one in statuses}
    present = _present_version(statuses)
    newest = max([present, *(version for node, version in reads.items() if node in members)])
    if present < newest:
        if old := sorted(node for node in members if reads.get(node, newest) < newest):
            raise _refused(
                PROGRAM_TOO_OLD, f"the program of {', '.join(old)} does not read cluster version {newest}", old
            )
    elif present < CLUSTER_VERSION_NEWEST and (silent := members - reads.keys()):
        raise _not_connected(silent, CLUSTER_VERSION_NEWEST)
    return newest


def check_members(statuses: Sequence[NodeStatus], version: int) -> None:
    """Raise the BankError with which the leader would refuse to raise the cluster to this version now."""
    if version <= _present_version(statuses):
        return
    leader = _latest(statuses)
    if silent := [one.node_id for one in leader.members if not one.connected and one.node_id != leader.node_id]:
        raise _not_connected(silent, version)
    if changing := [one.node_id for one in leader.members if one.change]:
        raise _refused("CHANGE_IN_PROGRESS", "a membership change is in progress", changing)


def _latest(statuses: Sequence[NodeStatus]) -> NodeStatus:
    return max(statuses, key=lambda status: (status.term, status.role == "leader", status.applied_index))


def _present_version(statuses: Sequence[NodeStatus]) -> int:
    return max(CLUSTER_VERSION_FIRST, *(status.cluster_version for status in statuses))


def _not_connected(nodes: Iterable[str], version: int) -> BankError:
    names = sorted(nodes)
    unknown = f"it is not known whether every member reads cluster version {version}"
    return _refused("MEMBER_NOT_CONNECTED", f"{', '.join(names)} cannot be reached, so {unknown}", names)


def _refused(reason: str, message: str, nodes: Sequence[str]) -> BankError:
    return to_error(Refusal(Code.FAILED_PRECONDITION, reason, message, metadata={"nodes": ",".join(nodes)}))
