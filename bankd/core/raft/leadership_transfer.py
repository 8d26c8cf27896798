"""Transfer leadership to another voter: the leader's side (thesis 3.10).

1. The leader refuses new proposals, so that the target can catch up.
2. When the target's log is durable up to the leader's last entry, the leader sends `TimeoutNow`. The target campaigns
   immediately, and voters accept the campaign although they still hear a leader.
   While a membership change is uncommitted, the leader holds `TimeoutNow` back. The change may have to be reverted, and
   only this leader can do that (R13).
   A target with a long backlog of committed entries applies them first (`Election.on_timeout_now`). If no target is
   named, the leader prefers a voter without a backlog.
3. The target's vote request has a newer term, and the old leader steps down. If that does not happen within an
   election timeout, the leader continues as before.

A refilling voter cannot be the target.

See tests/FAULTS.md for R13.
"""

from collections.abc import Set

from bankd.core.raft.errors import InvalidTransferTarget
from bankd.core.raft.messages import TimeoutNow
from bankd.core.raft.ready import LeadershipTransferAborted
from bankd.core.raft.replication import Replication
from bankd.core.raft.state import State
from bankd.types import NodeId


class LeadershipTransfer:
    """The transfer in progress on a leader. `target` is None if there is none."""

    __slots__ = ("_begun_tick", "_replication", "_state", "_timeout_now_sent", "target", "unfit")

    def __init__(self, state: State, replication: Replication) -> None:
        self._state = state
        self._replication = replication
        self._begun_tick = 0
        self._timeout_now_sent = False
        self.target: NodeId | None = None
        self.unfit: Set[NodeId] = frozenset()  # chosen only if no other voter responds

    def start(self, target: NodeId | None) -> None:
        """Start a transfer to `target`, or to the voter that can lead soonest if it is None.

        This replaces a transfer to another target. A transfer to the same target continues.

        Raises:
            InvalidTransferTarget: `target` is not another voter, or it is refilling.
        """
        target = target if target is not None else self._soonest_ready()
        if target is None or target not in self._eligible_targets:
            raise InvalidTransferTarget(target)
        if self._replication.progress[target].refilling:
            raise InvalidTransferTarget(target, is_refilling=True)
        if target != self.target:
            self.target = target
            self._begun_tick = self._state.now_tick
            self._timeout_now_sent = False

    def send_timeout_now(self) -> None:
        """Tell the target to campaign, once, when it has the whole log."""
        if self.target is None or self._timeout_now_sent:
            return
        state = self._state
        if state.configurations.newest.index > state.log.commit_index:  # A membership change is uncommitted.
            return
        if self._replication.progress[self.target].match_index == state.log.last_index:
            state.send(TimeoutNow(self.target, state.node_id, state.term))
            self._timeout_now_sent = True

    def tick(self) -> None:
        """Abort the transfer after an election timeout."""
        if self._state.now_tick - self._begun_tick >= self._state.options.election_ticks:
            self.abort()

    def abort(self) -> None:
        """Abort the transfer, if there is one, and continue to lead."""
        if self.target is not None:
            self._state.outbox.events.append(LeadershipTransferAborted(self.target))
            self.target = None

    def stop(self) -> None:
        """Forget the transfer: this node no longer leads."""
        self.target = None

    @property
    def _eligible_targets(self) -> list[NodeId]:
        """The other voters, without those that the current change removes."""
        return sorted(self._state.configuration.voters - {self._state.node_id})

    def _soonest_ready(self) -> NodeId | None:
        """Return the voter that can lead soonest, or None. The sort key lists the criteria by priority."""
        active = self._replication.active_members
        progress = self._replication.progress
        preferred = self._state.options.preferred_leaders
        return max(
            [peer for peer in self._eligible_targets if not progress[peer].refilling],
            key=lambda peer: (
                peer in active,
                peer not in self.unfit,
                not progress[peer].applies_backlog,
                progress[peer].match_index,
                peer in preferred,
            ),
            default=None,
        )
