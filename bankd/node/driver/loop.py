"""Drive the replica: step every waiting event, then carry out the effects once.

One turn does that, without an await. Whatever it hands on is queued without blocking, within a limit (docs/overview.md). One task
takes the turns, and sleeps while there are no events.

Under load this sleep makes the batches: events that other tasks post before the loop runs again join the same turn. With at most one
waiting call there is nothing to gather, and `post_now` takes the turn itself: that saves a lone caller one pass of the scheduler at
every hop.

A turn that fails, in whichever task, and a failed write end the node in one place: the loop's task raises the error. A replica
whose effects were only partly carried out must not continue, and a connection must not treat such an error as its own.

Invariant: after the first failure no event is stepped and no effect carried out.
"""

from collections.abc import Callable, Sequence
from time import perf_counter
from typing import Final, Protocol

import trio

from bankd.core.raft.messages import Message
from bankd.core.replica.core import Replica
from bankd.core.replica.effects import NO_EFFECTS, Effects, ReplicaEvent, Reply
from bankd.core.replica.events import TICKED, Event, PeerMessage, Persisted
from bankd.http.histogram import Histogram
from bankd.node.driver.counters import RecentDurations
from bankd.node.driver.ticks import Ticks
from bankd.node.io.disk import DiskWriter
from bankd.node.io.sender import AutoResetEvent
from bankd.node.peers.data_loss import find_data_loss

LONE_CALLS_MAX: Final = 1
# How long a sync may hold up the event loop. The alternative, a hand-over to the thread and back, costs as much processor time as the rest
# of a transfer.
SYNC_S_MAX_ALONE: Final = 0.005  # half of the shortest heartbeat interval
SYNC_S_MAX_BUSY: Final = 0.001  # while others could be served meanwhile

Watch = Callable[[Sequence[Event], Effects], None]  # sees each turn, for tracing


class EffectHandler(Protocol):
    """Where effects go."""

    def send(self, messages: Sequence[PeerMessage]) -> None: ...  # one send per connection
    def reply(self, replies: Sequence[Reply]) -> None: ...
    def observe(self, events: Sequence[ReplicaEvent]) -> None: ...
    def keep(self, effects: Effects) -> None: ...  # what concerns snapshots
    @property
    def forwarded_calls(self) -> int: ...  # that wait for an answer of the leader
    @property
    def ticks_until_due(self) -> int: ...  # see ticks.py


def monotonic_ns() -> int:
    return int(trio.current_time() * 1e9)


class ReplicaLoop:
    def __init__(
        self, replica: Replica, outside: EffectHandler, *, wall_ns: Callable[[], int], watch: Watch | None = None
    ) -> None:
        self.replica = replica
        self.applying = Histogram()  # turns in which entries were applied
        self.commits = RecentDurations()  # from the proposal of an entry until it takes effect
        self.last_turn_ns = monotonic_ns()
        self.ticks = Ticks()
        self.disk = DiskWriter(durable=self._durable, failed=self._fail)
        self._watch = watch
        self._effect_handler = outside
        self._wall_ns = wall_ns
        self._last_proposed_ns = replica.last_proposed_ns  # of the last commit that was counted
        self._events: list[Event] = []
        self._wake = AutoResetEvent()
        self._failure: Exception | None = None

    def post(self, event: Event) -> None:
        """Post one event, for the loop's next turn."""
        self._events.append(event)
        self._wake.set()

    def post_now(self, events: Sequence[Event]) -> None:
        """Post the events of one receive, and take the turn immediately if at most LONE_CALLS_MAX calls wait.

        Call it from tasks only. Raises nothing: a turn that fails ends the node through `run`.
        """
        self._events += events
        if self.replica.waiting_calls > LONE_CALLS_MAX or self._turn():
            self._wake.set()

    async def run(self) -> None:
        """Run until cancelled.

        Raises:
          UnknownEntryVersion: a committed entry is newer than this program.
          MustRefill: the node lost what it acknowledged, or its state is wrong; nothing of that turn was carried out.
          DiskFailed: a write or fsync failed; what waited for it is never acknowledged (D2).

        Cancellation: between two turns, so that no effect is half carried out.
        """
        while True:
            await self._wake.wait()
            while self._turn():
                await trio.lowlevel.checkpoint()
            if self._failure is not None:
                raise self._failure

    def _fail(self, error: Exception) -> None:
        """Take no further turn, and have `run` raise the first failure."""
        self._failure = self._failure or error
        self._wake.set()

    def _turn(self) -> bool:
        """Take a turn; True when work is left that needs no event."""
        if self._failure is not None:
            return False
        try:
            has_more = self._step_and_carry_out()
        except Exception as error:  # raised again in the loop's task
            self._fail(error)
            return False
        ticks = self.ticks
        if not 0 <= ticks.wakes_ns - ticks.next_ns <= ticks.period_ns:  # otherwise it wakes soon enough for everything
            ticks.set_timer(self._effect_handler.ticks_until_due)
        return has_more

    def _pass_ticks(self, now_ns: int) -> None:
        """Pass the ticks that have fallen to the replica, before any event after them."""
        replica = self.replica
        left = self.ticks.take(now_ns)
        while left:
            quiet = min(left, replica.ticks_until_due - 1)
            if quiet:
                replica.advance_ticks(quiet)
            else:
                replica.step(TICKED, now_ns)
            left -= quiet or 1

    def _step_and_carry_out(self) -> bool:
        replica = self.replica
        events, self._events = self._events, []
        self.last_turn_ns = now_ns = monotonic_ns()
        if now_ns >= self.ticks.next_ns:
            self._pass_ticks(now_ns)
        for event in events:
            replica.step(event, now_ns)
        applied_index, began_s = replica.ledger.applied_index, perf_counter()
        effects = replica.ready(self._wall_ns(), now_ns)
        if self._watch is not None:
            self._watch(events, effects)
        if replica.ledger.applied_index != applied_index:
            self._count_applied(perf_counter() - began_s, now_ns)
        if effects is NO_EFFECTS:
            return False
        if (effects.events or effects.diverged is not None) and (loss := find_data_loss(effects)) is not None:
            if effects.diverged is not None:
                self._effect_handler.reply(effects.replies)  # they say nothing of the state
            raise loss
        if effects.send_now:
            self._effect_handler.send(effects.send_now)
        if effects.replies:
            self._effect_handler.reply(effects.replies)
        if effects.events:
            self._effect_handler.observe(effects.events)
        if effects.snapshot_due is not None or effects.chunks_wanted or effects.chunks_received or effects.wanted:
            self._effect_handler.keep(effects)
        if effects.persists:  # last: it may take the time of a sync
            calls = replica.waiting_calls + len(effects.replies) + self._effect_handler.forwarded_calls
            is_busy = calls > LONE_CALLS_MAX or replica.raft.confirms_reads
            for persist in effects.persists:
                self.disk.submit(persist, SYNC_S_MAX_BUSY if is_busy else SYNC_S_MAX_ALONE)
        return effects.more

    def _count_applied(self, duration_s: float, now_ns: int) -> None:
        self.applying.add(duration_s)
        if (proposed_ns := self.replica.last_proposed_ns) != self._last_proposed_ns:
            self._last_proposed_ns = proposed_ns
            self.commits.add(now_ns, now_ns - proposed_ns)

    def _durable(self, write_seq: int, messages: Sequence[Message]) -> None:
        """A write is durable: send the messages that waited for it, and report it to the replica.

        Mostly nothing else follows: a follower is done, and a leader waits for its followers. So there is a turn only if Raft says so.
        """
        if self._failure is not None:
            return
        if messages:
            self._effect_handler.send(messages)
        if self._watch is not None:
            self._watch((Persisted(write_seq),), NO_EFFECTS)
        if self.replica.raft.persisted(write_seq):
            self._wake.set()
