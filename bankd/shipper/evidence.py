"""Read what comparison.py needs from the archive, the bank and the notes.

Only a few timelines are read, however many there are: the two newest, the bank's own or its source, and those
that the marks name.
"""

from functools import partial

import attrs

from bankd.core.ledger.queries import LogPage
from bankd.shipper.buffer import newest_point
from bankd.shipper.comparison import HAD_STATE, ArchiveComparison, Relation, furthest, relation_of
from bankd.shipper.notes import Notes, Position, RestoreNote
from bankd.shipper.source import NO_ENTRIES, LogSource
from bankd.storage.archive.catalog import Catalog
from bankd.storage.archive.objects import Point
from bankd.storage.archive.timelines import Marks, Timeline, generation_of, origin_times
from bankd.storage.archive.together import together
from bankd.storage.replica.jobs import Work, io_step


def compare(
    source: LogSource, catalog: Catalog, notes: Notes, differing: set[int], last_seen: Point | None
) -> Work[ArchiveComparison]:
    """Read the archive, and then ask the bank about the end of each timeline.

    `differing` has the timelines that were once found to have another history. This adds to it. `last_seen` is a recent
    state of the bank.
    """
    left_at = notes.position()
    page = yield from io_step(partial(source.read_log, NO_ENTRIES if left_at is None else left_at.end.index))
    timelines, marks = yield from _read_timelines(catalog, left_at, notes.restore, generation_of(page.applied_index))
    yield from io_step(partial(notes.find_restore, origin_times(timelines)))
    if left_at is None:
        checkpoint = None if notes.restore is None else notes.restore.start
    else:
        checkpoint = None if relation_of(left_at.end, page) is Relation.DIFFERS else left_at.end
    relations = yield from _read_relations(source, timelines, differing)
    own_digests = page.digest, page.last_write
    had = [one.end for one in timelines if relations[one.number] in HAD_STATE or one.end.digest in own_digests]
    covered = yield from _last_covered(source, notes)
    now, _ = yield from newest_since(source, furthest([*had, checkpoint, last_seen, covered]))
    others = [one.end for one in timelines if relations[one.number] is Relation.DIFFERS]
    by_copy = yield from _find_stored_by_copy(source, furthest([*had, checkpoint]), now, others)
    if left_at is not None and all(timeline.number != left_at.timeline for timeline in timelines):
        checkpoint = None  # The notes say nothing about an older copy of the archive, which lacks their timeline.
    archive, folder, restore = catalog.store.location, notes.site.folder, notes.restore
    return ArchiveComparison(
        timelines,
        relations,
        marks,
        left_at,
        checkpoint,
        restore,
        now,
        archive,
        folder,
        by_copy,
        notes.restored_elsewhere,
    )


def newest_since(source: LogSource, known: Point | None, asked_ns: int = 0) -> Work[tuple[Point, LogPage]]:
    """Return the bank's state now, given one that it had. Until a client writes, the history keeps its name."""
    page = yield from io_step(partial(source.read_log, NO_ENTRIES if known is None else known.index))
    last_write = known.last_write if known is not None and _is_idle_since(known, page) else page.last_write
    return newest_point(page, asked_ns, last_write), page


def _is_idle_since(known: Point, page: LogPage) -> bool:
    """Return whether no client has written since a state. This needs no entries, so a snapshot hides nothing."""
    if known.digest in (page.digest, page.last_write):
        return True
    return 0 < page.write_index <= known.index and relation_of(known, page) is not Relation.DIFFERS


def _last_covered(source: LogSource, notes: Notes) -> Work[Point | None]:
    """Return the state in the folder's last report of progress, if the bank has or had that state.

    A dormant bank ships nothing, so its position falls behind. The report then has the newer name of its history.
    """
    covered = None if (progress := notes.progress()) is None else progress.covered
    if covered is None or not covered.write_digest:
        return None
    page = yield from io_step(partial(source.read_log, covered.index))
    return covered if covered.digest in (page.digest, page.digest_before) else None


def _find_stored_by_copy(
    source: LogSource, archived: Point | None, now: Point, ends: list[Point]
) -> Work[Point | None]:
    """Search the bank's log after `archived` for the last writes of other timelines, and return the newest match.

    A folder can be copied with unshipped writes. The copy ships them, and then its own starts and expiries. So the end
    of that timeline differs from this bank's log, although this bank has all its writes.
    """
    if archived is None or archived.last_write == now.last_write:
        return None
    ends = [end for end in ends if generation_of(end.index) == generation_of(now.index)]
    last_writes = {end.last_write for end in ends}
    index, last_index, match = archived.index, max((end.index for end in ends), default=0), None
    while index < last_index:
        page = yield from io_step(partial(source.read_log, index))
        if not page.digests:
            break
        for digest in page.digests:
            index += 1
            if digest in last_writes:
                match = Point(index, digest)
    return match


def _read_timelines(
    catalog: Catalog, left_at: Position | None, restore: RestoreNote | None, generation: int
) -> Work[tuple[list[Timeline], Marks]]:
    numbers, marks = yield from together(catalog.numbers(), catalog.marks())
    wanted = {*numbers[-2:], *marks.numbers}
    if left_at is not None:
        wanted.add(left_at.timeline)
    elif restore is not None:  # Its source may be a head that no mark names, if its shipper died before it reported.
        wanted.add(restore.source)
    read = partial(catalog.timeline, may_stop_at_hole=left_at is not None)
    found: list[Timeline] = yield from together(*[read(number) for number in numbers if number in wanted])
    further = _further_numbers(found, generation) - wanted
    found += yield from together(*[read(number) for number in numbers if number in further])
    return [attrs.evolve(one, marks=marks) for one in sorted(found, key=lambda one: one.number)], marks


def _read_relations(source: LogSource, timelines: list[Timeline], differing: set[int]) -> Work[dict[int, Relation]]:
    relations = {}
    for timeline in timelines:
        page = yield from io_step(partial(source.read_log, timeline.end.index))
        relation = relation_of(timeline.end, page)
        if relation is Relation.DIFFERS:
            differing.add(timeline.number)
        elif relation is not Relation.UNKNOWN:
            differing.discard(timeline.number)
        relations[timeline.number] = Relation.DIFFERS if timeline.number in differing else relation
    return relations


def _further_numbers(found: list[Timeline], generation: int) -> set[int]:
    """Return what to read besides, if the newest ORIGIN is lost, or restores have left the bank far behind."""
    if not found:
        return set()
    newest = found[-1]
    if newest.origin is None:
        return set(range(1, newest.number))
    alike = [one.timeline for one in newest.origin.earlier if generation_of(one.index) == generation]
    return set(alike[-1:])
