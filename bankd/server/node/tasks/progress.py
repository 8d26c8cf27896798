"""Log the progress of long steps: one line every few seconds for each, and none for a short step.

    progress node=n1 what='rows of snapshot 4100000 read' done=2100000 total=10000000 percent=21

Background work, such as reading the disk at the start, reports to `LongSteps`. The progress of what a leader sends to
its followers is read from the replica's state.
"""

import logging
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager
from typing import Final

import attrs
import trio
from trio_util import periodic

from bankd.server.node.replica_driver.node import Node
from bankd.types import NodeId

log = logging.getLogger("bankd.node.progress")

INTERVAL_S: Final = 5.0
INTERVALS_KEPT: Final = 12  # a step that is not reported for this many intervals counts as abandoned
ENTRIES_MIN: Final = 1000  # a smaller lag is normal under load, and is not reported as catching up


@attrs.define
class Step:
    """The progress of one step. `first` and `last` are the intervals of its first and last report."""

    first: int
    last: int
    done: int
    total: int


class LongSteps:
    """The steps that are under way, by their description. Time is counted in calls of `news`, one per INTERVAL_S."""

    def __init__(self) -> None:
        self._steps: dict[str, Step] = {}
        self._interval = 0  # the number of the current interval

    def report(self, what: str, done: int, total: int) -> None:
        """Record that `done` of `total` is done (`types.Report`). Any thread may call this."""
        step = self._steps.get(what)
        if done < total:
            first = self._interval if step is None else step.first
            self._steps[what] = Step(first, self._interval, done, total)
        else:
            self._steps.pop(what, None)

    def news(self) -> Iterator[tuple[str, Step]]:
        """End an interval. Yield the steps that began before it, and were reported in it."""
        ended, self._interval = self._interval, self._interval + 1
        for what, step in self._steps.copy().items():
            if step.last == ended and step.first < ended:
                yield what, step
            elif ended - step.last >= INTERVALS_KEPT:
                self._steps.pop(what, None)


@asynccontextmanager
async def logging_progress(
    node_id: NodeId, steps: LongSteps, running_node: Callable[[], Node | None]
) -> AsyncIterator[None]:
    """Log long steps while the block runs."""
    async with trio.open_nursery() as nursery:
        nursery.start_soon(_log, node_id, steps, running_node)
        yield
        nursery.cancel_scope.cancel()


async def _log(node_id: NodeId, steps: LongSteps, running_node: Callable[[], Node | None]) -> None:
    async for _ in periodic(INTERVAL_S):
        node = running_node()
        for what, done, total in () if node is None else steps_of(node):
            steps.report(what, done, total)
        for what, step in steps.news():
            percent = 100 * step.done // step.total
            log.info(
                "progress node=%s what=%r done=%d total=%d percent=%d", node_id, what, step.done, step.total, percent
            )


def steps_of(node: Node) -> Iterator[tuple[str, int, int]]:
    """Yield the steps that the replica's state shows: applying many entries, and catching up followers."""
    raft, applied_index = node.replica.raft, node.replica.ledger.applied_index
    if raft.commit_index - applied_index >= ENTRIES_MIN:
        yield "log entries applied", applied_index, raft.commit_index
    for peer, progress in raft.progress.items() if node.replica.leads else ():
        link = node.links.get(peer)
        if link is None or not link.connected:
            continue
        if progress.snapshot_size_bytes:
            yield f"bytes of a snapshot sent to {peer}", progress.snapshot_received_bytes, progress.snapshot_size_bytes
        elif raft.last_index - progress.match_index >= ENTRIES_MIN:
            yield f"log entries sent to {peer}", progress.match_index, raft.last_index
