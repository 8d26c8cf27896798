"""Describe each message, write and event of Raft in one line. Traces and golden transcripts use the same lines.

    n1->n3 append@2 after 1@1: 2@2, commit 1
    n3 writes #4: term 2 vote none, 2@2
    n3 sends after #4: n3->n1 append-response@2 accepted, match 2

An entry is written as index@term. After a node or a message, `@` gives its term. `#4` is the node's fourth write.
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from bankd.core.raft.messages import (
    AppendRequest,
    AppendResponse,
    Configuration,
    Entry,
    HeartbeatRequest,
    HeartbeatResponse,
    Message,
    ReadIndexRequest,
    ReadIndexResponse,
    SnapshotRef,
    SnapshotRequest,
    SnapshotResponse,
    TimeoutNow,
    VoteRequest,
    VoteResponse,
)
from bankd.core.raft.ready import (
    AcknowledgedEntriesLost,
    ConfigurationChanged,
    LeadershipTransferAborted,
    LogTruncated,
    MessageIgnored,
    Persist,
    Refilled,
    Removed,
    Role,
    RoleChanged,
)

KINDS: Final[Mapping[type[Message], str]] = {
    VoteRequest: "vote",
    VoteResponse: "vote-response",
    AppendRequest: "append",
    AppendResponse: "append-response",
    HeartbeatRequest: "heartbeat",
    HeartbeatResponse: "heartbeat-response",
    SnapshotRequest: "snapshot",
    SnapshotResponse: "snapshot-response",
    ReadIndexRequest: "read-index",
    ReadIndexResponse: "read-index-response",
    TimeoutNow: "timeout-now",
}


def kind(message: Message) -> str:
    return ("pre-" if getattr(message, "pre_vote", False) else "") + KINDS[type(message)]


def show_message(message: Message) -> str:
    return f"{message.sender}->{message.to} {kind(message)}@{message.term}{_content(message)}{_refill(message)}"


def _content(message: Message) -> str:
    match message:
        case VoteRequest():
            transfer = ", leadership transfer" if message.leadership_transfer else ""
            return f" log ends in {message.last_index}@{message.last_term}{transfer}"
        case VoteResponse():
            removed = f", removed at {message.removed_index}" if message.removed_index else ""
            return f"{' granted' if message.granted else ' rejected'}{removed}"
        case AppendRequest():
            place = f" after {message.prev_index}@{message.prev_term}"
            return f"{place}: {show_entries(message.entries)}, commit {message.commit_index}"
        case AppendResponse(accepted=True):
            return f" accepted, match {message.match_index}"
        case AppendResponse():
            return f" rejected after {message.match_index}, hint {message.hint_index}@{message.hint_term}"
        case HeartbeatRequest():
            return f" commit {message.commit_index}, round {message.read_round}"
        case HeartbeatResponse():
            return f" round {message.read_round}" + (", applies a backlog" if message.applies_backlog else "")
        case SnapshotRequest(data=b""):
            return f" {show_ref(message.snapshot)}: how many bytes are there?"
        case SnapshotRequest():
            end = message.offset + len(message.data)
            return f" {show_ref(message.snapshot)}: bytes {message.offset} to {end} of {message.snapshot.size_bytes}"
        case SnapshotResponse():
            return f" {_shown_id(message.content_id)}: {message.received_bytes} bytes are there"
        case ReadIndexRequest():
            return f" #{message.read_id}"
        case ReadIndexResponse():
            return f" #{message.read_id} " + ("refused" if message.refused else f"at {message.index}")
        case TimeoutNow():
            return ""


def _refill(message: Message) -> str:
    """Describe the fields about a refill, in which a leader restores a node that lost data. Return "" without one."""
    match message:
        case HeartbeatRequest(refilling=nonce, barrier_index=barrier_index) if nonce:
            return f", refill #{nonce} has barrier {barrier_index}" + (" of every voter" if message.unanimous else "")
        case (
            AppendResponse(refilling=nonce) | HeartbeatResponse(refilling=nonce) | SnapshotResponse(refilling=nonce)
        ) if nonce:
            return f", refilling #{nonce}"
        case _:
            return ""


def show_entries(entries: Iterable[Entry]) -> str:
    return " ".join(f"{entry.index}@{entry.term}" for entry in entries) or "nothing"


def show_configuration(configuration: Configuration) -> str:
    """Show the voters, of both halves in a joint configuration, then "+" and the learners, then a version above 1."""
    halves = [half for half in (configuration.voters_outgoing, configuration.voters) if half]
    voters = " and ".join(" ".join(sorted(half)) for half in halves) or "none"
    version = "" if configuration.version == 1 else f" version {configuration.version}"
    return f"[{voters}{' + ' if configuration.learners else ''}{' '.join(sorted(configuration.learners))}]{version}"


def show_ref(snapshot: SnapshotRef) -> str:
    return f"{snapshot.index}@{snapshot.term}"


def show_persist(name: str, persist: Persist) -> Iterator[str]:
    parts = [] if persist.base is None else [f"the log restarts after {show_ref(persist.base)}"]
    if persist.hard_state is not None:
        parts.append(f"term {persist.hard_state.term} vote {persist.hard_state.voted_for or 'none'}")
    if persist.entries:
        parts.append(show_entries(persist.entries))
    yield f"{name} writes #{persist.write_seq}: {', '.join(parts) or 'nothing'}"
    yield from (f"{name} sends after #{persist.write_seq}: {show_message(held)}" for held in persist.then_send)


def show_event(name: str, event: object) -> str:
    match event:
        case RoleChanged():
            leader = f" of {event.leader_id}" if event.role is Role.FOLLOWER and event.leader_id else ""
            return f"{name}@{event.term} is {event.role.name.lower()}{leader}: {event.reason}"
        case LogTruncated():
            return f"{name} truncates its log from {event.from_index} on"
        case LeadershipTransferAborted():
            return f"{name} aborts the leadership transfer to {event.target}"
        case MessageIgnored():
            return f"{name} ignores {event.sender}: {event.reason}"
        case AcknowledgedEntriesLost():
            return f"{name} has lost entries: {event.leader_id} knows that it acknowledged {event.index}"
        case Refilled():
            return f"{name} is refilled up to {event.index}"
        case ConfigurationChanged():
            return f"{name} uses configuration {show_configuration(event.configuration)} of {event.index}"
        case Removed():
            return f"{name} learns from {event.sender} that it was removed at {event.index}"
        case _:
            return f"{name} {event}"


def _shown_id(content_id: bytes) -> str:
    return content_id.decode() if content_id.isascii() else content_id.hex()[:8]
