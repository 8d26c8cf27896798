"""What the checkers record about each node: its log, its disk and its snapshots.

The records are built from what a node wrote, and from what its disk reported as durable. None of this is taken from the
replica, so the checkers can detect a replica that is wrong about its own state.

`committed_log` lists all committed entries, so index i is `committed_log[i - 1]`. The plan can make a node lose data,
by a flipped bit (`Rot`), an `OlderCopy` of its directory, or a `Wipe`. A leader must then refill the node.
"""

from bisect import bisect_left
from collections import deque
from collections.abc import Callable, Collection, Sequence
from typing import Final

import attrs

from bankd.core.ledger.spilled import HistoryFile
from bankd.core.raft.messages import Configuration, Entry, EntryType, HardState, SnapshotRef
from bankd.core.raft.ready import Persist
from bankd.core.versions import CLUSTER_VERSION_NEWEST
from bankd.simulator.world.checkers.log_records import CommittedLog, Log, is_quorum
from bankd.simulator.world.plans.plan import OlderCopy, Plan, Rot, Wipe
from bankd.types import DirectoryId, LogIndex, NodeId, Term

SNAPSHOTS_KEPT: Final = 2  # by every node; an entry must stay in the log until this many snapshots cover it


class Violation(Exception):
    """An invariant does not hold. It ends the run.

    `invariant` is its id in docs/reference/guarantees.md. `node` is None if the violation concerns no single node.
    `at_ns`, the simulated time, is set where the run ends.
    """

    def __init__(self, invariant: str, text: str, node: NodeId | None = None) -> None:
        super().__init__(f"{invariant}: {text}")
        self.invariant = invariant
        self.text = text
        self.node = node
        self.at_ns = 0


@attrs.frozen(eq=False)
class DiskContent:
    """The content of a disk at one time: a log, and a snapshot that covers the committed log up to `covered_index`."""

    log: Log
    covered_index: LogIndex

    def has(self, index: LogIndex, term: Term, committed_log: CommittedLog) -> bool:
        return self.log.has(index, term) or (index <= self.covered_index and committed_log[index - 1].term == term)


@attrs.define(eq=False)
class NodeRecord:
    """The record of one node, across all its restarts.

    A node that lost data still counts as a holder of the entries that it had before, because its acknowledgements were
    true then, and a commit may depend on them. `lost` keeps those earlier contents of its disk. While the node is being
    refilled, the current content does not count.

    Invariant: `log` is `durable` with the writes in progress applied to it.
    Invariant: `covered_index` never falls, unless the plan replaces the disk by an older copy.
    """

    name: NodeId
    log: Log
    durable: Log  # the log as far as the disk has confirmed it

    # Its process
    running: bool = False
    version_max: int = CLUSTER_VERSION_NEWEST  # the newest cluster version that its release supports
    directory_id: DirectoryId = DirectoryId(0)
    started_ns: int = 0  # when its last process started

    # Its Raft state
    state: HardState = attrs.field(factory=HardState)  # the last hard state that it wrote
    durable_state: HardState = attrs.field(factory=HardState)
    writes: deque[Persist] = attrs.field(factory=deque)  # in progress, oldest first
    stable_index: LogIndex = LogIndex(0)  # up to where the node believes that its log is durable
    commit_index: LogIndex = LogIndex(0)
    applied_index: LogIndex = LogIndex(0)
    leads: Term = Term(0)  # the term that this process leads, or 0
    led: Term = Term(0)  # the last term that this process led
    # On a leader: the index of the newest configuration in its log that the checkers have already seen.
    configuration_index: LogIndex = LogIndex(0)

    # Its snapshots
    snapshots: tuple[SnapshotRef, ...] = ()  # durable, the newest first: the two that a node must keep
    sendable: set[SnapshotRef] = attrs.field(factory=set)  # all snapshots that were durable while this process ran
    covered_index: LogIndex = LogIndex(0)  # two snapshots covered the log up to here, so it may be deleted

    # Its refill, its history files, and the data that it has lost
    refilling: bool = False  # its current or last process waits for a refill, and so counts towards no quorum
    copied: bool = False  # it is refilling because its directory may be an older copy
    refilled: bool = False  # it reported that a leader has refilled it
    read_history_file: Callable[[str], bytes | None] = lambda name: None  # returns a file's durable bytes
    history_files: set[HistoryFile] = attrs.field(factory=set)  # the files that it relies on
    lost: tuple[DiskContent, ...] = ()  # what its disk held before each loss of data, until it has recovered

    @property
    def content(self) -> DiskContent:
        return DiskContent(self.durable, self.snapshots[0].index if self.snapshots else LogIndex(0))

    @property
    def counted(self) -> tuple[DiskContent, ...]:
        """The disk contents that count towards committing an entry."""
        return self.lost if self.refilling else (*self.lost, self.content)

    def add_snapshots(self, snapshots: Sequence[SnapshotRef]) -> None:
        """Record that these snapshots became durable. A snapshot replaces another one at the same index."""
        self.sendable.update(snapshots)
        by_index = {snapshot.index: snapshot for snapshot in (*self.snapshots, *snapshots)}
        self.snapshots = tuple(by_index[index] for index in sorted(by_index, reverse=True)[:SNAPSHOTS_KEPT])
        if len(self.snapshots) == SNAPSHOTS_KEPT:
            self.covered_index = max(self.covered_index, self.snapshots[-1].index)

    def proposals_in(self, entries: Sequence[Entry]) -> list[Entry]:
        """Return the entries with commands that this node proposed in the term that it leads."""
        return [entry for entry in entries if entry.term == self.leads and entry.type is EntryType.COMMANDS]

    def violation(self, invariant: str, text: str) -> Violation:
        return Violation(invariant, text, self.name)


class ClusterRecord:
    """The records of all nodes, and the committed entries."""

    def __init__(self, plan: Plan) -> None:
        self.now_ns = 0
        self.committed_log = CommittedLog()  # only the checker in commits.py appends to it
        self.nodes = {name: NodeRecord(name, Log(self.committed_log), Log(self.committed_log)) for name in plan.nodes}
        self._plan = plan

    @property
    def members(self) -> Configuration:
        """The newest committed configuration."""
        return self.committed_log.newest.members

    @property
    def possible_members(self) -> list[Configuration]:
        """All configurations that a possible leader may be using."""
        newest = self.committed_log.newest
        others = [node.log.newest for node in self.nodes.values() if node.log.newest.index > newest.index]
        return [newest.members, *(logged.members for logged in others)]

    def can_decide(self, nodes: Collection[NodeId]) -> bool:
        """Whether `nodes` are a quorum in every configuration that may be in effect."""
        return all(is_quorum(members, nodes) for members in self.possible_members)

    @property
    def running(self) -> list[NodeRecord]:
        return [node for node in self.nodes.values() if node.running]

    @property
    def healthy(self) -> set[NodeId]:
        """The running nodes that have lost nothing, as far as the checkers know."""
        return {node.name for node in self.running if not node.refilling and not node.lost}

    # Disks

    def is_durable(self, node: NodeRecord, index: LogIndex, term: Term) -> bool:
        """Whether a node has this entry on its disk, in its log or covered by a snapshot."""
        return node.durable.has(index, term) or node.content.has(index, term, self.committed_log)

    def holders(self, entry: Entry) -> list[NodeId]:
        """Return the nodes that count as having this entry on their disks."""
        return [
            node.name
            for node in self.nodes.values()
            if any(content.has(entry.index, entry.term, self.committed_log) for content in node.counted)
        ]

    def reach(self, content: DiskContent) -> int:
        """Return the index up to which a disk holds the committed log without a gap."""
        log = content.log
        covered = max(content.covered_index, 1)  # Every node has the first entry, even without a snapshot.
        if log.base_index > covered:  # There is a gap between the snapshot and the log.
            return covered
        indexes = range(covered, min(log.last_index, len(self.committed_log)) + 1)
        # Once a log differs from the committed log, all its later entries differ, too (logs.py checks that). So a
        # binary search finds the first mismatch.
        matching_count = bisect_left(
            indexes, True, key=lambda index: not log.has(LogIndex(index), self.committed_log[index - 1].term)
        )
        return covered + max(matching_count - 1, 0)  # The count includes the entry at `covered` itself.

    def is_tampered(self, name: NodeId, *kinds: type[Rot | OlderCopy | Wipe], since_ns: int = 0) -> bool:
        """Whether a fault of one of these `kinds` has hit the node's disk between `since_ns` and now.

        If so, missing data is not a bug of the node.
        """
        return any(
            isinstance(fault, kinds) and fault.node == name and since_ns <= fault.at_ns <= self.now_ns
            for fault in self._plan.faults
        )

    def is_replaced(self, node: NodeRecord) -> bool:
        """Whether the plan has replaced the node's directory since its last start."""
        return self.is_tampered(node.name, OlderCopy, Wipe, since_ns=node.started_ns)
