"""What operators ask of one node, as plain values. The answers are in `bankd/status.py`."""

from collections.abc import Iterable

import attrs

from bankd.core.versions import CLUSTER_VERSION_FIRST
from bankd.errors import ProtocolError
from bankd.pb import cluster_pb2 as pb
from bankd.status import Newcomer, NodeStatus
from bankd.types import EXPONENT_MAX, LogIndex, NodeId, Term
from bankd.wire.by_name import to_value
from bankd.wire.protobuf import parse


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
    """What is known of the newcomers is what the operator said: the mesh may know more."""

    add: tuple[Newcomer, ...]
    remove: frozenset[NodeId]
    is_dry: bool


@attrs.frozen
class UpgradeCluster:
    pass


@attrs.frozen
class TriggerSnapshot:
    at_least: LogIndex  # 0: the applied index


@attrs.frozen
class ReadSnapshot:
    """`offset` is any number: the node that has the file checks whether it reaches so far."""

    index: LogIndex  # 0: the newest one that is sound, whatever the term
    term: Term
    offset: int


def encode_change(add: Iterable[Newcomer], remove: Iterable[NodeId], *, is_dry: bool) -> bytes:
    newcomers = [pb.NewMember(node_id=one.node_id, address=one.address, learner=one.is_learner) for one in add]
    return pb.ChangeMembersRequest(add=newcomers, remove=sorted(remove), dry_run=is_dry).SerializeToString()


def decode_node_status(body: bytes) -> NodeStatus:
    """Raises ProtocolError."""
    message = parse(pb.NodeStatus, body)
    if any(one.exponent > EXPONENT_MAX for one in message.sums):
        raise ProtocolError("the sum of a currency is no amount")
    return to_value(NodeStatus, message, cluster_version_max=message.cluster_version_max or CLUSTER_VERSION_FIRST)
