"""Define the results of the calls for operators: the status of a node and its cluster, digests and snapshots.

The mesh is the gossip network among the nodes (core/gossip). The type `Incarnation` is the random id of a data
directory.
"""

from enum import StrEnum, unique

import attrs

from bankd.types import ClusterId, Incarnation, LogIndex, NodeId, Term
from bankd.values.json_result import json_result

__all__ = [
    "AuthMode", "ClockStatus", "ClockVerdict", "ClusterId", "ClusterVersion", "CurrencySum", "DigestReport",
    "HoldsStatus", "Incarnation", "LeadershipMoved", "LogIndex", "MemberStatus", "MembershipReport", "MeshMember",
    "MeshStatus", "NodeId", "NodeStatus", "SecurityStatus", "Shortage", "SnapshotTaken", "Term",
]  # fmt: skip


@json_result
@attrs.frozen
class MemberStatus:
    """A member as one node sees it. `match_index` is 0 unless that node leads."""

    node_id: NodeId
    address: str
    voter: bool
    match_index: LogIndex = LogIndex(0)
    rtt_us: int = 0  # of the last ping, microseconds; 0: none yet
    last_heard_ms: int = 0  # since its last message; 0 without `connected` means that it never sent one
    connected: bool = False
    refilling: bool = False  # it counts in no quorum until a leader has refilled it
    outside: str = ""  # why the last handshake between it and the reporting node was refused; empty if it was not
    mesh_state: str = ""  # alive, suspect, dead, left; empty: the mesh has not heard of it
    identity: Incarnation = Incarnation(0)  # of the data directory with which it is a member; 0: not known
    change: str = ""  # "arriving" or "leaving" if an unfinished membership change adds or removes it as a voter
    stalled: bool = False  # it responds, but does not store the log; only that member and the leader know


@json_result
@attrs.frozen
class MeshMember:
    """A node as another one knows it by gossip."""

    node_id: NodeId
    address: str
    state: str  # alive, suspect, dead, left; unseen: a member of which nothing was heard since this node started
    role: str  # voter, learner, removed, or observer (a node that is not in the configuration)
    identity: Incarnation  # of its data directory; 0: not known
    incarnation: int  # SWIM's counter, unrelated to `identity`; the node raises it to refute a rumour of its death
    since_ms: int  # how long it has been in that state
    last_heard_ms: int  # the time since its last gossip message, or since this node started if it is unseen
    rtt_us: int = 0  # of the last probe that it answered itself, microseconds; 0: none yet
    applied_index: LogIndex = LogIndex(0)
    digest: bytes = b""  # 16 bytes, of the state at applied_index; or nothing
    version: str = ""
    labels: tuple[tuple[str, str], ...] = ()


@json_result
@attrs.frozen
class MeshStatus:
    """The nodes that one node knows by gossip, itself included, and the members that it has not seen, sorted by id."""

    node_id: NodeId  # the node that reports this
    members: tuple[MeshMember, ...]


@unique
class AuthMode(StrEnum):
    """What a node lets clients do that have neither a token nor a certificate. The values are on the wire."""

    OFF = "off"  # everything, but only for root and the node's Unix user: auth.tokens is not set
    OPTIONAL = "optional"  # everything: auth.required is false
    REQUIRED = "required"  # nothing


@json_result
@attrs.frozen
class SecurityStatus:
    """What one node accepts, and which of its connections are not encrypted."""

    tls_mode: str  # off, accept, dial, require
    auth: str  # an AuthMode, or one of a later version
    remote_plaintext: bool  # it accepts plain text on an address beyond loopback
    plaintext_peers: tuple[NodeId, ...]
    plaintext_clients: int
    callers: str = ""  # a fingerprint of the callers in use; empty without `auth.tokens`
    callers_outdated: bool = False  # the file of the callers could not be loaded, or its read hangs
    cas: str = ""  # a fingerprint of the CAs that it trusts; empty without TLS


@json_result
@attrs.frozen
class Shortage:
    """What a node is running out of."""

    resource: str  # disk, inodes, memory, connections, history, log, folder, copy, callers, certificates
    text: str  # in words that follow the node's name: has 1.0 GiB left on its disk ...
    refuses_writes: bool  # whether the shortage makes the node refuse writes while it leads


@unique
class ClockVerdict(StrEnum):
    """How a node's wall clock compares with those of the voters. The values are on the wire."""

    AGREES = "agrees"  # with a majority of the voters
    WRONG = "wrong"  # a majority agrees on another time, which the node uses instead
    DISPUTED = "disputed"  # the clocks differ and no majority agrees, so the node uses the earliest one
    UNCHECKED = "unchecked"  # too few voters report their clocks, so the node uses its own


@json_result
@attrs.frozen
class ClockStatus:
    """What a node has found out about its wall clock, and about the time of the log."""

    verdict: str  # a ClockVerdict, or one of a later version
    # How far the node's clock is ahead of the time that it gives to entries; negative if it is behind.
    offset_ms: int = 0
    # How far the last entry's time is ahead of the time that the node gives to entries. It is 0 below 10 s, and None if
    # unknown.
    log_ahead_ms: int | None = None


@json_result
@attrs.frozen
class CurrencySum:
    """The sum of all balances of one currency, as a node last found it."""

    currency: str  # its code; empty for a default currency that has no code yet
    exponent: int
    imbalance: int  # the sum; anything but 0 means that money was created or lost
    accounts: int  # without `@opening`


@json_result
@attrs.frozen
class HoldsStatus:
    """The holds of the bank, as of a node's applied index."""

    open: int  # the number of holds that have not ended
    open_max: int  # the limit of open holds (K42)
    # Open holds that are past their expiry time, by the later of the node's checked clock and the log's time.
    overdue: int
    overdue_ms: int  # how long ago the oldest overdue hold was due
    placed: int  # the number of holds that were ever placed


@json_result
@attrs.frozen
class NodeStatus:
    """The state of one node, and its view of the cluster."""

    cluster: str
    cluster_id: ClusterId
    node_id: NodeId
    incarnation: Incarnation
    # leader, candidate, pre_candidate, follower, learner, or observer (a node that waits to be added)
    role: str
    term: Term
    leader_id: NodeId | None
    last_index: LogIndex
    commit_index: LogIndex
    applied_index: LogIndex
    digest: bytes  # 16 bytes that hash the state at applied_index; empty for a tenant, who sees no bank-wide figures
    imbalance: int  # sum of all balances: 0, or something is very wrong
    accounts: int
    transfers: int
    version: str
    uptime_ms: int
    fsync_p99_us: int  # over the last 1,024 writes; 0: none yet
    waiting_calls: int
    members: tuple[MemberStatus, ...] = ()
    refilling: str = ""  # why this node must be refilled by a leader before it votes again; empty if it need not be
    snapshot_index: LogIndex = LogIndex(0)  # of the newest intact snapshot; 0: there is none
    snapshot_size_bytes: int = 0  # of the newest intact snapshot
    snapshot_under_way: bool = False
    log_base_index: LogIndex = LogIndex(0)  # the log begins after it
    log_bytes: int = 0  # on disk; 0: unknown
    snapshot_bytes: int = 0  # on disk, all snapshots
    disk_free_bytes: int = 0  # of the file system with the log and the snapshots
    disk_nearly_full: bool = False  # less is free than storage.min_free: while this node leads, writes are refused
    data_dir: str = ""  # full path; empty: unknown
    data_dir_is_new: bool = False  # the node created its data directory at this start
    cluster_version: int = 0  # as this node knows it; 0: unknown
    cluster_version_max: int = 1  # the newest that its release supports
    security: SecurityStatus | None = None  # None: unknown
    shortages: tuple[Shortage, ...] = ()
    catches_up: bool = False  # since its start it has not applied all that is committed, and so answers no calls yet
    # From the proposal of a write until it takes effect, over the last 5 s; 0: unknown, as only a leader that gets
    # writes knows it.
    commit_p50_us: int = 0
    commit_p99_us: int = 0
    clock: ClockStatus | None = None  # None: unknown
    # One sum for each currency that accounts use. It is None if no currency has a code.
    sums: tuple[CurrencySum, ...] | None = None
    holds: HoldsStatus | None = None  # None: no hold was ever placed
    id_prefix: str = ""  # what the ids of the caller's writes may begin with; empty if any id will do


@json_result
@attrs.frozen
class DigestReport:
    """The state digest right after `index`, and the sum of all balances at the time of the response."""

    index: LogIndex
    digest: bytes
    imbalance: int


@json_result
@attrs.frozen
class LeadershipMoved:
    """The leader and its term after a leadership transfer."""

    leader_id: NodeId
    term: Term


@json_result
@attrs.frozen
class Newcomer:
    """A node that is to be a member. `address` and `identity` are ignored for one that is a member already."""

    node_id: NodeId
    address: str = ""  # host:port; if it is empty, the address that is known by gossip is used
    is_learner: bool = False  # it gets the log, and is not to vote
    identity: Incarnation = Incarnation(0)  # of its data directory; 0: the mesh has not seen it
    cluster_version_max: int = 0  # the newest cluster version that its program reads; 0: not known


@json_result
@attrs.frozen
class MembershipReport:
    """The progress of a membership change: the voters, the learners, and the node that the change waits for.

    Request the change again until it `is_done`. After a dry run, the report has the members that there would be.
    """

    index: LogIndex  # of the configuration in force
    voters: tuple[NodeId, ...]
    learners: tuple[NodeId, ...]
    is_done: bool
    awaited: NodeId | None = None  # the node that has to catch up before it may vote
    match_index: LogIndex = LogIndex(0)  # the last log index that the awaited node has
    last_index: LogIndex = LogIndex(0)  # the last log index of the leader
    # The size of the snapshot that the awaited node is receiving, or 0.
    snapshot_size_bytes: int = 0
    snapshot_received_bytes: int = 0  # how much of that snapshot has arrived


@json_result
@attrs.frozen
class ClusterVersion:
    """The cluster version, and the log index of the configuration that has it."""

    version: int
    index: LogIndex


@json_result
@attrs.frozen
class SnapshotTaken:
    """A snapshot of one node's state after the entry at `index`, whose term was `term`. It is durable on that node.

    Snapshots with the same `content_id` have the same bytes.
    """

    index: LogIndex
    term: Term
    size_bytes: int
    content_id: bytes
    taken_ms: int = 0  # how long the node needed for it; 0: unknown


@json_result
@attrs.frozen
class SnapshotPart:
    """Raw bytes of a snapshot's file from `offset` on, not verified. `data` is empty only at the end of the file."""

    index: LogIndex
    term: Term
    size_bytes: int
    content_id: bytes
    offset: int
    data: bytes
