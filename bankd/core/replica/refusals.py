"""Build the errors that a replica returns when it cannot handle a call, or does not know its outcome (K11, K13).

UNAVAILABLE means that the call certainly entered no log. If it may have, the answer is "outcome unknown". In both
cases the client can send the same id again.

In the names below, a *program* is a release of bankd, and a *raise* is an upgrade of the cluster version.

See docs/reference/rules.md for K11 and K13.
"""

from collections.abc import Iterable

from bankd.core.raft.messages import Configuration
from bankd.errors import Code, Refusal
from bankd.types import LogIndex, NodeId

BACKOFF_MS = 50  # for clients of an overloaded node: about the time of one group commit
NO_ROOM_BACKOFF_MS = 1000  # the node looks once a second whether there is room
CHANGE_BACKOFF_MS = 200  # most membership changes take less
PROGRAM_TOO_OLD = "PROGRAM_TOO_OLD"
HISTORY_DAMAGED = "HISTORY_DAMAGED"


def not_leader(leader_id: NodeId | None) -> Refusal:
    if leader_id is None:
        return _retryable(Code.UNAVAILABLE, "NO_LEADER", "no leader is known at the moment")
    return _retryable(
        Code.UNAVAILABLE, "NOT_LEADER", f"this node is not the leader; the leader is {leader_id}", leader_id
    )


def first_raise_pending() -> Refusal:
    """Refuse a write that needs the newest cluster version. Clients retry it, as they do during an election."""
    message = "this new cluster cannot accept this write until all of its members are connected (start them all)"
    return _retryable(Code.UNAVAILABLE, "NO_LEADER", message)


def outcome_unknown(leader_id: NodeId | None) -> Refusal:
    return Refusal(
        Code.UNKNOWN,
        "OUTCOME_UNKNOWN",
        "outcome unknown, send it again with the same id",
        retryable=True,
        leader_id=leader_id or "",
    )


def deadline_passed(leader_id: NodeId | None) -> Refusal:
    """For calls that certainly entered no log: reads, and writes that were not proposed yet."""
    return _retryable(
        Code.UNAVAILABLE,
        "TOOK_TOO_LONG",
        "the deadline passed before a quorum answered; nothing was written",
        leader_id,
    )


def standby() -> Refusal:
    message = "this instance does not own its archive at present; nothing was written"
    return Refusal(Code.UNAVAILABLE, "BACKUP_BEHIND", message, retryable=True)


def bundle_has_old_ids() -> Refusal:
    """Make a node send each call of a bundle alone, as it does after any refusal that is not retryable."""
    return Refusal(Code.FAILED_PRECONDITION, "BUNDLE_HAS_OLD_IDS", "send these calls one by one; nothing was written")


def overloaded() -> Refusal:
    return Refusal(
        Code.RESOURCE_EXHAUSTED,
        "OVERLOADED",
        "too many calls are waiting on this node; nothing was written",
        retryable=True,
        retry_after_ms=BACKOFF_MS,
    )


def disk_full(nodes: Iterable[NodeId]) -> Refusal:
    """Refuse a write for lack of disk space.

    `nodes` are those with a full disk: the leader, or members that it needs for a quorum.
    """
    return Refusal(
        Code.RESOURCE_EXHAUSTED,
        "DISK_FULL",
        f"less disk space is free than storage.min_free on {_names(nodes)}: writes are refused, reads still work "
        "(free some there, or lower storage.min_free)",
        retryable=True,
        retry_after_ms=NO_ROOM_BACKOFF_MS,
    )


def out_of_memory(nodes: Iterable[NodeId]) -> Refusal:
    """Refuse a write for lack of memory on `nodes`."""
    return Refusal(
        Code.RESOURCE_EXHAUSTED,
        "OUT_OF_MEMORY",
        f"too little memory is left on {_names(nodes)}: writes are refused, reads still work (give it more memory)",
        retryable=True,
        retry_after_ms=NO_ROOM_BACKOFF_MS,
    )


def history_damaged(node_id: NodeId) -> Refusal:
    """For writes, while an entry before them needs a history file that the leader cannot read."""
    message = f"{node_id} cannot read a history file that the next write needs, so it takes no writes until another node leads"  # noqa: E501
    return _retryable(Code.UNAVAILABLE, HISTORY_DAMAGED, message)


def history_unreadable(node_id: NodeId) -> Refusal:
    """Refuse a read whose answer is in an unreadable history file."""
    message = f"{node_id} cannot read the history file that has the answer: ask another node"
    return _retryable(Code.UNAVAILABLE, HISTORY_DAMAGED, message)


def read_not_confirmed(leader_id: NodeId | None) -> Refusal:
    return _retryable(
        Code.UNAVAILABLE, "READ_NOT_CONFIRMED", "leadership changed while the read waited to be confirmed", leader_id
    )


def no_state() -> Refusal:
    """For reads without a quorum on a node that has applied nothing: its empty ledger was never the cluster's state."""
    return _retryable(Code.UNAVAILABLE, "NO_STATE", "this node has no state yet: no leader has given it one")


def too_old(age_ms: int, max_age_ms: int) -> Refusal:
    """For a read with a maximum age whose read index was confirmed but took too long to apply."""
    message = f"the state here may be {age_ms} ms old, and at most {max_age_ms} ms were asked for"
    return _retryable(Code.UNAVAILABLE, "TOO_OLD", message)


def lags_without_room() -> Refusal:
    message = "this node has no disk space or memory left for the newest writes (ask another node)"
    return _retryable(Code.UNAVAILABLE, "TOO_OLD", message)


def disk_hangs() -> Refusal:
    message = "this node lacks the newest writes, because its disk hangs or fails (ask another node)"
    return _retryable(Code.UNAVAILABLE, "TOO_OLD", message)


def quarantined() -> Refusal:
    """For reads, and for writes that certainly entered no log: this node's state is wrong."""
    return _retryable(
        Code.UNAVAILABLE, "QUARANTINED", "this node's state differs from the majority's; it fetches the state again"
    )


def digest_forgotten(index: LogIndex, oldest: LogIndex) -> Refusal:
    return Refusal(
        Code.OUT_OF_RANGE,
        "DIGEST_FORGOTTEN",
        f"the digest at index {index} is no longer kept; the oldest kept is {oldest}",
        metadata={"index": str(index), "oldest": str(oldest)},
    )


def snapshot_failed(why: str) -> Refusal:
    return Refusal(Code.RESOURCE_EXHAUSTED, "SNAPSHOT_FAILED", f"no snapshot was taken: {why}", retryable=True)


def not_applied(index: LogIndex, applied: LogIndex) -> Refusal:
    """For a call that waited until its deadline for an index that this node has not applied."""
    message = f"this node has applied the log up to index {applied}, and the call needs index {index}"
    return _retryable(Code.UNAVAILABLE, "NOT_APPLIED", message)


def snapshot_under_way() -> Refusal:
    return Refusal(
        Code.DEADLINE_EXCEEDED, "TOOK_TOO_LONG", "the snapshot is still being written; ask for it again", retryable=True
    )


def leadership_not_moved(message: str, leader_id: NodeId | None) -> Refusal:
    return Refusal(Code.FAILED_PRECONDITION, "LEADERSHIP_NOT_MOVED", message, leader_id=leader_id or "")


def change_unknown(why: str, leader_id: str = "") -> Refusal:
    """For an operator's call that this node has acted on as the leader, and cannot follow to its end."""
    message = f"{why}; the change may still take effect"
    return Refusal(Code.UNKNOWN, "OUTCOME_UNKNOWN", message, retryable=True, leader_id=leader_id)


def change_in_progress(current: Configuration) -> Refusal:
    message = "another membership change is in progress"
    if current.voters_outgoing:
        message += f": the voters change from {_names(current.voters_outgoing)} to {_names(current.voters)} (request the opposite to revert it)"  # noqa: E501
    return Refusal(
        Code.FAILED_PRECONDITION, "CHANGE_IN_PROGRESS", message, retryable=True, retry_after_ms=CHANGE_BACKOFF_MS
    )


def upgrade_in_progress(version: int) -> Refusal:
    message = f"the upgrade to cluster version {version} is not committed yet; repeat the call to wait for it"
    return Refusal(
        Code.DEADLINE_EXCEEDED, "UPGRADE_IN_PROGRESS", message, retryable=True, retry_after_ms=CHANGE_BACKOFF_MS
    )


def program_too_old(nodes: Iterable[NodeId], version: int) -> Refusal:
    """Refuse an upgrade or a new member, because the release on `nodes` does not support this cluster version."""
    message = f"the bankd release on {_names(nodes)} does not support cluster version {version}"
    return _change_refused(PROGRAM_TOO_OLD, message, nodes)


def not_connected(nodes: Iterable[NodeId], version: int) -> Refusal:
    message = (
        f"{_names(nodes)} cannot be reached, so it is not known whether every member supports cluster version {version}"
    )
    return _change_refused("MEMBER_NOT_CONNECTED", message, nodes)


def only_learns(node_id: NodeId) -> Refusal:
    return _change_refused(
        "ONLY_LEARNS", f"{node_id} is a learner by its own configuration, and cannot become a voter", (node_id,)
    )


def folder_is_shared() -> Refusal:
    message = (
        "processes share the folder of this bank, and none could take over once it has a second node "
        "(close the bank in every process, and run `bankd serve FOLDER` without --shared)"
    )
    return _change_refused("FOLDER_IS_SHARED", message, ())


def folder_waits_for_backup() -> Refusal:
    message = (
        "this bank answers only with what its backup has, which a cluster of several nodes cannot do "
        "(stop it, and run `bankd serve FOLDER --no-backup-wait`; a cluster's clients call `bank.backup.wait`)"
    )
    return _change_refused("FOLDER_WAITS_FOR_BACKUP", message, ())


def opposite_wanted() -> Refusal:
    return _change_refused("OPPOSITE_WANTED", "a later call has requested the opposite change", ())


def quorum_would_be_lost(voters: Iterable[NodeId], unreachable: Iterable[NodeId]) -> Refusal:
    message = f"the voters would be {_names(voters)}, without a majority while {_names(unreachable)} cannot be reached or has stalled: nothing could be written"  # noqa: E501
    return _change_refused("QUORUM_WOULD_BE_LOST", message, unreachable)


def no_voter_left(leaving: Iterable[NodeId]) -> Refusal:
    return _change_refused("NO_VOTER_LEFT", f"without {_names(leaving)} the cluster would have no voters", leaving)


def votes_already(node_id: NodeId) -> Refusal:
    return _change_refused("VOTES_ALREADY", f"{node_id} is a voter, and a voter cannot become a learner", (node_id,))


def node_not_seen(node_id: NodeId) -> Refusal:
    return _change_refused("NODE_NOT_SEEN", f"no running node has the name {node_id}", (node_id,), is_transient=True)


def former_member(node_id: NodeId) -> Refusal:
    message = f"{node_id} was removed, and cannot return with its old data directory"
    return _change_refused("FORMER_MEMBER", message, (node_id,), is_transient=True)


def _retryable(code: Code, reason: str, message: str, leader_id: NodeId | None = None) -> Refusal:
    return Refusal(code, reason, message, retryable=True, leader_id=leader_id or "")


def _change_refused(reason: str, message: str, nodes: Iterable[NodeId], *, is_transient: bool = False) -> Refusal:
    """Refuse a membership change. With `is_transient`, a retry may succeed, because gossip can bring news soon."""
    wait_ms = CHANGE_BACKOFF_MS if is_transient else 0
    metadata = {"nodes": ",".join(sorted(nodes))}
    return Refusal(
        Code.FAILED_PRECONDITION, reason, message, retryable=is_transient, metadata=metadata, retry_after_ms=wait_ms
    )


def _names(nodes: Iterable[NodeId]) -> str:
    return ", ".join(sorted(nodes)) or "none"
