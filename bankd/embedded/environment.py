"""The `Environment` (network, disk and clock) of a node that is embedded in another program.

It differs from the environment of `bankd serve` in these points:

- The program's clients connect through pairs of sockets. Unless it asks for a port, the node neither listens nor dials.
- The node changes nothing that the whole process shares: not the garbage collector, and not the limit of open files.
  It sends nothing to systemd, which would take that for the program's own state.
- A forked child keeps neither the lock of the folder nor the node's files and sockets (forks.py).
- Its timers keep running while a test of the program freezes time.
- Only a bank of one node starts. A member of a cluster needs the ports and certificates that its peers expect.
"""

import os
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from socket import SO_SNDBUF, SOL_SOCKET, socket
from typing import Final, Never

import attrs
import trio

from bankd.base.system.os_process import soft_limit
from bankd.base.system.os_sockets import HAS_UNIX_SOCKETS, socket_pair
from bankd.base.text.shell import shell_command
from bankd.client.drivers.clocks import real_monotonic
from bankd.client.toolkit.options import DEFAULT_ENDPOINT, SCHEME
from bankd.embedded import forks
from bankd.errors import CannotEmbed, DataDirUnusable
from bankd.server.node.io.environment import Environment, read_free_bytes_in_thread, system_environment
from bankd.server.node.io.sender import AutoResetEvent
from bankd.server.node.io.sockets import listen_tcp
from bankd.server.node.io.transport import TcpTransport, Transport
from bankd.server.node.tasks.run import Listeners
from bankd.server.process.descriptors import FILES_WANTED
from bankd.server.process.service_manager import ServiceManager
from bankd.storage.files.disk import Disk, OsDisk, OsFile
from bankd.storage.files.file_names import FETCHED, META, META_RESTORING
from bankd.storage.files.lock import OsLock
from bankd.storage.replica.start import Opened

BUFFER_BYTES: Final = 256 * 1024  # for each socket of a pair; with less, a batch needs many thread switches
ONE_PROCESS_ONLY: Final = (
    "on Windows only one process at a time can open a folder (close the bank there; or open it there with "
    f'listen="{DEFAULT_ENDPOINT}", and use {SCHEME}://{DEFAULT_ENDPOINT} here)'
)


class RealClock(trio.abc.Clock):
    """The clock of the node's event loop. It replaces trio's default clock, which freezegun would stop."""

    def start_clock(self) -> None:
        pass

    def current_time(self) -> float:
        return real_monotonic()

    def deadline_to_sleep_time(self, deadline: float) -> float:
        return deadline - real_monotonic()


class PairListener(trio.abc.Listener[Transport]):
    """Accepts the connections of clients in this process. It outlives a node that restarts within `serve`.

    Connections wait until `ready` is set. Before that, a stale read would see a bank that has not applied its log.
    """

    def __init__(self, ready: trio.Event) -> None:
        self._ready = ready
        self._waiting: deque[socket] = deque()  # the node's ends, until it accepts them
        self._arrived = AutoResetEvent()
        self._token: trio.lowlevel.TrioToken | None = None

    def connect(self) -> socket:
        """Return the client's end of a new connection. Any thread that holds `forks.guard` may call this."""
        node_end, client_end = socket_pair()
        for end in (node_end, client_end):
            end.setblocking(False)
            end.setsockopt(SOL_SOCKET, SO_SNDBUF, BUFFER_BYTES)
        self._waiting.append(forks.close_in_children(node_end))
        if self._token is not None:
            with suppress(trio.RunFinishedError):
                self._token.run_sync_soon(self._arrived.set)
        return client_end

    async def accept(self) -> Transport:
        self._token = trio.lowlevel.current_trio_token()
        await self._ready.wait()
        while not self._waiting:
            await self._arrived.wait()
        return TcpTransport(trio.SocketStream(trio.socket.from_stdlib_socket(self._waiting.popleft())))

    async def aclose(self) -> None:
        """Stop accepting. New connections wait for the node's next start, or for `close_waiting`."""

    def close_waiting(self) -> None:
        while self._waiting:
            self._waiting.popleft().close()


def lacks_bank(folder: Path) -> bool:
    """Return whether starting here would create a new bank. This is False for a folder that cannot be read."""
    try:
        (folder / META).stat()
    except OSError as error:
        coming = folder / META_RESTORING, folder / FETCHED / META, folder / META  # The second becomes the third.
        return isinstance(error, FileNotFoundError) and not any(map(os.path.lexists, coming))
    return False


class FolderDisk(OsDisk):
    """The real disk. A forked child closes its lock and files, and the error for a locked folder suggests sharing.

    Without `may_create`, it locks only a folder that holds a bank.
    """

    def __init__(self, *, may_create: bool = False) -> None:
        super().__init__()
        self._may_create = may_create

    def lock(self, directory: Path) -> OsLock:
        self._require_bank(directory)  # Taking the lock would create a missing folder.
        lock = super().lock(directory)
        try:
            self._require_bank(directory)  # The folder may have been emptied meanwhile.
        except BaseException:
            lock.close()
            raise
        return lock

    def _require_bank(self, folder: Path) -> None:
        if not self._may_create and lacks_bank(folder):
            why = f"it has no file {META}" if os.path.isdir(folder) else "the folder does not exist"
            raise DataDirUnusable(
                f"there is no bank in {folder}: {why} (correct the path, or mount its volume; for a new bank, call "
                "open_bank with create=True)"
            )

    def take_lock(self, directory: Path) -> OsLock:
        serve = shell_command("bankd serve", directory)
        advice = (
            " (to share the bank, open it with shared=True in every process; "
            f"or serve it with `{serve}`, and open {SCHEME}://{DEFAULT_ENDPOINT})"
        )
        with forks.guard:
            return forks.close_in_children(OsLock(directory, advice if HAS_UNIX_SOCKETS else f": {ONE_PROCESS_ONLY}"))

    def _open(self, path: Path, flags: int) -> OsFile:
        with forks.guard:
            return forks.close_in_children(super()._open(path, flags))


def guest_environment(
    disk: Disk,
    pairs: PairListener,
    *,
    listens: bool,
    is_shared: bool,
    backup_wait: bool,
    archive: str | None,
    clock_ns: Callable[[], int],
) -> Environment:
    """Return the environment of an embedded node, for one call of `trio.run`.

    `pairs` accepts the clients in this process. With `listens`, the node also opens its TCP port. With `is_shared`,
    other processes may connect through a socket in the folder.
    """
    system = system_environment()
    return attrs.evolve(
        system,
        listen=partial(_listen, pairs, listens),
        connect=system.connect if listens else _dial_nothing,
        disk=disk,
        read_disk=_read_bank_of_one_node,
        read_free_bytes=partial(read_free_bytes_in_thread, disk),
        wall_ns=clock_ns,
        # The limit of open files decides how many clients the node admits. Without a port or a shared folder, all
        # clients belong to this program, so the real limit is ignored.
        open_files_max=_open_files_max if listens or is_shared else lambda: FILES_WANTED,
        owns_process=False,
        restarts_if_unbalanced=False,  # The bank closes, as after any failure, and the program opens it again.
        backup_wait=backup_wait,
        archive=archive,
        service_manager=ServiceManager(),
    )


async def _listen(pairs: PairListener, listens: bool, address: str) -> Listeners:
    return [pairs, *(await listen_tcp(address, _make_socket) if listens else ())]


def _make_socket(family: int, kind: int, protocol: int) -> socket:
    with forks.guard:
        return forks.close_in_children(socket(family, kind, protocol))


async def _dial_nothing(address: str) -> Never:
    raise OSError(f"{address} is not dialled: this bank was opened without a port")


async def _read_bank_of_one_node(open_disk: Callable[[], Opened], _shutdown: trio.Event) -> Opened:
    """Read the disk in the node's own thread, because an abandoned worker thread would keep the folder locked.

    Raises:
      CannotEmbed: the node is not the only member of its cluster.
    """
    opened = open_disk()
    identity = opened.identity
    # `refill` is set if the node has lost data and waits for a leader to resend it, so it must have peers.
    if opened.addresses.keys() != {identity.node_id} or opened.refill is not None:
        opened.close()
        raise CannotEmbed(
            f"{opened.data_dir.path_text} is node {identity.node_id} of a cluster with other nodes "
            f"(run it with `bankd serve`, and open the cluster by its URL: {SCHEME}://HOST:PORT,...)"
        )
    return opened


def _open_files_max() -> int:
    return soft_limit("RLIMIT_NOFILE") or FILES_WANTED
