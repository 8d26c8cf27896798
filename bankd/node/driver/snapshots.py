"""Run the jobs of the snapshot manager: one task for each queue, blocking calls in a thread, other work in slices with pauses.

Slices and pauses are short: a commit passes the loops of leader and followers several times, and meets a slice at some of them.
Taking a snapshot of a million transfers is 2,400 slices of 0.2 ms. It keeps the loop busy for a tenth of the time, and lasts some
seconds. With slices and pauses several times as long it took as much of the loop, and p99 of a turn meanwhile was twice as late
(`python -m bench.loop_stalls`). A follower that restores a snapshot delays only its own answers to heartbeats, and the cluster waits for
it, so it pauses less.
"""

from collections.abc import Awaitable, Callable
from typing import Final

import trio

from bankd.node.io.sender import AutoResetEvent
from bankd.snapshot.jobs import JobQueue, Work, next_step, rest

REST_S: Final = 0.002  # after each slice
URGENT_REST_S: Final = 0.0005
LONG_REST_S: Final = 0.02  # some five times as long as a step of a merge

Block = Callable[[Callable[[], None]], Awaitable[None]]


async def run_jobs(jobs: JobQueue, block: Block) -> None:
    """Run the jobs of a queue as they come, until cancelled. `block` makes a call that may block, and waits for it.

    Cancellation: a call in progress is left to its thread, and the job is abandoned.

    Raises:
      DiskFailed: the disk failed under it; the node must end.
    """
    wake = AutoResetEvent()
    jobs.on_job = wake.set
    while True:
        while (work := jobs.next_work()) is not None:
            await _do(work, block, URGENT_REST_S if jobs.urgent else REST_S)
        await wake.wait()


async def _do(work: Work[None], block: Block, rest_s: float) -> None:
    error: Exception | None = None
    while True:
        try:
            step = next_step(work, error)
        except StopIteration:
            return
        error = None
        if step is None or step is rest:
            await trio.sleep(rest_s if step is None else LONG_REST_S)
            continue
        try:
            await block(step)
        except Exception as failure:  # the work's own affair, which raises it again if it is not
            error = failure
