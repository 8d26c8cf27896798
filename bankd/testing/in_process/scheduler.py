"""Make trio's task order depend only on a seed, and simulate stopped processes, for a simulated cluster.

trio shuffles the tasks of each pass of its scheduler. In its deterministic mode, it first sorts them by age, and then
calls `shuffle` on its random generator. `Scheduler` replaces that generator with a seeded stream, so the same seed
gives the same run.

`shuffle` also simulates SIGSTOP: the tasks of a stopped process are removed from the batch, and put back later. Nothing
else about these tasks changes. Their timers keep running, data that is sent to them waits, and no `finally` block runs.
A killed process is one that is never resumed, and whose connections the kernel closes (network.py).

Limits: a stop takes effect at the end of the scheduler's current pass.
"""

import random
import sys
import threading
from collections.abc import Callable, Iterator, MutableSequence
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any, Final

import trio

from bankd.simulator.world.random import Stream

_TRIO_MODULE: Final = "trio._core._run"
_TRIO_NAMES: Final = ("_r", "_ALLOW_DETERMINISTIC_SCHEDULING")  # its generator, and the switch for that mode

_CURRENT: ContextVar["Process | None"] = ContextVar("process", default=None)


class Process:
    """A simulated process. It has tasks in the event loop, and simulated threads for its disk."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.alive = True
        self._stopped = False
        self._busy = False
        self._deferred: list[Callable[[], None]] = []  # callbacks that are deferred until `resume`

    @property
    def loop_runs(self) -> bool:
        return self.alive and not self._stopped and not self._busy

    @property
    def threads_run(self) -> bool:
        return self.alive and not self._stopped

    def enter(self) -> None:
        """Make the calling task, and every task that it starts, part of this process."""
        _CURRENT.set(self)

    def in_loop(self, callback: Callable[..., object], *arguments: object) -> None:
        """Call `callback` as soon as the process's event loop runs, or never if the process dies first."""
        self._call_or_defer(self.loop_runs, lambda: self.in_loop(callback, *arguments), callback, *arguments)

    def in_thread(self, callback: Callable[..., object], *arguments: object) -> None:
        """Call `callback` as soon as the process's threads run. A blocked event loop does not delay it."""
        self._call_or_defer(self.threads_run, lambda: self.in_thread(callback, *arguments), callback, *arguments)

    def _call_or_defer(
        self, can_run: bool, retry: Callable[[], None], callback: Callable[..., object], *arguments: object
    ) -> None:
        if can_run:
            callback(*arguments)
        elif self.alive:
            self._deferred.append(retry)

    def stop(self) -> None:
        """Stop the process, as SIGSTOP does."""
        self._stopped = True

    def block(self) -> None:
        """Block the event loop until `resume`. The threads keep running."""
        self._busy = True

    async def resume(self) -> None:
        """End `stop` and `block`, and run the deferred callbacks."""
        self._stopped = self._busy = False
        deferred, self._deferred = self._deferred, []
        for retry in deferred:
            retry()
        await trio.lowlevel.checkpoint()  # Give the process's tasks a pass before the clock jumps.

    def kill(self) -> None:
        """Kill the process, as SIGKILL does."""
        self.alive = False
        self._deferred.clear()

    def tear_down(self) -> None:
        """Let the tasks of a killed process run again, so that they can unwind when the world ends."""
        self.alive = True
        self._stopped = self._busy = False


class Scheduler(random.Random):
    """Stands in for trio's own generator while a world runs. Raises RuntimeError if this trio does not allow that."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self._trio_variables = _trio_variables()
        self._stream = Stream(seed, "scheduler")
        self._held: dict[Process, list[trio.lowlevel.Task]] = {}  # runnable tasks whose process is not running
        self.thread = threading.current_thread()  # the thread that runs the world

    def shuffle(self, x: MutableSequence[Any]) -> None:
        """Called by trio with the tasks of one pass, the oldest first."""
        if threading.current_thread() is not self.thread:  # This is another event loop of the program.
            return
        for process in [process for process in self._held if process.loop_runs]:
            x.extend(self._held.pop(process))
        ready = [task for task in x if not self._hold_if_stopped(task)]
        x[:] = self._stream.shuffled(ready) if len(ready) > 1 else ready

    def _hold_if_stopped(self, task: trio.lowlevel.Task) -> bool:
        """Set the task aside if the event loop of its process is not running. Return whether it was set aside."""
        process = task.context.get(_CURRENT)
        if process is None or process.loop_runs:
            return False
        self._held.setdefault(process, []).append(task)
        return True

    @contextmanager
    def installed(self) -> Iterator[None]:
        """Order the trio run of `thread` by this scheduler. pytest-trio sets the same two private variables."""
        variables = self._trio_variables
        before = {name: variables[name] for name in _TRIO_NAMES}
        variables.update(_r=self, _ALLOW_DETERMINISTIC_SCHEDULING=True)
        try:
            yield
        finally:
            variables.update(before)


def _trio_variables() -> dict[str, Any]:
    """Return the variables of trio's scheduler. They are private, so any release of trio may change them."""
    variables: dict[str, Any] = getattr(sys.modules.get(_TRIO_MODULE), "__dict__", {})
    generator, switch = map(variables.get, _TRIO_NAMES)
    if not (isinstance(generator, random.Random) and isinstance(switch, bool)):
        raise RuntimeError(
            f"bankd.testing does not work with trio {trio.__version__}, which has changed {' or '.join(_TRIO_NAMES)} "
            f"in {_TRIO_MODULE} (install an older trio or a newer bank-cluster)"
        )
    return variables
