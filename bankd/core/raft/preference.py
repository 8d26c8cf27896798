"""Decide when a leader hands over to one of `raft.preferred_leaders`.

`raft.preferred_leaders` is a setting that names the nodes which should lead. A task of the node calls `check`
periodically, and starts the transfer that it suggests.

The handover is an ordinary leadership transfer, so elections and the protocol know nothing of the preference. Each
transfer pauses the writes, so two rules prevent flapping:

- The target must have been *prompt* for PROMPT_S: at each check, it had acknowledged all that was committed at the
  check before. That excludes a node that is down, has just restarted, or has a slow disk or link. But if no entries
  are committed, even a slow node catches up and looks prompt. So a node that has responded and still failed this test
  is *late*, and stays so until it acknowledges a new entry in time. A node that every commit needs passes the test
  however slow it is. That is deliberate: to a far leader, all followers look slow, and it must still hand over.
- Some faults show only once the target leads, and the target's own configuration may prefer another node. So this node
  doubles its wait after a handover that fails, or whose target loses the lead within PROBATION_S. A handover that lasts
  resets the wait.
"""

from collections.abc import Sequence, Set
from typing import Final

import attrs

from bankd.core.raft.status import RaftStatus
from bankd.types import LogIndex, NodeId, Term

PROMPT_S: Final = 5.0
PROBATION_S: Final = 60.0
WAIT_S_MIN: Final = 5.0
WAIT_S_MAX: Final = 600.0


@attrs.frozen
class Handover:
    target: NodeId
    term: Term  # in which the target should lead
    began_s: float


class LeaderPreference:
    """The handovers of one node that is not preferred itself."""

    def __init__(self, raft: RaftStatus, preferred: Sequence[NodeId]) -> None:
        self._raft = raft
        self._preferred = list(dict.fromkeys(preferred))  # A target that has failed moves to the end.
        self._prompt_since_s: dict[NodeId, float] = {}  # since when each candidate is prompt, in order of preference
        self._due_index = LogIndex(0)  # the commit index at the last check, which peers must have by the next one
        self._is_due_index_new = False  # whether the commit index advanced between the last two checks
        self._late: set[NodeId] = set()  # peers that responded, but lacked the newest entry when it was due
        self._on_probation: Handover | None = None  # the last handover, until it has failed or lasted
        self.wait_s = WAIT_S_MIN  # between a failed handover and the next attempt
        self.failures = 0
        self._not_before_s = 0.0  # the earliest time for the next attempt

    def check(self, now_s: float, unfit: Set[NodeId]) -> NodeId | None:
        """Return the node to hand over to now, if any. Call this regularly, but not while that transfer runs.

        Each call reviews the last handover, updates which peers are late and which are prompt, and then picks the most
        preferred peer that has been prompt for long enough.

        `unfit` are nodes that must not lead for a reason that Raft does not know, such as a full disk.
        """
        raft = self._raft
        if self._on_probation is not None:
            self._review(self._on_probation, now_s)
        if self._is_due_index_new:  # Without a new entry, a peer that was late stays late.
            responding = {
                peer: progress
                for peer, progress in raft.progress.items()
                if progress.recent_active and peer not in unfit
            }
            self._late = {peer for peer, progress in responding.items() if progress.match_index < self._due_index}
        self._prompt_since_s = {peer: self._prompt_since_s.get(peer, now_s) for peer in self._prompt_voters(unfit)}
        self._is_due_index_new = raft.commit_index > self._due_index
        self._due_index = raft.commit_index
        is_changing_members = raft.configuration_index > raft.commit_index or raft.configuration.voters_outgoing
        if now_s < self._not_before_s or is_changing_members:
            return None
        target = next((peer for peer, since_s in self._prompt_since_s.items() if now_s - since_s >= PROMPT_S), None)
        if target is not None:
            self._on_probation = Handover(target, Term(raft.term + 1), now_s)
        return target

    def _prompt_voters(self, unfit: Set[NodeId]) -> list[NodeId]:
        """Return the preferred voters that keep up with this leader. There are none if this node does not lead."""
        if not self._raft.can_serve:
            return []
        keep_up = {
            peer
            for peer, progress in self._raft.progress.items()
            if progress.recent_active
            and progress.match_index >= self._due_index
            and not (progress.refilling or progress.applies_backlog)
        }
        eligible = (keep_up & self._raft.configuration.voters) - unfit - self._late
        return [peer for peer in self._preferred if peer in eligible]

    def _review(self, handover: Handover, now_s: float) -> None:
        """End the probation if the handover has failed, or has lasted."""
        raft = self._raft
        if raft.leader_id is None:
            return  # An election is running, so the result is not known yet.
        if (raft.leader_id, raft.term) != (handover.target, handover.term):
            self._on_probation = None
            self.wait_s = min(2 * self.wait_s, WAIT_S_MAX)
            self.failures += 1
            self._not_before_s = now_s + self.wait_s
            # The stable sort moves only the target to the end.
            self._preferred.sort(key=lambda peer: peer == handover.target)
        elif now_s - handover.began_s >= PROBATION_S:
            self._on_probation = None
            self.wait_s = WAIT_S_MIN
