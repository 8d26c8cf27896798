"""Find out whether the archive still has the writes of a folder whose own timeline is pruned.

Say the folder of an embedded bank was backed up to timeline 1. A restored copy went on in timeline 2, and timeline 1
was pruned. A new restore may replace the outdated folder, but only if that loses no write.

Each timeline's ORIGIN records its first state, and where the earlier timelines ended then.

A prune never deletes an ORIGIN, so the ancestry of the timelines can still be traced. A timeline is an *heir* of the
folder if it began with the folder's last write, or with all writes of an earlier heir. The folder's writes are safe if
an heir is a head that can be restored.

That proof fails if the folder's last write lies in the middle of a timeline, or in one that never got a base. Both are
common when instances overlap. With `backup_wait` the proof is not needed: the archive had each write before a client
learned of it, so it is enough that the archive shows no loss.

An instance overwrites its folder by itself (embedded/fetching.py). So it needs the proof in any case: it is not enough
that a timeline which a restore has given up still has its writes, because a prune will delete them.
"""

from collections.abc import Collection

from bankd.errors import ArchiveDamaged
from bankd.shipper.comparison import ArchiveComparison
from bankd.shipper.notes import Position
from bankd.storage.archive import objects
from bankd.storage.archive.catalog import Catalog
from bankd.storage.archive.completeness import require_complete
from bankd.storage.archive.objects import UNKNOWN_DIGEST, Origin
from bankd.storage.archive.timelines import generation_of
from bankd.storage.archive.together import together
from bankd.storage.replica.jobs import Work


def can_restore(catalog: Catalog, comparison: ArchiveComparison, *, has_no_early_answer: bool) -> Work[bool]:
    """Return whether a new restore may replace a folder that was not allowed to open (`BankReplaced.can_restore`).

    `has_no_early_answer` says that the folder has told no client of a write before the archive had it (`Notes`).
    """
    if has_no_early_answer:  # An unshipped write that no client has been told of is no reason to keep the folder.
        comparison = comparison.without_unshipped_writes()
    if not comparison.may_give_way:  # For example, the folder has a write that it has never shipped.
        return False
    restore, left_at = comparison.restore_note, comparison.left_at
    has_only_restored_writes = restore is not None and restore.last_write == comparison.now.last_write
    needs_heir = bool(comparison.instance) and not has_only_restored_writes
    is_intact = (
        comparison.has_backup_wait and (has_no_early_answer or has_only_restored_writes) and _is_intact(comparison)
    )
    if not needs_heir and comparison.is_archived:
        return True
    if left_at is not None and (yield from lacks_last_upload(catalog, left_at)):
        return False
    if not needs_heir and is_intact:
        return True
    first = 1 if left_at is None else left_at.timeline  # where the folder last shipped
    numbers = range(first, comparison.next_number)
    origins = yield from together(*[_origin(catalog, number) for number in numbers])
    heirs = {first} if needs_heir and left_at is not None and _is_intact(comparison) else set()
    for number, origin in zip(numbers, origins, strict=True):
        if origin is None or origin.start.last_write == UNKNOWN_DIGEST:
            continue
        if origin.start.last_write == comparison.now.last_write or _continues(origin, heirs):
            heirs.add(number)
    # A timeline has a `start` only if it has an intact snapshot to restore from.
    return any(head.number in heirs and head.start and not head.damages for head in comparison.heads)


def lacks_last_upload(catalog: Catalog, left_at: Position) -> Work[bool]:
    """Return whether a timeline never got the folder's last upload, as when an older copy of it has gone on."""
    if not left_at.last_object:
        return False
    try:
        end = (yield from catalog.summary(left_at.timeline, left_at.last_object)).end
    except ArchiveDamaged:  # embedded/fetching.py looks for the write of a pruned upload in the fetched bank.
        return not (yield from _is_pruned(catalog, left_at.timeline, left_at.end.index))
    if (end.index, end.digest) == (left_at.end.index, left_at.end.digest):
        return False
    # Another instance may have stored this object late, after a prune had freed its name.
    return not (yield from _is_pruned(catalog, left_at.timeline, max(end.index, left_at.end.index)))


def _is_pruned(catalog: Catalog, timeline: int, index: int) -> Work[bool]:
    """Return whether no restore of a timeline needs the log up to this index.

    An earlier base does not count without its log. It has arrived after the prune that deleted that log.
    """
    bases = yield from catalog.bases(timeline)
    earlier = [base for base in bases if base < index]
    if not earlier:
        return True
    if earlier == bases:
        return False
    try:
        yield from require_complete(catalog, timeline, earlier, trusts_old_log=True)
    except ArchiveDamaged:
        return True
    return False


def _is_intact(comparison: ArchiveComparison) -> bool:
    """Return whether no head is damaged, and the timelines reach as far as the folder has seen them reach."""
    restore, left_at = comparison.restore_note, comparison.left_at
    seen_ends = {end.timeline: end.index for end in (() if restore is None else restore.ends)}
    if left_at is not None:
        seen_ends[left_at.timeline] = left_at.end.index
    has_lost_timeline = max(seen_ends, default=0) >= comparison.next_number
    # A prune deletes the bases of a timeline before its log.
    has_lost_log = any(
        one.has_had_base and one.end.index < seen_ends.get(one.number, 0) for one in comparison.timelines
    )
    return not (has_lost_timeline or has_lost_log or any(head.damages for head in comparison.heads))


def _origin(catalog: Catalog, number: int) -> Work[Origin | None]:
    try:
        return (yield from catalog.read(Origin, objects.origin_name(number)))
    except ArchiveDamaged:
        return None


def _continues(origin: Origin, heirs: Collection[int]) -> bool:
    """Return whether the timeline of `origin` began with all writes that one of the timelines `heirs` had then."""
    for earlier in origin.earlier:
        # `lacks_no_write` says that the bank had all writes of `earlier` that still counted. Without it, equal last
        # writes prove nothing: if a restore skipped a timeline that had no snapshot, `earlier` may carry the restored
        # bank's own last write (`_before_writes_of` in joining.py).
        if earlier.timeline not in heirs or not earlier.lacks_no_write:
            continue
        # That flag alone is not enough either, because a person may have given writes up in a restore. So the last
        # writes must be equal, or the same bank must have gone on after a gap: it dropped log entries before they were
        # shipped, but its state has their writes. Only a restore changes the generation. An inherited `earlier` was
        # copied from the previous ORIGIN, and may be out of date.
        is_same_bank = generation_of(earlier.index) == generation_of(origin.start.index) and not earlier.differs
        is_after_gap = is_same_bank and not earlier.is_inherited and origin.reason == "gap"
        if earlier.last_write == origin.start.last_write or is_after_gap:
            return True
    return False
