"""Decide what a shipper reads from the bank and puts into the archive, and when.

There are three jobs, so that none waits for another:

    read         asks the bank for the entries after the buffer
    ship         joins a timeline, puts the buffer into log objects, and renews CURRENT
    save_base    stores a snapshot and its history files, when a timeline begins and then from time to time (bases.py)

Each call does one round of its job as `Work` (storage/replica/jobs.py), and returns whether the next round should
follow at once. The jobs alternate only at their steps. Any step may raise, and the next round then tries again.

There is no lease. A log object is named by its first index, and is written with "create only". So of two shippers only
one creates it. The other compares the digests, and goes on after it. A put whose answer was lost is the same case.

A caller who waits for its writes gets a *ticket*. The next read turns all new tickets into one index. When the log has
reached that index, `ship` looks for other banks once more, and confirms the tickets. That makes three round trips to
the store: a look, a put, and a look.

Invariant: CURRENT is written only after a base, and never names more than the log has.
"""

from collections.abc import Callable
from functools import partial
from math import inf
from typing import Final, NamedTuple

from bankd.errors import ArchiveDamaged, NodeError
from bankd.shipper import buffer
from bankd.shipper.bases import BaseSaver
from bankd.shipper.buffer import Buffer
from bankd.shipper.comparison import ArchiveComparison, Relation, relation_of
from bankd.shipper.evidence import newest_since
from bankd.shipper.joining import Joiner
from bankd.shipper.notes import Notes
from bankd.shipper.shipment import Counters, Goal, Shipment, is_stored
from bankd.shipper.source import Clocks, LogSource
from bankd.storage.archive import objects
from bankd.storage.archive.catalog import Catalog
from bankd.storage.archive.objects import UNKNOWN_DIGEST, Current, LogSummary, Point
from bankd.storage.archive.together import together
from bankd.storage.replica.jobs import Work, io_step

INTERVAL_S: Final = 1.0
INTERVAL_S_MIN: Final = 0.1
INTERVAL_S_MAX: Final = 3600.0
RENEW_S: Final = 30.0  # between two writes of CURRENT
FRESH_S: Final = 1.0  # A shipper that gets the lock so soon after `prepare` does not read the archive again.
BUSY_PAGE_BYTES: Final = 1 << 20  # A bank that writes so much between two reads keeps its log for less than a second.


def check_interval(name: str, interval_s: float) -> None:
    """Raise ValueError unless a user's setting with this name is a possible time between two log objects."""
    if not isinstance(interval_s, int | float) or not INTERVAL_S_MIN <= interval_s <= INTERVAL_S_MAX:
        raise ValueError(f"{name} must be {INTERVAL_S_MIN:g} to {INTERVAL_S_MAX:g} seconds, not {interval_s!r}")


class Answer(NamedTuple):
    """The writes of all tickets up to this one are stored. With a conflict, a restore may still give another bank."""

    ticket: int
    end: Point | None = None  # None: the bank has no account
    conflict: NodeError | None = None
    timeline: int = 0


class Shipper:
    """The three jobs. They raise as the `LogSource`, the `Catalog` and the `Joiner` do.

    With `repair`, the shipper begins a new timeline, and replaces a damaged BANK and damaged history files.
    """

    def __init__(
        self,
        source: LogSource,
        catalog: Catalog,
        clocks: Clocks,
        notes: Notes,
        warn: Callable[[str], None],
        interval_s: float = INTERVAL_S,
        *,
        repair: bool = False,
    ) -> None:
        self.shipment: Shipment | None = None
        self.counters = Counters()
        self.joiner = Joiner(source, catalog, clocks, notes, warn, repair)
        self.bases = BaseSaver(source, catalog, clocks, self.counters, repair)
        self.restorable: Point | None = None  # the newest state that a restore is known to give; index 0: no account
        self.lost_ns = 0  # when the archive was last found to have lost that state
        self.answer = Answer(0)
        self.is_prepared = False  # The archive was found to be new, or this bank's.
        self._source = source
        self._catalog = catalog
        self._clocks = clocks
        self._notes = notes
        self._warn = warn
        self._interval_s = interval_s
        self._last_ticket = 0
        self._final_ticket: float = inf
        self._prepared: tuple[ArchiveComparison | None, float] = None, -inf  # what `prepare` has read, and when
        self._judged_ticket = 0  # the last one from before the bank was compared with the archive
        self._dormant_until_s = -inf

    def prepare(self) -> Work[bool]:
        """Check the archive. `ship` does so, too. This job is for a shipper that waits for the lock of its folder."""
        self._prepared = (yield from self._accept_archive()), self._clocks.monotonic_s()
        return False

    def request(self) -> int:
        """Ship all that the bank has acknowledged by now, without waiting for the interval. Return the ticket."""
        self._last_ticket += 1
        return self._last_ticket

    def finish(self) -> None:
        """Do as `request` does, and also renew CURRENT. `is_finished` says when both are done."""
        self._final_ticket = self.request()

    @property
    def is_finished(self) -> bool:
        return self.answer.ticket >= self._final_ticket

    @property
    def covered(self) -> Point | None:
        """The state of `restorable`, with the last time at which it was the bank's newest. Any thread may ask."""
        restorable, shipment = self.restorable, self.shipment
        stored = None if shipment is None else shipment.buffer.stored
        return stored if stored and restorable and stored.index == restorable.index else restorable

    @property
    def owes_base(self) -> bool:
        return self.bases.is_due(self.shipment)

    def save_base(self) -> Work[bool]:
        return self.bases.save(self.shipment)

    # Reading

    def read(self) -> Work[bool]:
        shipment = self.shipment
        if shipment is None or shipment.has_ended or shipment.buffer.is_full:
            return False
        end, ticket = shipment.buffer.end, self._last_ticket
        asked_s, asked_ns = self._clocks.monotonic_s(), self._clocks.wall_ns()
        page = yield from io_step(partial(self._source.read_log, end.index))
        if (shipment.buffer.end.index, shipment.buffer.end.digest) != (end.index, end.digest):  # `ship` has skipped.
            return True
        if relation_of(end, page) is not Relation.CONTINUES:
            shipment.has_ended = True
            return False
        shipment.buffer.add(page, asked_ns)
        shipment.read_at_s = asked_s
        has_new_tickets = self._last_ticket > self._last_read_ticket(shipment)
        if ticket > self._last_read_ticket(shipment):
            shipment.goals.append(Goal(ticket, page.applied_index))
        is_busy = shipment.buffer.end.index < page.applied_index or sum(map(len, page.bodies)) >= BUSY_PAGE_BYTES
        return is_busy or has_new_tickets

    def _last_read_ticket(self, shipment: Shipment) -> int:
        return shipment.goals[-1].ticket if shipment.goals else self.answer.ticket

    # Shipping

    def ship(self) -> Work[bool]:
        if (shipment := self.shipment) is None:
            return (yield from self._join())
        if shipment.damage is not None:
            self._warn(f"{self._catalog.store.location} is damaged: {shipment.damage}")
            self.joiner.damaged, self.shipment = shipment.timeline, None
            self._note_loss()
            return True
        if shipment.is_behind(position := self._notes.position()):
            shipment.skip_to(position)
            self._note_restorable(shipment)
        ticket = shipment.stored_ticket
        must_renew, must_put = self._is_renewal_due(shipment, ticket), self._is_put_due(shipment)
        if not (ticket or must_renew or must_put):
            if shipment.has_ended:
                self._drop_shipment()
            return shipment.has_ended
        if not (yield from self._verify_timeline(shipment, ticket, must_renew=must_renew, must_put=must_put)):
            self._drop_shipment()
            return True
        if must_renew:
            yield from self._renew(shipment)
        if ticket:
            self._confirm(shipment, ticket)
        if must_put:
            yield from self._put(shipment)
        return True

    def _drop_shipment(self) -> None:
        """Only the shipment knows how recently an idle bank was covered. Without that, the store would seem slow."""
        self.restorable, self.shipment = self.covered, None

    def _accept_archive(self) -> Work[ArchiveComparison | None]:
        ticket, asked_ns = self._last_ticket, self._clocks.wall_ns()
        comparison = yield from self.joiner.prepare()
        self.is_prepared, self._judged_ticket = True, ticket
        if comparison is None:  # A bank without an account has nothing to lose.
            self.restorable, self.answer = Point(0, UNKNOWN_DIGEST, seen_ns=asked_ns), Answer(ticket)
        return comparison

    def _join(self) -> Work[bool]:
        if (yield from self._stays_dormant()):
            return False
        (comparison, prepared_at_s), self._prepared = self._prepared, (None, -inf)
        if comparison is None or self._clocks.monotonic_s() > prepared_at_s + FRESH_S:
            comparison = yield from self._accept_archive()
        self.joiner.dormant_at = None
        if comparison is not None and self.joiner.stays_dormant(comparison):
            self.joiner.dormant_at, self._dormant_until_s = comparison.now, self._clocks.monotonic_s() + RENEW_S
            self.answer = Answer(self._judged_ticket, comparison.now, self.joiner.conflict)
            return True
        if comparison is None or (timeline := (yield from self.joiner.join(comparison))) is None:
            return False
        base = max(timeline.bases, default=0)
        self.shipment = Shipment(
            timeline.number,
            Buffer(timeline.end),
            timeline.last_object,
            timeline.last_serial or 0,
            base,
            is_audited=not base,
            site=timeline.site,
        )
        if not base and (timeline.origin is None or timeline.origin.reason not in ("gap", "restart")):
            self._note_loss()
        self._notes.note_position(self.shipment.position)
        return True

    def _stays_dormant(self) -> Work[bool]:
        """A client's write or a ticket wakes a dormant bank, and so does the time for the next look at the archive."""
        if (before := self.joiner.dormant_at) is None:
            return False
        now, _ = yield from newest_since(self._source, before, self._clocks.wall_ns())
        if now.last_write != before.last_write:
            return False  # `dormant_at` stays, or the write would count as stored if the store is down now.
        self.joiner.dormant_at = now
        if self.joiner.conflict is None:
            self.restorable = now
        return self.answer.ticket == self._last_ticket and self._clocks.monotonic_s() < self._dormant_until_s

    def _is_put_due(self, shipment: Shipment) -> bool:
        waiting = shipment.buffer
        # The last read fails if the nodes have stopped first. What was read before must not wait for it.
        lacks_last_read = self._last_read_ticket(shipment) < self._final_ticket < inf
        is_urgent = shipment.has_ended or lacks_last_read or waiting.size_bytes >= buffer.OBJECT_BYTES
        goal_index = shipment.goals[-1].log_index if shipment.goals else 0
        is_awaited = waiting.stored.index < max(goal_index, self.bases.awaited_index)
        is_time = self._clocks.monotonic_s() >= shipment.put_at_s + self._interval_s
        return bool(waiting.size_bytes) and (is_urgent or is_awaited or is_time)

    def _is_renewal_due(self, shipment: Shipment, ticket: int) -> bool:
        if not shipment.is_restorable or shipment.read_at_s == -inf:
            return False
        is_time = self._clocks.monotonic_s() >= shipment.renewed_at_s + RENEW_S
        return is_time or (ticket >= self._final_ticket and not self.is_finished)

    def _verify_timeline(self, shipment: Shipment, ticket: int, *, must_renew: bool, must_put: bool) -> Work[bool]:
        """Return whether the timeline is still the bank's own, and ends where this shipper has left it."""
        looks = [self.joiner.has_news(shipment.timeline, is_thorough=bool(ticket) or must_renew)]
        if must_renew or ticket:  # A copy of the bank may have continued the timeline while this bank was idle.
            looks.append(self._catalog.has(objects.log_name(shipment.timeline, shipment.buffer.stored.index + 1)))
        is_intact, *news = yield from together(self._look_for_loss(shipment, ticket, must_renew or must_put), *looks)
        if not is_intact:  # The next join finds out whether that is damage, or the work of a prune.
            self._note_loss()
            return False
        return not any(news) or (yield from self.joiner.review(shipment.timeline))

    def _look_for_loss(self, shipment: Shipment, ticket: int, must_write: bool) -> Work[bool]:
        """Return whether nothing is lost. The look before a ticket's put also serves its confirmation."""
        if not must_write and ticket <= shipment.intact_for_ticket:
            return True
        last_ticket = self._last_ticket
        if not (yield from is_stored(self._catalog, shipment.position)):
            return False
        shipment.intact_for_ticket = last_ticket
        return True

    def _put(self, shipment: Shipment) -> Work[None]:
        before, part, began_s = shipment.buffer.stored, shipment.buffer.next_object(), self._clocks.monotonic_s()
        first = before.index + 1
        # No earlier serial is as large as `first`. So after objects without serials, no count matches by chance.
        summary = LogSummary(before, part.end, shipment.base, serial=shipment.serial + 1 if shipment.serial else first)
        data = yield from io_step(partial(objects.encode_log, summary, part.terms, part.types, part.bodies))
        if (yield from self._catalog.create(objects.log_name(shipment.timeline, first), data)):
            self.counters.log_objects += 1
            self.counters.stored_bytes += len(data)
            shipment.put_at_s = began_s
            if part.end.last_write != before.last_write and shipment.site != self._notes.site:
                # `list` must name the folder that wrote last, or an operator would stop the wrong bank.
                shipment.site, shipment.renewed_at_s = self._notes.site, -inf
        elif (other := (yield from self._same_entries(shipment, first))) is not None:
            summary = other
        else:
            if not shipment.is_behind(self._notes.position()):  # Otherwise the next round skips the object.
                self._drop_shipment()
            return
        shipment.buffer.drop_through(summary.end)
        shipment.last_object, shipment.serial = first, summary.serial
        shipment.objects_since_base += 1
        self._notes.note_position(shipment.position)
        self._note_restorable(shipment)

    def _same_entries(self, shipment: Shipment, first: int) -> Work[LogSummary | None]:
        """Return the head of an object that exists already, if the buffer proves that it has this bank's entries."""
        try:
            summary = yield from self._catalog.summary(shipment.timeline, first)
        except ArchiveDamaged:
            return None
        return summary if shipment.buffer.digest_at(summary.end.index) == summary.end.digest else None

    def _renew(self, shipment: Shipment) -> Work[None]:
        current = Current(
            shipment.buffer.stored, shipment.last_object, shipment.base, shipment.site or self._notes.site
        )
        yield from self._catalog.replace(objects.current_name(shipment.timeline), objects.encode(current))
        shipment.renewed_at_s = self._clocks.monotonic_s()
        self._note_restorable(shipment)

    def _confirm(self, shipment: Shipment, ticket: int) -> None:
        while shipment.goals and shipment.goals[0].ticket <= ticket:
            shipment.goals.popleft()
        self._note_restorable(shipment)
        self.answer = Answer(ticket, shipment.buffer.stored, self.joiner.conflict, shipment.timeline)

    def _note_restorable(self, shipment: Shipment) -> None:
        if shipment is self.shipment and shipment.is_restorable and self.joiner.conflict is None:
            self.restorable = shipment.buffer.stored

    def _note_loss(self) -> None:
        if self.restorable is not None:
            self.restorable, self.lost_ns = None, self._clocks.wall_ns()
