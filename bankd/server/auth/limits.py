"""Per-caller limits on calls in flight and on calls per second, so that one caller cannot starve the others.

A caller is the name in a token or a client certificate, or else the address that the connection comes from. For calls
that another node forwards, the caller is that node, which has already checked them.
"""

from math import inf
from typing import Final

import attrs

from bankd.core.replica import refusals
from bankd.errors import Code, Refusal

# A caller may hold up to this many times the number of free slots. So one caller alone gets 8 of 9 slots, two callers
# get 8 of 17 each, and there is always room for another caller.
FREE_SLOTS_FACTOR: Final = 8
BURST_S: Final = 1.0  # a caller that was quiet may make this many seconds' worth of calls at once

TOO_MANY_OF_ONE: Final = attrs.evolve(
    refusals.overloaded(), message="too many calls of this caller are waiting here; nothing was written"
)


class CallLimiter:
    """Limits the calls that wait for a response. Each takes a slot, and all callers share the slots."""

    def __init__(self, slots_max: int) -> None:
        self._free_slots = slots_max
        self._taken: dict[str, int] = {}  # the slots in use, by caller

    def check(self, caller: str, calls: int = 1) -> Refusal | None:
        """Return a refusal unless the caller can get a slot for each of `calls` more calls."""
        # Check only the last of the calls, as if the `calls - 1` before it already had their slots.
        free = self._free_slots - calls + 1
        taken = self._taken.get(caller, 0) + calls - 1
        if taken < FREE_SLOTS_FACTOR * free:
            return None
        return TOO_MANY_OF_ONE if free > 0 else refusals.overloaded()

    def take(self, caller: str, calls: int = 1) -> None:
        """Take a slot for each call that begins to wait."""
        self._free_slots -= calls
        self._taken[caller] = self._taken.get(caller, 0) + calls

    def give_back(self, caller: str, calls: int = 1) -> None:
        """Free the slots of calls that are answered."""
        self._free_slots += calls
        if self._taken[caller] > calls:
            self._taken[caller] -= calls
        else:
            del self._taken[caller]


class Rates:
    """Limits how often each caller makes a call, with the generic cell rate algorithm (a leaky bucket).

    Each caller has a due time, and may call once that time has come. Each call moves the due time forward by one
    interval. It is never counted from more than BURST_S in the past, which limits the burst after an idle period.
    """

    def __init__(self, calls_per_second_max: int) -> None:
        self._interval_s = 1 / calls_per_second_max
        self.refusal = Refusal(
            Code.RESOURCE_EXHAUSTED,
            "RATE_LIMITED",
            f"this caller makes more than {calls_per_second_max} calls per second on this node; nothing was written",
            retryable=True,
            retry_after_ms=refusals.BACKOFF_MS,
        )
        self._due_s: dict[str, float] = {}  # by caller: the earliest time of its next call

    def count(self, caller: str, now_s: float, calls: int = 1) -> bool:
        """Return whether the caller may call now, and if so count all `calls`. If not, respond with `self.refusal`."""
        due_s = self._due_s.get(caller, -inf)
        earliest_s = now_s - BURST_S
        if due_s > now_s:
            return False
        self._due_s[caller] = (earliest_s if due_s < earliest_s else due_s) + calls * self._interval_s
        return True

    def allows(self, caller: str, now_s: float, calls: int) -> bool:
        """Whether `calls` more calls would all be allowed now. This does not count them."""
        return max(self._due_s.get(caller, -inf), now_s - BURST_S) + (calls - 1) * self._interval_s <= now_s

    def forget_idle(self, now_s: float) -> None:
        """Forget callers that may make a whole burst again. Called once a second."""
        self._due_s = {caller: due_s for caller, due_s in self._due_s.items() if due_s > now_s - BURST_S}
