"""Decide what a shipper reads from the bank and puts into the archive, and when.

A `Shipment` is the state of the work on one timeline.

There are three jobs, so that none waits for another:

    read         asks the bank for the entries after the buffer
    ship         joins a timeline, puts the buffer into log objects, and renews CURRENT
    save_base    stores a snapshot and its history files, when a timeline begins and then from time to time (bases.py)

Each call does one round of its job as `Work` (storage/replica/jobs.py), and returns whether the next round should
follow at once. The jobs interleave only where they yield a step. Any step may raise, and the next round then retries.

Concurrent shippers need no lease. A log object is named by its first index, and is written with a conditional put that
fails if the name exists. So only one shipper creates it. The other checks by the digest that the object has the same
entries as its buffer, and continues after it. The retry of a put whose response was lost is handled in the same way.

A caller that waits for its writes to be archived gets a ticket. The next `read` maps all new tickets to the bank's
applied index. Once the archived log has reached that index, `ship` checks again that no other bank has taken over, and
confirms the tickets. That takes three round trips to the store: check, put, check.

An embedded bank that waits takes turns with its other instances (ownership.py). While another one owns the archive,
`ship` follows it (following.py), and there is no shipment.

Invariant: CURRENT is written only after a base, and never points beyond the stored log.
"""

from collections.abc import Callable
from functools import partial
from math import inf
from typing import Final, NamedTuple

import attrs

from bankd.errors import ArchiveDamaged, NodeError
from bankd.shipper import buffer
from bankd.shipper.bases import BaseSaver
from bankd.shipper.comparison import ArchiveComparison, Relation, relation_of
from bankd.shipper.evidence import newest_since
from bankd.shipper.following import Follower, Step
from bankd.shipper.joining import Joiner
from bankd.shipper.notes import Notes, Position, Tenure
from bankd.shipper.ownership import GRACE_S, RENEW_S, new_owner, renewal_s
from bankd.shipper.shipment import Counters, Goal, Shipment, is_base_stored, is_stored
from bankd.shipper.source import NO_ENTRIES, Clocks, LogSource
from bankd.shipper.succession import Way
from bankd.storage.archive import objects
from bankd.storage.archive.catalog import Catalog
from bankd.storage.archive.objects import UNKNOWN_DIGEST, Current, LogSummary, ObjectMissing, Point
from bankd.storage.archive.timelines import Timeline
from bankd.storage.archive.together import together
from bankd.storage.replica.jobs import Work, io_step
from bankd.values.backup_tickets import Standing

INTERVAL_S: Final = 1.0
INTERVAL_S_MIN: Final = 0.1
INTERVAL_S_MAX: Final = 3600.0
REPLACED_S: Final = 1.0  # between two comparisons of an instance that waits for its successor to pay, or to end
FRESH_S: Final = 1.0  # A shipper that gets the lock so soon after `prepare` does not read the archive again.
# After a page of this size, read again at once: a bank that writes so fast compacts its log within a second.
BUSY_PAGE_BYTES: Final = 1 << 20


def check_interval(name: str, interval_s: float) -> None:
    """Raise ValueError unless a user's setting with this name is a possible time between two log objects."""
    if not isinstance(interval_s, int | float) or not INTERVAL_S_MIN <= interval_s <= INTERVAL_S_MAX:
        raise ValueError(f"{name} must be {INTERVAL_S_MIN:g} to {INTERVAL_S_MAX:g} seconds, not {interval_s!r}")


class Answer(NamedTuple):
    """Confirms that the writes of all tickets up to `ticket` are stored.

    `conflict` is set if another copy of the bank ships to the same archive. A restore may then give that copy's
    history, without these writes.
    """

    ticket: int
    end: Point | None = None  # the state up to which the log is stored; None: the bank has no account
    conflict: NodeError | None = None
    timeline: int = 0  # the number of the timeline that has the writes; 0 if the shipper has joined none
    followed_index: int = 0  # The bank is a standby, and has the archive's log up to its end here; else 0.
    denial: NodeError | None = None  # why that standby may not take over


class Shipper:
    """The three jobs. They raise as the `LogSource`, the `Catalog` and the `Joiner` do.

    The shippers of processes that share a bank's folder also share `notes`, which record the latest stored position.

    With `repair`, the shipper begins a new timeline. It also replaces damaged history files, and a damaged BANK, the
    object that says whose archive this is.

    `fetch` replaces the bank by a copy from the archive, and blocks. Without it, an instance that has entries which the
    archive will never get is refused.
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
        fetch: Callable[[int], None] | None = None,
    ) -> None:
        self.shipment: Shipment | None = None  # None until a timeline is joined
        self.counters = Counters()
        self.joiner = Joiner(source, catalog, clocks, notes, warn, repair, can_fetch=fetch is not None)
        self.follower: Follower | None = None  # set while the bank is a standby
        self.is_fetching = False
        self.bases = BaseSaver(source, catalog, clocks, self.counters, repair)
        # The newest state that a restore is known to give. Its index is 0 if the bank has no account yet.
        self.restorable: Point | None = None
        self.lost_ns = 0  # when the archive was last found to have lost that state
        self.answer = Answer(0)  # the latest confirmation, which waiting callers poll
        self.is_prepared = False  # The archive was found to be new, or this bank's.
        self._fetch = fetch
        self._source = source
        self._catalog = catalog
        self._clocks = clocks
        self._notes = notes
        self._warn = warn
        self._interval_s = interval_s
        self._last_ticket = 0
        self._final_ticket: float = inf  # the ticket of `finish`; inf until that is called
        self._prepared: tuple[ArchiveComparison | None, float] = (None, -inf)  # what `prepare` has read, and when
        self._judged_ticket = 0  # the last ticket that was issued before the bank was compared with the archive
        self._dormant_until_s = -inf  # when an idle copy of the bank must be compared with the archive again (`_join`)
        self._compare_again_s = -inf  # the same for an instance that waits for its successor

    def prepare(self) -> Work[bool]:
        """Check that the archive is new or this bank's, without joining a timeline.

        A shipper runs this extra job while it waits for the lock of its folder. `ship` makes the same check.
        """
        comparison = yield from self._accept_archive()
        self._prepared = (comparison, self._clocks.monotonic_s())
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
        """The same state as `restorable`, but with an up-to-date timestamp. Thread-safe.

        The timestamp says when that state was last known to be the bank's newest. While the bank is idle, it advances
        only in the shipment's buffer.
        """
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
        """Add the bank's next page of entries to the buffer, and map new tickets to a log index (a `Goal`)."""
        shipment = self.shipment
        if shipment is None or shipment.has_ended or shipment.buffer.is_full:
            return False
        end = shipment.buffer.end
        ticket = self._last_ticket
        asked_s, asked_ns = self._clocks.monotonic_s(), self._clocks.wall_ns()
        page = yield from io_step(partial(self._source.read_log, end.index))
        # `ship` may have called `skip_to` during the read. The page is then stale.
        if (shipment.buffer.end.index, shipment.buffer.end.digest) != (end.index, end.digest):
            return True
        if not page.instance:
            shipment.owner = None  # It has answered a write without waiting.
        # Each start of an instance must claim the archive anew.
        is_same_start = page.instance == (shipment.owner.id if shipment.owner else 0)
        if relation_of(end, page) is not Relation.CONTINUES or not is_same_start:
            shipment.has_ended = True
            return False
        shipment.closed_at = page.applied_index if page.standing in (Standing.CLOSED, Standing.HANDS_OVER) else 0
        shipment.goes_on = page.standing == Standing.HANDS_OVER
        shipment.called_ns = page.called_ns
        shipment.buffer.add(page, asked_ns)
        shipment.read_at_s = asked_s
        # The page covers only the tickets up to `ticket`. Those that were issued during the read need another round.
        has_new_tickets = self._last_ticket > self._last_read_ticket(shipment)
        if ticket > self._last_read_ticket(shipment):
            shipment.goals.append(Goal(ticket, page.applied_index))
        is_busy = shipment.buffer.end.index < page.applied_index or sum(map(len, page.bodies)) >= BUSY_PAGE_BYTES
        return is_busy or has_new_tickets

    def _last_read_ticket(self, shipment: Shipment) -> int:
        """Return the newest ticket that a read has already mapped to a log index."""
        return shipment.goals[-1].ticket if shipment.goals else self.answer.ticket

    # Shipping

    def ship(self) -> Work[bool]:
        """Join a timeline if there is none. Otherwise do what is due: renew CURRENT, confirm tickets, put a log object.

        The timeline is verified before any of these three. If it is damaged, fails that check, or has ended with
        nothing left to do, the shipper leaves it, and the next round joins one again.
        """
        if self.follower is not None:
            return (yield from self._follow(self.follower))
        if (shipment := self.shipment) is None:
            return (yield from self._join())
        if shipment.damage is not None:
            self._warn(f"{self._catalog.store.location} is damaged: {shipment.damage}")
            self.joiner.damaged = shipment.timeline
            self.shipment = None
            self._note_loss()
            return True
        position = self._notes.position()
        if shipment.is_behind(position):  # Another shipper of this folder has stored more.
            shipment.skip_to(position)
            self._note_restorable(shipment)
        is_in_grace = self._clocks.monotonic_s() < shipment.grace_until_s
        ticket = 0 if is_in_grace else shipment.stored_ticket  # 0 if no ticket is ready to be confirmed
        must_renew = self._is_renewal_due(shipment, ticket)
        must_put = self._is_put_due(shipment)
        # An owner's put after the ticket has shown that no other instance had claimed the archive.
        if shipment.owner is not None and (ticket > shipment.put_for_ticket if ticket else must_renew):
            following = yield from self._summary_after(shipment)
            if following is not None and (following.is_seal or not shipment.is_own(following.owner)):
                self._drop_shipment()
                return True
            if following is not None:  # Another shipper of this folder is ahead, and a claim may follow its objects.
                ticket, must_renew, must_put = 0, False, bool(shipment.buffer.size_bytes)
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

    def _summary_after(self, shipment: Shipment) -> Work[LogSummary | None]:
        """Return the summary of the log object after the shipment's last one, or None if the name is free.

        A prune frees names, too. So the check for that (`_check_intact`) must come later, and not at the same time.
        """
        try:
            return (yield from self._catalog.summary(shipment.timeline, shipment.buffer.stored.index + 1))
        except ObjectMissing:
            return None
        except ArchiveDamaged as damage:
            shipment.damage = damage
            raise

    def _drop_shipment(self) -> None:
        """Leave the current timeline, so that the next round of `ship` joins one again.

        The shipment's buffer is dropped too, so its timestamp is saved first (see `covered`). Otherwise `Health` would
        take the backup of an idle bank for an old one, and wrongly warn of a slow store.
        """
        self.restorable, self.shipment = self.covered, None

    def _accept_archive(self) -> Work[ArchiveComparison | None]:
        """Check that the archive is new or this bank's, and compare the two. Return None if the bank has no account."""
        ticket = self._last_ticket
        asked_ns = self._clocks.wall_ns()
        comparison = yield from self.joiner.prepare(
            is_asked=ticket > self.answer.ticket and self._notes.has_backup_wait()
        )
        self.is_prepared = True
        self._judged_ticket = ticket
        if comparison is None and self.joiner.way is None:  # A bank without an account has nothing to lose.
            self.restorable = Point(0, UNKNOWN_DIGEST, seen_ns=asked_ns)
            self.answer = Answer(ticket)
        return comparison

    def _join(self) -> Work[bool]:
        """Compare the bank with the archive, and set `shipment` if there is a timeline to continue or to begin.

        A recent comparison from `prepare` is reused. Two kinds of bank join no timeline, and have their tickets
        confirmed at once: a bank without an account, and a *dormant* bank, which is an idle copy that must upload
        nothing (`ArchiveComparison.is_dormant`).
        """
        if self._is_waiting_for_successor() or (yield from self._can_skip_comparison()):
            return False
        comparison, prepared_at_s = self._prepared
        self._prepared = (None, -inf)
        if comparison is None or self._clocks.monotonic_s() > prepared_at_s + FRESH_S:
            comparison = yield from self._accept_archive()
        self.joiner.dormant_at = None
        if (way := self.joiner.way) is not None:
            return (yield from self._go(way, comparison))
        if comparison is None:
            return False
        if self.joiner.stays_dormant(comparison):
            self.joiner.dormant_at = comparison.now
            self._dormant_until_s = self._clocks.monotonic_s() + RENEW_S
            self.answer = Answer(self._judged_ticket, comparison.now, self.joiner.conflict)
            return True
        timeline = yield from self.joiner.join(comparison)
        if timeline is None:
            return False
        last = Position.at_end_of(timeline)
        is_own = last.owner is not None and last.owner.id == comparison.instance
        if comparison.instance and not is_own and comparison.now.index == last.end.index:
            self._begin_following(last, timeline)  # The bank has no entry with which it could claim the timeline.
            return True
        shipment = Shipment.after(last, timeline)
        has_grace = False
        if is_own or timeline.number == comparison.next_number:
            shipment.owner, has_grace = last.owner, self.joiner.has_sealed_owner
            if timeline.number < comparison.next_number:  # Another shipper has claimed it, perhaps just now.
                page = yield from io_step(partial(self._source.read_log, NO_ENTRIES))
                has_grace = page.standing != Standing.ACTIVE
        else:
            shipment.owes_grace = timeline.may_have_lease
            if comparison.instance:
                now_ns, rank = self._clocks.wall_ns(), self._notes.tenure().rank_at(last.end.index)
                shipment.owner = new_owner(comparison.instance, self._notes.site, now_ns, rank, after=last.owner)
        if has_grace:
            shipment.grace_until_s = self._clocks.monotonic_s() + GRACE_S
        self.shipment = shipment
        # A timeline cannot be restored until it has a base. Until then, `restorable` is valid only if the previous
        # timeline still has that state. This is so if the new timeline began because of a restart, or because of a gap,
        # which means that the bank dropped entries before they were shipped.
        if not last.base and (timeline.origin is None or timeline.origin.reason not in ("gap", "restart")):
            self._note_loss()
        self._note_position(shipment)
        return True

    def _note_position(self, shipment: Shipment) -> None:
        self._notes.note_position(shipment.position)
        if (owner := shipment.last_owner) is not None and shipment.is_own(owner):
            self._notes.note_tenure(Tenure(owner.id, owner.rank if owner.has_paid else self._notes.tenure().rank))

    # Taking turns with other instances

    def _go(self, way: Way, comparison: ArchiveComparison | None) -> Work[bool]:
        """Take the first step towards a head that another instance has stored."""
        if way.must_fetch:
            assert self._fetch is not None, "the joiner knows whether the shipper can fetch"
            # The node that was compared is the one to replace. A later start may have acknowledged writes.
            instance = self.joiner.instance
            self.is_fetching = True
            try:
                yield from io_step(partial(self._fetch, instance))
            finally:
                self.is_fetching = False
            return True
        if way.start is not None:
            assert comparison is not None, "a head was compared"
            self.joiner.watch(comparison)
            self._begin_following(way.start, comparison.heads[0])
            return True
        self._compare_again_s = self._clocks.monotonic_s() + REPLACED_S
        return self._is_waiting_for_successor()

    def _is_waiting_for_successor(self) -> bool:
        """Return whether the last comparison has told the instance to wait. If it is replaced, its calls learn that."""
        if (way := self.joiner.way) is None or self._clocks.monotonic_s() >= self._compare_again_s:
            return False
        if way.error is not None:
            self.answer = Answer(self._last_ticket, way.head_end, way.error)
        return True

    def _begin_following(self, start: Position, timeline: Timeline) -> None:
        self.follower = Follower(self._source, self._catalog, self._clocks, self._notes, self.joiner, timeline, start)

    def _follow(self, follower: Follower) -> Work[bool]:
        """Do one round as a standby: copy the archive's new entries, confirm the tickets, and take over if need be."""
        ticket, asked_ns = self._last_ticket, self._clocks.wall_ns()
        step = yield from follower.follow(is_asked=ticket > self.answer.ticket)
        last = follower.position
        if step is Step.LEFT:
            self.follower = None
        elif step is Step.OWNS:
            self.follower, self.shipment = None, Shipment.after(last, follower.timeline)
            self.shipment.owner, self.shipment.grace_until_s = last.owner, follower.grace_until_s
            self._note_position(self.shipment)
        elif step is Step.CHECKED:
            self.restorable = attrs.evolve(last.end, seen_ns=asked_ns)
            self.answer = Answer(ticket, last.end, None, last.timeline, last.end.index, follower.denial)
        return step is not Step.IDLE

    def _can_skip_comparison(self) -> Work[bool]:
        """Return whether the bank is dormant, and need not be compared with the archive in this round.

        A dormant bank is compared again after a client write, for a new ticket, and every RENEW_S seconds.
        """
        if (before := self.joiner.dormant_at) is None:
            return False
        now, _ = yield from newest_since(self._source, before, self._clocks.wall_ns())
        if now.last_write != before.last_write:
            # Do not advance `dormant_at`. Otherwise, if the store is down now, the next round would take the new write
            # for one that is already archived.
            return False
        self.joiner.dormant_at = now
        if self.joiner.conflict is None:
            self.restorable = now
        return self.answer.ticket == self._last_ticket and self._clocks.monotonic_s() < self._dormant_until_s

    def _is_put_due(self, shipment: Shipment) -> bool:
        """Whether to upload buffered entries: it is urgent, a ticket or a base waits, or the interval is over."""
        waiting = shipment.buffer
        # At shutdown, the final read fails if the nodes have already stopped. Upload the buffer without waiting for it.
        is_finishing = self._final_ticket < inf
        lacks_last_read = is_finishing and self._last_read_ticket(shipment) < self._final_ticket
        is_urgent = shipment.has_ended or lacks_last_read or waiting.size_bytes >= buffer.OBJECT_BYTES
        goal_index = shipment.goals[-1].log_index if shipment.goals else 0
        is_awaited = waiting.stored.index < max(goal_index, self.bases.awaited_index)
        # The standbys of an owner wait for its expiries.
        is_time = shipment.owner is not None or self._clocks.monotonic_s() >= shipment.put_at_s + self._interval_s
        return bool(waiting.size_bytes) and (is_urgent or is_awaited or is_time)

    def _is_renewal_due(self, shipment: Shipment, ticket: int) -> bool:
        """Whether to write CURRENT: from time to time, and before the ticket of `finish` is confirmed."""
        if not shipment.is_restorable or shipment.read_at_s == -inf:  # -inf: no `read` has succeeded yet
            return False
        is_time = self._clocks.monotonic_s() >= shipment.renewed_at_s + renewal_s(
            shipment.owner, self._clocks.wall_ns()
        )
        return is_time or (ticket >= self._final_ticket and not self.is_finished)

    def _verify_timeline(self, shipment: Shipment, ticket: int, *, must_renew: bool, must_put: bool) -> Work[bool]:
        """Return whether the timeline is still the bank's own, and ends where this shipper has left it.

        Two questions go to the store concurrently (`together`). Is what this shipper has stored still there? And is
        there *news*: another change in the archive, such as a new timeline? After news, the joiner compares the bank
        with the archive again (`review`), and decides. `ticket` is the one that this round is about to confirm, or 0.
        """
        checks = [self.joiner.has_news(shipment.timeline, is_thorough=bool(ticket) or must_renew)]
        # A copy of the bank may have continued the timeline while this bank was idle. An owner has looked already.
        if (must_renew or ticket) and shipment.owner is None:
            checks.append(self._catalog.has(objects.log_name(shipment.timeline, shipment.buffer.stored.index + 1)))
        is_intact, *news = yield from together(self._check_intact(shipment, ticket, must_renew or must_put), *checks)
        if not is_intact:  # The next join finds out whether that is damage, or the work of a prune.
            self._note_loss()
            return False
        return not any(news) or (yield from self.joiner.review(shipment.timeline))

    def _check_intact(self, shipment: Shipment, ticket: int, must_write: bool) -> Work[bool]:
        """Return whether the archive still has this shipper's last log object and its base.

        A round that writes to the archive always asks the store. A round that only confirms a ticket need not ask if
        this check has already passed since the ticket was issued. Usually it has, in the round that uploaded the
        ticket's writes. But an owner asks for the base again: it may have slept before that upload, while another
        instance went on, and a prune freed the name.
        """
        if not must_write and ticket <= shipment.intact_for_ticket:
            return shipment.owner is None or (yield from is_base_stored(self._catalog, shipment.position))
        last_ticket = self._last_ticket
        if not (yield from is_stored(self._catalog, shipment.position)):
            return False
        shipment.intact_for_ticket = last_ticket
        return True

    def _put(self, shipment: Shipment) -> Work[None]:
        """Upload the oldest buffered entries as one log object, or accept the object that is already there."""
        before = shipment.buffer.stored
        entries = shipment.buffer.next_object()
        began_s, last_ticket = self._clocks.monotonic_s(), self._last_ticket
        first = before.index + 1
        has_write = entries.end.last_write != before.last_write
        if (owner := shipment.owner) is not None:
            owner = attrs.evolve(owner, has_paid=owner.has_paid or has_write, called_ns=shipment.called_ns)
        summary = LogSummary(before, entries.end, shipment.base, serial=shipment.position.next_serial, owner=owner)
        data = yield from io_step(partial(objects.encode_log, summary, entries.terms, entries.types, entries.bodies))
        if (yield from self._catalog.create(objects.log_name(shipment.timeline, first), data)):
            self.counters.log_objects += 1
            self.counters.stored_bytes += len(data)
            shipment.put_at_s, shipment.put_for_ticket = began_s, last_ticket
            if has_write and shipment.site != self._notes.site:
                # This object has a client write, and CURRENT names another *site* (host and folder). Renew it at once:
                # `bankctl backup list` must show the folder that wrote last, or an operator could stop the wrong bank.
                shipment.site = self._notes.site
                shipment.renewed_at_s = -inf
        elif (other := (yield from self._matching_summary(shipment, first))) is not None:
            summary = other
        else:
            # The existing object does not match the buffer. If another shipper of this folder is ahead, the next round
            # skips to its position. Otherwise the bank must be compared with the archive again.
            if not shipment.is_behind(self._notes.position()):
                self._drop_shipment()
            return
        shipment.buffer.drop_through(summary.end)
        shipment.last_object, shipment.serial = first, summary.serial
        shipment.objects_since_base += 1
        shipment.last_owner = summary.owner
        shipment.owner = shipment.owner and summary.owner
        if shipment.owes_grace:
            shipment.owes_grace, shipment.grace_until_s = False, self._clocks.monotonic_s() + GRACE_S
        self._note_position(shipment)
        self._note_restorable(shipment)

    def _matching_summary(self, shipment: Shipment, first: int) -> Work[LogSummary | None]:
        """Return the summary of an existing log object, if its last digest shows that it has this bank's entries."""
        try:
            summary = yield from self._catalog.summary(shipment.timeline, first)
        except ArchiveDamaged:
            return None
        is_ours = not summary.is_seal and shipment.buffer.digest_at(summary.end.index) == summary.end.digest
        return summary if is_ours and shipment.is_own(summary.owner) else None

    def _renew(self, shipment: Shipment) -> Work[None]:
        end = shipment.buffer.stored
        # A successor of a closed bank answers at once, so the lease of this bank's predecessor must be over, too.
        has_grace = shipment.owes_grace or self._clocks.monotonic_s() < shipment.grace_until_s
        has_no_lease = shipment.closed_at == end.index and not has_grace
        is_closed = has_no_lease and not shipment.goes_on
        site = shipment.site or self._notes.site
        current = Current(
            end, shipment.last_object, shipment.base, site, is_closed, shipment.earlier_base, has_no_lease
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
        """Note that the archive may no longer be able to restore the state in `restorable`."""
        if self.restorable is not None:
            self.restorable, self.lost_ns = None, self._clocks.wall_ns()
