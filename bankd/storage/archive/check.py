"""Find out without a replay whether an archive can be restored, and whether a base can replace older ones."""

from collections.abc import Sequence
from contextlib import suppress
from functools import partial

import attrs

from bankd.core.ledger.filed import HistoryFile
from bankd.errors import ArchiveDamaged
from bankd.storage.archive import objects
from bankd.storage.archive.catalog import Catalog
from bankd.storage.archive.fetching import get_history_file, side_by_side
from bankd.storage.archive.pruning import Deletion
from bankd.storage.archive.timelines import Timeline, forks, listed, passed_over
from bankd.storage.files.damage import SnapshotDamaged
from bankd.storage.history.format import file_name
from bankd.storage.replica.jobs import run_blocking
from bankd.storage.snapshots.reader import check_bytes


@attrs.define
class Findings:
    timelines: Sequence[Timeline]  # those that count, the oldest first
    faults: list[str]
    warnings: list[str] = attrs.field(factory=list)

    @property
    def newest(self) -> Timeline | None:
        return self.timelines[-1] if self.timelines else None

    def add(self, fault: object) -> None:
        if not any(known.startswith(str(fault)) for known in self.faults):
            self.faults.append(str(fault))


def check_archive(catalog: Catalog) -> Findings:
    """Check the ends of the timelines. Raises ArchiveUnusable and ArchiveUnreachable."""
    timelines, damages = run_blocking(catalog.survey())
    counting = [one for one in timelines if one.counts]
    findings = Findings(counting, damages)
    if not counting:
        findings.add("the archive has no base yet")
    if forked := forks(timelines):
        advice = "stop the wrong bank, and delete its timeline with bankctl backup prune --drop"
        findings.add(f"the archive has several histories: {listed(forked)} ({advice})")
    for timeline in timelines:
        findings.faults += timeline.damages
    if findings.newest is not None:
        _check_newest(catalog, findings.newest, findings)
        # A timeline that was dropped has no log, and is no reason to warn again and again.
        findings.warnings += passed_over([one for one in timelines if one.last_object], findings.newest)
    return findings


def _check_newest(catalog: Catalog, timeline: Timeline, findings: Findings) -> None:
    if not run_blocking(catalog.has(objects.current_name(timeline.number))):
        findings.add(objects.missing(objects.current_name(timeline.number)))
    try:
        if timeline.bases:
            _require_files(catalog, run_blocking(catalog.base_header(timeline.number, timeline.bases[-1])).files)
    except ArchiveDamaged as damage:
        findings.add(damage)


def require_sound_base(catalog: Catalog, timeline: int, index: int, in_place_of: Deletion) -> None:
    """Make sure that a base can replace those that are to be deleted. Raises ArchiveDamaged.

    A replay from an older base makes the later history files again. So the deletion removes the way around damage in
    these files, and they are read. The earlier files only have to exist.
    """
    name = objects.base_name(timeline, index)
    try:
        header = check_bytes(name, run_blocking(catalog.get(name)))
    except SnapshotDamaged as damage:
        raise objects.damaged(name, damage.expected) from damage
    _require_files(catalog, header.files)
    later_files = set(header.files)
    with suppress(ArchiveDamaged):
        later_files -= set(run_blocking(catalog.base_header(in_place_of.timeline, in_place_of.bases[0])).files)
    for _ in side_by_side(partial(get_history_file, catalog), later_files):
        pass


def _require_files(catalog: Catalog, files: Sequence[HistoryFile]) -> None:
    stored = set(run_blocking(catalog.names(objects.FILES)))
    for file in files:
        if file_name(file) not in stored:
            raise objects.missing(objects.history_name(file))
