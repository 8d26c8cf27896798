"""Describe the timelines of an archive, and give the verdict of a check.

These are the results of `Archive.list` and `Archive.check`. A timeline can be restored only if it has a base.
"""

from collections.abc import Sequence
from typing import Final

from bankd.backup.results import Checked, Contents, TimelineInfo
from bankd.base.text.units import rough_duration
from bankd.storage.archive.check import Findings
from bankd.storage.archive.timelines import KEEP, Timeline, forks, newest_of

CLOCK_AHEAD_S_MAX: Final = 60.0  # how far the shipper's clock may be ahead of ours before the age counts as unknown


def contents_of(timelines: Sequence[Timeline], damages: Sequence[str]) -> Contents:
    warnings = [*damages, *(damage for timeline in timelines for damage in timeline.damages)]
    if forked := forks(timelines):
        warnings.append(f"the archive has several histories, so a restore needs --timeline ({KEEP})")
    if not any(timeline.has_had_base for timeline in timelines):
        warnings.append("the archive has no base yet, so nothing can be restored")
    # Hide timelines with neither a base nor a log, such as pruned ones, unless they are part of a fork.
    shown = [timeline for timeline in timelines if timeline.has_had_base or timeline.last_object or timeline in forked]
    newest = newest_of(timelines)
    return Contents(tuple(_info(timeline, _state(timeline, newest, forked)) for timeline in shown), tuple(warnings))


def _state(timeline: Timeline, newest: Timeline | None, forked: Sequence[Timeline]) -> str:
    if timeline.start is None:
        return "no base"
    if timeline in forked:
        return "fork"
    if timeline.is_replaced:  # An operator has chosen another timeline.
        return "replaced"
    return "current" if timeline is newest else "superseded"


def _info(timeline: Timeline, state: str) -> TimelineInfo:
    start = timeline.start
    end = timeline.end
    site = timeline.site
    return TimelineInfo(
        number=timeline.number,
        state=state,
        reason=None if timeline.origin is None else timeline.origin.reason,
        host=None if site is None else site.host,
        folder=None if site is None else site.folder or None,
        since_ns=None if start is None else start.time_ns,
        until_ns=None if start is None else end.time_ns,
        first_index=None if start is None else start.index,
        last_index=end.index,
        bases=len(timeline.bases),
        digest=end.digest.hex(),
        shipped_at_ns=end.seen_ns or None,
    )


def verdict_of(findings: Findings, now_ns: int, max_age_s: float | None) -> Checked:
    """Turn the findings of a check into its result, and add a fault if the backup is older than `max_age_s`."""
    faults = tuple(findings.faults)
    warnings = tuple(findings.warnings)
    newest = newest_of(findings.timelines)
    if newest is None or not newest.end.seen_ns:
        return Checked(faults, warnings)
    # `seen_ns` is when the shipper last saw that the archive was up to date.
    age_s = (now_ns - newest.end.seen_ns) / 1e9
    faults += tuple(_faults_of_age(age_s, max_age_s))
    end = newest.end
    return Checked(faults, warnings, timeline=newest.number, index=end.index, until_ns=end.time_ns, age_s=max(age_s, 0))


def _faults_of_age(age_s: float, max_age_s: float | None) -> list[str]:
    if max_age_s is not None and age_s > max_age_s:
        return [f"writes of the last {rough_duration(age_s)} may be missing (check that the shipper runs, and its log)"]
    if max_age_s is not None and age_s < -CLOCK_AHEAD_S_MAX:
        return [
            f"the age is unknown: the shipper's clock is {rough_duration(-age_s)} ahead of this one (set the clocks)"
        ]
    return []
