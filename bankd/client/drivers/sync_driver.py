"""Make the calls of a blocking client in the thread of the caller.

Nothing happens between calls: an idle client costs nothing, and learns at its next call that a connection broke.

The methods that a call waits in are coroutines, as those of the async driver, but they wait for sockets themselves (bank_operations.py).
"""

import threading  # Its names are looked up late, because gevent may replace them after this import.
import time
from collections.abc import Callable, Coroutine, Iterable, Sequence
from itertools import chain, repeat
from os import getpid, urandom
from types import TracebackType
from typing import Any, Self, TypeVar

import attrs

from bankd.client.core.ids import IdSource
from bankd.client.core.pending import Call
from bankd.client.core.transfers import TransferBatch, TransferRow, batch_of, lone_call, send_batches
from bankd.client.drivers.base import run_blocking
from bankd.client.drivers.sockets import Sockets
from bankd.client.options import ONE_TRY, ClientOptions
from bankd.client.results import Transfer
from bankd.client.retry import RetryPolicy
from bankd.core.ledger.validation import validate_transfers
from bankd.errors import BankError, DeadlineExceeded
from bankd.wire.refusal_codec import to_error

S = TypeVar("S")
T = TypeVar("T")


class SyncDriver:
    """One caller at a time; others wait, within their own time.

    A child of a fork begins with its own sockets and locks, at its first call: those of the parent may be in use there, by
    threads that the child does not have.
    """

    def __init__(self, options: ClientOptions) -> None:
        self._options = options
        self._ids = IdSource(urandom, time.time_ns)
        self._sockets = {getpid(): Sockets(options)}  # by process; of another one only until the first call

    async def __aenter__(self) -> Self:
        self.open()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def __enter__(self) -> Self:
        self.open()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def open(self) -> None:
        """Begin again after `close`."""
        ours = self._ours()
        if ours.core.closed:
            self._sockets[getpid()] = ours.reopened()

    def close(self) -> None:
        ours = self._ours()
        with ours.lock:
            ours.close()

    def pinned_to(self, address: str, retry: RetryPolicy = ONE_TRY) -> "SyncDriver":
        return SyncDriver(self._options.pinned_to(address, self._ours().core.cluster_id, retry))

    def another(self) -> "SyncDriver":
        return SyncDriver(attrs.evolve(self._options, cluster_id=self._ours().core.cluster_id))

    def make_id(self) -> str:
        with self._ours().ids_lock:
            return self._ids.make()

    def make_ids(self, count: int) -> list[str]:
        with self._ours().ids_lock:
            return self._ids.make_many(count)

    def known_addresses(self) -> tuple[str, ...]:
        return self._ours().core.known_addresses

    def now(self) -> float:
        return time.monotonic()

    async def sleep(self, seconds: float) -> None:
        time.sleep(seconds)  # noqa: ASYNC251 - in the thread of the caller, as all here

    async def run(self, call: Call[T], timeout_s: float) -> T:
        ours = self._ours()
        give_up_at = time.monotonic() + timeout_s
        try:
            ours.acquire(timeout_s)
            return await ours.run(call, give_up_at)
        finally:  # here and not in a function of ours, at whose beginning an interrupt could come
            try:
                ours.lock.release()
            except RuntimeError:
                pass  # it was not acquired

    async def run_transfer(self, row: TransferRow, timeout_s: float) -> Transfer:
        call = lone_call(row)
        if call is None:
            batch = batch_of([row])
            if (refusal := validate_transfers(batch.command)) is not None:
                raise to_error(refusal)
            call = batch.call()
        try:
            [transfer] = await self.run(call, timeout_s)
        except BankError as error:
            [transfer] = batch_of([row]).failed(error)
        return transfer

    async def run_batches(self, batches: Iterable[TransferBatch], timeout_s: float) -> list[Transfer]:
        """The time of the first batch includes waiting for other threads."""
        ours = self._ours()
        give_up_at = time.monotonic() + timeout_s
        try:
            try:
                ours.acquire(timeout_s)
            except DeadlineExceeded as error:
                return [row for batch in batches for row in batch.failed(error)]
            return await send_batches(ours, batches, chain([give_up_at - time.monotonic()], repeat(timeout_s)))
        finally:  # as above
            try:
                ours.lock.release()
            except RuntimeError:
                pass

    async def run_all(self, functions: Sequence[Callable[[], Coroutine[Any, Any, T]]]) -> list[T]:
        return in_threads(lambda function: run_blocking(function()), functions)

    def _ours(self) -> Sockets:
        """Those of this process."""
        return self._sockets.get(getpid()) or self._begin_in_child()

    def _begin_in_child(self) -> Sockets:
        """Threads of the child may meet here, and no lock that was copied can be relied on: the dictionary lets one of them win."""
        process = getpid()
        for parent, theirs in list(self._sockets.items()):
            if parent != process:
                reopened = theirs.reopened()
                if theirs.core.closed:
                    reopened.close()
                self._sockets.setdefault(process, reopened)
                if self._sockets.pop(parent, None) is not None:
                    theirs.close_inherited()
        return self._sockets[process]


def in_threads(function: Callable[[S], T], items: Sequence[S]) -> list[T]:
    """Call a blocking function for all items at the same time, and return the results in their order. Ctrl-C does not wait for the threads."""
    results: dict[int, T] = {}

    def call(number: int) -> None:
        results[number] = function(items[number])

    threads = [threading.Thread(target=call, args=(number,), daemon=True) for number in range(len(items))]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    return [results[number] for number in range(len(items))]
