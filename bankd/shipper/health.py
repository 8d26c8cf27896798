"""Say what is wrong with a backup, and decide when that is worth a warning.

threads.py runs the shipper's jobs, which copy the bank's log into an archive, and reports each round to `Health`. There
are two kinds of problem. The backup is *behind* if jobs fail, hang or lag. It has a *conflict* if a restore might give
another copy of the bank instead of this one.
"""

from collections import Counter
from collections.abc import Callable
from math import inf
from typing import Final

import attrs

from bankd.base.text.units import rough_duration
from bankd.errors import BankError, NodeError
from bankd.shipper.core import Shipper
from bankd.shipper.notes import Progress
from bankd.shipper.source import Clocks

BEHIND_S: Final = 10.0  # A lag of this much beyond the interval is a problem, even if no request fails.
HANG_S: Final = 10.0  # A request that takes longer is reported. On a dead network mount it would hang, and never fail.
WARN_AFTER_S: Final = 3.0  # An election is over by then, and is no reason for a warning.
WARN_AGAIN_S: Final = 60.0


@attrs.define(eq=False)
class Health:
    """Tracks the failures and the lag of the shipper's jobs. Any thread may read `failure` and call `progress`."""

    _core: Shipper
    _location: str
    _interval_s: float
    _clocks: Clocks
    _warn: Callable[[str], None]
    _inform: Callable[[str], None]
    failure_counts: Counter[str] = attrs.field(factory=Counter)  # by the name of the job
    working_since_s: float = inf  # when this process became the active shipper, or last had a conflict; inf before
    asked_at_s: float = inf  # when `ship` sent the request that is in flight; inf if there is none
    warns_of_conflict: bool = True  # False while the command may still report the conflict itself, by failing
    _failures: dict[str, Exception] = attrs.field(factory=dict)  # of the jobs whose last round failed
    _failing_since_s: float = inf
    # The type of the conflict at the last warning, and the time of that warning. None once the backup has recovered.
    _warned: tuple[type, float] | None = None
    _timeline: int = 0  # the number of the archive's timeline that was last logged

    def note_round(self, job: str, error: Exception | None) -> None:
        if error is None:
            self._failures.pop(job, None)
            return
        if not self._failures:
            self._failing_since_s = self._clocks.monotonic_s()
        self._failures[job] = error
        self.failure_counts[job] += 1

    @property
    def failure(self) -> Exception | None:
        """Why the shipper makes no progress at present, if it knows."""
        return next(iter(self._failures.copy().values()), None)

    def progress(self) -> Progress:
        failure = self.failure
        if isinstance(failure, BankError):
            failure = None  # It may only be an election, so `_why_behind` reports it after a delay.
        error = self._core.joiner.conflict or failure
        problem = self._why_behind() if error is None else describe(error)
        return Progress(self._core.covered, problem, self._clocks.wall_ns(), self._core.lost_ns)

    def problem(self) -> tuple[str, str]:
        """Return the reason and the likely cause if the archive lacks the newest writes, for a caller that waits."""
        error = self._core.joiner.conflict or self.failure
        reason = error.reason if isinstance(error, NodeError) else ""
        return reason, self.why_late() if error is None else describe(error)

    def why_late(self) -> str:
        """Return the likely reason why the archive lacks the newest writes, for a message."""
        failure = self.failure
        shipment = self._core.shipment
        if failure is not None:
            return describe(failure)
        if self._core.is_fetching:
            return f"another instance has continued the bank, which is being fetched from {self._location}"
        if self._core.follower is not None or self._core.joiner.way is not None:
            return f"the instances of this bank are handing it over, or {self._location} is slow"
        if shipment is not None and not shipment.base:
            return f"the base of a new timeline is still on its way to {self._location}"
        return f"{self._location} is slow, or does not answer"

    def _why_behind(self) -> str | None:
        """Say why the backup is behind, or return None if it is not."""
        now_s = self._clocks.monotonic_s()
        failure = self.failure
        covered = self._core.covered
        if failure is not None and now_s >= self._failing_since_s + WARN_AFTER_S:
            return describe(failure)
        if now_s >= self.asked_at_s + HANG_S:
            return f"a request for {self._location} has had no answer for over {HANG_S:g} s"
        # The lag is the age of `covered`, the newest state that can be restored. If the archive has lost that state,
        # `covered` is None, and the lag counts from `lost_ns`, when the loss was noticed.
        age_s = (self._clocks.wall_ns() - (self._core.lost_ns if covered is None else covered.seen_ns)) / 1e9
        behind_s = min(age_s, now_s - self.working_since_s)  # Lag from before this shipper took over does not count.
        if behind_s <= self._interval_s + BEHIND_S:
            return None
        shipment = self._core.shipment
        if shipment and not shipment.base:  # The base is the snapshot from which a restore starts.
            cause = "its base is still on the way"
        else:
            cause = "check the speed of the store, and of the connection to the bank"
        return f"{self._location} lacks the writes of the last {rough_duration(behind_s)} ({cause})"

    def report(self) -> None:
        """Log what has changed, and repeat a warning from time to time."""
        self._report_timeline()
        if (conflict := self._core.joiner.conflict) is not None:
            # Restart the lag's clock, because lag from a conflict says nothing about the speed of the store. `max`
            # keeps the value inf while this process is not the active shipper.
            self.working_since_s = max(self.working_since_s, self._clocks.monotonic_s())
            if self.warns_of_conflict and self._core.joiner.way is not None:  # A deploy is no danger to a restore.
                self._warn_rarely(f"this instance takes no calls: {describe(conflict)}")
            elif self.warns_of_conflict:
                self._warn_rarely(conflict_warning(self._location, conflict))
        elif (why := self._why_behind()) is not None:
            self._warn_rarely(f"the backup is falling behind, and keeps trying: {why}")
        elif self._warned is not None and not self._failures:
            self._warned = None
            self._inform(f"the backup to {self._location} works again")

    def _warn_rarely(self, warning: str) -> None:
        """Warn, unless the last warning was about the same kind of problem, and less than WARN_AGAIN_S ago."""
        kind = type(self._core.joiner.conflict)  # NoneType if the backup is only behind
        now_s = self._clocks.monotonic_s()
        if self._warned is not None:
            warned_kind, warned_at_s = self._warned
            if warned_kind is kind and now_s < warned_at_s + WARN_AGAIN_S:
                return
        self._warned = kind, now_s
        self._warn(warning)

    def _report_timeline(self) -> None:
        if (shipment := self._core.shipment) is not None and shipment.timeline != self._timeline:
            self._timeline = shipment.timeline
            self._inform(f"shipping to timeline {shipment.timeline} of {self._location}")


def conflict_warning(location: str, conflict: NodeError) -> str:
    return f"a restore from {location} may not give this bank: {describe(conflict)}"


def describe(error: Exception) -> str:
    if isinstance(error, BankError | NodeError):
        return f"{error.reason}: {error}"
    return f"{error!r} (this is a bug in bank-cluster; please report it)"
