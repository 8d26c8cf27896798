"""Share the event loop fairly between callers, so that a flood of calls delays neither Raft nor other callers.

The work for callers is done at once, as long as it takes no more than one slice of SLICE_S in one pass of the receiver.
Further work waits in a queue. The queue serves the callers round-robin, however many connections each of them has.
After each slice all other tasks of the node run: heartbeats, the messages of peers, and the ledger.

Limits: a piece of work is never interrupted. Most take less than a millisecond, but a large batch takes many.
"""

from collections import deque
from collections.abc import Callable
from typing import Final

import trio

from bankd.server.node.io.sender import AutoResetEvent

SLICE_S: Final = 0.005  # a twentieth of a heartbeat

QueuedCall = Callable[[], None]


class FairQueue:
    def __init__(self, end_slice: Callable[[], None], slice_s: float = SLICE_S) -> None:
        """Create an empty queue. `end_slice` is called after each slice of work that waited."""
        self._end_slice = end_slice
        self._slice_s = slice_s
        self.now_s = 0.0  # when the present slice began
        self._ends_s = 0.0  # when it ends
        self._is_new_pass = False  # nothing was done in this pass yet
        self._clock = trio.lowlevel.current_clock().current_time
        self._waiting: dict[str, deque[QueuedCall]] = {}  # by caller; the first one is served next
        self._wake = AutoResetEvent()

    def begin(self) -> None:
        """Mark the start of a pass of the receiver. The first piece of work in it begins a new slice."""
        self._is_new_pass = True

    def do_now(self, work: QueuedCall) -> bool:
        """Do `work` if nothing else waits and there is time left. Returns whether it is done."""
        if self._waiting:
            return False
        if self._is_new_pass:
            self._begin_slice()
        elif self._clock() >= self._ends_s:
            return False
        work()
        return True

    def _begin_slice(self) -> None:
        self.now_s = self._clock()
        self._ends_s, self._is_new_pass = self.now_s + self._slice_s, False

    def post(self, caller: str, work: QueuedCall) -> None:
        """Queue `work` behind the caller's other work. If it raises an error, `run` raises it."""
        self._waiting.setdefault(caller, deque()).append(work)
        self._wake.set()

    async def do(self, caller: str, work: QueuedCall) -> None:
        """Queue `work`, wait until it is done, and raise what it raises.

        Cancellation: the work may still be done.
        """
        done, errors = trio.Event(), []

        def attempt() -> None:
            try:
                work()
            except Exception as error:
                errors.append(error)
            done.set()

        self.post(caller, attempt)
        await done.wait()
        if errors:
            raise errors[0]

    async def run(self) -> None:
        """Do the work that waits, until cancelled."""
        while True:
            await self._wake.wait()
            while self._waiting:
                self.begin()  # `GrpcFairQueue` overrides this method, to choose the length of the slice.
                self._begin_slice()
                while self._waiting and self._clock() < self._ends_s:
                    self._do_next()
                self._end_slice()
                await trio.lowlevel.checkpoint()

    def _do_next(self) -> None:
        caller = next(iter(self._waiting))
        pending = self._waiting.pop(caller)
        work = pending.popleft()
        if pending:
            self._waiting[caller] = pending  # Reinserting moves the caller to the end of the round.
        work()
