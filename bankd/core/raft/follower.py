"""Handle a leader's appends, heartbeats and snapshots on a follower.

`core` has checked that the message is of this node's term and comes from its leader. Answers to appends, rejections
included, wait until earlier writes are durable, so that they leave in order. Answers to heartbeats promise nothing
about the disk and leave immediately.

A correct leader never sends other terms for committed entries, entries out of order, or a commit index beyond what
this node has acknowledged. Such a message shows a bug or a broken disk: the leader's, or this node's if its disk
lost the end of the log (`AcknowledgedEntriesLost`). A peer must not be able to end this process, so the message is
ignored and reported (`MessageIgnored`). An append is merged into the log only if all its entries come after the commit
index, so no message can truncate committed entries.

`state.refill` is set while this node is refilling. The leader then sends the barrier in a heartbeat (refill.py).

A follower lacks *room* if it is short of disk space or memory (`State.takes_commands` is false). It then ignores
snapshots and appends, as it does while its disk is stalled. It still answers heartbeats. So it counts in the quorum for
reads, but not for writes. There are two exceptions. Without them, a cluster in which most nodes lack room could neither
serve reads nor add a node:

- A new leader serves no read before its first entry is committed, and may need this node for that. So the follower
  takes everything until it has an entry of the leader's term, as long as `State.catches_up` says that this still fits.
- The follower takes entries without commands, such as membership changes, if it has all entries before them. If it has
  ignored an earlier entry, it stays behind until the next leader, under which the first exception lets it catch up.

Source: paper 5.3 and figure 2, AppendEntries RPC, receiver rules 2 to 5.

See docs/reference/guarantees.md for B1, and tests/FAULTS.md for R15.
"""

from typing import Final

from bankd.core.raft.messages import (
    AppendRequest,
    AppendResponse,
    EntryType,
    HeartbeatRequest,
    HeartbeatResponse,
    SnapshotRef,
    SnapshotRequest,
    SnapshotResponse,
)
from bankd.core.raft.ready import AcknowledgedEntriesLost, ChunkReceived
from bankd.core.raft.state import State
from bankd.types import LogIndex, NodeId, Term

CONFIG: Final = EntryType.CONFIG  # a global is faster than an enum attribute, and this is read for every entry
COMMANDS: Final = EntryType.COMMANDS


def handle_append(state: State, message: AppendRequest) -> None:
    """Append missing entries, replace conflicting ones, learn the commit index, and answer.

    While the disk is stalled the message is dropped. The answer could not leave, and answers would pile up with every
    heartbeat (B1). The leader sends the append again.
    """
    if state.is_disk_stalled or not (has_room(state, message.term) or _fits_without_room(state, message)):
        return
    log = state.log
    prev_index = message.prev_index
    if not _is_well_formed(message):
        state.report_ignored(message.sender, "append_malformed")
    elif prev_index > log.commit_index:
        if log.matches(prev_index, message.prev_term):
            _take_entries(state, message)
        else:
            _refuse(state, message)
    elif prev_index >= log.base_index and not log.matches(prev_index, message.prev_term):
        state.report_ignored(message.sender, "committed_entry_contradicted")
    elif prev_index == log.commit_index:
        _take_entries(state, message)
    else:
        # An old append, or a probe of a leader that does not know this node's log yet.
        # Every leader has the committed entries (paper 5.4), so the logs match up to the commit index.
        _acknowledge(state, message.sender, log.commit_index)


def handle_heartbeat(state: State, message: HeartbeatRequest) -> None:
    """Learn the commit index, and echo `read_round`, by which the leader confirms its leadership for reads."""
    log, refill = state.log, state.refill
    if refill is not None:
        # The heartbeat may be older than the data loss. Commit only what matched the leader's log since then.
        refill.learn_barrier(message)
        log.commit_to(min(message.commit_index, refill.match_index(state.term), log.last_index))
    elif message.commit_index <= log.last_index:
        log.commit_to(message.commit_index)
    else:
        state.outbox.events.append(AcknowledgedEntriesLost(message.sender, message.commit_index))
    state.send(
        HeartbeatResponse(
            message.sender, state.node_id, state.term, message.read_round, state.refilling, state.applies_backlog
        )
    )


def handle_snapshot(state: State, message: SnapshotRequest) -> None:
    """Pass a snapshot chunk to the driver, unless the log has everything that the snapshot covers.

    While the disk is stalled the chunk is dropped, as in `handle_append`. The leader asks again how much has arrived.
    """
    if state.is_disk_stalled or not has_room(state, message.term):
        return
    log, snapshot = state.log, message.snapshot
    if snapshot.term > message.term or message.offset + len(message.data) > snapshot.size_bytes:
        state.report_ignored(message.sender, "snapshot_malformed")
    elif snapshot.index <= log.commit_index:
        _acknowledge(state, message.sender, log.commit_index)
    elif log.matches(snapshot.index, snapshot.term):
        log.commit_to(snapshot.index)
        _acknowledge(state, message.sender, snapshot.index)
    else:
        state.outbox.chunks_received.append(ChunkReceived(snapshot, message.offset, message.data))


def chunk_written(state: State, snapshot: SnapshotRef, received_bytes: int) -> None:
    """Tell the current leader how much of the snapshot has arrived."""
    if state.leader_id not in (None, state.node_id):
        node_id, term, content_id = state.node_id, state.term, snapshot.content_id
        state.send(SnapshotResponse(state.leader_id, node_id, term, content_id, received_bytes, state.refilling))


def install_snapshot(state: State, snapshot: SnapshotRef, configuration: bytes) -> bool:
    """Restart the log after a durable snapshot, if that is needed. Return whether it was.

    It is not needed if the log received the snapshot's last entry meanwhile. The entries after that one stay (R15).

    `configuration` is the body of the CONFIG entry that is in effect at the snapshot.
    """
    log = state.log
    needed = snapshot.index > log.commit_index and not log.matches(snapshot.index, snapshot.term)
    if needed:
        state.reset_to_snapshot(snapshot, configuration)
    else:
        log.commit_to(max(log.commit_index, snapshot.index))
    if state.leader_id not in (None, state.node_id):
        _acknowledge(state, state.leader_id, snapshot.index if needed else log.commit_index)
    return needed


def has_room(state: State, term: Term) -> bool:
    """Whether this follower stores commands and snapshots from the leader of `term`."""
    return state.takes_commands or (state.catches_up and state.log.last_term < term)


def _fits_without_room(state: State, message: AppendRequest) -> bool:
    """Whether a follower without room for commands can store the message.

    A message that does not match the log is dropped instead of rejected. After a rejection, the leader would resend
    the entries that this node has ignored, and would do so with every heartbeat.
    """
    has_commands = any(entry.type is COMMANDS for entry in message.entries)
    return not has_commands and state.log.matches(message.prev_index, message.prev_term)


def _is_well_formed(message: AppendRequest) -> bool:
    term = message.prev_term
    for index, entry in enumerate(message.entries, message.prev_index + 1):
        if entry.index != index or entry.term < term:
            return False
        term = entry.term
    return term <= message.term


def _take_entries(state: State, message: AppendRequest) -> None:
    log = state.log
    replaced_from = log.merge(message.entries)
    if replaced_from is not None:
        state.record_truncation(replaced_from)
    for entry in message.entries:
        if entry.type is CONFIG:
            state.configurations.append(entry)
            state.use_newest_configuration()
    # Not log.last_index: entries after the last one of this message may come from another leader.
    match_index = LogIndex(message.prev_index + len(message.entries))
    log.commit_to(min(message.commit_index, match_index))
    _acknowledge(state, message.sender, match_index)


def _acknowledge(state: State, leader_id: NodeId, match_index: LogIndex) -> None:
    if state.refill is not None:
        state.refill.record_match(state.term, match_index)
    answer = AppendResponse(leader_id, state.node_id, state.term, True, match_index, refilling=state.refilling)
    state.send_durable(answer)


def _refuse(state: State, message: AppendRequest) -> None:
    log = state.log
    hint_index = log.find_conflict_by_term(message.prev_index, message.prev_term)
    state.send_durable(
        AppendResponse(
            to=message.sender,
            sender=state.node_id,
            term=state.term,
            accepted=False,
            match_index=message.prev_index,
            hint_index=hint_index,
            hint_term=log.term_at(hint_index),
            refilling=state.refilling,
        )
    )
