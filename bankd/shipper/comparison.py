"""Compare a bank with its archive, and so find the facts that verdict.py needs.

For example, an operator restores a bank on a new machine, where it takes payments. Later someone starts the old machine
again. The archive now has writes that the old bank lacks, so that bank must not open.

Restores and copies of a bank can leave several timelines in the archive.

The main question is whether the bank has all writes of a head. Log indexes cannot answer it, because every restart adds
an entry. Instead, a history is identified by the digest after its last client write (`Point.last_write`). There are
three sources of evidence, the strongest first:

1. The bank's log. A digest is a hash of all writes before it. So a bank that had the digest at a timeline's end has all
   writes of that timeline.
2. The bank's ledger. The nodes forget their old digests, but never a write. So a bank has all writes of a timeline if
   it has the last one. The archive identifies that write by a hash, its `Stamp`.
3. The shipper's notes (notes.py), which say where the bank last shipped or when it was restored.

`row_of` answers the main question with a `Row`, which names the rule that has decided. evidence.py does the reads.
tests/shipper/test_tables.py has a scenario for each `Row`, and for each case in `_fits`.

Further terms:

- The bank's *own* timeline is the one to which it may ship its next entries.
- A restore takes its data from this archive, from another archive, or from a backup *file*. Only a restore from this
  archive leaves a `restore_note`, which says where the timelines ended then.
- Each restore raises the generation of the log indexes (core/ledger/reads/changes.py), which is 0 before the first.
- The operator resolves a fork with `keep`, the command `bankctl backup keep`, which marks the other timelines as
  replaced.
"""

from collections.abc import Iterable
from enum import Enum, auto
from functools import cached_property
from typing import Final

import attrs

from bankd.core.ledger.queries import LogPage
from bankd.shipper.notes import Position, RestoreNote
from bankd.shipper.verdict import Row, Verdict, verdict_of
from bankd.shipper.verdict import may_open as verdict_allows_opening
from bankd.storage.archive.objects import UNKNOWN_DIGEST, Fork, Point
from bankd.storage.archive.timelines import Marks, Timeline, generation_of
from bankd.storage.archive.timelines import heads as heads_among


class Relation(Enum):
    """What a bank's log shows about a state in the archive."""

    CONTINUES = auto()  # It had this state, and has the entries after it.
    COMPACTED = auto()  # It had this state, and has deleted the entries after it.
    UNKNOWN = auto()  # It has forgotten its digest at that index.
    DIFFERS = auto()  # It had another state at that index, or has not come so far.


HAD_STATE: Final = Relation.CONTINUES, Relation.COMPACTED
LACKS_WRITE: Final = Row.LACKS_STAMP, Row.OTHER_HISTORY, Row.SINCE_RESTORE


def relation_of(point: Point, page: LogPage) -> Relation:
    """Compare an archived state with the bank's log. `page` is the response to `read_log(point.index)`."""
    if page.applied_index < point.index:
        return Relation.DIFFERS
    if UNKNOWN_DIGEST in (page.digest_before, point.digest):
        return Relation.UNKNOWN
    if page.digest_before != point.digest:
        return Relation.DIFFERS
    return Relation.COMPACTED if page.is_compacted else Relation.CONTINUES


@attrs.frozen(slots=False)
class ArchiveComparison:
    """The evidence about a bank and its archive at one moment, and the conclusions from it. No method does I/O."""

    timelines: list[Timeline]  # those that were read, ascending; the last one is the archive's newest
    relations: dict[int, Relation]  # by timeline number: how the bank's log relates to the timeline's end
    # By timeline number: whether the stamp shows that the bank has the timeline's last write. None if the stamp was not
    # checked, or is inconclusive.
    recorded: dict[int, bool | None]
    stamped: list[Point]  # the state right after each write that was found in the bank by its stamp
    marks: Marks  # the archive's objects FORKS (rival timelines) and CHOICE (the last `keep`)
    left_at: Position | None  # where the bank's last shipper stopped, from the notes; None: it has never shipped here
    # The state at `left_at`, or the restored state if the bank has not shipped yet. None if there is neither, or if the
    # bank's log or the archive is an older copy that does not match the notes.
    checkpoint: Point | None
    restore_note: RestoreNote | None  # set if the bank was restored from this archive
    # The state that the bank was restored to, also from a file or another archive (see `Notes`).
    restored_point: Point | None
    now: Point  # the bank's newest state, after the archive was read
    archive: str  # its path or URL
    folder: str  # of the bank; empty for a server
    restored_from: Timeline | None  # the source of `restore_note`, if it was read; only `is_archived` uses this
    has_backup_wait: bool = False  # The bank answers only with what the archive has, and never makes a fork.
    instance: int = 0  # the id of the node's start, if it takes turns with other instances (ownership.py)
    # The digest of the file that the bank was restored from, if it has not shipped since and its log still shows that.
    file_digest: bytes = UNKNOWN_DIGEST

    # The verdict, and its facts

    @cached_property
    def verdict(self) -> Verdict:
        return verdict_of(
            is_replaced=self.own_or_former is not None and self.own_or_former.is_replaced,
            has_a_head=not self.heads or any(map(self.has_all, self.heads)),
            has_unshipped_write=self._has_unshipped_write,
        )

    @property
    def may_open(self) -> bool:
        is_new_rewind = self._is_unshipped_rewind and not self.is_overruled_rewind and not self.has_backup_wait
        # An instance may have paid there, and this one cannot prove that it has those writes. It must not fork.
        owners = [head.owner for head in self.heads if self.forks_from(head)] if len(self.heads) == 1 else []
        if self.instance and any(owner is not None and owner.id != self.instance for owner in owners):
            return False
        is_taken_over = self.successor is not None
        return verdict_allows_opening(self.verdict, is_taken_over=is_taken_over, is_new_rewind=is_new_rewind)

    @cached_property
    def heads(self) -> list[Timeline]:
        return heads_among([timeline for timeline in self.timelines if not self.passes_over(timeline)])

    def passes_over(self, timeline: Timeline) -> bool:
        """Return whether a newly restored bank ignores this timeline, because it has no base to restore from.

        Suppose that bank A ships some writes, and dies before its first base is stored. No restore can bring these
        writes back, and `bank.backup.wait` has confirmed none of them. If A's timeline counted as a head, every bank
        that is restored afterwards would look outdated.
        """
        return (
            self.restore_note is not None and self.own_or_former is None and self.restore_note.could_not_give(timeline)
        )

    def has_all(self, head: Timeline) -> bool:
        """Return whether the bank counts as having all writes of a head. Inconclusive evidence counts as yes."""
        return self.row_of(head) not in LACKS_WRITE

    def row_of(self, head: Timeline) -> Row:
        """Return the rule that decides whether the bank has all writes of a head.

        The first of these steps that applies decides:

        1. Damage hides the head's last write, and the bank has the newest stamp that is left. That counts as yes.
        2. The head is part of the bank's own history (`_row_by_history`), and its stamp does not contradict that.
        3. The bank was never restored, or has a timeline already. Then it lacks writes of the head.
        4. The bank was just restored, and the restore may have given up the head's writes on purpose. The restore's
           note decides that. Without a note, `_row_of_file` decides.

        If damage hides the head's last write and the stamp gives no evidence, a "no" becomes NO_STAMP (unknown).
        """
        has_stamp = self.recorded.get(head.number)  # None means unknown
        lacks_stamp = has_stamp is False
        is_damaged = head.end.last_write == UNKNOWN_DIGEST
        if is_damaged and has_stamp:
            return Row.HAS_STAMP
        if not lacks_stamp and (row := self._row_by_history(head)) is not None:
            return row
        if self.own_or_former is not None or not self.generation:  # step 3; the other two branches are step 4
            row = Row.LACKS_STAMP if lacks_stamp else Row.OTHER_HISTORY
        elif self.restore_note is not None:
            is_accounted_for = self.restore_note.accounts_for(head, self.next_number, lacks_write=lacks_stamp)
            row = Row.RESTORED if is_accounted_for and not self.has_keep_since_restore else Row.SINCE_RESTORE
        else:
            row = self._row_of_file(head, lacks_stamp=lacks_stamp)
        if is_damaged and has_stamp is None and row in LACKS_WRITE:
            return Row.NO_STAMP  # The damage hides the head's last write, so the bank may have it after all.
        return row

    def _row_by_history(self, head: Timeline) -> Row | None:
        """Return the rule for a head that is part of the bank's own history, or None for any other head.

        The head is part of that history if it ends with the bank's last write (SAME_WRITES). It also is if it is the
        bank's own timeline, an earlier one that the own timeline continues, or that of an idle copy (OWN_HISTORY).

        But the own timeline may be only a guess (see `_fits`). If it has grown beyond `checkpoint`, and nothing proves
        that the bank has the further writes, the result is NO_STAMP (unknown) instead of OWN_HISTORY.
        """
        own = self.own
        archived = self._newest_archived
        if head.end.last_write == self.now.last_write:
            return Row.SAME_WRITES
        # A timeline's origin says which timelines it continues. If that of `own` is lost, assume that it continues an
        # earlier head, unless the bank's log contradicts that.
        is_before_lost_origin = own is not None and own.origin is None and head.number < own.number
        is_continued = is_before_lost_origin and self.relations[head.number] is not Relation.DIFFERS
        # A copy of this bank that took no writes ends with the same write as this bank's archived history.
        is_idle_copy = archived is not None and head.end.last_write == archived.last_write
        if not (head is own or is_continued or is_idle_copy):
            return None
        shipped_index = 0 if self.checkpoint is None else self.checkpoint.index
        is_certain = own is None or own.end.index <= shipped_index or self.is_proven(own)
        return Row.OWN_HISTORY if is_certain else Row.NO_STAMP

    def _row_of_file(self, head: Timeline, *, lacks_stamp: bool) -> Row:
        """Return the rule for a restored bank that has never seen this archive, as after a restore from a file.

        The operator has not asked to give up any write, and may not know that the archive is newer. So the bank must
        prove that it has the head's writes. Another restore or a later `keep` overrules even that proof.
        """
        restored = self.restored_point
        has_other_restore = head.generation >= self.generation
        has_later_keep = restored is not None and self.marks.choice.time_ns > restored.seen_ns
        if has_other_restore or has_later_keep:
            return Row.SINCE_RESTORE  # That restore or `keep` may have given up a write that this bank has.
        # A digest covers all writes before it, also a last one that has no stamp, such as a recorded refusal.
        if self.is_proven(head) or head.end.digest == self.file_digest != UNKNOWN_DIGEST:
            return Row.HAS_STAMP
        return Row.LACKS_STAMP if lacks_stamp else Row.OTHER_HISTORY

    def forks_from(self, head: Timeline) -> bool:
        """Return whether a new timeline of this bank would fork from this head.

        If the evidence is inconclusive (NO_STAMP), a folder forks. A cluster gets the benefit of the doubt, because its
        shipper keeps no notes that could prove where it stopped.
        """
        return not self.has_all(head) or (bool(self.folder) and self.row_of(head) is Row.NO_STAMP)

    @property
    def decision(self) -> str:
        """The verdict, and the rule that has decided for each head."""
        rows = [f"rule {self.row_of(head).name} for timeline {head.number}" for head in self.heads]
        return ", ".join([f"verdict {self.verdict.name}", *rows])

    @property
    def _has_unshipped_write(self) -> bool:
        """Whether the bank has a client write that is not in the archive.

        A rewind counts as a write, because it changes the history, and the archive must record that.
        """
        # After a restore from a file, `restored_point` has only a plain digest, which may differ from the archive's
        # `last_write` for the same writes. So the writes that were matched by their stamps count, too.
        archived = [self._newest_archived, *(self.stamped if self.restored_point else ())]
        archived_writes = [point.last_write for point in archived if point]
        return self.now.last_write not in archived_writes or self._is_unshipped_rewind

    @property
    def _is_unshipped_rewind(self) -> bool:
        has_never_shipped = self.left_at is None and self.own is None
        return has_never_shipped and self.restore_note is not None and not self.restore_note.is_of_last_moment

    @property
    def is_overruled_rewind(self) -> bool:
        """Whether this bank is an unshipped rewind, and an operator has since run `keep` or opened another restore.

        Such a bank may not open if it has diverged. Otherwise, merely starting a forgotten folder would fork the
        archive of the real bank.
        """
        has_other_restore = any(head.generation >= self.generation for head in self.heads)
        return self._is_unshipped_rewind and (self.has_keep_since_restore or has_other_restore)

    @property
    def has_keep_since_restore(self) -> bool:
        """Whether an operator has run `keep` since this bank was restored from the archive."""
        return self.restore_note is not None and 0 < self.restore_note.as_of_ns < self.marks.choice.time_ns

    @property
    def successor(self) -> Timeline | None:
        """The timeline of a bank that was restored from this one and has taken over, or None.

        This bank has been taken over if it has shipped before, and every head whose writes it has belongs to a later
        restore. The result is the newest of these heads.
        """
        fitting = list(filter(self.has_all, self.heads))
        if self._noted_timeline is None or not fitting:
            return None
        return fitting[-1] if all(map(self.is_later_restore, fitting)) else None

    def is_later_restore(self, timeline: Timeline) -> bool:
        """Return whether a timeline belongs to a bank of a later generation that was restored from this archive."""
        origin = timeline.origin
        return timeline.generation > self.generation and origin is not None and origin.has_restore_note

    # Which timeline is the bank's own

    @cached_property
    def own(self) -> Timeline | None:
        """The timeline that the bank may continue.

        A timeline *fits* if the bank may have had the state at its end. The choice begins with the timeline in the
        shipper's notes if that fits, or else with the best one that fits. If another shipper of the same bank has
        continued that timeline with later ones, the last of them is chosen.
        """
        fitting = list(filter(self._fits, self.timelines))
        own = self._noted_timeline if self._noted_timeline in fitting else self._best_of(fitting)
        if own is None:
            return None
        for later in fitting:
            if self._continues(later, own):
                own = later
        # A stamped write beyond the end of `own` is a write of this bank that a copy has shipped to another timeline.
        # Shipping it to `own` as well would make a fork.
        return None if any(write.index > own.end.index for write in self.stamped) else own

    @property
    def own_or_former(self) -> Timeline | None:
        """The bank's own timeline, or the one that was its own until a copy continued it."""
        return self.own or self._noted_timeline

    @property
    def open_own(self) -> Timeline | None:
        """The bank's own timeline, unless a seal has ended it. The bank's next entries then need a new timeline."""
        return None if self.own is None or self.own.is_sealed else self.own

    def _fits(self, timeline: Timeline) -> bool:
        """Return whether the bank may have had the state at a timeline's end. The first case that applies decides.

        From case 4 on, the log proves nothing: the bank has forgotten its digest, or damage hides that of the timeline.
        The answer is then a guess, mostly from `checkpoint`, the bank's last state according to its notes.

        | no. | situation                                           | answer                                       |
        |-----|-----------------------------------------------------|----------------------------------------------|
        | 1   | a restore lies between the bank and the timeline    | no                                           |
        | 2   | the bank's log differs at the end                   | no                                           |
        | 3   | the bank's log has the end                          | yes                                          |
        | 4   | the bank has no checkpoint, or damage hides the end | yes, unless `_is_from_other_file`            |
        | 5   | the end has the last write of the checkpoint        | yes                                          |
        | 6   | the end has further writes                          | if the bank has written since the checkpoint |
        | 7   | the end lies before the checkpoint                  | if the bank last shipped to this timeline    |

        In case 7, the archive has lost the timeline's last objects.
        """
        relation = self.relations[timeline.number]
        checkpoint = self.checkpoint
        end = timeline.end
        if timeline.generation != self.generation or relation is Relation.DIFFERS:  # 1 and 2
            return False
        if relation in HAD_STATE:  # 3
            return True
        if checkpoint is None or end.last_write == UNKNOWN_DIGEST:  # 4
            return not self._is_from_other_file(timeline)
        if end.last_write == checkpoint.last_write:  # 5
            return True
        if end.index > checkpoint.index:  # 6
            return self.now.last_write != checkpoint.last_write
        return timeline is self._noted_timeline  # 7

    def _is_from_other_file(self, timeline: Timeline) -> bool:
        """Return whether a timeline has no write since its restore, and came from another backup file than this bank.

        Suppose that the timeline's bank was restored from Monday's file, and this bank from Tuesday's. This bank has
        all of Monday's writes, so it has the timeline's stamp, although it never had the timeline's state. Only the
        states at which the two began tell them apart.
        """
        restored = self.restored_point
        end = timeline.end
        stamp = timeline.end.stamp
        if restored is None or self.left_at is not None or stamp is None or not stamp.is_last:
            return False
        start = end if timeline.origin is None else timeline.origin.start
        has_same_file = restored.last_write in (start.digest, start.last_write)
        is_idle_since_restore = generation_of(stamp.index) < self.generation
        return is_idle_since_restore and not has_same_file

    def _best_of(self, fitting: list[Timeline]) -> Timeline | None:
        """Choose among the timelines that reach the checkpoint.

        Prefer one whose end the bank's log proves, then one that is not replaced, and then the longest.
        """
        index_min = 0 if self.checkpoint is None else self.checkpoint.index
        return max(
            (timeline for timeline in fitting if timeline.end.index >= index_min),
            key=lambda timeline: (self._had_end_of(timeline), not timeline.is_replaced, timeline.end.index),
            default=None,
        )

    def _continues(self, later: Timeline, own: Timeline) -> bool:
        """Return whether `later` is this bank's continuation of `own`, and not the timeline of an idle copy."""
        if later.number <= own.number or (later.is_replaced and not own.is_replaced):
            return False
        own_end_at_origin = later.recorded_end_of(own)  # where `own` ended when `later` began, if that was recorded
        if own_end_at_origin is None:
            return True
        return not own_end_at_origin.differs and Fork(own.number, later.number) not in self.marks.forks

    # The evidence

    def _had_end_of(self, timeline: Timeline) -> bool:
        return self.relations[timeline.number] in HAD_STATE

    def is_proven(self, timeline: Timeline) -> bool:
        """Return whether the bank certainly has all writes of a timeline."""
        known = [point.last_write for point in (self.now, self.checkpoint, self.restored_point, *self.stamped) if point]
        return self._had_end_of(timeline) or timeline.end.last_write in known

    @cached_property
    def _noted_timeline(self) -> Timeline | None:
        """The timeline that the bank last shipped to, according to the notes."""
        number = 0 if self.left_at is None else self.left_at.timeline
        return next((timeline for timeline in self.timelines if timeline.number == number), None)

    @cached_property
    def _newest_archived(self) -> Point | None:
        """The bank's newest state that has reached the archive, or else the one that it was restored to."""
        ends = [timeline.end for timeline in self.timelines if timeline is self.own or self._had_end_of(timeline)]
        # A folder can be copied with unshipped writes. The copy ships them, followed by its own restarts and expiries.
        # This bank never had the end of that timeline, so only the stamp shows that its writes are archived.
        own_writes = [write for write in self.stamped if generation_of(write.index) == self.generation]
        return furthest([*ends, self.checkpoint, *own_writes, self.restored_point])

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
        own = self.own
        if own is None and self.is_proven(self.timelines[-1]):
            own = self.timelines[-1]  # It is not the bank's own timeline, but the bank has all its writes.
        if own is None:
            return True  # The bank has shipped here, yet no timeline matches it.
        # A timeline that began after the one in the notes shows that the archive is not an older copy.
        return own.number <= self.left_at.timeline and own.end.index < self.left_at.end.index

    @cached_property
    def reports(self) -> frozenset[Fork]:
        """The pairs that FORKS must contain before this bank appends to its timeline: one for each later rival."""
        own = self.open_own
        if own is None or own.is_replaced:
            return frozenset()
        later = [timeline for timeline in self.timelines if timeline.number > own.number and timeline.may_be_the_bank]
        return frozenset(Fork(own.number, timeline.number) for timeline in later)

    @cached_property
    def heads_after(self) -> list[Timeline]:
        """The heads once this bank has shipped all that it has to its own timeline."""
        marks = attrs.evolve(self.marks, forks=self.marks.forks | self.reports)
        grown = [
            attrs.evolve(timeline, marks=marks, end=self.now if timeline is self.open_own else timeline.end)
            for timeline in self.timelines
        ]
        return heads_among(grown)

    @property
    def is_forked(self) -> bool:
        """Whether the archive has a fork once this bank has shipped, to its own timeline or to a new one."""
        return len(self.heads_after) > 1 or (self.open_own is None and self.verdict is Verdict.DIVERGED)

    @property
    def is_dormant(self) -> bool:
        """Whether the bank must upload nothing, because it has no unshipped write, and its timeline is not a head.

        Even an idle copy logs restarts and expiries. Shipping those would begin timelines that compete with the real
        bank's.
        """
        if self._has_unshipped_write or self.verdict is Verdict.REPLACED:
            return False
        if self.own is not None and self.own.number in {head.number for head in self.heads_after}:
            return False
        if self.verdict is Verdict.OUTDATED:
            return True
        # A current bank needs no new timeline if its writes can be restored from an existing one.
        return self.own is not None and self._is_restorable

    @property
    def _is_restorable(self) -> bool:
        """Whether a sound timeline ends with exactly the bank's writes."""
        # Without a base, a timeline has no `start`.
        sound = [one for one in self.timelines if one.start and not one.damages and not one.is_replaced]
        return any(timeline.end.last_write == self.now.last_write for timeline in sound)

    @property
    def may_give_way(self) -> bool:
        """Whether a new restore may take the place of this folder, which was not allowed to open.

        It may not if the folder has an unshipped write, if `keep` has overruled the folder, or if the folder was
        restored from a file and has not shipped yet.

        The caller must also check that the archive still has the folder's writes (`descent.can_restore`).
        """
        is_overruled = self.verdict is Verdict.REPLACED or (self.has_keep_since_restore and self.left_at is None)
        is_new_from_file = self.restore_note is None and self.left_at is None  # An operator chose that file on purpose.
        if self.has_backup_wait and not self.generation:  # It was never restored, so it has only lost its notes.
            is_new_from_file = False
        # `may_open` can be true here if the folder was refused only because a note in it says that it was replaced.
        # The archive does not show that replacement, so the archive is older than the note. A restore from such an
        # archive must not take the folder's place either.
        return not (self._has_unshipped_write or is_overruled or is_new_from_file or self.may_open)

    @property
    def is_archived(self) -> bool:
        """Whether the timelines that were read show that the archive has the bank's writes. See descent.py, too."""
        return self._is_restorable or self._is_still_in_its_source

    @property
    def _is_still_in_its_source(self) -> bool:
        """Whether the bank has only its restored writes, and the timeline that they came from still has them.

        That timeline must be sound, and reach at least as far as it did at the restore (`restore.ends`).
        """
        restore, source = self.restore_note, self.restored_from
        if restore is None or source is None or restore.last_write != self.now.last_write:
            return False
        if source.start is None or source.damages:  # The folder may be the last copy of these writes.
            return False
        return any(
            noted_end.timeline == source.number and noted_end.index <= source.end.index for noted_end in restore.ends
        )

    def without_unshipped_writes(self) -> "ArchiveComparison":
        """Return the comparison as it would be if the bank had stopped at its last shipped write."""
        return attrs.evolve(self, now=self._newest_archived or self.now)

    def with_forks(self, pairs: frozenset[Fork]) -> "ArchiveComparison":
        marks = attrs.evolve(self.marks, forks=pairs)
        return attrs.evolve(self, marks=marks, timelines=[attrs.evolve(one, marks=marks) for one in self.timelines])


def furthest(points: Iterable[Point | None]) -> Point | None:
    return max(filter(None, points), key=lambda point: point.index, default=None)
