"""End the process of `bankd serve` if the tasks of its node have begun to end, and do not finish.

A node in that state has closed its ports and still locks its data, and no supervisor restarts it. It cannot be trusted
to start a thread, or to run its event loop. So a thread waits for the deadline from the start of the process. That
thread needs the GIL and a little memory. If it gets neither, the kernel ends the process with SIGALRM.

For the data, either exit is the same as a crash: what was acknowledged is durable.
"""

import logging
import os
import signal
import sys
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from queue import Empty, SimpleQueue
from threading import Thread
from typing import Final

from bankd.base.terminal.failures import report_failure
from bankd.errors import Exit, NodeError
from bankd.server.process.stderr_stream import LogStream

log = logging.getLogger("bankd.node.exit_deadline")

SHUTDOWN_S_MAX: Final = 30  # Closing the files may take 10 s, if the disk hangs.
REPORT_S_MAX: Final = 10  # for the thread to say why the process ends


class ExitDeadline:
    """The deadline of one process.

    Outside of `enforced` it does nothing, so it never ends a program that embeds a bank.
    """

    def __init__(self) -> None:
        self._is_enforced = False
        self._errors: list[BaseException] = []  # what has ended the tasks, in order; empty while no deadline is set
        self._changes = SimpleQueue[None]()  # Its items set the deadline and lift it, in turn.

    @contextmanager
    def enforced(self) -> Iterator[None]:
        """Let the deadline end the process while the block runs."""
        Thread(target=self._enforce, name="exit-deadline", daemon=True).start()
        self._is_enforced = True
        try:
            yield
        finally:
            self._is_enforced = False
            self.lift()

    @contextmanager
    def watching(self) -> Iterator[None]:
        """Set the deadline if the block fails or is cancelled, unless it is set already."""
        try:
            yield
        except BaseException as error:
            if self._is_enforced:
                if not self._errors:
                    signal.alarm(SHUTDOWN_S_MAX + REPORT_S_MAX)
                    self._changes.put(None)
                self._errors.append(error)
            raise

    async def watch[*Ts](self, task: Callable[[*Ts], Awaitable[object]], *arguments: *Ts) -> None:
        """Run a task under `watching`. Its nursery would reveal its error only after all other tasks have ended."""
        with self.watching():
            await task(*arguments)

    def lift(self) -> None:
        """Lift the deadline, because all tasks have ended."""
        if self._errors:
            self._errors = []
            signal.alarm(0)
            self._changes.put(None)

    def _enforce(self) -> None:
        while True:
            self._changes.get()
            try:
                self._changes.get(timeout=SHUTDOWN_S_MAX)
            except Empty:
                break
        exit_code: int = Exit.UNHEALTHY
        try:
            log.error("shutdown_hangs why=%r", f"the node has not finished its shutdown within {SHUTDOWN_S_MAX} s")
            exit_code = report_failure(self._first_failure())
            if isinstance(sys.stderr, LogStream):
                sys.stderr.finish()
        finally:
            os._exit(exit_code)

    def _first_failure(self) -> BaseException:
        """Return the first error that is no cancellation."""
        failure: BaseException | None = BaseExceptionGroup("", self._errors).subgroup(Exception)
        while isinstance(failure, BaseExceptionGroup):
            failure = failure.exceptions[0]
        return failure or NodeError("the shutdown hangs (check the disk and the memory, and start the node again)")
