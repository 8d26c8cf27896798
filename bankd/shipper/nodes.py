"""Fetch the log, snapshots and history files of a bank, and fail over between its nodes.

All nodes have the same entries and the same history files. So if one node has compacted an entry or has a corrupt file,
another node may still supply it.

The shipper reads the bank through this module. source.py documents the methods. A node serves a snapshot as one stream:
the state, and then its history files.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

import attrs

from bankd.client import ChangesPage, SyncBankClient
from bankd.client.toolkit.options import ONE_TRY
from bankd.client.toolkit.reads import (
    NodeReader,
    cluster_name,
    confirm_backup,
    download_snapshot,
    follow_archive,
    known_endpoints,
    may_wait_for_backup,
    read_log,
    waits_for_archive,
)
from bankd.core.ledger.digest import stamp_hash
from bankd.core.ledger.queries import NO_ENTRIES, LogPage
from bankd.core.ledger.spilled import HistoryFile
from bankd.core.replica.refusals import HISTORY_DAMAGED
from bankd.errors import BankError, Code, NoBackup, Refusal, SnapshotNotFound
from bankd.shipper.source import State
from bankd.status import SnapshotTaken
from bankd.storage.files.damage import SnapshotDamaged, damaged
from bankd.storage.history.format import content_hash, file_name
from bankd.storage.replica.backup_folder import FIRST_PART, Fetch
from bankd.storage.snapshots.format import SnapshotHeader, decode_header
from bankd.storage.snapshots.reader import check_bytes
from bankd.types import LINEARIZABLE, LegKind, ReadMode, Stale
from bankd.values.backup_tickets import ConfirmBackup, FollowArchive, Standing

READ_S: Final = 1.0  # If no page begins to arrive in this time, or it pauses for as long, another node is asked.
READ_S_MAX: Final = 8.0  # If no node answers, the time doubles up to this, since the nodes may be far or busy.
# The timeout for taking a snapshot. The node carries on after a timeout, so the next try finds the snapshot.
TAKE_S: Final = 60.0
PART_S: Final = 10.0  # A download times out after this long without progress.
CONFIRM_S: Final = 3.0  # The leader answers a poll for a ticket after a second at the latest.


class Nodes:
    """A `LogSource` that reads from the nodes of a running bank.

    Several threads may read the log concurrently, but only one at a time may fetch files.

    `endpoints` are the nodes to fetch from, by default all that the client knows. `at_most_s` gets the timeout of each
    call that fetches a file, and may return a shorter one. `archive` names the shipper's archive in its confirmations.
    `on_stalled` gets the node's message if the bank takes no payments because it waits for another archive.
    """

    def __init__(
        self,
        bank: SyncBankClient,
        endpoints: Sequence[str] = (),
        at_most_s: Callable[[float], float] = lambda limit_s: limit_s,
        archive: str = "",
        on_stalled: Callable[[str], None] = lambda _: None,
    ) -> None:
        self._on_stalled = on_stalled
        self._archive = archive
        self._bank = bank
        self._given_endpoints = endpoints
        self._at_most_s = at_most_s
        self._read_timeout_s = READ_S
        self._readers: dict[str, NodeReader] = {}  # kept open, because each new connection adds to the audit log
        self._snapshots: dict[str, tuple[SnapshotTaken, SnapshotHeader]] = {}  # the last one seen on each node
        self._failed: list[str] = []  # These endpoints are asked last, in this order.

    def close(self) -> None:
        for reader in self._readers.values():
            reader.close()

    def _endpoints(self) -> list[str]:
        known = self._given_endpoints or known_endpoints(self._bank)
        failed = self._failed
        return [one for one in known if one not in failed] + [one for one in failed if one in known]

    def _note_failure(self, endpoint: str) -> None:
        self._failed = [*(one for one in self._failed if one != endpoint), endpoint]

    # The log

    def read_log(self, after: int) -> LogPage:
        """Return the entries after this index, from the first node that has them.

        If every node that answers has compacted them, return a page that says so. If none answers, raise the first
        error, and allow the next call more time.
        """
        page = self._read_log(after)
        # No instance may continue a second copy: the bank does not wait for it, and would take that instance's writes.
        return page if page.archive == self._archive else attrs.evolve(page, instance=0, standing=Standing.ACTIVE)

    def _read_log(self, after: int) -> LogPage:
        errors: list[BankError] = []
        compacted: list[LogPage] = []
        for read in self._log_readers():
            try:
                page = read(after, self._read_timeout_s)
            except BankError as error:
                errors.append(error)
                continue
            if not page.is_compacted:
                if after + len(page.bodies) >= page.applied_index:  # The reader has caught up.
                    self._read_timeout_s = READ_S
                return page
            compacted.append(page)
        if compacted:
            # No node has the entries. Prefer one that still knows its digest at `after`, which the caller compares.
            return max(compacted, key=lambda page: bool(page.digest_before))
        self._read_timeout_s = min(2 * self._read_timeout_s, READ_S_MAX)
        raise errors[0]

    def _log_readers(self) -> Iterator[Callable[[int, float], LogPage]]:
        """Yield functions that read the log: first through the client, which follows the leader, then from each node.

        The caller resumes the generator only if a read did not deliver the entries. That node is then tried last in
        future.
        """
        yield partial(read_log, self._bank)
        endpoints = self._endpoints()
        if len(endpoints) <= 1:  # There is no other node to ask.
            return
        for endpoint in endpoints:
            yield self._reader(endpoint).read_log
            self._note_failure(endpoint)

    def _reader(self, endpoint: str) -> NodeReader:
        if endpoint not in self._readers:
            self._readers[endpoint] = NodeReader(self._bank, endpoint, ONE_TRY)
        return self._readers[endpoint]

    def stamp_hash_at(self, index: int) -> bytes | None:
        return stamp_hash_at(self._bank, index)

    # Tickets

    @property
    def may_have_waiters(self) -> bool:
        return may_wait_for_backup(self._bank)

    def confirm_backup(self, request: ConfirmBackup) -> int | None:
        try:
            return confirm_backup(self._bank, attrs.evolve(request, archive=self._archive), CONFIRM_S)
        except BankError as error:
            if error.reason not in (NoBackup.reason, "METHOD_UNKNOWN"):
                raise
            if error.code is Code.UNAVAILABLE:  # A node that merely needs no confirmation sends another code.
                self._on_stalled(str(error))
        return None

    def follow_archive(self, request: FollowArchive) -> bytes:
        return follow_archive(self._bank, request, PART_S)

    def cluster_name(self) -> str:
        return cluster_name(self._bank)

    def misses_archive(self, has_shipped: bool) -> bool:
        if not has_shipped and self.may_have_waiters:
            self._greet_all_nodes()
        if not waits_for_archive(self._bank, must_have_begun=not has_shipped):
            return False
        # The node refuses the poll of another archive, which is only a second copy. A standby's poll does not block.
        return self.confirm_backup(ConfirmBackup(is_standby=True)) is not None

    def _greet_all_nodes(self) -> None:
        """Get the Hello of each node that runs. Only those that have led while a shipper ran know of the archive."""
        if len(endpoints := self._endpoints()) > 1:
            for endpoint in endpoints:
                with suppress(BankError):
                    self._reader(endpoint).read_log(NO_ENTRIES, CONFIRM_S)

    # Files

    def state(self, at_least: int) -> State:
        return self._from_any_node(partial(self._state_from, at_least))

    def history_file(self, file: HistoryFile, at_least: int) -> bytes:
        return self._from_any_node(partial(self._history_file_from, file, at_least))

    def _from_any_node[T](self, fetch: Callable[[str], T]) -> T:
        errors: list[BankError] = []
        for endpoint in self._endpoints():
            try:
                try:
                    return fetch(endpoint)
                except SnapshotNotFound:  # A busy node has replaced the snapshot with a newer one.
                    self._snapshots.pop(endpoint, None)
                    return fetch(endpoint)
            except SnapshotDamaged as damage:
                errors.append(_data_loss(f"{endpoint} sent {damage}"))
            except BankError as error:
                errors.append(error)
            self._snapshots.pop(endpoint, None)
            self._note_failure(endpoint)
        # Prefer an error from this bank. WRONG_CLUSTER may only mean that another bank has taken over an old address.
        raise next((error for error in errors if error.reason != "WRONG_CLUSTER"), errors[0])

    def _state_from(self, at_least: int, endpoint: str) -> State:
        """Download and verify a node's newest snapshot, without the history files at the end of its stream."""
        parts = [self._open_newest_snapshot(endpoint, at_least)]
        taken, header = self._snapshots[endpoint]
        state_end = taken.size_bytes - header.history_bytes
        self._fetch(endpoint, taken, begin=len(parts[0]), end=state_end, take=parts.append)
        data = b"".join(parts)
        parts.clear()  # Free the second copy of the state.
        header = check_bytes(f"snapshot {taken.index}", data)
        return State(header.index, header.files, data)

    def _history_file_from(self, file: HistoryFile, at_least: int, endpoint: str) -> bytes:
        known = self._snapshots.get(endpoint)
        if known is None or file not in known[1].files:
            self._open_newest_snapshot(endpoint, at_least)
        taken, header = self._snapshots[endpoint]
        if file not in header.files:
            raise damaged(Path(f"snapshot {taken.index}"), 0, f"the history file {file_name(file)} in its list")
        # The history files end the stream, so count back from its end.
        this_and_later_files = header.files[header.files.index(file) :]
        begin = taken.size_bytes - sum(one.size_bytes for one in this_and_later_files)
        return fetch_history_file(partial(self._fetch, endpoint, taken), file, begin)

    def _open_newest_snapshot(self, endpoint: str, at_least: int) -> bytes:
        """Note a node's newest snapshot in `_snapshots`, and return its first part, which has the header."""
        taken = self._bank.cluster.snapshot(endpoint, at_least=at_least, timeout_s=self._at_most_s(TAKE_S))
        first_part = _fetch_bytes(partial(self._fetch, endpoint, taken), 0, FIRST_PART)
        header, _ = decode_header(first_part, Path(f"snapshot {taken.index}"), cluster_id=None)
        self._snapshots[endpoint] = taken, header
        return first_part

    def _fetch(
        self, endpoint: str, taken: SnapshotTaken, begin: int, end: int, take: Callable[[bytes], object]
    ) -> None:
        download_snapshot(self._bank, endpoint, taken, begin, end, take, idle_s=PART_S, at_most_s=self._at_most_s)


def fetch_history_file(fetch: Fetch, file: HistoryFile, begin: int) -> bytes:
    """Return the file at this byte of a snapshot's stream. Raises BankError, with DATA_LOSS if its hash is wrong."""
    data = _fetch_bytes(fetch, begin, begin + file.size_bytes)
    hasher = content_hash()
    hasher.update(data)
    if hasher.digest() != file.content_id:
        raise _data_loss(f"{file_name(file)} is damaged: its hash is {hasher.hexdigest()}")
    return data


def _fetch_bytes(fetch: Fetch, begin: int, end: int) -> bytes:
    """Download and join the parts of a snapshot stream that cover `begin` to `end`. A part never spans two files."""
    parts: list[bytes] = []
    fetch(begin, end, parts.append)
    return b"".join(parts)


def _data_loss(message: str) -> BankError:
    return BankError(Refusal(Code.DATA_LOSS, SnapshotDamaged.reason, message))


def stamp_hash_at(bank: SyncBankClient, index: int) -> bytes | None:
    """Return the fingerprint of the first client write at or after `index`: b"" if none, None if unreadable."""
    try:
        # With `backup_wait`, any other read would wait for this very shipper. A stale read is exact once the node
        # has applied the index, because the history never changes.
        page = _first_write(bank, index, Stale())
        if page.index < index:
            page = _first_write(bank, index, LINEARIZABLE)
    except BankError as error:
        if error.reason == HISTORY_DAMAGED:  # A damaged old file must not stop the backup of new writes.
            return None
        raise
    if not page.changes:
        return b""
    change = page.changes[0]
    if change.account:  # The write opened an account.
        return stamp_hash(change.index, change.time_ns, change.account.account)
    return stamp_hash(change.index, change.time_ns, change.transfer.tx_id if change.transfer else "")


def _first_write(bank: SyncBankClient, index: int, mode: ReadMode) -> ChangesPage:
    kinds = [kind for kind in LegKind if kind is not LegKind.EXPIRE]
    read = partial(bank.list_changes, limit=1, kinds=kinds, read=mode, timeout_s=READ_S)
    page = read(after=index - 1)
    while page.more and not page.changes:  # The node has scanned only expiries so far, which `kinds` omits.
        page = read(after=page.position)
    return page
