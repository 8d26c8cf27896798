"""Find out whether the archive still has the writes of a folder whose own timeline is pruned.

Say the *folder* (data directory) of an embedded bank was backed up to timeline 1. A restored copy went on in timeline
2, and timeline 1 was pruned. A new restore may replace the outdated folder, but only if that loses no write.

A *timeline* is one gapless history in the backup archive, and a *head* is a timeline that no other supersedes. Each
timeline has an ORIGIN object, which records its first state, and where the earlier timelines ended then.

A prune never deletes an ORIGIN, so the ancestry of the timelines can still be traced. A timeline is an *heir* of the
folder if it began with the folder's last write, or with all writes of an earlier heir. The folder's writes are safe if
an heir is a head that can be restored.
"""

from collections.abc import Collection

from bankd.errors import ArchiveDamaged
from bankd.shipper.comparison import ArchiveComparison
from bankd.storage.archive import objects
from bankd.storage.archive.catalog import Catalog
from bankd.storage.archive.objects import UNKNOWN_DIGEST, Origin
from bankd.storage.archive.timelines import generation_of
from bankd.storage.archive.together import together
from bankd.storage.replica.jobs import Work


def can_restore(catalog: Catalog, comparison: ArchiveComparison) -> Work[bool]:
    """Return whether a new restore may replace a folder that was not allowed to open (`BankReplaced.can_restore`)."""
    if not comparison.may_give_way:  # For example, the folder has a write that it has never shipped.
        return False
    if comparison.is_archived:
        return True
    first = 1 if comparison.left_at is None else comparison.left_at.timeline  # where the folder last shipped
    numbers = range(first, comparison.next_number)
    origins = yield from together(*[_origin(catalog, number) for number in numbers])
    heirs: set[int] = set()
    for number, origin in zip(numbers, origins, strict=True):
        if origin is None or origin.start.last_write == UNKNOWN_DIGEST:
            continue
        if origin.start.last_write == comparison.now.last_write or _continues(origin, heirs):
            heirs.add(number)
    # A timeline has a `start` only if it has an intact snapshot to restore from.
    return any(head.number in heirs and head.start and not head.damages for head in comparison.heads)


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
