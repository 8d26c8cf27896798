"""Pass each event of a run to the checkers that it concerns.

In a turn, the replica handles ("steps") some events, and returns effects such as writes, messages and replies. Within a
turn, causes are checked before their effects: roles, writes, commits, applied entries, answers, messages. Most turns
are only heartbeats, so a checker is called only when its subject has changed.

Most methods of a checker are named after what has happened: `self._commits.advanced(...)` tells the checker of commits
that a node's commit index has advanced. A `NodeRecord` is what the checkers know about one node. Its `leads` is the
term that the node leads, and its `led` the last term that its process led. Either is 0 if there is no such term.
"""

from collections.abc import Sequence
from typing import Final

from bankd.core.raft.messages import SnapshotRef
from bankd.core.raft.ready import Persist, RoleChanged
from bankd.core.replica.core import Replica
from bankd.core.replica.effects import Effects, ReplicaEvent, Result
from bankd.core.replica.events import Event, SnapshotFailed, SnapshotReceived, SnapshotSealed
from bankd.errors import NodeError
from bankd.simulator.history import witness
from bankd.simulator.history.decisions import Report
from bankd.simulator.history.records import Record
from bankd.simulator.world.checkers.answers import Answers
from bankd.simulator.world.checkers.consensus.commits import Commits
from bankd.simulator.world.checkers.consensus.disks import Disks
from bankd.simulator.world.checkers.consensus.elections import Elections
from bankd.simulator.world.checkers.consensus.flow_control import FlowControl
from bankd.simulator.world.checkers.consensus.leaders import Leaders
from bankd.simulator.world.checkers.consensus.log_compaction import LogCompaction
from bankd.simulator.world.checkers.consensus.logs import Logs
from bankd.simulator.world.checkers.consensus.membership import MembershipChanges
from bankd.simulator.world.checkers.consensus.refills import Refills
from bankd.simulator.world.checkers.consensus.sent_messages import SentMessages
from bankd.simulator.world.checkers.expiries import Expiries
from bankd.simulator.world.checkers.progress import Progress
from bankd.simulator.world.checkers.records import ClusterRecord, NodeRecord, Violation
from bankd.simulator.world.checkers.state.bank import Bank
from bankd.simulator.world.checkers.state.history_files import HistoryFiles
from bankd.simulator.world.checkers.state.reports import Reports
from bankd.simulator.world.checkers.state.snapshots import Snapshots
from bankd.simulator.world.checkers.state.states import States
from bankd.simulator.world.checkers.times import ReadTimes, Times
from bankd.simulator.world.checkers.versions import Versions
from bankd.simulator.world.checkers.waiting_calls import WaitingCalls
from bankd.simulator.world.context import StartupState
from bankd.simulator.world.disk import Flip
from bankd.simulator.world.plans.plan import Fault, Plan, Request, Wipe
from bankd.types import LogIndex, NodeId, Term

SNAPSHOT_EVENTS: Final = frozenset({SnapshotSealed, SnapshotFailed, SnapshotReceived})


class Checkers:
    """Watches one run (`context.Watcher`). Every method raises `Violation` when an invariant is broken.

    The `reply_to` of a call must be hashable, and different from all others of its process.
    """

    def __init__(self, plan: Plan) -> None:
        self._plan = plan
        self._cluster = cluster = ClusterRecord(plan)
        self._bank = Bank()
        self._logs = Logs(cluster.committed_log)
        self._elections = Elections(cluster)
        self._membership = MembershipChanges(cluster)
        self._versions = Versions(plan, cluster)
        self._times = Times(plan, cluster)
        self._read_times = ReadTimes(plan, cluster)
        self._refills = Refills(cluster)
        self._messages = SentMessages(cluster, self._elections, self._refills)
        self._leaders = Leaders(plan)
        self._flow_control = FlowControl(plan)
        self._disks = Disks(cluster, self._logs, self._elections, self._messages, self._refills)
        self._commits = Commits(cluster, self._bank)
        self._expiries = Expiries(plan, cluster, self._bank, self._commits, self._times)
        history = HistoryFiles(cluster)
        self._states = States(self._bank, history)
        self._reports = Reports(plan.seed, self._bank, history)
        self._snapshots = Snapshots(cluster, self._bank, self._states, history)
        self._log_compaction = LogCompaction(plan, cluster, self._bank)
        self._calls = WaitingCalls(plan, cluster)
        self._answers = Answers(
            plan, cluster, self._calls, self._elections, self._bank, self._commits, self._states, self._read_times
        )
        self._progress = Progress(plan, cluster)
        self._replicas: dict[NodeId, Replica] = {}
        self.report = Report((), operations=0, unjudged=0)  # the history checkers' report, set by `finish`

    @property
    def elections(self) -> int:
        """How many elections a leader won."""
        return len(self._elections.leaders)

    @property
    def committed(self) -> int:
        """How many entries are committed."""
        return len(self._cluster.committed_log)

    def _node(self, now_ns: int, name: NodeId) -> NodeRecord:
        """Advance the checkers' time to `now_ns`, and return their record of this node."""
        self._cluster.now_ns = now_ns
        return self._cluster.nodes[name]

    # Processes

    def process_started(self, now_ns: int, node: NodeId, replica: Replica, found: StartupState) -> None:
        """A process has accepted the data on its disk, and has not stepped any event yet."""
        record = self._node(now_ns, node)
        disk_before = record.content
        record.running = True
        record.leads = record.led = Term(0)
        record.stable_index = record.commit_index = record.applied_index = LogIndex(0)
        self._versions.process_started(record, replica)
        self._snapshots.process_started(record, found)
        self._disks.process_started(record, found, disk_before)
        self._calls.process_started(node)
        self._times.process_started(record)
        self._replicas[node] = replica
        self._commits.advanced(record, replica.raft.commit_index)
        self._snapshots.state_restored(record, replica, found)
        if replica.ledger.applied_index != record.applied_index:
            self._states.advanced(record, replica, replica.ledger.applied_index)
        self._snapshots.compacted(record, replica.raft.base_index)
        self._log_compaction.process_started(record, found)
        record.started_ns = now_ns
        self._commits.check_kept()

    def process_ended(self, now_ns: int, node: NodeId, why: str) -> None:
        record = self._node(now_ns, node)
        record.running = False
        self._refills.process_ended(node, why)
        self._versions.process_ended(record, why)

    def start_refused(self, now_ns: int, node: NodeId, error: NodeError) -> None:
        self._refills.start_refused(self._node(now_ns, node), error)

    # Turns

    def turned(self, now_ns: int, node: NodeId, replica: Replica, events: Sequence[Event], effects: Effects) -> None:
        """A node stepped `events` and returned `effects`, which are not carried out yet."""
        record = self._node(now_ns, node)
        if not record.running:
            raise record.violation("D2", "continues after it ended")
        self._check_progress_deadline()
        calls = self._calls
        answers = self._answers
        replies = effects.replies
        committed_before_turn = LogIndex(self.committed)
        took_calls = calls.taken(record, events, answers.known_index)
        if replies:
            calls.refused(record, replies)
        if effects.events:
            self._change_roles(record, effects.events)
        self._messages.check_arrived(record, events)
        self._times.stepped(record, events)
        self._versions.stepped(record, events)
        has_snapshot_events = any(type(event) in SNAPSHOT_EVENTS for event in events)
        if has_snapshot_events:
            self._snapshots.stepped(record, events)
        installed_snapshot = self._take_writes(record, effects.persists) if effects.persists else None
        if effects.events and record.leads:
            self._commits.elected(record)
        if record.refilling:  # The node has lost data, and a leader is restoring it.
            self._refills.turned(record, replica, effects.events)
        self._track_indexes(record, replica, installed_snapshot)
        if record.leads and record.log.newest.index != record.configuration_index:  # It has appended a configuration.
            self._versions.appended(record)
            self._membership.appended(record, committed_before_turn)
        if has_snapshot_events:
            self._snapshots.received(record, replica, events)
            self._snapshots.compacted(record, replica.raft.base_index)
        self._snapshots.requested(record, effects)
        self._log_compaction.turned(record, replica, events, effects)
        if replica.raft.stable_index != record.stable_index:
            self._messages.check_stable_index(record, replica.raft.stable_index)
        if effects.persists:
            self._messages.check_reach(record, events, effects.persists)
        self._read_times.turned(record)
        if replies:
            answers.replied(record, replies, replica.clock_ns)
        if replies or took_calls:
            calls.check_counts(record, replica)
        if calls.of[node].waiting:
            calls.check_deadlines(record)
        if record.leads:
            self._leaders.turned(record, events, effects.persists)
            self._flow_control.turned(record, events, effects)
        for message in effects.send_now:
            self._messages.sent(record, message)

    def durable(self, now_ns: int, node: NodeId, write_seq: int) -> None:
        """The disk confirmed all writes up to this number. The replica does not know it yet."""
        if self._disks.durable(self._node(now_ns, node), write_seq):
            self._commits.check_kept()

    def _change_roles(self, node: NodeRecord, events: Sequence[ReplicaEvent]) -> None:
        for event in events:
            if type(event) is RoleChanged:
                self._elections.role_changed(node, event)
                self._membership.role_changed(node, event)
                if node.leads:
                    self._times.elected(node)

    def _take_writes(self, node: NodeRecord, persists: Sequence[Persist]) -> SnapshotRef | None:
        """Pass a turn's writes to the checkers. Return the snapshot after which the node begins a new log, if any."""
        base = None
        for persist in persists:
            if persist.base is not None:
                base = persist.base
                self._snapshots.log_begun_after(node, base)
            self._disks.written(node, persist)
            if node.leads and persist.entries:
                proposed = node.proposals_in(persist.entries)
                self._versions.proposed(node, proposed)
                self._expiries.proposed(node, proposed)
                self._times.proposed(node, proposed)
                self._answers.proposed(node, proposed, self._replicas[node.name])
        self._elections.check_votes(node, persists)
        return base

    def _track_indexes(self, node: NodeRecord, replica: Replica, base: SnapshotRef | None) -> None:
        """Check changes of the commit index and the applied index. `base` is a snapshot installed in this turn."""
        commit_index, applied_index = replica.raft.commit_index, replica.ledger.applied_index
        if base is None and (commit_index, applied_index) == (node.commit_index, node.applied_index):
            return
        if commit_index != node.commit_index:
            self._commits.advanced(node, commit_index)
        if base is not None:
            self._states.installed(node, replica, base.index)
        if applied_index != node.applied_index:
            before = node.applied_index
            self._states.advanced(node, replica, applied_index)
            self._versions.applied(node, before)

    def _check_progress_deadline(self) -> None:
        if self._cluster.now_ns >= self._progress.due_ns:
            self._progress.check()

    # Clients

    def called(self, now_ns: int, client: int, operation: int, request: Request) -> None:
        self._cluster.now_ns = now_ns
        self._progress.called(client, operation, request)

    def answered(self, now_ns: int, client: int, operation: int, result: Result | None) -> None:
        """A client's call has ended. `result` is None if its outcome is unknown."""
        self._answers.client_answered(self._progress.calls[client, operation], result)
        self._progress.answered(client, operation, result)

    # Faults and the end

    def fault_began(self, now_ns: int, fault: Fault) -> None:
        self._log_compaction.fault_began(fault)
        self._versions.fault_began(fault)
        self._times.fault_began(now_ns, fault)
        self._read_times.fault_began(fault)

    def bit_flipped(self, now_ns: int, node: NodeId, flip: Flip) -> None:
        self._refills.bit_flipped(node, flip)

    def repaired(self, now_ns: int) -> None:
        """The phase with faults is over, and everything is repaired except `Plan.stays_down`."""
        self._cluster.now_ns = now_ns
        self._progress.repaired()
        self._membership.repaired()

    def finish(self, now_ns: int, history: Sequence[Record] = ()) -> None:
        """The run is over. The cluster has rested for a few heartbeats, with no call in progress."""
        self._cluster.now_ns = now_ns
        self._check_progress_deadline()
        self._progress.check_running()
        running, members = self._cluster.running, self._cluster.members.members
        # Liveness is required only if the healthy nodes are a quorum.
        if self._cluster.can_decide(self._cluster.healthy):
            self._refills.finish()
            self._versions.finish(self._cluster.healthy)
            self._expiries.finish()
            wiped = {fault.node for fault in self._plan.faults if isinstance(fault, Wipe)}
            not_recovered = {node.name for node in running if node.lost and node.name in wiped}
            self._progress.finish([node for node in running if node.name in members - not_recovered])
        self._commits.check_kept()
        for node in running:
            self._states.check_whole(node, self._replicas[node.name].ledger)
        self.report = witness.examine(history, drift_ppm_max=drift_ppm_max(self._plan))
        if self.report.findings:
            finding = self.report.findings[0]
            raise Violation(finding.promise, f"the history shows it: {finding.text}")
        for node in running:
            self._reports.check(node, self._replicas[node.name].ledger)


def drift_ppm_max(plan: Plan) -> int:
    """Return how much the rates of two clocks may differ. A bounded read may appear too old by that much."""
    return 2 * max((abs(traits.drift_ppm) for traits in plan.traits), default=0)
