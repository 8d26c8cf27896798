"""Run callbacks at simulated times, for network deliveries and disk operations.

One task runs all callbacks, so a message in flight costs a heap entry instead of a task. Callbacks that are due at the
same time run in the order in which they were scheduled. Times are rounded up, so that one pass of the scheduler handles
events that are close together.
"""

from collections.abc import Callable
from heapq import heappop, heappush
from math import ceil, inf

import trio

TICKS_PER_S = 4096  # the resolution of timers; a power of two, so that sums of times are exact floats


class Timers:
    def __init__(self) -> None:
        self._due: list[tuple[float, int, Callable[..., object]]] = []  # a heap of (time, sequence number, callback)
        self._count = 0
        self._sleep = trio.CancelScope()  # `run` sleeps in this scope, so an earlier deadline wakes it earlier.

    def after(self, delay_s: float, callback: Callable[..., object]) -> None:
        """Call `callback` after `delay_s`, rounded up by at most 0.25 ms. Without a delay, call it immediately."""
        if delay_s <= 0:
            callback()
            return
        self._count += 1
        at = ceil((trio.current_time() + delay_s) * TICKS_PER_S) / TICKS_PER_S
        heappush(self._due, (at, self._count, callback))
        if at < self._sleep.deadline:
            self._sleep.deadline = at

    async def run(self) -> None:
        while True:
            now = trio.current_time()
            while self._due and self._due[0][0] <= now:
                heappop(self._due)[2]()
            self._sleep = trio.CancelScope(deadline=self._due[0][0] if self._due else inf)
            with self._sleep:
                await trio.sleep_forever()
