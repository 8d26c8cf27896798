"""Write the log and run the jobs of the snapshot manager on a simulated disk, in simulated time.

A disk operation takes effect as soon as it begins, but the process continues only after the duration that the disk drew
for it. So after a crash in between, the operation is done. `Later` schedules the continuation, and delays it for as
long as the disk hangs.
"""

from collections import deque
from collections.abc import Callable, Iterator, Sequence
from typing import Final

from bankd.core.raft.messages import Message
from bankd.core.raft.ready import Persist
from bankd.simulator.world.disk import SimDisk
from bankd.storage.log.wal import Wal, log_write
from bankd.storage.replica.jobs import JobQueue, Work, next_step

GROUP_WRITES_MAX: Final = 1024
SLICE_NS: Final = 1_000_000  # Encoding or restoring one block of a snapshot takes this long.

Later = Callable[[int, Callable[[], None]], None]  # It takes a delay in nanoseconds, and the action to call after it.


class LogWriter:
    """Writes the log by group commit, as in `storage/log/group_commit.py`: one group at a time, in order.

    A group is written at once, but synced only after the simulated time for the write and the sync has passed. So a
    crash in between may lose any part of the group. The disk draws the duration of a sync only when the sync runs, so
    the duration of the previous sync stands in for it.

    A write without content completes immediately if no group is in progress. The next segment of the log is filled with
    zeros in the background.

    `durable(write_seq, messages)` is called in the order of the writes.
    """

    def __init__(self, wal: Wal, disk: SimDisk, later: Later, durable: Callable[[int, list[Message]], None]) -> None:
        self._wal = wal
        self._disk = disk
        self._later = later
        self._durable = durable
        self._waiting: deque[Persist] = deque()
        self._group: Sequence[Persist] = ()  # This group is being written.
        self._sync_ns = 0
        self._preallocation: Iterator[None] | None = None
        self._preallocated_after = 0  # the number of the log's current segment when preallocation was last due

    def submit(self, persist: Persist) -> None:
        """Queue a write. If it begins immediately, this raises the DiskFailed or PowerLost of the disk."""
        self._waiting.append(persist)
        self._begin_groups()

    def _begin_groups(self) -> None:
        while self._waiting and not self._group:
            group = [self._waiting.popleft() for _ in range(min(len(self._waiting), GROUP_WRITES_MAX))]
            writes = [write for persist in group if (write := log_write(persist)) is not None]
            if not writes:
                self._report(group)
                continue
            self._group = group
            self._wal.write(writes)
            self._later(self._disk.take_elapsed() + self._sync_ns, self._finish_group)

    def _finish_group(self) -> None:
        self._wal.sync()
        self._sync_ns = self._disk.take_elapsed()
        group, self._group = self._group, ()
        self._report(group)
        self._begin_groups()
        if self._wal.sequence != self._preallocated_after:
            self._preallocated_after = self._wal.sequence
            if self._preallocation is None:
                self._preallocation = self._wal.preallocate_next()
                self._preallocate_step()

    def _report(self, group: Sequence[Persist]) -> None:
        self._durable(group[-1].write_seq, [message for write in group for message in write.then_send])

    def _preallocate_step(self) -> None:
        assert self._preallocation is not None, "no segment is being filled"
        # Run one step of the preallocation, and schedule the next step.
        for _ in self._preallocation:
            self._later(self._disk.take_elapsed(), self._preallocate_step)
            return
        self._preallocation = None


def run_jobs(jobs: JobQueue, disk: SimDisk, later: Later) -> None:
    """Run the jobs of a queue as they come, for as long as the process runs. Each step is one event.

    A job is a generator. It yields a function that does disk I/O, or None after a slice of CPU work.
    """
    in_progress: list[Work[None]] = []  # This has the running job, or is empty.

    def begin() -> None:
        if not in_progress and (work := jobs.next_work()) is not None:
            in_progress.append(work)
            later(0, resume)

    def resume(error: Exception | None = None) -> None:
        try:
            step = next_step(in_progress[0], error)
        except StopIteration:
            in_progress.clear()
            begin()
            return
        if step is None:
            later(SLICE_NS, resume)
            return
        try:
            step()
        except Exception as failure:  # The job handles the failure, or raises it again.
            resume(failure)
        else:
            later(disk.take_elapsed(), resume)

    jobs.on_job = begin
