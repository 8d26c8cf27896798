"""Let a voter that lost acknowledged entries count in quorums again. This module is that voter's side of the protocol.

Raft relies on disks that do not forget. A node that knows that its disk lost entries starts as refilling, with a nonce:
a random number other than 0, drawn for this one start. The leader gives it a barrier: the log index that it must reach
before it counts again.

    node with nonce 7                         leader
    any answer, refilling=7          ------>  The nonce is new: forget what this node acknowledged, and set its
                                              barrier to the leader's last index.
                                     <------  appends, snapshots and heartbeats, as for any other follower
                                              A quorum without this node has answered a heartbeat round that started
                                              after the barrier was set:
                                     <------  heartbeat, refilling=7, barrier=40
    answers, refilling=7             ------>
    The log matches this leader's up to 40, durably: `Refilled`. The driver removes the record of the loss from the
    disk and calls `Raft.finish_refill`.
    answers without a nonce          ------>  counts again, from its next acknowledgement on

A refilling node follows the leader, writes and answers, and it adopts new terms. It does not vote or campaign, and the
leader does not count it in any quorum: not for commits, not for reads, and not for check quorum.

Why no committed entry is lost. An *old* acknowledgement is one that the node sent before the loss.

1. An old acknowledgement can still be in the network, and commit its entry. So the barrier is the leader's last index,
   not its commit index: no old acknowledgement to this leader is beyond it. The node does not vote until it has that
   entry again, so it cannot help to elect a leader without it.
2. Old acknowledgements to leaders of earlier terms: this leader was elected without a vote that the node gave after
   the loss, and the node still had its complete log when it gave any earlier vote. So the leader has every entry that
   those acknowledgements can commit (5.4.3, leader completeness).
3. Another leader does not know this barrier, and may not have the same entries. So a new term resets the barrier and
   the match index.
4. Old acknowledgements to leaders of later terms do not exist. A later leader needs a quorum, and each quorum has a
   member other than this node that answered the heartbeat round in this term, after the barrier was set. A deposed
   leader that does not know it yet can set barriers, but gets no quorum for its round, and so never sends them.
5. The nonce says which start a barrier belongs to, so a barrier for an earlier loss cannot end this refill. The leader
   forgets a follower's progress whenever the nonce in its answers changes, also to or from "no nonce". Suppose that a
   delayed answer from before the loss arrives, without a nonce. The leader starts over with the follower. The next
   answer has the nonce again, so the leader starts over once more, with a later barrier. That costs messages, but no
   entries.

Older copies. The node must be certain of its term and vote, or it could vote twice. It cannot be certain if its data
directory is an older copy (`copied`): it may have voted in a later term for a node that does not lead yet. So the
copy waits for a barrier that is `unanimous`, which means two things:

- *Every* other voter has answered the round in this term. So none of them was then a candidate in a later term, and
  one that campaigns afterwards does not have the forgotten vote.
- Every other voter has the barrier entry. This covers a voter that was removed from the cluster. The heartbeat round
  does not ask that node, so it may still be a candidate that holds the forgotten vote. The voters reject it in either
  case: its log is shorter than theirs, or it is the same log, which excludes it from the cluster (see `election`).

While a membership change is not committed, the voters that it adds or removes count as voters here, since a quorum may
still elect them.

The driver must pass `copied` if term and vote may be old, and must never use a nonce twice. The node stays refilling
over restarts, each with a new nonce, until the record of the loss is removed from the disk.

Limits: no leader can be elected while a quorum of the voters is refilling. In a cluster of one or two voters, a
refilling node can never finish, because there is no quorum without it: the driver must refuse to start it. An older
copy does not count again while another voter is away.

Sources: paper 5.4.3; Liskov and Cowling, "Viewstamped Replication Revisited" (2012), 4.3 (recovery with a nonce);
Alagappan et al., "Protocol-Aware Recovery for Consensus-Based Storage" (FAST 2018).
"""

import attrs

from bankd.core.raft.messages import HeartbeatRequest
from bankd.types import LogIndex, Term


@attrs.define(eq=False)
class Refill:
    """The progress of a refilling node.

    Invariant: the match index and the barrier come from the one leader of `_term`, and mean nothing in another term.
    """

    nonce: int
    copied: bool = False  # the directory is an older copy: term and vote may be old
    is_done: bool = False
    _term: Term = Term(0)
    _match_index: LogIndex = LogIndex(0)
    _barrier_index: LogIndex = LogIndex(0)  # 0: not known yet

    def record_match(self, term: Term, index: LogIndex) -> None:
        """Record that the log equals that of the leader of `term` up to `index`, durable or not."""
        self._enter(term)
        self._match_index = max(self._match_index, index)

    def learn_barrier(self, message: HeartbeatRequest) -> None:
        """Record the barrier, if it belongs to this start and enough voters have confirmed it."""
        if message.refilling == self.nonce and (message.unanimous or not self.copied):
            self._enter(message.term)
            self._barrier_index = message.barrier_index

    def match_index(self, term: Term) -> LogIndex:
        """Return up to which index the log is known to equal that of the leader of `term`."""
        return self._match_index if term == self._term else LogIndex(0)

    def take_reached_barrier(self, term: Term, stable_index: LogIndex) -> LogIndex | None:
        """Return the barrier, once, when the log matches and is durable up to it."""
        barrier_index = self._barrier_index
        if self.is_done or not 0 < barrier_index <= min(self.match_index(term), stable_index):
            return None
        self.is_done = True
        return barrier_index

    def _enter(self, term: Term) -> None:
        if term != self._term:
            self._term = term
            self._match_index = self._barrier_index = LogIndex(0)
