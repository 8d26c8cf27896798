"""Decide when a timeline gets a base, and store it with its history files.

Methods that return `Work` are generators, which yield their blocking I/O to the calling thread.

A `Shipment` tracks the upload to one timeline. Its `base` is the log index of the newest base, or 0. `at_base` is the
bank's state there, or None until `_measure` has run. `buffer.stored` is the state at the end of the archived log.

Invariant: a base is stored only after its history files, and after the timeline's log has reached its index.

Invariant: a timeline's first base contains every write that the bank had when the timeline's ORIGIN was stored. Until
that moment, another shipper may have confirmed writes in the previous timeline. Once the first base exists, a restore
ignores the previous timeline, so an older snapshot could lose those writes.
"""

from functools import partial
from typing import Final, NamedTuple

import attrs

from bankd.core.ledger.spilled import HistoryFile
from bankd.errors import ArchiveDamaged
from bankd.shipper.shipment import Counters, Shipment, is_stored
from bankd.shipper.source import NO_ENTRIES, Clocks, LogSource, State
from bankd.storage.archive import objects
from bankd.storage.archive.catalog import Catalog
from bankd.storage.archive.completeness import require_complete
from bankd.storage.archive.store import ObjectCold
from bankd.storage.history.format import file_name
from bankd.storage.replica.jobs import Work, io_step

# A new base is due after this many rows, log objects or nanoseconds. These limits bound the time of a restore.
BASE_ROWS: Final = 1_000_000
BASE_OBJECTS: Final = 10_000
# An instance reads the log objects after the base at each start on an empty disk. So its base is due sooner: after
# INSTANCE_OBJECTS, or after one for each BASE_BYTES_PER_OBJECT of the last base if that is more.
INSTANCE_OBJECTS: Final = 300
BASE_BYTES_PER_OBJECT: Final = 20_000
BASE_AGE_NS: Final = 86_400 * 10**9


class _Fetched(NamedTuple):
    """A downloaded snapshot, which cannot be stored until the archived log has reached its index."""

    shipment: Shipment
    state: State
    fetched_at_s: float


@attrs.define(eq=False)
class BaseSaver:
    """The shipper's job `save_base`. Each round audits the timeline, downloads a snapshot, or stores it."""

    _source: LogSource
    _catalog: Catalog
    _clocks: Clocks
    _counters: Counters
    # A repair was requested: the next `_fetch` reads each history file in the archive, and replaces the damaged ones.
    _must_repair: bool = False
    progress: tuple[int, int] = (0, 0)  # how many history files of a base are done, and how many there are to do
    _fetched: _Fetched | None = None

    @property
    def awaited_index(self) -> int:
        """The index that the archived log must reach before the downloaded snapshot can be stored, or 0."""
        return 0 if self._fetched is None else self._fetched.state.log_index

    def is_due(self, shipment: Shipment | None) -> bool:
        """Whether `save` has work to do: to store a base, or to find out whether one is due."""
        if shipment is None or shipment.has_ended or shipment.damage is not None:
            return False
        if not shipment.is_restorable or shipment.at_base is None or self._must_repair:
            return True
        at_base = shipment.at_base
        at_end = shipment.buffer.stored
        is_old = at_end.time_ns - at_base.time_ns >= BASE_AGE_NS and at_end.digest != at_base.digest
        objects_max = BASE_OBJECTS
        if shipment.owner is not None:
            objects_max = min(max(INSTANCE_OBJECTS, shipment.base_bytes // BASE_BYTES_PER_OBJECT), BASE_OBJECTS)
        has_grown = at_end.rows - at_base.rows >= BASE_ROWS or shipment.objects_since_base >= objects_max
        return at_end.index > shipment.base and (is_old or has_grown)

    def save(self, shipment: Shipment | None) -> Work[bool]:
        """Do one round of the job, and return whether the next round should follow at once.

        A round does the first of these that applies:

        1. A downloaded snapshot is waiting: `_store` uploads it.
        2. The timeline has no base, or a repair was requested: `_fetch` downloads a snapshot.
        3. The timeline is not audited yet: `_audit` checks that it can be restored.
        4. The state at the newest base is unknown: `_measure` finds it, so that `is_due` can tell how old the base is.
        5. A new base is due: `_fetch` downloads a snapshot.
        """
        if self._fetched is not None and self._fetched.shipment is shipment:
            return (yield from self._store(*self._fetched))
        self._fetched = None
        if shipment is None or not self.is_due(shipment):
            return False
        bases = yield from self._look_for_bases(shipment)  # Another shipper may have stored one meanwhile.
        if not shipment.base or self._must_repair:
            yield from self._fetch(shipment)
        elif not shipment.is_audited:
            yield from self._audit(shipment, bases or [shipment.base])
        elif shipment.at_base is None:
            log_objects = yield from self._catalog.log_objects(shipment.timeline, shipment.base)
            yield from self._measure(shipment, log_objects)
        else:
            yield from self._fetch(shipment)
        return True

    def _look_for_bases(self, shipment: Shipment) -> Work[list[int]]:
        """List the recent bases, and adopt the newest one that the stored log has reached.

        An owner adopts none if there is a later one. It may have slept, and have stored a base again that a prune had
        deleted. That base would hide the prune from `is_stored`.
        """
        is_owner = shipment.owner is not None
        bases = yield from self._catalog.bases(shipment.timeline, shipment.earlier_base if is_owner else 0)
        if not is_owner or max(bases, default=0) <= shipment.buffer.stored.index:
            shipment.adopt_base(bases)
        return bases

    def _audit(self, shipment: Shipment, bases: list[int]) -> Work[None]:
        """Check that earlier shippers have left no hole, since nothing appended after a hole could be restored.

        Damage is recorded in the shipment, so that `ship` begins a new timeline. An object in cold storage raises
        ArchiveDamaged instead: the cause is a lifecycle rule of the bucket, which an operator must remove.
        """
        try:
            log_objects = yield from require_complete(self._catalog, shipment.timeline, bases, trusts_old_log=True)
        except ObjectCold as cold:
            raise ArchiveDamaged(f"{cold}; {objects.REPAIR}") from cold
        except ArchiveDamaged as damage:
            shipment.damage = damage
        else:
            shipment.is_audited = True
            # `log_objects` are those after the last of `bases`. If that is our base, `_measure` need not list them.
            if bases[-1] == shipment.base:
                yield from self._measure(shipment, log_objects)

    def _measure(self, shipment: Shipment, log_objects: list[int]) -> Work[None]:
        """Find out how far the log has grown since the base, so that a restart does not postpone the next base.

        `log_objects` has the first indexes of the log objects after the base. The state before the first of them is
        taken as the state at the base. If there is none, the base is at the end of the archived log.
        """
        shipment.objects_since_base = len(log_objects)
        try:
            first = (yield from self._catalog.summary(shipment.timeline, log_objects[0])) if log_objects else None
        except ArchiveDamaged:
            first = None
            shipment.objects_since_base = BASE_OBJECTS  # Make a base due: a restore needs one after the damage.
        if shipment.owner is not None:
            name = objects.base_name(shipment.timeline, shipment.base)
            shipment.base_bytes = (yield from self._catalog.base_bytes(name)) or 0
        shipment.at_base = shipment.buffer.stored if first is None else first.before

    def _fetch(self, shipment: Shipment) -> Work[None]:
        """Download a snapshot into `_fetched`, and upload the history files that the archive lacks."""
        if shipment.base:
            # Forcing a new snapshot makes the node compact its log. So accept an existing snapshot if it is at least
            # halfway from the last base to the end of the archived log.
            at_least = (shipment.base + shipment.buffer.stored.index + 1) // 2
        else:
            # The first base must have every write so far. An empty read of the log tells how far the bank has come.
            empty_page = yield from io_step(partial(self._source.read_log, NO_ENTRIES))
            at_least = empty_page.applied_index
        state = yield from io_step(partial(self._source.state, at_least))
        fetched_at_s = self._clocks.monotonic_s()
        # The keys are the history files that the archive has. Each value says whether that file is in cold storage.
        is_cold_by_name = (yield from self._catalog.listing(objects.FILES)) if state.files else {}
        to_store = [file for file in state.files if self._must_repair or file_name(file) not in is_cold_by_name]
        for done, file in enumerate(to_store, 1):
            yield from self._store_history_file(file, state)
            self.progress = done, len(to_store)
        if any(is_cold_by_name.values()):
            shipment.is_audited = False  # A file is in cold storage. The next audit fails if a restore needs it.
        self._must_repair = False
        self._fetched = _Fetched(shipment, state, fetched_at_s)

    def _store_history_file(self, file: HistoryFile, state: State) -> Work[None]:
        if self._must_repair and (yield from self._is_sound(file)):
            return
        data = yield from io_step(partial(self._source.history_file, file, state.log_index))
        if self._must_repair:  # The name has the hash of the content, so this cannot harm another timeline.
            yield from self._catalog.replace(objects.history_name(file), data)
        elif not (yield from self._catalog.create(objects.history_name(file), data)):
            return  # The archive has the file already.
        self._counters.stored_bytes += len(data)

    def _is_sound(self, file: HistoryFile) -> Work[bool]:
        try:
            yield from self._catalog.history_file(file)
        except ArchiveDamaged:
            return False
        return True

    def _store(self, shipment: Shipment, state: State, fetched_at_s: float) -> Work[bool]:
        """Store a downloaded snapshot as a base. Return False if it must wait for one of two conditions.

        - The archived log has reached the snapshot's index. Until then, a copy of the bank could append different
          entries to the timeline.
        - Since the download, the shipper has read the bank's log again, and found that it continues the entries read
          before. Otherwise the snapshot could be from another bank that has replaced ours in the meantime.
        """
        if shipment.buffer.stored.index < state.log_index or shipment.read_at_s <= fetched_at_s:
            return False
        if not (yield from is_stored(self._catalog, shipment.position)):
            shipment.has_ended = True  # The archive has lost this timeline's base, or the end of its log.
        elif state.log_index > shipment.base:
            if (yield from self._catalog.create(objects.base_name(shipment.timeline, state.log_index), state.data)):
                self._counters.bases += 1
                self._counters.stored_bytes += len(state.data)
            if shipment.owner is None:
                shipment.adopt_base([state.log_index])
            else:
                yield from self._look_for_bases(shipment)
        self._fetched = None
        return True
