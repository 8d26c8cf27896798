"""How a node runs the steps of a job."""

import pytest
import trio

from bankd.server.node.replica_driver.snapshots import LONG_PAUSE_S, URGENT_PAUSE_S, run_jobs
from bankd.storage.replica.jobs import JobQueue, long_pause


async def test_long_pause_is_long_also_in_an_urgent_job(nursery, autojump_clock):
    jobs, times_s = JobQueue(jobs_max=1, urgent=True), []

    def work():
        for step in (None, long_pause, None):
            began_s = trio.current_time()
            yield step
            times_s.append(trio.current_time() - began_s)

    async def block(call):
        call()

    jobs.put(work)
    nursery.start_soon(run_jobs, jobs, block)
    await trio.sleep(1)
    assert times_s == pytest.approx([URGENT_PAUSE_S, LONG_PAUSE_S, URGENT_PAUSE_S])
