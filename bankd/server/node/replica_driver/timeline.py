"""The latest events that an operator looks for after an incident: leaders, members, failures. The dashboard shows them.

Each event is a one-line message, and is kept only in memory. The node's log has the same events with more detail, and
has them after a restart, too.
"""

from collections import deque
from collections.abc import Callable
from enum import StrEnum, unique
from typing import Final

import attrs

from bankd.core.gossip.messages import MemberState
from bankd.core.gossip.ready import MeshEvent, StateChanged
from bankd.core.raft.messages import Configuration
from bankd.core.raft.ready import ConfigurationChanged, Refilled, RoleChanged
from bankd.core.replica.comparison import DigestsDiffer
from bankd.core.replica.effects import ReplicaEvent
from bankd.types import NodeId, Term

EVENTS_MAX: Final = 200


@unique
class EventKind(StrEnum):
    """The kinds of events. The values appear in the JSON of the dashboard."""

    LEADER = "leader"  # a new leader is known
    LEADERLESS = "leaderless"  # there is no leader until the next LEADER
    MEMBERS = "members"  # the configuration changed
    FAILURE = "failure"
    NOTE = "note"


@attrs.frozen
class TimelineEvent:
    time_ns: int  # since 1970
    kind: EventKind
    text: str


class Timeline:
    """The recent events that the dashboard shows. `events` holds the latest EVENTS_MAX events, the oldest first."""

    def __init__(self, node_id: NodeId, configuration: Configuration, wall_ns: Callable[[], int]) -> None:
        self.events: deque[TimelineEvent] = deque(maxlen=EVENTS_MAX)
        self._node_id = node_id
        self._configuration = configuration
        self._wall_ns = wall_ns
        self._leader: tuple[NodeId, Term] | None = None
        self.add(EventKind.NOTE, f"{node_id} started")

    def add(self, kind: EventKind, text: str) -> None:
        self.events.append(TimelineEvent(self._wall_ns(), kind, text))

    def add_replica_event(self, event: ReplicaEvent) -> None:
        match event:
            case RoleChanged():
                self._add_leader_change(event)
            case ConfigurationChanged(configuration=now):
                self._add_membership_change(now)
            case DigestsDiffer(index=index, nodes=nodes):
                self.add(EventKind.FAILURE, f"the state at log index {index} is not that of {', '.join(nodes)}")
            case Refilled():
                self.add(EventKind.NOTE, f"{self._node_id} has its data again, and votes")
            case _:
                pass

    def add_mesh_event(self, event: MeshEvent) -> None:
        """Add an event if gossip reports that a member's state has changed."""
        if not isinstance(event, StateChanged):
            return
        match event.state:
            case MemberState.SUSPECT:
                by = f" by {event.suspected_by}" if event.suspected_by else ""
                self.add(EventKind.FAILURE, f"{event.node_id} is suspected{by} to be dead")
            case MemberState.DEAD:
                self.add(EventKind.FAILURE, f"{event.node_id} is dead, as far as gossip knows")
            case MemberState.LEFT:
                self.add(EventKind.NOTE, f"{event.node_id} shut down")
            case MemberState.ALIVE:
                self.add(EventKind.NOTE, f"{event.node_id} is alive again")

    def _add_leader_change(self, event: RoleChanged) -> None:
        before = self._leader
        self._leader = None if event.leader_id is None else (event.leader_id, event.term)
        if self._leader is None and before is not None:
            self.add(EventKind.LEADERLESS, f"{before[0]} no longer leads ({event.reason.replace('_', ' ')})")
        elif self._leader not in (None, before):
            self.add(EventKind.LEADER, f"{event.leader_id} leads term {event.term}")

    def _add_membership_change(self, now: Configuration) -> None:
        """Add the effects of a membership change, once it is finished."""
        if now.voters_outgoing:  # still in joint consensus
            return
        before, self._configuration = self._configuration, now
        changes = {
            "can vote": now.voters - before.voters,
            "is a learner, and cannot vote": now.learners - before.learners,
            "is no longer a member": before.members - now.members,
        }
        for what, nodes in changes.items():
            for node_id in sorted(nodes):
                self.add(EventKind.MEMBERS, f"{node_id} {what}")
        if now.version > before.version:
            self.add(EventKind.MEMBERS, f"the cluster version is {now.version}")
