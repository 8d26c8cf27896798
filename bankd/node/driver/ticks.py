"""Count the ticks of Raft's clock, and wake the node only for those that matter.

Most ticks only increase a counter. Waking a process that sleeps takes a hundred times as long as that, because the processor's caches have
lost its code. So the loop counts the ticks that have fallen before it steps its next event, and the timer wakes the node when one is due that
does more.

A process that was suspended counts the ticks until it should have woken, and not those after that. So it reads what the other nodes have sent
before it decides that they have failed (tests/FAULTS.md, P02).
"""

from typing import Final

import trio

NEVER_NS: Final = 2**63
LATE_NS: Final = 1_000  # the timer is set that much later: a clock in seconds may round down to before the tick


class Ticks:
    """Invariant: `next_ns` <= `wakes_ns` after each `set_timer`."""

    def __init__(self) -> None:
        """No tick falls until `start`."""
        self.count = 0  # ticks since then
        self.next_ns = NEVER_NS  # when the next tick falls
        self.wakes_ns = NEVER_NS  # the tick for which the timer is set
        self.period_ns = 0
        self._timer = trio.CancelScope()

    def start(self, now_ns: int, period_s: float) -> None:
        self.period_ns = round(period_s * 1e9)
        self.next_ns = self.wakes_ns = now_ns + self.period_ns

    def take(self, now_ns: int) -> int:
        """Return how many ticks have fallen since the last call. There must be one."""
        assert now_ns >= self.next_ns, "no tick has fallen"
        if now_ns < self.wakes_ns + self.period_ns:
            ticks = (now_ns - self.next_ns) // self.period_ns + 1
            self.next_ns += ticks * self.period_ns
        else:
            ticks = (self.wakes_ns - self.next_ns) // self.period_ns + 1
            self.next_ns = now_ns + self.period_ns
        self.count += ticks
        return ticks

    def set_timer(self, ticks_until_due: int) -> None:
        """Wake the node for the tick that is due, unless it wakes earlier."""
        wakes_ns = self.next_ns + (ticks_until_due - 1) * self.period_ns
        if wakes_ns < self.wakes_ns or self.wakes_ns < self.next_ns:
            self.wakes_ns = wakes_ns
            # Under load an event may count the tick before trio looks at the timer: then the node still wakes for it.
            self._timer.deadline = min(self._timer.deadline, _in_seconds(wakes_ns))

    async def wait_due(self) -> float:
        """Sleep until the timer ends. Return how many seconds late that was."""
        with trio.CancelScope(deadline=_in_seconds(self.wakes_ns)) as self._timer:
            await trio.sleep_forever()
        return trio.current_time() - self._timer.deadline


def _in_seconds(time_ns: int) -> float:
    return (time_ns + LATE_NS) / 1e9
