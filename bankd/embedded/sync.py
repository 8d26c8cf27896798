"""The blocking client of an embedded node. Opening the client starts the node, and closing the client stops it."""

import weakref
from typing import TYPE_CHECKING, Any, Self

from bankd.client.backup import SyncBackup
from bankd.client.sync import SyncBankClient

if TYPE_CHECKING:
    from bankd.embedded.backup import FolderBackup
    from bankd.embedded.node import ManagedNode


class SyncEmbeddedBank(SyncBankClient):
    """What `open_bank` returns for a folder, or for ":memory:"."""

    def __init__(self, node: "ManagedNode", backup: "FolderBackup | None" = None, **options: Any) -> None:
        super().__init__(node.address, local_node=node, **options)
        self._node = node
        node.wants_inbox = True  # Blocking calls can use an in-process queue instead of a socket (inbox.py).
        self._backup = backup  # runs the continuous backup, if there is one
        self.backup = SyncBackup(self._options, backup)  # the application's interface to it
        if backup is not None:
            weakref.finalize(self.backup, backup.note_dropped)

    def __enter__(self) -> Self:
        try:
            if self._backup is not None:
                self._backup.before_start()
            self._node.open()
            if self._backup is not None:
                self._backup.start()
                self._backup.wait_checked()  # The first check of the archive may forbid opening the bank.
            return super().__enter__()
        except BaseException:
            self._close_backup_and_node()
            raise

    def close(self) -> None:
        """Close the bank and release its folder, once no other thread is in a call.

        This waits for a snapshot that is being written, at most for `limits.drain_timeout`. With a backup, it first
        waits up to 5 seconds until the last writes are in the archive, or up to 30 if the store is slow but working,
        or a new timeline's first snapshot is on its way. Writes that other programs make meanwhile get one more wait.

        Closing a closed bank does nothing. A `with` block opens it again; a bank in memory is then empty. After
        Ctrl-C this still waits until the folder is free. A second Ctrl-C ends the wait, and the bank closes by itself.

        In a signal handler that has interrupted `close` or `backup.wait`, this may return before the bank has closed.
        The interrupted `close`, or else the program's exit, then ships the last writes and releases the folder.
        """
        try:
            super().close()
            self._close_backup_and_node()
        except BaseException:
            # Ctrl-C may have interrupted either call above. A `finally` would try only once to close the node.
            self._close_backup_and_node()
            raise

    def _close_backup_and_node(self) -> None:
        if self._backup is not None and self._backup.is_blocked_by_caller():
            # Nothing can be uploaded until this signal handler ends. Leave the node running, so that the interrupted
            # `close`, or else the exit hook, can ship the last writes.
            return
        try:
            if self._backup is not None:
                self._backup.close()
        finally:
            self._node.close()
