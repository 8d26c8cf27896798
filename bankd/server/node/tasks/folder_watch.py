"""Check once a second that the data directory still holds what the next start needs.

Each write already checks the lock and its own file (storage/files/disk.py). This task detects other changes by an
operator or a tool. It stops an idle node whose directory is gone, and any node that has lost its identity file (META)
or an older log segment. It also warns if the volume runs out of inodes.

A missing snapshot does not end the node, which takes a new one. Nor does a missing history file (old transfers that
have left the memory), as long as another node can send it or the node can start without it.
"""

import logging
from contextlib import suppress
from functools import partial
from typing import Final

import trio

from bankd.base.system.os_files import free_inodes
from bankd.server.node.io.environment import WorkerThread
from bankd.server.node.replica_driver.node import Node

log = logging.getLogger("bankd.node.supply_watch")

CHECK_INTERVAL_S: Final = 1.0


async def watch_folder(node: Node, worker: WorkerThread) -> None:
    """Watch until cancelled. The checks run in `worker`, which also deletes old files, so the two never race.

    Raises:
      DiskFailed: the directory or a needed file is gone, so further writes would not survive a restart.
    """
    while True:
        await trio.sleep(CHECK_INTERVAL_S)
        warning_before = node.resources.inodes_shortage
        await worker.run(partial(_check, node, is_alone=not node.links))
        if (warning := node.resources.inodes_shortage) and not warning_before:
            log.warning("inodes_few why=%r", f"this node {warning.text}")
        node.snapshot_manager.replace_missing_later()


def _check(node: Node, *, is_alone: bool) -> None:
    node.data_dir.check()
    node.wal.check_files()
    if is_alone:
        node.snapshot_manager.check_history_for_start()
    with suppress(OSError):  # The question for the free space reports such an error.
        node.resources.free_inodes = free_inodes(node.data_dir.path)
