"""Who works when, if there is more to do than one pass of the scheduler allows. Work takes time by moving the clock."""

from contextlib import asynccontextmanager
from functools import partial

import pytest
import trio

from bankd.server.node.io.fair_queue import SLICE_S, FairQueue

JOB_S = 0.6 * SLICE_S


@asynccontextmanager
async def running_queue():
    queue = FairQueue(lambda: None)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(queue.run)
        yield queue
        nursery.cancel_scope.cancel()


async def test_flood_leaves_other_tasks_their_time_after_each_slice(mock_clock):  # X05
    """Each of the others runs once in every pass, as the tasks of Raft do."""
    pauses = []

    async def heartbeat():
        while True:
            before = trio.current_time()
            await trio.lowlevel.checkpoint()
            pauses.append(trio.current_time() - before)

    async with running_queue() as queue, trio.open_nursery() as others:
        others.start_soon(heartbeat)
        async with trio.open_nursery() as flood:
            for _ in range(100):
                flood.start_soon(queue.do, "flood", partial(mock_clock.jump, JOB_S))
        others.cancel_scope.cancel()
    assert sum(pauses) > 90 * JOB_S
    assert max(pauses) < 3 * SLICE_S


async def test_callers_are_served_round_robin_however_many_connections_they_have(mock_clock):  # X05
    done = []

    def work(caller):
        mock_clock.jump(JOB_S)
        done.append(caller)

    async with running_queue() as queue, trio.open_nursery() as callers:
        for _ in range(50):
            callers.start_soon(queue.do, "flood", partial(work, "flood"))
        await trio.lowlevel.checkpoint()
        callers.start_soon(queue.do, "web", partial(work, "web"))
    assert done.index("web") < 10


async def test_single_caller_never_waits(mock_clock):
    queue = FairQueue(lambda: None)
    for _ in range(100):
        queue.begin()
        assert queue.do_now(partial(mock_clock.jump, JOB_S))


async def test_error_is_raised_where_the_work_came_from(mock_clock):
    def fail():
        raise ValueError

    async with running_queue() as queue:
        for _ in range(3):  # the third one waits
            with pytest.raises(ValueError):
                await queue.do("web", fail)
            await queue.do("web", partial(mock_clock.jump, JOB_S))
