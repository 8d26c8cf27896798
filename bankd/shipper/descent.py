"""Find out whether the archive still has the writes of a folder whose own timeline is pruned.

A prune keeps each ORIGIN. So the ORIGINs still show which timeline began with the folder's writes, and which of the
later ones began with all writes of such a timeline.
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
    """Return whether a new restore may take the place of a refused folder (`BankReplaced.can_restore`)."""
    if not comparison.may_give_way:
        return False
    if comparison.is_archived:
        return True
    first = 1 if comparison.left_at is None else comparison.left_at.timeline
    numbers = range(first, comparison.next_number)
    origins = yield from together(*[_origin(catalog, number) for number in numbers])
    heirs: set[int] = set()
    for number, origin in zip(numbers, origins, strict=True):
        if origin is None or origin.start.last_write == UNKNOWN_DIGEST:
            continue
        if origin.start.last_write == comparison.now.last_write or _continues(origin, heirs):
            heirs.add(number)
    return any(head.number in heirs and head.start and not head.damages for head in comparison.heads)


def _origin(catalog: Catalog, number: int) -> Work[Origin | None]:
    try:
        return (yield from catalog.read(Origin, objects.origin_name(number)))
    except ArchiveDamaged:
        return None


def _continues(origin: Origin, numbers: Collection[int]) -> bool:
    """Return whether a timeline began with all writes that one of these had by then."""
    # A timeline that was passed over for want of a base has the last write of the new bank, which proves nothing.
    for then in [then for then in origin.earlier if then.timeline in numbers and then.lacks_no_write]:
        # After a restore, `lacks_no_write` may only mean that a person has given those writes up.
        is_same_bank = generation_of(then.index) == generation_of(origin.start.index) and not then.differs
        is_after_gap = is_same_bank and not then.is_inherited and origin.reason == "gap"
        if then.last_write == origin.start.last_write or is_after_gap:
            return True
    return False
