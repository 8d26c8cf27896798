"""Make the calls of a blocking client in the thread of the caller.

Nothing happens between calls. An idle client costs nothing, and notices a broken connection at its next call.

The waiting methods are coroutines like those of the async driver, so that both clients can share their methods
(client/operations.py). They never suspend, because they block on the sockets themselves.

`SyncDriver` has one `Pool` for each process. The pool gives each calling thread a `Sockets` object (sockets.py), which
has its own connection and lock. While a bulk call runs the application's iterator, it *lends* its `Sockets` to any call
that the iterator makes. Watches have shared connections of their own (watch_sockets.py).
"""

import threading  # Its names are looked up late, because gevent may replace them after this import.
import time
from collections import deque
from collections.abc import Callable, Coroutine, Iterable, Iterator, Sequence
from itertools import chain, count, repeat
from os import getpid, urandom
from types import TracebackType
from typing import Any, Final, Self

from bankd.base.system.signal_errors import SuppressOwn, raise_if_from_signal_handler
from bankd.client.core.batches import USUAL_PACE, Batch, BatchRow, Pace, send_batches
from bankd.client.core.call_errors import lock_timeout
from bankd.client.core.ids import IdSource
from bankd.client.core.pending import ClientCall
from bankd.client.drivers.clocks import real_monotonic
from bankd.client.drivers.sockets import Sockets
from bankd.client.drivers.watch_sockets import WatchSockets
from bankd.client.retry import RetryPolicy
from bankd.client.toolkit.blocking import in_threads, run_blocking
from bankd.client.toolkit.options import ONE_TRY, ClientOptions
from bankd.errors import BankError, DeadlineExceeded
from bankd.wire.methods import Feature
from bankd.wire.refusal_codec import to_error

CONNECTIONS_MAX: Final = 16  # One interpreter cannot keep more connections busy. A node accepts 1,024.
# With `backup_wait`, a call mostly waits for the store. All calls that wait at the same time share one upload.
CONNECTIONS_MAX_WITH_BACKUP_WAIT: Final = 64
# A thread that waits for a connection tries again this often, even if it is not first in the queue. An interrupt may
# have swallowed its wake-up, or a signal handler may block the thread ahead of it.
RETRY_S: Final = 0.25


class Reservation:
    """The sockets that one call holds, or whose lock it is about to try. `Pool.acquire` fills in the fields."""

    sockets: Sockets
    is_borrowed = False  # An outer call of this thread holds their lock, and has lent them.
    lock: "threading.RLock | None" = None  # the lock to release


class Pool:
    """The connections of one client in one process. Each thread that is in a call has one of its own.

    A thread takes the first `Sockets` that are free, so a single caller always gets the same ones, and further
    connections are made only when calls overlap. If all are in use, threads wait in the order of their arrival.

    An interrupt such as Ctrl-C can come between any two steps. So a `Reservation` names its sockets before their lock
    is tried, and the caller releases that lock whether it was acquired or not.

    A signal handler may make a call at any moment, too. The `Sockets` of the interrupted call are then half way through
    a step, so the handler gets others, even beyond the limit: it cannot wait for the call that it interrupts.
    """

    def __init__(self, options: ClientOptions, watches: WatchSockets | None = None) -> None:
        self.is_closed = False
        self.watches = watches or WatchSockets(options)  # They outlast `close`.
        # Ids have their own lock, so that making one never waits for another thread's call. It is reentrant because a
        # signal handler that makes a transfer may interrupt its holder.
        self.ids_lock = threading.RLock()
        self._options = options
        self._slots = range(min(options.max_in_flight, CONNECTIONS_MAX))
        self._members = {0: Sockets(options)}  # by slot; the others are created on demand
        self._waiting: deque[threading.Lock] = deque()  # Each thread waits until its lock is released.

    @property
    def known_addresses(self) -> tuple[str, ...]:
        return tuple(dict.fromkeys([*self._members[0].core.known_addresses, *self._options.known.members.addresses]))

    def acquire(self, reservation: Reservation, give_up_at: float) -> None:
        """Lock sockets for a call. The caller must release `reservation.lock`, and then call `give_back`.

        Raises:
          DeadlineExceeded: other threads were using all connections until `give_up_at`.
        """
        if not self._waiting and self._try_acquire(reservation, self._slots):
            return
        if self._options.known.has_seen(Feature.BACKUP_WAIT):
            self._slots = range(min(self._options.max_in_flight, CONNECTIONS_MAX_WITH_BACKUP_WAIT))
        if any(map(_is_held_by_this_thread, list(self._members.values()))):
            # This is a nested call, as from a signal handler. Waiting could deadlock, so try slots without a limit.
            self._try_acquire(reservation, count())
        else:
            self._wait(reservation, give_up_at)

    def give_back(self, reservation: Reservation) -> None:
        """End a reservation, and wake the next waiting thread.

        Borrowed sockets go back to the outer call that has lent them, and can be borrowed again. If this thread has
        closed the client in the middle of its own call, as a signal handler may, the call's sockets are closed now.
        """
        if reservation.is_borrowed:
            reservation.sockets.is_lent = True
        elif self.is_closed and reservation.lock is not None and reservation.sockets.is_closing:
            _close(reservation.sockets)
        if self._waiting:
            self._wake_next()

    def _wake_next(self) -> None:
        """Let the thread that has waited longest try again."""
        if self._waiting:
            # `SuppressOwn` is like `suppress`, but lets the exceptions of a signal handler through.
            with SuppressOwn(IndexError, RuntimeError):  # The waiter has just left the queue, or is already awake.
                self._waiting[0].release()

    def close(self) -> None:
        """Close each connection once its call has ended."""
        self.is_closed = True
        for sockets in list(self._members.values()):
            _close(sockets)
            self._wake_next()

    def forget_inherited(self) -> None:
        """In a forked child, drop the connections that belong to the parent."""
        for sockets in self._members.values():
            sockets.forget_inherited()
        self.watches.forget_inherited()

    def _try_acquire(self, reservation: Reservation, slots: Iterable[int]) -> bool:
        """Reserve the first usable sockets among `slots` without waiting, and return whether there were any.

        Sockets are usable if their lock is free, or if an outer call of this thread holds the lock and has lent them.
        """
        for slot in slots:
            sockets = self._members.get(slot) or self._add(slot)
            if not _is_held_by_this_thread(sockets):
                reservation.sockets, reservation.lock = sockets, sockets.lock
                if sockets.lock.acquire(blocking=False):
                    return True
            elif sockets.is_lent:
                reservation.sockets = sockets
                reservation.is_borrowed = True
                sockets.is_lent = False
                return True
        return False

    def _add(self, slot: int) -> Sockets:
        sockets = self._members.setdefault(slot, Sockets(self._options))  # Another thread may have filled the slot.
        if self.is_closed:  # A concurrent `close` may have missed the new sockets.
            _close(sockets)
        return sockets

    def _wait(self, reservation: Reservation, give_up_at: float) -> None:
        """Queue up until sockets are reserved, or raise DeadlineExceeded.

        `wakeup` serves as an event: this thread blocks on acquiring it again, until `_wake_next` releases it.
        """
        wakeup = threading.Lock()
        wakeup.acquire()
        try:
            self._waiting.append(wakeup)
            may_try = self._waiting[0] is wakeup  # Do not overtake the threads that came earlier.
            while not (may_try and self._try_acquire(reservation, self._slots)):
                left_s = give_up_at - real_monotonic()
                if left_s <= 0.0:
                    raise lock_timeout(len(self._slots))
                wakeup.acquire(timeout=min(left_s, RETRY_S))
                may_try = True
        finally:
            self._waiting.remove(wakeup)
            self._wake_next()  # More connections may be free.


def _is_held_by_this_thread(sockets: Sockets) -> bool:
    return sockets.lock._is_owned()  # type: ignore[attr-defined, no-any-return]


def _close(sockets: Sockets) -> None:
    """Close sockets once they are free. If this thread is using them, it cannot wait, so only mark them as closing."""
    if _is_held_by_this_thread(sockets):
        sockets.close_soon()
    else:
        with sockets.lock:
            sockets.close()


class SyncDriver:
    """The calls of threads run concurrently, each on a connection of the pool.

    A forked child makes its own sockets and locks at its first call. Those of the parent may be in use by threads that
    the child does not have.
    """

    def __init__(self, options: ClientOptions) -> None:
        self._options = options
        self._ids = IdSource(urandom, time.time_ns, options.id_prefix)
        self._pools = {getpid(): Pool(options)}  # by process id; a child drops its parent's at its first call

    async def __aenter__(self) -> Self:
        self.open()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def open(self) -> None:
        """Make the driver usable again after `close`."""
        if (pool := self._current_pool()).is_closed:
            self._pools[getpid()] = Pool(self._options, pool.watches)

    def close(self) -> None:
        self._current_pool().close()

    def pinned_to(self, address: str, retry: RetryPolicy = ONE_TRY, *, any_bank: bool = False) -> "SyncDriver":
        return SyncDriver(self._options.pinned_to(address, retry, any_bank=any_bank))

    def for_watch(self) -> "_OneWatch":
        return _OneWatch(lambda: self._current_pool().watches)

    def make_id(self) -> str:
        with self._current_pool().ids_lock:
            return self._ids.make()

    def make_ids(self, count: int) -> list[str]:
        with self._current_pool().ids_lock:
            return self._ids.make_many(count)

    def known_addresses(self) -> tuple[str, ...]:
        return self._current_pool().known_addresses

    def now(self) -> float:
        return real_monotonic()

    async def sleep(self, seconds: float) -> None:
        time.sleep(seconds)  # noqa: ASYNC251 - this driver blocks the thread of the caller

    async def run[T](self, call: ClientCall[T], timeout_s: float) -> T:
        return self.run_until(call, real_monotonic() + timeout_s)

    def run_until[T](self, call: ClientCall[T], give_up_at: float) -> T:
        """Make a call without a coroutine. `give_up_at` is a deadline on the clock of `self.now`."""
        pool, reservation = self._current_pool(), Reservation()
        try:
            pool.acquire(reservation, give_up_at)
            return reservation.sockets.run(call, give_up_at)
        finally:
            # This cleanup is inline, because Ctrl-C could strike on entry to a helper, and leave the lock held.
            try:
                if reservation.lock is not None:
                    reservation.lock.release()
            except RuntimeError as error:  # The lock was tried, but not acquired.
                raise_if_from_signal_handler(error)
            finally:
                pool.give_back(reservation)

    async def run_row[T](self, row: BatchRow[T], timeout_s: float) -> T:
        call = row.single_call()
        if call is None:
            batch = row.batch([row])
            if (refusal := batch.validate()) is not None:
                raise to_error(refusal)
            call = batch.call()
        try:
            [result] = await self.run(call, timeout_s)
        except BankError as error:
            raise_if_from_signal_handler(error)
            [result] = row.batch([row]).failed(error)
        return result

    async def run_batches[T](self, batches: Iterable[Batch[T]], timeout_s: float, pace: Pace = USUAL_PACE) -> list[T]:
        """Send the batches. The time spent waiting for other threads counts against the first one."""
        pool, reservation = self._current_pool(), Reservation()
        give_up_at = real_monotonic() + timeout_s
        try:
            try:
                pool.acquire(reservation, give_up_at)
            except DeadlineExceeded as error:
                return [row for batch in batches for row in batch.failed(error)]
            timeouts_s = chain([give_up_at - real_monotonic()], repeat(timeout_s))
            sockets = reservation.sockets
            return await send_batches(sockets, _lending(sockets, iter(batches)), timeouts_s, pace)
        except BaseException as error:
            self._options.token.clear_frames(error)  # The locals in the traceback must not reveal the token.
            raise
        finally:  # as in `run_until`
            try:
                if reservation.lock is not None:
                    reservation.lock.release()
            except RuntimeError as error:
                raise_if_from_signal_handler(error)
            finally:
                pool.give_back(reservation)

    async def run_all[T](self, functions: Sequence[Callable[[], Coroutine[Any, Any, T]]]) -> list[T]:
        return in_threads(lambda function: run_blocking(function()), functions)

    def _current_pool(self) -> Pool:
        """Return the pool of this process."""
        return self._pools.get(getpid()) or self._reset_after_fork()

    def _reset_after_fork(self) -> Pool:
        """Replace the parent's pool with a new one, at the first call after a fork.

        Several threads of the child may get here at once, and a lock that the fork copied may be held forever. So the
        atomic operations of the dictionary decide which thread wins.
        """
        process = getpid()
        for parent, parent_pool in list(self._pools.items()):
            if parent != process:
                reopened = Pool(self._options)
                if parent_pool.is_closed:
                    reopened.close()
                self._pools.setdefault(process, reopened)
                if self._pools.pop(parent, None) is not None:
                    parent_pool.forget_inherited()
        return self._pools[process]


class _OneWatch:
    """The driver of one watch. It looks up the shared sockets for each call, because a forked child has its own."""

    def __init__(self, current_sockets: Callable[[], WatchSockets]) -> None:
        self._current_sockets = current_sockets

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._current_sockets().leave(self)

    def now(self) -> float:
        return real_monotonic()

    async def sleep(self, seconds: float) -> None:
        time.sleep(seconds)  # noqa: ASYNC251 - this driver blocks the thread of the caller

    async def run[T](self, call: ClientCall[T], timeout_s: float) -> T:
        return self._current_sockets().join(self).run(call, real_monotonic() + timeout_s)


def _lending[T](sockets: Sockets, batches: Iterator[Batch[T]]) -> Iterator[Batch[T]]:
    """Let the program's iterator make calls on the same connection, so that they come after its earlier rows."""

    def next_batch() -> Batch[T] | None:
        try:
            sockets.is_lent = True
            return next(batches, None)
        finally:
            sockets.is_lent = False

    return iter(next_batch, None)
