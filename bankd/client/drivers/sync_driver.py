"""Make the calls of a blocking client in the thread of the caller.

Nothing happens between calls. An idle client costs nothing, and notices a broken connection at its next call.

The waiting methods are coroutines like those of the async driver, so that both clients can share their methods
(bank_operations.py). They never suspend, because they block on the sockets themselves.
"""

import time
from collections.abc import Callable, Coroutine, Iterable, Iterator, Sequence
from itertools import chain, repeat
from os import getpid, urandom
from types import TracebackType
from typing import Any, Self, TypeVar

import attrs

from bankd.base.system.signal_errors import raise_if_from_signal_handler
from bankd.client.core.batches import USUAL_PACE, Batch, BatchRow, Pace, send_batches
from bankd.client.core.ids import IdSource
from bankd.client.core.pending import ClientCall
from bankd.client.drivers.clocks import real_monotonic
from bankd.client.drivers.pool import Pool, Reservation
from bankd.client.drivers.sockets import Sockets
from bankd.client.retry import RetryPolicy
from bankd.client.toolkit.blocking import in_threads, run_blocking
from bankd.client.toolkit.options import ONE_TRY, ClientOptions
from bankd.errors import BankError, DeadlineExceeded
from bankd.wire.refusal_codec import to_error

T = TypeVar("T")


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
        ours = self._ours()
        if ours.is_closed:
            self._pools[getpid()] = ours.reopened()

    def close(self) -> None:
        self._ours().close()

    def pinned_to(self, address: str, retry: RetryPolicy = ONE_TRY) -> "SyncDriver":
        return SyncDriver(self._options.pinned_to(address, self._ours().known.cluster_id, retry))

    def another(self) -> "SyncDriver":
        return SyncDriver(attrs.evolve(self._options, cluster_id=self._ours().known.cluster_id))

    def make_id(self) -> str:
        with self._ours().ids_lock:
            return self._ids.make()

    def make_ids(self, count: int) -> list[str]:
        with self._ours().ids_lock:
            return self._ids.make_many(count)

    def known_addresses(self) -> tuple[str, ...]:
        return self._ours().known_addresses

    def now(self) -> float:
        return real_monotonic()

    async def sleep(self, seconds: float) -> None:
        time.sleep(seconds)  # noqa: ASYNC251 - this driver blocks the thread of the caller

    async def run(self, call: ClientCall[T], timeout_s: float) -> T:
        return self.run_until(call, real_monotonic() + timeout_s)

    def run_until(self, call: ClientCall[T], give_up_at: float) -> T:
        """Make a call without a coroutine. `give_up_at` is a time of `now`."""
        pool, reservation = self._ours(), Reservation()
        try:
            pool.acquire(reservation, give_up_at)
            return reservation.sockets.run(call, give_up_at)
        finally:  # this is not a function of its own, because an interrupt could come when that is entered
            try:
                if reservation.lock is not None:
                    reservation.lock.release()
            except RuntimeError as error:  # it was not acquired
                raise_if_from_signal_handler(error)
            finally:
                pool.give_back(reservation)

    async def run_row(self, row: BatchRow[T], timeout_s: float) -> T:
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

    async def run_batches(self, batches: Iterable[Batch[T]], timeout_s: float, pace: Pace = USUAL_PACE) -> list[T]:
        """Send the batches. The time spent waiting for other threads counts against the first one."""
        pool, reservation = self._ours(), Reservation()
        give_up_at = real_monotonic() + timeout_s
        try:
            try:
                pool.acquire(reservation, give_up_at)
            except DeadlineExceeded as error:
                return [row for batch in batches for row in batch.failed(error)]
            timeouts_s = chain([give_up_at - real_monotonic()], repeat(timeout_s))
            return await send_batches(
                reservation.sockets, _lending(reservation.sockets, iter(batches)), timeouts_s, pace
            )
        except BaseException as error:
            self._options.token.clear_frames(error)
            raise
        finally:  # as in `run_until`
            try:
                if reservation.lock is not None:
                    reservation.lock.release()
            except RuntimeError as error:
                raise_if_from_signal_handler(error)
            finally:
                pool.give_back(reservation)

    async def run_all(self, functions: Sequence[Callable[[], Coroutine[Any, Any, T]]]) -> list[T]:
        return in_threads(lambda function: run_blocking(function()), functions)

    def _ours(self) -> Pool:
        """Return the pool of this process."""
        return self._pools.get(getpid()) or self._begin_in_child()

    def _begin_in_child(self) -> Pool:
        """Replace the parent's pool with a new one, at the first call after a fork.

        Several threads of the child may get here at once, and a lock that the fork copied may be held forever. So the
        atomic operations of the dictionary decide which thread wins.
        """
        process = getpid()
        for parent, theirs in list(self._pools.items()):
            if parent != process:
                reopened = theirs.reopened()
                if theirs.is_closed:
                    reopened.close()
                self._pools.setdefault(process, reopened)
                if self._pools.pop(parent, None) is not None:
                    theirs.forget_inherited()
        return self._pools[process]


def _lending(sockets: Sockets, batches: Iterator[Batch[T]]) -> Iterator[Batch[T]]:
    """Let the program's iterator make calls on the same connection, so that they come after its earlier rows."""

    def next_batch() -> Batch[T] | None:
        try:
            sockets.is_lent = True
            return next(batches, None)
        finally:
            sockets.is_lent = False

    return iter(next_batch, None)
