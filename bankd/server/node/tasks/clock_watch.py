"""Tell operators when this node's wall clock is wrong, or the log's time is ahead, and when that is over.

The replica compares the clocks (core/replica/clocks.py). This task only reports: to the node's log, and to the events
of the dashboard.

A `ClockVerdict` says whether this node's clock agrees with a majority of the voters. The log's time is the timestamp of
the last Raft entry. It never goes back, so it stays ahead of the clocks after a leader has used a time in the future.
"""

import logging
from contextlib import aclosing
from typing import Final

from trio_util import periodic

from bankd.base.cluster_view import clock_warning, log_time_warning
from bankd.server.node.replica_driver.node import Node
from bankd.server.node.replica_driver.timeline import EventKind
from bankd.status import ClockStatus, ClockVerdict

log = logging.getLogger("bankd.node.clock_watch")

CHECK_INTERVAL_S: Final = 1.0


async def watch_clock(node: Node) -> None:
    """Watch until cancelled."""
    reported_verdict: str = ClockVerdict.AGREES
    previous_verdict = reported_verdict
    was_ahead = False
    async with aclosing(periodic(CHECK_INTERVAL_S)) as checks:
        async for _ in checks:
            clock = node.replica.clock_status
            # A verdict must hold for two checks. A node that has so far heard only from a peer with a wrong clock finds
            # the clocks disputed for a moment.
            if clock.verdict == previous_verdict and clock.verdict not in (reported_verdict, ClockVerdict.UNCHECKED):
                reported_verdict = clock.verdict
                _report_clock(node, clock)
            previous_verdict = clock.verdict
            # `log_ahead_ms` is None while it is unknown, and 0 if the log is not ahead.
            if clock.log_ahead_ms is not None and bool(clock.log_ahead_ms) != was_ahead:
                was_ahead = not was_ahead
                _report_log_time(node, clock)


def _report_clock(node: Node, clock: ClockStatus) -> None:
    node_id = node.identity.node_id
    if warning := clock_warning(clock):
        log.warning(
            "clock_wrong verdict=%s offset_ms=%d why=%r", clock.verdict, clock.offset_ms, f"this node {warning}"
        )
        node.timeline.add(EventKind.FAILURE, f"{node_id} {warning}")
    else:
        log.info("clock_agrees node=%s", node_id)
        node.timeline.add(EventKind.NOTE, f"the clock of {node_id} agrees with a majority again")


def _report_log_time(node: Node, clock: ClockStatus) -> None:
    if warning := log_time_warning(clock):
        log.warning("log_time_ahead ahead_ms=%d why=%r", clock.log_ahead_ms, f"the time {warning}")
        node.timeline.add(EventKind.FAILURE, f"the time {warning}")
    else:
        log.info("log_time_reached node=%s", node.identity.node_id)
        node.timeline.add(EventKind.NOTE, "the clocks have reached the time of the log")
