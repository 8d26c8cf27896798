"""The inbox: a queue that passes a blocking client's calls to the embedded node's thread, faster than a socket.

Except for `peek_balance`, which reads in the caller's thread, the node's thread does all the work, and the caller only
waits. So neither a signal nor an exception in the caller's thread can reach the node, and the caller can stop waiting
when the disk hangs.

A pass of the event loop costs about half as much as a transfer, and one call often follows another. So after a call,
the node's thread *lingers*: it sleeps on the queue for a moment, instead of returning to the event loop. It does so
only while the loop has nothing to do. A lingering thread does not poll the node's sockets, so a client must call
`note_socket_use` when it sends on one. That is why a node with a port, a shared folder or an async client has no inbox.

Invariant: while a call is in the queue, the wakeup is set, or `_serve` will look at the queue again.
"""

import sys
import weakref
from collections.abc import Callable
from os import getpid
from queue import Empty, SimpleQueue
from threading import get_ident
from typing import Any, Final

import trio

from bankd.base.system.os_sockets import socket_pair
from bankd.client.core.pending import ClientCall
from bankd.client.drivers.clocks import real_monotonic
from bankd.core.ledger.queries import BalanceFound
from bankd.embedded import forks
from bankd.embedded.direct_calls import DirectCall, needs_connection, submit
from bankd.server.node.replica_driver.node import Node
from bankd.types import AccountId, LogIndex
from bankd.wire.methods import Method
from bankd.wire.tracing.setup import is_on

# How long the node's thread lingers. A worker thread's report to the event loop may be delayed by as much.
LINGER_S: Final = 0.002
SERVE_S_MAX: Final = 0.01  # Then the event loop gets a pass, even if calls keep coming.
# trio runs the tasks of a pass in random order, and its statistics leave out those that come later in this pass. So
# once the loop has had other work, it gets this many passes without lingering.
BUSY_PASSES: Final = 8
BUSY_THREAD_S: Final = 0.02  # how long a thread counts as busy after a call: four GIL switch intervals
_GET_BALANCE: Final = Method.GET_BALANCE


def has_gil() -> bool:
    """Return whether one thread at a time runs Python code. Once that is true, it stays true."""
    return bool(getattr(sys, "_is_gil_enabled", lambda: True)())


class _Wakeup:
    """Wakes a task from any thread.

    trio's `run_sync_soon` takes a lock. A signal handler that made a write while its thread held that lock would wait
    for the log's thread, which needs the lock, too.

    The sockets close with the last reference, so that no thread can write to a descriptor that has been reused.
    """

    def __init__(self) -> None:
        with forks.guard:
            self._reader, self._writer = map(forks.close_in_children, socket_pair())
        for end in (self._reader, self._writer):
            end.setblocking(False)
            weakref.finalize(self, end.close).atexit = False

    def set(self) -> None:
        try:
            self._writer.send(b"\0")
        except BlockingIOError:
            pass  # Earlier bytes will wake the task.

    async def wait(self) -> None:
        await trio.lowlevel.wait_readable(self._reader)
        self._reader.recv(256)


class Inbox:
    """The queue from blocking clients to one node thread. It implements the client's `LocalInbox` protocol.

    A node that ends may leave calls unanswered. Their callers notice because their connections close.
    """

    def __init__(self, clock_ns: Callable[[], int]) -> None:
        self._clock_ns = clock_ns
        self._process = getpid()
        self._queue: SimpleQueue[DirectCall | None] = SimpleQueue()  # None only wakes the node's thread.
        self._node: Node | None = None
        self._wakeup: _Wakeup | None = None
        self._is_serving = False  # whether the node's thread is in `_serve`, and so watches the queue
        self._loop_is_needed = False  # whether a caller has asked the node's thread to stop lingering
        self._busy_passes_left = 0  # counts down from BUSY_PASSES; lingering resumes at 0
        # Only the GIL makes it safe to read the ledger from another thread. With tracing on (`is_on`), every call must
        # go through the node to get its spans.
        self._may_peek = has_gil() and not is_on()
        self._last_caller = (0, 0.0)  # the id of the last calling thread, and until when it counts as busy

    # The threads of callers. A signal handler may call these methods, because `SimpleQueue.put` is reentrant.

    def post(self, call: ClientCall[Any], deadline_s: float) -> Callable[[float], object] | None:
        """Queue a call, and return a function that waits for its response. Return None if the call needs a socket."""
        if needs_connection(call):
            return None
        # Every call except a balance read marks this thread as busy, which keeps other threads from `peek_balance`.
        if call.method is not _GET_BALANCE:
            self._last_caller = get_ident(), real_monotonic() + BUSY_THREAD_S
        direct_call = DirectCall(call, deadline_s)
        try:
            self._queue.put(direct_call)
            self._wake()
        except BaseException:  # After Ctrl-C, a write must not lie in the queue until some later call.
            self._wake()
            raise
        return direct_call.wait

    def note_socket_use(self) -> None:
        self._last_caller = get_ident(), real_monotonic() + BUSY_THREAD_S
        self.stop_lingering()

    def stop_lingering(self) -> None:
        """Have the node's thread return to its event loop."""
        self._loop_is_needed = True
        if self._is_serving:
            self._queue.put(None)

    def close(self) -> None:
        """Disable `peek_balance`, because the bank is closing."""
        self._may_peek = False

    def _wake(self) -> None:
        if not self._is_serving and (wakeup := self._wakeup) is not None:
            wakeup.set()

    def peek_balance(self, account: str) -> tuple[BalanceFound, LogIndex] | None:
        """Read a balance and its index in the caller's thread. Return None if it needs an ordinary read.

        The read is linearizable: this node is the only member, and it applies each write after syncing it and before
        responding.
        """
        node = self._node
        if node is None or not self._may_peek or self._process != getpid():  # A forked child has an old copy.
            return None
        if node.links or not node.replica.is_current_leader:  # `links` are connections to other nodes.
            return None
        # A reader that never blocks would starve the node and the other callers of the GIL. So take the ordinary path
        # while calls are in flight, or another thread has called recently.
        thread, busy_until_s = self._last_caller
        if node.calls_under_way or (thread != get_ident() and real_monotonic() < busy_until_s):
            return None
        balance = node.replica.ledger.peek_balance(AccountId(account), self._clock_ns())
        # The gate is asked afterwards, so that it knows of every write that the balance shows.
        return balance if node.loop.is_running and node.backup_gate.may_show_all else None

    # The node's thread

    def attach(self, node: Node) -> None:
        """Pass calls to this node from now on. After an in-process restart, the new node replaces the old one."""
        self._node = node

    async def run(self) -> None:
        """Serve calls until cancelled."""
        self._wakeup = _Wakeup()
        try:
            while True:
                await self._wakeup.wait()
                self._serve()
        finally:
            self._node = self._wakeup = None  # A closed bank must not keep its ledger in memory.

    def _serve(self) -> None:
        """Submit the calls in the queue, and those that follow soon."""
        self._is_serving = True
        until_s = real_monotonic() + SERVE_S_MAX
        wait_s = 0.0  # The first look at the queue does not block. The thread lingers only after a call.
        while self._submit_next(wait_s):
            wait_s = self._linger_s(until_s)
            if wait_s <= 0:
                break
        self._is_serving = False
        self._busy_passes_left = max(self._busy_passes_left - 1, 0)
        if not self._queue.empty():  # A caller saw `_is_serving` still set, and so did not wake us.
            self._wake()

    def _submit_next(self, wait_s: float) -> bool:
        """Submit all calls in the queue. Return False if it stays empty for `wait_s`."""
        try:
            queued = [self._queue.get(True, wait_s)]
        except Empty:
            return False
        while not self._queue.empty():
            queued.append(self._queue.get())
        submit(self._node, filter(None, queued))
        return True

    def _linger_s(self, until_s: float) -> float:
        """Return how long this thread may block on the queue before the event loop needs it."""
        if self._node is None or self._node.calls_under_way or real_monotonic() > until_s:
            return 0.0
        loop = trio.lowlevel.current_statistics()
        if self._loop_is_needed or loop.tasks_runnable or loop.run_sync_soon_queue_size:
            self._loop_is_needed = False
            self._busy_passes_left = BUSY_PASSES
        return 0.0 if self._busy_passes_left else min(LINGER_S, loop.seconds_to_next_deadline)
