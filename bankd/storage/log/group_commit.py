"""Group commit: a writer thread turns all waiting writes into one write and one fdatasync.

While one sync runs, the next writes queue up. So groups grow with the load, and an idle log costs one sync per write. A
second thread, the *filler*, preallocates the next segment file with zeros, so that a roll does not have to wait.

For a small write, the hand-over to the writer and back costs more processor time than everything else. So a caller may
ask to commit in its own thread (`commit_now`), and says how long it can wait. This is granted only if no other write is
in progress, recent syncs were that short, and the write fits into the current segment. A disk that slows down or hangs
therefore blocks the caller for one sync at most, and after that only the writer. The many syncs of a roll always happen
in the writer.

Invariants:
- Writes become durable in the order of `submit` and `commit_now`. `on_durable(n)` covers all writes up to n.
- `on_durable` is called only after a sync that covers those writes has returned.
- Only one thread writes at a time: the caller writes only while the writer is idle.
- `on_failed` is called once, for the first failure. No write starts after it.

`on_durable` runs in the writer, and `on_failed` in the thread that meets the failure. So both must only pass the news
on and return.
"""

import threading
from collections.abc import Callable, Sequence
from queue import SimpleQueue
from time import perf_counter
from typing import Final

from bankd.core.raft.ready import Persist
from bankd.storage.log.records import Write
from bankd.storage.log.wal import Wal, log_write

GROUP_WRITES_MAX: Final = 1024  # further writes wait for the next sync
GROUP_BYTES_MAX: Final = 8 << 20  # the entry bodies of one group; reached only at hundreds of MB/s
# The limit for header and records of a write in the caller's thread. A larger write takes long enough to be worth
# a hand-over.
NOW_BYTES_MAX: Final = 64 << 10
# Each write has a weight of 1/32 in the moving average of durations. So after one sync of 100 ms, the average stays at
# milliseconds for dozens of writes.
MEAN_OVER: Final = 32
FIRST_MEAN_S: Final = 0.01  # assume a slow disk until syncs have been measured


class GroupCommit:
    """Takes over an open Wal, and owns it until `close` returns."""

    def __init__(
        self,
        wal: Wal,
        *,
        on_durable: Callable[[int, float], None],
        on_failed: Callable[[Exception], None],
        clock: Callable[[], float] = perf_counter,
    ) -> None:
        """Start the threads.

        `on_durable(write_seq, duration_s)` reports that all writes up to that number are durable. The duration covers
        the group's write and sync, and is 0.0 if there was nothing to write.

        `on_failed(error)` reports that the log failed (DiskFailed, DiskFull) or that we have a bug.
        The process must then end.

        `clock()` returns seconds from a monotonic clock.
        """
        self._wal = wal
        self._on_durable = on_durable
        self._on_failed = on_failed
        self._clock = clock
        self._queue: SimpleQueue[Persist | None] = SimpleQueue()  # None tells the writer to end.
        self._rolled: SimpleQueue[bool] = SimpleQueue()  # tells the filler to prepare a segment (True) or to end
        self._failed = threading.Lock()  # acquired by the first failure, and never released
        self._submitted = 0  # writes handed to the writer; only the caller changes this
        self._finished = 0  # writes that the writer has finished; only the writer changes this
        self._mean_s = FIRST_MEAN_S  # running mean of a write and its sync
        self._filled_for = 0  # the segment for which the filler was last woken
        self._closing = False
        self._writer = threading.Thread(target=self._write_groups, name="wal-writer", daemon=True)
        self._filler = threading.Thread(target=self._preallocate, name="wal-filler", daemon=True)
        self._writer.start()
        try:
            self._filler.start()
        except RuntimeError:  # The system has refused the thread.
            self._queue.put(None)
            raise

    def submit(self, persist: Persist) -> None:
        """Queue a write without blocking. The caller limits the length of the queue."""
        self._submitted += 1
        self._queue.put(persist)

    def commit_now(self, persist: Persist, wait_s_max: float) -> float | None:
        """Commit a write in the calling thread, if recent writes took at most `wait_s_max` on average.

        Return the seconds that the write and its sync took, or 0.0 if there was nothing to write. `on_durable` is not
        called for this write. Return None if nothing was done; the caller must then `submit` the write. Only the thread
        that calls `submit` may call this.

        Raises:
          DiskFailed: the state of the disk is unknown. `on_failed` receives the error too.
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
        """Finish the submitted writes, stop both threads, and close the log.

        This blocks for as long as the disk does. Nothing may be submitted afterwards. Both callbacks may still be
        called while this runs, but not after it returns.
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
        except Exception as error:  # any error that ends this thread must end the process
            self._fail(error)
        finally:
            self._rolled.put(False)

    def _next_group(self) -> list[Persist]:
        """Wait for a write, and return it together with those queued behind it.

        An empty list means that the log is closing.
        """
        queue = self._queue
        group: list[Persist] = []
        size = 0
        while not group or (not queue.empty() and len(group) < GROUP_WRITES_MAX and size < GROUP_BYTES_MAX):
            persist = queue.get()
            if persist is None:
                queue.put(None)  # the next call must see it too
                break
            group.append(persist)
            for entry in persist.entries:
                size += len(entry.body)
        return group

    def _write(self, writes: Sequence[Write]) -> float:
        """Make a group durable, and return how many seconds that took."""
        began_s = self._clock()
        self._wal.write(writes)
        self._wal.sync()
        return self._end_write(began_s)

    def _end_write(self, began_s: float) -> float:
        """Update the average duration, wake the filler if the segment has changed, and return this write's duration."""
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
        except Exception as error:  # any error that ends this thread must end the process
            self._fail(error)

    def _fail(self, error: Exception) -> None:
        if self._failed.acquire(blocking=False):
            self._on_failed(error)
