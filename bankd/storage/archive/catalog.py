"""Read and write the objects of an archive, and find out how far each timeline reaches.

Each method returns `Work` (replica/jobs.py): a generator that yields one step for each request to the store. This lets
a test interleave other shippers, faults and crashes between any two requests. All methods raise the errors of `Store`.

objects.py has the layout. A *survey* reads the two ends of the timelines, and the marks.
"""

from bisect import bisect_right
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Final

import attrs

from bankd.core.ledger.spilled import HistoryFile
from bankd.errors import ArchiveDamaged, ArchiveUnusable
from bankd.storage.archive import objects
from bankd.storage.archive.objects import (
    UNKNOWN_DIGEST,
    Bank,
    Choice,
    Current,
    Forks,
    LogSummary,
    ObjectMissing,
    Origin,
    Point,
)
from bankd.storage.archive.store import ObjectCold, Store
from bankd.storage.archive.timelines import KEEP, Marks, Timeline, heads, newest_of
from bankd.storage.archive.together import together
from bankd.storage.files.damage import SnapshotDamaged
from bankd.storage.history.format import content_hash
from bankd.storage.replica.jobs import Work, io_step
from bankd.storage.snapshots.format import (
    FOOTER_BYTES,
    SnapshotHeader,
    decode_header,
    sealed_bytes,
    stated_header_bytes,
)

# `_follow_log` makes one request per log object. After this many it gives up, and the caller lists the log instead.
FOLLOWED_OBJECTS_MAX: Final = 1000
# A quick survey reads this many of the newest timelines, and those that the marks name. It misses an upload to an older
# timeline if that upload was delayed until this many newer timelines had begun. A full survey finds such an upload.
RECENT_TIMELINES: Final = 4
# The first request for the header of a base asks for this much. Only hundreds of history files make a header longer.
USUAL_HEADER_BYTES: Final = 1 << 14

_OUR_NAMES: Final = (objects.BANK, objects.PROBE, objects.FORKS, objects.CHOICE, objects.FILES, objects.TIMELINES)
# Names with these prefixes do not count when `Catalog.bank` checks that a location is empty.
_IGNORED_NAMES: Final = (".", "lost+found")


@attrs.frozen
class Catalog:
    """Typed access to the objects in a `Store`."""

    store: Store

    def create(self, name: str, data: bytes) -> Work[bool]:
        return io_step(partial(self.store.create, name, data))

    def replace(self, name: str, data: bytes) -> Work[None]:
        return io_step(partial(self.store.replace, name, data))

    def delete(self, name: str) -> Work[None]:
        return io_step(partial(self.store.delete, name))

    def has(self, name: str) -> Work[bool]:
        try:
            return (yield from io_step(partial(self.store.get, name, 1))) is not None
        except ObjectCold:
            return True

    def stored_ns(self, name: str) -> Work[int]:
        return io_step(partial(self.store.stored_ns, name))

    def listing(self, folder: str, after: str = "") -> Work[dict[str, bool]]:
        """Map each name in `folder` that sorts after `after` to whether its object is in cold storage."""
        return io_step(partial(self.store.listing, folder, after))

    def names(self, folder: str, after: str = "") -> Work[list[str]]:
        return list((yield from self.listing(folder, after)))

    # These methods raise ArchiveDamaged for a damaged object, and its subclass ObjectMissing for a missing one.

    def get(self, name: str, bytes_max: int) -> Work[bytes]:
        """Return an object, or its first bytes."""
        data = yield from io_step(partial(self.store.get, name, bytes_max))
        if data is None:
            raise objects.missing(name)
        return data

    def _get_whole(self, name: str, bytes_max: int) -> Work[bytes]:
        """Return a whole object, and treat one that is longer than `bytes_max` as damaged.

        A damaged disk can give a file any length, so an unbounded read could exhaust the memory.
        """
        data = yield from self.get(name, bytes_max + 1)
        if len(data) > bytes_max:
            raise objects.damaged(name, f"at most {bytes_max} bytes")
        return data

    def read[Framed: attrs.AttrsInstance](self, kind: type[Framed], name: str) -> Work[Framed]:
        return objects.decode(kind, name, (yield from self._get_whole(name, objects.SMALL_BYTES_MAX)))

    def log_object(self, name: str) -> Work[bytes]:
        return self._get_whole(name, objects.LOG_BYTES_MAX)

    def base(self, name: str) -> Work[bytes]:
        """Return a base. Bases grow with the bank, so the size limit comes from the base's own footer."""
        # If the footer is invalid, return the data anyway. The snapshot reader then reports what is damaged.
        if (size_bytes := (yield from self.base_bytes(name))) is None:
            return (yield from self.get(name, objects.LOG_BYTES_MAX))
        return (yield from self._get_whole(name, size_bytes))

    def base_bytes(self, name: str) -> Work[int | None]:
        """Return the size of a base according to its footer, or None if that is missing or damaged."""
        return sealed_bytes((yield from io_step(partial(self.store.get_end, name, FOOTER_BYTES))) or b"")

    def summary(self, timeline: int, first_index: int) -> Work[LogSummary]:
        name = objects.log_name(timeline, first_index)
        return objects.decode_summary(name, (yield from self.get(name, objects.SUMMARY_BYTES_MAX)))

    def base_header(self, timeline: int, index: int) -> Work[SnapshotHeader]:
        """Read the header of a base. Raises ArchiveDamaged or SnapshotTooNew."""
        name = objects.base_name(timeline, index)
        data = yield from self.get(name, USUAL_HEADER_BYTES)
        if (size_bytes := stated_header_bytes(data)) > len(data):
            data = yield from self.get(name, size_bytes)
        try:
            header, _ = decode_header(data, Path(name), None)
        except SnapshotDamaged as damage:
            raise objects.damaged(name, damage.expected) from damage
        if header.index != index:
            raise objects.damaged(name, f"the state of this name, not that after index {header.index}")
        return header

    def history_file(self, file: HistoryFile) -> Work[bytes]:
        name = objects.history_name(file)
        hasher = content_hash()
        content = yield from self._get_whole(name, file.size_bytes)
        hasher.update(content)
        if hasher.digest() != file.content_id:
            raise objects.damaged(name, f"the hash in its name, not {hasher.hexdigest()}")
        return content

    # The archive as a whole

    def bank(self) -> Work[Bank | None]:
        """Return which bank the archive belongs to, or None if a new archive may begin here.

        Raises:
          ArchiveUnusable: the place holds other files, or a newer program wrote the archive.
          ArchiveDamaged: BANK is damaged or missing.
        """
        names = yield from self.names("")
        if objects.BANK in names or objects.TIMELINES in names:
            try:
                bank = yield from self.read(Bank, objects.BANK)
            except ArchiveDamaged as damage:
                raise ArchiveDamaged(f"{damage}; {objects.REPAIR}") from damage
            if bank.format != objects.FORMAT:
                known = f"this program knows format {objects.FORMAT} (use a newer one)"
                raise ArchiveUnusable(f"{self.store.location} has format {bank.format}, and {known}")
            return bank
        if others := [name for name in names if name not in _OUR_NAMES and not name.startswith(_IGNORED_NAMES)]:
            raise ArchiveUnusable(
                f"{self.store.location} holds no archive, but other files such as {min(others)!r} "
                "(correct the name; a new archive needs an empty folder or prefix)"
            )
        return None

    def survey(
        self, *, for_last_moment: bool = False, is_brief: bool = False
    ) -> Work[tuple[list[Timeline], list[str]]]:
        """Return the timelines, and a message for each damaged object that belongs to none (BANK, FORKS, CHOICE).

        Pass `for_last_moment` if only the bank's latest state is needed. Older timelines are then skipped, provided
        that the recent ones clearly identify the bank. `is_brief` is as for `timeline`. Raises ArchiveUnusable if there
        is no archive.
        """
        damages: list[str] = []
        bank = yield from _catch_damage(self.bank(), damages)
        if bank is None and not damages:
            advice = "correct the name; an archive begins when a shipper finds the bank's first account"
            raise ArchiveUnusable(f"there is no archive in {self.store.location} ({advice})")
        numbers = yield from self.numbers()
        if for_last_moment and len(numbers) > RECENT_TIMELINES:
            recent = yield from self._quick_survey(numbers, is_brief)
            if recent:
                return recent, damages
        timelines = yield from together(*[self.timeline(number, is_brief=is_brief) for number in numbers])
        # Read the marks last. A shipper updates FORKS before it appends to a forked timeline, so this order cannot see
        # the appended log and miss the entry in FORKS.
        marks = yield from self.marks()
        return [attrs.evolve(timeline, marks=marks) for timeline in timelines], [*damages, *marks.damages]

    def _quick_survey(self, numbers: list[int], is_brief: bool) -> Work[list[Timeline] | None]:
        """Read only the newest timelines and those that the marks name. Return None if a full survey is needed.

        Apart from a late upload (see RECENT_TIMELINES), no other timeline can be a head, because a shipper records an
        older timeline in FORKS before it appends to it. The result is trusted only if it has exactly one head, nothing
        in it is damaged, and the marks did not change during the read.
        """
        marks = yield from self.marks()
        wanted = {*numbers[-RECENT_TIMELINES:], *marks.numbers}
        found = yield from together(*[self.timeline(one, is_brief=is_brief) for one in numbers if one in wanted])
        if marks.damages or marks != (yield from self.marks()):
            return None
        timelines = [attrs.evolve(timeline, marks=marks) for timeline in found]
        # `site` says where a timeline's shipper ran. An old timeline has none, and is not covered by FORKS either.
        if any(timeline.damages or timeline.site is None for timeline in timelines):
            return None
        head = newest_of(timelines)
        return timelines if head is not None and heads(timelines) == [head] else None

    def marks(self) -> Work[Marks]:
        damages: list[str] = []
        forks, choice = yield from together(
            _catch_damage(self._read_optional(Forks, objects.FORKS), damages),
            _catch_damage(self._read_optional(Choice, objects.CHOICE), damages),
        )
        pairs = frozenset(() if forks is None else forks.pairs)
        # KEEP is the advice to run `bankctl backup keep`.
        return Marks(pairs, choice or Choice(), tuple(f"{damage} ({KEEP})" for damage in damages))

    # Timelines

    def numbers(self) -> Work[list[int]]:
        """Return the timeline numbers. They are consecutive from 1, even if a timeline has lost all its objects."""
        found = objects.numbers_in((yield from self.names(objects.TIMELINES)))
        if found and not (yield from self.names(objects.folder_of(found[-1]))):
            found.pop()  # A shipper has created the folder, but has not stored its ORIGIN yet.
        return list(range(1, found[-1] + 1)) if found else []

    def bases(self, timeline: int, oldest: int = 0) -> Work[list[int]]:
        """Return the indexes of the bases from `oldest` on, or of all if there is none. A busy month has 100,000."""
        folder = f"{objects.folder_of(timeline)}/base"
        recent = objects.numbers_in((yield from self.names(folder, f"{oldest:020}"))) if oldest else []
        return recent or objects.numbers_in((yield from self.names(folder)))

    def current(self, timeline: int) -> Work[Current | None]:
        return self._read_optional(Current, objects.current_name(timeline))

    def log_objects(self, timeline: int, after: int = 0) -> Work[list[int]]:
        """Return the first indexes of the log objects, if they are greater than `after`."""
        return objects.numbers_in((yield from self.names(f"{objects.folder_of(timeline)}/log", f"{after:020}")))

    def log_until(self, timeline: int, index: int) -> Work[list[int]]:
        """Return the first indexes of the log objects that begin at this index or before it."""
        names = yield from io_step(
            partial(self.store.listing, f"{objects.folder_of(timeline)}/log", "", f"{index:020}")
        )
        return [first for first in objects.numbers_in(names) if first <= index]

    def log_from(self, timeline: int, base: int, bases: Sequence[int]) -> Work[dict[int, bool]]:
        """List the log objects for a replay from `base`. Map the first index of each to whether it is in cold storage.

        The first of these objects may begin before `base`, so its name is not known in advance. Listing the whole log
        would find it, but takes minutes for the millions of objects of a month. So the listing starts at the previous
        base, and falls back to the whole log only if that was not early enough.
        """
        previous_base = max((index for index in bases if index < base), default=0)
        for after in (previous_base, 0) if previous_base else (0,):
            cold_by_name = yield from self.listing(f"{objects.folder_of(timeline)}/log", f"{after:020}")
            # `numbers_in` also accepts the names of bases and timelines. Ignore a stray file with such a name: a log
            # object's name is exactly 20 digits.
            first_indexes = [first for first in objects.numbers_in(cold_by_name) if f"{first:020}" in cold_by_name]
            if first_indexes and first_indexes[0] <= base + 1:
                break
        # Start with the last object that begins at or before entry `base + 1`, because it contains that entry.
        start = max(bisect_right(first_indexes, base + 1) - 1, 0)
        return {first: cold_by_name[f"{first:020}"] for first in first_indexes[start:]}

    def timeline(self, number: int, *, may_stop_at_hole: bool = False, is_brief: bool = False) -> Work[Timeline]:
        """Read where a timeline starts and ends. By default, this takes a few requests, however long the timeline is.

        Damage is reported in the result's `damages`. The caller must fill in its `marks`.

        A shipper writes the log, then a base, then CURRENT. This method reads them in the opposite order, so that a
        concurrent shipper cannot make an object seem to be missing.

        Listing a long log is slow if the store is a folder. With `may_stop_at_hole`, the end is found without a
        listing, by going from one log object to the next, beginning at CURRENT. That costs one request for each object,
        up to FOLLOWED_OBJECTS_MAX. The search also mistakes a missing object for the end of the log. So pass the flag
        only if the caller knows how far it has shipped, and would notice the loss.

        With `is_brief`, the result may have only the two newest bases, and then starts at the older of them.
        """
        damages: list[str] = []
        origin, current = yield from together(
            _catch_damage(self.read(Origin, objects.origin_name(number)), damages),
            _catch_damage(self.current(number), damages),
        )
        bases = yield from self.bases(number, current.earlier_base if is_brief and current else 0)
        start, (last_object, summary) = yield from together(
            self._start(number, bases, origin, damages), self._last_object(number, current, damages, may_stop_at_hole)
        )

        # The timeline's end is the newest point in two lists. `stored` has the points that the log really reaches: the
        # end of the last log object, and the point in ORIGIN, which is the end while the log is empty. `claimed` has
        # the points that the log once reached, according to the newest base and to CURRENT. If a claimed point is ahead
        # of all stored ones, log objects have been lost.
        #
        # For the base, and for a damaged log object, only the index in the object's name is known here. Such a point
        # has UNKNOWN_DIGEST, and no times.
        is_sealed = summary is not None and summary.is_seal
        stored = [Point(last_object, UNKNOWN_DIGEST) if summary is None else summary.end_of_bank]
        stored += [] if origin is None else [origin.start]
        claimed = [Point(index, UNKNOWN_DIGEST) for index in bases[-1:]] + ([] if current is None else [current.end])
        if is_sealed:  # An old base or CURRENT may claim the state after the seal, which is no state of the bank.
            claimed = [point for point in claimed if point.index != last_object]
        stored_end = max(stored, key=_point_order)
        end = max(stored + claimed, key=_point_order)
        if end.digest == UNKNOWN_DIGEST:
            end = yield from self._reconstruct_end(number, current, start, end, known=stored + claimed)
        # If the last log object is damaged, its end is unknown, and that damage has been reported already.
        is_last_damaged = last_object != 0 and summary is None
        if stored_end.index < end.index and not is_last_damaged:
            damages.append(
                f"the log of timeline {number} ends at index {stored_end.index}, and had reached {end.index}"
            )
        if current is not None and current.base > max(bases, default=0):
            damages.append(str(objects.missing(objects.base_name(number, current.base))))
        serial = None if summary is None else summary.serial
        last = summary if last_object else origin
        timeline = Timeline(number, origin, current, tuple(bases), start, end, last_object, tuple(damages), serial)
        return attrs.evolve(timeline, is_sealed=is_sealed, owner=None if last is None else last.owner)

    def _reconstruct_end(
        self, number: int, current: Current | None, start: Point | None, end: Point, known: list[Point]
    ) -> Work[Point]:
        """Complete an `end` that is known only from an object's name, as when the last log object is damaged.

        Three of its fields come from the points that can still be read: those in `known`, and the end of the second to
        last log object. A point is *intact* if its digest is known.

        - `time_ns`, the log time that the timeline has reached, is the latest time of these points and of `start`.
        - `stamp`, a fingerprint of the last client write, comes from the newest intact point.
        - `write_seen_ns`, when the shipper first read that write by its own clock, comes from the same point.
        """
        first_indexes = yield from self.log_objects(number, 0 if current is None else current.last_object)
        if len(first_indexes) >= 2:
            previous = yield from _catch_damage(self.summary(number, first_indexes[-2]), [])
            if previous is not None:
                known = [*known, previous.end]
        time_ns = max(point.time_ns for point in [*known, start or end])
        intact = [point for point in known if point.digest]  # UNKNOWN_DIGEST is empty, and so false.
        last_intact = max(intact, key=_point_order, default=end)
        # A point's `stamp` normally claims that the stamped write is the last one up to that point. Keep that claim
        # only if `end` directly follows the intact point. Otherwise the entries between them may have newer writes, so
        # use `earlier_stamp`, which identifies the same write without the claim.
        stamp = last_intact.stamp if last_intact.index + 1 == end.index else last_intact.earlier_stamp
        return attrs.evolve(end, time_ns=time_ns, stamp=stamp, write_seen_ns=last_intact.write_seen_ns)

    def _read_optional[Framed: attrs.AttrsInstance](self, kind: type[Framed], name: str) -> Work[Framed | None]:
        try:
            return (yield from self.read(kind, name))
        except ObjectMissing:
            return None

    def _last_object(
        self, number: int, current: Current | None, damages: list[str], may_stop_at_hole: bool
    ) -> Work[tuple[int, LogSummary | None]]:
        """Return the first index of the last log object (0 if there is none), and its summary (None if damaged).

        The object is normally found by listing the log. With `may_stop_at_hole`, and a store that cannot list just a
        range of names, `_follow_log` is tried first. Its result counts only if it reaches the end that CURRENT records.
        """
        if may_stop_at_hole and current is not None and not self.store.lists_ranges:
            # If CURRENT names no log object yet, the first one begins right after the end that CURRENT records.
            last = yield from _catch_damage(self._follow_log(number, current.last_object or current.end.index + 1), [])
            if last is not None and last.end.index >= current.end.index:
                return last.before.index + 1, last
        # List only from the object that CURRENT names. If that finds nothing, objects were lost, so list the whole log.
        after = 0 if current is None else max(current.last_object - 1, 0)  # `log_objects` excludes `after` itself.
        first_indexes = yield from self.log_objects(number, after)
        if after and not first_indexes:
            first_indexes = yield from self.log_objects(number)
        if not first_indexes:
            return 0, None
        return first_indexes[-1], (yield from _catch_damage(self.summary(number, first_indexes[-1]), damages))

    def _follow_log(self, number: int, first_index: int) -> Work[LogSummary | None]:
        """Follow the chain of log objects, and return the last summary, or None after FOLLOWED_OBJECTS_MAX objects."""
        summary = yield from self.summary(number, first_index)
        for _ in range(FOLLOWED_OBJECTS_MAX):
            try:
                summary = yield from self.summary(number, summary.end.index + 1)
            except ObjectMissing:
                return summary
        return None

    def _start(self, number: int, bases: list[int], origin: Origin | None, damages: list[str]) -> Work[Point | None]:
        """Return the earliest point that can be restored: that of the oldest base with a valid header.

        A base's header has the time of its last write. Suppose that a bank is restored on Friday to its state of
        Monday. Its first base then says Monday, but the bank had other states from Monday to Friday, which this
        timeline cannot restore. So the returned time is never before the timeline began.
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


def _point_order(point: Point) -> tuple[int, int, int]:
    return point.index, point.time_ns, point.seen_ns


def _catch_damage[T](work: Work[T], damages: list[str]) -> Work[T | None]:
    """Run `work`. If it raises ArchiveDamaged, append the message to `damages` and return None."""
    try:
        return (yield from work)
    except ArchiveDamaged as damage:
        damages.append(str(damage))
        return None
