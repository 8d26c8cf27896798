"""Count the ticks of Raft's clock, and wake the node only for those that matter.

Most ticks only increase a counter. Waking a sleeping process takes a hundred times as long as that, because the
processor's caches have lost its code. So each turn first counts the ticks that have passed since the last one, and the
timer wakes the node only for a tick at which something is due, such as a heartbeat or an election.

A process that was suspended counts the ticks up to the time when it should have woken, and drops the later ones. So it
reads what the other nodes have sent before it decides that they have failed (tests/FAULTS.md, P02).
"""

from collections.abc import Callable
from typing import Final

NEVER_NS: Final = 2**63  # the time of a timer that is not set


class Ticks:
    """The tick clock of one process. All times are nanoseconds of its monotonic clock.

    Invariant: `next_ns` <= `wakes_ns` after each `set_timer`.
    """

    def __init__(self, wake_at: Callable[[int], None]) -> None:
        """Create a stopped clock.

        `wake_at` asks the driver for a turn at the given time. The clock does not tick before `start`.
        """
        self.count = 0  # The number of ticks since the start.
        self.next_ns = NEVER_NS  # The time of the next tick.
        self.wakes_ns = NEVER_NS  # The time of the tick for which the timer is set.
        self.period_ns = 0
        self._wake_at = wake_at

    def start(self, now_ns: int, period_s: float) -> None:
        self.period_ns = round(period_s * 1e9)
        self.next_ns = self.wakes_ns = now_ns + self.period_ns
        self._wake_at(self.wakes_ns)

    def take(self, now_ns: int) -> int:
        """Return how many ticks have passed since the last call. At least one must have passed."""
        assert now_ns >= self.next_ns, "no tick has passed"
        if now_ns < self.wakes_ns + self.period_ns:
            ticks = (now_ns - self.next_ns) // self.period_ns + 1
            self.next_ns += ticks * self.period_ns
        else:
            # The process woke at least a period late. Drop the ticks after the planned wake-up.
            ticks = (self.wakes_ns - self.next_ns) // self.period_ns + 1
            self.next_ns = now_ns + self.period_ns
        self.count += ticks
        return ticks

    def set_timer(self, ticks_until_due: int) -> None:
        """Wake the node for the tick that is due, unless the timer is already set for an earlier one.

        `ticks_until_due` is 1 for the next tick.
        """
        wakes_ns = self.next_ns + (ticks_until_due - 1) * self.period_ns
        # The second condition means that the tick of the previous timer has already passed.
        if wakes_ns < self.wakes_ns or self.wakes_ns < self.next_ns:
            self.wakes_ns = wakes_ns
            self._wake_at(wakes_ns)
