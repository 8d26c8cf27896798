"""The page /status: the cluster as this node sees it, in JSON.

A key that is also in `bankctl cluster status -o json` has the same meaning and form: 64-bit numbers are strings, and
unknown values are left out. `bankctl` asks every node, but this page has only what this node knows of the others.
"""

from collections.abc import Mapping

from bankd.status import CurrencySum, HoldsStatus, MemberStatus, MeshStatus, NodeStatus
from bankd.types import NodeId
from bankd.values.json_result import Json


def status_object(status: NodeStatus, mesh: MeshStatus) -> Json:
    """Return the JSON of /status. `mesh` is the gossip view, which supplies the other members' software versions."""
    versions = {member.node_id: member.version for member in mesh.members}
    return {
        "cluster": status.cluster,
        "cluster_id": f"{status.cluster_id:016x}",
        **_nonempty(leader=status.leader_id),
        "term": str(status.term),
        "commit_index": str(status.commit_index),
        "voters": str(sum(member.voter for member in status.members)),
        "imbalance": str(status.imbalance),
        **({"sums": [_sum(one) for one in status.sums]} if status.sums else {}),
        "cluster_version": str(status.cluster_version),
        **({} if status.holds is None else _holds(status.holds)),
        "node": status.node_id,  # the node that serves this page
        "nodes": [_row(status, member, versions) for member in status.members],
    }


def _holds(holds: HoldsStatus) -> Json:
    return {
        "open_holds": str(holds.open),
        "open_holds_max": str(holds.open_max),
        "overdue_holds": str(holds.overdue),
        "overdue_holds_ms": str(holds.overdue_ms),
        "placed_holds": str(holds.placed),
    }


def _sum(total: CurrencySum) -> Json:
    numbers = {"exponent": str(total.exponent), "imbalance": str(total.imbalance), "accounts": str(total.accounts)}
    return {**_nonempty(currency=total.currency), **numbers}


def _row(status: NodeStatus, member: MemberStatus, versions: Mapping[NodeId, str]) -> Json:
    is_self = member.node_id == status.node_id
    row = {
        "node": member.node_id,
        "address": member.address,
        "role": status.role if is_self and not status.refilling else _role_of_member(status, member),
        "voter": member.voter,
        "connected": member.connected,
        **_nonempty(
            gossip=member.mesh_state,
            rtt_us=member.rtt_us,
            last_heard_ms=member.last_heard_ms,
            outside=member.outside,
            match_index=member.match_index,  # what the member has stored; only the leader knows
            version=versions.get(member.node_id),
        ),
    }
    return (row | _own_row(status)) if is_self else row


def _role_of_member(status: NodeStatus, member: MemberStatus) -> str:
    if member.outside:  # The last handshake between it and this node was refused.
        return "outside"
    if member.refilling:  # It has lost data, and does not vote until the leader has resent it.
        return "refilling"
    if not member.connected:
        return "unreachable"
    if member.node_id == status.leader_id:
        return "leader"
    return "follower" if member.voter else "learner"


def _own_row(status: NodeStatus) -> Json:
    return {
        "applied_index": str(status.applied_index),
        "last_index": str(status.last_index),
        "digest": status.digest.hex(),
        "accounts": str(status.accounts),
        "transfers": str(status.transfers),
        "waiting_calls": str(status.waiting_calls),
        "uptime_ms": str(status.uptime_ms),
        "version": status.version,
        "cluster_version_max": str(status.cluster_version_max),
        "disk_bytes": str(status.log_bytes + status.snapshot_bytes),
        "snapshot_under_way": status.snapshot_under_way,
        "log_base_index": str(status.log_base_index),
        "log_bytes": str(status.log_bytes),
        "snapshot_bytes": str(status.snapshot_bytes),
        "disk_free_bytes": str(status.disk_free_bytes),
        "disk_nearly_full": status.disk_nearly_full,
        "data_dir": status.data_dir,
        "data_dir_is_new": status.data_dir_is_new,
        **_nonempty(
            fsync_p99_us=status.fsync_p99_us,
            commit_p50_us=status.commit_p50_us,
            commit_p99_us=status.commit_p99_us,
            refilling=status.refilling,
            snapshot_index=status.snapshot_index,
            snapshot_size_bytes=status.snapshot_size_bytes,
            shortages="; ".join(shortage.text for shortage in status.shortages),
        ),
    }


def _nonempty(**values: str | int | None) -> Json:
    """Return the values as strings, without those that are 0, "" or None."""
    return {key: str(value) for key, value in values.items() if value}
