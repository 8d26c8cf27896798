"""Decide which timeline is the bank, and which one has the moment that a user asks for.

Neither cluster ids nor indexes identify a history: two restores of one backup share both. So a timeline *supersedes* an
earlier one only if all of this holds:

- It began beyond the end that the earlier one had then.
- The earlier one has not grown since. Otherwise its bank still runs.
- The bank was not known to have another digest at that end.

Any other pair is a *fork*, and only a person can say which of the two is the bank.
"""

from collections.abc import Sequence
from itertools import combinations

import attrs

from bankd.base.text.times import rfc3339
from bankd.errors import ArchiveForked, MomentNotFound
from bankd.storage.archive.objects import Current, Origin, Point


@attrs.frozen
class Timeline:
    """What the two ends of a timeline show. The objects between them may still be damaged."""

    number: int
    origin: Origin | None
    current: Current | None
    bases: tuple[int, ...]  # their indexes, ascending
    start: Point | None  # the first moment that can be restored; None: there is no sound base
    end: Point  # as far as any object proves that the timeline has come
    last_object: int  # the first index of its last log object, or 0
    damages: tuple[str, ...] = ()

    @property
    def counts(self) -> bool:
        """Whether it has had its first base, and is not pruned.

        CURRENT is written after the first base, and deleted before the last. So a timeline that lost its bases counts.
        """
        return bool(self.bases) or self.current is not None

    def __str__(self) -> str:
        extent = "no sound base"
        if (start := self.start) is not None:
            times = f"{rfc3339(start.time_ns)} to {rfc3339(self.end.time_ns)}"
            extent = f"{times} (index {start.index} to {self.end.index})"
        return ", and ".join([f"timeline {self.number} has {extent}", *self.damages])


@attrs.frozen
class Target:
    """The moment to restore. Without a time and an index it is the last one."""

    until_ns: int | None = None
    index: int | None = None
    timeline: int | None = None

    def is_in(self, timeline: Timeline) -> bool:
        if (start := timeline.start) is None:
            return False
        if self.until_ns is not None:
            return start.time_ns <= self.until_ns <= timeline.end.time_ns
        return self.index is None or start.index <= self.index <= timeline.end.index

    def is_before(self, index: int, time_ns: int) -> bool:
        """Whether an entry with this index and this time is too late for the target."""
        if self.until_ns is not None:
            return self.until_ns < time_ns
        return self.index is not None and self.index < index


def supersedes(later: Timeline, earlier: Timeline) -> bool:
    if later.origin is None:
        return False
    start = later.origin.start
    for then in later.origin.earlier:
        if then.timeline == earlier.number:
            is_beyond = start.index > then.index or (start.index, start.digest) == (then.index, then.digest)
            has_grown = earlier.end.index > then.index
            return is_beyond and not has_grown and not then.differs
    return False


def forks(timelines: Sequence[Timeline]) -> list[Timeline]:
    """Return the timelines that are part of a fork. Here and below, `timelines` ascend by number."""
    forked: set[int] = set()
    for earlier, later in combinations([one for one in timelines if one.counts], 2):
        if not supersedes(later, earlier):
            forked |= {earlier.number, later.number}
    return [one for one in timelines if one.number in forked]


def choose(timelines: Sequence[Timeline], target: Target) -> Timeline:
    """Return the timeline to restore from. A moment is never rounded to another one.

    Raises:
      MomentNotFound: no timeline has the moment.
      ArchiveForked: several timelines could be meant.
    """
    counting = [one for one in timelines if one.counts]
    if not counting:
        raise MomentNotFound("the archive has no base yet (let its shipper run: bankctl backup run)")
    if target.timeline is None and forks(timelines):
        raise ArchiveForked(f"the archive has several histories: {listed(counting)} (choose one with --timeline)")
    allowed = [one for one in counting if target.timeline in (None, one.number)]
    if not allowed:
        raise MomentNotFound(f"there is no timeline {target.timeline} to restore: {listed(counting)}")
    if target.until_ns is None and target.index is None:
        return allowed[-1]
    moment = f"index {target.index}" if target.until_ns is None else rfc3339(target.until_ns)
    fitting = [one for one in allowed if target.is_in(one)]
    if not fitting:
        raise MomentNotFound(f"{moment} cannot be restored: {listed(allowed)}")
    if len(fitting) > 1:
        raise ArchiveForked(f"{moment} is in several timelines: {listed(fitting)} (choose one with --timeline)")
    return fitting[0]


def passed_over(timelines: Sequence[Timeline], chosen: Timeline) -> list[str]:
    """Return a warning for each later timeline with writes that cannot be restored, because it has no base."""
    return [
        f"timeline {later.number} had reached index {later.end.index}, but has no base to restore it from"
        for later in timelines
        if later.number > chosen.number and not later.counts and later.end.index > chosen.end.index
    ]


def listed(timelines: Sequence[Timeline]) -> str:
    return "; ".join(map(str, timelines))
