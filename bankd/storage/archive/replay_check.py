"""Verify that every point in a backup archive can be restored, by replaying all of it.

This implements `bankctl backup check --replay`. Replaying a timeline's log from one base must give the digest of the
next base. Damage is added to the findings, and the check continues with the next base.
"""

from collections.abc import Sequence
from contextlib import closing, suppress
from itertools import zip_longest

from bankd.errors import ArchiveDamaged
from bankd.storage.archive import objects
from bankd.storage.archive.catalog import Catalog
from bankd.storage.archive.check import Findings, check_archive
from bankd.storage.archive.extract import last_moment
from bankd.storage.archive.fetching import in_mebibytes, parallel_map
from bankd.storage.archive.objects import Point
from bankd.storage.archive.replay import (
    Replay,
    Workspace,
    log_names,
    temporary_workspace,
)
from bankd.storage.archive.timelines import Target, Timeline
from bankd.storage.replica.files import verify
from bankd.storage.replica.jobs import run_steps
from bankd.types import Report, no_report


def check_by_replay(catalog: Catalog, report: Report = no_report) -> Findings:
    """Make the quick check, and replay each timeline. Raises ArchiveUnusable, ArchiveUnreachable and DiskFailed."""
    findings = check_archive(catalog)
    for timeline in findings.timelines:
        with temporary_workspace(catalog, report) as workspace:
            _replay_timeline(workspace, timeline, findings)
    return findings


def _replay_timeline(workspace: Workspace, timeline: Timeline, findings: Findings) -> None:
    """Replay from each base to the next, and from the last one to the end. Then check all rows."""
    log_objects = run_steps(workspace.catalog.log_objects(timeline.number))
    expected: Point | None = None  # where the last successful replay ended; the base at that index must match it
    referenced_bases: set[int] = set()
    for base, next_base in zip_longest(timeline.bases, timeline.bases[1:]):
        last = next_base or timeline.end.index
        try:
            replay = Replay(workspace, timeline, base)
        except ArchiveDamaged as damage:
            findings.add(damage, timeline)
            _verify_checksums(workspace, timeline, log_names(timeline, log_objects, base, last), findings)
            continue
        if expected is not None and expected.index == base and expected.digest != replay.reached.digest:
            name = objects.base_name(timeline.number, base)
            findings.add(objects.damaged(name, f"the digest {expected.digest.hex()}, which the log leads to"), timeline)
        try:
            replay.run(log_objects, Target(index=last))
        except ArchiveDamaged as damage:
            findings.add(f"{damage}; {last_moment(timeline, replay.proven)}", timeline)
            _verify_checksums(
                workspace, timeline, log_names(timeline, log_objects, replay.proven.index, last), findings
            )
            continue
        expected = replay.reached
        referenced_bases |= replay.bases_named
        if next_base is None:
            _check_rows(workspace, timeline, replay, findings)
        del replay  # Otherwise two ledgers are in memory while the next base is loaded.
    _check_bases_named(workspace.catalog, timeline, log_objects, referenced_bases, findings)


def _verify_checksums(workspace: Workspace, timeline: Timeline, names: Sequence[str], findings: Findings) -> None:
    """Check the log objects that damage keeps the replay from reaching, so that one fault does not hide the next."""

    def damage_of(name: str) -> ArchiveDamaged | None:
        try:
            objects.decode_log(name, workspace.log_object(name))
        except ArchiveDamaged as damage:
            return damage
        return None

    with closing(parallel_map(damage_of, names)) as damages:
        for damage in filter(None, damages):
            findings.add(damage, timeline)


def _check_rows(workspace: Workspace, timeline: Timeline, replay: Replay, findings: Findings) -> None:
    """Write the final state as a snapshot, and verify the ledger's invariants over its whole history."""
    watch = in_mebibytes(workspace.report, "MiB of rows checked")
    if (damage := verify(replay.write(replay.reached.index), watch).damage) is not None:
        findings.add(f"the bank at index {replay.reached.index} is damaged: expected {damage.expected}", timeline)


def _check_bases_named(
    catalog: Catalog, timeline: Timeline, log_objects: Sequence[int], referenced_bases: set[int], findings: Findings
) -> None:
    """Report missing bases. The summary of each log object names the base that was newest when it was written."""
    if not timeline.bases:
        return
    oldest, newest = timeline.bases[0], timeline.bases[-1]
    for base in sorted(referenced_bases.difference(timeline.bases)):
        if oldest < base < newest:
            findings.add(objects.missing(objects.base_name(timeline.number, base)), timeline)
    # A finished prune leaves one log object that begins before the oldest base. More of them are suspicious if they
    # refer to a base, because that base is gone.
    before = [index for index in log_objects if index <= oldest]
    with suppress(ArchiveDamaged):  # The replay has reported it, if it matters.
        if len(before) > 1 and run_steps(catalog.summary(timeline.number, before[-1])).base:
            findings.warnings.append(
                f"the log of timeline {timeline.number} before index {oldest} has no base: "
                "one was lost, or a prune was interrupted"
            )
