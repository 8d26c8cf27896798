"""Start, run and stop the background thread of an embedded node.

An embedded node runs inside the program that called `open_bank`. A `Run` is one lifetime of that node's thread: node.py
and shared.py create a new one whenever they start the node. The owner calls `start`, `wait_ready`, `stop` and
`wait_ended`, and clients in this process connect through `Run.listener`.

The thread runs `serve` on an event loop of its own, as `bankd serve` does in its main thread. Only the environment
differs (environment.py). An error that would end a node's process ends the thread. From then on, a client that connects
is told the cause.

Invariant: each connection to `Run.listener` is served by the node, or is closed after the cause is known. So no client
waits for a node that has ended.

KeyboardInterrupt can arrive anywhere in the caller's thread. So a `Run` does nothing until `start`, which its owner
calls after storing it. `stop` and `wait_ended` work even if `start` or an earlier `stop` was interrupted.

State that several threads share is changed under `forks.guard`, a process-wide lock that also holds off a fork.
"""

import atexit
import logging
import os
import threading
from collections.abc import Awaitable, Callable
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path
from socket import socket
from typing import Final

import trio

from bankd.base.config import Config
from bankd.base.system.os_sockets import HAS_UNIX_SOCKETS
from bankd.base.terminal.failures import as_exhaustion
from bankd.client.drivers.clocks import real_monotonic
from bankd.core.replica.events import SnapshotCall
from bankd.embedded import forks, uwsgi
from bankd.embedded.environment import FolderDisk, PairListener, RealClock, guest_environment
from bankd.embedded.folder_socket import FolderListener, also_listening, dial
from bankd.embedded.hosting import HostDisk, is_claimed
from bankd.embedded.inbox import Inbox
from bankd.embedded.memory_disk import MemoryDisk
from bankd.errors import Code, DataDirLocked, NodeError, Refusal, Unavailable
from bankd.server.node.io.environment import Environment
from bankd.server.node.io.error_text import innermost, only_error
from bankd.server.node.monitor.health import Health
from bankd.server.node.replica_driver.calls import InternalCall
from bankd.server.node.replica_driver.loop import monotonic_ns
from bankd.server.node.replica_driver.node import SHUTTING_DOWN, Node
from bankd.server.node.serve import serve
from bankd.server.node.tasks.readiness import can_read
from bankd.types import LogIndex
from bankd.values import late_numpy
from bankd.values.backup_tickets import Standing

log = logging.getLogger("bankd.embedded")

POLL_S: Final = 0.001  # how often to check on a node that is starting or stopping
FLAG_POLL_S: Final = 0.05  # Setting a flag wakes one waiting thread at once. The others poll at this interval.
END_OF_WRITES_S_MAX: Final = 5.0  # how long `end_writes` waits for writes that a slow disk holds up

CLOSED: Final = Refusal(Code.UNAVAILABLE, "CLIENT_CLOSED", "the bank is closed")

_runs: Final[set["Run"]] = set()  # the runs whose threads are still alive
# The program's exit calls these right before it stops the nodes. backup.py adds the closing of the backups.
exit_steps: Final[list[Callable[[], None]]] = []


class _Flag:
    """An event that survives Ctrl-C. An interrupted `threading.Event.wait` can keep the lock that `set` needs."""

    def __init__(self) -> None:
        self._is_set = False
        self._wakeup = threading.Lock()
        self._wakeup.acquire()

    def set(self) -> None:
        self._is_set = True
        with suppress(RuntimeError):  # It was set before.
            self._wakeup.release()

    def wait(self) -> None:
        while not self._is_set:
            self._wakeup.acquire(timeout=FLAG_POLL_S)


class Run:
    """One run of a node: its thread, and how the thread ended.

    `folder` is None for a bank in memory, which ignores `disk`. With `listens`, the node also opens a TCP port. `inbox`
    is an optional in-process queue for calls, which is faster than a socket. The node's thread may *linger* on that
    queue, waiting for the next call outside its event loop. `stop_lingering` sends it back to the loop.

    If `disk` is a `HostDisk`, the node is the *host* of a shared folder: it also serves other processes, through a Unix
    socket in the folder. A host stops by itself when `bankd serve --shared` asks to take the folder over.
    """

    def __init__(
        self,
        config: Config,
        folder: Path | None,
        *,
        listens: bool,
        clock_ns: Callable[[], int],
        disk: FolderDisk,
        inbox: Inbox | None = None,
        backup_wait: bool = True,
        archive: str | None = None,
    ) -> None:
        self._ready = trio.Event()
        self.listener = PairListener(self._ready)
        self._config = config
        self._folder = folder
        self._listens = listens
        self._clock_ns = clock_ns
        self._disk = disk
        self._inbox = inbox
        self._backup_wait = backup_wait
        self._archive = archive
        self._owner_pid = os.getpid()
        self._stop_asked = trio.Event()
        self._end_of_writes_asked = trio.Event()
        self._trio_token: trio.lowlevel.TrioToken | None = None  # lets other threads call into the node's event loop
        self._node: Node | None = None  # None until the node is ready, and after it has ended
        self._has_thread = False  # whether the thread got going before any call of `stop`
        self.is_stopped = False  # whether `stop` was called; the thread may still be running
        self._ready_or_ended = _Flag()
        self._writes_ended = _Flag()
        self._has_ended_writes = False
        self._folder_listener: FolderListener | None = None
        self._companion = trio.CancelScope()  # of the task that accompanies the present `Node`
        self._ended = _Flag()
        # The error that ended the thread; None while it runs, and after a clean stop.
        self.failure: BaseException | None = None
        self.ended_at = 0.0  # in seconds of `real_monotonic`; 0.0 until the run has ended
        self._refusal: Refusal | None = None  # the error that clients get once the run has ended

    def start(self) -> None:
        """Start the thread. Raises CannotEmbed if this process must not have one, and NodeError if it gets none."""
        uwsgi.require_safe_process(is_shared=isinstance(self._disk, HostDisk))
        # The thread is a daemon, because Python waits for other threads before it calls `_close_all`.
        try:
            threading.Thread(target=self._main, name="bank", daemon=True).start()
        except RuntimeError as error:
            raise as_exhaustion(error) or error from None

    @property
    def is_ready(self) -> bool:
        """Whether the node has begun to take calls. It may have ended since."""
        return self._ready.is_set()

    @property
    def is_ours(self) -> bool:
        """Whether this process created the run. It is False in a forked child."""
        return self._owner_pid == os.getpid()

    @property
    def refusal(self) -> Refusal | None:
        """Why the node takes no connections from this process, or None if it does."""
        return self._refusal if self.is_ours else _refusal_in_child(self._folder, self._owner_pid)

    @property
    def applied_index(self) -> int:
        """The index of the last applied log entry. It is 0 until the node is ready, and after it has ended."""
        node = self._node
        return 0 if node is None else node.replica.ledger.applied_index

    @property
    def start_number(self) -> int:
        """How often the folder's node has started, this run included. It is 0 unless the node is running."""
        node = self._node
        return 0 if node is None else node.starts.boots

    def hosts(self, folder: Path) -> bool:
        """Whether the node takes calls as the host of this shared folder."""
        if self._folder is None or not isinstance(self._disk, HostDisk) or not self.is_ready or self.is_stopped:
            return False
        return self._folder.resolve() == folder.resolve()

    def wait_ready(self) -> None:
        """Wait until the node has applied its log and takes calls.

        Raises:
          NodeError: it could not start.
          Unavailable: it belongs to the parent of this process.
        """
        if not self.is_ours:
            raise Unavailable(_refusal_in_child(self._folder, self._owner_pid))
        self._ready_or_ended.wait()
        if self.failure is not None and not self.is_ready:
            raise self.failure

    def run_in_node(self, function: Callable[[Node], Awaitable[None]]) -> None:
        """Run a function in the event loop of a node that is ready. Return when it is done, or the node has ended."""
        try:
            node = self._node
            if node is not None:
                if self._inbox is not None:
                    self._inbox.stop_lingering()
                trio.from_thread.run(function, node, trio_token=self._trio_token)
        except trio.Cancelled, trio.RunFinishedError:
            self.wait_ended()

    def end_writes(self) -> bool:
        """Do `ManagedNode.end_writes`. The node still answers reads."""
        # Under `forks.guard`, waiting could deadlock, as in `wait_ended`.
        if self._node is None or self._trio_token is None or not self.is_ours or forks.holds_guard():
            return False
        with suppress(trio.RunFinishedError):
            self._trio_token.run_sync_soon(self._end_of_writes_asked.set)
        if self._inbox is not None:
            self._inbox.stop_lingering()
        self._writes_ended.wait()
        return self._has_ended_writes

    def stop(self) -> None:
        """Ask the node to finish its work and to end. A forked child leaves its parent's node alone."""
        with forks.guard:
            if self._inbox is not None:
                self._inbox.close()
                self._inbox.stop_lingering()
            self.is_stopped = True
            if not self._has_thread:
                self._mark_ended(None)
            elif self._trio_token is not None and self.is_ours:
                with suppress(trio.RunFinishedError):
                    self._trio_token.run_sync_soon(self._stop_asked.set)

    def wait_ended(self) -> None:
        # A signal handler may close the bank in the middle of `stop`, while this thread holds `forks.guard`. Waiting
        # would then deadlock, because the node needs that lock to end. The interrupted `close` does the waiting
        # instead.
        if self.is_ours and not forks.holds_guard():
            self._ended.wait()

    def _mark_ended(self, failure: BaseException | None) -> None:
        """Record how the run has ended, close the connections that were never accepted, and wake all waiters."""
        with forks.guard:
            self.failure = failure
            self.ended_at = real_monotonic()
            self._refusal = CLOSED if failure is None else _refusal_after_failure(failure)
            self._node = None
            self.listener.close_waiting()
            _runs.discard(self)
        self._ended.set()
        self._writes_ended.set()
        self._ready_or_ended.set()

    # The node's thread

    def _main(self) -> None:
        with forks.guard:
            if self.is_stopped:
                return
            self._has_thread = True
            _runs.add(self)
        failure: BaseException | None = None
        try:
            if self._listens:
                late_numpy.import_now()  # A lazy import would block the event loop, and delay other programs' calls.
            trio.run(self._serve, clock=RealClock())
        except BaseException as error:
            failure = _cause_of(error)
        try:
            # While the node of a shared folder restarts, another process may take over. Calls then go there.
            has_other_host = isinstance(self._disk, HostDisk) and isinstance(failure, DataDirLocked)
            if failure is not None and self.is_ready and not has_other_host:  # Before it is ready, `wait_ready` raises.
                bug = None if isinstance(failure, NodeError) else failure
                log.error("bank_closed why=%r", _refusal_after_failure(failure).message, exc_info=bug)
            elif has_other_host and self.is_ready and self._listens:
                log.warning("port_closed why=%r", "another process has taken over the shared folder")
        finally:
            self._mark_ended(failure)

    async def _serve(self) -> None:
        with forks.guard:
            self._trio_token = trio.lowlevel.current_trio_token()
            if self.is_stopped:
                return
        disk = MemoryDisk() if self._folder is None else self._disk
        is_shared = isinstance(disk, HostDisk)
        environment = guest_environment(
            disk,
            self.listener,
            listens=self._listens,
            is_shared=is_shared,
            backup_wait=self._backup_wait,
            archive=self._archive,
            clock_ns=self._clock_ns,
        )
        with ExitStack() as stack:
            if self._folder is not None and is_shared and HAS_UNIX_SOCKETS:
                listener = FolderListener(self._folder, self._ready, partial(self._hand_over_if_claimed, self._folder))
                stack.callback(listener.close)
                self._folder_listener = listener
                environment = also_listening(environment, listener, self._config.listen.address)
            await self._serve_in(environment)

    async def _serve_in(self, environment: Environment) -> None:
        health = Health(self._config)
        shutdown = trio.Event()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._shut_down_when_asked, health, shutdown)
            if self._inbox is not None:
                nursery.start_soon(self._inbox.run)
            await serve(
                self._config,
                environment,
                shutdown,
                health=health,
                on_started=lambda node: nursery.start_soon(self._accompany, node),
            )
            nursery.cancel_scope.cancel()

    def _hand_over_if_claimed(self, folder: Path) -> None:
        """Stop the node if `bankd serve --shared` is waiting to take over the folder."""
        if is_claimed(folder):
            self._stop_asked.set()

    async def _shut_down_when_asked(self, health: Health, shutdown: trio.Event) -> None:
        """Wait for `stop`, and let a snapshot finish before the shutdown.

        A server abandons its snapshot at a shutdown. But an embedded bank that is only ever open for a moment would
        then never get one, and each start would take longer. If the log is long, this also takes a new snapshot, so
        that the next start need not replay it.
        """
        await self._stop_asked.wait()
        with trio.move_on_after(self._config.limits.drain_timeout_s):
            if health.node is not None and self._folder is not None and self.is_ready:
                await _shorten_next_start(health.node, self._config.limits.drain_timeout_s)
            while health.node is not None and _has_snapshot_work(health.node):  # noqa: ASYNC110
                await trio.sleep(POLL_S)
        shutdown.set()

    async def _accompany(self, node: Node) -> None:
        self._companion.cancel()  # After a restart within the process, it would keep the old ledger in memory.
        with trio.CancelScope() as self._companion:
            await self._report_ready(node)
            await self._end_writes_when_asked(node)

    async def _end_writes_when_asked(self, node: Node) -> None:
        await self._end_of_writes_asked.wait()
        is_used_by_others = self._folder_listener is not None and self._folder_listener.has_clients
        if node.backup_mode.takes_turns or not is_used_by_others:
            node.write_gate.close(SHUTTING_DOWN)
            self._has_ended_writes = True
            with trio.move_on_after(END_OF_WRITES_S_MAX):
                # This begins with a read, which the replica gets after all writes that have passed the gate.
                await _wait_until(node, lambda: not node.replica.has_waiting_writes)
                if node.is_only_voter() and not node.replica.has_waiting_writes:
                    node.backup_gate.closing = Standing.HANDS_OVER if is_used_by_others else Standing.CLOSED
        self._writes_ended.set()

    async def _report_ready(self, node: Node) -> None:
        if self._inbox is not None:
            self._inbox.attach(node)
        await settle(node, self._clock_ns)
        self._node = node
        self._ready.set()
        self._ready_or_ended.set()


async def settle(node: Node, clock_ns: Callable[[], int]) -> None:
    """Make a single node the leader, and wait until it has done overdue work, such as expiring holds."""
    node.replica.raft.campaign_if_alone()
    node.loop.wake()
    # First wait only until the node can answer a read.
    await _wait_until(node, lambda: True)
    # The second wait takes at least one more iteration of the node's loop. In that iteration, the leader raises
    # the cluster version of a new or an old bank.
    await _wait_until(node, lambda: _is_up_to_date(node, clock_ns()))


async def _wait_until(node: Node, is_reached: Callable[[], bool]) -> None:
    """Wait until the node has answered a read and the condition holds. Give up if it is stuck or shutting down."""
    while not (node.replica.is_stuck or node.draining):
        if await can_read(node) and is_reached():
            return
        await trio.sleep(POLL_S)


def _is_up_to_date(node: Node, time_ns: int) -> bool:
    """Whether the latest change of the cluster version is committed, and no hold is waiting to be expired.

    Due holds are ignored if the node cannot expire them: it is short of disk space or memory, is a standby, or refuses
    writes because another copy of the bank has replaced it.
    """
    raft = node.replica.raft
    expiry_ns = node.replica.ledger.next_expiry_ns
    can_expire = not node.resources.short_of and node.write_gate.replaced is None and not node.backup_gate.follows
    is_due = expiry_ns is not None and expiry_ns <= time_ns and can_expire
    return raft.committed_version == raft.configuration.version and not is_due


async def _shorten_next_start(node: Node, timeout_s: float) -> None:
    """Take a snapshot if that would shorten the next start. If it fails, the log still has everything."""
    node.snapshot_manager.taking.urgent = True  # The program is blocked in `close`.
    if node.replica.snapshots.would_shorten_start:
        call = InternalCall(quiet=True)
        deadline_ns = monotonic_ns() + int(timeout_s * 1e9)
        node.submit([], (SnapshotCall(call, LogIndex(0), deadline_ns),))
        await call.wait_answered()


def _has_snapshot_work(node: Node) -> bool:
    """Whether a snapshot is being written or is due, or rows that one has moved to disk are still in memory."""
    snapshots = node.replica.snapshots
    return snapshots.in_progress_index is not None or snapshots.is_due or snapshots.can_forget


def _cause_of(error: BaseException) -> BaseException:
    """Return the one error that explains why a node ended, or the whole group if there is none."""
    return only_error(error, NodeError) or as_exhaustion(error) or error


def _refusal_after_failure(cause: BaseException) -> Refusal:
    if isinstance(cause, NodeError):
        return Refusal(Code.UNAVAILABLE, cause.reason, f"the bank has closed: {cause}")
    message = f"the bank has closed: {innermost(cause)!r} (this is a bug in bank-cluster; please report it)"
    return Refusal(Code.UNAVAILABLE, NodeError.reason, message)


def _refusal_in_child(folder: Path | None, parent: int) -> Refusal:
    if folder is None:  # Most such banks belong to tests, which must not be sent to a real folder.
        advice = "a bank in memory belongs to one process: open it after the fork, in each child"
    else:
        advice = "to share a bank between processes, open it with shared=True, or serve it with `bankd serve`"
    message = f"the bank runs in the process with pid {parent}, and a forked child cannot use it ({advice})"
    return Refusal(Code.UNAVAILABLE, "FORKED", message)


def dial_host(folder: Path) -> socket | None:
    """Connect to the host of a shared folder as `dial` does. Without Unix sockets, it must run in this process."""
    if HAS_UNIX_SOCKETS:
        return dial(folder)
    with forks.guard:
        return next((run.listener.connect() for run in _runs if run.hosts(folder)), None)


@atexit.register
def _close_all() -> None:
    """Close the banks that the program has left open. Without this they end as in a crash, which loses nothing."""
    try:
        for step in exit_steps:
            step()
    finally:
        for run in _runs.copy():
            run.stop()
            run.wait_ended()
