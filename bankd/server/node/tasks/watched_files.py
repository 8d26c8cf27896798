"""Reload the certificates and the file of callers when they change, and notice a reload that hangs.

These files guard the bank, so a reload waits for nothing but its own files. Each `WatchedFile` has its own thread with
its own timer. It needs neither the thread of the data directory, nor the event loop, which a single node may block with
a write to its log.
"""

import logging
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import asynccontextmanager
from itertools import count
from typing import Final

import trio

from bankd.errors import NodeError
from bankd.server.node.admission.access import READ_S_MAX
from bankd.server.node.io.environment import Environment
from bankd.server.node.io.sender import AutoResetEvent
from bankd.server.process.logging_setup import RateLimitedLog

log = logging.getLogger("bankd.node.watched_files")

# A change to the file of callers takes effect at the second check after it. The manual promises that within 5 seconds,
# so two intervals must be shorter than that.
CHECK_INTERVAL_S: Final = 2.0


class WatchedFile:
    """A file, or several that belong together. Its failures are logged under `name`.

    `refresh` loads the file if it has changed. If that raises a NodeError, the old content stays in use. `on_overdue`
    is called once a second while a call of `refresh` has lasted for more than READ_S_MAX.
    """

    def __init__(self, name: str, refresh: Callable[[], None], on_overdue: Callable[[], None] = lambda: None) -> None:
        self.wake = AutoResetEvent()  # asks for a reload before the interval is over
        self._name = name
        self._refresh = refresh
        self._on_overdue = on_overdue
        self._failures = RateLimitedLog(log, trio.lowlevel.current_clock().current_time, lines_max=1)
        self._seconds: Iterator[int] | None = None  # counts the seconds of the reload in progress, if there is one

    def reload(self) -> None:
        """Load the file if it has changed. This blocks."""
        self._seconds = count()
        try:
            self._refresh()
        except NodeError as error:
            self._failures.warning("file_not_loaded what=%s why=%r", self._name, str(error))
        else:
            self._failures.forget()
        self._seconds = None

    def count_second(self) -> None:
        """Count one more second for the reload in progress.

        Seconds are counted, not timed. So a process that was frozen does not blame the file for its own pause.
        """
        seconds = self._seconds
        if seconds is None or (waited_s := next(seconds)) < READ_S_MAX:
            return
        if waited_s == READ_S_MAX:
            why = f"the reload has not finished for {READ_S_MAX} s (check the volume that has the file)"
            log.warning("file_not_loaded what=%s why=%r", self._name, why)
        self._on_overdue()


@asynccontextmanager
async def watching_files(files: Sequence[WatchedFile], environment: Environment) -> AsyncIterator[None]:
    """While the block runs, reload each file every CHECK_INTERVAL_S, and immediately after `environment.reload`."""
    if not files:
        yield
        return
    async with trio.open_nursery() as nursery:
        for file in files:
            nursery.start_soon(environment.repeat, file.reload, CHECK_INTERVAL_S, file.wake)
        nursery.start_soon(_pass_on_reloads, files, environment.reload)
        nursery.start_soon(_count_seconds, files)
        yield
        nursery.cancel_scope.cancel()


async def _pass_on_reloads(files: Sequence[WatchedFile], reload: AutoResetEvent) -> None:
    while True:
        await reload.wait()
        for file in files:
            file.wake.set()


async def _count_seconds(files: Sequence[WatchedFile]) -> None:
    while True:
        await trio.sleep(1)
        for file in files:
            file.count_second()
