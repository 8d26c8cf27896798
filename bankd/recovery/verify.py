"""`bankd verify`: is everything in this data directory as it was written, and do the balances add up?

A shared lock on the directory keeps nodes from changing it meanwhile. The report lists every file. Some are not
checked: temporary files, which a starting node never reads; old files, which a node has replaced; and unknown files,
which the report's last line counts.

META, which has the node's identity, is read first. The snapshots follow, row by row, with their history files. Then the
log is checked, and replayed from the oldest snapshot that it continues. The other small files come last. The report
also predicts what a node would do if it started here (start_forecast.py).
"""

import json
import sys
from collections.abc import Callable, Collection, Sequence
from pathlib import Path

import attrs

from bankd.base.terminal.terminal import Progress
from bankd.errors import DataDirUnusable, FileUnusable
from bankd.recovery.files import list_names
from bankd.recovery.findings import DAMAGED, NOT_CHECKED, NOT_READ_BACK, SET_ASIDE, SOUND, FileLine, Finding
from bankd.recovery.history_check import check_files, find_repeated_id, find_wrong_hold
from bankd.recovery.inspect import run_snapshots
from bankd.recovery.log_check import LogCheck
from bankd.recovery.replay import Replay
from bankd.recovery.report import LogSummary, Report, SnapshotLine, as_json, as_text
from bankd.recovery.small_files import (
    STATE_FILE,
    FileCheck,
    check_copy,
    check_marker,
    check_meta,
    check_peers,
    check_state,
)
from bankd.recovery.snapshot_check import SnapshotCheck, as_start_uses_it, check_own_snapshot, newest_sound
from bankd.recovery.start_forecast import NEW, Evidence, begins_too_late, continues_snapshot, forecast_start
from bankd.storage.files.file_names import (
    DAMAGED_SUFFIX,
    FETCHED,
    FETCHING,
    FORMER,
    HISTORY,
    INDEX_SEGMENT,
    LOCK,
    META,
    META_RESTORING,
    NEXT,
    PEERS,
    REFILL,
    REPLACED,
    RESTORE_TIME,
    SERVER,
    SHIPPER,
    SNAPSHOTS,
    TEMPORARY_SUFFIX,
    WAL,
)
from bankd.storage.files.identity import Identity
from bankd.storage.files.lock import shared_lock
from bankd.storage.files.replaced_note import read_replacement
from bankd.storage.imported_data_dir import require_no_import
from bankd.storage.log.segment import Owner, sequence_in
from bankd.storage.log.state_file import StateFound
from bankd.storage.replica.files import refuse_backup_folder
from bankd.storage.snapshots.format import log_position_in
from bankd.types import LogIndex


def run(data_dir: Path, *, as_table: bool, show: Callable[[str], object] = print) -> int:
    """Verify a data directory, or a snapshot by its file; show what was found, and return the exit code.

    Raises:
      FileUnusable: this is not a data directory, or it cannot be read.
      DataDirLocked: a node is running on it.
      DataDirForeign: a newer release wrote it.
      DataDirUnusable: it cannot be locked, or a restore into it was interrupted.
    """
    if data_dir.is_file():
        return run_snapshots(data_dir, as_table=as_table, show=show)
    require_data_dir(data_dir)
    with shared_lock(data_dir):
        report = verify(data_dir)
    if as_table:
        show(as_text(report))
    else:
        show(json.dumps(as_json(report)))
    return report.exit_code


def verify(data_dir: Path) -> Report:
    """Check a data directory that no process uses. Raises as `run` does."""
    return examine(data_dir)[0]


def examine(data_dir: Path) -> tuple[Report, Replay]:
    """Check a data directory, and return the report with the replayed ledger. Raises the same errors as `run`."""
    meta = check_meta(data_dir)
    identity = meta.content
    owner = None if identity is None else Owner.of(identity)
    segments = _files(data_dir / WAL, sequence_in)
    snapshot_files = _files(data_dir / SNAPSHOTS, log_position_in)

    # Read the large files. The segments count twice, because they are checked first and then replayed.
    total_bytes = sum(path.stat().st_size for path in (*segments, *segments, *snapshot_files))
    with Progress(sys.stderr, total_bytes, in_bytes=True) as progress:
        snapshots = _check_snapshots(snapshot_files, identity, progress)
        listed_files = {file for snapshot in snapshots for file in snapshot.history_files}
        history_files, history_damages = check_files(data_dir, listed_files)
        snapshots = _with_damaged_history(snapshots, history_damages)
        log = LogCheck(owner)
        log.run(segments, progress)
        replay = Replay()
        _replay(replay, log, snapshots, progress)
    row_damages = [] if history_damages else _check_rows(replay)

    # Read the small files.
    state = check_state(data_dir, log, owner)
    marker = check_marker(data_dir)  # REFILL exists while the node waits for a leader to resend lost data.
    peers = check_peers(data_dir)
    copy = check_copy(data_dir, identity)  # COPY exists if the directory was found to be a copy of a running node's.
    meta = _with_missing_meta_as_damage(meta, log, state)

    evidence = Evidence(
        identity=identity,
        marker=marker,
        log=log,
        state=state,
        snapshots=snapshots,
        known_peers=peers.content or frozenset(),
        history_damaged=bool(history_damages),
        original_address=copy.content,
    )
    is_new = identity is None and not meta.damages
    checked_names = (META, REFILL, PEERS, STATE_FILE, *(line.file for line in (*history_files, *copy.lines)))
    checked_paths = {*segments, *snapshot_files, *(data_dir / name for name in checked_names)}
    report = Report(
        data_dir=str(data_dir),
        identity=identity,
        files=[
            *(line for file in (meta, marker, peers, copy) for line in file.lines),
            *log.files,
            *state.lines,
            *map(_snapshot_file, snapshots),
            *history_files,
            *_unchecked_files(data_dir, checked_paths),
        ],
        snapshots=[SnapshotLine(snapshot, replay.equal_from.get(snapshot.file)) for snapshot in snapshots],
        log=_summary(log),
        start=NEW if is_new else forecast_start(evidence),
        ledger=replay.summary(),
        notes=[*log.notes, *_notes(log, snapshots), *replay.notes, *_replacement_notes(data_dir)],
        damages=[
            *(damage for file in (meta, marker, peers) for damage in file.damages),
            *log.damages,
            *state.damages,
            *_missing_entries(log, snapshots),
            *(snapshot.damage for snapshot in snapshots if snapshot.damage is not None),
            *history_damages,
            *replay.damages,
            *row_damages,
        ],
        log_damaged=bool(log.damages),
    )
    return report, replay


def _with_damaged_history(snapshots: Sequence[SnapshotCheck], damages: Sequence[Finding]) -> list[SnapshotCheck]:
    """Recheck each snapshot that lists a damaged history file. It counts as sound if a node could still load it."""
    damaged = {damage.file for damage in damages}
    return [as_start_uses_it(snapshot) if snapshot.history_files & damaged else snapshot for snapshot in snapshots]


def _check_rows(replay: Replay) -> list[Finding]:
    """Search the whole history for an id that is used twice, and for a wrong hold. All its files must be sound."""
    damages = find_repeated_id(replay.ledger, replay.history), find_wrong_hold(replay.ledger, replay.history)
    return [damage for damage in damages if damage is not None]


def _with_missing_meta_as_damage(
    meta: FileCheck[Identity], log: LogCheck, state: FileCheck[StateFound]
) -> FileCheck[Identity]:
    """Count a missing META as damage if a node has written here. Otherwise the directory is only new."""
    is_written = log.damages or state.lines or any(line.batches for line in log.files)
    if meta.lines or not is_written:  # A check has `lines` only if its file exists.
        return meta
    missing = Finding(META, None, "expected the name of this log's owner, but the file is missing")
    return attrs.evolve(meta, damages=[missing])


def _files(directory: Path, read_name: Callable[[str], object]) -> list[Path]:
    """The files whose names `read_name` understands. A node ignores all others."""
    names = list_names(directory) if directory.is_dir() else []
    return [directory / name for name in names if read_name(name) is not None]


def _check_snapshots(paths: Sequence[Path], identity: Identity | None, progress: Progress) -> list[SnapshotCheck]:
    """Check each snapshot file, and return the results, oldest first."""
    cluster_id = None if identity is None else identity.cluster_id
    snapshots = []
    for path in paths:
        snapshots.append(check_own_snapshot(path, f"{SNAPSHOTS}/{path.name}", cluster_id))
        progress.advance(path.stat().st_size, "checked")
    return snapshots


def _replay(replay: Replay, log: LogCheck, snapshots: Sequence[SnapshotCheck], progress: Progress) -> None:
    """Replay the log, and compare the state with the snapshots on the way.

    The replay begins with the first entry. If the log no longer has that entry, it begins with the oldest sound
    snapshot that the log continues, and without such a snapshot nothing is replayed. Finally, if the log does not
    continue the newest sound snapshot, `replay` takes that snapshot's state, as a starting node would.
    """
    sound = [snapshot for snapshot in snapshots if snapshot.damage is None]
    continued_by_log = [snapshot for snapshot in sound if continues_snapshot(log, snapshot)]
    needs_snapshot = log.base_index != 0  # The log lacks its first entries.
    if needs_snapshot and continued_by_log:
        replay.load_snapshot(continued_by_log.pop(0))
    has_loaded_snapshot = replay.ledger.applied_index > 0
    if not needs_snapshot or has_loaded_snapshot:
        replay.run(log, progress, [snapshot for snapshot in continued_by_log if not snapshot.lacks_history])
    if sound and not continues_snapshot(log, sound[-1]):
        replay.load_snapshot(sound[-1])


def _missing_entries(log: LogCheck, snapshots: Sequence[SnapshotCheck]) -> list[Finding]:
    """Report damage if there is a gap between the newest undamaged snapshot and the start of the log."""
    newest = newest_sound(snapshots)
    if not begins_too_late(log, newest):
        return []
    reached = f"at index {newest.index + 1 if newest else 1} or before, as no sound snapshot reaches further"
    return [Finding(f"{WAL}/", None, f"expected a log that begins {reached}, not at {log.base_index + 1}")]


def _notes(log: LogCheck, snapshots: Sequence[SnapshotCheck]) -> list[Finding]:
    """Return a note if an intact log does not continue the newest snapshot. A starting node repairs that."""
    newest = newest_sound(snapshots)
    if log.damages or newest is None or begins_too_late(log, newest) or continues_snapshot(log, newest):
        return []
    return [
        Finding(
            newest.file,
            None,
            "the log does not hold its last entry; the next start begins a new log after the snapshot",
        )
    ]


def _replacement_notes(data_dir: Path) -> list[Finding]:
    """Return a note if another bank has replaced this folder. That is no damage."""
    if (replacement := read_replacement(data_dir)) is None:
        return []
    return [Finding(REPLACED, None, f"the folder takes no writes, because {replacement.error_of_folder(data_dir)}")]


def require_data_dir(path: Path) -> None:
    """Check that this is a data directory, and that no command that changes it was interrupted.

    Raises FileUnusable or DataDirUnusable otherwise.
    """
    names = list_names(path)
    if (path / NEXT / META).exists():
        raise DataDirUnusable(
            f"`bankd force-new-cluster` was interrupted in {path}: the next `bankd serve` finishes it"
        )
    if META not in names and (path / FETCHED / META).exists():
        raise DataDirUnusable(f"{path} was being fetched from its archive: the next opening finishes that")
    require_no_import(path, names)
    if META_RESTORING in names:
        raise DataDirUnusable(f"a restore into {path} was interrupted: run the same `bankd restore` again")
    if META not in names and WAL not in names:
        refuse_backup_folder(path)
        raise FileUnusable(
            f"{path} is not a data directory: it holds neither {META} nor {WAL}/ (name what node.data_dir names)"
        )


def _summary(log: LogCheck) -> LogSummary:
    last_index = LogIndex(log.next_index - 1)
    replaced = log.entries_read - len(log.entries)
    return LogSummary(log.entries_read, replaced, log.base_index, last_index, log.last_term, log.hard_state)


def _snapshot_file(snapshot: SnapshotCheck) -> FileLine:
    state = SOUND if snapshot.damage is None else DAMAGED
    indexes = (LogIndex(1), snapshot.index) if snapshot.header else None
    return FileLine(snapshot.path.name, snapshot.size, state, indexes=indexes)


def _unchecked_files(data_dir: Path, checked: Collection[Path]) -> list[FileLine]:
    """The files that are not checked."""
    paths = (path for path in sorted(data_dir.rglob("*")) if path.is_file() and path not in checked)
    return [
        FileLine(str(path.relative_to(data_dir)), path.stat().st_size, _unchecked_state(path, data_dir))
        for path in paths
    ]


def _unchecked_state(path: Path, data_dir: Path) -> str:
    """Return the state to report for an unchecked file, which says why it was skipped."""
    top_level_name = path.relative_to(data_dir).parts[0]
    is_note = path.name in (LOCK, SERVER, FETCHING, RESTORE_TIME) or path.name.startswith(SHIPPER)
    if is_note or path.suffix == TEMPORARY_SUFFIX or top_level_name in (NEXT, FETCHED):
        return NOT_READ_BACK
    if INDEX_SEGMENT.fullmatch(path.name) and top_level_name == HISTORY:
        return NOT_READ_BACK  # A starting node rebuilds a damaged index segment.
    directories = (data_dir / WAL, data_dir / SNAPSHOTS, data_dir / HISTORY)
    is_damaged = path.parent in directories and path.suffix == DAMAGED_SUFFIX
    return SET_ASIDE if is_damaged or top_level_name.startswith(FORMER) else NOT_CHECKED
