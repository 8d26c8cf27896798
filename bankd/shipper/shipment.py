"""The state of a shipper's work on one timeline, and the check that the archive still matches that state.

core.py has the three jobs that use this state: read, ship and save_base.
"""

from collections import deque
from collections.abc import Iterable
from math import inf
from typing import Final, NamedTuple, Self, TypeGuard

import attrs

from bankd.errors import ArchiveDamaged
from bankd.shipper.buffer import Buffer
from bankd.shipper.notes import Position
from bankd.storage.archive import objects
from bankd.storage.archive.catalog import Catalog
from bankd.storage.archive.objects import Origin, Owner, Point, Site
from bankd.storage.archive.timelines import Timeline
from bankd.storage.archive.together import together
from bankd.storage.replica.jobs import Work

GOALS_MAX: Final = 1000  # During an outage the oldest goals are dropped. A later goal covers their tickets.


class Goal(NamedTuple):
    """The index that the archive must reach for all tickets up to this one (`Shipper.request`)."""

    ticket: int
    log_index: int


@attrs.define(eq=False)
class Shipment:
    """The state of shipping to one timeline, which the three jobs share.

    `ship` may replace `Shipper.shipment` whenever another job yields. So each job holds its own reference for a round.
    """

    timeline: int
    buffer: Buffer
    last_object: int  # the first log index in the last log object, which names that object; 0: there is none
    serial: int  # the sequence number of the last log object; 0: not known
    base: int  # the index of the newest base that the stored log has reached, or 0
    is_audited: bool  # What earlier shippers have stored was found to be complete.
    damage: ArchiveDamaged | None = None  # why the timeline must be given up
    has_ended: bool = False  # The bank cannot continue this timeline.
    goals: deque[Goal] = attrs.field(factory=lambda: deque(maxlen=GOALS_MAX))  # not confirmed yet, ascending
    intact_for_ticket: int = 0  # the newest ticket that was issued before the last successful `is_stored` check
    # The host and folder that shipped the last client write, for CURRENT. A copy of the bank that has had no client
    # write must not replace them with its own host and folder.
    site: Site | None = None
    read_at_s: float = -inf  # the start time of the last successful read into the buffer
    put_at_s: float = -inf  # the start time of the last upload of a log object; -inf: none yet
    renewed_at_s: float = -inf  # when CURRENT was last written; -inf makes the next write due
    at_base: Point | None = None  # the bank's state at or near `base`; None: not looked up yet
    objects_since_base: int = 0  # the log objects after `base`. This and `at_base` decide when a new base is due.
    base_bytes: int = 0  # the size of `base`, which only an owner looks up
    earlier_base: int = 0  # the index of the base before `base`; 0: not known
    owner: Owner | None = None  # what the next log object records, if the bank takes turns with other instances
    called_ns: int = 0  # for `owner`, as of the last read
    last_owner: Owner | None = None  # of the last log object
    # The last log object is that of another instance, which may have a lease. So a grace must follow the first put.
    owes_grace: bool = False
    grace_until_s: float = -inf  # No ticket is confirmed before this time.
    put_for_ticket: int = 0  # the newest ticket that was issued before this shipper's last successful put began
    closed_at: int = 0  # the index at which the node has reported that it is closing; 0: it has not
    goes_on: bool = False  # Other processes of the folder then go on.

    @classmethod
    def after(cls, last: Position, timeline: Timeline) -> Self:
        """Return a shipment that continues at `last`. `timeline` may have been read earlier."""
        return cls(
            timeline=last.timeline,
            buffer=Buffer(last.end),
            last_object=last.last_object,
            serial=last.serial,
            base=last.base,
            earlier_base=max((base for base in timeline.bases if base < last.base), default=0),
            is_audited=not last.base,  # With a base, what earlier shippers have stored must still be checked for holes.
            site=timeline.site,
            last_owner=last.owner,
        )

    @property
    def position(self) -> Position:
        return Position(self.timeline, self.buffer.stored, self.last_object, self.serial, self.base, self.last_owner)

    @property
    def is_restorable(self) -> bool:
        return bool(self.base) and self.is_audited

    @property
    def stored_ticket(self) -> int:
        """The newest unconfirmed ticket whose writes are stored, or 0."""
        reached = [goal.ticket for goal in self.goals if goal.log_index <= self.buffer.stored.index]
        return reached[-1] if reached and self.is_restorable else 0

    def adopt_base(self, bases: Iterable[int]) -> None:
        """Take note of the newest of these bases that the stored log has reached."""
        newest = max((index for index in bases if index <= self.buffer.stored.index), default=0)
        if newest > self.base:
            self.earlier_base, self.base = self.base, newest
            self.at_base = None
            self.renewed_at_s = -inf

    def is_behind(self, other: Position | None) -> TypeGuard[Position]:
        """Return whether `other` is on this timeline, and beyond what this shipment has stored."""
        if other is None or other.timeline != self.timeline or not self.is_own(other.owner):
            return False
        return other.end.index > self.buffer.stored.index

    def is_own(self, owner: Owner | None) -> bool:
        """Return whether a log object with this owner belongs to the same claim as this shipment, or both to none."""
        if owner is None or self.owner is None:
            return owner is self.owner
        return (owner.id, owner.since_ns) == (self.owner.id, self.owner.since_ns)

    def skip_to(self, position: Position) -> None:
        """Skip ahead to `position`, up to which another process of the same folder has already shipped.

        If the buffer has passed through the same state, only its entries up to there are dropped. Otherwise the buffer
        starts again at `position`.
        """
        if self.buffer.digest_at(position.end.index) == position.end.digest:
            self.buffer.drop_through(position.end)
        else:  # Nothing is confirmed until a read shows that the bank had this state.
            self.buffer = Buffer(position.end)
            self.read_at_s = -inf
            self.goals.clear()
        skipped_objects = (position.serial - self.serial) if self.serial else 1  # Without a serial, assume one.
        self.objects_since_base += skipped_objects
        self.last_object, self.serial = position.last_object, position.serial
        self.owner = self.last_owner = position.owner
        self.adopt_base([position.base])


@attrs.define
class Counters:
    log_objects: int = 0
    bases: int = 0
    stored_bytes: int = 0


def is_stored(catalog: Catalog, position: Position) -> Work[bool]:
    """Return whether the archive still has the objects that a shipper builds on. This takes one round trip."""
    try:
        return all((yield from together(_has_end(catalog, position), _has_base(catalog, position))))
    except ArchiveDamaged:
        return False


def is_base_stored(catalog: Catalog, position: Position) -> Work[bool]:
    """Do the half of `is_stored` that notices a prune."""
    try:
        return (yield from _has_base(catalog, position))
    except ArchiveDamaged:
        return False


def _has_end(catalog: Catalog, position: Position) -> Work[bool]:
    """Return whether the last log object, or the ORIGIN if there is none, still ends at `position`.

    If the archive was replaced by an older copy, that object is missing. Appending would then leave a hole that no
    restore can get past.
    """
    if position.last_object:
        end = (yield from catalog.summary(position.timeline, position.last_object)).end
    else:
        end = (yield from catalog.read(Origin, objects.origin_name(position.timeline))).start
    return (end.index, end.digest) == (position.end.index, position.end.digest)


def _has_base(catalog: Catalog, position: Position) -> Work[bool]:
    """Return whether the log at `position` has survived every *prune*, which deletes the archive's oldest objects.

    A prune frees the names of old log objects. A shipper that is far behind could create them again, because its
    conditional puts would succeed. A prune deletes a base before its log, so it is enough to check the base.
    """
    if position.base:
        # One byte shows that it exists.
        return bool((yield from catalog.get(objects.base_name(position.timeline, position.base), 1)))
    # This shipper knows no base. If even the oldest one is beyond `position`, the log before it may have been pruned.
    bases = yield from catalog.bases(position.timeline)
    return min(bases, default=0) <= position.end.index
