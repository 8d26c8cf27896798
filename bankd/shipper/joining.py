"""Accept an archive for a bank, and continue the bank's timeline in it or begin a new one.

Say a timeline ends at log index 900 when the shipper starts. The bank continues it only if its own digest at 900 is the
archive's, and a node still has the entries from 901 on. Otherwise the bank needs a new timeline. So histories are never
mixed.

Timelines that compete, such as two heads, are *rivals*, and make a fork. A *repair* is an operator's request for a new
timeline (`bankctl backup run --new-base`). These objects of the archive matter here:

- BANK says whose archive it is.
- Each timeline's ORIGIN says how it began.
- FORKS lists pairs of rival timelines, and CHOICE names the timeline that an operator has picked with
  `bankctl backup keep`. Together they are the `marks`.

A `comparison` holds the facts about the bank and its archive (comparison.py), and `comparison.own` is the timeline that
the bank may continue, if any. A method that returns `Work` is a generator, which yields each step of I/O to its caller.

Invariant: a shipper that has seen a later timeline records that in FORKS before it appends to its own.

Invariant: a bank with `backup_wait` begins a timeline only after it has sealed those that it takes over from, and no
shipper appends to a sealed timeline. So of two such banks, a conditional put always decides which one goes on.
"""

from collections.abc import Callable
from functools import partial
from itertools import combinations
from typing import Final

import attrs

from bankd.base.text.shell import shell_word
from bankd.core.ledger.queries import FirstAccount, LogPage
from bankd.errors import ArchiveDamaged, ArchiveForeign, ArchiveUnusable, BankReplaced, NodeError
from bankd.shipper.comparison import ArchiveComparison, Relation
from bankd.shipper.descent import can_restore
from bankd.shipper.evidence import compare, newest_since
from bankd.shipper.notes import Notes, Position
from bankd.shipper.ownership import new_owner
from bankd.shipper.refusal import (
    commands_to_change,
    conflict_of,
    error_of,
    is_lifted,
    refusal_at_opening,
    refusal_while_running,
)
from bankd.shipper.shipment import is_base_stored
from bankd.shipper.source import NO_ENTRIES, Clocks, LogSource
from bankd.shipper.succession import Way, find_way
from bankd.shipper.verdict import Verdict
from bankd.storage.archive import objects
from bankd.storage.archive.catalog import Catalog
from bankd.storage.archive.objects import Bank, Earlier, Fork, Forks, Origin, Point
from bankd.storage.archive.probe import probe
from bankd.storage.archive.timelines import Timeline, heads, newest_of, newest_time_ns
from bankd.storage.archive.together import together
from bankd.storage.files.replaced_note import Replacement
from bankd.storage.replica.jobs import Work, io_step
from bankd.types import DEFAULT_CLUSTER

PATIENCE_S: Final = 3.0  # how long another shipper gets to store the entries that the nodes have dropped

_CAUSES: Final = {
    "gap": "the bank has dropped entries before they were shipped",
    "damage": "objects of the previous timeline are missing or damaged",
    "fork": "the previous timeline has another history, or may have one",
}


class RenamedCopy(ArchiveForeign):
    """The bank was restored from this archive under another name. Its folder does not open, not even for reading."""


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
    """Decides whether a bank may ship to an archive, and to which timeline."""

    _source: LogSource
    _catalog: Catalog
    _clocks: Clocks
    _notes: Notes
    _warn: Callable[[str], None]
    _must_repair: bool = False  # An operator has asked for a repair, and its timeline has not begun yet.
    can_fetch: bool = False  # The shipper can replace the bank by a copy from the archive.
    way: Way | None = None  # how the bank gets to the head, if another instance has stored that (succession.py)
    instance: int = 0  # the start of the node for which `way` was found
    has_sealed_owner: bool = False  # The last timeline began by sealing that of an instance which may have a lease.
    # True until the archive has accepted the bank once. Until then the stricter rules for opening a folder apply
    # (verdict.py), however late the store responds, unless another process is already running the bank.
    is_opening: bool = True
    is_kept: bool = False  # An operator has chosen this bank with `keep`, so it is never refused.
    damaged: int = 0  # the number of a timeline with damage between its ends, which must not be continued; 0: none
    conflict: NodeError | None = None  # why a restore from the archive would not yield this copy of the bank
    # The bank's newest state while it is dormant. A dormant bank uploads nothing, because it has no unshipped write,
    # and its timeline is not a head.
    dormant_at: Point | None = None
    # When the archive's first timeline began, or 0 if that is not known. A cluster uses this to notice that two of its
    # shippers have different archives with one name, such as one URL on two endpoints.
    archive_began_ns: int = 0
    _joined: ArchiveComparison | None = None  # the archive as this shipper has last accepted it
    _is_probed: bool = False  # The store has passed the test of its conditional puts.
    # The location is empty and usable. Only the bank is polled until it has an account.
    _waits_for_account: bool = False
    _stalled: tuple[int, float] = (0, 0.0)  # for `_may_still_grow`: a timeline's end, and when it was first seen

    # Accepting the archive

    def prepare(self, *, is_asked: bool = False) -> Work[ArchiveComparison | None]:
        """Make sure that the archive is this bank's. Nothing is written for a bank that has been replaced.

        First check that the object BANK names this bank's first account, or create BANK in a new archive. Then compare
        the bank with the timelines, refuse a folder that another copy has replaced, and return the comparison.

        Return None while the bank has no account. Nothing is shipped until then, because all new banks look alike.
        With `is_asked`, an empty bank looks again whether another has begun the archive.

        An instance whose bank another one has continued is not refused, but gets a `way`.

        Raises ArchiveForeign, ArchiveUnusable and ArchiveDamaged. For a folder, it raises BankReplaced, too.
        """
        self.way = None
        if self._waits_for_account and not is_asked and (yield from self._first_account()) is None:
            return None
        # The archive is read first. Otherwise another shipper could begin it after this one saw an empty bank.
        archived = yield from self._read_bank()
        page = yield from io_step(partial(self._source.read_log, NO_ENTRIES))
        first_account = page.first_account
        self.instance = page.instance
        if archived is not None and archived.first_account != first_account and self._has_lost_first_race(page):
            self.way = Way(must_fetch=True)
            return None
        require_same_bank(self._catalog.store.location, archived, first_account)
        if archived is None and not (self._waits_for_account and first_account is None):
            self._require_not_replaced()
            yield from self._begin_archive(first_account)
        self._waits_for_account = first_account is None
        if first_account is None:
            return None
        comparison = yield from self._compare()
        self._require_no_renamed_copy(comparison)
        self.way = yield from self._find_way(comparison)
        if self.way is not None:
            self.conflict, self.is_opening, self.instance = self.way.error, False, comparison.instance
            yield from io_step(self._notes.note_archive)
            yield from self._note_turn(self.way, comparison)
            return comparison
        replacement = yield from self._update_refusal(comparison)
        if replacement is not None:
            self.conflict = error_of(replacement, comparison)
            error = error_of(replacement, comparison)
            is_clean = self._notes.has_no_early_answer()
            error.can_restore = yield from can_restore(self._catalog, comparison, has_no_early_answer=is_clean)
            raise error
        if not comparison.folder:
            self.archive_began_ns = yield from self._read_beginning(comparison)
        self.conflict = conflict_of(comparison)
        self.is_opening = False
        if not isinstance(self.conflict, BankReplaced):
            yield from self.probe_once()
            yield from io_step(self._notes.note_archive)
        return comparison

    def _require_no_renamed_copy(self, comparison: ArchiveComparison) -> None:
        """Refuse a bank that was restored under another name, as for a rehearsal. It would replace the real bank.

        A restore without a name gives the default one, which therefore says nothing. Only an embedded bank records its
        name, because a cluster is often restored under a new one.
        """
        newest = newest_of(comparison.timelines)
        if self.is_kept or self._must_repair or newest is None or comparison.generation <= newest.generation:
            return
        archived, own = "" if newest.origin is None else newest.origin.cluster, self._source.cluster_name()
        if not archived or own in (archived, DEFAULT_CLUSTER):
            return
        archive = shell_word(comparison.archive)
        way = f"backup run {archive} --once --new-base"
        if comparison.folder:
            way = f"--data {shell_word(comparison.folder)} backup keep {archive}"
        raise RenamedCopy(
            f"{comparison.archive} holds the backup of the bank {archived}, and this is a copy called {own} (give a "
            f"copy no backup= and no shipper; if it is to replace the real bank, run `bankctl {way}`)"
        )

    def _has_lost_first_race(self, page: LogPage) -> bool:
        """Return whether an instance was opened empty, and another one has begun the archive before it could."""
        if not (page.instance and self.can_fetch):
            return False
        if page.first_account is None:
            return not page.rows
        return not self._notes.has_shipped and self._notes.has_no_early_answer()

    def _note_turn(self, way: Way, comparison: ArchiveComparison) -> Work[None]:
        """Keep a note in the folder while it is replaced, which also stops the programs that do not wait."""
        noted, note = self._notes.replacement(), None
        if way.error is not None:
            as_of_ns = newest_time_ns(comparison.timelines) if noted is None else noted.as_of_ns
            note = Replacement(str(way.error), comparison.archive, comparison.heads[0].number, as_of_ns, is_turn=True)
        if note != noted:
            yield from io_step(partial(self._notes.note_replacement, note))
            yield from io_step(partial(self._source.read_log, NO_ENTRIES))  # This makes the node read the note.

    def _find_way(self, comparison: ArchiveComparison) -> Work[Way | None]:
        if self.is_kept or self._must_repair or not comparison.instance:
            return None
        now_ns = self._clocks.wall_ns()
        return (yield from find_way(self._source, self._catalog, self._notes, comparison, now_ns, self.can_fetch))

    def _read_beginning(self, comparison: ArchiveComparison) -> Work[int]:
        """Return `archive_began_ns`. No prune deletes an ORIGIN."""
        if not comparison.timelines:
            return 0
        oldest = comparison.timelines[0]
        origin = oldest.origin if oldest.number == 1 else None
        if oldest.number > 1:
            try:
                origin = yield from self._catalog.read(Origin, objects.origin_name(1))
            except ArchiveDamaged:
                return 0
        return 0 if origin is None else origin.start.seen_ns

    def _update_refusal(self, comparison: ArchiveComparison) -> Work[Replacement | None]:
        """Return why the folder must refuse writes, or None. A server, or a bank that `is_kept`, is never refused.

        The refusal is stored in a note in the folder, from which the node reads it. A noted refusal stays in force even
        if the comparison finds no new one, unless `is_lifted` says that it has ended.
        """
        if self.is_kept or not comparison.folder:
            return None
        notes = self._notes
        noted = self._notes.replacement()
        is_lenient = not comparison.has_backup_wait and (not self.is_opening or notes.is_running())
        refusal = refusal_while_running(comparison) if is_lenient else refusal_at_opening(comparison)
        if refusal is None and noted is not None and not is_lifted(noted, comparison):
            refusal = noted
        if refusal != noted:
            yield from io_step(partial(notes.note_replacement, refusal))
        if refusal is not None or noted is not None:
            yield from io_step(partial(self._source.read_log, NO_ENTRIES))  # This makes the node read the note.
        return refusal

    def _require_not_replaced(self) -> None:
        if not self.is_kept and (noted := self._notes.replacement()) is not None:
            raise noted.error_of_folder(self._notes.site.folder)

    def _read_bank(self) -> Work[Bank | None]:
        """Read the object BANK, or return None for a new archive. A repair rewrites a damaged one."""
        try:
            return (yield from self._catalog.bank())
        except ArchiveDamaged:
            if not self._must_repair:
                raise
        first_account = yield from self._first_account()
        comparison = yield from self._compare()
        if first_account is None or (comparison.timelines and comparison.own is None and not self._notes.has_shipped):
            raise ArchiveForeign(
                f"{objects.BANK} in {self._catalog.store.location} is damaged, and no timeline there has the history "
                "of this bank (repair the archive from its own bank, or give this bank another archive)"
            )
        yield from self._catalog.replace(objects.BANK, objects.encode(Bank(objects.FORMAT, first_account)))
        return Bank(objects.FORMAT, first_account)

    def _begin_archive(self, first_account: FirstAccount | None) -> Work[None]:
        location = self._catalog.store.location
        if not self._must_repair:
            yield from self._require_no_missing_archive()
        yield from probe(self._catalog)
        self._is_probed = True
        if first_account is None:
            return
        had_shipped = self._notes.has_shipped  # Another shipper may use the new archive before the store has answered.
        is_created = yield from self._catalog.create(objects.BANK, objects.encode(Bank(objects.FORMAT, first_account)))
        if not is_created:  # Another shipper was faster.
            require_same_bank(location, (yield from self._catalog.bank()), first_account)
        elif had_shipped:
            self._warn(f"the archive in {location} is gone, so a new one begins, without the earlier moments")

    def _require_no_missing_archive(self) -> Work[None]:
        """Refuse to begin an archive if the old one may only be out of sight."""
        location = self._catalog.store.location
        # A new archive below an empty mount point would pass every check, and be lost with the bank's own disk.
        if mount := (yield from io_step(self._notes.missing_mount)):
            raise ArchiveUnusable(
                f"the archive in {location} is gone, because nothing is mounted at {mount} "
                "(mount its disk; `bankctl backup run --new-base` would begin a new archive without that disk)"
            )
        # A container's volume is a mount point even if the host has not mounted the disk behind it. The next instance
        # would restore from the real archive, which lacks all that a new one has confirmed. The same happens if a
        # deploy is rolled back to the archive's previous location.
        if not self.is_kept and (steps := (yield from self._steps_to_begin(location))):
            raise ArchiveUnusable(
                f"{location} has no archive, and a bank that waits for its backup begins no new one by itself (check "
                f"the location, and that its disk is mounted; if you do want a new archive there, {steps})"
            )

    def _steps_to_begin(self, location: str) -> Work[str | None]:
        """Return what an operator must do to begin an archive, or None if the shipper may begin it by itself."""
        notes = self._notes
        folder = notes.site.folder
        make_sure = "make sure that no bank which was restored from its former archive is running"
        repair = f"backup run {shell_word(location)} --once --new-base"
        if not folder:  # The bank is a server, so only its nodes know which archive counts.
            is_missed = yield from io_step(partial(self._source.misses_archive, notes.has_shipped))
            return f"{make_sure}, and run `bankctl {repair}` while the bank runs" if is_missed else None
        if not notes.has_backup_wait():
            return None
        if (yield from io_step(notes.has_shipped_elsewhere)):
            return f"stop the bank, {make_sure}, and run {commands_to_change(folder, location)}"
        return f"stop the bank, and run `bankctl --data {shell_word(folder)} {repair}`" if notes.has_shipped else None

    def probe_once(self) -> Work[None]:
        if not self._is_probed:
            yield from probe(self._catalog)
            self._is_probed = True

    def _first_account(self) -> Work[FirstAccount | None]:
        """Return the bank's first account, which identifies the bank, or None if it has no account."""
        return (yield from io_step(partial(self._source.read_log, NO_ENTRIES))).first_account

    def _compare(self) -> Work[ArchiveComparison]:
        return compare(self._source, self._catalog, self._notes, self.dormant_at)

    # Choosing a timeline

    def stays_dormant(self, comparison: ArchiveComparison) -> bool:
        return comparison.is_dormant and not self.is_kept and not self._must_repair

    def join(self, comparison: ArchiveComparison) -> Work[Timeline | None]:
        """Return the timeline to continue, which may be new, or None if it is too early to say.

        The bank continues its own timeline if that is neither damaged nor sealed, and a node still has the entries
        after its end. If the nodes have dropped those, another shipper gets PATIENCE_S to store them. Otherwise a new
        timeline begins.

        Raises BankReplaced if this bank has been replaced, and cannot continue its own timeline.
        """
        yield from self.probe_once()
        self.has_sealed_owner = False
        own = comparison.own
        is_damaged = self._must_repair or comparison.has_lost_objects or self._has_damage(comparison)
        if own is not None and not own.is_sealed and not is_damaged:
            if comparison.relations[own.number] is Relation.CONTINUES:
                yield from self._accept(comparison)
                return own
            if comparison.relations[own.number] is Relation.COMPACTED and self._may_still_grow(own):
                return None
        # A replaced bank may begin a timeline only if an operator asks for it, with `keep` or with a repair. The repair
        # is for this case: a copy of a server's bank has taken over the server's timeline, but the operator prefers the
        # server. `backup keep` must name a folder or a timeline, and the server has neither. The repair gives it a new
        # timeline, which the operator can then keep.
        is_asked_for = self.is_kept or (self._must_repair and own is None and comparison.verdict is Verdict.OUTDATED)
        conflict = conflict_of(comparison)
        if isinstance(conflict, BankReplaced) and not is_asked_for:
            raise conflict  # A new timeline would compete with the bank that has replaced this one.
        comparison = yield from self._accept(comparison)
        sealed = (yield from self._seal_predecessors(comparison)) if comparison.has_backup_wait else comparison
        if sealed is None:
            return None
        self.has_sealed_owner = any(
            one.may_have_lease and one.owner is not None and one.owner.id != comparison.instance
            for one in _predecessors(comparison)
        )
        return (yield from self._begin(sealed, _reason(sealed, is_damaged)))

    def _has_damage(self, comparison: ArchiveComparison) -> bool:
        own = comparison.own
        last = comparison.timelines[-1] if comparison.timelines else None
        has_lost_origin = last is not None and last.origin is None and not last.is_replaced
        return has_lost_origin or (own is not None and (bool(own.damages) or own.number == self.damaged))

    def _may_still_grow(self, timeline: Timeline) -> bool:
        """Whether another shipper may yet store the entries that the nodes have dropped, and so avoid a gap."""
        now_s = self._clocks.monotonic_s()
        stalled_index, since_s = self._stalled
        if timeline.end.index != stalled_index:
            since_s = now_s
            self._stalled = timeline.end.index, since_s
        return now_s < since_s + PATIENCE_S

    def _seal_predecessors(self, comparison: ArchiveComparison) -> Work[ArchiveComparison | None]:
        """End the timelines that a new one takes over from. Return the updated comparison, or None if one has changed.

        Their bank may still be running, or a put of a killed process may be on its way. If such a write arrived after
        this bank's first one, the archive would have a fork.
        """
        predecessors = _predecessors(comparison)
        if not all((yield from together(*[self._seal(one) for one in predecessors if not one.is_sealed]))):
            return None
        # This bank lacks the writes of a timeline that it passes over. The other bank may have stored its first base
        # just before the seal, and confirmed those writes. After the seal, it can confirm nothing.
        passed_over = filter(comparison.passes_over, predecessors)
        if any((yield from together(*map(self._has_base, passed_over)))):
            return None
        timelines = [attrs.evolve(one, is_sealed=True) if one in predecessors else one for one in comparison.timelines]
        return attrs.evolve(comparison, timelines=timelines)

    def _seal(self, timeline: Timeline) -> Work[bool]:
        """Return whether the timeline now ends with a seal.

        If this process has slept, the timeline may have gone on, and a prune may have freed the name. Such a seal ends
        nothing, and a new timeline would drop the writes after it.
        """
        last = Position.at_end_of(timeline)
        seal = objects.encode_seal(last.end, last.base, last.next_serial, last.owner)
        is_created = yield from self._catalog.create(objects.log_name(timeline.number, timeline.next_object), seal)
        return is_created and (yield from is_base_stored(self._catalog, last))

    def _begin(self, comparison: ArchiveComparison, reason: str) -> Work[Timeline | None]:
        """Create the next timeline. Return None if another shipper wins the race, so that the next round retries."""
        start, page = yield from newest_since(self._source, comparison.now, self._clocks.wall_ns())
        require_same_bank(self._catalog.store.location, (yield from self._catalog.bank()), page.first_account)
        number = comparison.next_number
        former = comparison.own and comparison.own.owner
        owner = former if former and former.id == page.instance else None
        if page.instance and owner is None:
            rank = self._notes.tenure().rank_at(start.index)
            owner = new_owner(page.instance, self._notes.site, self._clocks.wall_ns(), rank)
        origin = Origin(
            reason,
            start,
            _earlier_ends(comparison),
            self._notes.site,
            has_restore_note=comparison.restore_note is not None,
            owner=owner,
            cluster=self._source.cluster_name() if comparison.folder else "",
        )
        if not (yield from self._catalog.create(objects.origin_name(number), objects.encode(origin))):
            return None
        if number == 1 and not comparison.folder:
            self.archive_began_ns = start.seen_ns
        if reason in _CAUSES and not self._must_repair:
            where = f"timeline {number} of {self._catalog.store.location}"
            cause = f"{_CAUSES[reason]}; {comparison.decision}"
            self._warn(f"{where} begins with the reason {reason!r}: {cause} (see bankctl backup list)")
        self._must_repair = False
        self.damaged = 0
        timeline = Timeline(
            number, origin, None, bases=(), start=None, end=start, last_object=0, marks=comparison.marks, owner=owner
        )
        # Update the comparison as if the archive had been read again, now with the new timeline.
        timelines = [*comparison.timelines, timeline]
        relations = {**comparison.relations, number: Relation.CONTINUES}
        left_at = Position(number, start, last_object=0, serial=0, base=0)
        updated = attrs.evolve(comparison, timelines=timelines, relations=relations, left_at=left_at)
        yield from self._accept(attrs.evolve(updated, checkpoint=start, now=start))
        return timeline

    def watch(self, comparison: ArchiveComparison) -> None:
        """Remember the comparison as the baseline for `has_news`, without a write to the archive."""
        self._joined = comparison

    def _accept(self, comparison: ArchiveComparison) -> Work[ArchiveComparison]:
        """Update FORKS, and remember the comparison as the baseline for `has_news`.

        FORKS gains the pairs of rivals that the comparison shows. It loses the *obsolete* pairs: those that the
        comparison does not show, and in which neither timeline is a head. FORKS also tells other shippers and restores
        which timelines to read besides the newest.
        """
        head_numbers = [head.number for head in comparison.heads_after]
        # `reports` pairs this bank's timeline with each later rival. Any two heads are rivals, too.
        seen = comparison.reports | {Fork(*pair) for pair in combinations(head_numbers, 2)}
        # A timeline with a lost ORIGIN looks like a fork until it is repaired. Do not record it as one.
        without_origin = {one.number for one in comparison.timelines if one.origin is None}
        pairs = comparison.marks.forks | {pair for pair in seen if pair.later not in without_origin}
        # Keep the obsolete pairs while a head is *idle*, which means that it has no write of its own. Since the
        # comparison, another shipper may have confirmed a write in an older timeline, which then supersedes the idle
        # head. That older timeline is read only while FORKS names it, so removing its pair could hide the write.
        if not any(head.is_idle for head in comparison.heads):
            pairs = frozenset(
                pair for pair in pairs if pair in seen or pair.earlier in head_numbers or pair.later in head_numbers
            )
        if pairs != comparison.marks.forks:
            yield from self._catalog.replace(objects.FORKS, objects.encode(Forks(tuple(sorted(pairs)))))
        self._joined = comparison.with_forks(pairs)
        self.conflict = conflict_of(comparison)
        return self._joined

    # Watching for other shippers

    def has_news(self, timeline: int, *, is_thorough: bool) -> Work[bool]:
        """Return whether the verdict may have changed. This takes one round trip.

        The quick check looks for a new timeline, and during a conflict also for changes to FORKS and CHOICE. With
        `is_thorough`, it always reads those two, and also looks for new log objects and first bases in other timelines.
        During a conflict, a thorough check always returns True.
        """
        joined = self._joined
        catalog = self._catalog
        assert joined is not None, "a timeline is joined first"
        if self.conflict is not None and is_thorough:
            return True
        # A get is cheaper than a listing, but misses a timeline whose ORIGIN is lost.
        checks = [self._lists_newer(joined) if is_thorough else catalog.has(objects.origin_name(joined.next_number))]
        if is_thorough or self.conflict is not None:
            checks.append(self._have_marks_changed(joined))
        if is_thorough:
            others = [one for one in joined.timelines if one.number != timeline and one.may_be_the_bank]
            checks += [catalog.has(objects.log_name(one.number, one.next_object)) for one in others]
            checks += [self._has_base(one) for one in others if not one.has_had_base and one.last_object]
        return any((yield from together(*checks)))

    def _lists_newer(self, joined: ArchiveComparison) -> Work[bool]:
        listed = objects.numbers_in((yield from self._catalog.names(objects.TIMELINES)))
        if max(listed, default=0) < joined.next_number:
            return False
        return joined.next_number in (yield from self._catalog.numbers())  # `numbers` skips empty directories.

    def _has_base(self, timeline: Timeline) -> Work[bool]:
        return bool((yield from self._catalog.bases(timeline.number)))

    def _have_marks_changed(self, joined: ArchiveComparison) -> Work[bool]:
        return (yield from self._catalog.marks()) != joined.marks

    def review(self, timeline: int) -> Work[bool]:
        """Compare the bank with the archive again, and return whether this timeline is still its own."""
        comparison = yield from self._compare()
        own = comparison.open_own
        if (yield from self._find_way(comparison)) is not None:
            return False
        if own is None or own.number != timeline or self._has_damage(comparison):
            return False
        if self.stays_dormant(comparison):
            return False
        refusal = yield from self._update_refusal(comparison)
        if refusal is not None and comparison.has_backup_wait:  # Its unshipped writes would only make a fork.
            return False
        yield from self._accept(comparison)
        return True


def _predecessors(comparison: ArchiveComparison) -> list[Timeline]:
    """Return the timelines that a bank with `backup_wait` seals before it begins a new one.

    These are its own timeline and the heads, also those that it passes over. The end of a damaged timeline is not
    known, and a head that the bank forks from goes on beside it, so these two get no seal.
    """
    rivals = list(filter(comparison.forks_from, comparison.heads))
    ending = [comparison.own, *comparison.heads, *heads(comparison.timelines)]
    return [one for one in comparison.timelines if one in ending and one not in rivals and not one.damages]


def _earlier_ends(comparison: ArchiveComparison) -> tuple[Earlier, ...]:
    """Build `Origin.earlier` for a new timeline: where each timeline ends, and whether this bank has its writes.

    Start with the records in the newest timeline's ORIGIN, because the comparison may not have read every timeline.
    Then write a fresh record for each timeline that it has read.
    """
    previous = comparison.timelines[-1].origin if comparison.timelines else None
    inherited = () if previous is None else previous.earlier
    ends = {one.timeline: attrs.evolve(one, differs=False, is_inherited=True) for one in inherited}
    for timeline in comparison.timelines:
        # This bank was just restored, and the timeline had no base for that. If this bank has sealed it, its writes
        # can never be confirmed. They are given up, and a base that arrives late must not make a fork.
        is_given_up = comparison.has_backup_wait and timeline.is_sealed
        if comparison.passes_over(timeline) and not is_given_up:
            ends[timeline.number] = _before_writes_of(timeline, comparison)
            continue
        number = timeline.number
        end = timeline.end
        is_head = timeline in comparison.heads
        lacks_writes = is_head and comparison.forks_from(timeline)
        # The bank may have taken this head for its own timeline without proof that it has all of the head's writes.
        is_guess = is_head and timeline is comparison.own and not comparison.is_proven(timeline)
        differs = lacks_writes or comparison.relations[number] is Relation.DIFFERS
        ends[number] = Earlier(
            number,
            # The index of a seal counts. Otherwise a damaged or pruned seal would look like a later write, and so like
            # a fork.
            timeline.next_object - 1,
            end.digest,
            differs,
            lacks_no_write=not (lacks_writes or is_guess),
            write_digest=end.last_write,
        )
    return tuple(ends[number] for number in sorted(ends))


def _before_writes_of(timeline: Timeline, comparison: ArchiveComparison) -> Earlier:
    """Describe a timeline without a base as if it ended just before its start, and so had no writes yet.

    A restore had to leave out this timeline, because it has no base. But the original bank may still be running, store
    the base later, and confirm the timeline's writes. These then count like any write after a restore: they supersede
    the restored bank if that has no write of its own, and otherwise make a fork.
    """
    start = timeline.end if timeline.origin is None else timeline.origin.start
    last_write = start.last_write
    if heads(comparison.timelines) == [timeline] and comparison.restore_note is not None:
        # If the timeline began after a gap, even its start has writes that the restore lacks.
        last_write = comparison.restore_note.last_write or last_write
    return Earlier(timeline.number, start.index - 1, objects.UNKNOWN_DIGEST, differs=True, write_digest=last_write)


def _reason(comparison: ArchiveComparison, is_damaged: bool) -> str:
    """Say why a timeline begins. The first reason that applies is returned.

    - "first": there is no earlier timeline, or only an undamaged timeline 1 that never got a base.
    - "fork": the new timeline would fork from every head. If there is no head, only a bank without a timeline forks.
    - "restore": the bank was restored since the previous timeline, which has raised its `generation`.
    - "damage": the archive is damaged, or an operator has asked for a repair.
    - "restart": the bank has no timeline of its own, or that timeline ends at the bank's current state.
    - "gap": the bank has moved on, and its own timeline cannot be continued from the nodes' logs.
    """
    previous = comparison.own or newest_of(comparison.timelines)
    if previous is None or not (previous.has_had_base or previous.number > 1 or is_damaged):
        return "first"
    if (comparison.own is None or comparison.heads) and all(map(comparison.forks_from, comparison.heads)):
        return "fork"
    if comparison.generation > previous.generation:
        return "restore"
    if is_damaged:
        return "damage"
    return "restart" if comparison.own is None or previous.end.digest == comparison.now.digest else "gap"
