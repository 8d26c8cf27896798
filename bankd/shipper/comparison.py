"""Compare a bank with its archive, and so find the facts that verdict.py needs.

Indexes prove nothing, because each start adds an entry. A history is named by the digest after its last write of a
client (`Point.last_write`). There are three sources of evidence, the strongest first:

1. The bank's log. A digest is a hash of all writes before it. So a bank that had the digest at a timeline's end has all
   writes of that timeline.
2. The notes, which say where the bank last shipped. They decide when the nodes have forgotten their old digests.
3. The order of the timelines, if there are no notes either.

A false refusal stops the real bank. So where the evidence leaves a doubt, the bank counts as having the writes.

Only a few timelines are read, however many there are: the two newest, the bank's own, and those that the marks name.
"""

from collections.abc import Iterable
from enum import Enum, auto
from functools import cached_property, partial
from typing import Final

import attrs

from bankd.core.ledger.queries import LogPage
from bankd.shipper.buffer import newest_point
from bankd.shipper.notes import Notes, Position, RestoreNote
from bankd.shipper.source import NO_ENTRIES, LogSource
from bankd.shipper.verdict import Verdict, may_open, verdict_of
from bankd.storage.archive.catalog import Catalog
from bankd.storage.archive.objects import UNKNOWN_DIGEST, Fork, Point
from bankd.storage.archive.timelines import Marks, Timeline, generation_of, heads, origin_times
from bankd.storage.archive.together import together
from bankd.storage.replica.jobs import Work, io_step


class Relation(Enum):
    """What a bank's log shows about a state in the archive."""

    CONTINUES = auto()  # It had this state, and has the entries after it.
    COMPACTED = auto()  # It had this state, and has deleted the entries after it.
    UNKNOWN = auto()  # It has forgotten its digest at that index.
    DIFFERS = auto()  # It had another state at that index, or has not come so far.


_HAD_STATE: Final = Relation.CONTINUES, Relation.COMPACTED


def relation_of(point: Point, page: LogPage) -> Relation:
    """Judge a state by the page that the bank has given for its index."""
    if page.applied_index < point.index:
        return Relation.DIFFERS
    if UNKNOWN_DIGEST in (page.digest_before, point.digest):
        return Relation.UNKNOWN
    if page.digest_before != point.digest:
        return Relation.DIFFERS
    return Relation.COMPACTED if page.is_compacted else Relation.CONTINUES


@attrs.frozen(slots=False)
class ArchiveComparison:
    """A bank and its archive at one moment. No method reads anything."""

    timelines: list[Timeline]  # those that were read, ascending; the last one is the archive's newest
    relations: dict[int, Relation]  # of the bank to the end of each of them
    marks: Marks
    left_at: Position | None  # from the notes, before the archive was read
    noted: Point | None  # its end, or else the state at the restore; None if the bank's log is older than its notes
    restore: RestoreNote | None
    now: Point  # the bank's newest state, after the archive was read
    archive: str
    folder: str  # of the bank; empty for a server
    shipped_by_copy: Point | None  # see `_last_shipped_by_copy`

    # The verdict, and its facts

    @cached_property
    def verdict(self) -> Verdict:
        return verdict_of(
            is_replaced=self.last_shipped is not None and self.last_shipped.is_replaced,
            has_a_head=not self.heads or any(map(self.has_all, self.heads)),
            has_unshipped_write=self._has_unshipped_write,
        )

    @property
    def may_open(self) -> bool:
        is_new_rewind = self._is_unshipped_rewind and not self.is_overruled_rewind
        return may_open(self.verdict, is_taken_over=self.successor is not None, is_new_rewind=is_new_rewind)

    @cached_property
    def heads(self) -> list[Timeline]:
        return heads(self.timelines)

    def has_all(self, head: Timeline) -> bool:
        """Return whether the bank has the writes of a head, or may have them, and no other writes of the archive."""
        own, shipped = self.own, self._shipped
        if head is own or head.end.last_write in (UNKNOWN_DIGEST, self.now.last_write):
            return True
        if shipped is not None and head.end.last_write == shipped.last_write:
            return True  # The head is that of a copy or a restore which has not written.
        if own is not None and own.origin is None and head.number < own.number:
            return self.relations[head.number] is not Relation.DIFFERS  # A lost ORIGIN only looks like a fork.
        if self.last_shipped is not None:
            return False
        # The bank has never shipped here, so it was restored: from this archive, or else from a file.
        if self.restore is not None:
            return self.restore.accounts_for(head, self.next_number)
        return head.generation < self.generation

    @property
    def _has_unshipped_write(self) -> bool:
        """A person's rewind counts as one: it changes the history, and the archive must learn of it."""
        return self._shipped is None or self._shipped.last_write != self.now.last_write or self._is_unshipped_rewind

    @property
    def _is_unshipped_rewind(self) -> bool:
        has_never_shipped = self.left_at is None and self.own is None
        return has_never_shipped and self.restore is not None and not self.restore.is_of_last_moment

    @property
    def is_overruled_rewind(self) -> bool:
        """Whether a person has chosen a bank since this one was rewound: with `keep`, or by opening another restore.

        If it is diverged, it is then refused. The mere start of a forgotten folder would fork the real bank's archive.
        """
        if self.restore is None or not self._is_unshipped_rewind:
            return False
        has_kept = 0 < self.restore.as_of_ns < self.marks.choice.time_ns
        return has_kept or any(head.generation >= self.generation for head in self.heads)

    @property
    def successor(self) -> Timeline | None:
        """The head of a restored bank that has taken over. There is none while this bank still has its own head."""
        fitting = list(filter(self.has_all, self.heads))
        if self._noted_timeline is None or not fitting:
            return None
        return fitting[-1] if all(map(self.is_later_restore, fitting)) else None

    def is_later_restore(self, timeline: Timeline) -> bool:
        origin = timeline.origin
        return timeline.generation > self.generation and origin is not None and origin.has_restore_note

    # Which timeline is the bank's own

    @cached_property
    def own(self) -> Timeline | None:
        """The timeline that the bank may continue.

        That is the one in its notes, or else the best one that fits. Another shipper of the same bank may have begun
        later ones since, and then it is the last of those.
        """
        fitting = list(filter(self._fits, self.timelines))
        own = self._noted_timeline if self._noted_timeline in fitting else self._best_of(fitting)
        if own is None:
            return None
        for later in fitting:
            if self._continues(later, own):
                own = later
        return own

    @property
    def last_shipped(self) -> Timeline | None:
        """The bank's own timeline, or the one that was its own until a copy continued it."""
        return self.own or self._noted_timeline

    def _fits(self, timeline: Timeline) -> bool:
        """Return whether the bank had the state at the end of this timeline, or may have had it."""
        relation, noted, end = self.relations[timeline.number], self._noted, timeline.end
        if timeline.generation != self.generation or relation is Relation.DIFFERS:
            return False
        if relation in _HAD_STATE or noted is None or end.last_write in (noted.last_write, UNKNOWN_DIGEST):
            return True
        if end.index > noted.index:  # The further writes can be this bank's only if it has written since the note.
            return self.now.last_write != noted.last_write
        return timeline is self._noted_timeline  # The archive has lost its newest objects.

    def _best_of(self, fitting: list[Timeline]) -> Timeline | None:
        """Prefer proof to a guess, a kept timeline to a replaced one, and then the longest."""
        noted_index = 0 if self._noted is None else self._noted.index
        return max(
            (timeline for timeline in fitting if timeline.end.index >= noted_index),
            key=lambda timeline: (self._had_end_of(timeline), not timeline.is_replaced, timeline.end.index),
            default=None,
        )

    def _continues(self, later: Timeline, own: Timeline) -> bool:
        """Return whether a timeline that fits is the bank's next one. That of an idle copy fits, too, but is not."""
        if later.number <= own.number or (later.is_replaced and not own.is_replaced):
            return False
        if (then := later.then(own)) is None:
            return True
        return not then.differs and Fork(own.number, later.number) not in self.marks.forks

    # The evidence

    def _had_end_of(self, timeline: Timeline) -> bool:
        return self.relations[timeline.number] in _HAD_STATE

    def is_proven(self, timeline: Timeline) -> bool:
        """Return whether the bank certainly has all writes of a timeline."""
        known = [point.last_write for point in (self.now, self._noted, self.shipped_by_copy) if point is not None]
        return self._had_end_of(timeline) or timeline.end.last_write in known

    @cached_property
    def _noted_timeline(self) -> Timeline | None:
        number = 0 if self.left_at is None else self.left_at.timeline
        return next((timeline for timeline in self.timelines if timeline.number == number), None)

    @cached_property
    def _noted(self) -> Point | None:
        """The notes say nothing about an older copy of the archive, which lacks their timeline."""
        return None if self.left_at is not None and self._noted_timeline is None else self.noted

    @cached_property
    def _shipped(self) -> Point | None:
        """The bank's newest state that has reached the archive."""
        ends = [timeline.end for timeline in self.timelines if timeline is self.own or self._had_end_of(timeline)]
        return _furthest([*ends, self._noted, self.shipped_by_copy])

    # What the shipper does next

    @property
    def next_number(self) -> int:
        return self.timelines[-1].number + 1 if self.timelines else 1

    @property
    def generation(self) -> int:
        return generation_of(self.now.index)

    @property
    def has_lost_objects(self) -> bool:
        """Whether the archive ends before what this bank has stored in it, as an older copy of the archive does."""
        if self.left_at is None or not self.timelines:
            return False
        own = self.own or next(filter(self.is_proven, self.timelines[-1:]), None)
        return own is None or (own.number <= self.left_at.timeline and own.end.index < self.left_at.end.index)

    @cached_property
    def reports(self) -> frozenset[Fork]:
        """What FORKS must have before this bank ships: it goes on in its own timeline, beside the later ones."""
        own = self.own
        if own is None or own.is_replaced:
            return frozenset()
        later = [timeline for timeline in self.timelines if timeline.number > own.number and timeline.may_be_the_bank]
        return frozenset(Fork(own.number, timeline.number) for timeline in later)

    @cached_property
    def heads_after(self) -> list[Timeline]:
        """The heads once this bank has shipped all that it has to its own timeline."""
        marks = attrs.evolve(self.marks, forks=self.marks.forks | self.reports)
        shipped = [
            attrs.evolve(timeline, marks=marks, end=self.now if timeline is self.own else timeline.end)
            for timeline in self.timelines
        ]
        return heads(shipped)

    @property
    def is_forked(self) -> bool:
        """Whether the archive has a fork once this bank has shipped, to its own timeline or to a new one."""
        return len(self.heads_after) > 1 or (self.own is None and self.verdict is Verdict.DIVERGED)

    @property
    def rests(self) -> bool:
        """Whether the bank must put nothing into the archive, because it has no write to add, and is no head.

        Its starts and expiries would otherwise begin timelines that compete with the real bank's.
        """
        if self._has_unshipped_write or self.verdict is Verdict.REPLACED:
            return False
        if self.own is not None and self.own.number in {head.number for head in self.heads_after}:
            return False
        if self.verdict is Verdict.OUTDATED:
            return True
        # A current bank needs no timeline while a sound one can restore all its writes.
        sound = [one for one in self.timelines if one.start and not one.damages and not one.is_replaced]
        return self.own is not None and any(timeline.end.last_write == self.now.last_write for timeline in sound)

    def with_forks(self, pairs: frozenset[Fork]) -> "ArchiveComparison":
        marks = attrs.evolve(self.marks, forks=pairs)
        return attrs.evolve(self, marks=marks, timelines=[attrs.evolve(one, marks=marks) for one in self.timelines])


def compare(
    source: LogSource, catalog: Catalog, notes: Notes, differing: set[int], last_seen: Point | None
) -> Work[ArchiveComparison]:
    """Read the archive, and then ask the bank about the end of each timeline.

    `differing` has the timelines that were once found to have another history. This adds to it. `last_seen` is a recent
    state of the bank.
    """
    left_at = notes.position()
    page = yield from io_step(partial(source.read_log, NO_ENTRIES if left_at is None else left_at.end.index))
    timelines, marks = yield from _read_timelines(catalog, left_at, generation_of(page.applied_index))
    yield from io_step(partial(notes.find_restore, origin_times(timelines)))
    if left_at is None:
        noted = None if notes.restore is None else notes.restore.start
    else:
        noted = None if relation_of(left_at.end, page) is Relation.DIFFERS else left_at.end
    relations = yield from _read_relations(source, timelines, differing)
    own_digests = page.digest, page.last_write
    had = [one.end for one in timelines if relations[one.number] in _HAD_STATE or one.end.digest in own_digests]
    covered = yield from _last_covered(source, notes)
    now, _ = yield from newest_since(source, _furthest([*had, noted, last_seen, covered]))
    others = [one.end for one in timelines if relations[one.number] is Relation.DIFFERS]
    by_copy = yield from _last_shipped_by_copy(source, _furthest([*had, noted]), now, others)
    archive, folder = catalog.store.location, notes.site.folder
    return ArchiveComparison(timelines, relations, marks, left_at, noted, notes.restore, now, archive, folder, by_copy)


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

    A bank that rests ships nothing, so its position falls behind. The report then has the newer name of its history.
    """
    covered = None if (progress := notes.progress()) is None else progress.covered
    if covered is None or not covered.write_digest:
        return None
    page = yield from io_step(partial(source.read_log, covered.index))
    return covered if covered.digest in (page.digest, page.digest_before) else None


def _last_shipped_by_copy(
    source: LogSource, shipped: Point | None, now: Point, ends: list[Point]
) -> Work[Point | None]:
    """Search the bank's log after `shipped` for the last writes of other timelines, and return the newest match.

    A folder can be copied with unshipped writes. The copy ships them, and then its own starts and expiries. So the end
    of that timeline differs from this bank's log, although this bank has all its writes.
    """
    if shipped is None or shipped.last_write == now.last_write:
        return None
    ends = [end for end in ends if generation_of(end.index) == generation_of(now.index)]
    last_writes = {end.last_write for end in ends}
    index, last_index, match = shipped.index, max((end.index for end in ends), default=0), None
    while index < last_index:
        page = yield from io_step(partial(source.read_log, index))
        if not page.digests:
            break
        for digest in page.digests:
            index += 1
            if digest in last_writes:
                match = Point(index, digest)
    return match


def _read_timelines(catalog: Catalog, left_at: Position | None, generation: int) -> Work[tuple[list[Timeline], Marks]]:
    numbers, marks = yield from together(catalog.numbers(), catalog.marks())
    wanted = {*numbers[-2:], *marks.numbers, 0 if left_at is None else left_at.timeline}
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


def _furthest(points: Iterable[Point | None]) -> Point | None:
    return max(filter(None, points), key=lambda point: point.index, default=None)


def _further_numbers(found: list[Timeline], generation: int) -> set[int]:
    """Return what to read besides, if the newest ORIGIN is lost, or restores have left the bank far behind."""
    if not found:
        return set()
    newest = found[-1]
    if newest.origin is None:
        return set(range(1, newest.number))
    alike = [one.timeline for one in newest.origin.earlier if generation_of(one.index) == generation]
    return set(alike[-1:])
