"""What a node uses of its machine: sockets, files, clocks, randomness, and the limits of its process.

The program fills an `Environment` with the real ones. A test fills it with streams and disks in memory.
"""

import os
import socket
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from queue import Empty, SimpleQueue
from typing import TYPE_CHECKING, Final, Protocol

import attrs
import trio
from trio_util import move_on_when

from bankd.base.system.os_process import raise_open_files_max
from bankd.base.system.os_sockets import HAS_KERNEL_SELECTOR
from bankd.base.terminal.failures import is_refused_thread
from bankd.core.ledger.spilled import FILE_ROWS
from bankd.core.versions import CLUSTER_VERSION_NEWEST
from bankd.errors import DiskFailed
from bankd.server.node.io.disk import Committer, OnDurable, OnFailed
from bankd.server.node.io.resolver import LookUp, Resolver
from bankd.server.node.io.sender import AutoResetEvent
from bankd.server.node.io.sockets import connect_tcp, listen_tcp
from bankd.server.node.io.tls_stream import TlsStream
from bankd.server.node.io.transport import Poller, SelectPoller, TcpPoller, Transport
from bankd.server.process.exit_deadline import ExitDeadline
from bankd.server.process.memory import Memory, read_memory
from bankd.server.process.service_manager import ServiceManager
from bankd.storage.files.disk import Disk, OsDisk
from bankd.storage.log.group_commit import GroupCommit
from bankd.storage.log.wal import Wal
from bankd.storage.replica.start import Opened

CLOSE_S_MAX: Final = 5.0  # far beyond any fsync of a disk that works

if TYPE_CHECKING:
    from outcome import Outcome  # trio's own way to hand over what a thread returned or raised


class Random(Protocol):
    def below(self, bound: int) -> int: ...


class WorkerThread(Protocol):
    """Makes the blocking calls on snapshot files, one at a time, outside the event loop."""

    async def run(self, call: Callable[[], None]) -> None:
        """Make the call and wait for it. Its exception is raised here.

        Cancellation: immediate; a call in progress continues.
        """

    async def close(self) -> None:
        """Wait for a cancelled call that is still running.

        Raises:
          DiskFailed: the call does not end in time.
        """


@attrs.frozen
class Environment:
    """The machine, as a node sees it.

    `new_u64` draws numbers that must never repeat, and `random` those that only have to differ between nodes.
    `cluster_version_max` is the newest cluster version that the node reads (`core.versions`). Without
    `owns_process` the node is embedded in another program, and leaves the garbage collector alone
    (server/process/heap.py). With `is_shared`, other processes take over the data directory when the node ends, so it
    must stay the only member. `config_file` is the node's configuration file, if it has one. Beside that file the node
    notes that it has had data (server/node/start_note.py). Without `restarts_if_unbalanced`, a node whose balances
    do not add up ends, and its owner starts it again. Without `backup_wait`, the node answers before its folder's
    archive has a write. `archive` is the `lock_name` of the archive with which the program opens the folder, if any.
    """

    listen: Callable[[str], Awaitable[list[trio.abc.Listener[Transport]]]]
    connect: Callable[[str], Awaitable[Transport | TlsStream]]
    poller: Callable[[], Poller]  # creates the object that waits for readable connections
    disk: Disk
    # Runs the function that loads the data directory at startup. Returns None if the event (shutdown) is set first.
    read_disk: Callable[[Callable[[], Opened], trio.Event], Awaitable[Opened | None]]
    commit: Callable[[Wal, OnDurable, OnFailed], Committer]  # starts the writer of the write-ahead log
    worker_thread: Callable[[], WorkerThread]
    close: Callable[[Committer], Awaitable[None]]  # stops that writer after its pending writes
    repeat: Callable[[Callable[[], None], float, AutoResetEvent], Awaitable[None]]  # see `repeat_in_thread`
    read_free_bytes: Callable[[str], Awaitable[int]]  # takes the data directory
    read_memory: Callable[[int | None], Memory | None]  # takes the configured memory limit, and never blocks
    wall_ns: Callable[[], int]  # the wall clock, in nanoseconds since 1970
    random: Random
    new_u64: Callable[[], int]
    open_files_max: Callable[[], int]
    cluster_version_max: int = CLUSTER_VERSION_NEWEST
    history_file_rows: int = FILE_ROWS  # must be the same on every node
    owns_process: bool = True
    is_shared: bool = False
    config_file: Path | None = None
    restarts_if_unbalanced: bool = True
    backup_wait: bool = True
    archive: str | None = None
    service_manager: ServiceManager = ServiceManager()  # noqa: RUF009
    reload: AutoResetEvent = attrs.field(factory=AutoResetEvent)  # set on SIGHUP, to reload files
    exit_deadline: ExitDeadline = attrs.field(factory=ExitDeadline)  # Only `bankd serve` enforces it.


class SystemRandom:
    """Randomness from the operating system; elections need no reproducible draws outside a simulation."""

    def below(self, bound: int) -> int:
        """Return a number from 0 up to, but not including, `bound`."""
        return random_u64() % bound


def random_u64() -> int:
    return int.from_bytes(os.urandom(8), "little")


async def read_in_thread(open_disk: Callable[[], Opened], shutdown: trio.Event) -> Opened | None:
    """Call `open_disk` in a thread, and return its result, or None if `shutdown` is set first.

    A long log takes a while to read, and a disk may hang. The process does not wait for the thread when it ends. For
    the data on the disk, that is the same as a kill.

    Cancellation: immediate; the thread is abandoned.
    """
    token, is_read = trio.lowlevel.current_trio_token(), trio.Event()
    outcomes: list[Outcome[Opened]] = []

    def deliver(outcome: "Outcome[Opened]") -> None:
        outcomes.append(outcome)
        with suppress(trio.RunFinishedError):
            token.run_sync_soon(is_read.set)

    trio.lowlevel.start_thread_soon(open_disk, deliver, name="start")
    async with move_on_when(shutdown.wait):
        await is_read.wait()
    return outcomes[0].unwrap() if outcomes else None


async def read_free_bytes_in_thread(disk: Disk, path: str) -> int:
    """Return how many bytes this process may still write on the file system of `path`.

    If the file system hangs, so does this call.

    Cancellation: immediate; the thread is abandoned.

    Raises:
      DiskFailed: the file system does not report its free space.
    """
    return await trio.to_thread.run_sync(disk.free_bytes, Path(path), abandon_on_cancel=True)


async def repeat_in_thread(call: Callable[[], None], interval_s: float, wake: AutoResetEvent) -> None:
    """Make a blocking call after each pause of `interval_s`, until cancelled. `wake` ends a pause early.

    The call has a thread to itself, which goes on while the event loop is blocked. Its exception is raised here.

    Cancellation: immediate; a call in progress continues.
    """
    goes_on = SimpleQueue[bool]()  # Each item ends a pause, and False also ends the thread.

    def repeat() -> None:
        while True:
            with suppress(Empty):
                if not goes_on.get(timeout=interval_s):
                    return
            call()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(TrioWorkerThread().run, repeat)
        try:
            while True:
                await wake.wait()
                goes_on.put(True)
        finally:
            goes_on.put(False)


def start_group_commit(wal: Wal, on_durable: OnDurable, on_failed: OnFailed) -> Committer:
    return GroupCommit(wal, on_durable=on_durable, on_failed=on_failed)


class TrioWorkerThread:
    """A `WorkerThread` that uses one of trio's threads at a time."""

    def __init__(self) -> None:
        self._limiter = trio.CapacityLimiter(1)

    async def run(self, call: Callable[[], None]) -> None:
        await trio.to_thread.run_sync(call, limiter=self._limiter, abandon_on_cancel=True)

    async def close(self) -> None:
        """Wait for an abandoned call to finish. This is shielded from cancellation, for CLOSE_S_MAX at most."""
        with trio.move_on_after(CLOSE_S_MAX, shield=True) as timeout:
            async with self._limiter:
                pass
        if timeout.cancelled_caught:
            raise DiskFailed(f"the disk did not finish with a snapshot within {CLOSE_S_MAX:.0f} s (is it hung?)")


async def close_in_thread(committer: Committer) -> None:
    """Let the log finish its pending writes, but not forever: a hung disk must not keep the process alive.

    Cancellation: shielded, for CLOSE_S_MAX at most.

    Raises:
      DiskFailed: the last write did not become durable in time; nothing that waited for it was acknowledged.
    """
    with trio.move_on_after(CLOSE_S_MAX, shield=True) as timeout:
        try:
            await trio.to_thread.run_sync(committer.close, abandon_on_cancel=True)
        except RuntimeError as error:
            if not is_refused_thread(error):
                raise
            committer.close()  # Otherwise the folder of an embedded bank would stay locked until its program ends.
    if timeout.cancelled_caught:
        raise DiskFailed(f"the disk did not finish its last write within {CLOSE_S_MAX:.0f} s (is it hung?)")


def system_environment(look_up: LookUp = socket.getaddrinfo) -> Environment:
    """Return the real environment, for one run of trio.

    From now on that run resolves all host names with `look_up`, which may block.
    """
    trio.socket.set_custom_hostname_resolver(Resolver(look_up))
    return Environment(
        listen=listen_tcp,
        connect=connect_tcp,
        poller=TcpPoller if HAS_KERNEL_SELECTOR else SelectPoller,
        disk=OsDisk(),
        read_disk=read_in_thread,
        commit=start_group_commit,
        worker_thread=TrioWorkerThread,
        close=close_in_thread,
        repeat=repeat_in_thread,
        read_free_bytes=partial(read_free_bytes_in_thread, OsDisk()),
        read_memory=read_memory,
        wall_ns=time.time_ns,
        random=SystemRandom(),
        new_u64=random_u64,
        open_files_max=raise_open_files_max,
        service_manager=ServiceManager.from_environment(),
    )
