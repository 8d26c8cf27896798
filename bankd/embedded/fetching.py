"""Fetch the bank from its archive into a folder that is missing or outdated.

This is no restore: the copy keeps the cluster id and the log indexes, so that its node can continue the archive's
timeline, and its clients see only a restart. Fetching writes nothing to the archive.

The copy is made inside the folder, by one process at a time, and then installed (storage/fetched_data_dir.py):

| the folder                                       | who installs the copy                           |
|--------------------------------------------------|-------------------------------------------------|
| has no bank                                      | the node's first start                          |
| has the same cluster (shipper/succession.py)     | the running node, which then restarts           |
| has a cluster that a restore has replaced        | the opening, between two starts of the node     |

Invariant: no process deletes a copy that a node may be installing. That node can run in another process.
"""

import os
import secrets
import shutil
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import BinaryIO, Final

import attrs

from bankd.base.config import Config
from bankd.base.system.file_errors import explain
from bankd.base.system.os_files import lock_file
from bankd.base.text.shell import shell_word
from bankd.client.drivers.clocks import time_of_day_ns
from bankd.client.sync import SyncBankClient
from bankd.client.toolkit.reads import follow_archive, read_log
from bankd.core.ledger.queries import NO_ENTRIES
from bankd.core.raft.messages import Configuration
from bankd.embedded import forks
from bankd.embedded.environment import FolderDisk, lacks_bank
from bankd.embedded.node import EmbeddedNode
from bankd.errors import (
    TRY_LATER,
    ArchiveDamaged,
    ArchiveForeign,
    BankError,
    BankReplaced,
    DataDirLocked,
    DataDirUnusable,
    MomentNotFound,
    NodeError,
)
from bankd.shipper.folder_notes import FolderNotes
from bankd.shipper.nodes import stamp_hash_at
from bankd.shipper.notes import Position
from bankd.shipper.succession import is_continuable
from bankd.storage.archive import objects
from bankd.storage.archive.catalog import Catalog
from bankd.storage.archive.fetching import run_requests
from bankd.storage.archive.timelines import Target, Timeline, choose, heads
from bankd.storage.fetched_data_dir import install_fetched
from bankd.storage.files.disk import OsDisk
from bankd.storage.files.file_names import FETCHED, FETCHING, META, SHIPPER, WAL
from bankd.storage.files.identity import Identity
from bankd.storage.files.replaced_note import USE_THE_OTHER
from bankd.storage.files.shipper_files import open_shipper_file
from bankd.storage.install_data_dir import DATA_DIRECTORIES, read_identity
from bankd.storage.log.state_file import read_state
from bankd.storage.replica.start import cluster_id_of, wal_options
from bankd.types import ClusterId, DirectoryId
from bankd.values.backup_tickets import FollowArchive
from bankd.wire.entries import decode_configuration, encode_configuration

POLL_S: Final = 0.05  # between two tries to lock FETCHING
RESTART_S: Final = 10.0  # the timeout of each call that asks the node to restart
FOLDER_BUSY_S: Final = 0.2  # how long another process gets to close the folder
# A prune can delete what a fetch is reading, and the first instance of a bank may be about to store its first base.
TRIES: Final = 3
RETRY_S: Final = 1.0

RequireWanted = Callable[..., None]  # is called from time to time, and raises if the bank was closed meanwhile


class _MayBePaying(NodeError):
    """The archive's last writer does not take turns with other instances. The message has no advice."""


def fetch_missing_bank(catalog: Catalog, config: Config, require_wanted: RequireWanted) -> None:
    """Put a copy into a folder without a bank, unless another process does so first.

    Raises ArchiveForeign if the archive cannot be continued, and otherwise as `extracting` does.
    """
    folder = Path(config.node.data_dir)
    if any(os.path.lexists(folder / name) for name in DATA_DIRECTORIES):
        return  # The node's start refuses these remains, unless they are empty.
    try:
        head = _with_retries(lambda: _head_of(catalog))  # A refusal leaves no folder behind.
        with fetching(config, require_wanted) as fetcher:
            if lacks_bank(folder):
                fetcher.fetch(catalog, head, with_notes=True)
                fetcher.may_discard = False
    except _MayBePaying as error:
        if lacks_bank(folder):  # Another process may just have made both the bank and the archive.
            advice = f"{_restore_advice(catalog)}; a new bank needs an archive of its own"
            raise ArchiveForeign(f"{error} ({advice})") from None


def replace_running_bank(
    catalog: Catalog, config: Config, bank: SyncBankClient, instance: int, require_wanted: RequireWanted
) -> None:
    """Fetch a copy, and have this start of the folder's node install it. Do nothing if the node has restarted since.

    Raises BankReplaced, with `can_restore`, if the archive has another cluster. Otherwise raises as `extracting` does.
    """
    with fetching(config, require_wanted) as fetcher:
        # Another process may have had its copy installed meanwhile. The node answers only after that has ended.
        if read_log(bank, NO_ENTRIES, RESTART_S).instance != instance:
            return
        try:
            is_same_cluster = fetcher.fetch(catalog, with_notes=False)
        except _MayBePaying:
            return  # The shipper's next comparison refuses the bank.
        if not is_same_cluster:
            advice = "open this folder again; if it has never had an account, delete it first"
            raise _replaced(f"{catalog.store.location} holds a restored bank ({advice})")
        fetcher.may_discard = False
        while True:  # The node restarts without an answer, and its next start refuses the call.
            require_wanted()
            try:
                follow_archive(bank, FollowArchive(instance, is_fetched=True), RESTART_S)
            except BankError as error:
                if not (isinstance(error, TRY_LATER) and error.retryable):
                    fetcher.may_discard = error.reason == "CANNOT_FOLLOW"
                    return


@attrs.define
class Fetcher:
    """Makes and installs the copy in one folder. `fetching` makes sure that there is only one."""

    _config: Config
    _require_wanted: RequireWanted
    has_copy: bool = False
    may_discard: bool = False  # The copy is this fetcher's, and has not been left to a node.

    @property
    def _folder(self) -> Path:
        return Path(self._config.node.data_dir)

    def fetch_for_outdated(self, catalog: Catalog) -> None:
        """Make the copy for `install`. Raises BankReplaced if the archive cannot be continued."""
        try:
            self.fetch(catalog, with_notes=True)
        except _MayBePaying as error:
            advice = f"move that folder away, {_restore_advice(catalog)}"
            raise _replaced(f"{self._folder} is out of date, and {error} ({advice})") from None

    def fetch(self, catalog: Catalog, head: Timeline | None = None, *, with_notes: bool) -> bool:
        """Make the copy, and return whether the folder has the same cluster. `head` may have been read just now."""
        known = [] if head is None else [head]
        return _with_retries(lambda: self._copy(catalog, known.pop() if known else _head_of(catalog), with_notes))

    def _copy(self, catalog: Catalog, head: Timeline, with_notes: bool) -> bool:
        # These load numpy, which is slow.
        from bankd.storage.archive.extract import replaying_head
        from bankd.storage.replica.backup_history import BackupHistory
        from bankd.storage.replica.files import open_snapshot
        from bankd.storage.replica.seeded_dir import create_with_state

        config, path = self._config, self._folder / FETCHED

        def write_notes(_index: int) -> None:
            if with_notes:
                with closing(FolderNotes(catalog.store.location, path)) as notes:
                    notes.note_fetch(Position.at_end_of(head))

        self.discard()
        self.may_discard = True
        present = read_identity(OsDisk(), self._folder)
        with (
            replaying_head(catalog, head, self._require_wanted) as file,
            closing(open_snapshot(file)) as snapshot,
            closing(BackupHistory(snapshot)) as history,
        ):
            header = snapshot.header
            is_same_cluster = present is not None and present.cluster_id == header.cluster_id
            identity = present if present and is_same_cluster else _identity(config, header.cluster_id)
            version = decode_configuration(header.configuration)[0].version
            members = Configuration(voters=frozenset({config.node.id}), version=version)
            header = attrs.evolve(header, configuration=encode_configuration(members, config.cluster.bootstrap))
            options = wal_options(config, lambda: secrets.randbits(64))
            create_with_state(
                FolderDisk(may_create=True), path, identity, header, header.index, snapshot.chunks(), options, history,
                [file.parent], before_usable=write_notes,
            )  # fmt: skip
            if is_same_cluster:
                self._require_pruned_upload(catalog, file.parent / "trial")
        self.has_copy = True
        return is_same_cluster

    def _require_pruned_upload(self, catalog: Catalog, workspace: Path) -> None:
        """Raise BankReplaced if the folder's last upload was pruned, and the copy lacks the last write of that upload.

        The archive is then an older copy that has gone on, and only the bank's history still shows that.
        """
        with closing(FolderNotes(catalog.store.location, self._folder)) as notes:
            left_at = notes.position()
        if left_at is None or (stamp := left_at.end.stamp) is None:
            return
        if left_at.last_object and run_requests(catalog.has(objects.log_name(left_at.timeline, left_at.last_object))):
            return  # The shipper has compared it.
        # A start adds an entry, so the copy itself must not be opened.
        shutil.copytree(self._folder / FETCHED, workspace, ignore=shutil.ignore_patterns(f"{SHIPPER}*"))
        node = EmbeddedNode(workspace, listen=None, settings={}, cluster=None, clock_ns=time_of_day_ns, create=False)
        with closing(node):
            node.open()
            with SyncBankClient(node.address, local_node=node) as trial:
                is_lost = stamp_hash_at(trial, stamp.index) not in (stamp.hash, None)
        if is_lost:
            raise BankReplaced(
                f"{self._folder} is out of date, and has an acknowledged write at index {stamp.index} that "
                f"{catalog.store.location} lacks, as when an older copy of the archive has gone on ({USE_THE_OTHER})"
            )

    def install(self, start: int) -> None:
        """Replace the folder's bank by the copy, unless its node runs, or has started again since this start."""
        disk, folder = FolderDisk(), self._folder
        try:
            lock = disk.lock(folder)
        except DataDirLocked:
            time.sleep(FOLDER_BUSY_S)
            return
        with closing(lock):
            identity = read_identity(disk, folder)
            state = None if identity is None else read_state(disk, folder / WAL, identity).newest
            if state is not None and state.starts.boots == start:
                self.has_copy = self.may_discard = False
                install_fetched(disk, folder)

    def discard(self) -> None:
        """Delete the copy, unless it is complete, and the folder has no other bank."""
        path = self._folder / FETCHED
        if os.path.lexists(self._folder / META) or not os.path.lexists(path / META):
            (path / META).unlink(missing_ok=True)
            shutil.rmtree(path, ignore_errors=True)


@contextmanager
def fetching(config: Config, require_wanted: RequireWanted) -> Iterator[Fetcher]:
    """Wait until no other process fetches into the folder, which is made if it is missing. Raises DataDirUnusable."""
    folder = Path(config.node.data_dir)
    try:
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        with forks.guard:
            lock = forks.close_in_children(open_shipper_file(folder / FETCHING))
    except OSError as error:
        raise DataDirUnusable(f"the data directory {folder} cannot be used: {explain(error)}") from error
    with lock:
        while not _try_lock(lock):
            require_wanted()
            time.sleep(POLL_S)
        fetcher = Fetcher(config, require_wanted)
        try:
            yield fetcher
        finally:
            if fetcher.may_discard:
                with suppress(OSError):
                    fetcher.discard()


def _try_lock(file: BinaryIO) -> bool:
    try:
        lock_file(file.fileno())
    except BlockingIOError:
        return False
    return True


def _with_retries[T](read: Callable[[], T]) -> T:
    for _ in range(TRIES - 1):
        with suppress(MomentNotFound, ArchiveDamaged):
            return read()
        time.sleep(RETRY_S)
    return read()


def _head_of(catalog: Catalog) -> Timeline:
    """Return the timeline to continue. Raises _MayBePaying, ArchiveDamaged, and as `choose` does."""
    location = catalog.store.location
    timelines, _ = run_requests(catalog.survey(for_last_moment=True, is_brief=True))
    if not any(timeline.has_had_base for timeline in timelines):
        raise MomentNotFound(
            f"{location} has no base yet, so its bank has acknowledged no write that waited for it (if that bank "
            "still has its folder, open it there; if it is new, and its folder is lost, empty the archive)"
        )
    head = choose(timelines, Target())
    if head.damages:
        raise ArchiveDamaged(f"{'; '.join(head.damages)} (to get what is left, {_restore_advice(catalog)})")
    if (newest := heads(timelines)[-1]) is not head:
        raise _MayBePaying(f"the bank on {newest.site} has begun a timeline in {location}, but has stored no base")
    if not is_continuable(head):
        raise _MayBePaying(
            f"{location} holds the backup of a bank that may still be paying on {head.site or 'an unknown host'}, "
            "because it is a server, has backup_wait=False and has not closed, or runs release 0.12.0 or earlier"
        )
    return head


def _restore_advice(catalog: Catalog) -> str:
    command = f"bankd restore {shell_word(catalog.store.location)} FOLDER"
    return f"make sure that the bank runs nowhere else, and run `{command}`"


def _identity(config: Config, cluster_id: ClusterId) -> Identity:
    name, node_id = config.cluster.name, config.node.id
    is_derived = cluster_id == cluster_id_of(name, [node_id])
    return Identity(name, cluster_id, node_id, DirectoryId(secrets.randbits(64) or 1), id_given=not is_derived)


def _replaced(message: str) -> BankReplaced:
    error = BankReplaced(message)
    error.can_restore = True
    return error
