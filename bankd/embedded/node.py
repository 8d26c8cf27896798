"""Configure the node of an embedded bank, open and close it, and connect the clients of its process to it.

`ManagedNode` is the interface through which the clients in sync.py and aio.py control their node. `EmbeddedNode`
implements it for a bank that only this process uses, and shared.py for a shared folder. Each opening starts a new `Run`
(run.py), which is the node's background thread.
"""

import os
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from pathlib import Path
from socket import socket
from typing import Final, Protocol

from bankd.base.config import Config
from bankd.base.config.conflicts import SET_TOKENS, SET_UP_TLS
from bankd.base.config.load import GivenValue
from bankd.base.config.settings import SETTINGS
from bankd.embedded import forks
from bankd.embedded.environment import FolderDisk
from bankd.embedded.inbox import Inbox
from bankd.embedded.run import CLOSED, Run
from bankd.errors import ConfigInvalid, Unavailable
from bankd.server.node.folder import find_identity, folder_config
from bankd.server.node.replica_driver.node import Node
from bankd.storage.files.identity import Identity
from bankd.wire.methods import WRITES, Method

# A new log has a first segment of 1 MiB, and a spare segment of the full size. With a server's size of 64 MiB, the
# spare one would take up most of a small bank's folder.
SEGMENT_SIZE: Final = "2MiB"
SEGMENT_SIZE_IN_MEMORY: Final = "256KiB"
# Prefixes of the configuration keys that a program may set. The other keys are for a server, or follow from the
# arguments.
SETTABLE: Final = ("storage.", "limits.", "listen.advertise", "listen.allow_remote_plaintext", "auth.required")
SERVE_INSTEAD: Final = "listen on loopback, or run `bankd serve FOLDER` with TLS and tokens"


class ManagedNode(Protocol):
    """A node that its own client opens and closes. It can be opened again after it was closed.

    Any thread may call its methods. `open` and `close` each have a part that does not wait (`start`, `stop`), and a
    part that waits. An async client runs only the second part in a worker thread. That thread keeps running if its task
    is cancelled, but since it only waits, it cannot start a node that was closed meanwhile.
    """

    address: str
    clock_ns: Callable[[], int]
    backup_wait: bool = True  # the argument of `open_bank`, set before the first client is made
    archive: str | None = None  # the `lock_name` of the argument `backup`, set before the node starts
    wants_inbox: bool = False  # A blocking client sets this before it opens the node.
    inbox: Inbox | None = None  # an in-process queue for calls that is faster than a socket, if the node has one
    on_write: Callable[[], None] | None = None  # called when a client in this process receives the response to a write

    @property
    def client_features(self) -> int:
        """The bits for the Hello of this process's clients."""
        return 0

    @property
    def host_start(self) -> int:
        """The number of the node's start that this process has last reached, or 0."""

    @property
    def config(self) -> Config:
        """The configuration with which this process would run the node."""

    def end_writes(self) -> bool:
        """Make the node refuse new writes before it is closed, and wait for those that have begun.

        Return False, and do nothing, if the bank goes on in another process without a new claim of its archive.
        """

    def open(self) -> None:
        """Start the node unless it is open, and wait until it takes calls. Raises as `wait_ready`."""
        try:
            self.start()
            self.wait_ready()
        except BaseException:
            self.close()
            raise

    def close(self) -> None:
        """Stop the node if it runs in this process, and wait until its folder is free."""
        if (run := self.stop()) is not None:
            run.wait_ended()

    def start(self) -> None:
        """Do the part of `open` that does not wait."""

    def wait_ready(self) -> None:
        """Do the part of `open` that waits. Raises NodeError if the bank cannot start."""

    def stop(self) -> Run | None:
        """Do the part of `close` that does not wait. Return the run to wait for, if there is one."""

    def check(self) -> None:
        """Raise Unavailable, with the cause, if the node takes no calls from this process."""

    def connect(self) -> socket:
        """Return a non-blocking socket that is connected to the node. Raises as `check`, or OSError. Never waits."""

    def note_answer(self, method: Method, body: bytes) -> None:
        if self.on_write is not None and method in WRITES:
            self.on_write()


class EmbeddedNode(ManagedNode):
    """The node of a folder that is not shared, or one in memory if `folder` is None.

    With `create`, a missing or empty folder becomes a new bank, unless this node has seen a bank there before.

    Raises:
      ValueError: `listen`, `cluster` or a setting is invalid.
      NodeError: the folder holds something else than a bank of one node.
    """

    def __init__(
        self,
        folder: Path | None,
        *,
        listen: str | None,
        settings: Mapping[str, object],
        cluster: str | None,
        clock_ns: Callable[[], int],
        create: bool,
        disk: type[FolderDisk] = FolderDisk,
    ) -> None:
        identity = identity_if_any(folder)
        config = configure(folder, listen, settings, cluster, identity)
        self._config = config
        self._may_create = create and identity is None
        self.address = config.listen.advertise  # Without `listen` it is only a name.
        self.clock_ns = clock_ns
        self._new_run = partial(Run, config, folder, listens=bool(listen), clock_ns=clock_ns)
        self._new_disk = disk
        self._listens = bool(listen)
        self._run: Run | None = None

    def start(self) -> None:
        with forks.guard:  # No thread may fork while the node's descriptors are being opened.
            if self._run is None or self._run.is_stopped:
                self.inbox = Inbox(self.clock_ns) if self.wants_inbox and not self._listens else None
                disk = self._new_disk(may_create=self._may_create)
                self._run = self._new_run(
                    disk=disk, inbox=self.inbox, backup_wait=self.backup_wait, archive=self.archive
                )
                self._run.start()

    def wait_ready(self) -> None:
        assert self._run is not None, "`start` comes first"
        self._run.wait_ready()
        self._may_create = False

    def stop(self) -> Run | None:
        if (run := self._run) is not None:
            run.stop()
        return run

    def check(self) -> None:
        self._serving()

    def connect(self) -> socket:
        # Keep signal handlers out: one that called the bank while this thread holds `forks.guard` would deadlock.
        return forks.run_uninterrupted(self._connect)

    def _connect(self) -> socket:
        with forks.guard:
            return self._serving().listener.connect()

    def run_in_node(self, function: Callable[[Node], Awaitable[None]]) -> None:
        """Run a function in the node's event loop, and wait for it. Raises as `check`, or what the function raises."""
        self._serving().run_in_node(function)
        self.check()

    @property
    def applied_index(self) -> int:
        """The index of the last applied log entry, or 0 if the node is not running."""
        return 0 if self._run is None else self._run.applied_index

    @property
    def host_start(self) -> int:
        return 0 if self._run is None else self._run.start_number

    @property
    def config(self) -> Config:
        return self._config

    def end_writes(self) -> bool:
        return self._run is not None and self._run.end_writes()

    def raise_failure(self) -> None:
        """Raise the error with which the node has ended, if there was one."""
        if self._run is not None and self._run.failure is not None:
            raise self._run.failure

    def _serving(self) -> Run:
        """Return the current run. Raises Unavailable if it has ended, or belongs to the parent of this process."""
        run = self._run
        if run is None or run.is_stopped:
            raise Unavailable(CLOSED)
        if (refusal := run.refusal) is not None:
            raise Unavailable(refusal)
        return run


def identity_if_any(folder: Path | None) -> Identity | None:
    """Return which bank a folder holds, or None if a new one may begin there. Raises as `find_identity`."""
    return find_identity(FolderDisk(), folder) if folder is not None and os.path.isdir(folder) else None


def configure(
    folder: Path | None,
    listen: str | None,
    settings: Mapping[str, object],
    cluster: str | None,
    identity: Identity | None,
) -> Config:
    """Build the node's configuration. BANKD_* variables are ignored: they may be meant for a server on this machine."""
    if refused := [key for key in settings if key in SETTINGS and not key.startswith(SETTABLE)]:
        raise ValueError(f"settings {refused[0]}: an embedded bank does not use it (`bankd serve FOLDER` does)")
    segment_size = SEGMENT_SIZE_IN_MEMORY if folder is None else SEGMENT_SIZE
    arguments = {"storage.segment_size": segment_size, "listen.address": listen, "cluster.name": cluster}
    given = [GivenValue(key, value, "argument") for key, value in arguments.items() if value]
    given += [GivenValue(key, value, "settings") for key, value in settings.items()]
    try:
        return folder_config(folder or Path(":memory:"), identity, given)
    except ConfigInvalid as invalid:
        message = str(invalid).replace(SET_TOKENS, SERVE_INSTEAD).replace(SET_UP_TLS, SERVE_INSTEAD)
        raise ValueError(message) from None
