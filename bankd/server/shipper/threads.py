"""Run the three jobs of a shipper, each in a thread, and try again after their failures.

A thread holds one lock while it runs the core, and releases it for each step. So the jobs take turns exactly where
they do in the simulation. The threads are daemons: a store that hangs must not keep a program from ending.
"""

import threading
import time
from collections import Counter
from collections.abc import Callable
from math import inf
from typing import Final

from bankd.client import SyncBankClient
from bankd.client.drivers.clocks import real_monotonic
from bankd.errors import BankError, NodeError
from bankd.server.shipper.core import Shipper
from bankd.server.shipper.nodes import Nodes
from bankd.server.shipper.source import Clocks
from bankd.storage.archive.catalog import Catalog
from bankd.storage.archive.store import Store
from bankd.storage.replica.jobs import Work, run_blocking

POLL_S: Final = 0.1  # between two rounds of a job that had nothing more to do
HURRIED_POLL_S: Final = 0.005  # the same during the first HURRY_S after `finish`, for which a program may be waiting
HURRY_S: Final = 1.0
FINISH_S: Final = 5.0  # how long a program that ends waits for the last writes to be shipped
RETRY_S_MAX: Final = 2.0  # After failures the pause doubles up to this.
BASE_RETRY_S_MAX: Final = 20.0  # Each try of a base may make a node write and send a whole snapshot.
HANG_S: Final = 10.0  # A put that takes longer is reported. In a folder on a lost server it would never fail.
WARN_AFTER_S: Final = 3.0  # An election is over by then, and is no reason for a warning.
WARN_AGAIN_S: Final = 60.0


class RunningShipper:
    """A shipper at work. It uses `bank` and `store` until `stop`, and closes them when its last thread ends.

    `warn` and `inform` get sentences for the log. While `may_ship` returns False, it only checks the archive.
    """

    def __init__(
        self,
        bank: SyncBankClient,
        store: Store,
        interval_s: float,
        *,
        warn: Callable[[str], None],
        inform: Callable[[str], None],
        may_ship: Callable[[], bool] = lambda: True,
    ) -> None:
        self._nodes = Nodes(bank)
        self.core = Shipper(self._nodes, Catalog(store), Clocks(real_monotonic, time.time_ns), interval_s)
        self.failures: dict[str, Exception] = {}  # of the jobs whose last round failed
        self.failure_counts = Counter[str]()
        self._bank, self._store = bank, store
        self._warn, self._inform, self._may_ship = warn, inform, may_ship
        self._turn = threading.Lock()  # Ctrl-C can leave a Condition locked in `with`, but not a plain lock.
        self._pause = threading.Condition(self._turn)
        self._round_began_s: dict[str, float] = {}  # of the jobs that are in a round
        self._running = 0
        self._is_stopped = False
        self._hurry_until_s = -inf
        self._failing_since_s = inf
        self._warned_at_s: float | None = None  # None: it has worked since the last warning
        self._timeline = 0

    def start(self) -> None:
        for job in (self.core.read, self.core.ship, self.core.save_base):
            threading.Thread(target=self._repeat, args=(job,), name=f"backup-{job.__name__}", daemon=True).start()

    def finish(self) -> None:
        """Begin to ship all that is acknowledged by now. `core.is_finished` says when that is done."""
        with self._turn:
            self.core.finish()
            self._hurry_until_s = real_monotonic() + HURRY_S
            self._pause.notify_all()

    def wait_until(self, is_reached: Callable[[], object], timeout_s: float) -> bool:
        """Return True as soon as the condition holds, or False after the timeout."""
        give_up_at = real_monotonic() + timeout_s
        while True:
            with self._turn:
                if is_reached():
                    return True
            if real_monotonic() >= give_up_at:
                return False
            time.sleep(HURRIED_POLL_S)

    def stop(self) -> None:
        """Let each thread end at its next step. A request that hangs is not waited for."""
        with self._turn:
            self._is_stopped = True
            self._pause.notify_all()
        self.wait_until(lambda: not self._running, POLL_S)

    @property
    def failure(self) -> Exception | None:
        """Why the shipper makes no progress at present, if it knows."""
        return next(iter(self.failures.copy().values()), None)

    def _repeat(self, job: Callable[[], Work[bool]]) -> None:
        with self._turn:
            self._running += 1
            retry_s, retry_s_max = POLL_S, BASE_RETRY_S_MAX if job == self.core.save_base else RETRY_S_MAX
            while not self._is_stopped:
                self._round_began_s[job.__name__] = real_monotonic()
                try:
                    has_more = self._run_round(job)
                except Exception as error:  # Even a bug must not end the backup without a word.
                    if self._is_stopped:
                        break
                    self._note_failure(job.__name__, error)
                    self._pause.wait(retry_s)
                    retry_s = min(2 * retry_s, retry_s_max)
                    continue
                retry_s = POLL_S
                self._note_success(job.__name__)
                if not has_more and not self._is_stopped:
                    self._pause.wait(HURRIED_POLL_S if real_monotonic() < self._hurry_until_s else POLL_S)
            self._running -= 1
            if not self._running:
                for used in (self._nodes, self._bank, self._store):
                    used.close()

    def _run_round(self, job: Callable[[], Work[bool]]) -> bool:
        if self._may_ship():
            return run_blocking(job(), self._take_step)
        if job == self.core.ship and not self.core.is_prepared:
            return run_blocking(self.core.prepare(), self._take_step)
        return False

    def _take_step(self, step: Callable[[], None]) -> None:
        if self._is_stopped:
            raise InterruptedError
        self._turn.release()
        try:
            step()
        finally:
            self._turn.acquire()

    def _note_failure(self, job: str, error: Exception) -> None:
        del self._round_began_s[job]
        if not self.failures:
            self._failing_since_s = real_monotonic()
        self.failures[job] = error
        self.failure_counts[job] += 1
        if real_monotonic() >= self._failing_since_s + WARN_AFTER_S:
            self._warn_behind(describe(error))

    def _warn_behind(self, why: str) -> None:
        if self._warned_at_s is None or real_monotonic() >= self._warned_at_s + WARN_AGAIN_S:
            self._warned_at_s = real_monotonic()
            self._warn(f"the backup is falling behind, and keeps trying: {why}")

    def _note_success(self, job: str) -> None:
        del self._round_began_s[job]
        self.failures.pop(job, None)
        if not self.failures and real_monotonic() >= self._round_began_s.get("ship", inf) + HANG_S:
            self._warn_behind(f"a request for {self._store.location} has had no answer for over {HANG_S:g} s")
        elif not self.failures and self._warned_at_s is not None:
            self._warned_at_s = None
            self._inform(f"the backup to {self._store.location} works again")
        if (shipment := self.core.shipment) is not None and shipment.timeline != self._timeline:
            self._timeline = shipment.timeline
            where = f"timeline {shipment.timeline} of {self._store.location}"
            if shipment.reason in ("", "first", "restore"):
                self._inform(f"shipping to {where}")
            else:
                self._warn(f"{where} begins with the reason {shipment.reason!r} (see bankctl backup list)")


def describe(error: Exception) -> str:
    if isinstance(error, BankError | NodeError):
        return f"{error.reason}: {error}"
    return f"{error!r} (this is a bug in bank-cluster; please report it)"
