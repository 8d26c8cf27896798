"""Write a simulated node's write-ahead log from the event loop, with the delays of its simulated disk.

`LoopCommitter` replaces `GroupCommit`, the writer threads of a real node, so that a run is deterministic. Writes that
arrive during a commit join the next group, each write and sync takes time, and a new segment starts the preallocation
of the next. A power loss between a write and its sync can lose any part of the write (`SimDisk`).

A commit runs in steps, which simulate the work of the writer thread. While the process is stopped, no step runs. While
only its event loop is blocked, the steps go on, and the node gets their results once the loop runs again.

`hang` makes syncs block. With `inline`, small writes run in the loop's own task if the node asks for that, as they do
on a real fast disk. A hanging disk then blocks the event loop.
"""

from collections.abc import Callable, Iterator

import trio

from bankd.core.raft.ready import Persist
from bankd.errors import DiskFailed
from bankd.server.node.io.disk import OnDurable, OnFailed
from bankd.simulator.world.disk import SimDisk
from bankd.storage.log.records import Write, data_size
from bankd.storage.log.wal import Wal, log_write
from bankd.testing.in_process.scheduler import Process
from bankd.testing.in_process.timers import Timers

NS_PER_S = 1e9


class LoopCommitter:
    """Commits each group of Raft's writes (`Persist`) in three steps: `_write`, `_sync` and `_report`.

    Operations on `SimDisk` return at once, and only add up the time that they would take. `take_elapsed` returns and
    resets that sum, and a timer then delays the next step by it.
    """

    def __init__(
        self,
        wal: Wal,
        on_durable: OnDurable,
        on_failed: OnFailed,
        *,
        process: Process,
        disk: SimDisk,
        timers: Timers,
        inline: bool = False,
    ) -> None:
        self._wal = wal
        self._on_durable = on_durable
        self._on_failed = on_failed
        self.process = process
        self._disk = disk
        self._timers = timers
        self._inline = inline
        self._waiting: list[Persist] = []
        self._group: list[Persist] = []  # the current group: written, but not yet synced
        self._group_began_s = 0.0
        self._sync_s = 0.0  # how long the next sync will take
        self._hangs = False
        self._stuck = False  # A sync is blocked, because the disk hangs.
        self._ended = False  # closed, killed or failed, so no further step runs
        self.failed = False  # The disk failed while this process was using it.
        self._preallocated_for = 0  # the last segment for which the preallocation of a successor has started
        disk.take_elapsed()  # Discard the disk time of the start-up.

    def hang(self) -> None:
        """Make all syncs block until `release`."""
        self._hangs = True

    def release(self) -> None:
        """End `hang`, and let a blocked sync continue."""
        self._hangs = False
        if self._stuck:
            self._stuck = False
            self._schedule(self._sync)

    def abandon(self) -> None:
        """Take no further step, because the process was killed."""
        self._ended = True

    # Methods that the node calls

    def commit_now(self, persist: Persist, wait_s_max: float) -> float | None:
        """Try to write and sync inline. Return the seconds that took, or None if the caller must `submit` instead."""
        is_fast_enough = self._inline and wait_s_max > 0
        if not is_fast_enough or self._group or self._ended or not self._wal.has_room(_size(persist)):
            return None
        if self._hangs:
            self.process.block()
            return None
        if writes := _writes([persist]):
            self._commit_inline(writes)
        return self._disk.take_elapsed() / NS_PER_S  # The world's clock does not advance by this time.

    def _commit_inline(self, writes: list[Write]) -> None:
        try:
            self._wal.write(writes)
            self._wal.sync()
        except DiskFailed:
            self.failed = True
            raise

    def submit(self, persist: Persist) -> None:
        self._waiting.append(persist)
        self._start_group()

    def close(self) -> None:
        """Write and sync what was submitted, unless the disk hangs or has failed. Then close the log."""
        if not self._hangs and not self._ended:
            self._wal.sync()
            if writes := _writes(self._waiting):
                self._wal.write(writes)
                self._wal.sync()
        self._ended = True
        self._wal.close()

    # The steps of the simulated writer thread

    def _start_group(self) -> None:
        if self._waiting and not self._group:
            self._group, self._waiting = self._waiting, []
            self._group_began_s = trio.current_time()
            self._run_step(self._write)

    def _write(self) -> None:
        if writes := _writes(self._group):
            self._wal.write(writes)
        self._schedule(self._sync, self._sync_s)

    def _sync(self) -> None:
        """Finish a sync. Until then, a power loss can lose the write.

        The time of a sync should pass before the data becomes durable, but the disk reports that time only afterwards.
        So `_write` delays this step by the duration of the previous sync (`_sync_s`), and the node is then told at
        once. The exception is a disk that a fault has slowed (`sync_added_ns`). The fault must delay the current write
        and not only the next one, so `_report` is delayed by the duration of this sync.
        """
        if self._hangs:
            self._stuck = True
            return
        self._wal.sync()
        if self._disk.sync_added_ns:
            self._schedule(self._report)
            return
        self._sync_s = self._disk.take_elapsed() / NS_PER_S
        self._report()

    def _report(self) -> None:
        """Tell the node that the group is durable, and start the next group."""
        group, self._group = self._group, []
        duration_s = trio.current_time() - self._group_began_s if _writes(group) else 0.0
        self.process.in_loop(self._on_durable, group[-1].write_seq, duration_s)
        if self._wal.sequence != self._preallocated_for:
            self._preallocated_for = self._wal.sequence
            self._preallocate(self._wal.preallocate_next())
        self._start_group()

    def _preallocate(self, steps: Iterator[object]) -> None:
        """Fill the next segment with zeros step by step, as the second thread of `GroupCommit` does."""
        # `self` is only a sentinel for the end of the iterator.
        if next(steps, self) is not self:
            self._schedule(lambda: self._preallocate(steps))

    def _schedule(self, step: Callable[[], None], more_s: float = 0.0) -> None:
        """Run `step` after the time that the last disk operations take, plus `more_s`."""
        elapsed_s = self._disk.take_elapsed() / NS_PER_S + more_s
        self._timers.after(elapsed_s, lambda: self.process.in_thread(self._run_step, step))

    def _run_step(self, step: Callable[[], None]) -> None:
        """Run one step of the writer thread, and report a disk failure to the node."""
        if self._ended:
            return
        try:
            step()
        except DiskFailed as error:
            self._ended = self.failed = True
            self.process.in_loop(self._on_failed, error)


def _writes(group: list[Persist]) -> list[Write]:
    return [write for persist in group if (write := log_write(persist)) is not None]


def _size(persist: Persist) -> int:
    """Return the size of the data that `persist` writes to the log. `(None, ())` is an empty write."""
    return data_size([log_write(persist) or (None, ())])
