"""Check that a node that lost data counts towards no quorum until a leader has refilled its log (S1, S2).

A node loses data if the run's plan flips a bit on its disk (`Rot`), puts back an `OlderCopy` of its directory, or
empties it (`Wipe`). The node then sets its log aside, begins an empty one, and is refilled. `NodeRecord.lost` keeps
what the disk had before. The file META has the node's identity, and STATE the copy of its term and vote. Codes such as
S1 and D1 refer to docs/reference/guarantees.md.

A commit, now or later, may depend on an acknowledgement that the node sent before the loss. So the node counts again
only when it has recovered every entry that it once held and that is committed by then. commits.py checks that
acknowledgements during the refill do not count, and disks.py checks that the entries are on disk after a start.

A node whose directory was replaced may not know that it lost data. Then the others must notice,
and refuse its connections.

D1: a node begins a refill only after damage, and never ends one without a leader. It may refuse to start only if

- its identity may be wrong;
- its term and vote may be wrong. They are in the log and in a copy next to it. So this needs a damaged copy, and a
  log that is damaged too or is being set aside;
- the cluster has one or two voters: then no leader can refill it;
- it runs the old release, and the new release wrote its snapshots.

Limits: the checker remembers a flipped bit by its file, until a start has read that file. A directory that the plan
ever replaced may be refused.
"""

from collections.abc import Sequence
from typing import Final

from bankd.core.raft.messages import AppendResponse, VoteRequest, VoteResponse
from bankd.core.raft.ready import Refilled
from bankd.core.replica.core import Replica
from bankd.core.replica.effects import ReplicaEvent
from bankd.core.replica.events import PeerMessage
from bankd.errors import DataDirForeign, DiskFailed, MustRefill, NodeError
from bankd.simulator.world.checkers.log_records import name
from bankd.simulator.world.checkers.records import ClusterRecord, DiskContent, NodeRecord
from bankd.simulator.world.context import StartupState
from bankd.simulator.world.disk import Flip
from bankd.simulator.world.plans.plan import OlderCopy, Rot, Wipe
from bankd.storage.files.file_names import META, PEERS, STATE
from bankd.types import NodeId

HARMLESS: Final = frozenset({STATE, PEERS})  # files that a node can do without if its log is intact


class Refills:
    def __init__(self, cluster: ClusterRecord) -> None:
        self._cluster = cluster
        self._flipped: dict[NodeId, set[str]] = {node: set() for node in cluster.nodes}  # names of files
        self._setting_aside: set[NodeId] = set()  # stopped to set their logs aside, and have not started since

    # Starts

    def bit_flipped(self, node: NodeId, flip: Flip) -> None:
        self._flipped[node].add(flip.path.name)

    def process_started(self, node: NodeRecord, found: StartupState, before: DiskContent, *, is_whole: bool) -> None:
        """Check that a start begins or ends a refill only if it may, and note what the node has lost.

        `before` is what the disk had before this start, and `is_whole` tells whether all of that is still there.
        """
        cluster = self._cluster
        # `node` still describes the previous process, and `found` is what the new one has read from the disk.
        resumes_refill = node.refilling and is_whole
        begins_refill = found.refilling and not resumes_refill
        if begins_refill and not cluster.is_tampered(node.name, Rot, OlderCopy, Wipe):
            raise node.violation("D1", "says that its disk lost something, and that only crashed")
        # Peers treat a node with a new directory id as a different node, even if the content is the same.
        has_new_directory = node.directory_id not in (0, found.directory_id)
        if node.refilling and not found.refilling and not cluster.is_replaced(node):
            self._check_refill_complete(node)
        elif not node.refilling and (found.refilling or not is_whole or has_new_directory):
            node.lost += (before,)
        node.directory_id = found.directory_id
        node.refilling = found.refilling
        node.refilled = False
        node.copied = found.copied
        self._setting_aside.discard(node.name)
        self._flipped[node.name] &= {META}  # Only a flip in META can still excuse a later refusal to start.

    def process_ended(self, node: NodeId, why: str) -> None:
        if why == MustRefill.reason:
            self._setting_aside.add(node)

    def start_refused(self, node: NodeRecord, error: NodeError) -> None:
        """Check that a node that refuses to start has a failing disk, or a reason from the module's docstring."""
        is_failing = isinstance(error, DiskFailed) or isinstance(error.__cause__, DiskFailed)
        is_too_old = (
            isinstance(error, DataDirForeign) and node.version_max < self._cluster.committed_log.newest.members.version
        )
        if is_failing or is_too_old or self._cluster.is_tampered(node.name, OlderCopy, Wipe):
            return
        flipped = self._flipped[node.name]
        may_have_lost_vote = STATE in flipped and (
            node.refilling or node.name in self._setting_aside or bool(flipped - HARMLESS)
        )
        if META in flipped or may_have_lost_vote:
            return
        lacks_voters_for_refill = bool(flipped) and self._cluster.committed_log.voters_min <= 2
        if not lacks_voters_for_refill:
            files = f"of which {', '.join(sorted(flipped))} rotted" if flipped else "that only crashed"
            raise node.violation("D1", f"refuses a disk {files}: {error}")

    # Turns

    def turned(self, node: NodeRecord, replica: Replica, events: Sequence[ReplicaEvent]) -> None:
        """After a refilling node has handled a batch of events, check whether it has ended its refill too early."""
        node.refilled |= any(type(event) is Refilled for event in events)
        if not replica.raft.is_refilling:
            self._check_refill_complete(node)
            node.refilling = node.refilled = False

    def sent(self, node: NodeRecord, message: PeerMessage) -> None:
        """Check that a node that lost data sends nothing that would count towards a quorum."""
        is_vote = isinstance(message, VoteResponse) and message.granted
        if node.refilling:
            if is_vote:
                raise node.violation("S2", f"votes for {message.to}, and is not refilled")
            if isinstance(message, VoteRequest) and not message.pre_vote:  # a learner's pre-vote asks if it was removed
                raise node.violation("S2", f"asks {message.to} for its vote, and is not refilled")
            return
        # The node is not refilling, so it does not know of its loss. Its peers should have refused it.
        if isinstance(message, AppendResponse) and message.accepted:
            text = f"acknowledges entry {message.match_index}, and has forgotten what it acknowledged before"
            raise node.violation("S1", text)
        if is_vote and isinstance(message, VoteResponse) and not message.pre_vote:
            raise node.violation("S2", f"votes for {message.to}, and has forgotten what it acknowledged before")

    def _check_refill_complete(self, node: NodeRecord) -> None:
        """Check that a node that counts towards quorums again has every committed entry that it had before the loss."""
        cluster = self._cluster
        if not node.refilled:
            raise node.violation("D1", "counts itself in again, and no leader has refilled it")
        # `committed_log` lists the committed entries from index 1 on. `reach` is the index up to which a disk has them
        # all.
        held_index = cluster.reach(node.content)
        held_index_before = max(map(cluster.reach, node.lost), default=0)
        if held_index < held_index_before:
            lost = name(cluster.committed_log[held_index])  # the first entry that it lacks
            text = f"counts itself in again without {lost}, which it held and which is committed"
            raise node.violation("S1", text)
        node.lost = ()

    # The end

    def finish(self) -> None:
        """V1: check that all nodes are refilled at the end, given that a quorum of healthy nodes is running.

        A node that may be an older copy can be refilled only if all voters are running.
        """
        members = self._cluster.members
        running = [node for node in self._cluster.running if node.name in members.members]
        all_run = members.voters <= {node.name for node in running}
        for node in running:
            is_due = node.refilling and (all_run or not node.copied)
            if is_due and not self._cluster.is_tampered(node.name, Wipe):
                raise node.violation("V1", "is not refilled at the end")
