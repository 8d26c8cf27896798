"""The Unix socket in a shared folder: listen on it as the host, and connect to it as a client.

When several processes open one folder with `shared=True`, they call the host's node through this socket.

Only the holder of the folder's lock creates or deletes the socket. So a socket that the holder finds was left by a
crash, and a client that is refused knows that no process takes calls there.
"""

import errno
import logging
import os
import socket
import tempfile
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Final
from weakref import WeakSet

import attrs
import trio

from bankd.base.system.file_errors import explain
from bankd.base.system.os_sockets import HAS_UNIX_SOCKETS
from bankd.embedded import forks
from bankd.embedded.environment import ONE_PROCESS_ONLY
from bankd.server.node.io.environment import Environment
from bankd.server.node.io.transport import TcpTransport, Transport
from bankd.server.node.tasks.run import Listeners
from bankd.storage.files.file_names import META, SOCKET

log = logging.getLogger("bankd.embedded")

ADDRESS_BYTES_MAX: Final = 103  # `sun_path` has 104 bytes on macOS and 108 on Linux, with the closing zero
DESCRIPTORS: Final = "/proc/self/fd"
CHECK_S: Final = 1.0  # how often an idle listener checks that its socket still exists
# How `bind` fails on a file system without sockets. Linux says EPERM if it cannot make this kind of file there.
_NO_SOCKETS: Final = (errno.EOPNOTSUPP, errno.ENOTSUP, errno.EPERM, errno.EINVAL, errno.ENOSYS)


def dial(folder: Path) -> socket.socket | None:
    """Return a non-blocking connection to the host of the folder, or None if no process listens. Never waits.

    Raises:
      BlockingIOError: the host has too many connections that it has not accepted yet.
      OSError: this process may not connect, or can open no more files.
    """
    with ExitStack() as undo:
        connection = undo.enter_context(socket.socket(socket.AF_UNIX))
        connection.setblocking(False)
        try:
            with _address_in(folder) as address:
                connection.connect(address)
        except FileNotFoundError, NotADirectoryError, ConnectionRefusedError:
            return None
        undo.pop_all()
    return connection


def why_no_socket(folder: Path) -> str | None:
    """Return why the folder cannot hold its socket, with the remedy, or None if no reason is known.

    A host that fails to create its socket has no way to tell other processes. They find out with this function, which
    binds a temporary socket.
    """
    if not HAS_UNIX_SOCKETS:
        return ONE_PROCESS_ONLY
    if os.path.isdir(folder / SOCKET):
        return f"{folder / SOCKET} is a directory, so the socket cannot be made (remove that directory)"
    name = f".{SOCKET}-{os.urandom(4).hex()}"  # A dotfile does not prevent creating a new bank in the folder.
    try:
        with socket.socket(socket.AF_UNIX) as probe, _address_in(folder, name) as address:
            probe.bind(address)
    except OSError as error:
        if error.errno in _NO_SOCKETS:
            return (
                f"the file system of {folder} cannot hold a Unix socket: {error.strerror} (move the bank to a local "
                "disk or a volume, or run `bankd serve` on the folder and use its URL)"
            )
    finally:
        with suppress(OSError):
            (folder / name).unlink()
    return None


class FolderListener(trio.abc.Listener[Transport]):
    """Accepts the clients of a shared folder, once `ready` is set.

    `on_wake` is called before each connection is accepted, and every CHECK_S. An embedded host uses it to notice that
    `bankd serve --shared` waits to take over the folder.
    """

    def __init__(self, folder: Path, ready: trio.Event, on_wake: Callable[[], None] = lambda: None) -> None:
        self._folder = folder
        self._ready = ready
        self._on_wake = on_wake
        self._socket: socket.socket | None = None
        self._file: os.stat_result | None = None  # the file that `_socket` is bound to
        # The folder at the time of `listen`, to detect that it was replaced.
        self._directory: os.stat_result | None = None
        self._accepted: WeakSet[trio.socket.SocketType] = WeakSet()

    @property
    def has_clients(self) -> bool:
        return any(connection.fileno() >= 0 for connection in self._accepted)

    def listen(self) -> None:
        """Create the socket. The caller holds the folder's lock.

        Some file systems have no sockets. The bank then still serves its own process, as `bankctl --data` needs.
        """
        try:
            self._directory = self._folder.stat()
            self._bind()
        except OSError as error:
            why = f"other processes cannot use this bank: {why_no_socket(self._folder) or explain(error)}"
            log.warning("socket_unusable path=%r why=%r", str(self._folder / SOCKET), why)

    async def accept(self) -> Transport:
        await self._ready.wait()
        while True:
            with trio.move_on_after(CHECK_S):
                if self._socket is None:
                    await trio.sleep_forever()
                else:
                    await trio.lowlevel.wait_readable(self._socket)
            self._on_wake()
            if (connection := self._accept_now()) is not None:
                self._accepted.add(accepted := trio.socket.from_stdlib_socket(connection))
                return TcpTransport(trio.SocketStream(accepted))
            self._replace_if_deleted()

    async def aclose(self) -> None:
        self.close()

    def close(self) -> None:
        """Delete the socket, unless the path leads to another one by now. Calling this again does nothing."""
        if self._socket is not None:
            with suppress(OSError):
                if _is_same_file(self._folder / SOCKET, self._file):
                    (self._folder / SOCKET).unlink()
            self._socket.close()
            self._socket = None

    def _bind(self) -> None:
        self.close()
        path = self._folder / SOCKET
        path.unlink(missing_ok=True)
        with ExitStack() as undo:
            with forks.guard:
                listening = undo.enter_context(forks.close_in_children(socket.socket(socket.AF_UNIX)))
            with _address_in(self._folder) as address:
                listening.bind(address)
            path.chmod(0o600)  # This is early enough, because the kernel refuses all connections until `listen`.
            listening.listen(socket.SOMAXCONN)
            listening.setblocking(False)
            self._socket, self._file = listening, path.stat()
            undo.pop_all()

    def _accept_now(self) -> socket.socket | None:
        """Accept a pending connection, if any, and register it to be closed in forked children.

        Otherwise a child would keep the connection open, and the client would not notice when the host dies.
        """
        with forks.guard, suppress(BlockingIOError, ConnectionAbortedError):
            if self._socket is not None:
                return forks.close_in_children(self._socket.accept()[0])
        return None

    def _replace_if_deleted(self) -> None:
        """Create the socket again if it was deleted. Otherwise the host would keep the lock, but be unreachable."""
        with suppress(OSError):
            is_same_bank = _is_same_file(self._folder, self._directory) and (self._folder / META).exists()
            if is_same_bank and not (self._folder / SOCKET).exists():
                self._bind()


def also_listening(environment: Environment, listener: FolderListener, beside: str) -> Environment:
    """Return an environment that also listens on the folder's socket whenever it listens on the address `beside`."""

    async def listen(address: str) -> Listeners:
        others = await environment.listen(address)
        if address != beside:  # The node also listens elsewhere, such as for its HTTP pages.
            return others
        listener.listen()
        return [*others, listener]

    return attrs.evolve(environment, listen=listen, is_shared=True)


def _is_same_file(path: Path, file: os.stat_result | None) -> bool:
    return file is not None and os.path.samestat(path.stat(), file)


@contextmanager
def _address_in(folder: Path, name: str = SOCKET) -> Iterator[str]:
    """Yield a path of a socket in the folder that is short enough for `bind` and `connect`.

    If the real path is too long, reach the folder through a descriptor in /proc, or else through a temporary symlink.
    """
    if len(os.fsencode(folder / name)) <= ADDRESS_BYTES_MAX:
        yield str(folder / name)
    elif os.path.isdir(DESCRIPTORS):
        descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
        try:
            yield f"{DESCRIPTORS}/{descriptor}/{name}"
        finally:
            os.close(descriptor)
    else:
        with tempfile.TemporaryDirectory(prefix="bank-", dir="/tmp") as short:  # TMPDIR may be too long itself.
            os.symlink(folder, f"{short}/folder")
            yield f"{short}/folder/{name}"
