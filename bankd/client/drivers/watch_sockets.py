"""Let the watches of a blocking client share one connection, although each waits in a thread of its own.

There is no background thread, which a fork would lose. Instead the waiting threads follow the leader/followers pattern:
one of them has the *turn*, and does the I/O for all. When its own call has ended, it passes the turn on. A watch that
is not in a call takes no part, so a slow or abandoned watch delays no other.

An exception such as KeyboardInterrupt can stop the thread that has the turn between any two steps. The next thread then
replaces the sockets, and sends all waiting calls again. That is safe because the calls of watches are reads.

A signal handler can stop the main thread for any length of time, even to wait for another thread's watch. So the main
thread has a connection of its own.
"""

import threading  # Its names are looked up late, because gevent may replace them after this import.
from contextvars import Context, copy_context
from socket import socketpair
from typing import Any, Final

import attrs

from bankd.base.system.inherited import close_in_children
from bankd.base.system.signal_errors import SuppressOwn, raise_if_from_signal_handler
from bankd.client.core.pending import ClientCall, Pending
from bankd.client.drivers.clocks import real_monotonic
from bankd.client.drivers.sockets import WAIT_S_MAX, Sockets
from bankd.client.toolkit.options import ClientOptions

RETRY_S: Final = 2.0  # A waiting thread tries to take the turn this often, in case an interrupt swallowed its wake-up.


@attrs.define(eq=False)
class _Waiter[T]:
    """The call of one thread. The thread blocks on acquiring `wakeup`, until `wake` releases it."""

    call: ClientCall[T]
    deadline: float
    context: Context = attrs.field(factory=copy_context)  # for tracing, because another thread may start the call
    wakeup: "threading.Lock" = attrs.field(factory=lambda: threading.Lock())
    pending: Pending[T] | None = None  # once the present sockets have the call
    ended: Pending[T] | None = None  # the same, once it has its outcome

    def wake(self) -> None:
        with SuppressOwn(RuntimeError):  # It is awake already.
            self.wakeup.release()


class SharedSockets:
    """A `Sockets` object through which any number of threads can read at the same time."""

    def __init__(self, options: ClientOptions) -> None:
        self._options = options
        self._turn = threading.RLock()  # This kind of lock knows which thread holds it.
        self._waiters: dict[_Waiter[Any], None] = {}  # an ordered set
        self._wakeup_reader, self._wakeup_writer = map(close_in_children, socketpair())
        self._wakeup_writer.setblocking(False)
        self._sockets = self._new_sockets()
        self._is_in_step = False  # If a thread takes the turn and finds this set, the previous one was interrupted.

    def run[T](self, call: ClientCall[T], deadline: float) -> T:
        """Make a call that may safely be sent twice, and wait for its result."""
        if self._turn._is_owned():  # type: ignore[attr-defined]
            return self._run_nested(call, deadline)
        waiter = _Waiter(call, deadline)
        try:
            self._waiters[waiter] = None
            with SuppressOwn(BlockingIOError):  # The socket is full of earlier wake-ups.
                self._wakeup_writer.send(b"\0")
            while waiter.ended is None:
                if self._turn.acquire(blocking=False):
                    self._serve_until_ended(waiter)
                else:
                    waiter.wakeup.acquire(timeout=RETRY_S)
        except BaseException as error:
            self._options.token.clear_frames(error)  # The traceback's local variables may hold the access token.
            raise
        finally:
            # This cleanup is inline, because Ctrl-C could strike on entry to a helper, and leave the lock held.
            try:
                self._turn.release()
            except RuntimeError as error:  # This thread does not have the turn.
                raise_if_from_signal_handler(error)
            finally:
                self._waiters.pop(waiter, None)
                self._pass_turn()
        return waiter.ended.take()

    def close(self) -> None:
        """Close the connection. No thread may be in a call."""
        self._close_sockets()
        self._wakeup_reader.close()
        self._wakeup_writer.close()

    def forget_inherited(self) -> None:
        """After a fork, detach the parent's sockets, as `Sockets.forget_inherited` does."""
        self._sockets.forget_inherited()
        self._wakeup_reader.detach()
        self._wakeup_writer.detach()

    def _run_nested[T](self, call: ClientCall[T], deadline: float) -> T:
        """Make the call of a signal handler that has interrupted the turn. It cannot wait for that turn to end."""
        own = SharedSockets(self._options)
        try:
            return own.run(call, deadline)
        finally:
            own.close()

    def _serve_until_ended(self, own: _Waiter[Any]) -> None:
        """Send the calls of all threads, and wake each thread whose call has ended. The caller has the turn."""
        if self._is_in_step:
            self._start_again()
        self._is_in_step = True
        while own.ended is None:
            self._send_new_calls()
            self._wake_ended()
            if own.ended is None:
                self._sockets.poll(WAIT_S_MAX)
        self._is_in_step = False

    def _send_new_calls(self) -> None:
        # `submit` also reads what has arrived, and so may take the wake-up byte of a call that came meanwhile.
        while new := [waiter for waiter in list(self._waiters) if waiter.pending is None]:
            for waiter in new:
                timeout_s = waiter.deadline - real_monotonic()
                waiter.pending = waiter.context.run(self._sockets.submit, waiter.call, timeout_s)
        self._sockets.flush()

    def _wake_ended(self) -> None:
        for waiter in list(self._waiters):
            if waiter.ended is None and waiter.pending is not None and waiter.pending.done:
                waiter.ended = waiter.pending
                waiter.wake()

    def _pass_turn(self) -> None:
        """Wake a thread that still waits. It takes the turn if that is free."""
        if (successor := next((waiter for waiter in list(self._waiters) if waiter.ended is None), None)) is not None:
            successor.wake()

    def _start_again(self) -> None:
        """Replace the sockets, whose state is unknown after an interrupt."""
        for waiter in list(self._waiters):
            if waiter.ended is None:
                waiter.pending = None
        self._close_sockets()
        self._sockets = self._new_sockets()

    def _new_sockets(self) -> Sockets:
        sockets = Sockets(self._options)
        sockets.wake_on(self._wakeup_reader)
        return sockets

    def _close_sockets(self) -> None:
        self._sockets.close()
        self._sockets.cancel(())  # After an interrupt there may be sockets that the core has forgotten.


class WatchSockets:
    """The sockets of a client's watches in one process. They are open from the first call until the last watch ends."""

    def __init__(self, options: ClientOptions) -> None:
        self._options = options
        self._lock = threading.RLock()  # reentrant, because the garbage collector may end a watch at any moment
        self._watches: set[object] = set()
        self._shared: dict[bool, SharedSockets] = {}  # The key says whether they are the main thread's.

    def join(self, watch: object) -> SharedSockets:
        """Return the sockets for a call of this watch. They stay open at least until it leaves."""
        is_main = threading.current_thread() is threading.main_thread()
        with self._lock:
            self._watches.add(watch)
            if is_main not in self._shared:
                new = SharedSockets(self._options.for_watches())
                if self._shared.setdefault(is_main, new) is not new:  # The watch of a signal handler has come first.
                    new.close()
            return self._shared[is_main]

    def leave(self, watch: object) -> None:
        with self._lock:
            self._watches.discard(watch)
            while not self._watches and self._shared:
                _, shared = self._shared.popitem()
                shared.close()

    def forget_inherited(self) -> None:
        for shared in self._shared.values():
            shared.forget_inherited()
