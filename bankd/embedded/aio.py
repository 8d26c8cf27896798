"""The async client of an embedded node, whose `open` and `aclose` also start and stop the node.

The node has its own thread even if the program runs on trio. So a sync of its log never blocks the program's tasks, and
a task that blocks does not hold up the node's other clients.
"""

import asyncio
from collections.abc import Callable
from concurrent.futures import Future
from threading import Thread
from types import TracebackType
from typing import TYPE_CHECKING, Any

import anyio.to_thread
import sniffio

from bankd.client.aio import BankClient
from bankd.client.backup import Backup

if TYPE_CHECKING:
    from bankd.embedded.backup import FolderBackup
    from bankd.embedded.node import ManagedNode


class EmbeddedBank(BankClient):
    """What `open_bank_async` returns for a folder, or for ":memory:"."""

    def __init__(self, node: "ManagedNode", backup: "FolderBackup | None" = None, **options: Any) -> None:
        super().__init__(node.address, local_node=node, **options)
        self._node = node
        self._backup = backup
        self.backup = Backup(self._options, backup)

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.aclose()

    async def open(self) -> None:
        """Open the bank, as `async with` does. If this fails or is cancelled, the bank is closed.

        Raises:
          RuntimeError: the bank is open already.
          NodeError: the bank cannot start.
        """
        await super().open()
        try:
            if self._backup is not None:
                await _in_thread(self._backup.before_start)
            self._node.start()
            await _in_thread(self._node.wait_ready)
            if self._backup is not None:
                self._backup.start()
                await _in_thread(self._backup.wait_checked)
        except BaseException:
            await self.aclose()
            raise

    async def aclose(self) -> None:
        """End every waiting call as `BankClient.aclose` does, close the bank, and release its folder.

        This is shielded from cancellation. asyncio's own `task.cancel()` ends only the wait, and the bank still closes.
        """
        try:
            await super().aclose()
        finally:
            with anyio.CancelScope(shield=True):
                await self._close_backup_and_node()

    async def _close_backup_and_node(self) -> None:
        if self._backup is not None:
            # The closing must go on even if the wait is cancelled, or the backup would keep its file lock.
            closing = Thread(target=self._close_in_thread, args=(self._backup,), name="backup-close")
            closing.start()
            await _in_thread(closing.join)
        else:
            stopping = self._node.stop()
            if stopping is not None:
                await _in_thread(stopping.wait_ended)

    def _close_in_thread(self, backup: "FolderBackup") -> None:
        """Close the backup and then the node. The backup needs the node to read the last writes."""
        try:
            backup.close()
        finally:
            self._node.close()


async def _in_thread(function: Callable[[], object]) -> None:
    """Run a blocking function in a thread. A cancellation ends only the wait.

    Under asyncio, anyio stops its idle threads when the main task is done. If SystemExit ends the loop from another
    task, that never happens, and the process would wait for those threads forever.
    """
    if sniffio.current_async_library() != "asyncio":
        await anyio.to_thread.run_sync(function, abandon_on_cancel=True)
        return
    done = Future[object]()
    done.set_running_or_notify_cancel()

    def run() -> None:
        try:
            done.set_result(function())
        except BaseException as error:
            done.set_exception(error)

    Thread(target=run, name="bankd-wait").start()  # An executor would refuse the job once the main thread has ended.
    await asyncio.wrap_future(done)
