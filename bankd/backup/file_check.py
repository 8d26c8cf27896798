"""Refuse to restore a cluster from a backup file that lacks writes of the cluster's archive.

An embedded bank compares itself with its archive at each opening. The nodes of a cluster never read theirs, so the
restore is the last moment for that: afterwards they take payments, and could pay spent money again.

The file has all writes if it has the archive's last one. As in shipper/comparison.py, a digest or a stamp proves that.
A refused request to open an account has no stamp. If the archive ends with one, it is replayed to find the last writes.
"""

from collections import deque
from collections.abc import Iterator
from contextlib import closing
from itertools import chain, pairwise
from typing import Final, NamedTuple

from bankd.base.text.shell import shell_word
from bankd.base.text.times import rfc3339
from bankd.core.ledger.digest import stamp_hash
from bankd.core.ledger.frozen import FrozenState
from bankd.core.ledger.queries import FirstAccount, Stamp
from bankd.core.ledger.spilled import RowKind, of_kind
from bankd.core.ledger.state.blocks import AccountRows
from bankd.errors import (
    ArchiveDamaged,
    ArchiveForeign,
    ArchiveForked,
    ArchiveUnreachable,
    ArchiveUnusable,
    BankReplaced,
    MomentNotFound,
)
from bankd.shipper.joining import require_same_bank
from bankd.storage.archive.catalog import Catalog
from bankd.storage.archive.extract import extracting
from bankd.storage.archive.fetching import run_requests
from bankd.storage.archive.location import open_catalog
from bankd.storage.archive.objects import Point
from bankd.storage.archive.timelines import Target, choose, generation_of
from bankd.storage.replica.backup_history import BackupHistory
from bankd.storage.replica.files import open_snapshot, read_state
from bankd.storage.replica.row_check import rows_in_memory
from bankd.storage.snapshots.reader import SnapshotReader

SKIP_CHECK: Final = "--set cluster.backed_up=false"


class _Write(NamedTuple):
    """An account or a row of the history. The fields are the arguments of `stamp_hash`."""

    log_index: int
    time_ns: int
    name: str


def last_state_of(location: str, subject: str, when_to_skip: str) -> Point | None:
    """Return the state that a restore from the archive would give, or None if it has no base yet.

    Raises the archive's own error if that state is not known. The error then names the `subject` that
    was to be compared, and says when to go on anyway.
    """
    try:
        with open_catalog(location) as catalog:
            timelines, _ = run_requests(catalog.survey(for_last_moment=True))
        return choose(timelines, Target()).end
    except MomentNotFound:
        return None
    except (ArchiveDamaged, ArchiveForked, ArchiveUnreachable, ArchiveUnusable) as error:
        raise type(error)(
            f"{subject} may lack writes of the archive in cluster.backed_up, and cannot be compared with it: {error}; "
            f"nothing was made (if {when_to_skip}, or the archive is lost or new, add {SKIP_CHECK} to this command)"
        ) from error


def require_all_writes(location: str, end: Point, name: str, backup: SnapshotReader, state: FrozenState) -> None:
    """Raise unless the backup and its `state` provably have all writes up to the archive's `end`.

    `name` is the file or the other archive that the backup comes from. Raises BankReplaced and ArchiveForeign.
    """
    if backup.header.digest in (end.digest, end.last_write):
        return
    stamp = end.stamp
    has_stamp = stamp is not None and stamp.hash in _stamps_at(stamp.index, backup, state)
    if stamp is not None and stamp.is_last and has_stamp:
        return
    problem = "does not have"
    try:
        with open_catalog(location) as catalog:
            require_same_bank(location, run_requests(catalog.bank()), _first_account(state))
            # An earlier stamp can only disprove.
            if (stamp is None or has_stamp) and _has_replayed_writes(catalog, backup, state):
                return
    except ArchiveForeign:
        raise
    except ArchiveDamaged, ArchiveForked, ArchiveUnreachable, ArchiveUnusable, MomentNotFound:
        problem = "cannot be proven to have"
    if backup.header.time_ns > end.time_ns:
        advice = (
            "it is the newer one, so each may have payments that the other lacks: read the archive's with `bankd "
            f"restore {shell_word(location)} FOLDER`; to give up those that only the archive has"
        )
    else:
        extract = f"bankctl backup extract {shell_word(location)} FILE"
        advice = f"restore the file that `{extract}` writes; to give up the later writes"
    if generation_of(end.index) > generation_of(backup.header.index):
        # The archive's bank may be the very cluster that this node is late for. Nothing here tells that from a second
        # restore of all nodes, which would lose the writes since the first one.
        advice = (
            "if other nodes of this cluster were restored from this very file and still have their data, add "
            f"{SKIP_CHECK} to this command and do nothing else, because any other file makes another cluster; "
            f"otherwise {advice}"
        )
    raise BankReplaced(
        f"{name}, which reaches up to {rfc3339(backup.header.time_ns)}, {problem} the last write of {location}, which "
        f"reaches up to {rfc3339(end.time_ns)}, so the new cluster could pay spent money again; nothing was made "
        f"({advice}, add {SKIP_CHECK} to this command, and name the new timeline with `bankctl backup keep` once the "
        "shipper runs)"
    )


def _has_replayed_writes(catalog: Catalog, backup: SnapshotReader, state: FrozenState) -> bool:
    """Replay the archive, and return whether the backup has its last account and its last row of the history.

    The only other writes are requests that opened no account. They move no money, so they are merely counted.
    """
    with extracting(catalog, Target()) as extracted, closing(open_snapshot(extracted.path)) as replayed:
        archived = read_state(replayed).ledger.freeze()
        last_writes = [*deque(_accounts(archived), maxlen=1), *_last_transfer(replayed, archived)]
    has_requests = state.head.requests >= archived.head.requests
    return has_requests and all(
        stamp_hash(*write) in _stamps_at(write.log_index, backup, state) for write in last_writes
    )


def _first_account(state: FrozenState) -> FirstAccount | None:
    return next((FirstAccount(first.name, first.log_index, first.time_ns) for first in _accounts(state)), None)


def _last_transfer(backup: SnapshotReader, state: FrozenState) -> list[_Write]:
    """Return the last row that a client has written, if any. Only an expiry has no id."""
    if in_memory := deque((write for write in _transfers_in_memory(state) if write.name), maxlen=1):
        return list(in_memory)
    with closing(BackupHistory(backup)) as history:
        for file in reversed(of_kind(backup.header.files, RowKind.TRANSFERS)):
            reader = history.reader(file)
            for row in reversed(range(reader.first_row_after(0), reader.first_row_after(backup.header.index))):
                if (record := reader.transfer(row).record).tx_id:
                    return [_Write(record.index, record.time_ns, record.tx_id)]
    return []


def has_stamp_in_memory(state: FrozenState, stamp: Stamp) -> bool:
    """Return whether the state has the stamped write, which must be newer than its history files."""
    writes = chain(_transfers_in_memory(state), _accounts(state))
    return any(stamp_hash(*write) == stamp.hash for write in writes if write.log_index == stamp.index)


def _stamps_at(index: int, backup: SnapshotReader, state: FrozenState) -> Iterator[bytes]:
    """Yield the stamp's hash for each transfer and account that one log entry has recorded."""
    writes = chain(_transfers_in_memory(state), _transfers_in_files(index, backup), _accounts(state))
    return (stamp_hash(*write) for write in writes if write.log_index == index)


def _accounts(state: FrozenState) -> Iterator[_Write]:
    for block in state.blocks(state.spilled):
        if isinstance(block, AccountRows):
            yield from map(_Write, block.created_indexes, block.created_times, block.ids, strict=False)


def _transfers_in_memory(state: FrozenState) -> Iterator[_Write]:
    for entries, rows in rows_in_memory(state):
        starts = [first_row - entries.first_rows[0] for first_row in entries.first_rows]
        runs = zip(entries.indexes, entries.times, pairwise([*starts, len(rows.ids)]), strict=True)
        for index, time_ns, (begin, end) in runs:
            yield from (_Write(index, time_ns, tx_id) for tx_id in rows.ids[begin:end])


def _transfers_in_files(index: int, backup: SnapshotReader) -> Iterator[_Write]:
    with closing(BackupHistory(backup)) as history:
        for file in of_kind(backup.header.files, RowKind.TRANSFERS):
            reader = history.reader(file)
            for row in range(reader.first_row_after(index - 1), reader.first_row_after(index)):
                record = reader.transfer(row).record
                yield _Write(index, record.time_ns, record.tx_id)
