"""Run a shipper (server/shipper) beside an embedded bank: `open_bank(folder, backup=archive)`.

Each process that has the folder open with a backup has a shipper. Only the one that holds a lock in the folder works,
and the kernel passes the lock on when that process ends. The lock only saves requests: two shippers do no harm.
It is not the lock of the host, because the host may be a process without a backup, such as `bankctl --data`.
"""

import atexit
import logging
import os
from contextlib import suppress
from hashlib import blake2b
from pathlib import Path
from typing import BinaryIO, Final

from bankd.base.system.file_errors import unwritable
from bankd.base.system.os_files import lock_file
from bankd.client.sync import SyncBankClient
from bankd.embedded import forks, uwsgi
from bankd.embedded.environment import lacks_bank
from bankd.embedded.node import ManagedNode
from bankd.embedded.shared import SharedNode
from bankd.errors import ArchiveUnreachable, BankError, NodeError
from bankd.server.shipper.core import INTERVAL_S, check_interval
from bankd.server.shipper.joining import require_same_bank
from bankd.server.shipper.threads import FINISH_S, RunningShipper, describe
from bankd.storage.archive.location import open_catalog, open_store
from bankd.storage.archive.probe import probe
from bankd.storage.files.file_names import SHIPPER
from bankd.storage.replica.jobs import run_blocking

log = logging.getLogger("bankd.backup")

OPEN_S: Final = 5.0  # how long the opening of a bank with accounts waits for the store's first answers
OPEN_EMPTY_S: Final = 60.0  # An empty bank cannot open without them, so it waits longer.


class FolderBackup:
    """The backup of one folder. Its client calls `before_start`, `start`, `wait_checked` and `close` in this order.

    Raises:
      ValueError: the interval is invalid.
      ArchiveUnusable: the name of the archive is invalid.
    """

    def __init__(self, node: ManagedNode, folder: Path, archive: str, interval_s: float | None) -> None:
        self._interval_s = INTERVAL_S if interval_s is None else interval_s
        check_interval("backup_interval_s", self._interval_s)
        self._location = open_store(archive, outside_of=folder).location
        self._node = node
        self._folder = folder
        self._shipping: _Shipping | None = None  # In a forked child it is the parent's, until the first call.
        if isinstance(node, SharedNode):
            node.on_connect = self._continue_after_fork

    def before_start(self) -> None:
        """Make sure that no new bank begins in place of one whose folder was lost. Raises NodeError.

        This also tries a put, because an archive on a disk that is not mounted looks empty until then.
        """
        if not lacks_bank(self._folder):
            return
        try:
            with open_catalog(self._location) as catalog:
                archived = run_blocking(catalog.bank())
                if archived is None:
                    run_blocking(probe(catalog))
        except ArchiveUnreachable as error:
            raise _may_hide_a_bank(error) from None
        if lacks_bank(self._folder):  # Another process may just have made both the bank and the archive.
            require_same_bank(self._location, archived, None)

    def start(self) -> None:
        """Begin to ship, unless that is under way. The node must be ready. This does not wait."""
        uwsgi.require_safe_process(is_shared=isinstance(self._node, SharedNode))
        with forks.guard:
            if self._shipping is None:
                self._begin_shipping()

    def wait_checked(self) -> None:
        """Wait for the shipper's first look at the archive. Raises NodeError if it is wrong for this bank."""
        shipping = self._shipping
        if shipping is None or shipping.was_awaited:  # A `with` block opens a bank that is open already.
            return
        shipping.was_awaited, shipper = True, shipping.shipper
        try:
            _wait_for_store(shipper, OPEN_S)
            if not shipper.core.is_prepared:
                self._judge_delay(shipper)
        except BaseException:
            self._take_shipping()
            shipping.stop()
            raise

    def _judge_delay(self, shipper: RunningShipper) -> None:
        """Raise a failure of the opening, unless it may pass and the bank is certainly not a new one."""
        with self._new_client() as bank:
            is_empty = not bank.list_accounts(limit=1).accounts
        if is_empty:
            _wait_for_store(shipper, OPEN_EMPTY_S)
        failure = shipper.failure or ArchiveUnreachable(f"{self._location} does not answer")
        if shipper.core.is_prepared:
            return
        if not isinstance(failure, ArchiveUnreachable | BankError):
            raise failure
        if is_empty:
            raise _may_hide_a_bank(failure)
        log.warning("the bank opens without its backup, which keeps trying: %s", describe(failure))

    def close(self) -> None:
        """Ship what is left, for at most FINISH_S. Closing again does nothing."""
        if (shipping := self._take_shipping()) is None:
            return
        try:
            if not shipping.finish():
                failure = shipping.shipper.failure
                why = f"it was not complete after {FINISH_S:g} s" if failure is None else describe(failure)
                log.warning(
                    "the backup in %s lacks the newest writes until the bank is open again: %s", self._location, why
                )
        finally:
            shipping.stop()

    def _take_shipping(self) -> "_Shipping | None":
        with forks.guard:
            shipping, self._shipping = self._shipping, None
            _open_backups.discard(self)
        return shipping if shipping is not None and shipping.process == os.getpid() else None

    def _continue_after_fork(self) -> None:
        """Give a forked child a shipper of its own, since its parent may end first. The caller holds `forks.guard`."""
        if self._shipping is not None and self._shipping.process != os.getpid():
            with suppress(RuntimeError):  # Python is ending, and starts no thread.
                self._begin_shipping(is_checked=True)

    def _begin_shipping(self, *, is_checked: bool = False) -> None:
        """With `is_checked`, the shipper sends no request to the store before it has its turn."""
        self._shipping = _Shipping(self._new_client(), self._folder, self._location, self._interval_s)
        self._shipping.shipper.core.is_prepared = is_checked
        _open_backups.add(self)
        self._shipping.shipper.start()

    def _new_client(self) -> SyncBankClient:
        return SyncBankClient(self._node.address, local_node=self._node)


class _Shipping:
    """The shipper of one process, and its claim to be the one that works. Make it under `forks.guard`."""

    def __init__(self, bank: SyncBankClient, folder: Path, location: str, interval_s: float) -> None:
        self.process = os.getpid()
        self._lock = forks.close_in_children(_open_lock(folder, location))
        self.was_awaited = False
        self._has_turn = False
        self.shipper = RunningShipper(
            bank, open_store(location), interval_s, warn=log.warning, inform=log.info, may_ship=self._take_turn
        )

    def _take_turn(self) -> bool:
        if not self._has_turn:
            with suppress(BlockingIOError):
                lock_file(self._lock.fileno())
                self._has_turn = True
        return self._has_turn

    def finish(self) -> bool:
        """Ship what is left, unless another process does. Return False if the time ran out."""
        if not self._take_turn():
            return True
        # The lock goes before the last read. So if another process closes and finds it taken, its writes are shipped.
        self._lock.close()
        self.shipper.finish()
        core = self.shipper.core
        self.shipper.wait_until(lambda: core.is_finished and not core.owes_base, FINISH_S)
        return core.is_finished

    def stop(self) -> None:
        self.shipper.stop()
        self._lock.close()


def _wait_for_store(shipper: RunningShipper, timeout_s: float) -> None:
    """Wait until the archive is accepted, or has failed. A read that a busy node lets time out says nothing of it."""
    shipper.wait_until(lambda: shipper.core.is_prepared or isinstance(shipper.failure, NodeError), timeout_s)


def _open_lock(folder: Path, location: str) -> BinaryIO:
    """Each archive has its own lock. The file is only read, so that its owner does not matter."""
    path = folder / f"{SHIPPER}{blake2b(os.fsencode(location), digest_size=4).hexdigest()}"
    try:
        return open(os.open(path, os.O_RDONLY | os.O_CREAT, 0o644), "rb", buffering=0)
    except OSError as error:
        raise unwritable(path, error) from error


def _may_hide_a_bank(error: Exception) -> ArchiveUnreachable:
    return ArchiveUnreachable(
        f"{error}; this bank is empty, so it does not open while the archive may hold a bank for `bankd restore`"
    )


_open_backups: Final[set[FolderBackup]] = set()


@atexit.register  # It is registered after the function that stops the nodes (run.py), so it runs before that.
def _close_all() -> None:
    for backup in _open_backups.copy():
        backup.close()
