"""Check that a backup archive has all objects that are needed to restore the latest state of a timeline.

Restoring a timeline takes its newest base, the history files that the base lists, and the log objects with all later
entries. None of them may be *cold*, that is, in a storage class such as Glacier. The check needs only listings and a
few headers (*summaries*). The functions are generators that yield their requests to the store (replica/jobs.py).

A name says only where a log object begins, so names cannot show a hole. But each log object also has a serial number.
If the serials of two objects are as far apart as their positions in the listing, no object between them is missing.
Otherwise a bisection finds the hole.

Old log objects have no serials, so the bisection reads the summary of each of them.
"""

from collections.abc import Sequence

from bankd.core.ledger.spilled import HistoryFile
from bankd.storage.archive import objects
from bankd.storage.archive.catalog import Catalog
from bankd.storage.archive.objects import LogSummary
from bankd.storage.archive.store import cold
from bankd.storage.archive.together import together
from bankd.storage.history.format import file_name
from bankd.storage.replica.jobs import Work


def require_complete(
    catalog: Catalog, timeline: int, bases: Sequence[int], *, trusts_old_log: bool = False
) -> Work[list[int]]:
    """Raise ArchiveDamaged if the newest base, a history file of it, or a log object after it is missing or cold.

    `bases` has the log indexes of the timeline's bases, the oldest first. With `trusts_old_log`, holes between the
    objects without a serial are not searched for.

    Return the first indexes of the log objects that begin after the newest base.
    """
    _, first_indexes = yield from together(
        _require_base(catalog, timeline, bases[-1]), _require_log(catalog, timeline, bases, trusts_old_log)
    )
    return [first for first in first_indexes if first > bases[-1]]


def require_files(catalog: Catalog, files: Sequence[HistoryFile]) -> Work[None]:
    """Raise ArchiveDamaged if one of these history files is missing or cold."""
    is_cold = (yield from catalog.listing(objects.FILES)) if files else {}
    for file in files:
        if file_name(file) not in is_cold:
            raise objects.missing(objects.history_name(file))
        if is_cold[file_name(file)]:
            raise cold(objects.history_name(file))


def _require_base(catalog: Catalog, timeline: int, base: int) -> Work[None]:
    header = yield from catalog.base_header(timeline, base)
    yield from require_files(catalog, header.files)


def _require_log(catalog: Catalog, timeline: int, bases: Sequence[int], trusts_old_log: bool) -> Work[list[int]]:
    is_cold = yield from catalog.log_from(timeline, bases[-1], bases)
    first_indexes = list(is_cold)
    if not first_indexes:
        return []
    if first_indexes[0] > bases[-1] + 1:
        raise objects.missing_entry(timeline, bases[-1] + 1)
    for first in first_indexes:
        if is_cold[first]:
            raise cold(objects.log_name(timeline, first))
    oldest, newest = yield from together(
        catalog.summary(timeline, first_indexes[0]), catalog.summary(timeline, first_indexes[-1])
    )
    yield from _require_no_hole(catalog, timeline, oldest, first_indexes[1:-1], newest, trusts_old_log)
    return first_indexes


def _require_no_hole(
    catalog: Catalog, timeline: int, older: LogSummary, between: Sequence[int], newer: LogSummary, trusts_old_log: bool
) -> Work[None]:
    """Check that no log object is missing between two others.

    `between` has the first indexes of the objects that are listed between the two.
    """
    if not between:
        # A listing is not atomic: it may miss a concurrent upload, and yet show a later one. So fetch the unlisted
        # objects by name, which raises ObjectMissing if there really is a hole.
        while older.end.index < newer.before.index:
            older = yield from catalog.summary(timeline, older.end.index + 1)
        return
    # For example, the serials 7 and 10 need exactly two objects between them. An old object has the serial 0.
    if older.serial and newer.serial == older.serial + len(between) + 1:
        return
    if trusts_old_log and not newer.serial:
        return
    half = len(between) // 2
    middle = yield from catalog.summary(timeline, between[half])
    yield from together(
        _require_no_hole(catalog, timeline, older, between[:half], middle, trusts_old_log),
        _require_no_hole(catalog, timeline, middle, between[half + 1 :], newer, trusts_old_log),
    )
