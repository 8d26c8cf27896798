"""Check the history files of a data directory.

The name of each history file contains a hash of its content. The hash must match, and no id may occur twice in the
whole history. The rows must also add up to the holds that the ledger has at the end of the log.

`bankd verify` runs these checks. `snapshot_check` reads the transfers in these files, and adds them up.
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import closing
from pathlib import Path

import attrs

from bankd.core.ledger.core import Ledger
from bankd.core.ledger.frozen import FrozenState
from bankd.core.ledger.queries import PAGE_RECORDS_MAX, AccountsPage, ListAccounts
from bankd.core.ledger.spilled import SpilledIds
from bankd.core.ledger.state.blocks import RequestRows, StateInvalid, TransferRows
from bankd.errors import NodeError
from bankd.recovery.findings import DAMAGED, SOUND, FileLine, Finding
from bankd.recovery.snapshot_check import SnapshotCheck
from bankd.storage.files.damage import SnapshotDamaged
from bankd.storage.files.file_names import HISTORY
from bankd.storage.history.format import content_id_in
from bankd.storage.history.id_index import IdIndex
from bankd.storage.history.id_segment import SegmentUnusable
from bankd.storage.history.reader import HistoryReader
from bankd.storage.replica.account_totals import account_blocks
from bankd.storage.replica.backup_history import BackupFile
from bankd.storage.replica.files import open_read_only
from bankd.storage.replica.history_reads import HistoryFiles
from bankd.storage.replica.hold_check import HoldCheck
from bankd.storage.replica.row_check import rows_in_memory


def check_files(data_dir: Path, listed: Collection[str]) -> tuple[list[FileLine], list[Finding]]:
    """Read every history file, and return a report line for each file and the damage found.

    `listed` names the files that snapshots need. Raises FileUnusable if permission to read a file is missing.
    """
    lines, damages = [], []
    directory = data_dir / HISTORY
    for path in sorted(directory.iterdir()) if directory.is_dir() else ():
        if (content_id := content_id_in(path.name)) is None:
            continue
        file = f"{HISTORY}/{path.name}"
        damage = None
        with closing(open_read_only(path)) as opened:
            try:
                # The hash is computed in steps, and the last item is the result.
                actual_id = list(HistoryReader(path, BackupFile(path, opened)).content_id())[-1]
                if actual_id != content_id:
                    damage = Finding(file, 0, "expected the content that its name says")
            except SnapshotDamaged as error:
                damage = Finding(file, error.offset, f"expected {error.expected}")
        lines.append(FileLine(file, path.stat().st_size, SOUND if damage is None else DAMAGED))
        if damage is not None:
            damages.append(damage)
    missing = sorted(set(listed) - {line.file for line in lines})
    damages += [
        Finding(file, None, "expected this file, which a snapshot lists, but it is missing") for file in missing
    ]
    return lines, damages


def with_ids_checked(snapshot: SnapshotCheck) -> SnapshotCheck:
    """Return the check of a snapshot, with a damage if an id occurs twice in it and its history files."""
    if snapshot.damage is not None or not snapshot.history_files:
        return snapshot
    try:
        repeated = find_repeated_id(*snapshot.load())
    except SnapshotDamaged as error:
        repeated = Finding(snapshot.file, error.offset, f"expected {error.expected}")
    if repeated is None:
        return snapshot
    return attrs.evolve(snapshot, content=None, damage=attrs.evolve(repeated, file=snapshot.file))


def find_repeated_id(ledger: Ledger, files: HistoryFiles) -> Finding | None:
    """Return the damage if an id in the history files occurs a second time, there or in memory."""
    state = ledger.freeze()
    spilled = ledger.spilled
    if spilled is None:
        return None

    def recent(kind: type[TransferRows | RequestRows]) -> Iterable[Sequence[str]]:
        return (block.ids for block in state.blocks(spilled) if isinstance(block, kind))

    def transfer_id_in(row: int) -> str:
        return files.transfer(row).record.tx_id

    def request_id_in(row: int) -> str:
        request_id, _ = files.requests([row])[0]
        return request_id

    try:
        expected = _repeated("transfer", spilled.ids, spilled.rows, transfer_id_in, recent(TransferRows))
        if expected is None:
            expected = _repeated("request", spilled.request_ids, spilled.requests, request_id_in, recent(RequestRows))
    except (NodeError, SegmentUnusable) as error:
        expected = f"transfers that can be read, not {error}"
    return None if expected is None else Finding(HISTORY, None, f"expected {expected}")


def _repeated(
    what: str, index: SpilledIds, end_row: int, id_in: Callable[[int], str], recent: Iterable[Sequence[str]]
) -> str | None:
    """Describe the first duplicate id, in words that follow "expected". Return None if all ids are unique.

    `index` covers the ids in history files, `id_in` reads the id of a row, and `recent` yields batches of the ids that
    are still in memory.
    """
    assert isinstance(index, IdIndex), "a ledger without an index of its ids"
    for rows in index.rows_with_equal_hashes():
        if len(set(map(id_in, rows))) < len(rows):
            return f"each {what} id once, not twice in rows {rows}"
    for ids in recent:
        for id_, lookup in zip(ids, index.find(ids, end_row), strict=True):
            for row in lookup.rows:
                if id_in(row) == id_:
                    return f"a new id for each {what}, not again that of row {row}"
    return None


def find_wrong_hold(ledger: Ledger, files: HistoryFiles) -> Finding | None:
    """Return the damage if the holds of a replayed ledger do not follow from its rows.

    These are the guarantees M8 and M9 of docs/reference/guarantees.md. Snapshots are checked in the same way, but this
    check also covers the log entries after the last snapshot.
    """
    state = ledger.freeze()
    check = HoldCheck()
    if not state.head.holds_placed:
        return None
    try:
        for number in range(len(files.files)):
            for block in files.reader(number).blocks():
                if "kind" in block.optional:  # Without this column, a block has only plain transfers.
                    check.add(block.entries(), block.rows())
        for entries, rows in rows_in_memory(state):
            check.add(entries, rows)
        check.finish(state.holds, state.head.holds_placed)
        _check_held(ledger, state)
    except StateInvalid as expected:
        return Finding("ledger", None, f"expected {expected}")
    except NodeError as error:
        return Finding(HISTORY, None, f"expected transfers that can be read, not {error}")
    return None


def _check_held(ledger: Ledger, state: FrozenState) -> None:
    """Raise StateInvalid unless `held` and `incoming` of each account are the sums of its open holds."""
    ids = ["", *[id_ for rows, _ in account_blocks(state) for id_ in rows.ids]]  # indexed by account number
    held, incoming = Counter[str](), Counter[str]()
    for hold in state.holds:
        held[ids[hold.source]] += hold.held
        incoming[ids[hold.target]] += hold.held
    page = AccountsPage((), more=True)
    while page.more:
        after = page.records[-1].account if page.records else ""
        listing = ledger.read(ListAccounts(after, PAGE_RECORDS_MAX))
        assert isinstance(listing, AccountsPage), f"{listing!r} for a list of the present accounts"
        page = listing
        for record in page.records:
            if (record.held, record.incoming) != (held[record.account], incoming[record.account]):
                sums = f"{held[record.account]} held and {incoming[record.account]} incoming"
                raise StateInvalid(
                    f"account {record.account!r} to have {sums}, not {record.held} and {record.incoming}"
                )
