"""Compare state digests with the other nodes, to detect that this node's state is wrong.

Nodes with the same log index must have the same state digest (S3). A bug, a memory error or a damaged snapshot can
break that, and a node can find out only from the others.

1. Every few seconds the leader sends its applied index and its digest at that index, if the index has changed.
2. Each node that receives this from the leader of its term sends its own digest at that index to all others, as soon
   as it has applied it. It remembers only the newest index that the leader has sent.
3. Each node decides only about itself. It has *diverged* if a majority of the voters, without itself, have one digest
   and its own is different. In a joint configuration this takes a majority of both sets of voters.

With three voters, one that differs detects it if it hears from both others. With four, it must hear from all three.
With five, two that differ both detect it, because the other three agree. If fewer respond, or with one or two voters,
it is unknown which state is wrong: nodes report that digests differ, and none is quarantined. Learners compare
themselves with the voters, and do not count.

Rules:
- A `DigestNotice` is not a Raft message. It changes no term or role, and does not count as a sign of life.
- It counts only in its own term, and only from a member. A notice for an older index than the sender's last is
  ignored.

Invariant: at most one notice of each member is kept, of the current term.
Invariant: at most one digest can have a majority against this node, because two majorities share a voter.

Limits: a lost notice is not sent again, and an index is compared once in a term. The next comparison makes up for
that; in an idle cluster it comes after the next write. A node that lags behind is compared when it has caught up. A
balance that changed in memory is noticed when an entry changes it next. Two nodes that received the same wrong
snapshot agree.

See docs/reference/guarantees.md for S3.
"""

from collections.abc import Callable
from typing import Final

import attrs

from bankd.core.raft.quorum import has_quorum
from bankd.core.raft.status import RaftStatus
from bankd.types import LogIndex, NodeId, Term

DIGEST_BYTES: Final = 16
DIGESTS_KEPT: Final = 65_536  # some ten seconds at the highest rate of entries; an audit needs about one


@attrs.frozen
class DigestNotice:
    """The state digest of `sender` after `index`. From the leader it also asks the others for theirs."""

    to: NodeId
    sender: NodeId
    term: Term
    index: LogIndex
    digest: bytes


@attrs.frozen
class DigestsDiffer:
    """The state of `nodes` after `index` differs from this node's. It is unknown which one is wrong."""

    index: LogIndex
    nodes: tuple[NodeId, ...]


@attrs.frozen
class Diverged:
    """This node's state after `index` is wrong: its digest is `own`, and a majority has `theirs`."""

    index: LogIndex
    own: bytes
    theirs: bytes


class Comparison:
    """Compares the digests. `digest_at` returns this node's digest after an index, or None if it has none."""

    def __init__(self, raft: RaftStatus, digest_at: Callable[[LogIndex], bytes | None]) -> None:
        self.diverged: Diverged | None = None  # once set, it stays
        self.has_output = False  # `take_output` has something, or `diverged` was just set
        self.is_waiting_for_index = False  # the leader asked for an index that is not applied yet
        self._raft = raft
        self._digest_at = digest_at
        self._term = raft.term
        self._newest: dict[NodeId, tuple[LogIndex, bytes]] = {}  # of each member, this node included, in this term
        self._reported: DigestsDiffer | None = None
        self._notices: list[DigestNotice] = []
        self._events: list[DigestsDiffer] = []

    def start(self, applied_index: LogIndex) -> None:
        """Start a comparison at this index, which the leader has applied, unless this term has already compared it."""
        self._enter_term()
        if self._index_of(self._raft.node_id) < applied_index:
            self._send_digest(applied_index)

    def receive(self, notice: DigestNotice) -> None:
        """Handle a notice from a peer."""
        self._enter_term()
        if notice.term != self._term or notice.sender not in self._others():
            return
        if notice.index <= self._index_of(notice.sender):
            return  # repeated or reordered
        self._newest[notice.sender] = notice.index, notice.digest
        self.update()

    def update(self) -> None:
        """Send the digest that the leader asked for last, if its index is applied, and check for divergence."""
        self._enter_term()
        leader_id, node_id = self._raft.leader_id, self._raft.node_id
        if leader_id is None or leader_id not in self._newest:
            return
        asked = self._index_of(leader_id)
        if self._index_of(node_id) < asked:
            self._send_digest(asked)
        else:
            self._check_divergence(*self._newest[node_id])

    def take_output(self) -> tuple[tuple[DigestNotice, ...], tuple[DigestsDiffer, ...]]:
        """Return the notices to send, and the events, since the last call."""
        output = tuple(self._notices), tuple(self._events)
        self._notices.clear()
        self._events.clear()
        self.has_output = False
        return output

    def _enter_term(self) -> None:
        """Drop the notices of an older term."""
        if self._term != self._raft.term:
            self._term = self._raft.term
            self._newest.clear()
            self.is_waiting_for_index = False

    def _index_of(self, node: NodeId) -> LogIndex:
        """Return the log index of a node's newest digest in this term, or -1 if there is none."""
        newest = self._newest.get(node)
        return LogIndex(-1) if newest is None else newest[0]

    def _others(self) -> list[NodeId]:
        configuration = self._raft.configuration
        members = configuration.voters | configuration.voters_outgoing | configuration.learners
        return sorted(members - {self._raft.node_id})

    def _send_digest(self, index: LogIndex) -> None:
        """Send this node's digest after `index` to all others, if it has one."""
        node_id, digest = self._raft.node_id, self._digest_at(index)
        self.is_waiting_for_index = digest is None
        if digest is None:
            return
        self._newest[node_id] = index, digest
        self._notices += [DigestNotice(other, node_id, self._term, index, digest) for other in self._others()]
        self.has_output = True
        self._check_divergence(index, digest)

    def _check_divergence(self, index: LogIndex, own: bytes) -> None:
        """Compare this node's digest after `index` with those received for the same index."""
        differing = {node: theirs for node, (at, theirs) in self._newest.items() if at == index and theirs != own}
        for theirs in differing.values():
            if has_quorum(self._raft.configuration, [node for node in differing if differing[node] == theirs]):
                self.diverged = Diverged(index, own, theirs)
                self.has_output = True
                return
        event = DigestsDiffer(index, tuple(sorted(differing)))
        if differing and event != self._reported:
            self._reported = event
            self._events.append(event)
            self.has_output = True


class DigestRing:
    """The state digests after the last DIGESTS_KEPT indexes, in a flat array: about 1 MiB, without an object for each.

    Invariant: the cell of index i has its digest for every i in (newest - DIGESTS_KEPT, newest] with i >= oldest.
    """

    def __init__(self, index: LogIndex, digest: bytes) -> None:
        """Start with the digest of the state at `index` (0: the empty state)."""
        self._cells = bytearray(DIGEST_BYTES * DIGESTS_KEPT)
        self._first = index
        self.newest = LogIndex(index - 1)
        self.record(index, digest)

    @property
    def oldest(self) -> LogIndex:
        return LogIndex(max(self._first, self.newest - DIGESTS_KEPT + 1))

    def record(self, index: LogIndex, digest: bytes) -> None:
        """Record the digest after `index`, which must follow the last recorded one."""
        assert index == self.newest + 1, f"digest of {index} recorded after {self.newest}"
        offset = index % DIGESTS_KEPT * DIGEST_BYTES
        self._cells[offset : offset + DIGEST_BYTES] = digest
        self.newest = index

    def at_or_after(self, index: int) -> bytes:
        """Return the digest after an applied entry, or the oldest one if that is no longer kept."""
        digest = self.at(LogIndex(max(index, self.oldest)))
        assert digest is not None, f"entry {index} is not applied"
        return digest

    def at(self, index: LogIndex) -> bytes | None:
        """Return the digest after `index`, or None if it is no longer kept or not yet known."""
        if not self.oldest <= index <= self.newest:
            return None
        offset = index % DIGESTS_KEPT * DIGEST_BYTES
        return bytes(self._cells[offset : offset + DIGEST_BYTES])
