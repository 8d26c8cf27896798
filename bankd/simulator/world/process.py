"""Run one process of a simulated node, using the real server's event loop (`bankd/server/turns`).

A turn passes the queued events to the replica, and carries out the replica's effects, such as disk writes, messages and
replies. A real node gets its timers, network and disk from trio, sockets and threads. This module supplies simulated
ones.

A turn takes no simulated time. To simulate batching, a node may delay each turn by `NodeTraits.turn_ns`. All events
that arrive during the delay are handled in the same turn.

The *watchers* are the checkers and the trace of the run.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from pathlib import Path
from typing import Final, Protocol

import attrs

from bankd.base.config import Config
from bankd.core.raft.messages import Message
from bankd.core.raft.ready import ConfigurationChanged, Refilled, Removed, Role, RoleChanged
from bankd.core.replica.core import Replica
from bankd.core.replica.effects import Effects, ReplicaEvent, Reply, Result
from bankd.core.replica.events import (
    Calls,
    ChangeCall,
    Event,
    PeerEnded,
    PeerMessage,
    PeerUnreachable,
    Persisted,
    ReadCall,
    ReplicaCall,
    TransferLeadershipCall,
    UpgradeCall,
    WriteCall,
)
from bankd.errors import NodeRemoved, Refusal
from bankd.server.node.peers.data_loss import end_refill
from bankd.server.turns.forwarding import LEADER_ONLY, CallCount, ForwardedCalls, check_forwarding
from bankd.server.turns.ticks import NEVER_NS
from bankd.server.turns.turns import Turns
from bankd.simulator.world.bundles import bundled
from bankd.simulator.world.clocks import Clock
from bankd.simulator.world.context import Context
from bankd.simulator.world.disk import SimDisk
from bankd.simulator.world.disk_work import LogWriter, run_jobs
from bankd.simulator.world.network import ClientCall
from bankd.simulator.world.peers import Peers
from bankd.simulator.world.plans.plan import Limits
from bankd.status import Newcomer
from bankd.storage.files.file_names import HISTORY
from bankd.storage.log.damaged_log import remove_marker
from bankd.storage.replica.jobs import JobQueue, SnapshotEvent
from bankd.storage.replica.manager import SnapshotManager
from bankd.storage.replica.start import Opened, ping_interval_ticks, tick_s
from bankd.types import LogIndex, NodeId
from bankd.wire.reads import Read
from bankd.wire.requests import Write, decode_request

MORE_NS: Final = 1_000_000  # If a turn leaves work undone, the next turn follows after this delay.
HISTORY_CHECK_NS: Final = 500_000_000  # At this interval, the process checks one history file for damage.
CALLER: Final = "clients"  # All clients count as one caller, like the clients of one gateway.


class Host(Protocol):
    """A machine, as its process sees it."""

    name: NodeId
    config: Config
    limits: Limits
    clock: Clock
    disk: SimDisk
    turn_ns: int

    def later(self, process: "Process", delay_ns: int, action: Callable[..., None], *arguments: object) -> None: ...
    def disk_later(self, process: "Process", delay_ns: int, action: Callable[..., None]) -> None: ...
    def delete_files(self, paths: Iterable[Path]) -> None: ...


@attrs.frozen(eq=False)
class ReplyTo:
    """Says where the answer to one call goes. Each call has an object of its own."""

    answer: Callable[[Result], None]


@attrs.frozen
class ForwardedCall:
    """A client's call that this node has forwarded to the leader, and that waits for the leader's answer."""

    method: int
    deadline_s: float
    answer: Callable[[Result], None]
    caller: str = CALLER
    calls: int = 1

    def refuse(self, refusal: Refusal) -> None:
        self.answer(refusal)


class Process:
    """A running node. It is both the `Driver` and the `EffectHandler` of its turns.

    `opened` is its data directory after the start-up.

    `believed_starts` serves a node whose disk was replaced by an older copy. A peer that has seen more starts of the
    node than the disk records refuses the node, and the process stores that peer's count in this dict. The machine owns
    the dict, so that the next start can correct the count on the disk.
    """

    def __init__(
        self, machine: Host, context: Context, opened: Opened, replica: Replica, believed_starts: dict[NodeId, int]
    ) -> None:
        self.replica = replica

        def ended(peer: NodeId) -> None:
            self._later(0, self.receive, PeerEnded(peer))

        self.peers = Peers(machine.name, opened, replica, believed_starts, ended)
        self._machine = machine
        self._context = context
        # `_later(delay_ns, action, *arguments)` schedules a call, which is dropped if this process has ended by then.
        self._later = partial(machine.later, self)
        disk_later = partial(machine.disk_later, self)
        self._writer = LogWriter(opened.wal, machine.disk, disk_later, self._write_completed)
        self.manager = SnapshotManager(
            opened.store,
            opened.identity.cluster_id,
            opened.wal.prune,
            self._post,
            self._on_snapshot_event,
            sent_bytes=machine.limits.snapshot_chunk_bytes,
            file_rows=machine.limits.history_file_rows,
            indexer=opened.indexer,
        )
        self._history = opened.data_dir.path / HISTORY
        self._refill_jobs = JobQueue(jobs_max=1)
        self._remove_refill_marker = partial(remove_marker, machine.disk, opened.data_dir.path)
        for jobs in (*self.manager.job_queues, self._refill_jobs, self.peers.known.jobs):
            run_jobs(jobs, machine.disk, disk_later)
        self._forwarded_count = CallCount()
        self._forwarded = defaultdict[NodeId, ForwardedCalls[ForwardedCall]](
            partial(ForwardedCalls, machine.config.limits.max_in_flight, self._forwarded_count)
        )
        self._unbundled: list[ClientCall] = []  # These calls are joined into bundles in the next turn.
        self._persisted: list[Event] = []  # The watchers see these events with the next turn.
        self._turn_is_due = False
        self._releases_ns = NEVER_NS  # when the appends that the leader has held back must be sent
        self._turns = Turns(
            replica, self, self, now_ns=self._now_ns, quiet_ticks_max=ping_interval_ticks(machine.config)
        )
        self._turns.ticks.start(self._now_ns, tick_s(machine.config))
        self._later(HISTORY_CHECK_NS, self._check_history)

    @property
    def _now_ns(self) -> int:
        """The time on this machine's monotonic clock."""
        return self._machine.clock.monotonic_ns(self._context.queue.now_ns)

    def _on_snapshot_event(self, event: SnapshotEvent, index: LogIndex, details: str) -> None:
        """Receive an event that a real node would log. Only damaged history needs a reaction here."""
        if event is SnapshotEvent.HISTORY_DAMAGED:
            self._later(0, self._delete_damaged_history)

    def _delete_damaged_history(self) -> None:
        """Have the machine delete the damaged history files and the id index, as an operator would.

        `delete_files` ends this process first, and restarts the node afterwards. The leader then refills the node.
        """
        names = [*self.manager.history.unusable, *self.manager.history.store.segment_names()]
        self._machine.delete_files([self._history / name for name in names])

    def _check_history(self) -> None:
        self.manager.history.check_later()
        self._later(HISTORY_CHECK_NS, self._check_history)

    # Events and calls

    def receive(self, event: Event) -> None:
        """Handle an event now, or queue it if a turn is scheduled or this machine delays its turns."""
        if isinstance(event, PeerUnreachable):
            self._forwarded[event.peer].connection_lost()
        if self._turn_is_due or self._machine.turn_ns:
            self._post(event)
        else:
            self._turns.events.append(event)
            self._turn()

    def _post(self, event: Event) -> None:
        """Leave an event for a later turn. Jobs report this way, so that no turn runs inside a job or another turn."""
        self._turns.events.append(event)
        if not self._turn_is_due:
            self._turn_later(self._machine.turn_ns)

    def take_call(self, call: ClientCall) -> None:
        """Accept a client's call. A call that can join a bundle waits for the next turn, if turns are delayed."""
        if not call.is_joinable or not self._machine.turn_ns:
            self._handle(call)
            return
        self._unbundled.append(call)
        if not self._turn_is_due:
            self._turn_later(self._machine.turn_ns)

    def _handle(self, call: ClientCall) -> None:
        """Pass a call to the replica. A node that does not lead forwards the calls that need the leader."""
        if call.method in LEADER_ONLY and not self.replica.leads:
            self._forward(call)
            return
        versions = self.replica.versions
        request = decode_request(call.method, call.body, versions, call.origin)
        deadline_ns = self._deadline_ns(call.timeout_ns)
        reply_to = ReplyTo(call.answer)
        match request:
            case Refusal():
                call.answer(request)
            case Write():
                write = WriteCall(reply_to, request.command, request.raw, deadline_ns, versions.now)
                self._take(attrs.evolve(write, is_pipelined=call.is_pipelined, is_bundle=call.is_bundle))
            case Read():
                self._take(ReadCall(reply_to, request.query, request.mode, deadline_ns))
            case _:
                raise AssertionError(f"no client sends {request!r}")

    def _forward(self, call: ClientCall) -> None:
        network = self._context.network
        name = self._machine.name
        leader_id = self.replica.raft.leader_id
        leader_hello = None if leader_id is None else network.acceptor_hello(name, leader_id)
        refusal = check_forwarding(self.replica, leader_hello, call.method, call.body, was_forwarded=call.forwarded)
        if refusal is not None:
            call.answer(refusal)
            return
        assert leader_id is not None, "a call is forwarded only to a known leader"
        calls = self._forwarded[leader_id]
        call_id = calls.add(ForwardedCall(call.method, self._deadline_ns(call.timeout_ns) / 1e9, call.answer))
        if isinstance(call_id, Refusal):
            call.answer(call_id)
            return
        # The leader calls `return_answer(result)`, which sends the result back over the network. When it arrives here,
        # `on_arrival(result)` schedules `_pass_answer`. `_later` drops that call if this process has ended.
        on_arrival = partial(self._later, 0, self._pass_answer, leader_id, call_id)
        return_answer = partial(network.carry, leader_id, name, on_arrival)
        network.forward(name, leader_id, attrs.evolve(call, forwarded=True, is_joinable=False, answer=return_answer))

    def _pass_answer(self, leader_id: NodeId, call_id: int, result: Result) -> None:
        """If the forwarded call still waits, remove it from the waiting calls, and answer it with `result`."""
        if (call := self._forwarded[leader_id].take(call_id)) is not None:
            call.answer(result)

    def transfer_leadership(self, target: NodeId, for_ns: int) -> None:
        self._take(TransferLeadershipCall(ReplyTo(lambda result: None), target, self._deadline_ns(for_ns)))

    def change_members(
        self, add: tuple[Newcomer, ...], remove: frozenset[NodeId], for_ns: int, answer: Callable[[Result], None]
    ) -> None:
        deadline_ns = self._deadline_ns(for_ns)
        directory_ids = self.peers.directory_ids
        self._take(
            ChangeCall(ReplyTo(answer), add, remove, is_dry=False, directory_ids=directory_ids, deadline_ns=deadline_ns)
        )

    def raise_version(self, for_ns: int, answer: Callable[[Result], None]) -> None:
        self._take(UpgradeCall(ReplyTo(answer), self._deadline_ns(for_ns)))

    def _take(self, call: ReplicaCall) -> None:
        """Submit a decoded call to the replica, as an event."""
        self.receive(Calls((call,)))

    def _deadline_ns(self, for_ns: int) -> int:
        return self._now_ns + for_ns

    # Scheduling turns

    def _turn(self) -> None:
        if self._unbundled:
            calls, self._unbundled = self._unbundled, []
            for call in bundled(calls, self.replica, send_alone=partial(self._later, 0, self._handle)):
                self._handle(call)
        # Clear the flag only now, so that `_handle` above queues its calls instead of starting a nested turn.
        self._turn_is_due = False
        has_work_left = self._turns.take(self._now_ns)  # This runs one turn.
        if has_work_left:
            self._turn_later(MORE_NS)

    def _turn_later(self, delay_ns: int) -> None:
        self._turn_is_due = True
        self._later(delay_ns, self._turn)

    def resume(self) -> None:
        """Continue after a suspension. All waiting events join one turn, and timers that have ended fire now."""
        self._turn_later(0)
        if self._releases_ns <= self._now_ns:
            self._release_appends(self._releases_ns)

    def _write_completed(self, write_seq: int, messages: list[Message]) -> None:
        for watcher in self._context.watchers:
            watcher.durable(self._context.queue.now_ns, self._machine.name, write_seq)
        self._persisted.append(Persisted(write_seq))
        needs_turn = self._turns.durable(write_seq, messages)
        if needs_turn:
            self._turn_later(0)

    def _set_timer(self, at_ns: int, action: Callable[[int], None]) -> None:
        """Call `action` with `at_ns` when this machine's clock shows that time. A timer cannot be cancelled."""
        world_ns = self._machine.clock.reaches_at_ns(at_ns)
        self._later(max(0, world_ns - self._context.queue.now_ns), action, at_ns)

    def _tick(self, at_ns: int) -> None:
        if at_ns == self._turns.ticks.wakes_ns:  # Otherwise another timer has replaced this one.
            for calls in self._forwarded.values():
                calls.expire(self._now_ns / 1e9)
            if not self._turn_is_due:
                self._turn()

    def _release_appends(self, at_ns: int) -> None:
        """Send the appends that the leader has held back in order to batch them."""
        if at_ns == self._releases_ns:  # Otherwise another timer has replaced this one.
            self._releases_ns = NEVER_NS
            self._turns.spare_appends.release()

    # `Turns` calls the following methods.

    def ready(self, stepped: Sequence[Event], now_ns: int) -> Effects:
        """Collect the replica's effects after it has handled the events in `stepped`, and show both to the watchers."""
        world_ns = self._context.queue.now_ns
        # The ledger has separate code for large batches, and a fast path for transactions. Simulated clients send only
        # small batches. So nodes with an even number treat every batch as large, and turn the fast path off. The
        # checkers compare the states of all nodes, and so detect any difference between these code paths.
        if self._machine.name.encode()[-1] % 2 == 0:
            self.replica.ledger.set_large_batch_rows(1)
            self.replica.ledger.uses_fast_path = False
        effects = self.replica.ready(self._machine.clock.wall_ns(world_ns), now_ns)
        events = [*self._persisted, *stepped]
        self._persisted = []
        for watcher in self._context.watchers:
            watcher.turned(world_ns, self._machine.name, self.replica, events, effects)
        return effects

    def write(self, effects: Effects) -> None:
        for persist in effects.persists:
            self._writer.submit(persist)

    def tick_at(self, at_ns: int) -> None:
        self._set_timer(at_ns, self._tick)

    def release_appends_at(self, at_ns: int) -> None:
        self._releases_ns = at_ns
        if at_ns != NEVER_NS:
            self._set_timer(at_ns, self._release_appends)

    def send(self, messages: Sequence[PeerMessage]) -> None:
        for message in messages:
            self._context.network.send(message)

    def reply(self, replies: Sequence[Reply]) -> None:
        for reply_to, result in replies:
            assert isinstance(reply_to, ReplyTo), f"an answer for {reply_to!r}"
            reply_to.answer(result)

    def observe(self, events: Sequence[ReplicaEvent]) -> None:
        for event in events:
            if isinstance(event, RoleChanged) and event.role is Role.LEADER:
                self._context.elections += 1
            elif isinstance(event, Refilled):
                self._refill_jobs.put(partial(end_refill, self._remove_refill_marker, self._post))
            elif isinstance(event, ConfigurationChanged):
                self._context.cluster_version = max(self._context.cluster_version, event.configuration.version)
                self.peers.follow_members()
                self._context.network.members_changed(self._machine.name)
            elif isinstance(event, Removed):
                raise NodeRemoved(event.sender, str(event.index))

    def keep(self, effects: Effects) -> None:
        """Start the work on snapshots and history files that the effects ask for. The manager does that work."""
        self.manager.handle_effects(effects)

    @property
    def needs_every_tick(self) -> bool:
        """Whether forwarded calls are waiting, whose deadlines `_tick` must check."""
        return self._forwarded_count.waiting > 0
