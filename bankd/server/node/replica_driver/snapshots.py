"""Run background storage jobs (storage/replica/jobs.py), such as snapshots, on trio, with one task for each queue.

A job is a generator. It yields a blocking call, which runs in a thread, or None to end a slice of CPU work, after which
the task pauses. Both slices and pauses are short, because a commit passes the loops of the leader and its followers
several times, and may meet a slice each time.

A snapshot of a million transfers takes 2,400 slices of 0.2 ms. It keeps the loop busy for a tenth of the time, and
lasts some seconds. Slices and pauses several times as long take the same share of the loop, but double the p99 latency
of the main loop. A follower that restores a snapshot delays only its own answers to heartbeats, and the cluster waits
for it, so it pauses less.
"""

from collections.abc import Awaitable, Callable
from typing import Final

import trio

from bankd.server.node.io.sender import AutoResetEvent
from bankd.storage.replica.jobs import JobQueue, Work, long_pause, next_step

PAUSE_S: Final = 0.002  # after each slice
URGENT_PAUSE_S: Final = 0.0005  # for urgent queues, as when a follower restores a snapshot
LONG_PAUSE_S: Final = 0.02  # when a job yields `long_pause`; about five times as long as a step of an index merge

RunBlocking = Callable[[Callable[[], None]], Awaitable[None]]  # runs a function in a thread, and waits for it


async def run_jobs(jobs: JobQueue, block: RunBlocking) -> None:
    """Run the jobs of a queue as they come, until cancelled. `block` makes a call that may block, and waits for it.

    Cancellation: a call in progress is left to its thread, and the job is abandoned.

    Raises:
      DiskFailed: the disk failed during a job; the node must end.
    """
    wake = AutoResetEvent()
    jobs.on_job = wake.set
    while True:
        while (work := jobs.next_work()) is not None:
            await _run_job(work, block, URGENT_PAUSE_S if jobs.urgent else PAUSE_S)
        await wake.wait()


async def _run_job(work: Work[None], block: RunBlocking, pause_s: float) -> None:
    error: Exception | None = None
    while True:
        try:
            step = next_step(work, error)
        except StopIteration:
            return
        error = None
        if step is None or step is long_pause:
            await trio.sleep(pause_s if step is None else LONG_PAUSE_S)
            continue
        try:
            await block(step)
        except Exception as failure:  # it is thrown into the job, which handles it or raises it again
            error = failure
