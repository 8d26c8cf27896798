"""Copy the log that another instance stores into a standby's node, and claim the archive when the node needs it.

ownership.py has the terms and the rules. A `Follower` lasts until its node owns the archive, or until something happens
for which the bank must be compared with the archive again (joining.py).

Invariant: a round confirms or claims only after a check that no prune had freed the names that it has read. An owner
that has slept for long may store an object under such a name, and it belongs to no history.
"""

from collections.abc import Iterator, Sequence
from enum import Enum, auto
from functools import partial
from math import inf
from typing import Final, NamedTuple

import attrs

from bankd.core.ledger.queries import LogPage
from bankd.core.raft.messages import Entry
from bankd.errors import ArchiveDamaged, ArchiveUnusable, BankError, NodeError
from bankd.shipper.joining import Joiner
from bankd.shipper.notes import Notes, Position, Tenure
from bankd.shipper.ownership import (
    AHEAD_S,
    GRACE_S,
    RENEW_S,
    SETTLING_S,
    SILENT_S,
    Holder,
    Watch,
    denial_of_claim,
    holder_of,
    must_claim,
    new_owner,
    wrong_clock,
)
from bankd.shipper.shipment import is_base_stored
from bankd.shipper.source import NO_ENTRIES, Clocks, LogSource
from bankd.storage.archive import objects
from bankd.storage.archive.catalog import Catalog
from bankd.storage.archive.objects import Current, LogSummary, ObjectMissing, Owner
from bankd.storage.archive.probe import read_clock
from bankd.storage.archive.timelines import Timeline
from bankd.storage.archive.together import together
from bankd.storage.replica.jobs import Work, io_step
from bankd.values.backup_tickets import FollowArchive, Standing
from bankd.values.copies import evolve

LOOK_S: Final = 1.0  # how often an idle standby looks for the next log object
AT_ONCE: Final = 8  # log objects that are fetched together
BATCH_OBJECTS: Final = 64  # A round gives the node about this many log objects at most,
BATCH_BYTES: Final = 8 << 20  # or this many bytes.
CALL_BYTES: Final = 1 << 20  # of the entries in one call to the node; a larger entry goes alone
CLAIM_TRIES: Final = 32  # in one round
DENIED_S: Final = 30.0  # After the store has refused a claim, reads do not try another for so long.


class Step(Enum):
    """How a round has ended."""

    IDLE = auto()
    MOVED = auto()  # The next round should follow at once.
    CHECKED = auto()  # The node has all that the archive had at the start of the round.
    OWNS = auto()
    LEFT = auto()  # The bank must be compared with the archive.


class _Fetched(NamedTuple):
    summary: LogSummary
    entries: Sequence[Entry]


@attrs.define(eq=False)
class Follower:
    """Follows `timeline`, as it was read earlier, from `position` on. The node's log ends there."""

    _source: LogSource
    _catalog: Catalog
    _clocks: Clocks
    _notes: Notes
    _joiner: Joiner
    timeline: Timeline
    position: Position
    denial: NodeError | None = None  # why the last round has not claimed the archive, if that is final
    grace_until_s: float = inf  # set when the node owns the archive
    _claimed: tuple[int, float] | None = None  # the index of this follower's claim, and when its grace ends
    _look_at_s: float = -inf
    _check_at_s: float = -inf
    _denied_until_s: float = -inf
    _watch: Watch = attrs.Factory(Watch)

    def follow(self, *, is_asked: bool) -> Work[Step]:
        """Do one round. `is_asked` says that a ticket waits. Raises as the `Catalog` and the `LogSource` do."""
        now_s = self._clocks.monotonic_s()
        if not is_asked and now_s < self._look_at_s:
            return Step.IDLE
        self._look_at_s = now_s + LOOK_S
        try:
            return (yield from self._follow(must_check=is_asked or now_s >= self._check_at_s))
        except ArchiveDamaged:
            return Step.LEFT

    def _follow(self, *, must_check: bool) -> Work[Step]:
        page = yield from io_step(partial(self._source.read_log, NO_ENTRIES))
        if not page.instance:
            return Step.LEFT
        fetched, is_at_end = yield from self._fetch()
        self._watch.note_look(self._clocks.monotonic_s())
        if not fetched and not must_check:
            return Step.CHECKED if self._is_at_position(page) and self.position.base else Step.LEFT
        # No name after the newest base is free while that base exists. An older base may have arrived after a prune.
        newest_base = max([self.position.base, *self.timeline.bases[-1:]])
        is_intact, has_news, current = yield from together(
            is_base_stored(self._catalog, attrs.evolve(self.position, base=newest_base)),
            self._joiner.has_news(self.timeline.number, is_thorough=True),
            self._catalog.current(self.timeline.number),
        )
        self._check_at_s = self._clocks.monotonic_s() + RENEW_S
        if not is_intact or has_news or not all(map(self._may_follow, fetched)):
            return Step.LEFT
        if self._misses_known_end(fetched, is_at_end):
            return Step.LEFT
        if not ((yield from self._adopt(page, fetched)) if fetched else self._is_at_position(page)):
            return Step.LEFT
        bases = [self.position.base, *self.timeline.bases[-2:], 0 if current is None else current.base]
        self.position = attrs.evolve(self.position, base=max(one for one in bases if one <= self.position.end.index))
        if not is_at_end:
            self._look_at_s = -inf
            return Step.MOVED
        if fetched and page.standing == Standing.EXPIRES:  # The new entries may have that expiry.
            standing = (yield from io_step(partial(self._source.read_log, NO_ENTRIES))).standing
            page = evolve(page, standing=standing)
        return (yield from self._decide(page, current))

    def _is_at_position(self, page: LogPage) -> bool:
        return (page.applied_index, page.digest) == (self.position.end.index, self.position.end.digest)

    def _may_follow(self, one: _Fetched) -> bool:
        """Return False for a seal, and for a new object of a writer that may be paying without waiting."""
        is_known = one.summary.end.index <= self.timeline.end.index
        return not one.summary.is_seal and (is_known or one.summary.owner is not None)

    def _misses_known_end(self, fetched: list[_Fetched], is_at_end: bool) -> bool:
        """Return whether the objects stop before the end that `timeline` had, or pass it by.

        A prune has then freed names on the way to the newest base, so a free name is not the end of the log.
        """
        known = self.timeline.end
        if self.position.end.index >= known.index:
            return False
        reached = next((one.summary.end for one in fetched if one.summary.end.index >= known.index), None)
        return is_at_end if reached is None else (reached.index, reached.digest) != (known.index, known.digest)

    # Copying

    def _fetch(self) -> Work[tuple[list[_Fetched], bool]]:
        """Return the next log objects, and whether the name after them was free."""
        fetched: list[_Fetched] = []
        end, size_bytes = self.position.end.index, 0
        listed: list[int] = []
        may_list = self._catalog.store.lists_ranges
        while len(fetched) < BATCH_OBJECTS and size_bytes < BATCH_BYTES:
            # Only an object says where the next one begins. With a listing, several can be fetched at once.
            if len(fetched) == 2 and may_list:
                may_list = False  # If a prune has deleted the third object, each listing would lead here again.
                listed = yield from self._catalog.log_objects(self.timeline.number, end)
            firsts = [end + 1, *[first for first in listed if first > end + 1][: AT_ONCE - 1]]
            for one in (yield from together(*map(self._object, firsts))):
                if one is None and len(firsts) == 1:
                    return fetched, True
                if one is None or one.summary.before.index != end:  # A listing may miss a new object.
                    listed = []
                    break
                fetched.append(one)
                end = one.summary.end.index
                size_bytes += sum(len(entry.body) for entry in one.entries)
        return fetched, False

    def _object(self, first: int) -> Work[_Fetched | None]:
        name = objects.log_name(self.timeline.number, first)
        try:
            data = yield from self._catalog.log_object(name)
        except ObjectMissing:
            return None
        return _Fetched(*(yield from io_step(partial(objects.decode_log, name, data))))

    def _adopt(self, page: LogPage, fetched: list[_Fetched]) -> Work[bool]:
        """Give the node the entries that it lacks, and return whether it then has the archive's last state.

        Another shipper of the folder may have given it some of them.
        """
        end = fetched[-1].summary.end
        index, digest = page.applied_index, page.digest
        known = {point.index: point.digest for one in fetched for point in (one.summary.before, one.summary.end)}
        if known.get(index) != digest:
            return False
        try:
            for part in _in_calls([entry for one in fetched for entry in one.entries if entry.index > index]):
                types, bodies = tuple(entry.type for entry in part), tuple(entry.body for entry in part)
                request = FollowArchive(page.instance, index, digest, types, bodies)
                digest = yield from io_step(partial(self._source.follow_archive, request))
                index += len(part)
        except BankError as error:
            if error.reason != "CANNOT_FOLLOW":
                raise
            return False
        if digest != end.digest:
            return False
        for one in fetched:
            self.position = self.position.after(one.summary)
        self._notes.note_position(self.position)
        return True

    # Taking over

    def _decide(self, page: LogPage, current: Current | None) -> Work[Step]:
        """Decide what a standby does that has the whole log."""
        last, tenure, now_ns = self.position, self._notes.tenure(), self._clocks.wall_ns()
        owner = last.owner
        if owner is not None and owner.id == page.instance:
            # Without a response to its put, or in another shipper, it is only known that the claim was made by now.
            index, until_s = self._claimed or (0, inf)
            self.grace_until_s = until_s if index == last.end.index else self._clocks.monotonic_s() + GRACE_S
            self._claimed = last.end.index, self.grace_until_s
            yield from self._joiner.probe_once()
            return Step.OWNS
        sign = current if current is not None and current.end.index == last.end.index else None
        is_closed = sign is not None and sign.is_closed
        end = attrs.evolve(last.end, seen_ns=max(last.end.seen_ns, 0 if sign is None else sign.end.seen_ns))
        is_gone = self._watch.is_gone((end.index, end.seen_ns))
        holder = holder_of(owner, end, is_closed=is_closed or is_gone, now_ns=now_ns, own=tenure)
        if holder is Holder.KEEPER:
            return Step.LEFT  # It is replaced.
        standing = Standing(page.standing)
        if standing is Standing.EXPIRES and owner is not None and now_ns - owner.since_ns < SETTLING_S * 1e9:
            standing = Standing.READS  # The owner is about to record that expiry.
        self.denial = None
        if owner is not None and holder is Holder.PAYER and standing is Standing.WRITES:
            self.denial = denial_of_claim(owner, self._notes.site, now_ns)
        is_optional = standing <= Standing.READS
        is_denied = self.denial is not None or (is_optional and self._clocks.monotonic_s() < self._denied_until_s)
        # The folder's last host was the payer. Without a claim it would fall silent, and its predecessor would go on.
        goes_on = owner is not None and owner.id == tenure.id and owner.has_paid and tenure.rank > 0 and not is_closed
        is_due = must_claim(standing, holder) or (goes_on and standing is Standing.FOLLOWS)
        if last.base and (is_denied or not is_due):
            return Step.CHECKED
        successor = self._successor(page.instance, standing, holder, is_closed=is_closed, goes_on=goes_on)
        has_lease = owner is not None and not (sign is not None and sign.has_no_lease)
        try:
            if standing is Standing.EXPIRES and holder is not Holder.NOBODY:
                yield from self._require_right_clock(has_sign=sign is not None)
            if not has_lease:  # Otherwise the owner has tested the store, and this shipper does so during the grace.
                yield from self._joiner.probe_once()
            yield from self._claim(successor, has_lease=has_lease, may_race=not is_optional)
        except ArchiveUnusable as error:
            if not last.base:
                raise
            self.denial, self._denied_until_s = error, self._clocks.monotonic_s() + DENIED_S  # as with a read-only key
            return Step.CHECKED
        self._look_at_s = -inf
        return Step.MOVED

    def _successor(self, instance: int, standing: Standing, holder: Holder, *, is_closed: bool, goes_on: bool) -> Owner:
        """Return the owner for this instance's claim. `goes_on` says that only the folder's host has changed."""
        owner, tenure = self.position.owner, self._notes.tenure()
        is_taken = owner is not None and not is_closed and owner.id != tenure.id
        successor = new_owner(
            instance,
            self._notes.site,
            self._clocks.wall_ns(),
            tenure.rank_at(self.position.end.index),
            after=owner,
            is_taken=is_taken,
            wants_to_pay=standing is Standing.WRITES,
        )
        has_returned = owner.has_returned if owner and goes_on else holder is Holder.PAYER and tenure.rank > 0
        return attrs.evolve(successor, has_paid=goes_on, has_returned=has_returned)

    def _require_right_clock(self, *, has_sign: bool) -> Work[None]:
        """Raise ArchiveUnusable if this clock is ahead of the store's, unless that shows the owner to be gone."""
        last, now_ns = self.position, self._clocks.wall_ns()
        store_ns = yield from read_clock(self._catalog)
        if (ahead_s := (now_ns - store_ns) / 1e9) <= AHEAD_S:
            return
        if has_sign or last.last_object:
            name = (
                objects.current_name(last.timeline) if has_sign else objects.log_name(last.timeline, last.last_object)
            )
            if store_ns - (yield from self._catalog.stored_ns(name)) > SILENT_S * 1e9:
                return
        raise wrong_clock(ahead_s, self._notes.site)

    def _claim(self, successor: Owner, *, has_lease: bool, may_race: bool) -> Work[None]:
        """Try to store a claim. The next round finds it like any other object.

        A busy owner takes two round trips for each object. So a try gets the object that it may lose to along with its
        put, takes one round trip, and soon comes first.
        """
        last = self.position
        for _ in range(CLAIM_TRIES):
            end = attrs.evolve(last.end, index=last.end.index + 1)
            claim = LogSummary(last.end, end, last.base, serial=last.next_serial, owner=successor)
            put = self._catalog.create(objects.log_name(last.timeline, end.index), objects.encode_noop(claim))
            is_stored, other = yield from together(put, self._summary(end.index))
            if is_stored:
                self._claimed = end.index, self._clocks.monotonic_s() + (GRACE_S if has_lease else 0.0)
                self._notes.note_tenure(Tenure(successor.id, self._notes.tenure().rank))
                return
            other = other or (yield from self._summary(end.index))
            if not may_race or other is None or other.is_seal or other.owner is None or other.owner != last.owner:
                return  # The decision to claim was made about another owner.
            last, has_lease = last.after(other), True

    def _summary(self, first: int) -> Work[LogSummary | None]:
        try:
            return (yield from self._catalog.summary(self.timeline.number, first))
        except ObjectMissing:
            return None


def _in_calls(entries: Sequence[Entry]) -> Iterator[Sequence[Entry]]:
    start = size_bytes = 0
    for at, entry in enumerate(entries):
        if at > start and size_bytes + len(entry.body) > CALL_BYTES:
            yield entries[start:at]
            start, size_bytes = at, 0
        size_bytes += len(entry.body) + 16
    if entries:
        yield entries[start:]
