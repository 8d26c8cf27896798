"""Send a snapshot to a follower that needs entries which the leader has dropped (paper section 7): the leader's side.

    leader                                      follower
    How much of snapshot S do you have? ------>
                                        <------ N bytes (0, or what an earlier attempt left)
    the next chunk, from there on       ------>
                                        <------ N bytes
    ...                                         complete: verified, made durable, installed
                                        <------ AppendResponse: my log matches up to S

The follower says where to continue, so nothing depends on the leader's memory. After a lost message, a broken
connection or a change of leader, the leader asks again, and a snapshot with the same content id continues where it
stopped. Only one chunk is in flight to a follower, so that a snapshot does not fill the link and the disks.

`Replication` calls these functions. The driver reads the chunks (`ChunkWanted`, then `send_chunk`).

The leader finishes a snapshot that it has begun to send, even when it has a newer one. So that a slow follower never
has to start over (R16), the driver keeps the snapshot readable, and `compactable_index` keeps the entries after it. On
a slow link, these entries are also kept after the snapshot has arrived, while the follower catches up on them.

The log must stay bounded (B1). So a follower no longer delays compaction if it is silent, if its snapshot makes no
progress for long, or if it falls much further behind after the snapshot. It gets a newer snapshot later.

Source: paper section 7, InstallSnapshot RPC; thesis 5.1 for offsets chosen by the receiver.

See docs/reference/guarantees.md for B1, and tests/FAULTS.md for R16.
"""

from collections.abc import Mapping
from typing import Final

from bankd.core.raft.messages import SnapshotRequest, SnapshotResponse
from bankd.core.raft.progress import Progress
from bankd.core.raft.ready import ChunkWanted
from bankd.core.raft.state import State
from bankd.types import LogIndex, NodeId

STALLED_ELECTION_TIMEOUTS_MAX: Final = 30  # without progress; installing a complete snapshot takes seconds
RECEIVING_ELECTION_TIMEOUTS: Final = 2  # how long a report that a follower receives data is valid
# The log is kept for a follower until its lag grows to this multiple of its lag when its snapshot was complete.
BACKLOG_GROWTH_MAX: Final = 2


def start(state: State, peer: NodeId, progress: Progress) -> None:
    """Start to send the newest snapshot to a follower."""
    snapshot = state.snapshot
    assert snapshot is not None, "the log was compacted without a snapshot"
    assert snapshot.index >= state.log.base_index, f"snapshot {snapshot.index} ends before the log begins"
    progress.become_snapshot(snapshot, state.now_tick)
    ask_received_bytes(state, peer, progress)


def ask_received_bytes(state: State, peer: NodeId, progress: Progress) -> None:
    """Ask a follower how much of its snapshot it has: at the start, and when an answer is missing."""
    assert progress.snapshot is not None, f"no snapshot is being sent to {peer}"
    progress.record_offset_request(state.now_tick)
    state.send(SnapshotRequest(peer, state.node_id, state.term, progress.snapshot))


def on_response(state: State, progress: Progress, message: SnapshotResponse) -> None:
    """Read the next chunk, if there is one. When the follower has all, it installs the snapshot and says so later."""
    snapshot = progress.snapshot
    if snapshot is None or message.content_id != snapshot.content_id:
        return  # an answer about another snapshot
    progress.kept_entries_max = BACKLOG_GROWTH_MAX * (state.log.last_index - snapshot.index)
    if progress.record_received_bytes(message.received_bytes, state.now_tick):
        state.outbox.chunks_wanted.append(ChunkWanted(message.sender, snapshot, message.received_bytes))


def send_chunk(state: State, progress: Progress, wanted: ChunkWanted, data: bytes) -> None:
    """Send a chunk that was read, if it is still the one that the follower needs."""
    if progress.snapshot == wanted.snapshot and progress.chunk_offset == wanted.offset:
        progress.record_chunk(state.now_tick)
        state.send(SnapshotRequest(wanted.to, state.node_id, state.term, wanted.snapshot, wanted.offset, data))


def compactable_index(state: State, followers: Mapping[NodeId, Progress], active: set[NodeId]) -> LogIndex:
    """Return the last index that can be dropped.

    A durable snapshot must cover it, and no follower may need it after its snapshot.
    """
    log = state.log
    if state.snapshot is None:
        return log.base_index
    indexes = [_kept_after(state, progress, is_active=peer in active) for peer, progress in followers.items()]
    kept_after = [index for index in indexes if index is not None]
    return max(log.base_index, min([state.snapshot.index, log.delivered_index, log.stable_index, *kept_after]))


def _kept_after(state: State, progress: Progress, *, is_active: bool) -> LogIndex | None:
    """Return the index after which the log is kept for a follower, or None if it does not delay compaction.

    While a snapshot is being sent and makes progress, that is the snapshot's index. Afterwards it is the follower's
    match index, as long as the follower is receiving data over a slow link and its lag stays within the limit.

    On a slow link, heartbeats wait behind each chunk for seconds, so the follower is not active although it receives
    data. If the log were dropped meanwhile, the follower would need one snapshot after another.
    """
    is_receiving = state.now_tick < progress.receiving_until_tick
    if progress.snapshot is not None:
        stall_cutoff_tick = state.now_tick - STALLED_ELECTION_TIMEOUTS_MAX * state.options.election_ticks
        advances = (is_active or is_receiving) and progress.snapshot_advanced_tick > stall_cutoff_tick
        return progress.snapshot.index if advances else None
    lag = state.log.last_index - progress.match_index
    return progress.match_index if is_receiving and lag < progress.kept_entries_max else None
