"""Carry out a plan: run a whole cluster, its clients and its faults on one queue of events.

V1 is the liveness guarantee in docs/reference/guarantees.md.

A run has three phases:

- In the safety phase, which lasts until `plan.safety_ns`, faults happen and clients call.
- In the progress phase, everything is repaired except `plan.stays_down`. Clients finish their calls, and two more
  clients, the *probes*, make a write and a read. The write must be acknowledged within ten election timeouts, and the
  read by the end (V1). If an upgrade was finalized, or the plan asks for that, all nodes get the new release.
- Then the cluster is idle until every running member has applied all committed entries, and for a few heartbeats more.
  If the plan has an idle time, another node is then asked to lead. It must expire holds although no client writes.

A failed assertion or an unexpected exception of the product is a violation too, with the name CRASH. The same plan
gives the same run in every process, because nothing here iterates over a set, or uses an address or a hash.
"""

from collections.abc import Callable, Iterator, Sequence
from types import TracebackType
from typing import Final

import attrs

from bankd.base.config import Config
from bankd.base.config.settings import ClusterSection, LimitsSection, NodeSection, RaftSection, StorageSection
from bankd.simulator.history.records import Balance, Open, Record
from bankd.simulator.world.checkers import Checkers, Violation
from bankd.simulator.world.checkers.progress import HEARTBEATS_PER_CHUNK
from bankd.simulator.world.client import Client
from bankd.simulator.world.clocks import DAY_NS, EventQueue
from bankd.simulator.world.context import Context
from bankd.simulator.world.faults import Faults
from bankd.simulator.world.machine import Machine
from bankd.simulator.world.network import Network
from bankd.simulator.world.operators import VersionOperator
from bankd.simulator.world.peers import address_of
from bankd.simulator.world.plans.plan import NEW_VERSION, OLD_VERSION, Operation, Plan, Request
from bankd.simulator.world.random import Stream
from bankd.simulator.world.recorder import HistoryRecorder
from bankd.simulator.world.trace import ReplicaTrace
from bankd.types import LINEARIZABLE, AccountId, NodeId, TxId

# After the repair, all calls must end and all nodes must catch up within this time.
REST_ELECTION_TIMEOUTS_MAX: Final = 20
# Where election timeouts are short, a client that loses a few answers needs this time.
REST_NS_MIN: Final = 5_000_000_000
REST_HEARTBEATS: Final = 5
PROBE_TIMEOUT_NS_MIN: Final = 300_000_000  # An answer needs six messages, a sync or two, and the turns between them.
CHECK_CONNECTIONS_NS: Final = 1_000_000_000  # A real node checks its connections this often, too.
CLUSTER: Final = "simulated"
PROBE: Final = AccountId("probe")
NO_DIGEST: Final = f"{0:016x}"


@attrs.frozen
class Outcome:
    """The result of a run of a Raft or gossip cluster. Equal plans give equal digests, in every process."""

    violation: Violation | None
    simulated_ns: int
    events: int
    digest: str = NO_DIGEST  # This is the digest of the trace.
    acknowledged: int = 0  # This counts the calls that got an answer other than a refusal.
    elections: int = 0  # This counts the elections that a leader won.
    # The history checker examined this many operations. It is 0 if the history was not checked.
    operations: int = 0
    unjudged: int = 0  # This many of the operations could not be checked.
    messages: int = 0  # This counts the messages between gossip members.
    history: Sequence[Record] = ()


def run(plan: Plan, *, checkers: Checkers | None = None, trace: ReplicaTrace | None = None) -> Outcome:
    """Carry out a plan. This raises nothing. Without checkers, only a crash counts as a violation."""
    cluster = Cluster(plan, checkers, trace)
    context = cluster.context
    violation = violation_of(cluster.run, context.queue)
    return Outcome(
        violation,
        simulated_ns=context.queue.now_ns,
        events=context.queue.events,
        acknowledged=context.acknowledged,
        elections=context.elections,
        digest=trace.digest if trace is not None else NO_DIGEST,
        history=cluster.recorder.history,
        operations=checkers.report.operations if checkers is not None else 0,
        unjudged=checkers.report.unjudged if checkers is not None else 0,
    )


def violation_of(run: Callable[[], None], queue: EventQueue) -> Violation | None:
    """Run a cluster, and return the violation that ended it early, or None. Any exception counts as a violation."""
    try:
        run()
    except Violation as found:
        violation = found
    except Exception as error:
        frames = " < ".join(_stack_frames(error.__traceback__))
        violation = Violation("CRASH", f"{type(error).__name__}: {error} ({frames})")
    else:
        return None
    violation.at_ns = queue.now_ns
    return violation


def _stack_frames(traceback: TracebackType | None) -> Iterator[str]:
    """Yield the places where an exception was raised, the innermost first, without the paths of this machine."""
    if traceback is not None:
        yield from _stack_frames(traceback.tb_next)
        module = traceback.tb_frame.f_globals.get("__name__", "?")
        yield f"{module}.{traceback.tb_frame.f_code.co_qualname}:{traceback.tb_lineno}"


class Cluster:
    def __init__(self, plan: Plan, checkers: Checkers | None, trace: ReplicaTrace | None) -> None:
        queue = EventQueue()
        self.context = Context(queue, Network(plan.nodes, plan.network, plan.seed, queue))
        self.context.watchers = tuple(watcher for watcher in (trace, checkers) if watcher is not None)
        self.recorder = HistoryRecorder(plan)
        self._plan = plan
        self._checkers = checkers
        self._operator: VersionOperator | None = None  # It raises the cluster version if `_repair` ends an upgrade.
        self.nodes = {
            name: Machine(
                _config(plan, name),
                plan.version_of(name),
                plan.limits,
                plan.traits_of(name),
                plan.disk,
                plan.seed,
                self.context,
            )
            for name in plan.nodes
        }
        self.clients = [
            self._make_client(number, [operation for operation in plan.operations if operation.client == number])
            for number in range(plan.clients)
        ]

    def run(self) -> None:
        """Run all phases. This raises Violation, and any exception that the product raises."""
        plan = self._plan
        queue = self.context.queue
        Faults(plan, self.nodes, self.context).schedule()
        for node in self.nodes.values():
            node.start()
        for client in self.clients:
            client.make_next_call()
        self._check_connections()
        queue.run_until(plan.safety_ns)
        self._repair()
        self._finish()

    def _check_connections(self) -> None:
        self.context.network.check_connections()
        self.context.queue.after(CHECK_CONNECTIONS_NS, self._check_connections)

    def _repair(self) -> None:
        """Begin the progress phase: end the faults, finish an upgrade, and start the two probe clients.

        An upgrade is finished only if a log has the new version, or the plan asks to raise the version. Every node
        then gets the new release. If no node stays down, an operator also asks the leader to raise the version.
        """
        plan = self._plan
        context = self.context
        context.network.calm()
        needs_new_release = plan.raises_version or context.cluster_version > OLD_VERSION
        completes_upgrade = plan.is_upgraded and needs_new_release
        for name, node in self.nodes.items():
            if completes_upgrade and node.version_max < NEW_VERSION:
                # A node that stays down gets the new release too, because its process may restart by itself.
                node.install(NEW_VERSION, for_ns=0)
            if name not in plan.stays_down:
                node.repair()
        for watcher in context.watchers:
            watcher.repaired(context.queue.now_ns)
        for client in self.clients:
            client.skip_other_calls()
        probes: tuple[Request, ...] = (Open(PROBE, 1, TxId(PROBE)), Balance(PROBE, LINEARIZABLE))
        for number, probe in enumerate(probes, start=plan.clients):
            timeout_ns = max(PROBE_TIMEOUT_NS_MIN, plan.product.election_timeout_ns)
            client = self._make_client(number, [Operation(context.queue.now_ns, number, probe)], timeout_ns)
            self.clients.append(client)
            client.make_next_call()
        if completes_upgrade and not plan.stays_down:
            gives_up_ns = context.queue.now_ns + DAY_NS  # in effect, never
            self._operator = VersionOperator(gives_up_ns, self.nodes, context.queue)
            self._operator.ask()

    def _finish(self) -> None:
        """Wait for the calls in progress, let the cluster become idle, and run the final checks.

        The cluster is *at rest* when all calls have ended, and every running member has applied all committed entries.
        This waits for that state three times: after the repair, again after a few heartbeats, and after telling the
        remaining clients to give up. The first deadline, `latest_ns`, leaves time to send a snapshot to a follower.
        Each further deadline is REST_NS_MIN later.
        """
        product = self._plan.product
        queue = self.context.queue
        queue.run_until(queue.now_ns + REST_HEARTBEATS * product.heartbeat_ns)
        latest_ns = queue.now_ns + max(REST_ELECTION_TIMEOUTS_MAX * product.election_timeout_ns, REST_NS_MIN)
        latest_ns += self._chunks_max() * HEARTBEATS_PER_CHUNK * product.heartbeat_ns
        self._run_until_at_rest(latest_ns)
        queue.run_until(queue.now_ns + REST_HEARTBEATS * product.heartbeat_ns)
        # The cluster may be busy again: a delayed request may have arrived, or a client may retry after a timeout.
        self._run_until_at_rest(latest_ns + REST_NS_MIN)
        for client in self.clients:
            client.give_up_soon()
        self._run_until_at_rest(latest_ns + 2 * REST_NS_MIN)
        if self._plan.idle_ns:
            self._idle()
        if self._checkers is not None:
            self._checkers.finish(queue.now_ns, self.recorder.history)

    def _idle(self) -> None:
        """Ask another node to lead, and run without calls. A new leader must expire holds even if no client writes."""
        queue = self.context.queue
        for leader in [node for node in self.nodes.values() if node.leads]:
            assert leader.process is not None, "a leader runs"
            others = sorted(leader.process.replica.raft.configuration.voters - self._plan.stays_down - {leader.name})
            if others:
                leader.transfer_leadership(others[0], self._plan.product.election_timeout_ns)
        queue.run_until(queue.now_ns + self._plan.idle_ns)
        self._run_until_at_rest(queue.now_ns + REST_NS_MIN)

    def _chunks_max(self) -> int:
        """Return the number of messages in the largest snapshot that a follower may still have to receive."""
        processes = [node.process for node in self.nodes.values() if node.process is not None]
        newest = [process.replica.snapshots.newest for process in processes]
        size_bytes = max((snapshot.size_bytes for snapshot in newest if snapshot is not None), default=0)
        return -(-size_bytes // self._plan.limits.snapshot_chunk_bytes)  # The division rounds up.

    def _run_until_at_rest(self, latest_ns: int) -> None:
        queue = self.context.queue
        while queue.now_ns < latest_ns and not self._is_at_rest():
            queue.run_until(queue.now_ns + self._plan.product.heartbeat_ns)

    def _is_at_rest(self) -> bool:
        """Whether all clients and the operator are done, and every running member has applied all that is committed."""
        replicas = [node.process.replica for node in self.nodes.values() if node.process is not None]
        furthest = max(replicas, key=lambda replica: replica.raft.commit_index, default=None)
        members = furthest.raft.configuration.members if furthest is not None else ()
        if self._operator is not None and not self._operator.is_done:
            return False
        if not all(client.idle for client in self.clients):
            return False
        if furthest is None:  # No node is running.
            return True
        return all(
            replica.ledger.applied_index == furthest.raft.commit_index and not replica.raft.is_refilling
            for replica in replicas
            if replica.raft.node_id in members
        )

    def _make_client(self, number: int, operations: Sequence[Operation], probe_timeout_ns: int | None = None) -> Client:
        return Client(
            number,
            operations,
            nodes=self._plan.nodes,
            odds=self._plan.network,
            stream=Stream(self._plan.seed, f"client {number}"),
            context=self.context,
            recorder=self.recorder,
            send=lambda node, call: self.nodes[node].take_call(call),
            probe_timeout_ns=probe_timeout_ns,
            in_turn=probe_timeout_ns is not None and self._plan.members_change,
        )


def _config(plan: Plan, name: NodeId) -> Config:
    product = plan.product
    return Config(
        node=NodeSection(id=name, data_dir=f"/{name}"),
        cluster=ClusterSection(
            name=CLUSTER,
            bootstrap={} if name in plan.joining else {node: address_of(node) for node in plan.founders},
            join=tuple(map(address_of, plan.founders)) if name in plan.joining else (),
        ),
        raft=RaftSection(product.heartbeat_ns / 1e9, product.election_timeout_ns / 1e9),
        storage=StorageSection(
            segment_size_bytes=product.segment_bytes,
            snapshot_every=product.snapshot_every,
            snapshot_every_size_bytes=product.snapshot_every_bytes,
        ),
        limits=LimitsSection(max_in_flight=product.waiting_calls_max),
    )
