"""Decide how a node recovers at startup, given what was found in its data directory. This module does no I/O.

Startup (start.py) calls `decide_start` before each step that changes the directory. `bankd verify`
(recovery/start_forecast.py) calls it once, to predict what a start would do. A node that replaces its log must be
"refilled": a leader sends it the lost data again (log/damaged_log.py), and until then it has the marker file REFILL.
The first row that applies decides:

    found                                                     the start
    the node, or a peer, noticed that it lost data            replaces the log *
    REFILL is damaged                                         replaces log and snapshots *
    REFILL announces a new log, and that does not exist yet   replaces the log: an earlier start was interrupted there
    the log is damaged, or begins too late for the snapshot   replaces the log *
    the log does not reach the newest sound snapshot          begins a new log after the snapshot
    anything else                                             continues the log

    * only if a leader can refill the node; otherwise the start refuses, and changes nothing
"""

from enum import Enum, auto, unique

import attrs

from bankd.core.raft.messages import Configuration
from bankd.core.raft.quorum import has_quorum
from bankd.errors import MustRefill
from bankd.storage.log.damaged_log import RefillMarker
from bankd.storage.log.recovery import Recovered
from bankd.types import LogIndex, NodeId, Term


@unique
class Action(Enum):
    REFUSE = auto()
    REPLACE_LOG = auto()  # set it aside, and begin an empty one; a leader must refill the node
    BEGIN_LOG_AFTER_SNAPSHOT = auto()
    CONTINUE_LOG = auto()


@attrs.frozen(kw_only=True)
class StartFacts:
    """What is known of a data directory.

    Attributes:
      voters: all nodes that may be voters, including known peers. It is empty if they are unknown.
      loss: a data loss that the node detected while it was running.
      unfinished: the REFILL marker, if the new log that it announces does not exist yet.
      snapshot: the index and term of the newest intact snapshot.
      log: the recovered log, or None if it is damaged or begins too late. Ignored with `loss` or `unfinished`.
    """

    node_id: NodeId
    voters: frozenset[NodeId]
    loss: MustRefill | None = None
    unfinished: RefillMarker | None = None
    snapshot: tuple[LogIndex, Term] | None = None
    log: Recovered | None = None


@attrs.frozen
class Decision:
    """What a start does with the data directory.

    With `state_is_void`, the snapshots are replaced together with the log. `refusal` says why the start is refused.
    """

    action: Action
    state_is_void: bool = False
    refusal: str = ""


def decide_start(facts: StartFacts) -> Decision:
    """Return what a start does next."""
    if facts.loss is not None:
        # With `began_anew`, the directory was created after the cluster began. It holds nothing worth keeping, so its
        # log is replaced even if no leader can refill the node.
        return _replace_log(facts, state_is_void=facts.loss.state_is_void, needs_leader=not facts.loss.began_anew)
    if facts.unfinished is not None:
        # An intact marker shows that an earlier start has already decided to replace the log.
        marker = facts.unfinished
        return _replace_log(facts, state_is_void=marker.state_is_void, needs_leader=marker.is_damaged)
    if facts.log is None:
        return _replace_log(facts, state_is_void=False, needs_leader=True)
    if facts.snapshot is None or facts.log.continues(*facts.snapshot):
        return Decision(Action.CONTINUE_LOG)
    return Decision(Action.BEGIN_LOG_AFTER_SNAPSHOT)


def _replace_log(facts: StartFacts, *, state_is_void: bool, needs_leader: bool) -> Decision:
    """Decide to replace the log.

    With `needs_leader`, refuse if no leader can refill the node, since the log may be the only copy.
    """
    refusal = why_not_refillable(facts.node_id, facts.voters) if needs_leader else None
    if refusal is not None:
        return Decision(Action.REFUSE, refusal=refusal)
    return Decision(Action.REPLACE_LOG, state_is_void)


def why_not_refillable(node_id: NodeId, voters: frozenset[NodeId]) -> str | None:
    """Return why no leader can refill this node, or None if the other voters form a quorum or are unknown."""
    if not voters or has_quorum(Configuration(voters), voters - {node_id}):
        return None
    who = "is the only voter" if len(voters) == 1 else f"is one of only {len(voters)} voters"
    return f"{node_id} {who}, so no leader can refill it"
