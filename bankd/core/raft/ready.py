"""What the driver must do for the consensus core, and in which order.

`Raft.ready()` returns everything that came up since the last call:

    send_now             messages that can leave immediately, before anything is durable
    persist              one numbered write; writes become durable in the order of their numbers
    persist.then_send    messages that must wait until this write, and so every earlier one, is durable
    committed            entries to apply, in order. This node's own copy may not be durable yet, but a quorum has them.
    chunks_wanted        parts of this node's snapshots to read; answer with `Raft.send_chunk` or `chunk_unreadable`
    chunks_received      parts of a leader's snapshot to store, in order; then call `Raft.chunk_written`, and
                         `Raft.install_snapshot` when the snapshot is complete
    read_states          reads that can be served once their index is applied
    reads_refused        reads that must be requested again
    events               changes, for logs and for waiting calls. The driver must act on `AcknowledgedEntriesLost`,
                         `Refilled`, `ConfigurationChanged` and `Removed`.

When a write is durable, the driver calls `Raft.persisted(write_seq)`. Number n says that all writes up to n are
durable, so late, repeated and reordered calls are harmless.

Writes have numbers because (index, term) is not enough. Entry (5, term 1) can be overwritten by (5, term 2), and then
return as (5, term 1) when the first leader is elected again. The completion of the first write must not count for the
third (etcd's "ABA race", see `state.DiskWrites`).

See tests/FAULTS.md for D10.
"""

from collections.abc import Mapping
from enum import IntEnum, unique

from bankd.core.raft.messages import Configuration, Entry, HardState, Message, SnapshotRef
from bankd.types import LogIndex, NodeId, Term
from bankd.values.classes import value_class


@unique
class Role(IntEnum):
    FOLLOWER = 1
    PRE_CANDIDATE = 2
    CANDIDATE = 3
    LEADER = 4


@value_class
class Persist:
    """One write to the log: first the hard state, then the entries.

    In the other order a crash between them could restart the node in the old term with entries of the new one.

    If an entry's index is not after the end of the log, it replaces everything from that index on. `base`: the whole
    log written before is void, and the log continues after this installed snapshot.
    """

    write_seq: int
    hard_state: HardState | None
    entries: tuple[Entry, ...]
    then_send: tuple[Message, ...]
    base: SnapshotRef | None = None


@value_class
class ChunkWanted:
    """Send a follower data of one of this node's snapshots, from `offset` on. The driver decides how much."""

    to: NodeId
    snapshot: SnapshotRef
    offset: int


@value_class
class ChunkReceived:
    """Data of a snapshot arrived from the leader. Without data the leader asks how much is here.

    The driver ignores data that does not start where the stored data ends. If `snapshot` is not the one being
    received, the driver drops that one and starts this one.
    """

    snapshot: SnapshotRef
    offset: int
    data: bytes


@value_class
class ReadState:
    """The read `read_id` can be served from a state that has applied `index`."""

    read_id: int
    index: LogIndex


@value_class
class ReadRefused:
    """The read `read_id` cannot be confirmed, because the leader changed or is unknown. Request it again."""

    read_id: int


@value_class
class RoleChanged:
    """This node's role, term or known leader changed."""

    role: Role
    term: Term
    leader_id: NodeId | None
    last_index: LogIndex
    reason: str  # snake_case, for logs: "quorum_lost", "newer_term", "elected", "disk_stalled" ...


@value_class
class LogTruncated:
    """A newer leader's entries replaced this log's entries from `from_index` on. This event is only for logs.

    If this node proposed the lost entries, a `RoleChanged` in the same `Ready` or an earlier one has said that it no
    longer leads.
    """

    from_index: LogIndex


@value_class
class LeadershipTransferAborted:
    """The leadership transfer to `target` ended without a new leader.

    This node continues to lead, and accepts proposals again.
    """

    target: NodeId


@value_class
class MessageIgnored:
    """An event for an invalid Raft message.

    `sender` sent what a correct peer never sends: it has a bug or a broken disk. Nothing changed here.
    """

    sender: NodeId
    reason: str  # snake_case: "second_leader_in_term", "committed_entry_contradicted", "append_malformed" ...


@value_class
class AcknowledgedEntriesLost:
    """The disk has lost durable entries (D10).

    The leader knows that this node has acknowledged `index`, but its log ends earlier.

    The driver must restart the node as refilling before it takes part in anything.
    """

    leader_id: NodeId
    index: LogIndex


@value_class
class Refilled:
    """A refilling node again has every entry that it may ever have acknowledged, durable, up to `index`.

    The driver removes the record of the loss from the disk, durably, and then calls `Raft.finish_refill`.
    """

    index: LogIndex


@value_class
class ConfigurationChanged:
    """This node now uses another configuration.

    It is that of a snapshot, or of the entry at `index`, which may not be committed and may still be truncated. The
    driver connects to its members; `addresses` has their addresses.
    """

    index: LogIndex
    configuration: Configuration
    addresses: Mapping[NodeId, str]


@value_class
class Removed:
    """An event that says that this node was removed.

    `sender` knows that the configuration committed at `index` excludes this node. The driver stops the node.

    This event repeats after every election timeout in which no leader is heard.
    """

    sender: NodeId
    index: LogIndex


RaftEvent = (
    RoleChanged
    | LogTruncated
    | LeadershipTransferAborted
    | MessageIgnored
    | AcknowledgedEntriesLost
    | Refilled
    | ConfigurationChanged
    | Removed
)


@value_class
class Ready:
    send_now: tuple[Message, ...] = ()
    persist: Persist | None = None
    committed: tuple[Entry, ...] = ()
    read_states: tuple[ReadState, ...] = ()
    reads_refused: tuple[ReadRefused, ...] = ()
    events: tuple[RaftEvent, ...] = ()
    chunks_wanted: tuple[ChunkWanted, ...] = ()
    chunks_received: tuple[ChunkReceived, ...] = ()
