"""A turn: one iteration of a replica's main loop, like one round of etcd's Ready loop.

A turn passes the elapsed ticks and the pending events to the replica, asks it once for its effects, and carries them
out.

The effects have a fixed order (docs/internals/architecture.md). Messages and answers leave first, because others wait
for them. The writes to the log come last, because a node may sync them on the spot. If the turn shows that the node has
lost data, it raises MustRefill instead, and sends no message and writes nothing.

This module decides what happens in a turn. Its driver decides when a turn is taken, and does all I/O: `ReplicaLoop` in
a node, and `Process` in the simulator.
"""

from collections.abc import Sequence
from typing import Protocol

from bankd.core.raft.messages import Message
from bankd.core.raft.ready import AcknowledgedEntriesLost
from bankd.core.replica.core import Replica
from bankd.core.replica.effects import NO_EFFECTS, Effects, ReplicaEvent, Reply
from bankd.core.replica.events import TICKED, Event, PeerMessage
from bankd.errors import MustRefill
from bankd.server.turns.spare_appends import SpareAppends
from bankd.server.turns.ticks import Ticks


class EffectHandler(Protocol):
    """Connects a replica with its peers, its callers and its snapshots. No method may block."""

    def send(self, messages: Sequence[PeerMessage]) -> None: ...
    def reply(self, replies: Sequence[Reply]) -> None: ...
    def observe(self, events: Sequence[ReplicaEvent]) -> None: ...
    def keep(self, effects: Effects) -> None:
        """Start the work on snapshots and history files that the effects ask for."""

    @property
    def needs_every_tick(self) -> bool:
        """Whether something outside the replica waits for a deadline, such as a forwarded call."""


class Driver(Protocol):
    """Provides the clocks, the timers and the log that `Turns` needs."""

    def ready(self, stepped: Sequence[Event], now_ns: int) -> Effects:
        """Return `Replica.ready` for the present wall time. `stepped` has the events of this turn, for observers."""

    def write(self, effects: Effects) -> None:
        """Write `effects.persists` to the log, and call `Turns.durable` when they are durable."""

    def tick_at(self, at_ns: int) -> None:
        """Take a turn at this time."""

    def release_appends_at(self, at_ns: int) -> None:
        """Call `SpareAppends.release` at this time. This replaces the timer of any earlier call."""


class Turns:
    """Runs the turns of one replica. All times are nanoseconds of the driver's monotonic clock."""

    def __init__(
        self, replica: Replica, handler: EffectHandler, driver: Driver, *, now_ns: int, quiet_ticks_max: int
    ) -> None:
        """An idle node wakes at least once in `quiet_ticks_max` ticks, to ping its peers."""
        self.events: list[Event] = []  # The driver appends the events for the next turn.
        self.last_turn_ns = now_ns
        self.ticks = Ticks(driver.tick_at)
        # Messages leave through this, which briefly holds back appends to followers that the quorum does not need.
        self.spare_appends = SpareAppends(replica.raft.is_spare, handler.send, driver.release_appends_at)
        self._replica = replica
        self._handler = handler
        self._driver = driver
        self._quiet_ticks_max = quiet_ticks_max

    def take(self, now_ns: int) -> bool:
        """Take one turn. Return whether work is left, so that another turn must follow even without an event.

        After any exception the replica must not continue, because its effects may be carried out only in part.

        Raises:
          MustRefill: the node has lost entries that it acknowledged, or its state is wrong.
          UnknownEntryVersion: a committed entry is newer than this release can read.
        """
        replica, ticks = self._replica, self.ticks
        events, self.events = self.events, []
        self.last_turn_ns = now_ns
        ticked = self._pass_ticks(now_ns) if now_ns >= ticks.next_ns else None
        for event in events:
            replica.step(event, now_ns)
        effects = self._driver.ready(ticked + events if ticked else events, now_ns)
        if effects is not NO_EFFECTS:
            handler = self._handler
            if effects.events or effects.diverged is not None:
                self._stop_after_data_loss(effects)
            if effects.send_now:
                self.spare_appends.send(effects.send_now, now_ns)
            if effects.replies:
                handler.reply(effects.replies)
            if effects.events:
                handler.observe(effects.events)
            if effects.snapshot_due is not None or effects.chunks_wanted or effects.chunks_received or effects.wanted:
                handler.keep(effects)
            if effects.persists:
                self._driver.write(effects)
        # Leave the timer alone if it is set for the next tick or the one after, which is soon enough for any deadline.
        # Set it again if it is set for later, or if its tick has passed.
        timer_after_next_tick_ns = ticks.wakes_ns - ticks.next_ns
        if not 0 <= timer_after_next_tick_ns <= ticks.period_ns:
            ticks.set_timer(self._ticks_until_due())
        return effects.more

    def durable(self, write_seq: int, messages: Sequence[Message]) -> bool:
        """Send the messages that waited for a write, and tell Raft that it is durable.

        Return whether a turn must follow. Usually none must: a follower has done its part, and a leader still waits for
        its followers.
        """
        if messages:
            self.spare_appends.send(messages, self.last_turn_ns)
        return self._replica.raft.persisted(write_seq)

    def _pass_ticks(self, now_ns: int) -> list[Event]:
        """Pass the ticks since the last turn to the replica. Return an event for each tick that was not quiet.

        A *quiet* tick is one at which nothing is due. Runs of quiet ticks are passed in one call.
        """
        replica = self._replica
        stepped: list[Event] = []
        left = self.ticks.take(now_ns)
        while left:
            quiet = min(left, replica.ticks_until_due - 1)  # all ticks before the one that is due
            if quiet:
                replica.advance_ticks(quiet)
            else:
                replica.step(TICKED, now_ns)
                stepped.append(TICKED)
            left -= quiet or 1  # Without quiet ticks, the one tick that was due has passed.
        return stepped

    def _ticks_until_due(self) -> int:
        """Return in how many ticks the node must wake, if no event comes before."""
        if self._handler.needs_every_tick:
            return 1
        replica = self._replica
        due = replica.raft.ticks_until_heartbeat if replica.leads else replica.ticks_until_due
        return min(due, self._quiet_ticks_max)

    def _stop_after_data_loss(self, effects: Effects) -> None:
        """Raise MustRefill if this node's state or log is wrong. It then restarts, and gets the leader's data."""
        if effects.diverged is not None:
            self._handler.reply(effects.replies)  # None of these depends on the diverged state.
            index = effects.diverged.index
            raise MustRefill(f"the state at index {index} differs from that of most others", state_is_void=True)
        for event in effects.events:
            if isinstance(event, AcknowledgedEntriesLost):
                raise MustRefill(
                    f"{event.leader_id} says that this node acknowledged entries up to {event.index}, which are not in "
                    "its log (was the data directory restored from an older copy?)",
                    state_is_void=False,
                    copied=True,
                )
