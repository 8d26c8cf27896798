"""Reload the certificate and the file of callers when they change."""

import logging
from collections.abc import Callable, Mapping
from typing import Final

import trio

from bankd.errors import NodeError
from bankd.server.node.io.environment import WorkerThread
from bankd.server.node.io.sender import AutoResetEvent
from bankd.server.process.logging_setup import RateLimitedLog

log = logging.getLogger("bankd.node.watched_files")

# A change to the file of callers takes effect at the second check after it. The manual promises that within 5 seconds,
# so two intervals must be shorter than that.
CHECK_INTERVAL_S: Final = 2.0


async def watch_files(refresh: Mapping[str, Callable[[], None]], worker: WorkerThread, reload: AutoResetEvent) -> None:
    """Call the functions in `refresh` every CHECK_INTERVAL_S, and immediately after `reload`, until cancelled.

    Each reloads its files if they have changed. If it fails, the old content stays in use, and the reason is logged
    with the function's key in `refresh`.
    """
    failures = {name: RateLimitedLog(log, trio.current_time, lines_max=1) for name in refresh}
    if not refresh:
        return
    while True:
        with trio.move_on_after(CHECK_INTERVAL_S):
            await reload.wait()
        for name, load in refresh.items():
            try:
                await worker.run(load)
            except NodeError as error:
                failures[name].warning("file_not_loaded what=%s why=%r", name, str(error))
            else:
                failures[name].forget()
