"""Check liveness after the repair, which is the moment when the simulator ends the faults.

A write must be acknowledged within 10 election timeouts (V1 in docs/reference/guarantees.md). The time counts from the
repair if a write is in progress then, and otherwise from the first write after it. If a quorum needs followers that
must first receive a snapshot, the same time is granted again, plus some for each chunk of the snapshot. Nothing is
expected unless the running nodes are a quorum in every configuration that may be in effect.

At the end of the run:
- If a client made a linearizable read after the repair, one such read must have been answered.
- All members must be running, except those that the plan keeps down or whose disks it changed. Without this rule, a
  cluster that refuses to start would pass, because nothing is expected without a majority.
- All running members must have applied the whole log, including those that needed a snapshot.
"""

from typing import Final

from bankd.core.replica.effects import Result
from bankd.errors import Refusal
from bankd.simulator.history.records import Open
from bankd.simulator.world.checkers.records import ClusterRecord, NodeRecord, Violation
from bankd.simulator.world.plans.plan import Move, OlderCopy, Plan, Request, Rot, Submit, Wipe
from bankd.types import LINEARIZABLE, NodeId

NEVER_NS: Final = 2**63
ELECTION_TIMEOUTS_MAX: Final = 10
HEARTBEATS_PER_CHUNK: Final = 4  # a lost chunk of a snapshot is requested again with the next heartbeat


class Progress:
    def __init__(self, plan: Plan, cluster: ClusterRecord) -> None:
        self._cluster = cluster
        self._product = plan.product
        self._chunk_bytes = plan.limits.snapshot_chunk_bytes
        tampered = {fault.node for fault in plan.faults if isinstance(fault, Rot | OlderCopy | Wipe)}
        self._may_be_down = tampered | plan.stays_down
        self._limit_ns = ELECTION_TIMEOUTS_MAX * plan.product.election_timeout_ns
        # These nodes justify one extension of the deadline, even if their snapshot has arrived by then.
        self._needed_snapshot_at_repair = frozenset[NodeId]()
        self._is_repaired = False
        self.calls: dict[tuple[int, int], Request] = {}  # in progress, by client and operation
        self._has_written = self._has_read = False  # since the repair; only linearizable reads count
        self._reads_wanted = False  # whether a client has sent a linearizable read since the repair
        self.due_ns = NEVER_NS  # the deadline for a write, at which `check` is called

    def repaired(self) -> None:
        self._is_repaired = True
        self._needed_snapshot_at_repair = self._nodes_needing_snapshot()
        self._has_written = self._has_read = False
        if any(isinstance(request, Open | Move | Submit) for request in self.calls.values()):
            self.due_ns = self._cluster.now_ns + self._limit_ns

    def called(self, client: int, operation: int, request: Request) -> None:
        self.calls[client, operation] = request
        if not self._is_repaired:
            return
        if not isinstance(request, Open | Move | Submit):
            self._reads_wanted |= request.mode == LINEARIZABLE
        elif self.due_ns == NEVER_NS and not self._has_written:
            self.due_ns = self._cluster.now_ns + self._limit_ns

    def answered(self, client: int, operation: int, result: Result | None) -> None:
        request = self.calls.pop((client, operation))
        if result is None or isinstance(result, Refusal):
            return
        if isinstance(request, Open | Move | Submit):
            self._has_written = True
        else:
            self._has_read |= request.mode == LINEARIZABLE

    def check(self) -> None:
        """The deadline for a write has passed.

        Raise a violation, unless a write was acknowledged, no quorum is healthy, or the quorum waits for a snapshot.
        """
        self.due_ns = NEVER_NS
        healthy = self._cluster.healthy
        if self._has_written or not self._cluster.can_decide(healthy):
            return
        ready = healthy - self._needed_snapshot_at_repair - self._nodes_needing_snapshot()
        quorum_waits_for_snapshot = not self._cluster.can_decide(ready)
        if quorum_waits_for_snapshot:
            self._needed_snapshot_at_repair = frozenset()
            sizes = [snapshot.size_bytes for node in self._cluster.running for snapshot in node.snapshots]
            chunks = max(sizes, default=0) // self._chunk_bytes + 1
            chunks_ns = chunks * HEARTBEATS_PER_CHUNK * self._product.heartbeat_ns
            self.due_ns = self._cluster.now_ns + self._limit_ns + chunks_ns
        else:
            timeouts = f"{ELECTION_TIMEOUTS_MAX} election timeouts"
            raise Violation("V1", f"no write was acknowledged within {timeouts} after everything was repaired")

    def _nodes_needing_snapshot(self) -> frozenset[NodeId]:
        """Return the nodes that need a snapshot, because their logs end before another node's log begins."""
        nodes = self._cluster.nodes.values()
        base_index_max = max(node.log.base_index for node in nodes)
        return frozenset(node.name for node in nodes if node.log.last_index < base_index_max)

    def check_running(self) -> None:
        """The run is over: all repaired members must run."""
        for node in self._cluster.nodes.values():
            is_expected = node.name in self._cluster.members.members - self._may_be_down
            if self._is_repaired and is_expected and not node.running:
                raise node.violation("V1", "is down at the end, and was repaired")

    def finish(self, nodes: list[NodeRecord]) -> None:
        """The run is over: a linearizable read must have been answered if one was sent, and `nodes` must be up to date.

        state/states.py checks that their states are equal.
        """
        if self._reads_wanted and not self._has_read:
            raise Violation("V1", "no linearizable read was answered after everything was repaired")
        length = len(self._cluster.committed_log)  # the number of committed entries
        for node in nodes:
            if not node.commit_index == node.applied_index == length:
                text = f"has committed {node.commit_index} and applied {node.applied_index} of {length} at the end"
                raise node.violation("V1", text)
