"""Read and write the objects of an archive, and find out how far each timeline reaches.

Each method is `Work` (replica/jobs.py), and each request to the store is one of its steps. So a test can put other
shippers, faults and a crash between any two requests. All methods raise as the `Store` does.
"""

from functools import partial
from pathlib import Path
from typing import Final, TypeVar

import attrs

from bankd.errors import ArchiveDamaged, ArchiveUnusable
from bankd.storage.archive import objects
from bankd.storage.archive.objects import Bank, Current, Framed, LogSummary, ObjectMissing, Origin, Point
from bankd.storage.archive.store import Store
from bankd.storage.archive.timelines import Timeline
from bankd.storage.files.damage import SnapshotDamaged
from bankd.storage.replica.jobs import Work, blocking
from bankd.storage.snapshots.format import HEADER_BYTES_MAX, SnapshotHeader, decode_header

T = TypeVar("T")

_OUR_NAMES: Final = (objects.BANK, objects.PROBE, objects.FILES, objects.TIMELINES)
_HARMLESS: Final = (".", "lost+found")  # how other names may begin in a place that counts as empty


@attrs.frozen
class Catalog:
    store: Store

    def create(self, name: str, data: bytes) -> Work[bool]:
        return blocking(partial(self.store.create, name, data))

    def replace(self, name: str, data: bytes) -> Work[None]:
        return blocking(partial(self.store.replace, name, data))

    def has(self, name: str) -> Work[bool]:
        return (yield from blocking(partial(self.store.get, name, 1))) is not None

    def names(self, folder: str, after: str = "") -> Work[list[str]]:
        return list((yield from blocking(partial(self.store.listing, folder, after))))

    # These raise ArchiveDamaged if the object is damaged, and its subclass ObjectMissing if there is none.

    def get(self, name: str, bytes_max: int | None = None) -> Work[bytes]:
        data = yield from blocking(partial(self.store.get, name, bytes_max))
        if data is None:
            raise objects.missing(name)
        return data

    def read(self, kind: type[Framed], name: str) -> Work[Framed]:
        return objects.decode(kind, name, (yield from self.get(name)))

    def summary(self, timeline: int, first_index: int) -> Work[LogSummary]:
        name = objects.log_name(timeline, first_index)
        return objects.decode_summary(name, (yield from self.get(name, objects.SUMMARY_BYTES_MAX)))

    def base_header(self, timeline: int, index: int) -> Work[SnapshotHeader]:
        """Raises SnapshotTooNew, too."""
        name = objects.base_name(timeline, index)
        try:
            header, _ = decode_header((yield from self.get(name, HEADER_BYTES_MAX)), Path(name), None)
        except SnapshotDamaged as damage:
            raise objects.damaged(name, damage.expected) from damage
        if header.index != index:
            raise objects.damaged(name, f"the state of this name, not that after index {header.index}")
        return header

    # The archive as a whole

    def bank(self) -> Work[Bank | None]:
        """Return which bank the archive belongs to, or None if a new archive may begin here.

        Raises:
          ArchiveUnusable: the place holds other files, or a newer program wrote the archive.
          ArchiveDamaged: BANK is damaged or missing.
        """
        names = yield from self.names("")
        if objects.BANK in names or objects.TIMELINES in names:
            bank = yield from self.read(Bank, objects.BANK)
            if bank.format != objects.FORMAT:
                known = f"this program knows format {objects.FORMAT} (use a newer one)"
                raise ArchiveUnusable(f"{self.store.location} has format {bank.format}, and {known}")
            return bank
        if others := [name for name in names if name not in _OUR_NAMES and not name.startswith(_HARMLESS)]:
            raise ArchiveUnusable(
                f"{self.store.location} holds no archive, but other files such as {min(others)!r} "
                "(correct the name; a new archive needs an empty folder or prefix)"
            )
        return None

    def survey(self) -> Work[tuple[list[Timeline], list[str]]]:
        """Return all timelines, and the damage of BANK. Raises ArchiveUnusable if there is no archive."""
        damages: list[str] = []
        if (yield from _or_noted(self.bank(), damages)) is None and not damages:
            advice = "correct the name; an archive begins when a shipper finds the bank's first account"
            raise ArchiveUnusable(f"there is no archive in {self.store.location} ({advice})")
        timelines = []
        for number in (yield from self.numbers()):
            timelines.append((yield from self.timeline(number)))
        return timelines, damages

    # Timelines

    def numbers(self) -> Work[list[int]]:
        """List the timelines. They are numbered from 1 without holes, so those that have lost all objects count."""
        found = objects.numbers_in((yield from self.names(objects.TIMELINES)))
        if found and not (yield from self.names(objects.folder_of(found[-1]))):
            found.pop()  # A shipper has made the folder, and nothing in it yet.
        return list(range(1, found[-1] + 1)) if found else []

    def bases(self, timeline: int) -> Work[list[int]]:
        return objects.numbers_in((yield from self.names(f"{objects.folder_of(timeline)}/base")))

    def log_objects(self, timeline: int, after: int = 0) -> Work[list[int]]:
        """Return the first indexes of the log objects, if they are greater than `after`."""
        return objects.numbers_in((yield from self.names(f"{objects.folder_of(timeline)}/log", f"{after:020}")))

    def timeline(self, number: int) -> Work[Timeline]:
        """Read both ends of a timeline, with a number of requests that does not grow with its length.

        A shipper writes the log, then a base, then CURRENT. This reads them in the opposite order, so that nothing
        seems to be missing while a shipper is at work.
        """
        damages: list[str] = []
        origin = yield from _or_noted(self.read(Origin, objects.origin_name(number)), damages)
        current = yield from _or_noted(self._current(number), damages)
        bases = yield from self.bases(number)
        start = yield from self._start(number, bases, origin, damages)
        hint = 0 if current is None else max(current.last_object - 1, 0)
        newest = (yield from self.log_objects(number, hint)) or (yield from self.log_objects(number))
        last_object = max(newest, default=0)
        last = (yield from _or_noted(self.summary(number, last_object), damages)) if last_object else None

        stored = [Point(last_object, b"") if last is None else last.end]
        stored += [] if origin is None else [origin.start]
        claimed = [Point(index, b"") for index in bases[-1:]] + ([] if current is None else [current.end])
        stored_end, end = max(stored, key=_progress), max(stored + claimed, key=_progress)
        if not end.digest:  # Only a name proves this index. The times that sound objects prove can still be restored.
            known = stored + claimed + ([] if start is None else [start])
            end = attrs.evolve(end, time_ns=max(point.time_ns for point in known))
        if stored_end.index < end.index and (last is not None or not last_object):
            damages.append(
                f"the log of timeline {number} ends at index {stored_end.index}, and had reached {end.index}"
            )
        if current is not None and current.base > max(bases, default=0):
            damages.append(str(objects.missing(objects.base_name(number, current.base))))
        return Timeline(number, origin, current, tuple(bases), start, end, last_object, tuple(damages))

    def _current(self, number: int) -> Work[Current | None]:
        try:
            return (yield from self.read(Current, objects.current_name(number)))
        except ObjectMissing:
            return None

    def _start(self, number: int, bases: list[int], origin: Origin | None, damages: list[str]) -> Work[Point | None]:
        """Return the moment of the oldest sound base.

        After a restore, the last write in the first base is older than the timeline. The bank had other states in
        between, so the timeline offers no time before its own beginning.
        """
        began_ns = 0 if origin is None else origin.start.time_ns
        for index in bases:
            try:
                header = yield from self.base_header(number, index)
            except ObjectMissing:  # It was pruned just now.
                continue
            except ArchiveDamaged as damage:
                damages.append(str(damage))
                continue
            return Point(index, header.digest, max(header.time_ns, began_ns))
        return None


def _progress(point: Point) -> tuple[int, int, int]:
    return point.index, point.time_ns, point.seen_ns


def _or_noted(work: Work[T], damages: list[str]) -> Work[T | None]:
    try:
        return (yield from work)
    except ArchiveDamaged as damage:
        damages.append(str(damage))
        return None
