"""Local health awareness: a member that is itself slow does not suspect others (Lifeguard, 3.1).

**Awareness** is a score. At 0 the node is healthy; its own probe periods and timeouts last (score + 1) times as long.
An answered probe lowers the score. A probe that fails without a single nack raises it,
and so does having to refute a suspicion.

**The awake clock** is our addition. It leaves out the time in which this node was paused (stopped, swapped out, or
busy). The driver calls `Mesh.tick` at the start of each probe period. If it calls much later, deadlines have passed
while answers were waiting to be read. The clock then grants one probe timeout to read them.
"""

from typing import Final

SCORE_MAX: Final = 8  # as in the paper


class Awareness:
    __slots__ = ("score",)

    def __init__(self) -> None:
        self.score = 0

    def adjust(self, delta: int) -> None:
        self.score = min(max(self.score + delta, 0), SCORE_MAX)

    def scale(self, length: int) -> int:
        """Stretch a timeout, or a number of periods, by the present score."""
        return length * (self.score + 1)


class AwakeClock:
    """The driver's clock without the time in which this node was paused.

    It advances even if the driver is always late.
    """

    __slots__ = ("_grace_given_ns", "_grace_ns", "_late_ns_max", "lost_ns")

    def __init__(self, grace_ns: int) -> None:
        self._grace_ns = grace_ns
        self._late_ns_max = grace_ns // 2  # a delay by the scheduler or the garbage collector counts as on time
        self._grace_given_ns = -1  # the latest due time that has had its grace; -1: none
        self.lost_ns = 0  # the total pause: how far the awake clock is behind the driver's

    def read(self, now_ns: int, due_ns: int) -> int:
        """Return the awake time. `due_ns`: the awake time at which the next period begins, or should have begun."""
        late_ns = now_ns - self.lost_ns - due_ns
        if late_ns > self._late_ns_max:
            # Set the clock back to the due time, and then by the grace period. Each due time gets the grace only once,
            # or a driver that is always late would stop the clock.
            self.lost_ns += late_ns
            if due_ns > self._grace_given_ns:
                self.lost_ns += self._grace_ns
                self._grace_given_ns = due_ns
        return now_ns - self.lost_ns
