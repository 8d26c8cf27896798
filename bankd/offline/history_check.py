"""Check the history files of a data directory.

The content of each must match its name, and no id may occur twice in the whole history.

`snapshot_check` reads the transfers in these files, and adds them up.
"""

from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import closing
from pathlib import Path

import attrs

from bankd.core.ledger.core import Ledger
from bankd.core.ledger.filed import FiledIds
from bankd.core.ledger.state.blocks import RequestRows, TransferRows
from bankd.errors import NodeError
from bankd.offline.findings import DAMAGED, SOUND, FileLine, Finding
from bankd.offline.snapshot_check import SnapshotCheck
from bankd.snapshot.backup_history import BackupFile
from bankd.snapshot.files import open_read_only
from bankd.snapshot.history_reads import HistoryFiles
from bankd.storage.files.damage import SnapshotDamaged
from bankd.storage.files.file_names import HISTORY
from bankd.storage.history.format import content_id_in
from bankd.storage.history.id_index import IdIndex
from bankd.storage.history.id_segment import SegmentUnusable
from bankd.storage.history.reader import HistoryReader


def check_files(data_dir: Path, listed: Collection[str]) -> tuple[list[FileLine], list[Finding]]:
    """Read every history file. Return a line for each, and the damages. `listed`: those that snapshots need.

    Raises FileUnusable: one is not for us to read.
    """
    lines, damages = [], []
    directory = data_dir / HISTORY
    for path in sorted(directory.iterdir()) if directory.is_dir() else ():
        if (content_id := content_id_in(path.name)) is None:
            continue
        file, damage = f"{HISTORY}/{path.name}", None
        with closing(open_read_only(path)) as opened:
            try:
                found = list(HistoryReader(path, BackupFile(path, opened)).content_id())[-1]
                if found != content_id:
                    damage = Finding(file, 0, "expected the content that its name says")
            except SnapshotDamaged as error:
                damage = Finding(file, error.offset, f"expected {error.expected}")
        lines.append(FileLine(file, path.stat().st_size, SOUND if damage is None else DAMAGED))
        damages += [] if damage is None else [damage]
    missing = sorted(set(listed) - {line.file for line in lines})
    damages += [
        Finding(file, None, "expected this file, which a snapshot lists, but it is missing") for file in missing
    ]
    return lines, damages


def with_ids_checked(found: SnapshotCheck) -> SnapshotCheck:
    """Return the check of a snapshot, with a damage if an id occurs twice in it and its history files."""
    if found.damage is not None or not found.history_files:
        return found
    try:
        repeated = find_repeated_id(*found.load())
    except SnapshotDamaged as error:
        repeated = Finding(found.file, error.offset, f"expected {error.expected}")
    return (
        found if repeated is None else attrs.evolve(found, content=None, damage=attrs.evolve(repeated, file=found.file))
    )


def find_repeated_id(ledger: Ledger, files: HistoryFiles) -> Finding | None:
    """Return the damage if an id in the history files occurs a second time, there or in memory."""
    state, filed = ledger.freeze(), ledger.filed
    if filed is None:
        return None

    def recent(kind: type[TransferRows | RequestRows]) -> Iterable[Sequence[str]]:
        return (block.ids for block in state.blocks(filed) if isinstance(block, kind))

    try:
        expected = _repeated(
            "transfer", filed.ids, filed.rows, lambda row: files.transfer(row).record.tx_id, recent(TransferRows)
        ) or _repeated(
            "request", filed.request_ids, filed.requests, lambda row: files.requests([row])[0][0], recent(RequestRows)
        )
    except (NodeError, SegmentUnusable) as error:
        expected = f"transfers that can be read, not {error}"
    return None if expected is None else Finding(HISTORY, None, f"expected {expected}")


def _repeated(
    what: str, index: FiledIds, end_row: int, id_in: Callable[[int], str], recent: Iterable[Sequence[str]]
) -> str | None:
    """Return what was expected instead. `recent`: the ids in memory, some at a time."""
    assert isinstance(index, IdIndex), "a ledger without an index of its ids"
    for rows in index.rows_with_equal_hashes():
        if len(set(map(id_in, rows))) < len(rows):
            return f"each {what} id once, not twice in rows {rows}"
    for ids in recent:
        for id_, found in zip(ids, index.find(ids, end_row), strict=True):
            for row in found.rows:
                if id_in(row) == id_:
                    return f"a new id for each {what}, not again that of row {row}"
    return None
