"""The messages between Raft nodes, and the entries of the log, as immutable values.

Each message names its sender, its receiver and the sender's term. `wire/peers/raft_codec.py` encodes them, and
`proto/raft.proto` documents the format.

A refilling node marks its responses with a random nonce (refill.py).

Sources: Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm" (2014), figure 2;
Ongaro's thesis (2014): leadership transfer 3.10, ReadIndex 6.4, pre-vote 9.6.
"""

from enum import IntEnum, unique

from bankd.core.versions import CLUSTER_VERSION_FIRST
from bankd.types import DirectoryId, LogIndex, NodeId, Term
from bankd.values.classes import value_class


@unique
class EntryType(IntEnum):
    """The type of an entry's body. The numbers are on disk and on the wire: never reuse one."""

    COMMANDS = 1
    NOOP = 2
    CONFIG = 3


@value_class
class Entry:
    """One entry of the log. Raft does not read the body, except of CONFIG entries."""

    index: LogIndex
    term: Term
    type: EntryType
    body: bytes


@value_class
class HardState:
    """What a node must not forget (paper, figure 2). It is durable before any message that relies on it is sent.

    The commit index is not part of it: a restarted node learns it from the leader.
    """

    term: Term = Term(0)
    voted_for: NodeId | None = None


@value_class
class Configuration:
    """The voters and learners.

    If `voters_outgoing` is not empty, the configuration is joint: decisions need a majority of `voters` and one of
    `voters_outgoing` (paper section 6).

    `directory_ids` has the id of the data directory of each member, and of a limited number of former members. A
    founding member may be missing from it. A removed node cannot return with its old data directory. With a new one it
    can be added again under its old name, and counts as a new node.

    `version`: the cluster version (see `core.versions`). Changes of the members keep it.
    """

    voters: frozenset[NodeId]
    voters_outgoing: frozenset[NodeId] = frozenset()
    learners: frozenset[NodeId] = frozenset()  # they receive the log, and count in no quorum
    directory_ids: frozenset[tuple[NodeId, DirectoryId]] = frozenset()
    version: int = CLUSTER_VERSION_FIRST

    @property
    def members(self) -> frozenset[NodeId]:
        return self.voters | self.voters_outgoing | self.learners

    def is_former_member(self, node_id: NodeId, directory_id: DirectoryId) -> bool:
        """Whether a node with this name and this data directory was removed."""
        return node_id not in self.members and (node_id, directory_id) in self.directory_ids


@value_class
class SnapshotRef:
    """A complete snapshot of the state after the entry (`index`, `term`). Equal `content_id`s mean equal bytes."""

    index: LogIndex
    term: Term
    size_bytes: int
    content_id: bytes


@value_class
class VoteRequest:
    to: NodeId
    sender: NodeId
    term: Term  # in a pre-vote, the term in which the sender would campaign
    last_index: LogIndex
    last_term: Term
    pre_vote: bool = False
    leadership_transfer: bool = False  # voters answer although they hear a leader


@value_class
class VoteResponse:
    to: NodeId
    sender: NodeId
    term: Term  # in a granted pre-vote the requested term, otherwise the voter's
    granted: bool
    pre_vote: bool = False
    # If the candidate was removed from the cluster: the index of a committed configuration that lacks it. Otherwise 0.
    removed_index: LogIndex = LogIndex(0)


@value_class
class AppendRequest:
    to: NodeId
    sender: NodeId
    term: Term
    prev_index: LogIndex
    prev_term: Term
    commit_index: LogIndex
    entries: tuple[Entry, ...] = ()


@value_class
class AppendResponse:
    """Accepted: the sender's log is durable and equal to the leader's up to `match_index`.

    Rejected: `match_index` is the rejected prev_index. The logs cannot match after (`hint_index`, `hint_term`).
    """

    to: NodeId
    sender: NodeId
    term: Term
    accepted: bool
    match_index: LogIndex
    hint_index: LogIndex = LogIndex(0)
    hint_term: Term = Term(0)
    refilling: int = 0  # the sender's nonce if it is refilling (see `refill`), else 0


@value_class
class HeartbeatRequest:
    to: NodeId
    sender: NodeId
    term: Term
    commit_index: LogIndex  # at most the receiver's match index
    read_round: int = 0  # the number of the leader's newest ReadIndex round, which the answer confirms; 0: none
    refilling: int = 0  # the receiver's nonce that the barrier belongs to, or 0
    barrier_index: LogIndex = LogIndex(0)  # the refill is complete at this index; 0: no quorum has confirmed it yet
    unanimous: bool = False  # every other voter has confirmed the barrier, not only a quorum


@value_class
class HeartbeatResponse:
    to: NodeId
    sender: NodeId
    term: Term
    read_round: int = 0
    refilling: int = 0
    applies_backlog: bool = False  # The sender has too many entries to apply to be a good leader now.


@value_class
class SnapshotRequest:
    """A chunk of a snapshot (paper section 7). Without data it asks how many bytes the receiver has."""

    to: NodeId
    sender: NodeId
    term: Term
    snapshot: SnapshotRef
    offset: int = 0
    data: bytes = b""


@value_class
class SnapshotResponse:
    """The sender has the first `received_bytes` of the snapshot with this id.

    When the snapshot is installed, the sender says so with an `AppendResponse`.
    """

    to: NodeId
    sender: NodeId
    term: Term
    content_id: bytes
    received_bytes: int
    refilling: int = 0


@value_class
class ReadIndexRequest:
    to: NodeId
    sender: NodeId
    term: Term
    read_id: int
    # The request also confirms the leader, as a heartbeat response would. False while refilling.
    confirms: bool = False


@value_class
class ReadIndexResponse:
    to: NodeId
    sender: NodeId
    term: Term
    read_id: int
    index: LogIndex = LogIndex(0)
    refused: bool = False


@value_class
class TimeoutNow:
    to: NodeId
    sender: NodeId
    term: Term


Message = (
    VoteRequest
    | VoteResponse
    | AppendRequest
    | AppendResponse
    | HeartbeatRequest
    | HeartbeatResponse
    | SnapshotRequest
    | SnapshotResponse
    | ReadIndexRequest
    | ReadIndexResponse
    | TimeoutNow
)
