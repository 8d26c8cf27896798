"""Group commit: a thread that turns everything that waits into one write and one fdatasync.

While one sync runs, the next writes gather; under load the groups grow by themselves, and an idle
log costs one sync per write. A second thread fills the next segment with zeros, so that a roll
waits for nothing.

The way to the thread and back costs more processor time than all else that a small write needs. So a
caller may ask to commit one immediately, in its own thread (`commit_now`), and says how long it can wait.
That is granted only while nothing else is in progress, the syncs of the recent past were that short, and
the write fits into the present segment. So a disk that slows down, or hangs, is met by the thread alone,
except for the one sync during which it began to; and the many syncs of a roll are the thread's as well.

Invariants:
- writes become durable in the order of `submit` and `commit_now`, and `on_durable(n)` says that all up to n are;
- `on_durable` is called only after a sync that covers it returned;
- one thread at a time writes: the caller only while the writer has nothing to do;
- `on_failed` is called once, for the first failure; no write is begun after it.

Both callbacks run on these threads: they hand over and return.
"""

import threading
from collections.abc import Callable, Sequence
from queue import SimpleQueue
from time import perf_counter
from typing import Final

from bankd.core.raft.ready import Persist
from bankd.storage.log.records import Write
from bankd.storage.log.wal import Wal, log_write

GROUP_WRITES_MAX: Final = 1024  # one batch's upper bounds: what waits longer goes into the next sync
GROUP_BYTES_MAX: Final = 8 << 20  # of entry bodies; reached at hundreds of MB/s, below that the disk sets the pace
NOW_BYTES_MAX: Final = (
    64 << 10
)  # of header and records of a write in the caller's thread: more takes long enough to be worth a hand-over
MEAN_OVER: Final = 32  # writes; after one sync of 100 ms, the next dozens are expected to take milliseconds
FIRST_MEAN_S: Final = 0.01  # slow until proven fast


class GroupCommit:
    """Owns an open Wal from here on, until `close` has returned."""

    def __init__(
        self,
        wal: Wal,
        *,
        on_durable: Callable[[int, float], None],
        on_failed: Callable[[Exception], None],
        clock: Callable[[], float] = perf_counter,
    ) -> None:
        """Start the threads.

        `on_durable(write_seq, duration_s)`: all writes up to that number are durable; the duration is that of the
        group's write and sync in seconds, 0.0 when there was nothing to write.
        `on_failed(error)`: the log failed (DiskFailed, DiskFull) or we have a bug; the process must end.
        `clock()`: seconds, from a clock that never steps back.
        """
        self._wal = wal
        self._on_durable = on_durable
        self._on_failed = on_failed
        self._clock = clock
        self._queue: SimpleQueue[Persist | None] = SimpleQueue()
        self._rolled: SimpleQueue[bool] = SimpleQueue()  # true: fill a spare; false: end
        self._failed = threading.Lock()  # taken forever by the first failure
        self._submitted = 0  # writes handed to the writer: counted by the caller
        self._finished = 0  # and those it is done with: counted by the writer
        self._mean_s = FIRST_MEAN_S  # running mean of a write and its sync
        self._filled_for = 0  # the segment for which the filler was last woken
        self._closing = False
        self._writer = threading.Thread(target=self._write_groups, name="wal-writer", daemon=True)
        self._filler = threading.Thread(target=self._preallocate, name="wal-filler", daemon=True)
        self._writer.start()
        self._filler.start()

    def submit(self, persist: Persist) -> None:
        """Take in a write; never blocks. The caller bounds how much waits."""
        self._submitted += 1
        self._queue.put(persist)

    def commit_now(self, persist: Persist, wait_s_max: float) -> float | None:
        """Make a write durable before returning, if recent ones took at most `wait_s_max` on average; otherwise do nothing.

        Returns how long the write and its sync took in seconds (0.0 when there was nothing to write), or
        None: submit it. `on_durable` is not called for it. For the thread that calls `submit`.

        Raises:
          DiskFailed: as reported to `on_failed`; what is on the disk is unknown.
        """
        if self._submitted != self._finished or self._mean_s > wait_s_max or self._failed.locked():
            return None
        write = log_write(persist)
        if write is None:
            return 0.0
        began_s = self._clock()
        try:
            if not self._wal.write_here((write,), NOW_BYTES_MAX):
                return None
            self._wal.sync()
        except Exception as error:
            self._fail(error)
            raise
        return self._end_write(began_s)

    def close(self) -> None:
        """Finish what was submitted, end both threads, close the log. Blocks; a hung disk hangs it.

        Nothing may be submitted any more. Both callbacks may still come while this runs, none after.
        """
        self._closing = True
        self._queue.put(None)
        self._writer.join()
        self._filler.join()
        self._wal.close()

    def _write_groups(self) -> None:
        try:
            while (group := self._next_group()) and not self._failed.locked():
                writes = [write for persist in group if (write := log_write(persist)) is not None]
                duration_s = self._write(writes) if writes else 0.0
                self._on_durable(group[-1].write_seq, duration_s)
                self._finished += len(group)
        except Exception as error:  # the thread's edge: whatever ended it must end the process
            self._fail(error)
        finally:
            self._rolled.put(False)

    def _next_group(self) -> list[Persist]:
        """Wait for a write and return it with all that wait behind it; nothing when closing."""
        queue = self._queue
        group: list[Persist] = []
        size = 0
        while not group or (not queue.empty() and len(group) < GROUP_WRITES_MAX and size < GROUP_BYTES_MAX):
            persist = queue.get()
            if persist is None:
                queue.put(None)  # found again after this group
                break
            group.append(persist)
            for entry in persist.entries:
                size += len(entry.body)
        return group

    def _write(self, writes: Sequence[Write]) -> float:
        """Make a group durable; returns how long that took in seconds."""
        began_s = self._clock()
        self._wal.write(writes)
        self._wal.sync()
        return self._end_write(began_s)

    def _end_write(self, began_s: float) -> float:
        duration_s = self._clock() - began_s
        self._mean_s += (duration_s - self._mean_s) / MEAN_OVER
        if self._wal.sequence != self._filled_for:
            self._filled_for = self._wal.sequence
            self._rolled.put(True)
        return duration_s

    def _preallocate(self) -> None:
        try:
            while self._rolled.get():
                for _ in self._wal.preallocate_next():
                    if self._closing:
                        return
        except Exception as error:  # as above
            self._fail(error)

    def _fail(self, error: Exception) -> None:
        if self._failed.acquire(blocking=False):
            self._on_failed(error)
