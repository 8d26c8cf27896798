"""What operators ask of one node, both ways: status, members of the mesh and of the cluster, digest, leadership."""

import re
from collections.abc import Iterable
from typing import Final

from bankd.core.versions import CLUSTER_VERSION_FIRST
from bankd.errors import ProtocolError
from bankd.pb import cluster_pb2 as pb
from bankd.status import (
    ClockStatus,
    ClusterVersion,
    CurrencySum,
    DigestReport,
    HoldsStatus,
    LeadershipMoved,
    MembershipReport,
    MemberStatus,
    MeshMember,
    MeshStatus,
    Newcomer,
    NodeStatus,
    SecurityStatus,
    Shortage,
)
from bankd.types import EXPONENT_MAX, NodeId
from bankd.wire.protobuf import parse, to_message, to_value

_SUM: Final = re.compile(r"-?[0-9]{1,40}")


def encode_node_status(status: NodeStatus) -> bytes:
    members = [to_message(pb.Member, member) for member in status.members]
    security = None if status.security is None else to_message(pb.Security, status.security)
    shortages = [to_message(pb.Shortage, shortage) for shortage in status.shortages]
    clock = None if status.clock is None else to_message(pb.Clock, status.clock)
    sums = [to_message(pb.CurrencySum, one, imbalance=str(one.imbalance)) for one in status.sums or ()]
    holds = None if status.holds is None else to_message(pb.Holds, status.holds)
    parts = {"members": members, "security": security, "shortages": shortages, "clock": clock, "sums": sums}
    return to_message(pb.NodeStatus, status, holds=holds, **parts).SerializeToString()


def decode_node_status(body: bytes) -> NodeStatus:
    """Raises ProtocolError."""
    message = parse(pb.NodeStatus, body)
    security = to_value(SecurityStatus, message.security, plaintext_peers=tuple(message.security.plaintext_peers))
    return to_value(
        NodeStatus,
        message,
        leader_id=message.leader_id or None,
        members=tuple(to_value(MemberStatus, member) for member in message.members),
        cluster_version_max=message.cluster_version_max or CLUSTER_VERSION_FIRST,
        security=security if message.HasField("security") else None,
        shortages=tuple(to_value(Shortage, shortage) for shortage in message.shortages),
        clock=_clock_status(message.clock) if message.HasField("clock") else None,
        sums=tuple(map(_currency_sum, message.sums)) or None,
        holds=to_value(HoldsStatus, message.holds) if message.HasField("holds") else None,
    )


def _currency_sum(message: pb.CurrencySum) -> CurrencySum:
    if message.exponent > EXPONENT_MAX or not _SUM.fullmatch(message.imbalance):
        raise ProtocolError("the sum of a currency is no amount")
    return to_value(CurrencySum, message, imbalance=int(message.imbalance))


def _clock_status(clock: pb.Clock) -> ClockStatus:
    return to_value(ClockStatus, clock, log_ahead_ms=clock.log_ahead_ms if clock.HasField("log_ahead_ms") else None)


def encode_mesh_status(status: MeshStatus) -> bytes:
    members = [to_message(pb.MeshMember, member, labels=dict(member.labels)) for member in status.members]
    return to_message(pb.GetMembersResponse, status, members=members).SerializeToString()


def decode_mesh_status(body: bytes) -> MeshStatus:
    """Raises ProtocolError."""
    message = parse(pb.GetMembersResponse, body)
    members = [to_value(MeshMember, one, labels=tuple(sorted(one.labels.items()))) for one in message.members]
    return to_value(MeshStatus, message, members=tuple(members))


def encode_digest_report(report: DigestReport) -> bytes:
    return to_message(pb.GetDigestResponse, report).SerializeToString()


def decode_digest_report(body: bytes) -> DigestReport:
    """Raises ProtocolError."""
    return to_value(DigestReport, parse(pb.GetDigestResponse, body))


def encode_leadership_moved(moved: LeadershipMoved) -> bytes:
    return to_message(pb.TransferLeadershipResponse, moved).SerializeToString()


def decode_leadership_moved(body: bytes) -> LeadershipMoved:
    """Raises ProtocolError."""
    return to_value(LeadershipMoved, parse(pb.TransferLeadershipResponse, body))


def encode_change(add: Iterable[Newcomer], remove: Iterable[NodeId], *, is_dry: bool) -> bytes:
    newcomers = [pb.NewMember(node_id=one.node_id, address=one.address, learner=one.is_learner) for one in add]
    return pb.ChangeMembersRequest(add=newcomers, remove=sorted(remove), dry_run=is_dry).SerializeToString()


def encode_membership_report(report: MembershipReport) -> bytes:
    return to_message(pb.ChangeMembersResponse, report, done=report.is_done).SerializeToString()


def decode_membership_report(body: bytes) -> MembershipReport:
    """Raises ProtocolError."""
    message = parse(pb.ChangeMembersResponse, body)
    members = {"voters": tuple(message.voters), "learners": tuple(message.learners)}
    return to_value(MembershipReport, message, is_done=message.done, awaited=message.awaited or None, **members)


def encode_upgrade() -> bytes:
    return pb.UpgradeClusterRequest().SerializeToString()


def encode_cluster_version(raised: ClusterVersion) -> bytes:
    return to_message(pb.UpgradeClusterResponse, raised).SerializeToString()


def decode_cluster_version(body: bytes) -> ClusterVersion:
    """Raises ProtocolError."""
    return to_value(ClusterVersion, parse(pb.UpgradeClusterResponse, body))
