"""Give each thread that is in a call of a blocking client a connection of its own.

A thread takes the first `Sockets` that are free, so a single caller always gets the same ones, and further connections
are made only when calls overlap. If all are in use, threads wait in the order of their arrival.

An interrupt such as Ctrl-C can come between any two steps. So a `Reservation` names its sockets before their lock is
tried, and the caller releases that lock whether it was acquired or not.

A signal handler may make a call at any moment, too. The `Sockets` of the interrupted call are then half way through a
step, so the handler gets others, even beyond the limit: it cannot wait for the call that it interrupts.
"""

import threading  # Its names are looked up late, because gevent may replace them after this import.
from collections import deque
from collections.abc import Iterable
from itertools import count
from typing import Final

import attrs

from bankd.base.system.signal_errors import SuppressOwn
from bankd.client.core.call_errors import lock_timeout
from bankd.client.core.known_cluster import KnownCluster
from bankd.client.drivers.clocks import real_monotonic
from bankd.client.drivers.sockets import Sockets
from bankd.client.toolkit.options import ClientOptions

CONNECTIONS_MAX: Final = 16  # One interpreter cannot keep more connections busy. A node accepts 1,024.
# A waiting thread tries again this often, even if it is not the next. An interrupt may have swallowed its wake-up, or a
# signal handler may block the thread ahead of it.
RETRY_S: Final = 0.25


class Reservation:
    """The sockets that one call holds, or is about to try."""

    sockets: Sockets
    is_borrowed = False  # An outer call of this thread holds their lock, and has lent them.
    lock: "threading.RLock | None" = None  # the lock to release


class Pool:
    """The connections of one client in one process."""

    def __init__(self, options: ClientOptions) -> None:
        self.known = KnownCluster(options)
        self.is_closed = False
        # Ids have their own lock, so that making one never waits for another thread's call. It is reentrant because a
        # signal handler that makes a transfer may interrupt its holder.
        self.ids_lock = threading.RLock()
        self._options = options
        self._numbers = range(min(options.max_in_flight, CONNECTIONS_MAX))
        self._members = {0: Sockets(options, self.known)}
        self._waiting: deque[threading.Lock] = deque()  # Each thread waits until its lock is released.

    @property
    def known_addresses(self) -> tuple[str, ...]:
        return tuple(dict.fromkeys([*self._members[0].core.known_addresses, *self.known.members.addresses]))

    def reopened(self) -> "Pool":
        """Return a new pool for the same client. It accepts only the cluster that this one has spoken to."""
        return Pool(attrs.evolve(self._options, cluster_id=self.known.cluster_id))

    def acquire(self, reservation: Reservation, give_up_at: float) -> None:
        """Lock sockets for a call. The caller must release `reservation.lock`, and then call `give_back`.

        Raises:
          DeadlineExceeded: other threads were using all connections until `give_up_at`.
        """
        if not self._waiting and self._try(reservation, self._numbers):
            return
        if any(map(_is_held_by_this_thread, list(self._members.values()))):
            self._try(reservation, count())
        else:
            self._wait(reservation, give_up_at)

    def give_back(self, reservation: Reservation) -> None:
        """Pass the sockets on, or close them if the client was closed in the middle of their call."""
        if reservation.is_borrowed:
            reservation.sockets.is_lent = True
        elif self.is_closed and reservation.lock is not None and reservation.sockets.is_closing:
            _close(reservation.sockets)
        if self._waiting:
            self._wake_next()

    def _wake_next(self) -> None:
        """Let the thread that has waited longest try again."""
        if self._waiting:
            with SuppressOwn(IndexError, RuntimeError):  # It has just left, or is awake already.
                self._waiting[0].release()

    def close(self) -> None:
        """Close each connection once its call has ended."""
        self.is_closed = True
        for sockets in list(self._members.values()):
            _close(sockets)
            self._wake_next()

    def forget_inherited(self) -> None:
        for sockets in self._members.values():
            sockets.forget_inherited()

    def _try(self, reservation: Reservation, numbers: Iterable[int]) -> bool:
        for number in numbers:
            sockets = self._members.get(number) or self._add(number)
            if not _is_held_by_this_thread(sockets):
                reservation.sockets, reservation.lock = sockets, sockets.lock
                if sockets.lock.acquire(blocking=False):
                    return True
            elif sockets.is_lent:
                reservation.sockets, reservation.is_borrowed, sockets.is_lent = sockets, True, False
                return True
        return False

    def _add(self, number: int) -> Sockets:
        sockets = self._members.setdefault(number, Sockets(self._options, self.known))  # Another thread may be first.
        if self.is_closed:  # `close` may not have seen them.
            _close(sockets)
        return sockets

    def _wait(self, reservation: Reservation, give_up_at: float) -> None:
        signal = threading.Lock()
        signal.acquire()
        try:
            self._waiting.append(signal)
            may_try = self._waiting[0] is signal
            while not (may_try and self._try(reservation, self._numbers)):
                if (left_s := give_up_at - real_monotonic()) <= 0.0:
                    raise lock_timeout(len(self._numbers))
                signal.acquire(timeout=min(left_s, RETRY_S))
                may_try = True
        finally:
            self._waiting.remove(signal)
            self._wake_next()  # More connections may be free.


def _is_held_by_this_thread(sockets: Sockets) -> bool:
    return sockets.lock._is_owned()  # type: ignore[attr-defined, no-any-return]


def _close(sockets: Sockets) -> None:
    if _is_held_by_this_thread(sockets):
        sockets.close_soon()
    else:
        with sockets.lock:
            sockets.close()
