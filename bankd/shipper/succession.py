"""Find out how an instance gets to a head that another instance has stored (ownership.py).

The first row that fits decides:

| the instance                                        | its `Way`                                                |
|-----------------------------------------------------|----------------------------------------------------------|
| is kept out by a newer one (`Holder.KEEPER`)        | none yet: it is replaced                                 |
| has a prefix of the head's log                      | follow the log, or fetch the bank if that is shorter     |
| has the head's whole log and more, and nobody owns  | no way: it ships the rest, as any shipper does           |
| has no acknowledged write that the archive lacks    | fetch the bank, once an arriving owner has paid or died  |
| any other                                           | no way: verdict.py decides                               |

There is no way either to a head that a restore began, that is damaged or sealed, or whose last writer may be paying
without waiting for the archive.
"""

from functools import partial

import attrs

from bankd.errors import ArchiveDamaged, BankReplaced
from bankd.shipper.bases import INSTANCE_OBJECTS
from bankd.shipper.comparison import ArchiveComparison, Relation, relation_of
from bankd.shipper.descent import can_restore, lacks_last_upload
from bankd.shipper.notes import Notes, Position
from bankd.shipper.ownership import Holder, holder_of, replaced_by
from bankd.shipper.source import NO_ENTRIES, LogSource
from bankd.shipper.verdict import Verdict
from bankd.storage.archive import objects
from bankd.storage.archive.catalog import Catalog
from bankd.storage.archive.objects import Point
from bankd.storage.archive.timelines import Timeline, newest_time_ns
from bankd.storage.replica.jobs import Work, io_step


@attrs.frozen
class Way:
    """What an instance does next. With no attribute set, it waits, and compares itself with the archive again."""

    start: Position | None = None  # Follow the head's log from here.
    must_fetch: bool = False
    error: BankReplaced | None = None  # The instance is replaced,
    head_end: Point | None = None  # by one whose log ends here.


def is_continuable(head: Timeline) -> bool:
    """Return whether the last writer of a head cannot acknowledge a write after a claim."""
    return head.owner is not None or head.is_closed


def find_way(
    source: LogSource, catalog: Catalog, notes: Notes, comparison: ArchiveComparison, now_ns: int, can_fetch: bool
) -> Work[Way | None]:
    """Apply the table in the module's docstring."""
    head = _head_of_other(comparison, notes)
    if head is None:
        return None
    tenure = notes.tenure()
    holder = holder_of(head.owner, head.end, is_closed=head.is_closed, now_ns=now_ns, own=tenure)
    if head.owner is not None and holder is Holder.KEEPER:
        return Way(error=replaced_by(head.owner, notes.site), head_end=head.end)
    page = yield from io_step(partial(source.read_log, NO_ENTRIES))
    last = Position.at_end_of(head)
    if (page.applied_index, page.digest) == (last.end.index, last.end.digest):
        return Way(start=last)
    start = yield from _position_at(catalog, head, page.applied_index, page.digest)
    if start is not None:
        if last.base <= start.end.index:
            return Way(start=start)
        if can_fetch and last.serial - start.serial > INSTANCE_OBJECTS:
            return Way(must_fetch=True)
        if (yield from _has_all_objects(catalog, start, last)):
            return Way(start=start)
    next_name = objects.log_name(head.number, head.next_object)
    if page.applied_index > last.end.index and (yield from catalog.has(next_name)):
        return Way()  # The head has grown since it was read, and another shipper of this folder may be following it.
    if comparison.relations[head.number] is Relation.DIFFERS and page.applied_index > last.end.index:
        page = yield from io_step(partial(source.read_log, last.end.index))
        if relation_of(last.end, page) is Relation.CONTINUES:
            return Way()  # Another shipper of this folder has given the node those entries since the comparison.
    # Such a folder is never overwritten, even if it must begin a timeline with a gap. The archive may be an older copy.
    is_ahead = comparison.relations[head.number] is not Relation.DIFFERS and comparison.is_proven(head)
    if holder in (Holder.NOBODY, Holder.SILENT) and is_ahead:
        return None
    if not can_fetch or not (yield from _loses_nothing(catalog, notes, comparison, head)):
        return None
    return Way(must_fetch=holder is not Holder.ARRIVING)


def _head_of_other(comparison: ArchiveComparison, notes: Notes) -> Timeline | None:
    """Return the archive's head, if the instance may continue it, and does not own it already."""
    if len(comparison.heads) != 1 or comparison.marks.damages or comparison.verdict is Verdict.REPLACED:
        return None
    head = comparison.heads[0]
    if head.generation != comparison.generation or head.is_sealed or head.damages or head.start is None:
        return None
    # An instance that has outrun a busy owner with its claim lacks the objects before that claim.
    is_behind = comparison.relations[head.number] is Relation.DIFFERS
    if (head.owner is not None and head.owner.id == comparison.instance and not is_behind) or not is_continuable(head):
        return None
    if _is_set_back_again(comparison, head):
        return None
    note = notes.replacement()
    if note is None:
        return head
    # The archive must still show the bank that has replaced this folder. An older copy of the archive does not.
    is_as_noted = note.archive == comparison.archive and head.number >= note.timeline
    # The time of an owner's last sign can go back, if the instance that it has replaced overwrites CURRENT.
    is_as_new = note.is_turn or newest_time_ns(comparison.timelines) >= note.as_of_ns
    return head if is_as_noted and is_as_new else None


def _is_set_back_again(comparison: ArchiveComparison, head: Timeline) -> bool:
    """Return whether the folder was just restored from the same file or moment as the head, which has written since.

    Its log is a prefix of the head's. But an operator has chosen that state, and following would undo the choice.
    """
    restore, origin = comparison.restore_note, head.origin
    if comparison.left_at is not None or (restore is not None and restore.is_of_last_moment):
        return False
    if origin is None or origin.reason != "restore":
        return False
    return origin.start.last_write == comparison.now.last_write != head.end.last_write


def _position_at(catalog: Catalog, head: Timeline, index: int, digest: bytes) -> Work[Position | None]:
    """Return the position at a state of the bank, if a log object of the head follows it.

    The position does not say which object ends there, so it is good only for reading on.
    """
    try:
        summary = yield from catalog.summary(head.number, index + 1)
    except ArchiveDamaged:
        return None
    if summary.before.digest != digest:
        return None
    return Position(head.number, summary.before, 0, max(summary.serial - 1, 0), 0)


def _has_all_objects(catalog: Catalog, start: Position, last: Position) -> Work[bool]:
    """Return whether the log between two positions is complete. The first object may have arrived after a prune."""
    firsts = yield from catalog.log_objects(last.timeline, start.end.index)
    stored = sum(first <= last.last_object for first in firsts)
    return not start.serial or stored == last.serial - start.serial  # Old objects have no serial numbers.


def _loses_nothing(catalog: Catalog, notes: Notes, comparison: ArchiveComparison, head: Timeline) -> Work[bool]:
    """Return whether the archive has each write that the folder has acknowledged."""
    if comparison.now.last_write == head.end.last_write:
        return True
    left_at = comparison.left_at
    is_clean = notes.has_no_early_answer()
    if left_at is None or left_at.timeline != head.number:
        return (yield from can_restore(catalog, comparison, has_no_early_answer=is_clean))
    has_shipped_all = is_clean or comparison.now.last_write == left_at.end.last_write
    return has_shipped_all and not (yield from lacks_last_upload(catalog, left_at))
