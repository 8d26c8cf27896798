"""Gather the facts from which comparison.py decides whether a bank may continue its backup archive.

For example, if a bank's folder was replaced by last week's copy, the archive has writes that the bank lacks. To detect
that, `compare` reads where each timeline ends, and asks the bank whether it has had that state. It also reads the
shipper's notes. They include `left_at`, the timeline and the state at which the shipper last stopped.

A `LogPage` is the bank's response to `read_log(index)`. It has the digest at that index (`digest_before`), and the
bank's current `digest` and `last_write`.

Usually only a few timelines are read, however many there are: the two newest, the one that the bank last shipped to or
was restored from, and those that the archive's marks name.
"""

from collections.abc import Iterator
from functools import partial

import attrs

from bankd.core.ledger.queries import LogPage
from bankd.shipper.buffer import newest_point
from bankd.shipper.comparison import HAD_STATE, ArchiveComparison, Relation, furthest, relation_of
from bankd.shipper.notes import Notes, Position, RestoreNote
from bankd.shipper.source import NO_ENTRIES, LogSource
from bankd.storage.archive.catalog import Catalog
from bankd.storage.archive.objects import UNKNOWN_DIGEST, Point
from bankd.storage.archive.timelines import Marks, Timeline, generation_of, origin_times
from bankd.storage.archive.together import together
from bankd.storage.replica.jobs import Work, io_step
from bankd.types import INDEX_STEP


def compare(source: LogSource, catalog: Catalog, notes: Notes, last_seen: Point | None) -> Work[ArchiveComparison]:
    """Read the archive, and ask the bank about the end of each timeline. `last_seen` is a recent state of the bank.

    The steps are:

    1. Read the relevant timelines, and find out whether the bank was restored from this archive.
    2. Ask the bank whether it has had the state at `left_at`, and the state at the end of each timeline.
    3. Take the newest state that the bank is known to have had. Then read the bank's current state, and find out
       whether a client has written between the two.
    """
    # Step 1
    left_at = notes.position()
    page = yield from io_step(partial(source.read_log, NO_ENTRIES))  # This page has only the bank's current state.
    timelines, marks = yield from _read_timelines(
        catalog, left_at, notes.restore_note, generation_of(page.applied_index), is_brief=bool(page.instance)
    )
    yield from io_step(partial(notes.find_restore, origin_times(timelines)))
    restored_from = yield from _read_restored_from(catalog, timelines, left_at, notes.restore_note)

    # Step 2. The *checkpoint* is the bank's last state according to the notes: where the shipper stopped, or else the
    # restored state. There is no checkpoint if the bank's log contradicts where the shipper stopped.
    if left_at is None:
        checkpoint = None if notes.restore_note is None else notes.restore_note.start
    else:
        relation, _ = yield from _relate(source, left_at.end)
        checkpoint = None if relation is Relation.DIFFERS else left_at.end
    relations, has_last_write = {}, {}
    for timeline in timelines:
        relations[timeline.number], has_last_write[timeline.number] = yield from _relate(source, timeline.end)

    # Step 3. The bank has had the end of a timeline if its log says so, or if that end has one of its current digests.
    current_digests = page.digest, page.last_write
    ends_in_history = [
        one.end for one in timelines if relations[one.number] in HAD_STATE or one.end.digest in current_digests
    ]
    # A matching stamp proves less: only that the bank has had the state right after the timeline's last write.
    # `may_be_the_bank` leaves out timelines that no longer count, such as those that an operator has discarded.
    proven_by_stamp = [one for one in timelines if one.may_be_the_bank and has_last_write[one.number]]
    stamped = [*_after_last_writes(proven_by_stamp)]
    last_reported = yield from _last_reported(source, notes)
    known = furthest([*ends_in_history, *stamped, checkpoint, last_seen, last_reported])
    now, _ = yield from newest_since(source, known, write_index=page.write_index)

    # An archive that lacks the timeline of `left_at` is an older copy of the one that the shipper wrote to. The
    # checkpoint says nothing about what such a copy contains.
    if left_at is not None and all(timeline.number != left_at.timeline for timeline in timelines):
        checkpoint = None
    return ArchiveComparison(
        timelines=timelines,
        relations=relations,
        recorded=has_last_write,
        stamped=stamped,
        marks=marks,
        left_at=left_at,
        checkpoint=checkpoint,
        restore_note=notes.restore_note,
        restored_point=notes.restored_point,
        now=now,
        archive=catalog.store.location,
        folder=notes.site.folder,
        restored_from=restored_from,
        has_backup_wait=notes.has_backup_wait(),
        instance=page.instance,
        file_digest=(yield from _file_digest(source, notes, generation_of(now.index))),
    )


def _file_digest(source: LogSource, notes: Notes, generation: int) -> Work[bytes]:
    """Ask a bank that may come from a file for the digest at which its log begins. A cluster has no note of that."""
    if not generation or notes.restore_note is not None or notes.position() is not None:
        return UNKNOWN_DIGEST
    return (yield from io_step(partial(source.read_log, generation * INDEX_STEP))).digest_before


def newest_since(
    source: LogSource, known: Point | None, asked_ns: int = 0, *, write_index: int = 0
) -> Work[tuple[Point, LogPage]]:
    """Return the bank's current state, and the page that reported it.

    `known` is an earlier state of the bank. If no client has written since, the result takes over `known.last_write`,
    so that both states compare as the same history. To find that out, this reads the log after `known`.

    `write_index` is the log index of a write that the bank is known to have, or 0. If that write comes after `known`,
    the log is not needed. The request then passes NO_ENTRIES, which asks only for the current state.

    `asked_ns` is the time of this call by the shipper's clock, and becomes the result's `seen_ns`.
    """
    after = NO_ENTRIES if known is None or write_index > known.index else known.index
    page = yield from io_step(partial(source.read_log, after))
    last_write = known.last_write if known is not None and _is_idle_since(known, page) else page.last_write
    return newest_point(page, asked_ns, last_write, known or Point(0, UNKNOWN_DIGEST)), page


def _is_idle_since(known: Point, page: LogPage) -> bool:
    """Return whether no client has written since `known`. This reads no entries, so it works after log compaction.

    The bank is idle if `known` is its current state, or the state right after its last write. It is also idle if its
    last write is no later than `known`, and its log does not contradict `known`. A `page.write_index` of 0 means that
    the node does not say where its last write is.
    """
    if known.digest in (page.digest, page.last_write):
        return True
    return 0 < page.write_index <= known.index and relation_of(known, page) is not Relation.DIFFERS


def _after_last_writes(timelines: list[Timeline]) -> Iterator[Point]:
    """Yield the state right after the last write of each timeline, before any later restart or repeated request."""
    for end in [timeline.end for timeline in timelines]:
        if end.stamp is not None and end.digest != UNKNOWN_DIGEST:
            yield attrs.evolve(end, index=end.stamp.index, digest=end.stamp.digest, write_digest=end.last_write)


def _last_reported(source: LogSource, notes: Notes) -> Work[Point | None]:
    """Return the state that the shipper's last progress report names, if the bank has or had that state.

    A copy of a bank that takes no writes ships nothing. So `left_at` never advances, and the nodes eventually forget
    its digest. The shipper still updates its progress report, which has a recent digest with the same `last_write`.
    """
    progress = notes.progress()
    covered = None if progress is None else progress.covered
    if covered is None or not covered.write_digest:
        return None
    page = yield from io_step(partial(source.read_log, covered.index))
    return covered if covered.digest in (page.digest, page.digest_before) else None


def _read_timelines(
    catalog: Catalog, left_at: Position | None, restore: RestoreNote | None, generation: int, *, is_brief: bool
) -> Work[tuple[list[Timeline], Marks]]:
    """Read the marks, the timelines that the module's docstring lists, and then those of `_further_numbers`."""
    numbers, marks = yield from together(catalog.numbers(), catalog.marks())
    wanted = {*numbers[-2:], *marks.numbers}
    if left_at is not None:
        wanted.add(left_at.timeline)
    elif restore is not None:
        # The timeline that the bank was restored from may be a rival whose shipper died before it could update FORKS.
        wanted.add(restore.source)
    # `may_stop_at_hole` is faster, but can miss a lost log object. With `left_at`, the shipper notices that itself.
    read = partial(catalog.timeline, may_stop_at_hole=left_at is not None, is_brief=is_brief)
    timelines: list[Timeline] = yield from together(*[read(number) for number in numbers if number in wanted])
    further = _further_numbers(timelines, generation) - wanted
    timelines += yield from together(*[read(number) for number in numbers if number in further])
    return [attrs.evolve(one, marks=marks) for one in sorted(timelines, key=lambda one: one.number)], marks


def _read_restored_from(
    catalog: Catalog, timelines: list[Timeline], left_at: Position | None, restore: RestoreNote | None
) -> Work[Timeline | None]:
    """Return the timeline that the bank was restored from. Return None if there is none, or if it is not worth a read.

    Usually it is taken from `timelines`. An extra read is made in one case: the timeline that the bank last shipped to
    has no *base* (snapshot), because the bank was killed before it had uploaded one. The restored writes are then
    archived only in the timeline that they came from.
    """
    if restore is None:
        return None
    by_number = {timeline.number: timeline for timeline in timelines}
    last_shipped = None if left_at is None else by_number.get(left_at.timeline)
    if restore.source in by_number or last_shipped is None or last_shipped.has_had_base:
        return by_number.get(restore.source)
    return (yield from catalog.timeline(restore.source))


def _relate(source: LogSource, point: Point) -> Work[tuple[Relation, bool | None]]:
    """Return how the bank's log relates to `point`, and whether the stamp shows that the bank has its last write.

    First compare the digests at `point`. If they match, or if the point has no stamp, that is the result. Otherwise
    look for the stamped write in the bank: by the digest after that write, or by the stamp's hash if that digest is not
    known. A bank that lacks the write DIFFERS.

    The second value is None if the stamp was not checked, or is inconclusive.
    """
    relation = relation_of(point, (yield from io_step(partial(source.read_log, point.index))))
    if (stamp := point.stamp) is None or relation in HAD_STATE:
        return relation, None
    # The digests at `point` may differ merely because a hold has expired in one of two copies, so compare at the last
    # write. Prefer the digest there to the stamp's hash: only the digest covers the amounts and all earlier writes.
    page = yield from io_step(partial(source.read_log, stamp.index))
    at_write = relation_of(Point(stamp.index, stamp.digest), page)
    has_stamp = at_write in HAD_STATE
    if at_write is Relation.UNKNOWN:
        own_hash = yield from io_step(partial(source.stamp_hash_at, stamp.index))
        if own_hash is None:
            return relation, None
        has_stamp = own_hash == stamp.hash
    if not has_stamp:
        return Relation.DIFFERS, False
    if not stamp.is_last:
        return relation, None  # The bank has an earlier write, which does not prove that it has the last one.
    return relation, True


def _further_numbers(timelines: list[Timeline], generation: int) -> set[int]:
    """Return the numbers of the additional timelines to read.

    The `origin` of the newest timeline lists the earlier timelines. If the origin is lost, they must all be read.
    Otherwise it is enough to read the last timeline of the bank's own `generation`, which is the part of the log
    between two restores. That timeline may be an old one, if other copies of the bank were restored since.
    """
    if not timelines:
        return set()
    newest = timelines[-1]
    if newest.origin is None:
        return set(range(1, newest.number))
    same_generation = [one.timeline for one in newest.origin.earlier if generation_of(one.index) == generation]
    return set(same_generation[-1:])
