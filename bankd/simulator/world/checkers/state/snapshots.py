"""Check that snapshots have the right state, stay on disk, and cover every entry that a log drops.

A violation names its guarantee, S3, S5 or D1, as listed in docs/reference/guarantees.md.

A node reports that a snapshot is durable with `SnapshotSealed` if it is its own, and with `SnapshotReceived` if the
leader sent it. It may crash just before that report, so a start may find a snapshot that the node has *begun* to write
or to receive, but never reported.

A node's own snapshot must have the term, the configuration, the cluster version and the digest of its index. Its
file must have the format of that version.

A state that a node restores, at a start or from the leader, must match the reference bank at that index.

The two newest snapshots must be found again at every start, unless newer ones replaced them, or the fault `Rot` flipped
bits. The index of the older of the two is the node's `covered_index`. The log in memory may drop only entries up to
there, or those that an installed snapshot replaces. consensus/disks.py checks the log on disk.
"""

from collections.abc import Sequence

from bankd.core.ledger.core import Ledger
from bankd.core.raft.messages import SnapshotRef
from bankd.core.replica.core import Replica
from bankd.core.replica.effects import Effects, SnapshotDue
from bankd.core.replica.events import Event, SnapshotReceived, SnapshotSealed
from bankd.simulator.world.checkers.records import SNAPSHOTS_KEPT, ClusterRecord, NodeRecord
from bankd.simulator.world.checkers.state.bank import Bank
from bankd.simulator.world.checkers.state.history_files import HistoryFiles
from bankd.simulator.world.checkers.state.states import States
from bankd.simulator.world.context import StartupState
from bankd.simulator.world.plans.plan import Rot
from bankd.types import LogIndex, NodeId, Term

IndexAndTerm = tuple[LogIndex, Term]  # the index and term of a snapshot's last entry


class Snapshots:
    """The checker of snapshots. `Checkers` calls its public methods when a node starts, and after a node's turns."""

    def __init__(self, cluster: ClusterRecord, bank: Bank, states: States, history: HistoryFiles) -> None:
        self._history = history
        self._cluster = cluster
        self._bank = bank
        self._states = states
        # `_begun` has the snapshots that each node has begun since its last start, finished or not. `_durable` has
        # those that became durable on the node, unless the node has begun the same snapshot again since.
        self._begun: dict[NodeId, set[IndexAndTerm]] = {node: set() for node in cluster.nodes}
        self._durable: dict[NodeId, set[IndexAndTerm]] = {node: set() for node in cluster.nodes}
        self._versions: dict[IndexAndTerm, set[int]] = {}  # the cluster versions of the snapshots made there

    # Starts

    def process_started(self, node: NodeRecord, found: StartupState) -> None:
        """Check the snapshots that a starting process has found on its disk, and make them the node's record."""
        if self._cluster.is_replaced(node):  # A fault has wiped its directory, or put an older copy in its place.
            node.snapshots, node.covered_index = (), found.recovered.base_index
        else:
            self._check_found(node, found)
        node.sendable.clear()
        node.add_snapshots(found.snapshots)
        node.snapshots = found.snapshots[:SNAPSHOTS_KEPT]
        self._begun[node.name].clear()
        self._durable[node.name].update(map(_index_and_term, found.snapshots))

    def state_restored(self, node: NodeRecord, replica: Replica, found: StartupState) -> None:
        """Check the state that a process starts with."""
        restored = found.restored
        node.read_history_file, node.history_files = found.read_history_file, set()
        self._note_history_files(node, replica.ledger)
        if restored is not None:
            self._check_committed(node, _index_and_term(restored))
            if found.restored_version not in self._versions.get(_index_and_term(restored), ()):
                text = f"finds {_name(restored)} in the format of cluster version {found.restored_version}"
                raise node.violation("S5", text)
            self._states.restored(node, restored, replica.digest_at(restored.index), replica.ledger)
            node.applied_index = restored.index

    def _check_found(self, node: NodeRecord, found: StartupState) -> None:
        newest = found.snapshots[0] if found.snapshots else None
        if found.restored != newest:
            text = f"starts from {_name(found.restored)}, and {_name(found.snapshots[0])} is sound"
            raise node.violation("D1", text)
        for snapshot in found.snapshots:
            if _index_and_term(snapshot) not in self._begun[node.name] | self._durable[node.name]:
                raise node.violation("D1", f"has {_name(snapshot)}, which it never made")
        if self._cluster.is_tampered(node.name, Rot):
            return
        for snapshot in node.snapshots:
            newer = sum(other.index > snapshot.index for other in found.snapshots)
            if newer < SNAPSHOTS_KEPT and all(other.index != snapshot.index for other in found.snapshots):
                raise node.violation("D1", f"lost {_name(snapshot)}, which was durable")

    # Turns: iterations of a node's event loop

    def stepped(self, node: NodeRecord, events: Sequence[Event]) -> None:
        """Record the snapshots that the events of a turn report as durable."""
        for event in events:
            if isinstance(event, SnapshotSealed | SnapshotReceived):
                self._became_durable(node, event)
            if isinstance(event, SnapshotSealed) and event.spilled is not None:
                self._history.listed(node, event.spilled.files)

    def _became_durable(self, node: NodeRecord, event: SnapshotSealed | SnapshotReceived) -> None:
        snapshot = event.snapshot
        if _index_and_term(snapshot) not in self._begun[node.name]:
            raise node.violation("D1", f"has {_name(snapshot)}, which it never made")
        self._durable[node.name].add(_index_and_term(snapshot))
        node.add_snapshots([snapshot])
        self._accept_unreported(node, event.covered_index)
        if event.covered_index > node.covered_index:
            raise node.violation("D1", _dropped(event.covered_index, node.covered_index))

    def _accept_unreported(self, node: NodeRecord, reported_index: LogIndex) -> None:
        """Allow for a snapshot that is already durable but not yet reported.

        A node may write its own snapshot and receive the leader's at the same time, say at the indexes 10 and 20. If
        both reach the disk before either is reported, the first report already has the covered index 10. That is
        `reported_index`. This checker has seen only one of the two snapshots, so `node.covered_index` is still lower,
        and must catch up to avoid a false violation.
        """
        for index, term in sorted(self._begun[node.name] - self._durable[node.name]):
            if index == reported_index and reported_index > node.covered_index:
                # The unreported snapshot is the older of the two. Its size and content id are not known here.
                node.add_snapshots([SnapshotRef(index, term, size_bytes=0, content_id=b"")])
            elif index > reported_index and any(snapshot.index == reported_index for snapshot in node.snapshots):
                # The unreported snapshot is the newer of the two.
                node.covered_index = max(node.covered_index, reported_index)

    def received(self, node: NodeRecord, replica: Replica, events: Sequence[Event]) -> None:
        """Check the states that the leader sent. By now the reference bank has applied all committed entries."""
        for event in events:
            if isinstance(event, SnapshotReceived):
                index, ledger = event.snapshot.index, event.ledger
                self._note_history_files(node, ledger)
                self._check_committed(node, _index_and_term(event.snapshot))
                if event.configuration != self._bank.configuration(index):
                    text = f"takes another configuration from {_name(event.snapshot)} than the log has there"
                    raise node.violation("S3", text)
                has_advanced = ledger.applied_index > index  # the node uses it, and applied more in the same turn
                digest = replica.digest_at(index) if has_advanced else ledger.digest
                self._states.restored(node, event.snapshot, digest, ledger)

    def _note_history_files(self, node: NodeRecord, ledger: Ledger) -> None:
        if ledger.spilled is not None:
            self._history.listed(node, ledger.spilled.files)

    def requested(self, node: NodeRecord, effects: Effects) -> None:
        """Record the snapshots that a node begins to write or to receive in this turn, and check those it writes."""
        if effects.snapshot_due is not None:
            self._check_due(node, effects.snapshot_due)
            self._record_begun(node.name, (effects.snapshot_due.index, effects.snapshot_due.term))
        for received in effects.chunks_received:
            self._record_begun(node.name, _index_and_term(received.snapshot))

    def _record_begun(self, node: NodeId, last_entry: IndexAndTerm) -> None:
        """Record that a node has begun a snapshot.

        The node may be replacing a damaged snapshot with the same index and term, which then stops counting as durable.
        """
        if last_entry not in self._begun[node]:
            self._begun[node].add(last_entry)
            self._durable[node].discard(last_entry)

    def _check_due(self, node: NodeRecord, due: SnapshotDue) -> None:
        index, head = due.index, due.state.head
        self._check_committed(node, (index, due.term))
        version = self._cluster.committed_log.configuration_at(index).members.version
        wrong = ""
        if head.applied_index != index or head.digest != self._states.digests[index]:
            wrong = f"of {head.applied_index}, with digest {head.digest.hex()[:8]}"
        elif due.configuration != self._bank.configuration(index):
            wrong = "with another configuration than the log has there"
        elif due.commands_bytes != self._bank.commands_bytes[index]:
            wrong = f"with {due.commands_bytes} bytes of commands before it, where the log has others"
        if wrong:
            raise node.violation("S3", f"makes a snapshot at {index} {wrong}")
        if due.version != version:
            raise node.violation("S5", f"makes a snapshot at {index} of cluster version {due.version}, not {version}")
        self._versions.setdefault((index, due.term), set()).add(version)

    def log_begun_after(self, node: NodeRecord, base: SnapshotRef) -> None:
        if base not in node.snapshots:
            raise node.violation("D1", f"begins a new log after {_name(base)}, which is not durable here")

    def compacted(self, node: NodeRecord, base_index: LogIndex) -> None:
        """Check that the log in memory has dropped only covered entries. `base_index` is its last dropped entry."""
        # A starting node takes the first entry on its disk as the base of its log in memory, because it needs the term
        # of its base. So that base may be one entry after the base of the log on disk.
        if base_index > max(node.covered_index, node.log.base_index + 1):
            raise node.violation("D1", _dropped(base_index, node.covered_index))

    def _check_committed(self, node: NodeRecord, last_entry: IndexAndTerm) -> None:
        if not self._cluster.committed_log.has(*last_entry):
            raise node.violation("S3", f"has a snapshot at {last_entry[0]}@{last_entry[1]}, which is not committed")


def _index_and_term(snapshot: SnapshotRef) -> IndexAndTerm:
    return snapshot.index, snapshot.term


def _name(snapshot: SnapshotRef | None) -> str:
    return "no snapshot" if snapshot is None else f"snapshot {snapshot.index}@{snapshot.term}"


def _dropped(index: LogIndex, covered_index: LogIndex) -> str:
    return f"drops its log up to {index}, but two snapshots cover {covered_index} of it"
