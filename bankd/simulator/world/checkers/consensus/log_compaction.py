"""Check that snapshots keep the log bounded, in memory and on disk (B1 in docs/reference/guarantees.md).

For example, a run fails if a node applies an entry at which a snapshot is due, and begins none. Such an entry is a
*milestone*. This module computes the milestones on its own; core/replica/snapshot_policy.py has the reasons for them.
`turned` runs after each turn. Each `_check_...` method returns the description of a violation, or None.

- A snapshot begins at every milestone, in the turn that applies its entry. A snapshot begins elsewhere only if the
  newest one is damaged. Milestones are the same for all nodes, so all nodes have the same snapshots, and another leader
  can continue to send one.
- A node makes one snapshot at a time. A snapshot spills old rows to history files, and the next one waits until the
  node has dropped these from memory. If the node passes several milestones meanwhile, it takes a snapshot only for the
  newest.
- A snapshot becomes durable or fails within a bounded time, if the process runs and its disk is healthy.
- In the turn in which a snapshot became durable, the log in memory drops the entries that two snapshots cover. It may
  keep the entries that are not durable on this node yet. A leader may also keep the entries after a snapshot that it is
  sending, unless the follower has been silent for long. A suspended leader cannot hear its followers, so the time of a
  suspension does not count as their silence.
- A restarted node finds at most two of the log files that were due for deletion.

So the log in memory holds at most two snapshot intervals, plus what is applied while a snapshot is written.

Limits: no operator asks for snapshots here. Deletions are not synced one by one, so files are not counted after a
power loss.
"""

from collections.abc import Iterator, Sequence
from typing import Final

import attrs

from bankd.core.ledger.spilled import FILE_ROWS, RowKind
from bankd.core.raft.messages import AppendResponse, SnapshotRequest
from bankd.core.replica.core import Replica
from bankd.core.replica.effects import Effects
from bankd.core.replica.events import ChunkRead, Event, Received, SnapshotFailed, SnapshotReceived, SnapshotSealed
from bankd.core.replica.snapshot_policy import ENTRY_ROWS
from bankd.core.versions import HISTORY_SINCE
from bankd.simulator.world.checkers.records import ClusterRecord, NodeRecord
from bankd.simulator.world.checkers.state.bank import Bank
from bankd.simulator.world.context import StartupState
from bankd.simulator.world.plans.plan import Crash, Fault, Freeze, HungDisk, OlderCopy, Plan, SlowDisk, Wipe
from bankd.types import LogIndex, NodeId, Term

DURATION_NS_MIN: Final = 2_000_000_000  # allowed for the steps of a snapshot, and for deleting log files
DURATION_ELECTION_TIMEOUTS: Final = 10  # a slow sync takes at most half a timeout, and a snapshot needs a few syncs
HISTORY_FILE_OPERATIONS: Final = 12  # writes, and as many syncs, to make a history file and its ids durable
HISTORY_FILE_STEPS_NS: Final = 10_000_000  # allowed for encoding a history file and its ids
HEARD_ELECTION_TIMEOUTS: Final = 2  # A follower that was silent for longer no longer delays compaction.
FILES_LEFT_MAX: Final = 2
NEVER: Final = 2**64  # no log has this index


@attrs.define(eq=False)
class ProcessSnapshots:
    """The snapshots of one process."""

    milestones: int  # the number of milestones up to the last snapshot that it began or received
    in_progress: LogIndex | None = None  # the index of the snapshot that it is writing
    begun_ns: int = 0  # when it began that snapshot
    duration_ns_max: int = 0  # how long that snapshot may take
    deleted_index: LogIndex = LogIndex(0)  # the log was to be deleted up to here
    leads: Term = Term(0)  # the term that it leads, or 0
    # The index of the snapshot that it is sending to each follower, as the leader of this term.
    sending: dict[NodeId, LogIndex] = attrs.field(factory=dict)
    heard_ns: dict[NodeId, int] = attrs.field(factory=dict)  # when each follower was last heard, by `ran_ns`
    turned_ns: int = 0  # the time of its last turn
    ran_ns: int = 0  # how long it has run, without the time in which it was suspended


class LogCompaction:
    def __init__(self, plan: Plan, cluster: ClusterRecord, bank: Bank) -> None:
        product = plan.product
        self._faults = plan.faults
        self._cluster = cluster
        self._bank = bank
        self._entries_max, self._bytes_max = product.snapshot_every, product.snapshot_every_bytes
        self._duration_ns_max = DURATION_NS_MIN + DURATION_ELECTION_TIMEOUTS * product.election_timeout_ns
        operations_ns = HISTORY_FILE_OPERATIONS * (plan.disk.write_ns_max + plan.disk.sync_ns_max)
        self._history_file_ns = HISTORY_FILE_STEPS_NS + operations_ns
        self._history_file_rows = plan.limits.history_file_rows
        self._snapshot_rows = plan.limits.snapshot_rows
        self._history_milestones = [0]  # by log index: the number of milestones for history files up to there
        self._heard_ns_max = HEARD_ELECTION_TIMEOUTS * product.election_timeout_ns
        self._heartbeat_ns = product.heartbeat_ns
        self._processes: dict[NodeId, ProcessSnapshots] = {}
        self._lost_power: set[NodeId] = set()

    def fault_began(self, fault: Fault) -> None:
        if isinstance(fault, Crash) and fault.power:
            self._lost_power.add(fault.node)

    def process_started(self, node: NodeRecord, found: StartupState) -> None:
        before = self._processes.get(node.name)
        is_excused = node.name in self._lost_power or self._cluster.is_tampered(node.name, OlderCopy, Wipe)
        if before is not None and not is_excused:
            # `segments` has the first index of each log file, so a file ends right before the next one's.
            left = sum(next_first_index - 1 <= before.deleted_index for next_first_index in found.segments[1:])
            if left > FILES_LEFT_MAX:
                text = f"finds {left} files of its log that hold nothing after {before.deleted_index}"
                raise node.violation("B1", text)
        self._lost_power.discard(node.name)
        self._processes[node.name] = ProcessSnapshots(self._milestones(node.applied_index))

    def turned(self, node: NodeRecord, replica: Replica, events: Sequence[Event], effects: Effects) -> None:
        """Check a turn: the snapshots that ended in it, the one that began in it, and whether one is overdue.

        The node's record already shows the state after the turn.
        """
        process = self._processes[node.name]
        # A running leader takes a turn with every heartbeat, so the rest of a longer gap counts as suspension.
        process.ran_ns += min(self._cluster.now_ns - process.turned_ns, self._heartbeat_ns)
        process.turned_ns = self._cluster.now_ns
        # A snapshot may delay compaction if it was in transit either before or after this turn, because within the
        # turn the leadership may end, or a silent follower may answer.
        in_transit = [*self._snapshots_in_transit(process)]
        if node.leads or process.leads:
            self._note_sent(node, process, events, effects)
        in_transit += self._snapshots_in_transit(process)
        wrong = self._check_events(node, process, replica, events, in_transit)
        if effects.snapshot_due is not None:
            wrong = wrong or self._check_snapshot_start(node, process, events, effects.snapshot_due.index)
            process.in_progress, process.begun_ns = effects.snapshot_due.index, self._cluster.now_ns
            # The snapshot gets extra time for each history file that the rows and requests in memory can fill.
            state = effects.snapshot_due.state
            requests_per_file = RowKind.REQUESTS.file_rows(self._history_file_rows)
            new_files = (state.head.transfers - state.first_row) // self._history_file_rows
            new_files += (state.head.requests - state.first_request) // requests_per_file
            process.duration_ns_max = self._duration_ns_max + new_files * self._history_file_ns
            process.milestones = self._milestones(process.in_progress)
        wrong = wrong or self._check_pace(node, process, is_forgetting=replica.snapshots.can_forget)
        if wrong is not None:
            raise node.violation("B1", wrong)

    def _milestones(self, index: LogIndex) -> int:
        """Return the number of milestones up to `index`.

        There are two kinds. An *ordinary* milestone follows from the length of the log. Entries and their bytes both
        count towards it: with limits of 1,000 entries and 10 MB, the first is reached after 600 entries that have 4 MB.
        The other kind is that of `_is_history_milestone`.
        """
        entries, size_bytes = index, self._bank.commands_bytes[index]
        # The progress is entries / entries_max + size_bytes / bytes_max, over a common denominator to avoid floats.
        progress = entries * self._bytes_max + size_bytes * self._entries_max
        while len(self._history_milestones) <= index:  # Extend the cache of running totals up to `index`.
            is_milestone = self._is_history_milestone(index=len(self._history_milestones))
            self._history_milestones.append(self._history_milestones[-1] + int(is_milestone))
        return progress // (self._entries_max * self._bytes_max) + self._history_milestones[index]

    def _is_history_milestone(self, index: int) -> bool:
        """Whether this entry is a milestone for history files.

        Four counts matter: log entries, transfers, requests to open an account, and the sum of opened accounts, placed
        holds and ended holds. Each count has a step. An entry is a milestone if it takes a count to or past the next
        multiple of its step.

        Accounts and open holds make a snapshot larger, so snapshots then become rarer. The first three steps are
        multiplied by a factor, which grows by 1 with every `snapshot_rows` accounts and open holds. For transfers, open
        holds can raise that factor only up to 2, because a full history file must still leave the memory.
        """
        rows, counts = self._snapshot_rows, self._bank.counts[index]
        step_factor = (counts.accounts + counts.holds_open) // rows + 1
        transfer_step_factor = max(counts.accounts // rows + 1, min(step_factor, 2))
        before, after = (self._counts(LogIndex(at)) for at in (index - 1, index))
        steps = (
            max(1, rows // ENTRY_ROWS) * step_factor,  # entries
            rows * transfer_step_factor,  # transfers
            rows * step_factor,  # requests to open an account
            max(rows, FILE_ROWS),  # accounts and holds
        )
        return any(now // step > then // step for then, now, step in zip(before, after, steps, strict=True))

    def _counts(self, index: LogIndex) -> tuple[int, int, int, int]:
        """Return the four counts of `_is_history_milestone`. They are 0 until the cluster version has history files."""
        if index == 0 or self._cluster.committed_log.configuration_at(index).members.version < HISTORY_SINCE:
            return 0, 0, 0, 0
        counts = self._bank.counts[index]
        holds_ended = counts.holds_placed - counts.holds_open
        return index, counts.rows, counts.requests, counts.accounts + counts.holds_placed + holds_ended

    def _check_snapshot_start(
        self, node: NodeRecord, process: ProcessSnapshots, events: Sequence[Event], index: LogIndex
    ) -> str | None:
        if process.in_progress is not None:
            return f"begins a snapshot, and one at {process.in_progress} is in progress"
        is_due = self._milestones(index) > self._milestones(LogIndex(index - 1))
        # A chunk without data means that the node could not read its snapshot, and must replace it.
        if not is_due and not any(isinstance(event, ChunkRead) and event.data is None for event in events):
            return f"begins a snapshot at {index}, where none is due"
        return None

    def _check_events(
        self,
        node: NodeRecord,
        process: ProcessSnapshots,
        replica: Replica,
        events: Sequence[Event],
        in_transit: Sequence[LogIndex],
    ) -> str | None:
        """Note the snapshots that ended in this turn, and check that the log in memory was compacted after them."""
        wrong = None
        for event in events:
            if isinstance(event, SnapshotSealed | SnapshotFailed):
                process.in_progress = None
            if isinstance(event, SnapshotSealed | SnapshotReceived):
                process.deleted_index = event.covered_index
                process.milestones = max(process.milestones, self._milestones(event.snapshot.index))
                # Two snapshots cover the log up to `covered_index`. It must be compacted that far, except for entries
                # that are not durable yet (after `stable_index`), or that follow a snapshot in transit.
                due = min([event.covered_index, node.stable_index, *in_transit])
                if replica.raft.base_index < due:
                    wrong = f"keeps its log from {replica.raft.base_index} on, and two snapshots cover {due} of it"
        return wrong

    def _snapshots_in_transit(self, process: ProcessSnapshots) -> Iterator[LogIndex]:
        """Yield the indexes of the snapshots that are being sent to responsive followers. They delay compaction."""
        for follower, index in process.sending.items():
            silent_ns = process.ran_ns - process.heard_ns.get(follower, process.ran_ns)  # 0 if it was never heard
            if silent_ns <= self._heard_ns_max:
                yield index

    def _note_sent(
        self, node: NodeRecord, process: ProcessSnapshots, events: Sequence[Event], effects: Effects
    ) -> None:
        """Track which snapshot a leader is sending to each follower, and when it last heard from each."""
        if process.leads != node.leads:
            process.leads, process.sending, process.heard_ns = node.leads, {}, {}
        for message in effects.send_now:
            if type(message) is SnapshotRequest:
                process.sending[message.to] = message.snapshot.index
        for event in events:
            if type(event) is Received and event.message.term == process.leads:
                message = event.message
                process.heard_ns[message.sender] = process.ran_ns
                if isinstance(message, AppendResponse) and message.accepted:
                    sent_index = process.sending.get(message.sender, NEVER)
                    if message.match_index >= sent_index:
                        del process.sending[message.sender]

    def _check_pace(self, node: NodeRecord, process: ProcessSnapshots, *, is_forgetting: bool) -> str | None:
        """Check that a snapshot that is due has begun, and that one in progress does not take too long."""
        duration_ns = self._cluster.now_ns - process.begun_ns
        if process.in_progress is None:
            if self._milestones(node.applied_index) > process.milestones and not is_forgetting:
                return f"has applied {node.applied_index}, and begins no snapshot that became due up to there"
        elif duration_ns > process.duration_ns_max and not self._had_faults(node.name):
            return f"began a snapshot at {process.in_progress} {duration_ns // 1_000_000} ms ago"
        return None

    def _had_faults(self, node: NodeId) -> bool:
        """Whether the process was suspended, or its disk slow or hung, in the time that a snapshot may take."""
        return any(
            isinstance(fault, Freeze | SlowDisk | HungDisk)
            and fault.node == node
            and fault.at_ns <= self._cluster.now_ns <= fault.at_ns + fault.for_ns + self._duration_ns_max
            for fault in self._faults
        )
