"""Decide what a shipper reads from the bank and puts into the archive, and when.

There are three jobs, so that none waits for another:

    read         asks the bank for the entries after the buffer
    ship         joins a timeline, puts the buffer into log objects, and renews CURRENT
    save_base    stores a snapshot and its history files, when a timeline begins and then from time to time

Each call does one round of its job as `Work` (storage/replica/jobs.py), and returns whether the next round should
follow at once. The jobs take turns only at their steps. Any step may raise, and the next round then tries again.

There is no lease. A log object is named by its first index, and is written with "create only". So of two shippers only
one creates it. The other compares the digests, and goes on after it. A put whose answer was lost is the same case.

Invariant: a base is stored only after its history files, and after the timeline's log has reached it.
Invariant: CURRENT is written only after a base, and never names more than the log has.
"""

from functools import partial
from math import inf
from typing import Final

import attrs

from bankd.errors import ArchiveDamaged
from bankd.server.shipper import buffer
from bankd.server.shipper.buffer import Buffer
from bankd.server.shipper.joining import Joiner, Relation, relation_of
from bankd.server.shipper.source import Clocks, Source, State
from bankd.storage.archive import objects
from bankd.storage.archive.catalog import Catalog
from bankd.storage.archive.objects import Current, LogSummary, Point
from bankd.storage.history.format import file_name
from bankd.storage.replica.jobs import Work, blocking

INTERVAL_S: Final = 1.0
INTERVAL_S_MIN: Final = 0.1
INTERVAL_S_MAX: Final = 3600.0
RENEW_S: Final = 30.0  # between two writes of CURRENT
BUSY_PAGE_BYTES: Final = 1 << 20  # A bank that writes so much between two reads keeps its log for less than a second.

# A base is due after any of these. They bound the time of a restore.
BASE_ROWS: Final = 1_000_000
BASE_OBJECTS: Final = 10_000
BASE_AGE_NS: Final = 86_400 * 10**9


def check_interval(name: str, interval_s: float) -> None:
    """Raise ValueError unless a user's setting with this name is a possible time between two log objects."""
    if not isinstance(interval_s, int | float) or not INTERVAL_S_MIN <= interval_s <= INTERVAL_S_MAX:
        raise ValueError(f"{name} must be {INTERVAL_S_MIN:g} to {INTERVAL_S_MAX:g} seconds, not {interval_s!r}")


@attrs.define(eq=False)
class Shipment:
    """The work on one timeline. A job keeps its own reference, because `ship` may leave the timeline at any step."""

    timeline: int
    buffer: Buffer
    last_object: int
    base: int  # the index of the newest base that the stored log has reached, or 0
    reason: str  # why the timeline began, if that was just now
    has_ended: bool = False  # The bank or the archive cannot continue it.
    read_at_s: float = -inf  # when the last read began that continued the buffer
    goal: int | None = None  # the bank's index after `finish`
    put_at_s: float = -inf
    renewed_at_s: float = -inf
    at_base: Point | None = None  # the state at about the base; None: not looked up yet
    objects_since_base: int = 0


@attrs.define
class Counters:
    log_objects: int = 0
    bases: int = 0
    stored_bytes: int = 0


class Shipper:
    """The state that the three jobs share. They raise as the `Source`, the `Catalog` and the `Joiner` do."""

    def __init__(self, source: Source, catalog: Catalog, clocks: Clocks, interval_s: float = INTERVAL_S) -> None:
        self.shipment: Shipment | None = None
        self.counters = Counters()
        self.restorable: Point | None = None  # the newest state that is known to be in a timeline with a base
        self.base_progress = (0, 0)  # how many history files of a base are stored, and how many were missing
        self.is_prepared = False  # The archive was found to be new, or this bank's.
        self.is_finished = False
        self._source = source
        self._catalog = catalog
        self._clocks = clocks
        self._interval_s = interval_s
        self._joiner = Joiner(source, catalog, clocks)
        self._is_finishing = False
        self._was_interrupted = False  # The last round of `ship` raised.
        self._fetched: tuple[Shipment, State, float] | None = None  # a base that waits for the log, and since when

    def prepare(self) -> Work[bool]:
        """Check the archive. `ship` does so, too. This job is for a shipper that waits for its turn to work."""
        yield from self._joiner.prepare()
        self.is_prepared = True
        return False

    def finish(self) -> None:
        """Ship all that the bank has acknowledged by now without waiting for the interval, and set `is_finished`."""
        self._is_finishing = True

    # Reading

    def read(self) -> Work[bool]:
        shipment = self.shipment
        if shipment is None or shipment.has_ended or shipment.buffer.is_full:
            return False
        end, is_final = shipment.buffer.end, self._is_finishing
        asked_s, asked_ns = self._clocks.monotonic_s(), self._clocks.wall_ns()
        page = yield from blocking(partial(self._source.read_log, end.index))
        if relation_of(end, page) is not Relation.CONTINUES:
            shipment.has_ended = True
            return False
        shipment.buffer.add(page, asked_ns)
        shipment.read_at_s = asked_s
        if is_final and shipment.goal is None:
            shipment.goal = page.applied_index
        return shipment.buffer.end.index < page.applied_index or sum(map(len, page.bodies)) >= BUSY_PAGE_BYTES

    # Shipping

    def ship(self) -> Work[bool]:
        if (shipment := self.shipment) is None:
            return (yield from self._join())
        must_put, must_renew = self._is_put_due(shipment), self._is_renewal_due(shipment)
        if not must_put and not must_renew:
            if shipment.has_ended:
                self.shipment = None
            return shipment.has_ended
        # After an outage, another shipper may have given the timeline up. If it grew then, it would look like a fork.
        may_have_moved = must_renew or self._was_interrupted or shipment.has_ended
        self._was_interrupted = True
        if (may_have_moved and (yield from self._joiner.has_moved())) or not (yield from self._is_kept(shipment)):
            self.shipment = None
        elif must_renew:
            yield from self._renew(shipment)
        else:
            yield from self._put(shipment)
        self._was_interrupted = False
        return True

    def _join(self) -> Work[bool]:
        is_final = self._is_finishing
        has_account = yield from self._joiner.prepare()
        self.is_prepared = True
        if not has_account:
            self.is_finished = is_final
        elif (timeline := (yield from self._joiner.join())) is not None:
            base = max(timeline.bases, default=0)
            reason = "" if base or timeline.origin is None else timeline.origin.reason
            self.shipment = Shipment(timeline.number, Buffer(timeline.end), timeline.last_object, base, reason)
        return self.shipment is not None

    def _is_put_due(self, shipment: Shipment) -> bool:
        waiting = shipment.buffer
        # The last read fails if the nodes have stopped first. What was read before must not wait for it.
        lacks_last_read = self._is_finishing and shipment.goal is None
        is_urgent = shipment.has_ended or lacks_last_read or waiting.size_bytes >= buffer.OBJECT_BYTES
        is_awaited = waiting.stored.index < max(shipment.goal or 0, self._fetched[1].log_index if self._fetched else 0)
        is_time = self._clocks.monotonic_s() >= shipment.put_at_s + self._interval_s
        return bool(waiting.size_bytes) and (is_urgent or is_awaited or is_time)

    def _is_renewal_due(self, shipment: Shipment) -> bool:
        if not shipment.base or shipment.read_at_s == -inf:
            return False
        is_time = self._clocks.monotonic_s() >= shipment.renewed_at_s + RENEW_S
        return is_time or (self._has_shipped_all(shipment) and not self.is_finished)

    def _has_shipped_all(self, shipment: Shipment) -> bool:
        return shipment.goal is not None and shipment.buffer.stored.index >= shipment.goal

    def _is_kept(self, shipment: Shipment) -> Work[bool]:
        """Return whether the log is certainly not pruned where this shipper continues it.

        "Create only" would not stop a shipper that is far behind from filling the names that a prune has freed.
        """
        had_base = bool(shipment.base)
        if had_base and (yield from self._catalog.has(objects.base_name(shipment.timeline, shipment.base))):
            return True
        bases = yield from self._catalog.bases(shipment.timeline)
        return _adopt_base(shipment, bases) or not (had_base or bases)

    def _put(self, shipment: Shipment) -> Work[None]:
        before, part, began_s = shipment.buffer.stored, shipment.buffer.next_object(), self._clocks.monotonic_s()
        summary, first = LogSummary(before, part.end, shipment.base), before.index + 1
        data = yield from blocking(partial(objects.encode_log, summary, part.terms, part.types, part.bodies))
        if (yield from self._create(objects.log_name(shipment.timeline, first), data)):
            self.counters.log_objects += 1
            shipment.put_at_s, end = began_s, part.end
        elif (other_end := (yield from self._end_of_other(shipment, first))) is not None:
            end = other_end
        else:
            self.shipment = None
            return
        shipment.buffer.drop_through(end)
        shipment.last_object = first
        shipment.objects_since_base += 1
        if shipment.base:
            self.restorable = end

    def _end_of_other(self, shipment: Shipment, first: int) -> Work[Point | None]:
        """Return the end of an object that exists already, if the buffer proves that it has this bank's entries."""
        try:
            end = (yield from self._catalog.summary(shipment.timeline, first)).end
        except ArchiveDamaged:
            return None
        own = shipment.buffer.digest_at(end.index)
        if own not in (None, end.digest):
            self._joiner.differing.add(shipment.timeline)
        return end if own == end.digest else None

    def _renew(self, shipment: Shipment) -> Work[None]:
        current, is_final = (
            Current(shipment.buffer.stored, shipment.last_object, shipment.base),
            self._has_shipped_all(shipment),
        )
        yield from self._catalog.replace(objects.current_name(shipment.timeline), objects.encode(current))
        shipment.renewed_at_s = self._clocks.monotonic_s()
        self.restorable = current.end
        self.is_finished |= is_final

    def _create(self, name: str, data: bytes) -> Work[bool]:
        is_created = yield from self._catalog.create(name, data)
        self.counters.stored_bytes += len(data) if is_created else 0
        return is_created

    # Bases

    @property
    def owes_base(self) -> bool:
        """Whether a base is due, or that is not known yet."""
        if (shipment := self.shipment) is None or shipment.has_ended:
            return False
        if not shipment.base or shipment.at_base is None:
            return True
        then, now = shipment.at_base, shipment.buffer.stored
        is_old = now.time_ns - then.time_ns >= BASE_AGE_NS and now.digest != then.digest
        is_far = now.rows - then.rows >= BASE_ROWS or shipment.objects_since_base >= BASE_OBJECTS
        return now.index > shipment.base and (is_old or is_far)

    def save_base(self) -> Work[bool]:
        if self._fetched is not None:
            return (yield from self._store_base(*self._fetched))
        if (shipment := self.shipment) is None or not self.owes_base:
            return False
        _adopt_base(shipment, (yield from self._catalog.bases(shipment.timeline)))  # Another shipper may have saved it.
        if shipment.base and shipment.at_base is None:
            yield from self._measure_from_base(shipment)
        else:
            yield from self._fetch_base(shipment)
        return True

    def _measure_from_base(self, shipment: Shipment) -> Work[None]:
        """Look up how much has happened since the base, so that restarts of the shipper do not put the next one off."""
        later = yield from self._catalog.log_objects(shipment.timeline, shipment.base)
        shipment.objects_since_base = len(later)
        try:
            first = (yield from self._catalog.summary(shipment.timeline, later[0])) if later else None
        except ArchiveDamaged:
            first, shipment.objects_since_base = None, BASE_OBJECTS  # A restore needs a base after the damage.
        shipment.at_base = shipment.buffer.stored if first is None else first.before

    def _fetch_base(self, shipment: Shipment) -> Work[None]:
        # A snapshot on request makes the node drop a part of its log. So any that is half of the way here will do.
        stored_index = shipment.buffer.stored.index
        at_least = (shipment.base + stored_index + 1) // 2 if shipment.base else stored_index
        state = yield from blocking(partial(self._source.state, at_least))
        fetched_at_s = self._clocks.monotonic_s()
        stored = set((yield from self._catalog.names(objects.FILES)))
        missing = [file for file in state.files if file_name(file) not in stored]
        for done, file in enumerate(missing, 1):
            data = yield from blocking(partial(self._source.history_file, file, state.log_index))
            yield from self._create(objects.history_name(file), data)
            self.base_progress = done, len(missing)
        self._fetched = shipment, state, fetched_at_s

    def _store_base(self, shipment: Shipment, state: State, fetched_at_s: float) -> Work[bool]:
        """Store a snapshot once it is certain to be a state of this timeline.

        Until the log has reached it, a copy of the bank may still continue the timeline in another way. And until a
        later read has continued the buffer, the snapshot itself may have come from a bank that replaced the first one.
        """
        is_proven = shipment.buffer.stored.index >= state.log_index and shipment.read_at_s > fetched_at_s
        if not is_proven and shipment is self.shipment:
            return False
        if is_proven and not (yield from self._is_kept(shipment)):
            shipment.has_ended = True
        elif is_proven and state.log_index > shipment.base:
            self.counters.bases += yield from self._create(
                objects.base_name(shipment.timeline, state.log_index), state.data
            )
            _adopt_base(shipment, [state.log_index])
        self._fetched = None
        return True


def _adopt_base(shipment: Shipment, bases: list[int]) -> bool:
    """Take note of the newest of these bases that the stored log has reached. Return whether there is one."""
    newest = max((index for index in bases if index <= shipment.buffer.stored.index), default=0)
    if newest and newest != shipment.base:
        shipment.base, shipment.at_base, shipment.renewed_at_s = newest, None, -inf
    return bool(newest)
