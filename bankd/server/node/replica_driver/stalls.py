"""Notice a member that responds, but no longer stores or applies the log.

Such a member looks alive, because heartbeats need no disk. But it does not help to commit, so restarting another node
may stop all writes. The lag in entries is no reliable sign: a busy follower is thousands behind for a moment, and a
hung one on a quiet day only three. So a member *stalls* if it lacks an entry that was committed STALL_S ago.

Each node checks itself, and learns the leader's progress by gossip. The leader also checks its followers, because their
acknowledgements may be lost.

A node also stands still if it stores the log, but an entry waits for a read of a history file that fails, or that
makes no progress. A leader whose lookup of old ids makes no progress gives way to another node, too.
"""

import logging
from collections import deque
from typing import Final

from bankd.core.gossip.core import Mesh
from bankd.core.ledger.spilled import RowsWanted
from bankd.core.replica.core import Replica
from bankd.status import Shortage
from bankd.types import LogIndex, NodeId, Term

log = logging.getLogger("bankd.node.stalls")

STALL_S: Final = 5  # A follower that works is milliseconds behind, or about a second during an election.
SAMPLE_INTERVAL_S: Final = 1

# A stall is reported as a `Shortage`, like a full disk, so that `cluster health` fails for it, too.
DISK_HANGS: Final = Shortage(
    "log", f"has stopped storing: its disk has not finished a write for {STALL_S} s", refuses_writes=True
)
FALLS_BEHIND: Final = Shortage("log", f"has not stored writes that were committed {STALL_S} s ago", refuses_writes=True)
READ_HANGS: Final = Shortage(
    "history", f"applies no writes: its disk has not finished a read for {STALL_S} s", refuses_writes=True
)
LOOKUP_HANGS: Final = Shortage(
    "history", f"cannot look up old ids: its disk has not finished a read for {STALL_S} s", refuses_writes=True
)


class Stalls:
    """Remembers how far the log was committed during the last STALL_S. `tick_s` is the length of Raft's tick."""

    def __init__(self, replica: Replica, mesh: Mesh, tick_s: float) -> None:
        self._replica, self._raft, self._mesh = replica, replica.raft, mesh
        # Wait for at least two ticks, because the first may come right after a write has begun.
        self._stall_ticks = max(2, round(STALL_S / tick_s))
        # Samples are counted, not timed. So a node that was suspended does not blame others for its own pause.
        count = STALL_S // SAMPLE_INTERVAL_S + 1  # Six samples span five intervals.
        # Each sample is (term, commit index). The first is the oldest, and was taken about STALL_S ago.
        self._samples = deque([(Term(0), LogIndex(0))] * count, maxlen=count)
        self._awaited = deque[RowsWanted | None]([None] * count, maxlen=count)  # `awaited_rows` at each sample
        self._lookups = self._awaited.copy()  # `awaited_lookup` at each sample
        self._row_steps = deque([0] * count, maxlen=count)
        self._next_sample_s = float("-inf")
        self._logged: Shortage | None = None  # the stall that was logged last; None while there is none

    def tick(self, now_s: float, row_steps: int) -> None:
        """Take a sample if one is due, and log when this node begins or ceases to stall.

        `row_steps` counts the finished steps of all reads that entries may wait for.
        """
        if now_s < self._next_sample_s:
            return
        self._next_sample_s = now_s + SAMPLE_INTERVAL_S
        self._samples.append((self._raft.term, max(self._raft.commit_index, self.leader_applied_index)))
        self._awaited.append(self._replica.awaited_rows)
        self._lookups.append(self._replica.awaited_lookup)
        self._row_steps.append(row_steps)
        if (stall := self.own or self.hung_read) is self._logged:
            return
        self._logged = stall
        if stall is None:
            log.info("log_resumed node=%s", self._raft.node_id)
        else:
            log.warning("log_stalled node=%s why=%r", self._raft.node_id, f"this node {stall.text}")

    @property
    def leader_applied_index(self) -> LogIndex:
        """The index that the leader has applied according to gossip, or 0 if that is not known."""
        leader_id = self._raft.leader_id
        leader = None if leader_id is None else self._mesh.members.get(leader_id)
        return LogIndex(0) if leader is None else leader.claim.applied_index

    @property
    def disk_hangs(self) -> bool:
        return self._raft.is_disk_stalled(self._stall_ticks)

    @property
    def hung_read(self) -> Shortage | None:
        """The stall if the next entry or a held write has waited for one read since the oldest sample, or None.

        It is no stall if a step has ended since, because a read of thousands of old ids may take long on a sound disk.
        """
        if self._row_steps[0] != self._row_steps[-1]:
            return None
        awaited, lookup = self._awaited[0], self._lookups[0]
        if awaited is not None and awaited is self._replica.awaited_rows:
            return READ_HANGS
        return LOOKUP_HANGS if lookup is not None and lookup is self._replica.awaited_lookup else None

    @property
    def cannot_apply(self) -> bool:
        """Whether a read that a write needs hangs, or has failed. Another node should then lead."""
        return self.hung_read is not None or self._replica.is_stuck

    @property
    def last_reachable_index(self) -> LogIndex | None:
        """The last entry that this node can apply while its disk hangs or fails, or None if the disk works."""
        if self.hung_read is READ_HANGS or self._replica.is_stuck:
            return self._replica.ledger.applied_index
        return self._raft.commit_index if self.disk_hangs else None

    @property
    def own(self) -> Shortage | None:
        """Why this node stalls, or None. Only a voter is expected to keep up with the leader."""
        raft = self._raft
        if self.disk_hangs:
            return DISK_HANGS
        _, old_commit_index = self._samples[0]
        # A voter that is refilling has lost entries, and counts in no quorum until it has them again.
        if raft.node_id not in raft.configuration.voters or raft.is_refilling:
            return None
        # Stored entries beyond the commit index do not count, because they may be those of a former leader.
        stored_index = min(raft.stable_index, raft.commit_index)
        return FALLS_BEHIND if stored_index < old_commit_index else None

    @property
    def followers(self) -> frozenset[NodeId]:
        """On the leader, the other members that are stalled."""
        return frozenset(peer for peer, view in self._raft.progress.items() if self.is_overdue(view.match_index))

    def is_overdue(self, match_index: LogIndex) -> bool:
        """On the leader, return whether a follower with this match index is stalled."""
        term, old_commit_index = self._samples[0]
        # A leader that was elected after the sample has yet to learn the match indexes.
        return term == self._raft.term and match_index < old_commit_index
