"""Decide which timeline of an archive a bank continues, or begin a new one.

A bank continues a timeline only if its digest at the timeline's last index is the archive's, and a node still has the
entries after that. Each digest is a hash of the whole history before it, so histories are never mixed.
"""

from enum import Enum, auto
from functools import partial
from typing import Final

import attrs

from bankd.core.ledger.queries import FirstAccount, LogPage
from bankd.errors import ArchiveForeign, ArchiveUnusable
from bankd.server.shipper.buffer import newest_point
from bankd.server.shipper.source import NO_ENTRIES, Clocks, Source
from bankd.storage.archive import objects
from bankd.storage.archive.catalog import Catalog
from bankd.storage.archive.objects import Bank, Earlier, Origin, Point
from bankd.storage.archive.probe import probe
from bankd.storage.archive.timelines import Timeline
from bankd.storage.replica.jobs import Work, blocking
from bankd.types import INDEX_STEP

PATIENCE_S: Final = 3.0  # how long another shipper gets to store the entries that the nodes have dropped


class Relation(Enum):
    """What a bank shows about a state in the archive."""

    CONTINUES = auto()  # It had this state, and has the entries after it.
    COMPACTED = auto()  # It had this state, and has deleted the entries after it.
    UNKNOWN = auto()  # It has forgotten its digest at that index.
    DIFFERS = auto()  # It had another state at that index, or has not come so far.


def relation_of(point: Point, page: LogPage) -> Relation:
    """Judge a state by the page that the bank has given for its index."""
    if page.applied_index < point.index:
        return Relation.DIFFERS
    if not page.digest_before or not point.digest:
        return Relation.UNKNOWN
    if page.digest_before != point.digest:
        return Relation.DIFFERS
    return Relation.COMPACTED if page.is_compacted else Relation.CONTINUES


def require_same_bank(location: str, archived: Bank | None, own: FirstAccount | None) -> None:
    """Raise ArchiveForeign unless the archive is new, or belongs to the bank with this first account."""
    if archived is None or archived.first_account == own:
        return
    found = "this bank is empty" if own is None else "this is another bank"
    raise ArchiveForeign(
        f"{location} holds the backup of a bank, and {found} (to get that bank back, make sure that it runs nowhere "
        "else, and use `bankd restore`; a new bank needs an archive of its own)"
    )


@attrs.define(eq=False)
class Joiner:
    _source: Source
    _catalog: Catalog
    _clocks: Clocks
    differing: set[int] = attrs.field(factory=set)  # timelines with another history; the nodes soon forget the proof
    timelines_seen: int = 0
    _is_probed: bool = False
    _has_seen_archive: bool = False
    _stalled: tuple[list[int], float] = ([], 0.0)  # the ends of the COMPACTED timelines, and since when they stand

    def prepare(self) -> Work[bool]:
        """Make sure that the archive is this bank's. Return False while the bank has no account.

        Nothing is shipped before the first account, because all new banks look alike.

        Raises ArchiveForeign, ArchiveUnusable and ArchiveDamaged.
        """
        location = self._catalog.store.location
        if self._is_probed and not self._has_seen_archive and (yield from self._first_account()) is None:
            return False
        # The archive is read first. Otherwise another shipper could begin it after this one saw an empty bank.
        archived = yield from self._catalog.bank()
        own = yield from self._first_account()
        require_same_bank(location, archived, own)
        if archived is None and self._has_seen_archive:
            raise ArchiveUnusable(f"the archive in {location} is gone (mount its disk, or restart to begin a new one)")
        if not self._is_probed:
            yield from probe(self._catalog)
            self._is_probed = True
        if own is None:
            return False
        if archived is None and not (
            yield from self._catalog.create(objects.BANK, objects.encode(Bank(objects.FORMAT, own)))
        ):
            require_same_bank(location, (yield from self._catalog.bank()), own)
        self._has_seen_archive = True
        return True

    def _first_account(self) -> Work[FirstAccount | None]:
        return (yield from blocking(partial(self._source.read_log, NO_ENTRIES))).first_account

    def join(self) -> Work[Timeline | None]:
        """Return the timeline to continue, which may be new, or None if it is too early to say."""
        numbers = yield from self._catalog.numbers()
        others: list[tuple[Timeline, Relation]] = []
        for number in reversed(numbers):
            timeline, relation = yield from self._judge(number)
            if relation is Relation.CONTINUES and not timeline.damages:
                self.timelines_seen = len(numbers)
                return timeline
            others.insert(0, (timeline, relation))
        if self._waits_for([timeline.end.index for timeline, relation in others if relation is Relation.COMPACTED]):
            return None
        return (yield from self._begin(others))

    def has_moved(self) -> Work[bool]:
        """Return whether another shipper has begun a new timeline for this bank."""
        while (yield from self._catalog.has(objects.origin_name(self.timelines_seen + 1))):
            number = self.timelines_seen + 1
            _, relation = yield from self._judge(number)
            if relation in (Relation.CONTINUES, Relation.COMPACTED):
                return True
            self.timelines_seen = number
        return False

    def _judge(self, number: int) -> Work[tuple[Timeline, Relation]]:
        timeline = yield from self._catalog.timeline(number)
        relation = relation_of(timeline.end, (yield from blocking(partial(self._source.read_log, timeline.end.index))))
        if relation is Relation.DIFFERS:
            self.differing.add(number)
        return timeline, Relation.DIFFERS if relation is Relation.UNKNOWN and number in self.differing else relation

    def _waits_for(self, ends: list[int]) -> bool:
        """Whether these timelines of the bank may still grow. A new one beside them would look like a fork."""
        now_s = self._clocks.monotonic_s()
        if ends != self._stalled[0]:
            self._stalled = ends, now_s
        return bool(ends) and now_s < self._stalled[1] + PATIENCE_S

    def _begin(self, others: list[tuple[Timeline, Relation]]) -> Work[Timeline | None]:
        """Create the next timeline. If another shipper is faster, the next try judges that one's timeline."""
        asked_ns = self._clocks.wall_ns()
        page = yield from blocking(partial(self._source.read_log, NO_ENTRIES))
        require_same_bank(self._catalog.store.location, (yield from self._catalog.bank()), page.first_account)
        start, number = newest_point(page, asked_ns), len(others) + 1
        earlier = [Earlier(one.number, one.end.index, one.end.digest, how is Relation.DIFFERS) for one, how in others]
        origin = Origin(_reason(start, others), start, tuple(earlier))
        if not (yield from self._catalog.create(objects.origin_name(number), objects.encode(origin))):
            return None
        self.timelines_seen = number
        return Timeline(number, origin, current=None, bases=(), start=None, end=start, last_object=0)


def _reason(start: Point, others: list[tuple[Timeline, Relation]]) -> str:
    """Say for people why a timeline begins. No decision depends on it."""
    counting = [(timeline, relation) for timeline, relation in others if timeline.counts]
    if not counting:
        return "first"
    last, relation = counting[-1]
    if relation is Relation.DIFFERS:
        return "fork"
    if start.index // INDEX_STEP > last.end.index // INDEX_STEP:
        return "restore"
    return "damage" if last.damages else "gap"
