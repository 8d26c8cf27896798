"""One process of a simulated node. It drives a replica as `bankd/node/driver/loop.py` does (docs/overview.md).

A turn steps all waiting events, asks the replica once for its effects, and carries them out. Messages that depend on a write
are sent when it is durable. A completed write takes a turn only if Raft asks for it. Turns take no time, but an event may
wait for others (`turn_ns`).

Ticks that only increase a counter are handed over in bulk before the next event (`clocks.Ticks`). A timer wakes the process
for the others. So the replica sees every tick, in order.
"""

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Final

import attrs

from bankd.core.raft.messages import Message
from bankd.core.raft.ready import ConfigurationChanged, Refilled, Removed, Role, RoleChanged
from bankd.core.replica import refusals
from bankd.core.replica.core import Replica
from bankd.core.replica.effects import Effects, Result
from bankd.core.replica.events import (
    TICKED,
    Call,
    Calls,
    ChangeCall,
    Event,
    PeerEnded,
    Persisted,
    ReadCall,
    TransferLeadershipCall,
    UpgradeCall,
    WriteCall,
)
from bankd.core.versions import HISTORY_SINCE
from bankd.errors import DiskFull, NodeRemoved, Refusal
from bankd.node.peers.data_loss import end_refill, find_data_loss
from bankd.simulator.world.clocks import Ticks
from bankd.simulator.world.context import Context
from bankd.simulator.world.disk_work import LogWriter, run_jobs
from bankd.simulator.world.network import ClientCall
from bankd.simulator.world.peers import Peers
from bankd.snapshot.jobs import JobQueue, SnapshotEvent
from bankd.snapshot.manager import SnapshotManager
from bankd.snapshot.start import Opened
from bankd.status import Newcomer
from bankd.storage.files.file_names import HISTORY
from bankd.storage.log.damaged_log import remove_marker
from bankd.types import LogIndex, NodeId
from bankd.wire.methods import WRITES
from bankd.wire.requests import Read, Write, decode_request

if TYPE_CHECKING:
    from bankd.simulator.world.machine import Machine

NEVER_NS: Final = 2**62
MORE_NS: Final = 1_000_000  # until the next turn, if one leaves work
HISTORY_CHECK_NS: Final = 500_000_000  # between two history files that are read as a whole


@attrs.frozen(eq=False)
class ReplyTo:
    """Where the answer to one call goes."""

    answer: Callable[[Result], None]


class Process:
    def __init__(
        self,
        machine: "Machine",
        context: Context,
        opened: Opened,
        replica: Replica,
        later: Callable[..., None],
        disk_later: Callable[..., None],
        snapshot_chunk_bytes: int,
        history_file_rows: int,
        believed_starts: dict[NodeId, int],
    ) -> None:
        """`later` and `disk_later` call something in this process after a delay, unless the process has ended by then."""
        self.replica = replica

        def ended(peer: NodeId) -> None:
            self._later(0, self.receive, PeerEnded(peer))

        self.peers = Peers(machine.name, opened, replica, believed_starts, ended, tells_clock=machine.tells_clock)
        self._machine = machine
        self._context = context
        self._later = partial(later, self)
        self._writer = LogWriter(opened.wal, machine.disk, partial(disk_later, self), self._write_completed)
        self.manager = SnapshotManager(
            opened.store,
            opened.identity.cluster_id,
            opened.wal.prune,
            self._take_job_event,
            self._take_snapshot_event,
            sent_bytes=snapshot_chunk_bytes,
            file_rows=history_file_rows,
            indexer=opened.indexer,
        )
        self._history = opened.data_dir.path / HISTORY
        self._refill_jobs = JobQueue(jobs_max=1)
        self._remove_refill_marker = partial(remove_marker, machine.disk, opened.data_dir.path)
        for jobs in (*self.manager.job_queues, self._refill_jobs, self.peers.known.jobs):
            run_jobs(jobs, machine.disk, partial(disk_later, self))
        self._ticks = Ticks(context.queue.now_ns, machine.tick_ns)
        self._wakes_ns = NEVER_NS
        self._events: list[Event] = []
        self._stepped: list[Event] = []  # since the replica returned its last effects
        self._turn_is_due = False
        if replica.ledger.filed is not None or replica.versions.newest >= HISTORY_SINCE:
            self._later(HISTORY_CHECK_NS, self._check_history)

    def _take_snapshot_event(self, happening: SnapshotEvent, index: LogIndex, words: str) -> None:
        if happening is SnapshotEvent.HISTORY_DAMAGED:
            self._later(0, self._alert_operator)

    def _alert_operator(self) -> None:
        names = [*self.manager.history.unusable, *self.manager.history.store.segment_names()]
        self._machine.delete_files([self._history / name for name in names])

    def _check_history(self) -> None:
        self.manager.history.check_later()
        self._later(HISTORY_CHECK_NS, self._check_history)

    # Events and calls

    def receive(self, event: Event) -> None:
        """Step an event: in the turn that is due, or immediately, or with all that follow within `turn_ns`."""
        self._events.append(event)
        if self._turn_is_due:
            return
        if self._machine.turn_ns:
            self._turn_later(self._machine.turn_ns)
        else:
            self.turn()

    def _take_job_event(self, event: Event) -> None:
        """The log may be full in the turn that follows. That must not reach the job, which would blame its own file."""
        try:
            self.receive(event)
        except DiskFull as full:
            self._later(0, _raise, full)

    def take_call(self, call: ClientCall) -> None:
        """Handle a client's call: the leader handles writes, and each node the rest."""
        if call.method in WRITES and not self.replica.leads:
            self._forward(call)
            return
        versions = self.replica.versions
        request = decode_request(call.method, call.body, versions)
        deadline_ns, reply_to = self._deadline_ns(call.timeout_ns), ReplyTo(call.answer)
        match request:
            case Refusal():
                call.answer(request)
            case Write():
                self._take(WriteCall(reply_to, request.command, request.raw, deadline_ns, versions.now))
            case Read():
                self._take(ReadCall(reply_to, request.query, request.mode, deadline_ns))
            case _:
                raise AssertionError(f"no client sends {request!r}")

    def _forward(self, call: ClientCall) -> None:
        leader_id = self.replica.raft.leader_id
        if leader_id is None or call.forwarded:
            call.answer(refusals.not_leader(leader_id))
            return
        back = partial(self._context.network.carry, leader_id, self._machine.name, self._return_answer, call)
        self._context.network.forward(self._machine.name, leader_id, attrs.evolve(call, forwarded=True, answer=back))

    def _return_answer(self, call: ClientCall, result: Result) -> None:
        self._later(0, call.answer, result)

    def transfer_leadership(self, target: NodeId, for_ns: int) -> None:
        self._take(TransferLeadershipCall(ReplyTo(lambda result: None), target, self._deadline_ns(for_ns)))

    def change_members(
        self, add: tuple[Newcomer, ...], remove: frozenset[NodeId], for_ns: int, answer: Callable[[Result], None]
    ) -> None:
        deadline_ns, directory_ids = self._deadline_ns(for_ns), self.peers.directory_ids
        self._take(
            ChangeCall(ReplyTo(answer), add, remove, is_dry=False, directory_ids=directory_ids, deadline_ns=deadline_ns)
        )

    def raise_version(self, for_ns: int, answer: Callable[[Result], None]) -> None:
        self._take(UpgradeCall(ReplyTo(answer), self._deadline_ns(for_ns)))

    def _take(self, call: Call) -> None:
        self.receive(Calls((call,)))

    def _deadline_ns(self, for_ns: int) -> int:
        return self._machine.clock.monotonic_ns(self._context.queue.now_ns) + for_ns

    # Turns

    def turn(self) -> None:
        context, replica, clock = self._context, self.replica, self._machine.clock
        now_ns = context.queue.now_ns
        self._turn_is_due = False
        self._pass_ticks(now_ns)
        events, self._events = self._events, []
        monotonic_ns = clock.monotonic_ns(now_ns)
        for event in events:
            replica.step(event, monotonic_ns)
        stepped, self._stepped = self._stepped + events, []
        effects = replica.ready(clock.wall_ns(now_ns), monotonic_ns)
        loss = find_data_loss(effects)
        for watcher in context.watchers:
            watcher.turned(now_ns, self._machine.name, replica, stepped, effects)
        if loss is not None:
            if effects.diverged is not None:
                self._answer(effects)
            raise loss
        self._carry_out(effects)
        self._set_timer()

    def _answer(self, effects: Effects) -> None:
        for reply in effects.replies:
            assert isinstance(reply.reply_to, ReplyTo), f"an answer for {reply.reply_to!r}"
            reply.reply_to.answer(reply.result)

    def _carry_out(self, effects: Effects) -> None:
        for message in effects.send_now:
            self._context.network.send(message)
        self._answer(effects)
        for event in effects.events:
            if isinstance(event, RoleChanged) and event.role is Role.LEADER:
                self._context.elections += 1
            elif isinstance(event, Refilled):
                self._refill_jobs.put(partial(end_refill, self._remove_refill_marker, self._take_job_event))
            elif isinstance(event, ConfigurationChanged):
                self._context.cluster_version = max(self._context.cluster_version, event.configuration.version)
                self.peers.follow_members()
                self._context.network.members_changed(self._machine.name)
            elif isinstance(event, Removed):
                raise NodeRemoved(event.sender, str(event.index))
        for persist in effects.persists:
            self._writer.submit(persist)
        self.manager.handle_effects(effects)
        if effects.more:
            self._turn_later(MORE_NS)

    def _write_completed(self, write_seq: int, messages: list[Message]) -> None:
        context = self._context
        now_ns = context.queue.now_ns
        for watcher in context.watchers:
            watcher.durable(now_ns, self._machine.name, write_seq)
        for message in messages:
            context.network.send(message)
        self._stepped.append(Persisted(write_seq))
        if self.replica.raft.persisted(write_seq):
            self._turn_later(0)

    def _turn_later(self, delay_ns: int) -> None:
        self._turn_is_due = True
        self._later(delay_ns, self.turn)

    # Ticks

    def _pass_ticks(self, now_ns: int) -> None:
        """Hand over the ticks that have fallen."""
        replica = self.replica
        left = self._ticks.take(now_ns)
        while left:
            quiet = min(left, replica.ticks_until_due - 1)
            if quiet:
                replica.advance_ticks(quiet)
            else:
                replica.step(TICKED, self._machine.clock.monotonic_ns(now_ns))
                self._stepped.append(TICKED)
            left -= quiet or 1

    def resume(self) -> None:
        """The process was suspended until now. All waiting events join its turn."""
        should_wake_ns = min(self._wakes_ns, self._ticks.falls_at(self._machine.quiet_ticks_max))
        self._ticks.restart(self._context.queue.now_ns, should_wake_ns)
        self._wakes_ns = NEVER_NS
        self._turn_later(0)

    def _set_timer(self) -> None:
        """Take a turn when the next tick is due that does more than count."""
        if self._wakes_ns <= self._ticks.falls_at(1):
            return
        due_ns = self._ticks.falls_at(self.replica.ticks_until_due)
        if due_ns < self._wakes_ns:
            self._wakes_ns = due_ns
            self._later(due_ns - self._context.queue.now_ns, self._wake, due_ns)

    def _wake(self, due_ns: int) -> None:
        if due_ns != self._wakes_ns:
            return  # an earlier timer replaced this one
        self._wakes_ns = NEVER_NS
        if self._ticks.falls_at(self.replica.ticks_until_due) <= self._context.queue.now_ns:
            self.turn()
        else:
            self._set_timer()


def _raise(error: Exception) -> None:
    raise error
