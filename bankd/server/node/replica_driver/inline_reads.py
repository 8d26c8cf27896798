"""Decide which reads of history files the event loop makes itself, and which go to a thread.

In each turn, the replica lists the reads that it needs as `Wanted` objects, and the node passes them to
`InlineReads.take`.

A thread costs more than a short read of cached files, because it competes with the loop for the GIL at each system
call. But the loop does nothing else meanwhile, so such reads have limits. The replica sees no difference: it asks with
an effect, and gets an event.
"""

from collections.abc import Callable, Sequence
from math import inf
from typing import Final

import attrs

from bankd.core.ledger.spilled import Wanted
from bankd.storage.replica.history_jobs import HistoryJobs

TURN_S_MAX: Final = 0.004  # After this time, a turn begins no further step of a read.
# While the log grows, these reads get a share of the loop's time. Readers that never pause would starve a writer.
SHARE_MAX: Final = 0.25
BURST_S: Final = 0.1  # The share is an average over about this time.
WRITING_S: Final = 0.2  # The log counts as growing for this long after a new entry.
# A thread repeats the work of a read that has missed the page cache. So after a miss, the next reads go straight to the
# thread. Their number doubles with each miss, and halves with each success.
SKIPS_MAX: Final = 31


@attrs.define(eq=False)
class InlineReads:
    _jobs: HistoryJobs
    _now_s: Callable[[], float]
    _last_index: int = 0  # the Raft log's last index at the previous `take`, to notice new entries
    _writing_until_s: float = -inf  # until when the log counts as growing
    # A leaky bucket: reading for t seconds moves this time forward by t / SHARE_MAX. While the log grows and this is
    # more than BURST_S in the future, all reads go to the thread.
    _share_used_until_s: float = -inf
    _skips: int = 0  # the current length of the backoff, in reads
    _skips_left: int = 0  # how many more reads go straight to the thread

    def take(self, wanted: Sequence[Wanted], last_index: int) -> tuple[Wanted, ...]:
        """Do some of the reads inline, and return those left for the thread. `last_index` is the Raft log's."""
        began_s = self._now_s()
        if last_index != self._last_index:
            self._last_index = last_index
            self._writing_until_s = began_s + WRITING_S
        self._jobs.is_writing = is_writing = began_s < self._writing_until_s
        if is_writing and self._share_used_until_s > began_s + BURST_S:
            return tuple(wanted)
        deadline_s = began_s + TURN_S_MAX
        for_thread = [read for read in wanted if not self._try_inline(read, lambda: self._now_s() < deadline_s)]
        if is_writing:
            spent_s = self._now_s() - began_s
            self._share_used_until_s = max(self._share_used_until_s, began_s) + spent_s / SHARE_MAX
        return tuple(for_thread)

    def _try_inline(self, wanted: Wanted, has_time: Callable[[], bool]) -> bool:
        if not (self._jobs.can_read_now(wanted) and has_time()):
            return False
        if self._skips_left:
            self._skips_left -= 1
            return False
        if self._jobs.read_now(wanted, has_time):
            self._skips //= 2
            return True
        self._skips = self._skips_left = min(2 * self._skips + 1, SKIPS_MAX)
        return False
