"""Predict what a node would do if it started with a data directory, from the files that verify.py has checked.

This module calls the same decision function as a starting node (storage/replica/start_decision.py). It adds the cases
in which startup fails because of an unusable file: META is damaged, a file is unreadable, or a file belongs
to another node or cluster. A directory that is marked as a copy does not start either.

A node replaces a damaged log with an empty one only if it still knows its term and vote. The node is then refilling.

A damaged newest snapshot loses nothing, as long as the node can start from the log and an older snapshot, or from the
log alone. If the node took the damaged snapshot itself, its log has the same entries. If a leader sent it, the node
never acknowledged anything beyond the end of its log.

Limits: a starting node reads the first members from its configuration file. This module lacks that file, and takes
the voters from the newest snapshot whose header can be read, or from the first configuration in the log. If there is
neither, it assumes that other nodes exist.
"""

from collections.abc import Sequence
from enum import Enum, unique
from typing import Final

import attrs

from bankd.base.text.units import counted
from bankd.core.raft.messages import EntryType
from bankd.errors import ProtocolError
from bankd.recovery.log_check import LogCheck
from bankd.recovery.small_files import FileCheck
from bankd.recovery.snapshot_check import SnapshotCheck, newest_sound
from bankd.storage.files.file_names import COPY
from bankd.storage.files.identity import Identity
from bankd.storage.log.damaged_log import RefillMarker
from bankd.storage.log.segment import Owner
from bankd.storage.log.state_file import StateFound
from bankd.storage.replica.start_decision import Action, StartFacts, decide_start
from bankd.types import LogIndex, NodeId
from bankd.wire.entries import decode_configuration


@unique
class Outcome(Enum):
    """The predicted result of starting the node. The values appear in the JSON output."""

    NEW = "new"  # nothing was ever written
    WHOLE = "whole"  # the node starts normally
    REFILLING = "refilling"
    REFUSED = "refused"


@attrs.frozen
class Start:
    """What a node would do at its start, and from which snapshot it would begin, if any."""

    outcome: Outcome
    snapshot: SnapshotCheck | None
    sentence: str  # the explanation that the report prints


@attrs.frozen
class Evidence:
    """The results of the file checks, from which the start is predicted.

    A `FileCheck` has report `lines` if its file exists, and a `content` if the file could also be read.
    """

    identity: Identity | None  # None if META is missing or damaged
    marker: FileCheck[RefillMarker]  # the file REFILL, which exists while a node is refilling
    log: LogCheck
    state: FileCheck[StateFound]  # the file `wal/STATE`, a copy of the term and vote
    snapshots: Sequence[SnapshotCheck]  # oldest first, including damaged ones
    known_peers: frozenset[NodeId]  # the nodes in the file PEERS
    history_damaged: bool = False  # a history file is damaged or missing
    original_address: str | None = None  # if the file COPY marks this as a copy: where the original node was running

    @property
    def newest(self) -> SnapshotCheck | None:
        return newest_sound(self.snapshots)

    @property
    def unfinished_refill(self) -> RefillMarker | None:
        """The REFILL marker, if the node stopped after writing it, and before replacing its log."""
        marker = self.marker.content
        return None if marker is None or marker.has_new_log(self.log.last_sequence) else marker

    @property
    def snapshots_obstacle(self) -> str | None:
        """Why the snapshots prevent a start, or None.

        If the REFILL marker has `state_is_void`, the node discards its snapshots without reading them.
        """
        if self.unfinished_refill is not None and self.unfinished_refill.state_is_void:
            return None
        return next(
            (f"{snapshot.file} belongs to another cluster" for snapshot in self.snapshots if snapshot.is_foreign), None
        )

    @property
    def log_obstacle(self) -> str | None:
        """Why the log prevents a start, or None. A node does not read a log that REFILL marks for replacement."""
        return self.log.stops if self.unfinished_refill is None else None

    @property
    def state_obstacle(self) -> str | None:
        """Why `wal/STATE`, the copy of the term and vote, prevents a start, or None."""
        state, identity = self.state, self.identity
        if state.content is None:
            return f"the disk cannot read {state.file}" if state.lines else None
        record = state.content.newest
        if record is None or identity is None or record.owner == Owner.of(identity):
            return None
        return f"{state.file} belongs to {record.owner}"

    @property
    def state_doubt(self) -> str | None:
        """Why `wal/STATE` alone does not establish the term and vote, or None if it does.

        The text follows the word "expected" in a message.
        """
        return f"{self.state.file}, which is missing" if self.state.content is None else self.state.content.doubt


NEW: Final = Start(Outcome.NEW, None, "as a new node: nothing was ever written here")
_REFILLED: Final = "as a refilling node: it does not vote until a leader has sent it all data again"


def continues_snapshot(log: LogCheck, snapshot: SnapshotCheck) -> bool:
    """Whether the log continues this snapshot."""
    return log.recovered.continues(snapshot.index, snapshot.term)


def begins_too_late(log: LogCheck, newest: SnapshotCheck | None) -> bool:
    """Whether entries are missing between the newest sound snapshot and the log."""
    return log.begins_too_late(LogIndex(0) if newest is None else newest.index)


def forecast_start(evidence: Evidence) -> Start:
    """Predict the start of a node from a directory that has been used before."""
    if evidence.identity is None:
        return _refused("META does not say which node's directory this is")
    if evidence.original_address is not None:
        return _refused(
            f"this is a copy of the node that was found running at {evidence.original_address}; "
            f"if this one is the real node, stop the other permanently and delete the file {COPY}"
        )
    if evidence.marker.lines and evidence.marker.content is None:  # The file exists, but is unreadable.
        return _refused(f"the disk cannot read {evidence.marker.file}")
    obstacle = evidence.snapshots_obstacle or evidence.log_obstacle
    if obstacle is not None:
        return _refused(obstacle)
    facts = _start_facts(evidence, evidence.identity.node_id)
    decision = decide_start(facts)
    if decision.action is Action.REFUSE:
        return _refused(_with_advice(evidence, decision.refusal))
    if evidence.state_obstacle is not None:
        return _refused(evidence.state_obstacle)
    if decision.action is Action.REPLACE_LOG:
        return _with_new_log(evidence, state_is_void=decision.state_is_void)
    description = _describe_start(evidence, decision.action)
    if not evidence.marker.lines:  # There is no REFILL file.
        return Start(Outcome.WHOLE, evidence.newest, f"{description}{_history_repair(facts, evidence.newest)}")
    return Start(Outcome.REFILLING, evidence.newest, f"{description}, {_describe_refill(evidence.marker)}")


def _start_facts(evidence: Evidence, node_id: NodeId) -> StartFacts:
    log = evidence.log
    newest = evidence.newest
    return StartFacts(
        node_id=node_id,
        voters=_voters(evidence) | evidence.known_peers,
        unfinished=evidence.unfinished_refill,
        snapshot=None if newest is None else (newest.index, newest.term),
        log=log.recovered if log.is_readable and not begins_too_late(log, newest) else None,
    )


def _history_repair(facts: StartFacts, newest: SnapshotCheck | None) -> str:
    """Say how the snapshot's damaged history files get repaired, or return "" if none is damaged."""
    if newest is None or not newest.lacks_history:
        return ""
    if facts.voters == {facts.node_id}:
        return "; copy each damaged history file from a backup: no other node has it"
    return "; the node gets each damaged history file from another one"


def _with_advice(evidence: Evidence, refusal: str) -> str:
    """Add what the operator should do to the reason why the node refuses to start."""
    if evidence.unfinished_refill is None:
        # If the log is intact, the node may lack only a history file of its snapshot. Copying that file loses nothing,
        # whereas restoring a whole backup would lose the writes since then.
        if evidence.history_damaged and evidence.log.is_readable:
            return f"{refusal}; copy each damaged history file from a backup"
        return f"{refusal}; restore a backup"
    marker = evidence.marker.file
    return f"{marker} is damaged, and {refusal}; if nothing else is wrong, move {marker} out of the data directory"


def _with_new_log(evidence: Evidence, *, state_is_void: bool) -> Start:
    """Predict a start that replaces the log. With `state_is_void`, the node discards its snapshots, too."""
    if evidence.state_doubt is not None:
        return _refused(f"term and vote are in doubt (expected {evidence.state_doubt}), and it could vote twice")
    newest = None if state_is_void else evidence.newest
    after = "" if newest is None else f" after snapshot {newest.index}"
    return Start(Outcome.REFILLING, newest, f"with an empty log{after}, {_describe_refill(evidence.marker)}")


def _describe_refill(marker: FileCheck[RefillMarker]) -> str:
    why = None if marker.content is None else marker.content.reason
    return _REFILLED if why is None else f"{_REFILLED} (reason: {why})"


def _refused(why: str) -> Start:
    return Start(Outcome.REFUSED, None, f"none: {why}")


def _voters(evidence: Evidence) -> frozenset[NodeId]:
    """Return the voters from a snapshot header, or else from the log. The set is empty if they are unknown."""
    snapshots = (evidence.newest, *reversed(evidence.snapshots))
    headers = (snapshot.header for snapshot in snapshots if snapshot is not None and snapshot.header is not None)
    header = next(headers, None)
    first_in_log = next((entry.body for entry in evidence.log.entries if entry.type is EntryType.CONFIG), b"")
    body = first_in_log if header is None else header.configuration
    try:
        return decode_configuration(body)[0].voters
    except ProtocolError:
        return frozenset()


def _describe_start(evidence: Evidence, action: Action) -> str:
    newest = evidence.newest
    last_index = LogIndex(evidence.log.next_index - 1)
    is_newest = not evidence.snapshots or newest is evidence.snapshots[-1]
    instead = "" if is_newest else ", since the newest snapshot is damaged: nothing is lost"
    if newest is None:
        return f"from {counted(last_index, 'entry', 'entries')} of the log{instead}"
    if action is Action.BEGIN_LOG_AFTER_SNAPSHOT:
        return f"from snapshot {newest.index}; the log does not reach it, and a new one begins after it{instead}"
    return (
        f"from snapshot {newest.index} and {counted(last_index - newest.index, 'entry', 'entries')} of the log{instead}"
    )
