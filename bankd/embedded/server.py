"""Host a shared folder in a process of its own: `bankd serve FOLDER --shared`.

To become the host, the server claims the folder by locking the file SERVER (hosting.py). It then connects to the
present host, which wakes up, notices the claim, and closes. The other processes wait until the server listens. When the
server ends, one of them takes over again.
"""

import logging
import os
import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import closing, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Final

import attrs
import trio

from bankd.base.config import Config
from bankd.base.system.file_errors import explain
from bankd.base.system.os_files import lock_file
from bankd.base.text.shell import shell_word
from bankd.client.toolkit.options import TIMEOUT_S
from bankd.embedded.folder_socket import FolderListener, also_listening, dial
from bankd.embedded.hosting import pid_in, require_owner
from bankd.embedded.run import settle
from bankd.errors import ConfigInvalid, DataDirLocked, DataDirUnusable
from bankd.server.node.io.environment import Environment
from bankd.server.node.replica_driver.node import Node
from bankd.storage.files.disk import OsDisk
from bankd.storage.files.file_names import LOCK, SERVER, SOCKET
from bankd.storage.files.lock import OsLock
from bankd.storage.replica.start import Opened

log = logging.getLogger("bankd.embedded")

POLL_S: Final = 0.02  # the pause between two attempts to get a lock
CLAIM_TRIES: Final = 50  # Other processes lock SERVER for a moment to see whether it is claimed.

ReadDisk = Callable[[Callable[[], Opened], trio.Event], Awaitable[Opened | None]]


def require_shareable(config: Config) -> None:
    """Raise NodeError if the processes that share a folder could not use this server, or take over from it."""
    require_owner(Path(config.node.data_dir))
    forbidden = {
        "auth.tokens": config.auth.tokens,
        "tls.certificate": config.tls.certificate,
        "cluster.join": config.cluster.join,
    }
    if keys := [key for key, value in forbidden.items() if value]:
        advice = "leave out --shared, and open the bank by its URL"
        raise ConfigInvalid([f"{key}: --shared is for a single node without tokens or TLS ({advice})" for key in keys])


def with_advice_to_share(locked: DataDirLocked, folder: Path) -> DataDirLocked:
    """Add the advice to use --shared to the error about a locked folder, if the folder has a host."""
    if not os.path.exists(folder / SOCKET):
        return locked
    command = f"bankd serve {shell_word(folder)} --shared"
    return DataDirLocked(f"{locked} (programs share this folder: `{command}` takes it over)")


async def serve_shared(
    serve: Callable[..., Awaitable[None]], config: Config, environment: Environment, shutdown: trio.Event
) -> None:
    """Run `serve`, which takes the arguments of `node.serve.serve`, as the host of the folder."""
    folder = Path(config.node.data_dir)
    ready = trio.Event()

    async def accept_clients_when_ready(node: Node) -> None:
        await settle(node, environment.wall_ns)  # Wait until it leads, and has done overdue work such as expiries.
        ready.set()

    with _claiming(folder), closing(FolderListener(folder, ready)) as listener:
        shared = attrs.evolve(
            also_listening(environment, listener, config.listen.address),
            disk=_HandoverDisk(config.limits.drain_timeout_s),
            read_disk=partial(_read_single_node, environment.read_disk),
        )
        async with trio.open_nursery() as nursery:
            await serve(
                config, shared, shutdown, on_started=lambda node: nursery.start_soon(accept_clients_when_ready, node)
            )
            nursery.cancel_scope.cancel()


@contextmanager
def _claiming(folder: Path) -> Iterator[None]:
    """Hold the lock on the file SERVER during the block. Raises DataDirLocked if another server has it."""
    try:
        descriptor = os.open(folder / SERVER, os.O_RDWR | os.O_CREAT, 0o600)
    except OSError as error:
        raise DataDirUnusable(f"{folder / SERVER} cannot be opened: {explain(error)}") from error
    try:
        for _ in range(CLAIM_TRIES):
            with suppress(BlockingIOError):
                lock_file(descriptor)
                break
            time.sleep(POLL_S)
        else:
            pid = pid_in(folder / SERVER)
            raise DataDirLocked(f"the data directory {folder} is served by the process with pid {pid}: stop that one")
        with suppress(OSError):  # The pid is only for messages, and the disk may be full.
            os.ftruncate(descriptor, 0)
            os.write(descriptor, f"{os.getpid()}\n".encode())
        yield
    finally:
        os.close(descriptor)


class _HandoverDisk(OsDisk):
    """The real disk, except that `lock` asks the present host of the folder to hand it over."""

    def __init__(self, drain_timeout_s: float) -> None:
        super().__init__()
        self._drain_timeout_s = drain_timeout_s

    def lock(self, directory: Path) -> OsLock:
        """Poll for the directory's lock, and meanwhile connect once to the host, so that it notices the claim.

        Raise DataDirLocked after TIMEOUT_S. A host that was reached gets `drain_timeout_s` more to close.
        """
        began = time.monotonic()
        has_asked = False
        while True:
            with suppress(DataDirLocked):
                return super().lock(directory)
            pid = pid_in(directory / LOCK)
            if time.monotonic() - began > TIMEOUT_S + (self._drain_timeout_s if has_asked else 0.0):
                why = "has not handed it over" if has_asked else "is still starting the bank or does not share it"
                raise DataDirLocked(
                    f"the data directory {directory} is in use by the process with pid {pid}, which {why} "
                    "(try again, or end that process)"
                )
            with suppress(OSError):
                if not has_asked and (connection := dial(directory)) is not None:
                    connection.close()  # Connecting is enough: the host checks for a claim at each new connection.
                    has_asked = True
                    log.info("handover_requested pid=%s", pid)
            time.sleep(POLL_S)


async def _read_single_node(read_disk: ReadDisk, open_disk: Callable[[], Opened], stop: trio.Event) -> Opened | None:
    """Open the data directory with `read_disk`, and refuse it if its node has peers."""
    opened = await read_disk(open_disk, stop)
    if opened is not None and opened.addresses.keys() != {opened.identity.node_id}:
        opened.close()
        raise ConfigInvalid(
            [
                f"{opened.data_dir.path_text} is a node of a cluster with other nodes, and --shared is for a single "
                "node (leave out --shared, and open the cluster by its URL)"
            ]
        )
    return opened
