"""The node's main loop, which feeds events to the replica on trio.

server/turns/turns.py implements a turn, and this module decides when to take one.

A turn has no await, and whatever it hands on is queued without blocking, within a limit
(docs/internals/architecture.md). One task takes the turns, and sleeps while there are no events.

Under load, this sleep batches the work: all events that other tasks post before the loop runs again join one turn.
While at most one call is waiting, there is nothing to batch, so `post_now` takes the turn in the caller's task. That
saves one pass of the scheduler at every hop. In a single-node cluster, a sync within that turn commits the write.
`post_now` then takes a second turn, which sends the response.

While a leader gathers writes for its next entry, the receiver defers clients: it lets their calls pile up, and reads
them together (io/receiver.py). They are batched already, so `post_now` then takes the turn however many calls wait.

A failed turn or write ends the node in one place, whichever task noticed it: the loop's task raises the error. A
replica whose effects were carried out only in part must not continue, and a connection must not treat the error as its
own.

Invariant: after the first failure no event is stepped and no effect is carried out.
"""

from collections.abc import Callable, Sequence
from math import inf
from time import perf_counter
from typing import Final

import trio

from bankd.core.distance import FAR_S
from bankd.core.raft.messages import Message
from bankd.core.replica.core import Replica
from bankd.core.replica.effects import NO_EFFECTS, Effects
from bankd.core.replica.events import Event, Persisted
from bankd.server.monitoring.histogram import Histogram
from bankd.server.node.io.disk import DiskWriter
from bankd.server.node.io.sender import AutoResetEvent
from bankd.server.node.replica_driver.counters import RecentDurations
from bankd.server.turns.ticks import NEVER_NS
from bankd.server.turns.turns import EffectHandler, Turns

INLINE_CALLS_MAX: Final = 1
# How long a sync may block the event loop of a single node. If recent syncs took longer on average, the write is handed
# to the log's writer thread. That hand-over and the way back cost as much CPU time as the rest of a transfer.
SYNC_S_MAX_ALONE: Final = 0.005  # For a single call: half of the shortest heartbeat interval.
SYNC_S_MAX_BUSY: Final = 0.001  # For when other calls could be served in that time.
# Timers are set this much late, because converting to seconds may round down to just before the tick.
LATE_NS: Final = 1_000

Watch = Callable[[Sequence[Event], Effects], None]  # Tracing sees each turn through such a function.


def monotonic_ns() -> int:
    return int(trio.current_time() * 1e9)


def _deadline_s(at_ns: int) -> float:
    return inf if at_ns == NEVER_NS else (at_ns + LATE_NS) / 1e9


class ReplicaLoop:
    """Schedules a node's turns, and gives `Turns` its clocks, timers and disk (the `Driver` protocol)."""

    def __init__(
        self,
        replica: Replica,
        handler: EffectHandler,
        *,
        wall_ns: Callable[[], int],
        quiet_ticks_max: int,
        watch: Watch | None = None,
    ) -> None:
        self.replica = replica
        self.turns = Turns(replica, handler, self, now_ns=monotonic_ns(), quiet_ticks_max=quiet_ticks_max)
        self.applying = Histogram()  # the durations of the turns that applied entries
        self.commits = RecentDurations()  # the times from the proposal of an entry until it takes effect
        self.disk = DiskWriter(durable=self._durable, failed=self.fail)
        self.is_running = False  # from the start of `run` until it is cancelled, or until the first failure
        self.defer_clients: Callable[[bool], None] = lambda _: None  # turns the receiver's deferring on or off
        self._defers_clients = False  # the last value passed to `defer_clients`
        self._watch = watch
        self._wall_ns = wall_ns
        self._last_proposed_ns = replica.last_proposed_ns  # identifies the last commit that was counted
        self._wake = AutoResetEvent()
        self._tick_timer = trio.CancelScope()
        self._appends_timer = trio.CancelScope()
        self._failure: Exception | None = None
        self._is_posting = False  # True during the first turn that `post_now` takes.
        self._needs_turn = False  # That turn has finished a write or a read of files, so the replica has more to do.

    def post(self, event: Event) -> None:
        """Post one event for the loop's next turn."""
        self.turns.events.append(event)
        self._ask_for_turn()

    def _ask_for_turn(self) -> None:
        """Wake the loop's task. During the first turn of `post_now`, have that method take a second one instead."""
        if self._is_posting:
            self._needs_turn = True
        else:
            self._wake.set()

    def wake(self) -> None:
        """Have the loop take a turn soon, although there is no event."""
        self._wake.set()

    def post_now(self, events: Sequence[Event]) -> None:
        """Post the events of one receive, and take the turn immediately if at most INLINE_CALLS_MAX calls wait.

        No turn may call this. It raises nothing: a turn that fails ends the node through `run`.
        """
        self.turns.events += events
        if self.replica.waiting_calls > INLINE_CALLS_MAX and not self._defers_clients:
            self._wake.set()
            return
        self._is_posting = True
        self._needs_turn = False
        has_more = self._turn()
        self._is_posting = False
        if self._needs_turn:
            has_more = self._turn()
        if has_more:
            self._wake.set()

    async def run(self) -> None:
        """Run until cancelled.

        Raises:
          UnknownEntryVersion: a committed entry is newer than this program.
          MustRefill: the node has lost entries that it acknowledged, or its state is wrong.
          DiskFailed: a write or an fsync failed. What waited for it is never acknowledged (D2).

        Cancellation takes effect between two turns, so no turn is carried out only in part.
        """
        self.is_running = self._failure is None
        try:
            while True:
                await self._wake.wait()
                while self._turn():
                    await trio.lowlevel.checkpoint()
                if self._failure is not None:
                    raise self._failure
        finally:
            self.is_running = False

    async def wait_tick(self) -> float:
        """Sleep until a tick is due that needs a turn. Return how many seconds late the node woke."""
        with trio.CancelScope(deadline=_deadline_s(self.turns.ticks.wakes_ns)) as self._tick_timer:
            await trio.sleep_forever()
        return trio.current_time() - self._tick_timer.deadline

    async def release_appends(self) -> None:
        """Until cancelled, send the delayed appends to followers outside the quorum (turns/spare_appends.py)."""
        while True:
            with self._appends_timer:
                await trio.sleep_forever()
            self._appends_timer = trio.CancelScope()
            self.turns.spare_appends.release()

    def fail(self, error: Exception) -> None:
        """Take no further turn, and have `run` raise the first failure."""
        self._failure = self._failure or error
        self.is_running = False
        self._wake.set()

    def _turn(self) -> bool:
        """Take a turn, and return whether another one must follow."""
        if self._failure is not None:
            return False
        try:
            return self.turns.take(monotonic_ns())
        except Exception as error:  # The loop's task raises it again.
            self.fail(error)
            return False

    def _durable(self, write_seq: int, messages: Sequence[Message]) -> None:
        if self._failure is not None:
            return
        if self.turns.durable(write_seq, messages):
            self._ask_for_turn()
        if self._watch is not None:
            self._watch((Persisted(write_seq),), NO_EFFECTS)

    # `Turns` calls the following methods.

    def ready(self, stepped: Sequence[Event], now_ns: int) -> Effects:
        """Collect the replica's effects for this turn, and update tracing, the receiver and the latency statistics."""
        replica = self.replica
        applied_index = replica.ledger.applied_index
        began_s = perf_counter()
        effects = replica.ready(self._wall_ns(), now_ns)
        if self._watch is not None:
            self._watch(stepped, effects)
        should_defer = replica.expects_burst(now_ns)
        if should_defer != self._defers_clients:
            self._defers_clients = should_defer
            self.defer_clients(should_defer)
        if replica.ledger.applied_index != applied_index:
            self.applying.add(perf_counter() - began_s)
            if (proposed_ns := replica.last_proposed_ns) != self._last_proposed_ns:
                self._last_proposed_ns = proposed_ns
                self.commits.add(now_ns, now_ns - proposed_ns)
                # A fast commit proves that the nodes are close to each other. A slow one proves nothing, because the
                # disks may be the cause.
                if (commit_s := (now_ns - proposed_ns) / 1e9) < FAR_S:
                    replica.distance.note(commit_s, now_ns / 1e9)
        return effects

    def write(self, effects: Effects) -> None:
        """Pass this turn's log writes to the disk."""
        for persist in effects.persists:
            self.disk.submit(persist, self._sync_s_max(effects))

    def _sync_s_max(self, effects: Effects) -> float:
        """Return how long a sync may block the event loop. It may take longer if no other work waits."""
        # A fast disk can hang from one sync to the next. A node with peers must then still replicate, answer stale
        # reads, and report its disk (V2). A node that is joining knows no members yet.
        if len(self.replica.raft.configuration.members) != 1:
            return 0.0
        calls = self.replica.waiting_calls + len(effects.replies)
        return SYNC_S_MAX_BUSY if calls > INLINE_CALLS_MAX and not self._defers_clients else SYNC_S_MAX_ALONE

    def tick_at(self, at_ns: int) -> None:
        # Never postpone the timer. Under load, a turn may count a due tick and ask for the next one before trio has
        # looked at the timer. `wait_tick` must still return for the due tick.
        self._tick_timer.deadline = min(self._tick_timer.deadline, _deadline_s(at_ns))

    def release_appends_at(self, at_ns: int) -> None:
        self._appends_timer.deadline = _deadline_s(at_ns)
