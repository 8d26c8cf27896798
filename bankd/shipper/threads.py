"""Run the jobs of a shipper, each in a thread, and try again after their failures.

The jobs (core.py) read the bank's log, upload it to the backup's store, and save bases. Two more (waiters.py) start if
calls can wait for the backup in the node. One round of a job is a generator, which yields each blocking call as a step.

The threads share one lock. A thread holds it while it runs the core, and releases it during each I/O step. So the jobs
interleave at exactly the same points as in the simulation. The threads are daemons, so that a store that hangs cannot
keep the program from exiting.
"""

import threading
import time
import traceback
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from math import inf
from typing import Final

import attrs

from bankd.client import SyncBankClient
from bankd.client.drivers.clocks import real_monotonic
from bankd.shipper.core import Shipper
from bankd.shipper.health import Health
from bankd.shipper.nodes import Nodes
from bankd.shipper.notes import Notes
from bankd.shipper.source import Clocks
from bankd.shipper.waiters import Waiters
from bankd.storage.archive.catalog import Catalog
from bankd.storage.archive.fetching import take_step
from bankd.storage.archive.store import Store
from bankd.storage.files.shipper_files import lock_name
from bankd.storage.replica.jobs import Work, run_steps

POLL_S: Final = 0.1  # between two rounds of a job that had nothing more to do
HURRIED_POLL_S: Final = 0.005  # the same during the first HURRY_S after `finish`, for which a program may be waiting
HURRY_S: Final = 1.0
FINISH_S: Final = 5.0  # how long a program that ends waits for the last writes to be shipped
# `wait_for_store` extends its timeout to this many round trips, which is enough for the first base of a small bank.
ROUND_TRIPS: Final = 30
# The round-trip time is estimated as the maximum over this many recent steps of `ship`. An average would be too low,
# because many steps only ask the bank.
STEPS_TIMED: Final = 8
SLOW_STORE_S_MAX: Final = 30.0
FROZEN_S: Final = 1.0  # If a wait for POLL_S takes longer than this, the process was suspended.
RETRY_S_MAX: Final = 2.0  # After failures the pause doubles up to this.
BASE_RETRY_S_MAX: Final = 20.0  # Each try of a base may make a node write and send a whole snapshot.
NOTE_PROGRESS_S: Final = 0.5  # how often an unchanged progress report is rewritten for the other processes


@attrs.define
class _Wait:
    """The progress of a wait for the store."""

    polled_at_s: float
    waited_s: float = 0.0
    extended_s: float = 0.0  # the longest timeout that a slow store has justified so far


class RunningShipper:
    """Runs a `Shipper` in background threads. It owns `bank`, `store` and `notes`, and closes them after `stop`.

    `warn` and `inform` receive log messages. Several processes may have opened the bank's folder, and `may_ship` says
    whether this one is the active shipper. The active one saves its progress in `notes`, for the others to read. While
    `may_ship` returns False, this shipper checks the archive once, and ships only while a caller is in `requesting`,
    or while calls wait in the node and no other shipper serves them.
    """

    def __init__(
        self,
        bank: SyncBankClient,
        store: Store,
        notes: Notes,
        interval_s: float,
        *,
        warn: Callable[[str], None],
        inform: Callable[[str], None],
        may_ship: Callable[[], bool] = lambda: True,
        repair: bool = False,
        fetch: Callable[[int], None] | None = None,
    ) -> None:
        self._nodes = Nodes(bank, archive=lock_name(store.location), on_stalled=self._warn_of_stall)
        self._warn = warn
        # A process that waits for this archive is about to make it the folder's awaited one.
        self.warns_of_stall = not notes.has_backup_wait()
        clocks = Clocks(real_monotonic, time.time_ns)
        self.core = Shipper(self._nodes, Catalog(store), clocks, notes, warn, interval_s, repair=repair, fetch=fetch)
        # The previous shipper's progress report says up to which state the archive can restore the bank. Carry that
        # over, because evidence.py needs it, and our first report would overwrite it.
        if (earlier := notes.progress()) is not None:
            self.core.restorable = earlier.covered
        self.health = Health(self.core, store.location, interval_s, clocks, warn, inform)
        self._waiters = Waiters(self.core, self._nodes, clocks, may_ship, self.health.problem)
        self._serves_waiters = False  # whether the jobs of `_waiters` have their threads
        self.is_stopped = False
        self._bank = bank
        self._store = store
        self._notes = notes
        self._may_ship = may_ship
        # Ctrl-C can leave a Condition locked in `with`, but not a lock. An RLock knows its owner, for `holds_lock`.
        self._lock = threading.RLock()
        self._pause = threading.Condition(self._lock)
        self._tickets: set[int] = set()  # of the callers who still wait
        self._running = 0  # the number of live threads; the last one to end closes the resources
        self._hurry_until_s = -inf
        self._last_wait: _Wait | None = None  # shared by all who wait after `finish`
        self._steps_s = deque([0.0], maxlen=STEPS_TIMED)
        self._noted_summary: object = None  # of the progress that `_report` has last saved in the notes
        self._noted_at_s = -inf

    def start(self) -> None:
        self._start_threads(self.core.read, self.core.ship, self.core.save_base)

    def _start_threads(self, *jobs: Callable[[], Work[bool]]) -> None:
        for job in jobs:
            threading.Thread(target=self._repeat, args=(job,), name=f"backup-{job.__name__}", daemon=True).start()

    def holds_lock(self) -> bool:
        """Return whether this thread holds the lock that the jobs share. No job can make progress meanwhile."""
        return self._lock._is_owned()  # type: ignore[attr-defined, no-any-return]

    @contextmanager
    def requesting(self) -> Iterator[int]:
        """Begin to ship all that is acknowledged by now, and yield the *ticket*, the number of this request.

        The request has been answered once `core.answer.ticket` has reached that number.
        """
        with self._lock:
            ticket = self.core.request()
            self._tickets.add(ticket)
            self._pause.notify_all()
        try:
            yield ticket
        finally:
            self._tickets.discard(ticket)

    def finish(self) -> None:
        """Begin to ship all that is acknowledged by now. `core.is_finished` says when that is done.

        All later calls of `wait_for_store` share one deadline. While writes are unshipped, another `finish` does not
        move it, so repeated signals cannot prolong the wait for a dead store.
        """
        with self._lock:
            self._last_wait = self._last_wait or _Wait(real_monotonic())
            if self.core.is_finished:  # The store has answered the earlier request, so the new one gets its full time.
                self._last_wait.waited_s = 0.0
            self.core.finish()
            self._hurry_until_s = real_monotonic() + HURRY_S
            self._pause.notify_all()

    def wait_for_store(self, is_reached: Callable[[], object], timeout_s: float) -> bool:
        """Like `wait_until`, but extend the timeout if the store is slow and no job is failing.

        With a fixed timeout, a short-lived program with a slow store would exit before its first upload, on every run.

        No write is safe until the timeline has its first base, whose upload may take long. So until then, the timeout
        keeps starting over. That upload gives no sign of progress, so a store that hangs during it gets as much time.

        A suspension of the process counts as at most FROZEN_S. Otherwise a long suspension would use up the timeout,
        and the store would seem to be down. A caller that waits for the first check of the archive would then open the
        folder unchecked, even if the folder is outdated.
        """
        wait = self._last_wait or _Wait(real_monotonic())
        while not self.wait_until(is_reached, min(timeout_s, POLL_S)):
            now_s = real_monotonic()
            passed_s, wait.polled_at_s = now_s - wait.polled_at_s, now_s
            wait.waited_s += min(passed_s, FROZEN_S)
            # Keep the longest extension. A few fast steps that only ask the bank push the slow ones out of `_steps_s`,
            # and the wait could then end just before the check of the archive refuses an outdated folder.
            round_trip_s = max(self._steps_s.copy())
            wait.extended_s = max(wait.extended_s, ROUND_TRIPS * round_trip_s)
            if (shipment := self.core.shipment) is not None and not shipment.base:
                wait.extended_s = max(wait.extended_s, wait.waited_s + timeout_s)
            needed_s = 0 if self.health.failure else min(wait.extended_s, SLOW_STORE_S_MAX)
            if wait.waited_s >= max(timeout_s, needed_s):
                return False
        return True

    def wait_until(self, is_reached: Callable[[], object], timeout_s: float) -> bool:
        """Return True as soon as the condition holds, or False after the timeout."""
        give_up_at = real_monotonic() + timeout_s
        while True:
            with self._lock:
                if is_reached():
                    return True
            if real_monotonic() >= give_up_at:
                return False
            time.sleep(HURRIED_POLL_S)

    def stop(self) -> None:
        """Let each thread end at its next step. A request that hangs is not waited for."""
        with self._lock:
            self.is_stopped = True
            self._pause.notify_all()
        self.wait_until(lambda: not self._running, POLL_S)

    def _repeat(self, job: Callable[[], Work[bool]]) -> None:
        """Run rounds of a job until `stop`. Back off after a failure, and poll when there is nothing more to do."""
        with self._lock:
            self._running += 1
            retry_s = POLL_S
            # A node takes a shipper that stops polling for one that has ended.
            retry_s_max = {self.core.save_base: BASE_RETRY_S_MAX, self._waiters.poll: POLL_S}.get(job, RETRY_S_MAX)
            while not self.is_stopped:
                try:
                    has_more, failure = self._run_round(job), None
                except Exception as error:  # Report and retry even a bug, so that the backup never stops silently.
                    has_more, failure = False, error
                    _release_frames(error)
                if self.is_stopped:
                    break
                self.health.note_round(job.__name__, failure)
                self._report()
                if failure is not None:
                    self._back_off(retry_s)
                elif has_more:
                    self._pause.notify_all()  # The other jobs may have been waiting for this round.
                else:
                    self._pause.wait(HURRIED_POLL_S if real_monotonic() < self._hurry_until_s else POLL_S)
                retry_s = POLL_S if failure is None else min(2 * retry_s, retry_s_max)
            self._running -= 1
            if not self._running:
                for used in (self._nodes, self._bank, self._store, self._notes):
                    used.close()

    def _back_off(self, pause_s: float) -> None:
        """Pause after a failure. Only `finish` and `stop` end the pause early.

        New tickets do not, because many waiting callers would then flood a failing store with retries.
        """
        hurry_until_s = self._hurry_until_s  # Each call of `finish` changes this.
        self._pause.wait_for(lambda: self.is_stopped or self._hurry_until_s != hurry_until_s, pause_s)

    def _run_round(self, job: Callable[[], Work[bool]]) -> bool:
        """Run one round of a job, if this process should. Return whether the job has more to do at once."""
        step = self._take_timed_step if job == self.core.ship else self._take_step_unlocked
        if job == self.core.read:
            self._start_serving_waiters()
        is_awaited = self._tickets or (self._waiters.has_tickets and self.core.is_prepared)
        if self._may_ship() or is_awaited or job in (self._waiters.poll, self._waiters.confirm):
            return run_steps(job(), step)
        if job == self.core.ship and not self.core.is_prepared:
            return run_steps(self.core.prepare(), step)
        return False

    def _start_serving_waiters(self) -> None:
        """Start the two jobs for the node's tickets, once the folder or a node says that there may be any."""
        if not self._serves_waiters and (self._notes.has_backup_wait() or self._nodes.may_have_waiters):
            self._serves_waiters = True
            with suppress(RuntimeError):  # The interpreter is shutting down, and cannot start a thread.
                self._start_threads(self._waiters.poll, self._waiters.confirm)

    def _warn_of_stall(self, message: str) -> None:
        if self.warns_of_stall:
            self.warns_of_stall = False
            self._warn(f"the bank takes no payments, although this shipper runs: {message}")

    def _take_timed_step(self, step: Callable[[], None]) -> None:
        if self._waiters.can_confirm:  # The round goes on with its next upload, which the callers need not wait for.
            self._pause.notify_all()
        self.health.asked_at_s = asked_at_s = real_monotonic()
        try:
            self._take_step_unlocked(step)
        finally:
            self.health.asked_at_s = inf  # No request is in flight.
        self._steps_s.append(real_monotonic() - asked_at_s)

    def _take_step_unlocked(self, step: Callable[[], None]) -> None:
        if self.is_stopped:
            raise InterruptedError  # This ends the round, and `_repeat` then sees `is_stopped`.
        self._lock.release()
        try:
            take_step(step)
        finally:
            self._lock.acquire()

    def _report(self) -> None:
        """Log the shipper's health and save its progress, if this process is the active shipper."""
        if not self._may_ship():
            return
        now_s = real_monotonic()
        self.health.working_since_s = min(self.health.working_since_s, now_s)
        self.health.report()
        progress = self.health.progress()
        covered_index = None if progress.covered is None else progress.covered.index
        is_healthy = progress.problem is None
        summary = covered_index, is_healthy
        if summary != self._noted_summary or now_s >= self._noted_at_s + NOTE_PROGRESS_S:
            self._noted_summary = summary
            self._noted_at_s = now_s
            self._notes.note_progress(progress)


def _release_frames(error: BaseException | None) -> None:
    """Free the variables of a failed round. They may hold megabytes, in a cycle that is collected only rarely."""
    while error is not None:
        traceback.clear_frames(error.__traceback__)
        error = error.__context__
