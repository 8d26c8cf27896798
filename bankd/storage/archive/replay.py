"""Rebuild a bank from a base and the log after it, in a folder for temporary files.

The input is one timeline of an archive. extract.py uses this module to restore, and replay_check.py to verify an
archive.

Entries go through the `Applier` of a node, so they have exactly the effect that they had there. The state digest is
compared with the archive's at both ends of each log object. Old rows move to history files on the way, so memory does
not grow with the log.
"""

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from functools import partial
from pathlib import Path

import attrs

from bankd.base.system.temporary import temporary_folder
from bankd.core.ledger.spilled import FILE_ROWS, HistoryFile, RowsRead
from bankd.core.raft.configurations import ConfigurationCodec
from bankd.core.raft.messages import Entry, EntryType
from bankd.core.replica.applying import Applied, Applier, EntryCodec
from bankd.core.replica.snapshot_policy import NEVER, NO_SNAPSHOTS
from bankd.core.replica.writes import Writes
from bankd.core.versions import HISTORY_SINCE
from bankd.errors import ArchiveDamaged, DiskFull
from bankd.storage.archive import objects
from bankd.storage.archive.catalog import Catalog
from bankd.storage.archive.fetching import get_history_file, parallel_map
from bankd.storage.archive.objects import LogSummary, Point
from bankd.storage.archive.timelines import Target, Timeline
from bankd.storage.files.damage import SnapshotDamaged
from bankd.storage.files.disk import BytesFile, OsDisk
from bankd.storage.files.file_names import HISTORY
from bankd.storage.history.store import HistoryStore
from bankd.storage.replica.files import create, read_state
from bankd.storage.replica.history import extend_history
from bankd.storage.replica.history_reads import HistoryFiles, read_history
from bankd.storage.replica.indexing import Indexer
from bankd.storage.replica.jobs import run_steps
from bankd.storage.snapshots.format import SnapshotHeader
from bankd.storage.snapshots.reader import SnapshotReader
from bankd.storage.snapshots.writer import SnapshotWriter
from bankd.types import LogIndex, Report
from bankd.wire.entries import (
    decode_batch,
    decode_configuration,
    encode_batch_head,
    encode_configuration,
    time_of_batch,
)
from bankd.wire.snapshots.rows import encode_block, with_index


def log_names(timeline: Timeline, log_objects: Sequence[int], after: int, last: int) -> list[str]:
    """Return the names of the log objects that may have the entries from `after + 1` to `last`."""
    if after >= last:
        return []
    # `log_objects` has the first index of each object. An entry is in the last object that begins at or before it.
    start = max(bisect_right(log_objects, after + 1) - 1, 0)
    stop = bisect_right(log_objects, last)
    return [objects.log_name(timeline.number, index) for index in log_objects[start:stop]]


class Workspace:
    """A folder with copies of the archive's history files. Each is fetched and checked once."""

    def __init__(self, catalog: Catalog, folder: Path, report: Report) -> None:
        self.catalog = catalog
        self.report = report
        self.history = HistoryStore(OsDisk(), folder / HISTORY)
        self._fetched: set[HistoryFile] = set()
        self._damaged: dict[HistoryFile, ArchiveDamaged] = {}

    def log_object(self, name: str) -> bytes:
        return run_steps(self.catalog.log_object(name))

    def fetch_history(self, files: Sequence[HistoryFile]) -> None:
        """Download the history files that are not here yet.

        Raises ArchiveDamaged if one of the files is missing or damaged.
        """
        for file in self._damaged.keys() & files:
            raise self._damaged[file]
        wanted = [file for file in files if file not in self._fetched]
        with closing(parallel_map(partial(get_history_file, self.catalog), wanted)) as contents:
            for done, file in enumerate(wanted, 1):
                try:
                    self.history.copy(file, BytesFile(next(contents)))
                except ArchiveDamaged as damage:
                    self._damaged[file] = damage
                    raise
                self._fetched.add(file)
                self.report("history files fetched", done, len(wanted))


@contextmanager
def temporary_workspace(catalog: Catalog, report: Report) -> Iterator[Workspace]:
    """Yield a workspace among the system's temporary files. Raises FileUnusable."""
    with temporary_folder("replay") as folder:
        try:
            yield Workspace(catalog, folder, report)
        except DiskFull as error:
            if str(folder) not in str(error):  # The caller also writes to other disks.
                raise
            advice = "free some, or set TMPDIR to a folder on a larger disk"
            raise DiskFull(f"{folder.parent} has no room for a copy of the bank ({advice})") from error


class Replay:
    """Loads a base, and applies the log to it. `proven` is the last state whose digest matched the archive's.

    Call `run`, then `write` if a snapshot is wanted, and then `prove`. A base is named by its log index. A `Point`
    describes one state by its index, digest and time. The `Target` is the index or time at which the replay stops.

    The constructor and all methods may raise ArchiveDamaged. After that error, only `proven` may be used.
    """

    def __init__(self, workspace: Workspace, timeline: Timeline, base: int) -> None:
        self._workspace = workspace
        self._timeline = timeline
        self._indexer = Indexer(workspace.history)
        logged = self._state_in_log(base)
        self._header, self._applier = self._load(base, logged.digest)
        self._write_digest = logged.write_digest  # the digest after the last client write; empty if unknown
        # If the target lies inside a log object: the object's name, its end, and the entries that `prove` must apply.
        self._unproven: tuple[str, Point, Sequence[Entry]] | None = None
        self.proven = self._clamp_time(self.reached)
        self.bases_named: set[int] = set()  # the bases that the summaries of the replayed log objects refer to

    @property
    def reached(self) -> Point:
        """The present state, with the time of its last write."""
        ledger = self._applier.ledger
        return Point(ledger.applied_index, ledger.digest, ledger.last_time_ns, write_digest=self._write_digest)

    def _load(self, base: int, digest: bytes) -> tuple[SnapshotHeader, Applier]:
        name = objects.base_name(self._timeline.number, base)
        try:
            reader = SnapshotReader(Path(name), BytesFile(run_steps(self._workspace.catalog.base(name))), None)
            header = reader.header
            if header.index != base:
                raise objects.damaged(name, f"the state of this name, not that after index {header.index}")
            if digest and digest != header.digest:
                raise objects.damaged(name, f"the digest {digest.hex()}, which the log has at this index")
            self._workspace.fetch_history(header.files)
            spilled = run_steps(self._indexer.add(header.files, self._workspace.report))
            ledger = read_state(reader, spilled=spilled).ledger
        except SnapshotDamaged as damage:
            raise objects.damaged(name, damage.expected) from damage
        applied = Applied(header.term, header.configuration, header.commands_bytes)
        codecs = (
            EntryCodec(encode_batch_head, decode_batch),
            ConfigurationCodec(encode_configuration, decode_configuration),
        )
        return header, Applier(ledger, applied, *codecs, Writes(), NO_SNAPSHOTS)

    def _state_in_log(self, index: int) -> Point:
        """Return the state that the log records for `index`. Its digest is unknown unless a log object ends there.

        Each log object has a *summary* with the states before and after its entries. So the object that begins at
        `index + 1` has the wanted state. `_load` compares the base with that state's digest, because a base from
        another history would pass its own checksums.
        """
        if index == self._timeline.end.index:
            return self._timeline.end
        with suppress(ArchiveDamaged):
            return run_steps(self._workspace.catalog.summary(self._timeline.number, index + 1)).before
        return Point(index, objects.UNKNOWN_DIGEST)

    def run(self, log_objects: Sequence[int], target: Target) -> None:
        """Apply the entries up to the target. `log_objects` are the first indexes of the timeline's objects."""
        first = self.reached.index
        last = self._timeline.end.index if target.index is None else target.index
        if self.proven.time_ns == target.until_ns:  # The base itself is the target.
            return
        names = log_names(self._timeline, log_objects, first, last)
        with closing(parallel_map(self._workspace.log_object, names)) as contents:
            for name, content in zip(names, contents, strict=True):
                summary, entries = objects.decode_log(name, content)
                self.bases_named.add(summary.base)
                if summary.end.index >= self.reached.index:
                    is_at_target = self._apply_object(name, summary, entries, target)
                    if is_at_target:
                        return
                self._workspace.report("log entries replayed", min(self.reached.index, last) - first, last - first)
        if self.reached.index < last:
            raise self._missing_next()

    def _apply_object(self, name: str, summary: LogSummary, entries: Sequence[Entry], target: Target) -> bool:
        """Apply the new entries of one object, and return whether the target is reached.

        Usually this applies all of them, and verifies the digest at the object's end. If the target lies before that
        end, it stops at the target, and leaves the remaining entries and the verification to `prove`.
        """
        if summary.before.index > self.reached.index:
            raise self._missing_next()
        if summary.before.index == self.reached.index:
            self._verify_digest(name, summary.before)
        already_applied = self.reached.index - summary.before.index  # A base can lie within an object.
        if target.is_before(summary.end.index, summary.end.time_ns):
            for position, entry in enumerate(entries[already_applied:], already_applied):
                time_ns = time_of_batch(entry.body) if entry.type is EntryType.COMMANDS else 0
                if target.is_before(entry.index, time_ns):
                    self._apply_part(summary.before, entries[:position])
                    self._unproven = name, summary.end, entries[position:]
                    return True
        self._apply(entries[already_applied:])
        self._verify_digest(name, summary.end)
        return self.proven.time_ns == target.until_ns

    def _apply_part(self, before: Point, entries: Sequence[Entry]) -> None:
        """Apply the first entries of a log object, and record the digest after the last client write up to there.

        `before` is the state before the object. Those of `entries` that the ledger has applied already are skipped.

        The recorded digest, `write_digest`, tells whether two copies of a bank have the same writes. A summary has it
        only for the two ends of its object, so it is computed here. Without it, `Point.last_write` would fall back to
        the plain digest. A repeated request or an expiry also changes the plain digest, and would be taken for a write.
        """
        self._apply(entries[self.reached.index - before.index :])
        if (write_index := self._applier.ledger.write_index) > before.index:
            self._write_digest = self._applier.digests.at_or_after(write_index)
        else:
            self._write_digest = before.write_digest

    def prove(self) -> None:
        """Apply the rest of the log object that contains the target, and verify the digest at its end.

        Digests form a hash chain, so this also verifies the state at the target. The ledger moves past the target, so
        call `write` first.
        """
        if self._unproven is not None:
            name, end, entries = self._unproven
            self._apply(entries)
            self._verify_digest(name, end)

    def _apply(self, entries: Sequence[Entry]) -> None:
        """Apply entries to the ledger, and move old rows to a history file once they fill one."""
        applier = self._applier
        ledger = self._applier.ledger
        history = self._workspace.history
        applier.backlog.extend(entries)
        while applier.backlog:
            applier.apply(NEVER, [])  # There is no time limit, and no client waits for replies.
            # The applier pauses if an entry needs rows from the history files, for example to recognize a retry.
            if (wanted := applier.wanted) is not None:
                rows = run_steps(read_history(HistoryFiles(history, wanted.spilled.files), wanted))
                assert isinstance(rows, RowsRead), "an entry wants only rows"
                applier.supply(rows)
        rows_in_memory = ledger.transfer_count - (0 if ledger.spilled is None else ledger.spilled.rows)
        if rows_in_memory >= FILE_ROWS and applier.version >= HISTORY_SINCE:
            spilled = run_steps(
                extend_history(history, self._indexer, ledger.freeze(), FILE_ROWS, version=applier.version)
            )
            assert spilled is not None, "the rows fill a file"
            ledger.note_spilled(spilled)
            while ledger.can_forget:  # Drop the rows that are now on disk from memory.
                ledger.forget()

    def _verify_digest(self, name: str, expected: Point) -> None:
        if (found := self.reached.digest) != expected.digest:
            digests = f"the digest {found.hex()} of the replay at index {expected.index}, not {expected.digest.hex()}"
            raise objects.damaged(name, digests)
        self._write_digest = expected.write_digest
        self.proven = self._clamp_time(self.reached)

    def _clamp_time(self, point: Point) -> Point:
        """Raise a point's time to at least the start of the timeline, so that `--until` accepts it.

        The last write in a timeline's first base can be older than the timeline.
        """
        start = self._timeline.start or point
        return attrs.evolve(point, time_ns=max(point.time_ns, start.time_ns))

    def _missing_next(self) -> ArchiveDamaged:
        return objects.missing_entry(self._timeline.number, self.reached.index + 1)

    def write(self, index: int) -> Path:
        """Write the present state beside its history files, as a snapshot with this index. Return its path."""
        applier = self._applier
        state = self._applier.ledger.freeze()
        header = attrs.evolve(
            self._header,
            index=LogIndex(index),
            term=applier.applied_term,
            time_ns=state.head.last_time_ns,
            commands_bytes=applier.commands_bytes,
            digest=state.head.digest,
            configuration=applier.configuration,
            cluster_version=applier.version,
            files=() if state.spilled is None else state.spilled.files,
        )
        path = self._workspace.history.directory / "replayed.state"
        OsDisk().mkdir(path.parent)
        draft = create(path)
        try:
            # `seal` calls the lambda, which gives the finished draft its name.
            writer = SnapshotWriter(draft, header, lambda *_: draft.publish(path.name))
            blocks = map(encode_block, state.blocks(state.spilled))
            writer.add(with_index(next(blocks), index))  # The first block is the head, which has the index, too.
            for block in blocks:
                writer.add(block)
            writer.seal()
        finally:
            draft.abandon()  # This does nothing once it is published.
        return path
